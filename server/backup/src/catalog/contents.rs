//! The objects of one ensemble's archive.

use std::collections::BTreeMap;

use zab::Zxid;

use crate::layout::{IdleMarker, Segment};
use crate::manifest::Backup;
use crate::object_storage::Entry;

/// The objects of one ensemble's archive.
#[derive(Clone, Debug, Default)]
pub struct Catalog {
    /// The name of the archive's directory.
    pub ensemble: String,
    /// The URL of the archive's directory.
    pub location: String,
    /// The usable backups, oldest first.
    pub backups: Vec<Backup>,
    /// The log segments of all timelines.
    pub segments: Vec<Segment>,
    /// The idle markers of all timelines.
    pub markers: Vec<IdleMarker>,
    /// The backups that cannot be used.
    pub unreadable: Vec<Unreadable>,
    /// The files of uploads that are running or were interrupted.
    pub unfinished: Vec<Entry>,
}

/// A backup whose manifest cannot be read, or whose snapshot is missing or has the wrong size.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Unreadable {
    /// The manifest or the snapshot.
    pub key: String,
    /// What is wrong with the object.
    pub problem: String,
}

impl Catalog {
    /// Returns the highest zxid of all timelines.
    #[must_use]
    pub fn highest_zxid(&self) -> Zxid {
        let backups = self.backups.iter().map(|backup| backup.position.zxid);
        let segments = self.segments.iter().map(|segment| segment.last.zxid);
        let markers = self.markers.iter().map(|marker| marker.zxid);
        backups.chain(segments).chain(markers).max().unwrap_or(Zxid::ZERO)
    }

    /// Returns the size of the backups and the log segments.
    #[must_use]
    pub fn stored_bytes(&self) -> u64 {
        let backups = self.backups.iter().map(|backup| backup.snapshot.bytes);
        backups.chain(self.segments.iter().map(|segment| segment.object.bytes)).sum()
    }

    /// Returns the labels of the newest backup that has any, except the one that names only that
    /// backup.
    #[must_use]
    pub fn labels(&self) -> BTreeMap<String, String> {
        let newest = self.backups.iter().rfind(|backup| !backup.labels.is_empty());
        let mut labels = newest.map(|backup| backup.labels.clone()).unwrap_or_default();
        labels.remove("backup");
        labels
    }

    /// Adds a backup in the order of time, unless the catalog has it.
    pub fn add_backup(&mut self, backup: Backup) {
        if self.backups.iter().all(|known| known.id != backup.id) {
            let key = |it: &Backup| (it.time_ms, it.position.zxid, it.id.clone());
            let index = self.backups.partition_point(|known| key(known) <= key(&backup));
            self.backups.insert(index, backup);
        }
    }

    /// Returns a sentence for each backup that cannot be used.
    #[must_use]
    pub fn backup_problems(&self) -> Vec<String> {
        let describe = |Unreadable { key, problem }: &Unreadable| {
            let path = key.strip_prefix(&self.ensemble).unwrap_or(key);
            format!("{}{path}: {problem}", self.location)
        };
        self.unreadable.iter().map(describe).collect()
    }
}
