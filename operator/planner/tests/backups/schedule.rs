//! Tests when a `ZabBackupSchedule` creates and deletes backups.

use planner::backups::reasons::Finding;
use planner::backups::schedule::plan;
use planner::backups::source::not_found;
use planner::crd::{ZabBackup, ZabBackupSchedule};
use serde_json::{Value, json};

use crate::fixture::time;

const CREATED: &str = "2026-06-01T12:00:20Z";

struct World {
    schedule: ZabBackupSchedule,
    backups: Vec<ZabBackup>,
    problem: Option<Finding>,
}

impl World {
    fn new(mut spec: Value) -> Self {
        spec["cluster"] = json!("x");
        let metadata = json!({ "name": "s", "uid": "u", "creationTimestamp": CREATED });
        let schedule = serde_json::from_value(json!({ "metadata": metadata, "spec": spec }));
        Self { schedule: schedule.expect("it is valid"), backups: Vec::new(), problem: None }
    }

    /// Executes the plan for the time `now`, and returns the name of the created backup.
    fn at(&mut self, now: &str) -> Option<String> {
        let backups = self.backups.clone();
        let plan = plan(&self.schedule, &backups, self.problem.as_ref(), time(now));
        self.schedule.status = Some(plan.status);
        self.backups.retain(|it| !plan.delete.contains(&it));
        let mut created = plan.create?;
        created["metadata"]["creationTimestamp"] = json!(now);
        self.backups.push(serde_json::from_value(created).expect("it is valid"));
        self.backups.last()?.metadata.name.clone()
    }

    fn finish(&mut self, phase: &str) {
        let backup = self.backups.last_mut().expect("there is a backup");
        let status =
            json!({ "phase": phase, "completionTime": backup.metadata.creation_timestamp });
        backup.status = serde_json::from_value(status).ok();
    }

    fn status(&self) -> Value {
        json!(self.schedule.status)
    }
}

fn hourly() -> World {
    World::new(json!({ "schedule": "0 * * * *" }))
}

#[test]
fn next_time_follows_the_five_fields_and_the_time_zone() {
    for (schedule, zone, now, next) in [
        ("30 2 * * *", None, CREATED, "2026-06-02T02:30:00Z"),
        (" 30  2 ? * * ", Some("Europe/Berlin"), CREATED, "2026-06-02T00:30:00Z"),
        ("@weekly", None, CREATED, "2026-06-07T00:00:00Z"),
        ("0 0 * jul fri", Some("Asia/Kolkata"), CREATED, "2026-07-02T18:30:00Z"),
        // On these two nights, the hour from 02:00 is skipped and repeated.
        ("30 2 * * *", Some("Europe/Berlin"), "2027-03-27T12:00:00Z", "2027-03-29T00:30:00Z"),
        ("30 4 * * *", Some("Europe/Berlin"), "2026-10-24T12:00:00Z", "2026-10-25T03:30:00Z"),
    ] {
        let mut world = World::new(json!({ "schedule": schedule, "timeZone": zone }));
        world.at(now);
        assert_eq!(world.status()["nextScheduleTime"], next, "{schedule}");
    }
}

#[test]
fn invalid_schedule_is_explained_and_creates_nothing() {
    for (schedule, zone, detail) in [
        ("0 0 2 * * *", None, "must have five fields"),
        ("61 * * * *", None, "61"),
        ("0 0 30 2 *", None, "matches no day"),
        ("é * * * *", None, "is invalid"),
        ("* * * * *", Some("Mars/Base"), "spec.timeZone"),
    ] {
        let spec = json!({ "schedule": schedule, "timeZone": zone, "immediate": true });
        let mut world = World::new(spec);
        assert_eq!(world.at("2026-07-01T00:00:00Z"), None);
        let ready = &world.status()["conditions"][0];
        assert_eq!(ready["reason"], "InvalidSchedule");
        assert!(ready["message"].as_str().unwrap().contains(detail), "{ready}");
    }
}

#[test]
fn backup_is_created_once_even_if_the_status_write_is_lost() {
    let mut world = hourly();
    assert_eq!(world.at("2026-06-01T12:59:59Z"), None);
    assert_eq!(world.at("2026-06-01T13:00:00Z").unwrap(), "s-20260601-1300");
    world.finish("Completed");
    world.schedule.status = None;
    assert_eq!(world.at("2026-06-01T13:10:00Z"), None);
    assert_eq!(world.status()["lastScheduleTime"], "2026-06-01T13:00:00Z");
    world.backups.clear();
    assert_eq!(world.at("2026-06-01T13:20:00Z"), None);
}

#[test]
fn immediate_backup_is_created_once() {
    let mut world = World::new(json!({ "schedule": "@daily", "immediate": true }));
    assert_eq!(world.at(CREATED).unwrap(), "s-20260601-1200");
    world.finish("Completed");
    assert_eq!(world.at("2026-06-01T13:00:00Z"), None);
}

#[test]
fn missed_times_collapse_to_the_latest() {
    for (schedule, expected) in [("* * * * *", "s-20310304-0506"), ("* * * 1 *", "s-20310131-2359")]
    {
        let mut world = World::new(json!({ "schedule": schedule }));
        assert_eq!(world.at("2031-03-04T05:06:07Z").unwrap(), expected);
        world.finish("Completed");
        assert_eq!(world.at("2031-03-04T05:06:08Z"), None);
    }
}

#[test]
fn next_backup_waits_for_the_previous_one() {
    let mut world = hourly();
    world.at("2026-06-01T13:00:00Z");
    assert_eq!(world.at("2026-06-01T15:30:00Z"), None);
    world.finish("Failed");
    assert_eq!(world.at("2026-06-01T15:31:00Z").unwrap(), "s-20260601-1500");
}

#[test]
fn suspended_or_blocked_schedule_catches_up_afterwards() {
    let mut world = hourly();
    world.schedule.spec.suspend = true;
    assert_eq!(world.at("2026-06-01T13:00:00Z"), None);
    assert!(world.status()["nextScheduleTime"].is_null());
    (world.schedule.spec.suspend, world.problem) = (false, Some(not_found("x")));
    assert_eq!(world.at("2026-06-01T14:00:00Z"), None);
    assert_eq!(world.status()["conditions"][0]["reason"], "ClusterNotFound");
    world.problem = None;
    assert_eq!(world.at("2026-06-01T14:10:00Z").unwrap(), "s-20260601-1400");
}

#[test]
fn history_keeps_the_newest_backups_and_the_last_success() {
    let mut world = World::new(json!({ "schedule": "0 * * * *", "historyLimit": 2 }));
    for (hour, phase) in (13..).zip(["Completed", "Completed", "Failed", "Failed", "Failed"]) {
        world.at(&format!("2026-06-01T{hour}:00:00Z"));
        world.finish(phase);
    }
    world.at("2026-06-01T17:01:00Z");
    let names = Vec::from_iter(world.backups.iter().flat_map(|it| it.metadata.name.as_deref()));
    assert_eq!(names, ["s-20260601-1400", "s-20260601-1600", "s-20260601-1700"]);
    assert_eq!(world.status()["lastSuccessfulTime"], "2026-06-01T14:00:00Z");
    assert_eq!(world.status()["conditions"][0]["reason"], "LastBackupFailed");
}
