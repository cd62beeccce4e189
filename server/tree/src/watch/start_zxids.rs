//! Stores the zxids of the watches that were set ahead of the changes that a shard has processed.
//!
//! Such a watch must ignore the changes in flight, which its watcher has already seen. Its zxid is
//! dropped once they have passed. A shard that is behind stops reading, so there are few of them.

use std::collections::{BTreeMap, BTreeSet};

use super::pair_block::Pair;

/// The memory of one watch in both B-trees, whose nodes are about half full.
const ENTRY_BYTES: usize = 100;

/// The watches that do not fire yet, each with the last zxid that it ignores.
#[derive(Debug, Default)]
pub(super) struct StartZxids {
    /// All further changes have a greater zxid.
    processed: i64,
    by_watch: BTreeMap<Pair, i64>,
    by_zxid: BTreeSet<(i64, Pair)>,
}

impl StartZxids {
    /// Drops the zxids up to `zxid`. It may be less than before, if the tree was replaced.
    pub(super) fn set_processed(&mut self, zxid: i64) {
        self.processed = zxid;
        while let Some(&(start, watch)) = self.by_zxid.first()
            && start <= zxid
        {
            self.remove(watch);
        }
    }

    /// Makes a new watch ignore the changes up to `zxid`.
    pub(super) fn insert(&mut self, watch: Pair, zxid: i64) {
        if zxid > self.processed {
            self.by_watch.insert(watch, zxid);
            self.by_zxid.insert((zxid, watch));
        }
    }

    pub(super) fn remove(&mut self, watch: Pair) {
        if let Some(zxid) = self.by_watch.remove(&watch) {
            self.by_zxid.remove(&(zxid, watch));
        }
    }

    /// Whether a watch ignores the change that follows the processed zxid.
    pub(super) fn contains(&self, watch: Pair) -> bool {
        self.by_watch.contains_key(&watch)
    }

    pub(super) fn bytes(&self) -> usize {
        self.by_watch.len() * ENTRY_BYTES
    }
}
