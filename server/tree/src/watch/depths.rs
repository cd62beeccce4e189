//! At how many depths each watcher has recursive watches.
//!
//! One change meets one of them for each depth, and is not cut into turns. Hardly any client has
//! them at more than a few; whoever has shares a bound with all others of its kind.

use std::collections::BTreeMap;

/// Depths that every watcher may have.
const OWN_MAX: usize = 16;

/// Those beyond, of all watchers together: a change takes a millisecond to meet them.
const SHARED_MAX: usize = 6000;

/// How many recursive watches a watcher has at each depth.
#[derive(Debug, Default)]
pub(super) struct Depths(BTreeMap<usize, usize>);

/// The depths that all watchers have beyond their own.
#[derive(Debug, Default)]
pub(super) struct SharedDepths(usize);

fn depth(path: &str) -> usize {
    path.bytes().filter(|byte| *byte == b'/').count() - usize::from(path == crate::path::ROOT)
}

impl Depths {
    pub(super) fn have_room_for(&self, path: &str, shared: &SharedDepths) -> bool {
        self.0.len() < OWN_MAX || shared.0 < SHARED_MAX || self.0.contains_key(&depth(path))
    }

    pub(super) fn add(&mut self, path: &str, shared: &mut SharedDepths) {
        let before = self.beyond_own();
        *self.0.entry(depth(path)).or_default() += 1;
        shared.0 += self.beyond_own() - before;
    }

    pub(super) fn remove(&mut self, path: &str, shared: &mut SharedDepths) {
        let (before, depth) = (self.beyond_own(), depth(path));
        let count = self.0.get_mut(&depth).expect("a watch is removed that was added");
        *count -= 1;
        if *count == 0 {
            self.0.remove(&depth);
        }
        shared.0 -= before - self.beyond_own();
    }

    fn beyond_own(&self) -> usize {
        self.0.len().saturating_sub(OWN_MAX)
    }
}
