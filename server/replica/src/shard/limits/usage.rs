//! The account through which the shards of one server share their budgets.
//!
//! A shard updates the account once per batch, large request or memory check, and never waits for
//! another shard. The totals can therefore be slightly out of date, which only moves the moment at
//! which a limit applies.

use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;

/// What all shards of a server use together. Cheap to clone.
#[derive(Clone, Debug)]
pub struct SharedUsage {
    pub(crate) pending_requests: Total,
    pub(crate) pending_bytes: Total,
    pub(crate) upload_bytes: Total,
    pub(crate) large_bytes: Total,
    /// The memory of each shard's connections, and of its largest connection.
    memory: Arc<[[AtomicUsize; 2]]>,
}

impl SharedUsage {
    /// Creates the account for the shards with the ids below `shards`, which is at least 1.
    #[must_use]
    pub fn new(shards: usize) -> Self {
        Self {
            pending_requests: Total::default(),
            pending_bytes: Total::default(),
            upload_bytes: Total::default(),
            large_bytes: Total::default(),
            memory: (0..shards).map(|_| Default::default()).collect(),
        }
    }

    pub(crate) fn shards(&self) -> usize {
        self.memory.len()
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
