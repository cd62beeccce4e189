//! Decides which output of the core is worth waking a shard's thread for.
//!
//! A shard gets all output in order, but most transactions concern none of its clients. Those may
//! wait until the shard runs for another reason. [`Shard::may_read`] keeps the order of events and
//! reads however long they wait.

use tree::{Change, WatchFilter, WatchTable, users};

use super::Shard;
use crate::io::ShardOutput;

/// What the core's thread knows about the needs of a shard.
#[derive(Debug)]
pub struct WakeFilter(WatchFilter);

impl WakeFilter {
    /// Whether the shard must process `output` now, even if it does not
    /// [wait for the core](Shard::waits_for_core).
    #[must_use]
    pub fn is_urgent(&self, output: &ShardOutput) -> bool {
        let ShardOutput::Applied { changes, .. } = output else { return true };
        // Deleting a user closes its connections.
        let is_urgent = |it: &Change| self.0.may_fire(it) || users::name_at(&it.path).is_some();
        changes.as_slice().iter().any(is_urgent)
    }
}

impl Shard {
    /// Creates the filter of this shard. Call it once, before the first connection.
    pub fn start_wake_filter(&mut self) -> WakeFilter {
        assert!(self.connections.is_empty(), "the filter must see every watch");
        let (watches, filter) = WatchTable::with_filter(self.state.limits.hash_seed);
        self.state.watches = watches;
        WakeFilter(filter)
    }

    /// Whether a read or a batch of events may be waiting for the next transaction.
    #[must_use]
    pub fn waits_for_core(&self) -> bool {
        !self.state.blocked_readers.is_empty()
            || self.state.large_reads.can_start_next()
            || self.state.watch_delivery.is_batching_events()
    }
}
