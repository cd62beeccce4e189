//! Decides which objects of an archive are no longer needed.

use std::collections::{BTreeMap, BTreeSet};

use zab::Zxid;

use crate::catalog::Catalog;
use crate::layout::{self, IdleMarker, Segment};
use crate::manifest::Backup;
use crate::object_storage::Entry;
use crate::time::HOUR_MS;

/// The age at which an object that belongs to no backup is taken as a leftover of an interrupted
/// upload. A younger one may belong to a backup that is still running.
pub const LEFTOVER_AGE_MS: i64 = 24 * HOUR_MS;

/// An archiver that wrote within this time may still be writing. It is the longest interval
/// between segments.
const ARCHIVER_SILENCE_MS: i64 = HOUR_MS;

/// Which backups to keep. A backup stays if either rule keeps it. Without a rule, all stay.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Policy {
    /// Keeps every state of this past period restorable.
    pub keep_for_ms: Option<i64>,
    /// Keeps this number of the newest backups, with the log that follows them.
    pub keep_last: Option<usize>,
}

/// The objects to remove.
#[derive(Clone, Debug, Default)]
pub struct Removal {
    /// The backups, oldest first.
    pub backups: Vec<Backup>,
    /// The log segments.
    pub segments: Vec<Segment>,
    /// The idle markers.
    pub markers: Vec<IdleMarker>,
    /// The files of interrupted uploads.
    pub leftovers: Vec<Entry>,
}

impl Removal {
    /// Returns the number of objects.
    #[must_use]
    pub fn objects(&self) -> usize {
        2 * self.backups.len() + self.segments.len() + self.markers.len() + self.leftovers.len()
    }

    /// Returns the size of the objects, without the manifests.
    #[must_use]
    pub fn bytes(&self) -> u64 {
        let backups = self.backups.iter().map(|backup| backup.snapshot.bytes);
        let segments = self.segments.iter().map(|segment| segment.object.bytes);
        backups.chain(segments).chain(self.leftovers.iter().map(|entry| entry.bytes)).sum()
    }

    /// Removes the objects from `catalog`.
    pub fn apply(&self, catalog: &mut Catalog) {
        let segments = BTreeSet::from_iter(self.segments.iter().map(|it| &it.object.key));
        catalog.backups.retain(|backup| self.backups.iter().all(|it| it.id != backup.id));
        catalog.segments.retain(|segment| !segments.contains(&segment.object.key));
        catalog.markers.retain(|marker| !self.markers.contains(marker));
        catalog.unfinished.retain(|entry| !self.leftovers.contains(entry));
    }
}

/// Returns what `policy` does not keep. It never includes what the newest state needs.
#[must_use]
pub fn plan(catalog: &Catalog, policy: Policy, now_ms: i64) -> Removal {
    let kept = kept_backups(catalog, policy, now_ms);
    let (retained, expired): (Vec<_>, Vec<_>) =
        catalog.backups.iter().partition(|backup| kept.contains(backup.id.as_str()));
    // The log of a timeline is needed after its oldest retained backup.
    let mut floors: BTreeMap<&str, Zxid> = BTreeMap::new();
    for backup in retained {
        let floor = floors.entry(&backup.timeline).or_insert(backup.position.zxid);
        *floor = backup.position.zxid.min(*floor);
    }
    let mut written_ms: BTreeMap<&str, i64> = BTreeMap::new();
    let segments = catalog.segments.iter().map(|it| (&it.timeline, it.complete_until_ms));
    let markers = catalog.markers.iter().map(|it| (&it.timeline, it.complete_until_ms));
    for (timeline, time_ms) in segments.chain(markers) {
        let newest_ms = written_ms.entry(timeline).or_insert(time_ms);
        *newest_ms = time_ms.max(*newest_ms);
    }
    let is_old = |time_ms: i64| time_ms < now_ms - LEFTOVER_AGE_MS;
    // The first backup of a timeline may still be running while its log is written.
    let is_abandoned = |timeline: &str| {
        expired.iter().any(|backup| backup.timeline == timeline) || is_old(written_ms[timeline])
    };
    let is_segment_unused = |segment: &&Segment| match floors.get(segment.timeline.as_str()) {
        Some(floor) => segment.last.zxid <= *floor,
        None => is_abandoned(&segment.timeline),
    };
    let is_marker_unused = |marker: &&IdleMarker| match floors.get(marker.timeline.as_str()) {
        Some(floor) => {
            marker.zxid < *floor || marker.complete_until_ms < written_ms[&*marker.timeline]
        }
        None => is_abandoned(&marker.timeline),
    };
    let mut removal = Removal {
        backups: expired.iter().copied().cloned().collect(),
        leftovers: catalog.unfinished.iter().filter(|it| is_old(it.modified_ms)).cloned().collect(),
        ..Removal::default()
    };
    // A manifest of a later release may describe a backup that needs any part of the log.
    if !catalog.unreadable.iter().any(|it| it.key.ends_with(layout::MANIFEST)) {
        removal.segments = catalog.segments.iter().filter(is_segment_unused).cloned().collect();
        removal.markers = catalog.markers.iter().filter(is_marker_unused).cloned().collect();
    }
    removal
}

fn kept_backups(catalog: &Catalog, policy: Policy, now_ms: i64) -> BTreeSet<&str> {
    let count =
        if policy == Policy::default() { usize::MAX } else { policy.keep_last.unwrap_or(0) };
    let mut kept = Vec::from_iter(catalog.backups.iter().rev().take(count));
    let ranges = catalog.ranges();
    kept.extend(ranges.last().and_then(|range| range.backups.last()));
    // Another archiver or `zab backup create` can add a newer backup in another timeline.
    let mut timelines = BTreeSet::from_iter(ranges.last().map(|range| range.timeline));
    for range in ranges.iter().rev().filter(|range| range.is_continuous) {
        if range.to.time_ms >= now_ms - ARCHIVER_SILENCE_MS && timelines.insert(range.timeline) {
            kept.extend(range.backups.last());
        }
    }
    if let Some(start_ms) = policy.keep_for_ms.map(|period_ms| now_ms.saturating_sub(period_ms)) {
        kept.extend(catalog.backups.iter().filter(|backup| backup.time_ms >= start_ms));
        // The start of the period is restored from the last backup before it.
        for range in ranges.iter().filter(|range| range.to.time_ms >= start_ms) {
            kept.extend(range.backups.iter().rfind(|backup| backup.time_ms <= start_ms));
        }
    }
    kept.into_iter().map(|backup| backup.id.as_str()).collect()
}
