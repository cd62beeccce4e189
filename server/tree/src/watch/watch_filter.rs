//! Tells another thread whether a change may trigger a watch of a table.
//!
//! It is a counting Bloom filter with one hash function. It never misses a watch. With data watches
//! on 1,000 paths it also matches 1.5% of the other changes, and with 100,000 most of them.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicIsize, AtomicU16};

use super::kinds::{ANCESTOR_KINDS, KINDS, Kinds, WatchKind, own_event, parent_kinds};
use super::path_hashing::PathHashing;
use crate::change::Change;

/// The counters for data watches, which are the most numerous, and for each other kind. Both are
/// powers of two. A filter takes 192 KiB.
const DATA_SLOTS: usize = 1 << 16;
const OTHER_SLOTS: usize = 1 << 13;

/// A summary of the watches of one table. A reader sees the watches that were set before it last
/// synchronized with the table's thread. Cheap to clone.
#[derive(Clone, Debug)]
pub struct WatchFilter(Arc<Counters>);

#[derive(Debug)]
struct Counters {
    hash_seed: u64,
    total: AtomicIsize,
    /// The number of watches by kind and hash. A counter that reaches its maximum stays there.
    slots: [Box<[AtomicU16]>; KINDS.len()],
}

impl WatchFilter {
    pub(super) fn new(hash_seed: u64) -> Self {
        let slots = KINDS.map(|kind| {
            let count = if kind == WatchKind::Data { DATA_SLOTS } else { OTHER_SLOTS };
            (0..count).map(|_| AtomicU16::new(0)).collect()
        });
        Self(Arc::new(Counters { hash_seed, total: AtomicIsize::new(0), slots }))
    }

    fn slot(&self, kind: WatchKind, hash: u32) -> &AtomicU16 {
        let slots = &self.0.slots[kind as usize];
        &slots[hash as usize & (slots.len() - 1)]
    }

    /// Counts a watch that was added (1) or removed (-1). Only the table's thread writes.
    pub(super) fn count(&self, kind: WatchKind, hash: u32, step: i16) {
        self.0.total.store(self.0.total.load(Relaxed) + isize::from(step), Relaxed);
        let slot = self.slot(kind, hash);
        let count = slot.load(Relaxed);
        if count < u16::MAX {
            slot.store(count.saturating_add_signed(step), Relaxed);
        }
    }

    /// Returns false only if `change` triggers no watch.
    #[must_use]
    pub fn may_fire(&self, change: &Change) -> bool {
        if self.0.total.load(Relaxed) == 0 {
            return false;
        }
        let has = |kinds: Kinds, hash: u64| {
            let mut kinds = KINDS.into_iter().filter(|kind| kinds.contains(kind));
            kinds.any(|kind| self.slot(kind, hash as u32).load(Relaxed) > 0)
        };
        let (mut is_below_watch, mut parent) = (false, None);
        let hash = PathHashing::new(self.0.hash_seed).for_each_ancestor(&change.path, |_, hash| {
            is_below_watch |= has(ANCESTOR_KINDS, hash);
            parent = Some(hash);
        });
        is_below_watch
            || has(own_event(change.kind).1, hash)
            || parent.is_some_and(|hash| has(parent_kinds(change.kind), hash))
    }
}
