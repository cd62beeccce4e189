//! Decides which output of the core is worth waking a shard's thread for.
//!
//! A shard gets all output in order, but most transactions concern none of its clients. Those may
//! wait until the shard runs for another reason. `Shard::may_read` keeps the order of events and
//! reads however long they wait.

use tree::{Change, WatchFilter, users};

use crate::io::ShardOutput;

/// What the core's thread knows about the needs of a shard.
#[derive(Debug)]
pub struct WakeFilter(pub(crate) WatchFilter);

impl WakeFilter {
    /// Whether the shard must process `output` now, even if `Shard::waits_for_core` is false.
    #[must_use]
    pub fn is_urgent(&self, output: &ShardOutput) -> bool {
        let ShardOutput::Applied { changes, .. } = output else { return true };
        // Deleting a user closes its connections.
        let is_urgent = |it: &Change| self.0.may_fire(it) || users::name_at(&it.path).is_some();
        changes.as_slice().iter().any(is_urgent)
    }
}
