//! What a shard keeps for the connections of `zab proxy`. `shard::proxy` uses it.

use std::collections::{BTreeMap, BTreeSet};

use jute::moves::{Progress, WatchType};
use tree::{ChangeCursor, RecentChanges, WatchKind, WatchTable};

use crate::request::ConnectionId;
use crate::shard::limits::{Limits, TIMER_CALLS_PER_TICK};

/// The recent changes take at most the connections' budget divided by this.
const RECENT_BUDGET_DIVISOR: usize = 8;

/// The bounds of the server's recent changes: about 1,000 and 65,000 changes with short paths.
const RECENT_BYTES_MIN: usize = 64 << 10;
const RECENT_BYTES_MAX: usize = 4 << 20;

/// How long a change is kept. A proxy gives up a move in half of this time.
const RECENT_MS: u64 = 10_000;

/// The state of moving sessions. It is not part of a connection, so direct clients take no memory.
#[derive(Debug, Default)]
pub(crate) struct Proxies {
    /// The connections that have asked for a `GoAway`.
    pub(crate) connections: BTreeSet<ConnectionId>,
    /// Those of them that an administrator has told to move.
    pub(crate) shed: BTreeSet<ConnectionId>,
    /// Those of them whose watches have not caught up yet.
    pub(crate) arrivals: BTreeMap<ConnectionId, Arrival>,
    /// The connections that have asked for reports, each with what it has got.
    pub(crate) reported: BTreeMap<ConnectionId, Reported>,
    pub(crate) recent: RecentChanges,
}

/// What a proxy has got in reports.
#[derive(Debug, Default)]
pub(crate) struct Reported {
    /// The version of the members.
    pub(crate) members_zxid: Option<i64>,
    /// Whether the session could move after a crash, so that its watches and progress are reported.
    pub(crate) is_movable: bool,
    /// Whether the next flush says that the server is alive.
    pub(crate) is_alive_due: bool,
    /// The last progress, with the number of frames before it, unless a watch has changed since.
    pub(crate) progress: Option<(Progress, u64)>,
}

/// A session that is moving to this shard.
#[derive(Debug)]
pub(crate) struct Arrival {
    /// The session's watches as of `cursor`.
    pub(crate) watches: WatchTable,
    /// The next change to replay, once the replay has started.
    pub(crate) cursor: Option<ChangeCursor>,
}

impl Proxies {
    /// Forgets the recent changes, because the shard starts to serve a tree at `zxid`.
    ///
    /// A session reaches a standalone server only from that server itself. Without a proxy, it
    /// therefore records only its first changes, for the sessions from before its restart.
    pub(crate) fn start_recording(&mut self, zxid: i64, limits: &Limits) {
        let bytes = if limits.is_standalone { RECENT_BYTES_MIN } else { recent_bytes(limits) };
        self.recent.restart(zxid, bytes, limits.is_standalone);
    }

    /// Adds a connection that has asked for a `GoAway` when the tree was at `zxid`.
    pub(crate) fn add(&mut self, id: ConnectionId, zxid: i64, limits: &Limits) {
        self.connections.insert(id);
        self.recent.keep(zxid, recent_bytes(limits));
    }

    /// Ages the recent changes of all shards by one timer call.
    pub(crate) fn expire_changes(&self, limits: &Limits) {
        self.recent.expire(limits.tick_ms.div_ceil(TIMER_CALLS_PER_TICK as u64), RECENT_MS);
    }

    /// Returns the memory that a connection holds here.
    pub(crate) fn bytes_of(&self, id: ConnectionId) -> usize {
        self.arrivals.get(&id).map_or(0, |arrival| arrival.watches.bytes())
    }

    pub(crate) fn remove(&mut self, id: ConnectionId) {
        self.connections.remove(&id);
        self.shed.remove(&id);
        self.arrivals.remove(&id);
    }
}

fn recent_bytes(limits: &Limits) -> usize {
    (limits.connection_bytes / RECENT_BUDGET_DIVISOR).clamp(RECENT_BYTES_MIN, RECENT_BYTES_MAX)
}

pub(crate) const fn to_wire(kind: WatchKind) -> WatchType {
    match kind {
        WatchKind::Data => WatchType::Data,
        WatchKind::Child => WatchType::Child,
        WatchKind::Persistent => WatchType::Persistent,
        WatchKind::PersistentRecursive => WatchType::PersistentRecursive,
        WatchKind::ChildData => WatchType::ChildData,
    }
}
