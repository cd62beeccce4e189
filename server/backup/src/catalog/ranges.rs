//! The restorable ranges of an archive, and the gaps between them.

use std::collections::BTreeMap;
use std::fmt;

use zab::Zxid;

use super::contents::Catalog;
use crate::layout::{Segment, format_zxid};
use crate::manifest::Backup;
use crate::source::Position;
use crate::time;

/// A state of the ensemble.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Point {
    /// The last transaction.
    pub zxid: Zxid,
    /// A time at which that transaction was the last.
    pub time_ms: i64,
}

/// An interval in which every state can be restored.
#[derive(Clone, Debug)]
pub struct Range<'a> {
    /// The timeline of the backups and the segments.
    pub timeline: &'a str,
    /// The oldest state.
    pub from: Point,
    /// The newest state.
    pub to: Point,
    /// The backups, in the order of their zxids. There is at least one.
    pub backups: Vec<&'a Backup>,
    /// The segments that continue the first backup, in order.
    pub segments: Vec<&'a Segment>,
    /// Whether an archiver wrote to the range.
    pub is_continuous: bool,
}

impl Range<'_> {
    /// Returns the position of the newest state.
    #[must_use]
    pub fn end(&self) -> &Position {
        self.segments.last().map_or(&self.newest_backup().position, |segment| &segment.last)
    }

    /// Returns the backup from which the newest state is restored.
    #[must_use]
    pub fn newest_backup(&self) -> &Backup {
        self.backups.last().expect("a range has a backup")
    }

    /// Returns the segments with transactions after `zxid`.
    #[must_use]
    pub fn segments_after(&self, zxid: Zxid) -> &[&Segment] {
        &self.segments[self.segments.partition_point(|segment| segment.last.zxid <= zxid)..]
    }
}

impl fmt::Display for Range<'_> {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let text = |it: Point| format!("{} ({})", time::format(it.time_ms), format_zxid(it.zxid));
        write!(formatter, "{} to {} in timeline {}", text(self.from), text(self.to), self.timeline)
    }
}

/// An interval between two ranges, in which no state can be restored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Gap {
    /// The end of the range before the gap.
    pub from_ms: i64,
    /// The start of the range after the gap.
    pub to_ms: i64,
}

impl Catalog {
    /// Returns the restorable ranges, ordered by their end. The last has the newest state.
    #[must_use]
    pub fn ranges(&self) -> Vec<Range<'_>> {
        let chains = self.chains();
        // The backups that no chain contains form a range for each zxid.
        let mut groups: BTreeMap<_, Vec<&Backup>> = BTreeMap::new();
        for backup in &self.backups {
            let (timeline, zxid) = (backup.timeline.as_str(), backup.position.zxid);
            let chain = chains
                .iter()
                .rposition(|it| it.timeline == timeline && (it.after..=it.last).contains(&zxid));
            let end = chain.map_or(zxid, |index| chains[index].last);
            groups.entry((timeline, end, chain)).or_default().push(backup);
        }
        let mut ranges = Vec::new();
        for ((timeline, end, chain), mut backups) in groups {
            backups.sort_by_key(|backup| (backup.position.zxid, backup.time_ms));
            let from = Point { zxid: backups[0].position.zxid, time_ms: backups[0].time_ms };
            let chain = chain.map_or(&[][..], |index| &chains[index].segments);
            let markers =
                self.markers.iter().filter(|it| it.timeline == timeline && it.zxid == end);
            let archived_ms = markers
                .map(|marker| marker.complete_until_ms)
                .chain(chain.last().map(|segment| segment.complete_until_ms))
                .max();
            let times = backups.iter().map(|backup| backup.time_ms).chain(archived_ms);
            let to = Point { zxid: end, time_ms: times.max().unwrap_or(from.time_ms) };
            let segments = chain.iter().copied().filter(|it| it.last.zxid > from.zxid).collect();
            let is_continuous = archived_ms.is_some();
            ranges.push(Range { timeline, from, to, backups, segments, is_continuous });
        }
        ranges.sort_by_key(|range| (range.to.time_ms, range.to.zxid));
        ranges
    }

    /// Returns the intervals between the ranges, oldest first.
    #[must_use]
    pub fn gaps(&self) -> Vec<Gap> {
        Gap::between(&self.ranges())
    }
}

impl Gap {
    /// Returns the intervals between `ranges`, oldest first.
    #[must_use]
    pub fn between(ranges: &[Range<'_>]) -> Vec<Self> {
        let mut intervals =
            Vec::from_iter(ranges.iter().map(|it| (it.from.time_ms, it.to.time_ms)));
        intervals.sort_unstable();
        let (mut gaps, mut covered_ms) = (Vec::new(), None);
        for (start_ms, end_ms) in intervals {
            if let Some(from_ms) = covered_ms.filter(|covered_ms| *covered_ms < start_ms) {
                gaps.push(Self { from_ms, to_ms: start_ms });
            }
            covered_ms = covered_ms.max(Some(end_ms));
        }
        gaps
    }
}
