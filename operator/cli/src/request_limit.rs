//! Compares the size of a write with the server's `jute.maxbuffer`. A server closes the connection
//! after a larger request, which looks the same as a crash.

use std::time::Duration;

use api::limits::{LIMITS_PATH, REQUEST_BYTES_HEADER};
use client::{Answer, Client, Error, OwnedAcl, Reply, Tls};
use planner::stored::from_backup_json::REQUEST_BYTES_DEFAULT;

/// The lowest `jute.maxbuffer` of zab-server.
const LIMIT_MIN: u64 = 1024;

/// Returns the size of a create, or with an empty `acl` that of a set. `path` is absolute.
pub(crate) fn request_bytes(path: &str, data: Option<&[u8]>, acl: &[OwnedAcl]) -> u64 {
    // The header, two lengths, and the version or the flags.
    let fixed = 20;
    let entries: usize = acl.iter().map(|entry| 12 + entry.scheme.len() + entry.id.len()).sum();
    let list = if acl.is_empty() { 0 } else { 4 + entries };
    (fixed + path.len() + data.map_or(0, <[u8]>::len) + list) as u64
}

#[derive(Clone, Debug)]
pub(crate) struct RequestLimit {
    pub(crate) client: Client,
    pub(crate) tls: Option<Tls>,
    pub(crate) timeout: Duration,
}

impl RequestLimit {
    /// Starts a write of `bytes` and waits for it, unless the server is known to refuse it.
    pub(crate) async fn write(
        &self,
        bytes: u64,
        start: impl FnOnce() -> Answer,
    ) -> client::Result<Reply> {
        let checked = self.check(bytes).await;
        if let Err(error @ Error::TooLarge { limit: Some(_), .. }) = checked {
            return Err(error);
        }
        match start().await {
            // The server has been asked already, and may be gone now.
            Err(Error::ConnectionLoss) if bytes > REQUEST_BYTES_DEFAULT => {
                checked.and(Err(Error::ConnectionLoss))
            }
            Err(Error::ConnectionLoss) => Err(self.explain_loss(bytes).await),
            result => result,
        }
    }

    /// Checks a write before it is sent. Only one above the default limit is worth the question,
    /// which takes a connection and makes Apache ZooKeeper log a warning.
    async fn check(&self, bytes: u64) -> client::Result<()> {
        if bytes > REQUEST_BYTES_DEFAULT { self.compare(bytes).await } else { Ok(()) }
    }

    /// Returns the error for a write whose connection was lost.
    pub(crate) async fn explain_loss(&self, bytes: u64) -> Error {
        self.compare(bytes).await.err().unwrap_or(Error::ConnectionLoss)
    }

    /// Like [`Self::check`], but also finds a limit below the default.
    pub(crate) async fn compare(&self, bytes: u64) -> client::Result<()> {
        if bytes <= LIMIT_MIN {
            return Ok(());
        }
        let limit = tokio::time::timeout(self.timeout, self.ask()).await.ok().flatten();
        if bytes > limit.unwrap_or(REQUEST_BYTES_DEFAULT) {
            return Err(Error::TooLarge { bytes, limit });
        }
        Ok(())
    }

    /// Returns the limit of the session's server. Apache ZooKeeper does not tell it.
    async fn ask(&self) -> Option<u64> {
        let server = self.client.server();
        let socket = client::open_socket(&server, self.tls.as_ref()).await.ok()?;
        let (response, _) = client::http::get(socket, &server, LIMITS_PATH, None).await.ok()?;
        response.headers().get(REQUEST_BYTES_HEADER)?.to_str().ok()?.parse().ok()
    }
}
