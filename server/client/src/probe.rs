//! Finds out whether a silent server is hung while another one answers.

use std::time::Duration;

use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep_until, timeout_at};

use crate::transport::{self, Tls};

/// How long a server may take to answer a probe. Even a busy server needs much less.
const PROBE_TIMEOUT: Duration = Duration::from_secs(1);

/// The servers of a client.
pub(crate) struct Probe {
    pub(crate) servers: Vec<String>,
    /// The server that the client waits for.
    pub(crate) current: String,
    pub(crate) tls: Option<Tls>,
}

/// Completes when another server answers and the current one does not.
///
/// A single address may be a load balancer's. Any answer from it then counts as another server's.
pub(crate) async fn find_alternative(Probe { servers, current, tls }: &Probe) {
    loop {
        let (deadline, mut probes) = (Instant::now() + PROBE_TIMEOUT, JoinSet::new());
        for server in servers {
            let is_current = server == current && servers.len() > 1;
            let (server, tls) = (server.clone(), tls.clone());
            probes.spawn(async move {
                let answer = timeout_at(deadline, first_byte(&server, tls.as_ref())).await;
                matches!(answer, Ok(Ok(_))).then_some(is_current)
            });
        }
        let answers = probes.join_all().await;
        if answers.contains(&Some(false)) && !answers.contains(&Some(true)) {
            return;
        }
        sleep_until(deadline).await;
    }
}

/// Every server answers `srvr`, if only to say that the command is not allowed.
async fn first_byte(server: &str, tls: Option<&Tls>) -> std::io::Result<u8> {
    let mut socket = transport::open(server, tls).await?;
    socket.write_all(b"srvr").await?;
    socket.flush().await?;
    socket.read_u8().await
}
