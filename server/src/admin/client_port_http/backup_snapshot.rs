//! Sends a frozen tree from a thread of its own, so that clients do not wait for it.

use std::io;

use axum::http::StatusCode;
use store::formats::SnapshotChunks;
use store::formats::stream::header;
use store::{Fingerprint, LogFollower, Maintenance, SpoolReader};
use tokio::net::TcpStream;
use tokio::sync::{OwnedSemaphorePermit, oneshot};
use tree::{DataTree, FrozenTree};
use zab::Zxid;

use super::history::History;
use super::response::{Headers, Refusal, Response};
use crate::clients::socket::Socket;
use crate::runtime::thread_priority::lower_priority;
use crate::storage::spool::Spool;

/// Leaves the thread and its spool about a tenth of a contended CPU. With less, they would keep the
/// old versions of changed znodes in memory for long.
const NICENESS: i32 = 10;

/// A snapshot that is ready to be sent. It stays valid if the server loses its leader.
pub(super) struct Snapshot {
    tree: FrozenTree,
    headers: Headers,
    files: Maintenance,
}

impl Snapshot {
    pub(super) async fn take(history: History) -> Result<Self, Refusal> {
        let freeze = |tree: &DataTree| {
            (!tree.is_short_of_memory()).then(|| (tree.freeze(), tree.snapshot_bytes()))
        };
        let (frozen, time_ms) = history.read_current(freeze).await?;
        let (tree, bytes) = frozen.ok_or_else(|| {
            let message = "the server has no memory for another snapshot; try again later";
            Refusal::new(StatusCode::TOO_MANY_REQUESTS, message)
        })?;
        let headers = history
            .headers
            .with(header::ZXID, format_args!("{:#x}", tree.last_zxid()))
            .with(header::TIME, time_ms)
            .with(header::ZNODES, tree.node_count())
            .with(header::ESTIMATED_BYTES, bytes);
        Ok(Self { tree, headers, files: history.files })
    }

    /// Sends the response. Dropping the future closes the connection.
    pub(super) async fn send(self, socket: Socket, permit: OwnedSemaphorePermit) -> io::Result<()> {
        let (tcp, tls) = (socket.tcp.into_std()?, socket.tls);
        let runtime = || tokio::runtime::Builder::new_current_thread().enable_all().build();
        let (mut done, result) = oneshot::channel();
        std::thread::Builder::new().name("backup".to_owned()).spawn(move || {
            lower_priority(NICENESS);
            let send = async {
                let response = Response::new(Socket { tcp: TcpStream::from_std(tcp)?, tls });
                tokio::select! {
                    sent = self.respond(response, permit) => sent,
                    () = done.closed() => Ok(()),
                }
            };
            let sent = runtime().and_then(|runtime| runtime.block_on(send));
            drop(done.send(sent));
        })?;
        result.await.map_err(io::Error::other)?
    }

    async fn respond(self, mut response: Response, permit: OwnedSemaphorePermit) -> io::Result<()> {
        let zxid = Zxid(self.tree.last_zxid());
        // The digest also identifies the history, so an unreadable log does not prevent a backup.
        let logged = LogFollower::fingerprint(&self.files, zxid).ok().flatten();
        let fingerprint = logged.unwrap_or(Fingerprint::of_tree(self.tree.digest()));
        response.begin(self.headers.with(header::FINGERPRINT, fingerprint)).await?;
        let mut spool =
            Spool::start(SnapshotChunks::new(self.tree, zxid), self.files, SpoolReader::Other)?;
        while let Some(chunk) = spool.next().await? {
            response.send(&chunk).await?;
        }
        // A client that has seen the end of this snapshot must be admitted for its next one.
        drop(permit);
        response.finish().await
    }
}
