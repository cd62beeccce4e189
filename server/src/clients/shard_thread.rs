//! A shard on a thread of its own, for machines with more cores than two.

use std::sync::Arc;
use std::time::Duration;

use replica::{Input, ShardId, ShardOutput};
use shell::ShardDriver;
use tokio::net::TcpStream;
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};

use super::listener::Handover;
use super::shard_loop::{ShardCounters, ShardLoop};
use super::stream;
use crate::core_sink::{CoreQueue, CoreSink};
use crate::rounds;

/// The core's ends of a shard thread.
pub struct ShardThread {
    /// What the core says.
    pub outputs: UnboundedSender<Vec<ShardOutput>>,
    /// New connections.
    pub handovers: UnboundedSender<Handover>,
    /// Its numbers.
    pub counters: Arc<ShardCounters>,
}

impl ShardThread {
    /// Starts the thread; the receiver yields what its clients want of the core.
    #[must_use]
    pub fn start(
        id: ShardId,
        driver: ShardDriver,
        report_every: Duration,
    ) -> (Self, UnboundedReceiver<Vec<Input>>) {
        let (outputs, said) = unbounded_channel();
        let (handovers, handed) = unbounded_channel();
        let (wanted, inputs) = unbounded_channel();
        let (counted, counters) = std::sync::mpsc::sync_channel(1);
        std::thread::Builder::new()
            .name(format!("shard-{}", id.0))
            .spawn(move || {
                let ran = rounds::run(async move {
                    let shard = ShardLoop::new(driver, CoreQueue(wanted));
                    counted.send(shard.counters()).expect("the starter waits");
                    tokio::task::spawn_local(shard.clone().keep_reporting(report_every));
                    tokio::task::spawn_local(shard.clone().keep_going());
                    tokio::join!(listen(shard.clone(), said), accept(shard, handed));
                });
                ran.expect("a runtime can be made");
            })
            .expect("a thread can be started");
        let counters = counters.recv().expect("the thread starts");
        (Self { outputs, handovers, counters }, inputs)
    }
}

async fn listen(shard: ShardLoop<impl CoreSink>, mut said: UnboundedReceiver<Vec<ShardOutput>>) {
    while let Some(outputs) = said.recv().await {
        shard.hear(outputs);
    }
}

async fn accept(shard: ShardLoop<impl CoreSink>, mut handed: UnboundedReceiver<Handover>) {
    while let Some(Handover { stream, arrival, slot }) = handed.recv().await {
        let (shard, address) = (shard.clone(), arrival.address);
        match TcpStream::from_std(stream) {
            Ok(stream) => drop(tokio::task::spawn_local(async move {
                stream::serve(stream, arrival, shard).await;
                drop(slot);
            })),
            Err(error) => tracing::debug!(%address, %error, "client connection ended"),
        }
    }
}
