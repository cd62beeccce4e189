//! The parts of the running server that four-letter words and AdminServer commands read.

use std::cell::{Cell, OnceCell};
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::time::Duration;

use membership::{HostPort, Member};
use replica::shard::Tally;
use tokio::sync::{Semaphore, SemaphorePermit};
use tree::DataTree;

use super::client_journal::ClientJournal;
use super::output::Disconnected;
use crate::admin::monitor::Monitor;
use crate::clients::inspector::ShardInspector;
use crate::clients::ports::ClientAddresses;
use crate::config::Config;
use crate::core_loop::CoreHandle;
use crate::monitoring::status::{ServerStatus, Serving};
use crate::peers::Peers;
use crate::storage::housekeeping::Housekeeping;

/// The response of most commands while the server is not serving clients.
pub(crate) const NOT_SERVING: &str = "This ZooKeeper instance is not currently serving requests";

/// The initial trace mask of Apache ZooKeeper.
const DEFAULT_TRACE_MASK: i64 = 306;

/// The number of lists of each kind that are produced at the same time. Each holds megabytes.
const LISTS_MAX: usize = 2;

/// The time that a request waits for other lists. A waiting request holds a connection slot.
const LIST_WAIT: Duration = Duration::from_secs(30);

/// The time that a command waits for the statistics of the shards. Health checks use `srvr`, and
/// usually wait for five seconds.
const SHARD_WAIT: Duration = Duration::from_secs(2);

/// The kinds of lists, which wait separately so that `stat` never waits for a slow `wchc`.
#[derive(Clone, Copy, Debug)]
pub(crate) enum List {
    Connections,
    Paths,
}

/// Handles to the components of the server.
pub(crate) struct Sources {
    pub(crate) config: Rc<Config>,
    pub(crate) monitor: Rc<Monitor>,
    pub(crate) core: CoreHandle,
    /// The value of `gtmk` and `stmk`. It selects no log messages.
    pub(crate) trace_mask: Cell<i64>,
    pub(crate) journal: ClientJournal,
    components: OnceCell<Components>,
    lists: [Semaphore; 2],
}

/// The components that exist once the data is loaded.
pub(crate) struct Components {
    pub(crate) shards: Vec<ShardInspector>,
    pub(crate) peers: Option<Peers<CoreHandle>>,
    pub(crate) housekeeping: Housekeeping,
}

/// The `version-2` directory of `dataDir` or `dataLogDir`.
pub(crate) struct Directory {
    pub(crate) path: PathBuf,
    /// The total size of its files.
    pub(crate) bytes: u64,
}

impl Sources {
    pub(crate) fn new(config: Rc<Config>, monitor: Rc<Monitor>, core: CoreHandle) -> Rc<Self> {
        Rc::new(Self {
            journal: ClientJournal::new(&config.process.data_dir),
            config,
            monitor,
            core,
            trace_mask: Cell::new(DEFAULT_TRACE_MASK),
            components: OnceCell::new(),
            lists: [Semaphore::new(LISTS_MAX), Semaphore::new(LISTS_MAX)],
        })
    }

    pub(crate) fn started(&self, components: Components) {
        self.components.get_or_init(|| components);
    }

    pub(crate) fn components(&self) -> Option<&Components> {
        self.components.get()
    }

    pub(crate) fn shards(&self) -> &[ShardInspector] {
        self.components().map_or(&[], |it| &it.shards)
    }

    /// Returns a status that counts every request that was answered before the call.
    pub(crate) async fn current_status(&self) -> ServerStatus {
        self.publish_shard_stats(SHARD_WAIT).await;
        self.monitor.status()
    }

    /// Resets the statistics of `srvr` and `mntr`.
    pub(crate) async fn reset_statistics(&self) {
        self.publish_shard_stats(SHARD_WAIT).await;
        self.monitor.reset_statistics();
    }

    /// Brings the monitor up to date. A shard that needs more than `timeout` keeps its old values.
    pub(crate) async fn publish_shard_stats(&self, timeout: Duration) {
        let all =
            futures::future::join_all(self.shards().iter().map(ShardInspector::publish_stats));
        drop(tokio::time::timeout(timeout, all).await);
    }

    /// Reads the tree. Returns the default value while the data is being loaded.
    pub(crate) fn read_tree<T: Default>(&self, read: impl FnOnce(&DataTree) -> T) -> T {
        self.core.inspect(|replica| read(&replica.tree().read())).unwrap_or_default()
    }

    /// Waits until a list may be produced. The permit must be held until it is sent.
    pub(crate) async fn admit(&self, list: List) -> Result<SemaphorePermit<'_>, Disconnected> {
        let permit = tokio::time::timeout(LIST_WAIT, self.lists[list as usize].acquire()).await;
        permit.ok().and_then(Result::ok).ok_or_else(|| {
            tracing::warn!(
                ?list,
                "closed an administrative request that waited {} s for other clients to read \
                 their lists",
                LIST_WAIT.as_secs()
            );
            Disconnected
        })
    }

    /// Returns the directories of the snapshots and of the log.
    pub(crate) async fn directories(&self) -> [Directory; 2] {
        let process = &self.config.process;
        let parents = [process.data_dir.clone(), process.data_log_dir.clone()];
        blocking(move || parents.map(|parent| Directory::measure(&parent))).await
    }

    /// Returns this server's line in the current configuration, or else in its file.
    pub(crate) fn own_member<'a>(&'a self, status: &'a ServerStatus) -> Option<&'a Member> {
        let current = status.members.as_ref()?.servers().get(&status.server);
        current.or_else(|| self.config.ensemble.member(status.server))
    }

    /// Returns the client address, which a reconfiguration can change.
    pub(crate) fn client_address<'a>(&'a self, status: &'a ServerStatus) -> &'a HostPort {
        let own = self.own_member(status).and_then(|own| own.client.as_ref());
        own.unwrap_or(&self.config.process.client)
    }

    /// Returns the addresses for plaintext and for TLS, which a reconfiguration can change.
    pub(crate) fn client_addresses(&self, status: &ServerStatus) -> ClientAddresses {
        let bound = self.own_member(status).and_then(|own| self.config.bound_client_addresses(own));
        if let Some((client, secure)) = bound {
            return ClientAddresses::new(&client, secure.as_ref());
        }
        let secure = self.config.process.tls.secure_client.as_ref();
        ClientAddresses::new(self.client_address(status), secure)
    }
}

impl Directory {
    fn measure(parent: &Path) -> Self {
        let path = parent.join("version-2");
        let entries = std::fs::read_dir(&path).into_iter().flatten().flatten();
        let bytes = entries.filter_map(|entry| entry.metadata().ok()).map(|it| it.len()).sum();
        Self { path: std::path::absolute(&path).unwrap_or(path), bytes }
    }
}

/// Whether the server answers any clients, which includes read-only mode.
pub(crate) fn is_running(status: &ServerStatus) -> bool {
    matches!(status.serving, Serving::Yes | Serving::ReadOnly)
}

pub(crate) fn is_read_only(status: &ServerStatus) -> bool {
    status.serving == Serving::ReadOnly
}

/// Returns the last, smallest and largest size. Each is -1 before the first.
pub(crate) fn last_min_max(sizes: Tally) -> [i64; 3] {
    [sizes.last, sizes.min, sizes.max]
        .map(|it| if sizes.count == 0 { -1 } else { it.cast_signed() })
}

/// Runs file operations on another thread, because a slow disk must not stall the core.
pub(crate) async fn blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> T {
    tokio::task::spawn_blocking(work).await.expect("a file operation does not panic")
}
