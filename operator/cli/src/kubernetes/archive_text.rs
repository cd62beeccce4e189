//! The lines of `status` about an ensemble's backup, its restore and its source.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, Time};
use planner::backups::reasons::BACKUP_READY;
use planner::crd::backup_status::ArchiveStatus;
use planner::crd::from_backup::RestoreStatus;
use planner::crd::standby::{StandbyPhase, StandbyStatus};

pub(super) fn backup(archive: &ArchiveStatus) -> String {
    let id = archive.ensemble_id.as_ref().map(|id| format!(", ensemble id {id}"));
    let last = archive.last_backup.as_ref().map(|last| format!(", last backup {}", last.id));
    format!("{}{}{}", archive.location, id.unwrap_or_default(), last.unwrap_or_default())
}

/// Returns why the archive is not up to date.
pub(super) fn failure(conditions: &[Condition]) -> Option<String> {
    let failed = conditions.iter().find(|it| it.type_ == BACKUP_READY && it.status != "True")?;
    Some(format!("{}: {}", failed.reason, failed.message))
}

/// The status is updated rarely, so the archive may reach further than it says.
pub(super) fn restorable(archive: &ArchiveStatus) -> String {
    let time = |time: &Time| time.0.strftime("%Y-%m-%dT%H:%M:%SZ").to_string();
    let Some((from, until)) =
        archive.restorable_from.as_ref().zip(archive.restorable_until.as_ref())
    else {
        return "nothing yet".to_owned();
    };
    let mut text = format!("from {} to at least {}", time(&from.time), time(&until.time));
    for gap in &archive.gaps {
        text.extend([", but not from ", &time(&gap.from), " to ", &time(&gap.until)]);
    }
    text
}

pub(super) fn restore(restore: &RestoreStatus) -> String {
    format!("{:?}: {}", restore.phase, restore.message)
}

pub(super) fn source(standby: &StandbyStatus) -> String {
    let StandbyStatus { phase, source, .. } = standby;
    if *phase == StandbyPhase::Promoted {
        let zxid = standby.promoted_zxid.as_ref().map(|zxid| format!(" at zxid {zxid}"));
        return format!("none; promoted{} from {source}", zxid.unwrap_or_default());
    }
    let lag = standby.lag_seconds.map(|seconds| format!(", lag {seconds} s")).unwrap_or_default();
    let (following, all) = (standby.following.unwrap_or(0), standby.members.len());
    format!("{source} ({phase:?}: {following} of {all} servers follow it{lag})")
}
