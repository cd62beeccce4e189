//! Finds out whether a new client would get a server.

use std::io;
use std::time::Duration;

use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::task::JoinSet;
use tokio::time::timeout;

use crate::state::Proxy;

/// The time that a server has to answer. It is below the default timeout of a Kubernetes probe.
const TIMEOUT: Duration = Duration::from_millis(900);

/// The start of the answer of a server that has no leader.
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
}

/// Every server answers `srvr`, if only to say that the command is not allowed.
async fn probe(dialer: &client::Dialer, server: &str, tls: Option<&client::Tls>) -> io::Result<()> {
    let mut socket = dialer.open(server, tls).await?;
    socket.write_all(b"srvr").await?;
    socket.flush().await?;
    let mut start = [0; NOT_SERVING.len()];
    socket.read_exact(&mut start).await?;
    if start == NOT_SERVING { Err(io::Error::other("the server has no leader")) } else { Ok(()) }
}
