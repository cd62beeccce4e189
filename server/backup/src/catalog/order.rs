//! The order of the states in an archive, which no clock affects.
//!
//! States are ordered by zxid. A forced recovery or an older copy of the data can lower the zxid,
//! so a backup records the timelines that were ahead of it. Their history was discarded.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use zab::Zxid;

use crate::manifest::Backup;

/// The order of the states of one archive.
#[derive(Debug)]
pub(crate) struct Order(BTreeMap<String, Discarded>);

/// A timeline whose last transactions the ensemble has lost.
#[derive(Debug)]
struct Discarded {
    /// The lowest zxid from which the ensemble continued without them.
    at: Zxid,
    /// The timelines that replaced it.
    by: BTreeSet<String>,
}

impl Order {
    pub(super) fn new(backups: &[Backup]) -> Self {
        let mut discarded = BTreeMap::new();
        for backup in backups {
            let at = backup.position.zxid;
            for (timeline, _) in backup.follows.iter().flatten().filter(|(_, end)| **end >= at) {
                let entry = discarded.entry(timeline.clone());
                let entry = entry.or_insert(Discarded { at, by: BTreeSet::new() });
                entry.at = entry.at.min(at);
                entry.by.insert(backup.timeline.clone());
            }
        }
        Self(discarded)
    }

    /// Returns a key that is greater for a newer state.
    pub(crate) fn key(&self, timeline: &str, zxid: Zxid) -> (Zxid, Reverse<usize>, Zxid) {
        match self.0.get(timeline) {
            Some(Discarded { at, by }) => (zxid.min(*at), Reverse(by.len()), zxid),
            None => (zxid, Reverse(0), zxid),
        }
    }

    /// Whether another timeline has replaced the history of `timeline`.
    pub(crate) fn is_discarded(&self, timeline: &str) -> bool {
        self.0.contains_key(timeline)
    }
}
