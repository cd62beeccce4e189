//! Tests the phases of a `ZabBackup`.

use planner::backups::backup::{Action, Workloads, plan};
use planner::crd::ZabBackup;
use planner::crd::backup::BackupPhase;
use serde_json::{Value, json};

use crate::fixture::{Ensemble, NOW, backup, exited, pod, time};

const RESULT: &str =
    r#"{"id":"i","ensemble":"e","zxid":"0x2a","time":"2026-06-01T12:00:00Z","bytes":7}"#;
const ERROR: &str = r#"{"error":"the store is down","exitCode":6}"#;

/// The objects of one ensemble. The planner has no memory, so each step is that of a new operator.
struct World {
    ensemble: Ensemble,
    backups: Vec<ZabBackup>,
    jobs: Vec<Value>,
    pods: Vec<Value>,
}

impl World {
    fn new() -> Self {
        let (ensemble, backups) = (Ensemble::new(json!({})), vec![backup("b", NOW)]);
        Self { ensemble, backups, jobs: Vec::new(), pods: Vec::new() }
    }

    /// Executes plans until one is empty, and returns the status of the first backup.
    fn settle(&mut self) -> Value {
        for _ in 0..5 {
            let workloads = Workloads { jobs: &self.jobs, pods: &self.pods };
            let backups = self.backups.clone();
            let actions = plan(&backups, self.ensemble.source().as_ref(), workloads, time(NOW));
            if actions.is_empty() {
                return json!(self.backups[0].status);
            }
            for (backup, action) in actions {
                match action {
                    Action::CreateJob(job) => self.jobs.push(job),
                    Action::DeleteJob(name) => {
                        self.jobs.retain(|it| it["metadata"]["name"] != name)
                    }
                    Action::Report(status) => {
                        let stored = self.backups.iter_mut().find(|it| *it == backup);
                        stored.expect("the backup exists").status = Some(*status);
                    }
                }
            }
        }
        panic!("the plans do not end");
    }

    fn add_pod(&mut self, state: Value) -> Value {
        self.pods.push(pod(&self.jobs[0], state));
        self.settle()
    }

    fn end_job(&mut self, type_: &str) -> Value {
        let condition = json!({ "type": type_, "status": "True", "message": "too late" });
        self.jobs[0]["status"] = json!({ "conditions": [condition] });
        self.settle()
    }
}

#[test]
fn backup_completes_after_a_failed_attempt_and_loses_its_job() {
    let mut world = World::new();
    assert_eq!(world.settle()["phase"], "Running");
    let retrying = world.add_pod(exited(6, ERROR));
    assert_eq!(retrying["phase"], "Running");
    assert_eq!(retrying["error"], "Pod p exited with code 6: the store is down");
    let mut status = world.add_pod(exited(0, RESULT));
    assert_eq!(status["conditions"][0]["status"], "True");
    status["conditions"].take();
    let expected = json!({
        "phase": "Completed", "id": "i", "zxid": "0x2a", "time": NOW, "sizeBytes": 7,
        "location": "s3://b/p", "ensembleId": "e", "completionTime": NOW, "conditions": null,
    });
    assert_eq!(status, expected);
    assert!(world.jobs.is_empty());
}

#[test]
fn failed_backup_keeps_its_job_and_the_error_of_a_deleted_pod() {
    let mut world = World::new();
    world.settle();
    world.add_pod(exited(6, ERROR));
    world.pods.clear();
    let status = world.end_job("Failed");
    assert_eq!(status["phase"], "Failed");
    assert!(status["error"].as_str().unwrap().contains("the store is down"));
    assert_eq!(status["conditions"][1]["type"], "Stalled");
    assert_eq!(world.jobs.len(), 1);
    world.jobs.clear();
    assert_eq!((world.settle(), world.jobs.len()), (status, 0));
}

#[test]
fn backup_completes_although_its_pod_is_gone() {
    let mut world = World::new();
    world.settle();
    assert_eq!(world.end_job("Complete")["phase"], "Completed");
}

#[test]
fn deleted_job_of_a_running_backup_is_recreated() {
    let mut world = World::new();
    world.settle();
    let jobs = std::mem::take(&mut world.jobs);
    world.settle();
    assert_eq!(world.jobs, jobs);
}

#[test]
fn backup_waits_for_its_ensemble_but_a_running_one_does_not() {
    let mut world = World::new();
    let settings = world.ensemble.cluster.spec.backup.take();
    let status = world.settle();
    assert_eq!(status["phase"], "Pending");
    assert_eq!(status["conditions"][0]["reason"], "BackupNotConfigured");
    world.ensemble.cluster.spec.backup = settings;
    assert!(world.settle()["error"].is_null());
    world.ensemble.cluster.spec.backup = None;
    assert_eq!(world.add_pod(exited(0, RESULT))["phase"], "Completed");
}

#[test]
fn backups_run_one_at_a_time_and_the_oldest_first() {
    let mut world = World::new();
    world.backups.push(backup("older", "2026-06-01T11:00:00Z"));
    assert_eq!(world.settle()["conditions"][0]["reason"], "Queued");
    assert_eq!(world.jobs.len(), 1);
    assert_eq!(world.add_pod(exited(0, RESULT))["phase"], "Running");
    assert_eq!(world.backups[1].phase(), BackupPhase::Completed);
}
