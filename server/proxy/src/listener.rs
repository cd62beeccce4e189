//! Accepts clients.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use relay::Reason;
use tokio::net::{TcpListener, TcpStream};

use crate::connection;
use crate::state::Proxy;

/// The pause after a failed `accept`. It fails again at once while the process lacks descriptors.
const ACCEPT_PAUSE: Duration = Duration::from_millis(500);

impl Proxy {
    /// Serves up to `connections_max` clients of `listener` at a time, each in a task of its own.
    pub async fn serve(
        self: Arc<Self>,
        listener: TcpListener,
        connections_max: usize,
    ) -> Infallible {
        tokio::select! {
            never = self.accept(listener, connections_max) => never,
            never = self.measure_distances() => never,
        }
    }

    async fn accept(self: &Arc<Self>, listener: TcpListener, connections_max: usize) -> Infallible {
        let mut number = 0;
        loop {
            number += 1;
            match listener.accept().await {
                Ok((client, _)) => self.admit(number, client, connections_max),
                Err(error) => {
                    tracing::warn!(%error, "cannot accept a client");
                    tokio::time::sleep(ACCEPT_PAUSE).await;
                }
            }
        }
    }

    fn admit(self: &Arc<Self>, number: u64, client: TcpStream, connections_max: usize) {
        let (proxy, mut stats) = (self.clone(), self.stats.lock());
        if stats.connections >= connections_max {
            let why = format!("the proxy has {connections_max} clients; raise --max-connections");
            return stats.on_closed(self.now_ms(), 0, "", &Reason::TooManyConnections.because(why));
        }
        stats.connections += 1;
        tokio::spawn(async move {
            connection::serve(proxy.clone(), number, client).await;
            proxy.stats.lock().connections -= 1;
        });
    }
}
