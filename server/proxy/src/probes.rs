//! Finds out whether a new client would get a server, and how far away each server is.

use std::convert::Infallible;
use std::io;
use std::time::Duration;

use relay::Probe;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout};

use crate::state::Proxy;

/// The time that a server has to answer. It is below the default timeout of a Kubernetes probe.
const TIMEOUT: Duration = Duration::from_millis(900);

/// The time for a probe of the distance. It covers a TLS handshake with another continent.
const DISTANCE_TIMEOUT: Duration = Duration::from_secs(2);

/// The shortest time between two probes of a server's distance.
const DISTANCE_INTERVAL: Duration = Duration::from_secs(1);

/// The pause before the request. The server finishes its TLS handshake after the proxy, and a
/// service mesh accepts a connection before it has one to the server.
const SETTLE: Duration = Duration::from_millis(20);

/// The start of the answer of a server that has no leader. It is long enough for `3.9.5-zab`.
const NOT_SERVING: &[u8] = b"This ZooKeeper instance is not";

impl Proxy {
    /// Asks all servers at once, until one serves. It opens no session, so it tests no login.
    ///
    /// # Errors
    /// Returns one line for each server, with its problem.
    pub async fn check_servers(&self) -> Result<(), String> {
        let (upstream, mut probes) = (self.upstream(), JoinSet::new());
        for server in &upstream.servers {
            let (dialer, server, tls) = (self.dialer.clone(), server.clone(), upstream.tls.clone());
            probes.spawn(async move {
                let result = timeout(TIMEOUT, probe(&dialer, &server, tls.as_ref())).await;
                let result = result.unwrap_or_else(|elapsed| Err(elapsed.into()));
                result.map_err(|error| format!("{server}: {error}\n"))
            });
        }
        let mut problems = String::new();
        while let Some(Ok(result)) = probes.join_next().await {
            let Err(problem) = result else {
                // A server would log a TLS handshake that is cut short.
                probes.detach_all();
                return Ok(());
            };
            problems += &problem;
        }
        Err(problems)
    }

    /// Keeps probing the servers whose distance is due.
    pub(crate) async fn measure_distances(&self) -> Infallible {
        loop {
            sleep(DISTANCE_INTERVAL).await;
            let upstream = self.upstream();
            let due = self.servers.lock().due_probes(self.now_ms(), &upstream.servers);
            let mut probes = JoinSet::from_iter(due.into_iter().map(|server| {
                let (dialer, tls) = (self.dialer.clone(), upstream.tls.clone());
                async move {
                    let answer = timeout(DISTANCE_TIMEOUT, probe(&dialer, &server, tls.as_ref()));
                    let answer = answer.await.ok().and_then(Result::ok);
                    (server, answer)
                }
            }));
            while let Some(Ok((server, answer))) = probes.join_next().await {
                tracing::debug!(server, ?answer, "server probed");
                self.servers.lock().on_probed(self.now_ms(), server, answer);
            }
        }
    }
}

/// Every server answers `srvr`, if only to say that the command is not allowed.
async fn probe(
    dialer: &client::Dialer,
    server: &str,
    tls: Option<&client::Tls>,
) -> io::Result<Probe> {
    let mut socket = dialer.open(server, tls).await?;
    sleep(SETTLE).await;
    let asked = Instant::now();
    socket.write_all(b"srvr").await?;
    socket.flush().await?;
    let mut start = [0; NOT_SERVING.len()];
    socket.read_exact(&mut start).await?;
    let round_trip_us = asked.elapsed().as_micros() as u64;
    if start == NOT_SERVING {
        return Err(io::Error::other("the server has no leader"));
    }
    let start = String::from_utf8_lossy(&start);
    let is_apache = start.starts_with("Zookeeper version") && !start.contains("-zab");
    Ok(Probe { round_trip_us, is_apache })
}
