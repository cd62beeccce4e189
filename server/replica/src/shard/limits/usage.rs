//! The account through which the shards of one server share their budgets.
//!
//! A shard updates the account once per batch, large request or memory check. The totals can
//! therefore be slightly out of date, which only moves the moment at which a limit applies.

use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;

use tree::RecentChanges;

use super::shared_budget::{SharedBudget, Wake};

/// Up to this many shards, which is the most by default, each has a whole allowance.
const ALLOWANCES: usize = 4;

/// The size of a request or response for which a shard does not wait for the other shards. It is
/// the default of `jute.maxbuffer`.
const UNSHARED_BYTES: usize = 1 << 20;

/// What all shards of a server use together. Cheap to clone.
#[derive(Clone, Debug)]
pub struct SharedUsage {
    pub(crate) pending_requests: Total,
    pub(crate) pending_bytes: Total,
    pub(crate) upload_bytes: SharedBudget,
    pub(crate) large_bytes: SharedBudget,
    pub(crate) large_responses: SharedBudget,
    pub(crate) recent_changes: RecentChanges,
    /// The memory of each shard's connections, and of its largest connection.
    memory: Arc<[[AtomicUsize; 2]]>,
}

impl SharedUsage {
    /// Creates the account for the shards with the ids below `shards`, which is at least 1. It
    /// wakes no shard, so one that waits for another continues only at its own next step.
    #[must_use]
    pub fn new(shards: usize) -> Self {
        Self::waking(shards, |_| ())
    }

    /// Like [`new`](Self::new). Any shard may call `wake` with the id of one that waits for a
    /// budget. The caller must then schedule that shard's `resume`.
    #[must_use]
    pub fn waking(shards: usize, wake: impl Fn(usize) + Send + Sync + 'static) -> Self {
        let wake: Wake = Arc::new(wake);
        Self {
            pending_requests: Total::default(),
            pending_bytes: Total::default(),
            upload_bytes: SharedBudget::new(shards, wake.clone()),
            large_bytes: SharedBudget::new(shards, wake.clone()),
            large_responses: SharedBudget::new(shards, wake),
            recent_changes: RecentChanges::default(),
            memory: (0..shards).map(|_| Default::default()).collect(),
        }
    }

    pub(crate) fn shards(&self) -> usize {
        self.memory.len()
    }

    /// Returns one shard's part of something that each shard keeps for itself. All parts together
    /// are at most [`ALLOWANCES`] times `whole`.
    pub(crate) fn allowance(&self, whole: usize) -> usize {
        (whole * ALLOWANCES / self.shards()).clamp(1, whole)
    }

    /// Returns the size of a request or response for which a shard does not wait for the others.
    pub(crate) fn unshared_bytes(&self) -> usize {
        self.allowance(UNSHARED_BYTES)
    }

    /// Records the memory that the connections of `shard` hold, and the most that one holds.
    pub(crate) fn publish_memory(&self, shard: usize, bytes: [usize; 2]) {
        let slots = &self.memory[shard % self.shards()];
        slots.iter().zip(bytes).for_each(|(slot, bytes)| slot.store(bytes, Relaxed));
    }

    /// Returns the memory that the connections of the other shards hold. It leaves out each shard's
    /// largest connection if that holds more than `bytes`, because that one must be closed first.
    pub(crate) fn memory_besides(&self, shard: usize, bytes: usize) -> usize {
        let others = self.memory.iter().enumerate().filter(|(it, _)| *it != shard % self.shards());
        let kept = others.map(|(_, slots)| {
            let [total, largest] = slots.each_ref().map(|slot| slot.load(Relaxed));
            if largest > bytes { total.saturating_sub(largest) } else { total }
        });
        kept.sum()
    }
}

/// A sum over all shards, as one shard sees it.
#[derive(Clone, Debug, Default)]
pub(crate) struct Total {
    sum: Arc<AtomicUsize>,
    /// The part of the sum that this shard has published.
    own: usize,
}

impl Total {
    pub(crate) fn own(&self) -> usize {
        self.own
    }

    /// Returns the part of the other shards.
    pub(crate) fn others(&self) -> usize {
        self.sum.load(Relaxed) - self.own
    }

    /// Sets this shard's part.
    pub(crate) fn publish(&mut self, own: usize) {
        self.sum.fetch_add(own.wrapping_sub(std::mem::replace(&mut self.own, own)), Relaxed);
    }
}
