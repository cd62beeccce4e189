//! Keeps the total memory of each watcher's watches.
//!
//! An entry of a hash map would take more memory than a few watches on shared paths. Small totals
//! are therefore compressed, and only large ones, which change most often, are in a hash map.

use foldhash::quality::FixedState;
use hashbrown::HashMap;

use super::pair_set::PairSet;

/// The total from which an entry in the hash map adds little: about 20 watches.
const LARGE_TOTAL_BYTES: usize = 1024;

/// A map from a watcher's id to a total. It has no entry for a total of 0.
#[derive(Debug, Default)]
pub(super) struct WatcherTotals {
    /// The totals that have never been large, as (watcher, total).
    small: PairSet,
    small_count: usize,
    large: HashMap<u64, usize, FixedState>,
}

impl WatcherTotals {
    pub(super) fn len(&self) -> usize {
        self.small_count + self.large.len()
    }

    pub(super) fn get(&self, watcher: u64) -> Option<usize> {
        self.large.get(&watcher).copied().or_else(|| self.get_small(watcher))
    }

    fn get_small(&self, watcher: u64) -> Option<usize> {
        let (found, total) = self.small.pairs_from((watcher, 0)).next()?;
        (found == watcher).then_some(total as usize)
    }

    /// Replaces a watcher's total with the result of `change`, which must differ from it.
    pub(super) fn update(&mut self, watcher: u64, change: impl FnOnce(usize) -> usize) {
        if let Some(total) = self.large.get_mut(&watcher) {
            *total = change(*total);
            if *total == 0 {
                self.large.remove(&watcher);
            }
            return;
        }
        let old = self.get_small(watcher);
        let new = change(old.unwrap_or(0));
        if new >= LARGE_TOTAL_BYTES {
            self.large.insert(watcher, new);
        } else if new > 0 {
            self.small_count += usize::from(self.small.insert((watcher, new as u64)));
        }
        if let Some(old) = old {
            self.small_count -= usize::from(self.small.remove((watcher, old as u64)));
        }
    }
}
