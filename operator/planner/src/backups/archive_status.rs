//! The part of a `ZabCluster`'s status that describes its archive: `backup` and `BackupReady`.

use std::time::Duration;

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;
use serde::Serialize;

use super::reasons::{self, BACKUP_READY, BackupEvent};
use super::report::{ArchiverReport, ReportedBackup, rounded_down, rounded_up};
use crate::crd::ZabCluster;
use crate::crd::backup_status::{ArchiveStatus, Gap, RestorePoint};
use crate::events::{Event, EventType};

/// The field manager of this part. With a manager of its own, neither controller's apply removes
/// the fields of the other.
pub const FIELD_MANAGER: &str = "zab-operator-backup";

/// The number of gaps in the status. `zab backup list` shows all.
const GAPS_MAX: usize = 10;
/// The number of archive intervals between two writes that only advance the restorable range. Each
/// write reaches every watcher of the resource.
const REFRESH_INTERVALS: u64 = 10;
/// The longest time for which the message of a problem is not updated. Such a message can contain a
/// duration or a request id, which changes with every report.
const PROBLEM_REFRESH: Duration = Duration::from_secs(60);

/// The fields of the status that the backup controller owns.
#[derive(Clone, Debug, Default, PartialEq, Serialize)]
pub struct BackupPart {
    /// `status.backup`.
    #[serde(rename = "backup", skip_serializing_if = "Option::is_none")]
    pub archive: Option<ArchiveStatus>,
    /// `BackupReady`, or nothing.
    #[serde(rename = "conditions", skip_serializing_if = "Vec::is_empty")]
    pub conditions: Vec<Condition>,
}

impl BackupPart {
    /// Returns the part as it is recorded in `cluster`.
    pub fn recorded(cluster: &ZabCluster) -> Self {
        let Some(status) = &cluster.status else { return Self::default() };
        let own = status.conditions.iter().filter(|it| it.type_ == BACKUP_READY);
        Self { archive: status.backup.clone(), conditions: own.cloned().collect() }
    }

    /// Whether `BackupReady` is true.
    pub fn is_ready(&self) -> bool {
        self.conditions.iter().any(|it| it.status == "True")
    }

    /// Whether this part must replace the one in `cluster`. `age` is the time since the last write,
    /// if this process made it.
    pub fn must_be_written(&self, cluster: &ZabCluster, age: Option<Duration>) -> bool {
        let recorded = Self::recorded(cluster);
        let interval_s = cluster.spec.backup.as_ref().map_or(0, |it| it.archive_interval_seconds);
        let period = Duration::from_secs(interval_s.unsigned_abs() * REFRESH_INTERVALS);
        let period = if self.is_ready() { period } else { period.min(PROBLEM_REFRESH) };
        match age.is_none_or(|age| age >= period) {
            true => *self != recorded,
            false => self.without_moving_fields() != recorded.without_moving_fields(),
        }
    }

    fn without_moving_fields(&self) -> Self {
        let mut part = self.clone();
        part.conditions.iter_mut().for_each(|condition| condition.message.clear());
        part.archive.iter_mut().for_each(|archive| archive.restorable_until = None);
        part
    }

    /// Returns the events for the change from `before` to this part.
    pub fn events(&self, before: &Self) -> Vec<Event<String>> {
        let mut events = Vec::from_iter(reasons::transition(&before.conditions, &self.conditions));
        let newest = |part: &Self| part.archive.as_ref()?.gaps.last().cloned();
        let is_new = |gap: &Gap| newest(before).is_none_or(|old| old.until < gap.until);
        if let Some(Gap { from, until }) = newest(self).filter(is_new) {
            let note = format!(
                "The archive has no transactions between {} and {}. Earlier and later times can \
                 be restored.",
                from.0, until.0
            );
            events.push(reasons::event(EventType::Warning, BackupEvent::ArchiveGap, note));
        }
        events
    }
}

/// Returns `status.backup` for the store at `location`. It keeps what is `recorded` while the
/// archiver knows nothing, because an administrator needs it most when the archiver is gone.
pub(super) fn archive(
    location: &str,
    report: Option<&ArchiverReport>,
    recorded: Option<&ArchiveStatus>,
) -> ArchiveStatus {
    let Some(report) = report.filter(|it| it.is_ready || !it.ranges.is_empty()) else {
        let empty = ArchiveStatus { location: location.to_owned(), ..ArchiveStatus::default() };
        return recorded.filter(|it| it.location == location).cloned().unwrap_or(empty);
    };
    let gaps = report.gaps.iter().skip(report.gaps.len().saturating_sub(GAPS_MAX));
    let gaps =
        gaps.map(|it| Gap { from: rounded_down(&it.from_time), until: rounded_up(&it.to_time) });
    let start = report.ranges.first().map(|it| rounded_up(&it.from_time));
    // Rounding would reverse a range that lies within one second.
    let end = |time| start.iter().cloned().fold(rounded_down(time), Ord::max);
    ArchiveStatus {
        location: location.to_owned(),
        ensemble_id: report.ensemble_id.clone(),
        restorable_from: (report.ranges.first())
            .map(|it| RestorePoint { time: rounded_up(&it.from_time), zxid: it.from_zxid.clone() }),
        restorable_until: (report.ranges.last())
            .map(|it| RestorePoint { time: end(&it.to_time), zxid: it.to_zxid.clone() }),
        gaps: gaps.collect(),
        last_backup: report.last_backup.as_ref().map(ReportedBackup::summary),
    }
}
