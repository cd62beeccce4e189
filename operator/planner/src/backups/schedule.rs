//! Decides when a `ZabBackupSchedule` creates and deletes `ZabBackup` resources.
//!
//! A backup is named after the time at which it was due. An operator that crashes before it writes
//! the status therefore finds the backup again, and creates no second one.

use std::cmp::Reverse;

use jiff::Timestamp;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use kube_core::ResourceExt;
use serde_json::{Value, json};

use super::cron::Cron;
use super::reasons::{BackupReason, Finding, is_own};
use super::workloads::owner_references;
use crate::crd::backup::BackupPhase;
use crate::crd::{ZabBackup, ZabBackupSchedule, ZabBackupScheduleStatus};

/// The label with the name of the schedule, on the backups that it creates.
pub const SCHEDULE_LABEL: &str = "zab.dev/schedule";

/// The decision about one schedule.
#[derive(Clone, Debug, PartialEq)]
pub struct Plan<'a> {
    /// The `ZabBackup` to create.
    pub create: Option<Value>,
    /// The status once that backup exists.
    pub status: ZabBackupScheduleStatus,
    /// The backups beyond the history limit.
    pub delete: Vec<&'a ZabBackup>,
}

/// Returns the status of `schedule` without the conditions that other controllers have added.
pub fn recorded(schedule: &ZabBackupSchedule) -> ZabBackupScheduleStatus {
    let mut status = schedule.status.clone().unwrap_or_default();
    status.conditions.retain(is_own);
    status
}

/// Plans `schedule`, given all `backups` of its ensemble and the `problem` that they wait for.
pub fn plan<'a>(
    schedule: &ZabBackupSchedule,
    backups: &'a [ZabBackup],
    problem: Option<&Finding>,
    now: Timestamp,
) -> Plan<'a> {
    let (name, spec) = (schedule.name_any(), &schedule.spec);
    let own = backups.iter().filter(|it| it.labels().get(SCHEDULE_LABEL) == Some(&name));
    let mut own = Vec::from_iter(own);
    own.sort_by_key(|it| Reverse((&it.metadata.creation_timestamp, &it.metadata.name)));
    let mut status = recorded(schedule);
    let cron = Cron::parse(&spec.schedule, spec.time_zone.as_deref()).and_then(|cron| {
        let never = || format!("spec.schedule {:?} matches no day.", spec.schedule);
        cron.next(now).map(|next| (cron, next)).ok_or_else(never)
    });
    let mut create = None;
    let active = cron.as_ref().ok().filter(|_| !spec.suspend);
    status.next_schedule_time = active.map(|(_, next)| Time(*next));
    if let Some(due) = active.and_then(|(cron, _)| due(schedule, cron, now)) {
        let backup = format!("{name}-{}", due.strftime("%Y%m%d-%H%M"));
        let exists = backups.iter().any(|it| it.name_any() == backup);
        if exists || problem.is_none() && own.iter().all(|it| it.is_finished()) {
            create = (!exists).then(|| new_backup(schedule, &backup));
            (status.last_schedule_time, status.last_backup) = (Some(Time(due)), Some(backup));
        }
    }
    let completed = own.iter().copied().find(|it| it.phase() == BackupPhase::Completed);
    let completion = completed.and_then(|it| it.status.as_ref()?.completion_time.clone());
    status.last_successful_time = status.last_successful_time.take().max(completion);
    let finding = match (cron.err(), problem) {
        (Some(error), _) => Finding::new(BackupReason::InvalidSchedule, error),
        _ if spec.suspend => Finding::new(BackupReason::Suspended, "spec.suspend is true."),
        (None, Some(problem)) => problem.clone(),
        (None, None) => last_result(&own),
    };
    let generation = schedule.metadata.generation;
    status.conditions = finding.conditions(&status.conditions, generation, now);
    status.observed_generation = generation;
    let finished = own.into_iter().filter(|it| it.is_finished());
    let expired = finished.skip(usize::try_from(spec.history_limit).unwrap_or(usize::MAX));
    Plan { create, status, delete: expired.filter(|it| Some(*it) != completed).collect() }
}

/// Returns the latest time for which `schedule` has not created a backup. Earlier ones are dropped,
/// because a backup can only capture the present.
fn due(schedule: &ZabBackupSchedule, cron: &Cron, now: Timestamp) -> Option<Timestamp> {
    let created = schedule.metadata.creation_timestamp.as_ref()?.0;
    match recorded(schedule).last_schedule_time {
        Some(last) => cron.last(last.0, now),
        None => cron.last(created, now).or(schedule.spec.immediate.then_some(created)),
    }
}

fn new_backup(schedule: &ZabBackupSchedule, name: &str) -> Value {
    json!({
        "apiVersion": "zab.dev/v1",
        "kind": "ZabBackup",
        "metadata": {
            "name": name,
            "namespace": schedule.namespace(),
            "labels": { SCHEDULE_LABEL: schedule.name_any() },
            "ownerReferences": owner_references(schedule),
        },
        "spec": { "cluster": schedule.spec.cluster },
    })
}

/// Judges a schedule by its `backups`, which are ordered newest first.
fn last_result(backups: &[&ZabBackup]) -> Finding {
    let last = backups.iter().find(|it| it.is_finished());
    let Some(failed) = last.filter(|it| it.phase() == BackupPhase::Failed) else {
        return Finding::new(BackupReason::Scheduled, "Backups are created on schedule.");
    };
    let error = failed.status.as_ref().and_then(|it| it.error.as_deref()).unwrap_or_default();
    let message = format!("ZabBackup {} has failed. {error}", failed.name_any());
    Finding::new(BackupReason::LastBackupFailed, message)
}
