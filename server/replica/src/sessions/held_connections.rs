//! The state with which a server keeps its client connections while it has no leader.
//! `replica::holding` has the rules.

use std::collections::BTreeSet;

use zab::{Epoch, Millis};

use crate::audit::AuditEvent;
use crate::request::ShardId;
use crate::sessions::forwarded::ForwardedWrites;

/// A hold in progress.
#[derive(Debug)]
pub(crate) struct Hold {
    /// When the connections are closed.
    pub(crate) until: Millis,
    /// The writes that the lost leader may have proposed.
    pub(crate) writes: ForwardedWrites,
    /// The size of the transactions whose results wait in the shards.
    pub(crate) applied_bytes: usize,
    /// The audit events of those transactions, which may still be truncated.
    pub(crate) audit_events: Vec<AuditEvent>,
}

/// What a replica remembers for its holds, across roles.
#[derive(Debug, Default)]
pub(crate) struct HoldRecord {
    pub(crate) current: Option<Hold>,
    /// The epoch in which this server last served.
    pub(crate) served_epoch: Epoch,
    /// The shards that have resumed their connections, if the current role began after a hold.
    pub(crate) resumed_shards: Option<BTreeSet<ShardId>>,
    /// When the clients are disconnected, if this server still serves but may be cut off.
    pub(crate) disconnect_at: Option<Millis>,
}

impl HoldRecord {
    /// Whether the requests of `shard` are handled. A shard that has yet to resume will send its
    /// requests again.
    pub(crate) fn accepts_requests_of(&self, shard: ShardId) -> bool {
        self.resumed_shards.as_ref().is_none_or(|resumed| resumed.contains(&shard))
    }

    pub(crate) fn wake_at(&self) -> Option<Millis> {
        self.current.as_ref().map(|hold| hold.until).or(self.disconnect_at)
    }
}
