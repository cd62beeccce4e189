//! The JSON forms of backups, ranges and gaps, for `zab backup` and the archiver's `/status`.
//!
//! Zxids are strings, because JSON parsers round large numbers.

use std::collections::BTreeMap;

use serde::Serialize;

use crate::catalog::{Gap, Range};
use crate::layout::format_zxid;
use crate::manifest::Backup;
use crate::time;

/// A backup.
#[derive(Clone, Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct BackupReport {
    /// The backup id.
    pub id: String,
    /// The id of the archive.
    pub ensemble: String,
    /// The timeline.
    pub timeline: String,
    /// The last transaction.
    pub zxid: String,
    /// The time of the snapshot.
    pub time: String,
    /// The stored size.
    pub bytes: u64,
    /// The size before compression.
    pub uncompressed_bytes: u64,
    /// The number of znodes.
    pub znodes: u64,
    /// The time that the backup took.
    pub duration_ms: u64,
    /// The labels.
    pub labels: BTreeMap<String, String>,
    /// The URL of the backup's directory.
    pub location: String,
}

impl BackupReport {
    /// Describes a backup of the archive at the URL `archive`.
    #[must_use]
    pub fn new(backup: &Backup, archive: &str) -> Self {
        Self {
            id: backup.id.clone(),
            ensemble: backup.ensemble.clone(),
            timeline: backup.timeline.clone(),
            zxid: format_zxid(backup.position.zxid),
            time: time::format(backup.time_ms),
            bytes: backup.snapshot.bytes,
            uncompressed_bytes: backup.uncompressed_bytes,
            znodes: backup.znodes,
            duration_ms: backup.duration_ms,
            labels: backup.labels.clone(),
            location: format!("{archive}/backups/{}", backup.id),
        }
    }
}

/// A restorable range.
#[derive(Clone, Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct RangeReport {
    /// The timeline.
    pub timeline: String,
    /// The oldest zxid.
    pub from_zxid: String,
    /// The oldest time.
    pub from_time: String,
    /// The newest zxid.
    pub to_zxid: String,
    /// The newest time.
    pub to_time: String,
}

impl From<&Range<'_>> for RangeReport {
    fn from(range: &Range<'_>) -> Self {
        Self {
            timeline: range.timeline.to_owned(),
            from_zxid: format_zxid(range.from.zxid),
            from_time: time::format(range.from.time_ms),
            to_zxid: format_zxid(range.to.zxid),
            to_time: time::format(range.to.time_ms),
        }
    }
}

/// A gap between ranges.
#[derive(Clone, Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct GapReport {
    /// The end of the range before the gap.
    pub from_time: String,
    /// The start of the range after the gap.
    pub to_time: String,
}

impl From<&Gap> for GapReport {
    fn from(gap: &Gap) -> Self {
        Self { from_time: time::format(gap.from_ms), to_time: time::format(gap.to_ms) }
    }
}
