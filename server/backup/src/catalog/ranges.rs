//! The restorable ranges of an archive, and the gaps between them.

use std::collections::BTreeMap;
use std::fmt;

use zab::Zxid;

use super::chains::Missing;
use super::contents::Catalog;
use crate::layout::{Segment, format_zxid};
use crate::manifest::Backup;
use crate::source::Position;
use crate::time::{self, HOUR_MS};

/// An archiver that wrote within this time may still be writing. It is the longest interval
/// between segments.
pub(crate) const ARCHIVER_SILENCE_MS: i64 = HOUR_MS;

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
        for ((timeline, end, chain), backups) in groups {
            let chain = chain.map_or(&[][..], |index| &chains[index].segments);
            let markers =
                self.markers.iter().filter(|it| it.timeline == timeline && it.zxid == end);
            let archived_ms = markers
                .map(|marker| marker.complete_until_ms)
                .chain(chain.last().map(|segment| segment.complete_until_ms))
                .max();
            let first = backups[0];
            let segments = chain.iter().copied().filter(|it| it.last.zxid > first.position.zxid);
            let segments = Vec::from_iter(segments);
            // A backup with a time in the future must not move the ends of the log.
            let logged_ms = segments.first().map_or(i64::MAX, |it| it.complete_until_ms);
            let from = Point { zxid: first.position.zxid, time_ms: first.time_ms.min(logged_ms) };
            let at_end = backups.iter().filter(|backup| backup.position.zxid == end);
            let to_ms = archived_ms.or(at_end.map(|backup| backup.time_ms).max());
            let to = Point { zxid: end, time_ms: to_ms.unwrap_or(i64::MIN).max(from.time_ms) };
            let is_continuous = archived_ms.is_some();
            ranges.push(Range { timeline, from, to, backups, segments, is_continuous });
        }
        let order = self.order();
        ranges.sort_by_key(|range| (order.key(range.timeline, range.to.zxid), range.to.time_ms));
        ranges
    }

    /// Returns the ranges that may be newer than the last of `ranges`, despite their lower zxids.
    ///
    /// Release 0.2.0 does not record that a history was discarded. A later time with a lower zxid
    /// can mean that, or a wrong clock.
    pub(crate) fn maybe_newer<'a, 'b>(&self, ranges: &'b [Range<'a>]) -> Vec<&'b Range<'a>> {
        let Some((newest, others)) = ranges.split_last() else { return Vec::new() };
        let is_recorded = |timeline: &str| {
            self.backups.iter().any(|backup| match &backup.follows {
                Some(ends) => backup.timeline == timeline || ends.contains_key(timeline),
                None => false,
            })
        };
        let others = others.iter().filter(|it| it.timeline != newest.timeline);
        let later = others.filter(|it| it.from.time_ms > newest.to.time_ms);
        later.filter(|it| !it.end().matches(newest.end()) && !is_recorded(it.timeline)).collect()
    }

    /// Returns the intervals between the ranges, oldest first.
    #[must_use]
    pub fn gaps(&self) -> Vec<Gap> {
        Gap::between(&self.settled_ranges())
    }

    /// Returns the ranges without the backups that are only ahead of a running archiver. Its next
    /// segment joins them to its range.
    #[must_use]
    pub fn settled_ranges(&self) -> Vec<Range<'_>> {
        let mut ranges = self.ranges();
        if let Some(index) = ranges.iter().rposition(|range| range.is_continuous) {
            let log = &ranges[index];
            let is_pending = |it: &Range<'_>| {
                it.timeline == log.timeline && it.to.time_ms - log.to.time_ms <= ARCHIVER_SILENCE_MS
            };
            let is_lost = |it: &Missing| it.timeline == log.timeline && it.last > log.to.zxid;
            if ranges[index + 1..].iter().all(is_pending) && !self.missing().iter().any(is_lost) {
                ranges.truncate(index + 1);
            }
        }
        ranges
    }
}

impl Gap {
    /// Returns the intervals between `ranges`, which are ordered by their end, oldest first.
    #[must_use]
    pub fn between(ranges: &[Range<'_>]) -> Vec<Self> {
        let Some((newest, older)) = ranges.split_last() else { return Vec::new() };
        let (mut gaps, mut start) = (Vec::new(), newest.from);
        for Range { from, to, .. } in older.iter().rev() {
            if to.zxid < start.zxid || to.time_ms < start.time_ms {
                gaps.push(Self { from_ms: to.time_ms, to_ms: start.time_ms });
                start = *from;
            }
            start.zxid = start.zxid.min(from.zxid);
            start.time_ms = start.time_ms.min(from.time_ms);
        }
        gaps.reverse();
        gaps
    }
}
