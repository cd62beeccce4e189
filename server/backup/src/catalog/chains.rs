//! Links log segments into chains, and finds the segments that are missing between them.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use zab::Zxid;

use super::contents::Catalog;
use crate::layout::{Segment, format_zxid};

/// Segments of one timeline, each of which starts where the one before it ends. It is not empty.
#[derive(Clone, Debug)]
pub(super) struct Chain<'a> {
    pub(super) timeline: &'a str,
    pub(super) after: Zxid,
    pub(super) last: Zxid,
    pub(super) segments: Vec<&'a Segment>,
}

/// Transactions that were archived, and whose log segments no longer exist.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Missing {
    /// The timeline of the segments.
    pub timeline: String,
    /// The URL of the directory of the segments.
    pub location: String,
    /// The last transaction before the missing ones.
    pub after: Zxid,
    /// The last missing transaction.
    pub last: Zxid,
}

impl fmt::Display for Missing {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            formatter,
            "{}/log.{:016x}-* is missing: no log segment has the transactions after {} up to {}",
            self.location,
            self.after.0,
            format_zxid(self.after),
            format_zxid(self.last)
        )
    }
}

impl Catalog {
    /// Returns the chains, ordered by timeline and then by their end.
    ///
    /// Two archivers cut the same transactions into different segments. A chain follows only exact
    /// positions, so it never mixes two histories. A chain that adds no transaction is left out.
    pub(super) fn chains(&self) -> Vec<Chain<'_>> {
        let mut unused: BTreeMap<_, Vec<&Segment>> = BTreeMap::new();
        for segment in &self.segments {
            let (last, timeline) = (&segment.last, segment.timeline.as_str());
            let end = (timeline, last.zxid, last.fingerprint.as_str());
            unused.entry(end).or_default().push(segment);
        }
        // Of the segments that end at one position, the one whose chain starts first is last.
        let mut starts = BTreeMap::new();
        for (end, ending) in &mut unused {
            let start = |Segment { after, .. }: &Segment| {
                let linked = starts.get(&(end.0, after.zxid, after.fingerprint.as_str()));
                (linked.copied().unwrap_or(after.zxid), after.zxid)
            };
            ending.sort_by_key(|it| std::cmp::Reverse(start(it)));
            let first = start(ending[ending.len() - 1]).0;
            starts.insert(*end, first);
        }
        let mut chains: Vec<Chain<'_>> = Vec::new();
        while let Some(((timeline, last, _), mut ending)) = unused.pop_last() {
            let (mut segments, mut after) = (Vec::new(), last);
            while let Some(segment) = ending.pop() {
                segments.push(segment);
                after = segment.after.zxid;
                let start = (timeline, after, segment.after.fingerprint.as_str());
                ending = unused.remove(&start).unwrap_or_default();
            }
            segments.reverse();
            if !chains.last().is_some_and(|it| it.timeline == timeline && it.after <= after) {
                chains.push(Chain { timeline, after, last, segments });
            }
        }
        chains.reverse();
        chains
    }

    /// Returns the log segments that are missing after a backup.
    ///
    /// An archiver that cannot continue a timeline starts another one, and pruning removes only the
    /// start of a timeline. So a hole in a timeline means that objects were lost.
    #[must_use]
    pub fn missing(&self) -> Vec<Missing> {
        let chains = self.chains();
        let timelines = BTreeSet::from_iter(self.backups.iter().map(|it| it.timeline.as_str()));
        let mut missing = Vec::new();
        for timeline in timelines {
            let backups = || self.backups.iter().filter(|backup| backup.timeline == timeline);
            let chains = chains.iter().filter(|chain| chain.timeline == timeline);
            let markers = self.markers.iter().filter(|marker| marker.timeline == timeline);
            let idle = markers.map(|marker| (marker.zxid, marker.zxid)).max();
            let mut end = None;
            for (start, last) in chains.map(|chain| (chain.after, chain.last)).chain(idle) {
                let before = backups().map(|it| it.position.zxid).filter(|zxid| *zxid <= start);
                let after = match end {
                    Some(end) => before.min().map(|oldest| oldest.max(end)),
                    // The log starts at a backup, unless pruning has removed the first one.
                    None if backups().any(|backup| backup.id == timeline) => before.max(),
                    None => None,
                };
                if let Some(after) = after.filter(|after| *after < start) {
                    let location = format!("{}/log/{timeline}", self.location);
                    let timeline = timeline.to_owned();
                    missing.push(Missing { timeline, location, after, last: start });
                }
                end = end.max(Some(last));
            }
        }
        missing
    }
}
