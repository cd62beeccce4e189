//! Runs a shard on its own thread, for machines with more than two CPUs.

use std::sync::Arc;
use std::time::Duration;

use replica::{Input, ShardId, ShardOutput};
use shell::ShardDriver;
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};

use super::inspector::ShardInspector;
use super::shard_loop::{ShardLoop, ShardStats};
use super::socket_loop::{Handover, SocketLoop};
use crate::runtime::core_sink::{CoreQueue, CoreSink};
use crate::runtime::event_loop;

/// The handles through which the core's thread uses a shard thread.
pub struct ShardThread {
    /// The channel for core output.
    pub outputs: UnboundedSender<Vec<ShardOutput>>,
    /// The channel for new connections.
    pub handovers: UnboundedSender<Handover>,
    /// The shard's statistics.
    pub stats: Arc<ShardStats>,
    /// The handle for administrative commands.
    pub inspector: ShardInspector,
}

impl ShardThread {
    /// Starts the thread. The returned receiver yields the shard's inputs for the core.
    #[must_use]
    pub fn start(
        id: ShardId,
        driver: ShardDriver,
        timer_interval: Duration,
    ) -> (Self, UnboundedReceiver<Vec<Input>>) {
        let (outputs, output_receiver) = unbounded_channel();
        let (handovers, handover_receiver) = unbounded_channel();
        let (input_sender, inputs) = unbounded_channel();
        let (stats_sender, stats) = std::sync::mpsc::sync_channel(1);
        std::thread::Builder::new()
            .name(format!("shard-{}", id.0))
            .spawn(move || {
                let result = event_loop::run(async move {
                    let shard = ShardLoop::new(driver, CoreQueue(input_sender));
                    let sockets = SocketLoop::start(shard.clone());
                    stats_sender
                        .send((shard.stats(), sockets.inspector()))
                        .expect("the spawning thread waits for the statistics");
                    tokio::task::spawn_local(shard.clone().run_timer(timer_interval));
                    tokio::task::spawn_local(shard.clone().run_backlog());
                    tokio::join!(
                        receive_core_output(shard, output_receiver),
                        accept(sockets, handover_receiver)
                    );
                });
                result.expect("failed to create the runtime of a shard thread");
            })
            .expect("failed to start a shard thread");
        let (stats, inspector) = stats.recv().expect("the shard thread exited during startup");
        (Self { outputs, handovers, stats, inspector }, inputs)
    }
}

async fn receive_core_output(
    shard: ShardLoop<impl CoreSink>,
    mut output_receiver: UnboundedReceiver<Vec<ShardOutput>>,
) {
    while let Some(outputs) = output_receiver.recv().await {
        shard.on_core_batch(outputs);
    }
}

async fn accept(
    sockets: SocketLoop<impl CoreSink>,
    mut handover_receiver: UnboundedReceiver<Handover>,
) {
    while let Some(handover) = handover_receiver.recv().await {
        sockets.open(handover);
    }
}
