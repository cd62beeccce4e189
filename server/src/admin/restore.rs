//! The command `restore`, which replaces the data of a standalone server.
//!
//! The command verifies and stages the upload. The server then closes its client connections,
//! responds, and restarts its process. Startup installs the snapshot, so no component has to
//! replace its state while it runs.

use std::cell::{Cell, RefCell};
use std::fs::File;
use std::io::{self, Write as _};
use std::path::PathBuf;
use std::time::Duration;

use axum::body::Body;
use axum::http::{HeaderValue, StatusCode, header};
use axum::response::Response;
use futures::StreamExt as _;
use tokio::sync::Notify;
use zab::Zxid;

use super::reply::{self, Failure};
use super::sources::blocking;
use super::staged_restore;
use crate::config::Config;
use crate::monitoring::http::Peer;

/// The response of a member of an ensemble.
pub(super) const ONLY_STANDALONE: &str = "restore is refused on a member of an ensemble, because its \
    data would differ from that of the other members. Restore the snapshot on a standalone server, \
    and start all members from a copy of its data; see docs/reference/admin-commands.md";

/// The number of uploaded bytes between two syncs. Without them, the last sync could delay the
/// syncs of the log for seconds.
const SYNC_BYTES: usize = 4 * 1024 * 1024;

/// The time that the client has to read the response before the restart.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(2);

/// Coordinates a restore with the server's shutdown.
#[derive(Default)]
pub(super) struct Restore {
    is_running: Cell<bool>,
    /// The connection of the client that staged a snapshot.
    requester: RefCell<Option<Peer>>,
    staged: Notify,
    drained: Notify,
}

impl Restore {
    /// Runs the command. The future must not be dropped before it completes.
    pub(super) async fn run(
        &self,
        config: &Config,
        (peer, body): (Peer, Body),
        idle_timeout: Duration,
    ) -> Result<Response, Failure> {
        if self.is_running.replace(true) {
            return Err(Failure::new(StatusCode::TOO_MANY_REQUESTS, "another restore is running"));
        }
        let zxid = match stage(config, body, idle_timeout).await {
            Ok(zxid) => zxid,
            Err(error) => {
                let data_dir = config.process.data_dir.clone();
                let message = match blocking(move || staged_restore::discard(&data_dir)).await {
                    Ok(()) => format!("restore failed, and the data is unchanged: {error:#}"),
                    Err(left) => format!(
                        "restore failed: {error:#}; delete staged-restore in dataDir before the \
                         next start, because the server cannot: {left}"
                    ),
                };
                self.is_running.set(false);
                return Err(Failure::new(StatusCode::INTERNAL_SERVER_ERROR, message));
            }
        };
        self.requester.replace(Some(peer));
        self.staged.notify_one();
        // After the response, no client may see or change the old data.
        self.drained.notified().await;
        let mut response = reply::json(async move |mut json| {
            json.field("last_zxid", zxid.0);
            json.finish("restore", None).await
        })
        .await;
        response.headers_mut().insert(header::CONNECTION, HeaderValue::from_static("close"));
        Ok(response)
    }

    pub(super) async fn staged(&self) {
        self.staged.notified().await;
    }

    pub(super) async fn respond(&self) {
        self.drained.notify_one();
        if let Some(requester) = self.requester.take() {
            // The restart does not depend on the client.
            let _ = tokio::time::timeout(RESPONSE_TIMEOUT, requester.closed()).await;
        }
    }
}

async fn stage(config: &Config, body: Body, idle_timeout: Duration) -> anyhow::Result<Zxid> {
    let data_dir = config.process.data_dir.clone();
    let (file, path) = receive(data_dir.clone(), body, idle_timeout).await?;
    let verify = move || {
        file.sync_all()?;
        let (tree, name) = store::check_snapshot(&path)?;
        anyhow::Ok((Zxid(tree.last_zxid()), tree.config().map(<[u8]>::to_vec), name))
    };
    let (zxid, members, name) = blocking(verify).await?;
    anyhow::ensure!(
        config.starts_on_snapshot(zxid, members.as_deref()),
        "the snapshot comes from an ensemble, so this server would refuse to start on it; use a \
         zoo.cfg with clientPort and without server.N, dynamicConfigFile and reconfigEnabled"
    );
    blocking(move || staged_restore::commit(&data_dir, &name)).await?;
    Ok(zxid)
}

async fn receive(
    data_dir: PathBuf,
    body: Body,
    idle_timeout: Duration,
) -> anyhow::Result<(File, PathBuf)> {
    let (mut file, path) = blocking(move || staged_restore::create_upload(&data_dir)).await?;
    let (mut chunks, mut unsynced) = (body.into_data_stream(), 0);
    let stalled = |_| anyhow::anyhow!("the upload stalled for longer than admin.idleTimeout");
    while let Some(chunk) =
        tokio::time::timeout(idle_timeout, chunks.next()).await.map_err(stalled)?
    {
        let chunk = chunk?;
        unsynced += chunk.len();
        let must_sync = unsynced >= SYNC_BYTES;
        unsynced %= SYNC_BYTES;
        let write = move || {
            file.write_all(&chunk)?;
            if must_sync {
                file.sync_data()?;
            }
            io::Result::Ok(file)
        };
        file = blocking(write).await?;
    }
    Ok((file, path))
}
