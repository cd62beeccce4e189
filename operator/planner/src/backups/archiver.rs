//! Decides whether an ensemble has an archiver, and evaluates `BackupReady`.

use std::time::Duration;

use jiff::{SignedDuration, Timestamp};
use kube_core::ResourceExt;
use serde_json::{Value, json};

use super::archive_status::{BackupPart, archive};
use super::pod_state::{self, condition, text, time};
use super::reasons::{BACKUP_READY, BackupReason, Finding};
use super::report::ArchiverReport;
use super::source::BackupSource;
use super::workloads::{self, LOCATION_ANNOTATION};
use crate::crd::ZabCluster;
use crate::error::ObserveError;
use crate::model::drift;
use crate::objects::backup_pods;
use crate::{names, objects};

/// How long a new pod may take to respond before that counts as a problem.
const START_TIME_MAX: SignedDuration = SignedDuration::from_mins(2);
/// How long a Deployment may take to create that pod.
const CREATE_TIME_MAX: SignedDuration = SignedDuration::from_secs(15);
/// The bounds of the time between two reads of the archiver's report. No watch reports its changes.
const POLL_MIN: Duration = Duration::from_secs(5);
const POLL_MAX: Duration = Duration::from_secs(30);

/// A write to the archiver's Deployment.
#[derive(Clone, Debug, PartialEq)]
pub enum Write {
    /// Apply this object. It has the precondition of the write.
    Apply(Value),
    /// Delete the Deployment that has this UID.
    Delete(String),
}

/// The decision about the archiver.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Plan {
    /// The next write.
    pub write: Option<Write>,
    /// Why `BackupReady` is false, whatever the archiver reports.
    pub problem: Option<Finding>,
    /// The Deployment as it is after the write, or null.
    deployment: Value,
}

/// Plans the archiver of `cluster`. `live` is the Deployment that has its name.
pub fn plan(
    cluster: &ZabCluster,
    source: Result<&BackupSource<'_>, &Finding>,
    live: Option<&Value>,
) -> Plan {
    let own = live.filter(|live| is_owned(live, cluster));
    let keep = |problem| Plan { write: None, problem, deployment: json!(own) };
    let is_paused = cluster.spec.maintenance.paused;
    let source = match source {
        Ok(source) => source,
        Err(problem) => {
            use BackupReason::{BackupNotConfigured, OtherSite, Standby, Stopped};
            // A running archiver outlasts other problems, such as a misspelled Secret.
            let is_unwanted =
                matches!(problem.reason, BackupNotConfigured | OtherSite | Standby | Stopped);
            let unwanted = own.filter(|_| is_unwanted && !is_paused);
            let write = unwanted.map(|it| Write::Delete(objects::version(it).uid));
            return Plan { write, ..keep(Some(problem.clone())) };
        }
    };
    if let Some(other) = live.filter(|_| own.is_none()) {
        let (name, owner) = (text(&other["metadata"]["name"]), objects::describe_owner(other));
        let message = format!("Deployment {name} ({owner}) has the archiver's name. Rename it.");
        return keep(Some(Finding::new(BackupReason::NameTaken, message)));
    }
    if is_paused {
        let message = "The archiver starts when spec.maintenance.paused is removed.";
        return keep(own.is_none().then(|| Finding::new(BackupReason::Paused, message)));
    }
    let mut wanted = workloads::deployment(source);
    match own {
        Some(own) if drift::covers(own, &wanted) || drift::is_accepted(own, &wanted) => {
            return keep(None);
        }
        Some(own) => wanted["metadata"]["uid"] = own["metadata"]["uid"].clone(),
        // No existing object has this version, so the apply can only create the Deployment.
        None => wanted["metadata"]["resourceVersion"] = json!("1"),
    }
    Plan { write: Some(Write::Apply(wanted.clone())), problem: None, deployment: wanted }
}

/// Whether the Deployment `live` belongs to `cluster`. An orphan is matched by its label.
fn is_owned(live: &Value, cluster: &ZabCluster) -> bool {
    match objects::controller(live) {
        Some(owner) => owner["uid"].as_str() == cluster.metadata.uid.as_deref(),
        None => live["metadata"]["labels"][backup_pods::BACKUP_LABEL] == cluster.name_any(),
    }
}

/// Returns the pods on lost nodes that must be deleted without waiting for their nodes, because
/// they use up the quota that their replacements need. A pod with a volume stays: Kubernetes would
/// detach the volume, although the node may still write to it.
pub fn lost_pods<'a>(cluster: &ZabCluster, pods: &'a [Value], now: Timestamp) -> Vec<&'a Value> {
    let is_due = |pod: &&Value| {
        pod_state::is_lost(pod, now)
            && !has_claim(pod)
            && pod["metadata"]["deletionGracePeriodSeconds"] != 0
    };
    pods.iter().filter(|_| !cluster.spec.maintenance.paused).filter(is_due).collect()
}

fn has_claim(pod: &Value) -> bool {
    let mut volumes = pod["spec"]["volumes"].as_array().into_iter().flatten();
    volumes.any(|volume| volume["persistentVolumeClaim"].is_object())
}

impl Plan {
    /// Returns a plan that could not be made, because a request to the API server failed.
    pub fn failed(problem: Finding) -> Self {
        Self { problem: Some(problem), ..Self::default() }
    }

    fn annotation(&self, name: &str) -> Option<&str> {
        self.deployment["spec"]["template"]["metadata"]["annotations"][name].as_str()
    }

    /// Returns the archiver among `pods`. A pod with earlier settings says nothing about the spec.
    pub fn pod<'a>(&self, pods: &'a [Value]) -> Option<&'a Value> {
        let hash = self.annotation(names::APPLIED_ANNOTATION)?;
        let current = pods.iter().filter(|pod| {
            pod["metadata"]["annotations"][names::APPLIED_ANNOTATION] == hash
                && pod["metadata"]["deletionTimestamp"].is_null()
        });
        // An evicted pod remains beside its replacement.
        current.max_by_key(|it| {
            (!pod_state::has_ended(it), text(&it["metadata"]["creationTimestamp"]))
        })
    }

    /// Notes the problem if the archiver cannot start because a lost node has its volume.
    pub fn check_volume(&mut self, pods: &[Value], now: Timestamp) {
        let is_waiting = |pod: &Value| has_claim(pod) && pod["status"]["phase"] == "Pending";
        let lost = pods.iter().find(|pod| pod_state::is_lost(pod, now) && has_claim(pod));
        let Some(lost) = lost.filter(|_| self.pod(pods).is_some_and(is_waiting)) else {
            return;
        };
        let message = format!(
            "The archiver waits for its volume, which pod {} has on node {}. That node does not \
             respond. If it is shut down, give it the taint node.kubernetes.io/out-of-service. If \
             no other node can attach the volume, change spec.backup.store.",
            text(&lost["metadata"]["name"]),
            text(&lost["spec"]["nodeName"]),
        );
        self.problem.get_or_insert(Finding::new(BackupReason::ArchiverUnavailable, message));
    }

    /// Returns the status, given the archiver's pod and the result of asking it.
    pub fn status(
        &self,
        cluster: &ZabCluster,
        archiver: Option<(&Value, &Result<ArchiverReport, ObserveError>)>,
        now: Timestamp,
    ) -> BackupPart {
        let Some(settings) = &cluster.spec.backup else { return BackupPart::default() };
        let recorded = BackupPart::recorded(cluster);
        let requested = backup_pods::location(&settings.store);
        let location = self.annotation(LOCATION_ANNOTATION).unwrap_or(&requested);
        let finding = self.problem.clone().unwrap_or_else(|| match archiver {
            Some((_, Ok(report))) => report.finding(location),
            Some((pod, Err(error))) => without_report(pod, error, now),
            None => self.without_pod(now),
        });
        let report = archiver.and_then(|(_, report)| report.as_ref().ok());
        let generation = cluster.metadata.generation;
        BackupPart {
            archive: Some(archive(location, report, recorded.archive.as_ref())),
            conditions: vec![finding.condition(
                BACKUP_READY,
                &recorded.conditions,
                generation,
                now,
            )],
        }
    }

    fn without_pod(&self, now: Timestamp) -> Finding {
        let name = text(&self.deployment["metadata"]["name"]);
        let failure = condition(&self.deployment, "ReplicaFailure", "True");
        if let Some(failure) = failure {
            let cause = pod_state::refusal(text(&failure["message"]));
            let message = format!("Deployment {name} cannot create its pod: {cause}");
            return Finding::new(BackupReason::ArchiverUnavailable, message);
        }
        let progress = condition(&self.deployment, "Progressing", "True");
        let changed = progress.and_then(|it| time(&it["lastUpdateTime"]));
        let is_new = !drift::is_observed(&self.deployment)
            || changed.is_some_and(|it| now.duration_since(it).abs() < CREATE_TIME_MAX);
        let message = format!(
            "Deployment {name} has no pod with the current settings yet. If this lasts, run \
             `kubectl describe deployment {name}`."
        );
        let reason =
            if is_new { BackupReason::Starting } else { BackupReason::ArchiverUnavailable };
        Finding::new(reason, message)
    }
}

fn without_report(pod: &Value, error: &ObserveError, now: Timestamp) -> Finding {
    if let Some(problem) = pod_state::problem(pod, BackupReason::ArchiverUnavailable) {
        return problem;
    }
    let created = time(&pod["metadata"]["creationTimestamp"]);
    if created.is_some_and(|created| now.duration_since(created).abs() < START_TIME_MAX) {
        return Finding::new(BackupReason::Starting, "The archiver's pod is starting.");
    }
    let name = text(&pod["metadata"]["name"]);
    let message = format!(
        "The archiver does not respond on port {}: {error}. Run `kubectl describe pod {name}`, and \
         check that no NetworkPolicy keeps the operator out.",
        names::ports::METRICS
    );
    Finding::new(BackupReason::ArchiverUnavailable, message)
}

/// Returns the delay until the archiver of `cluster` is checked again.
pub fn poll_delay(cluster: &ZabCluster, status: &BackupPart, now: Timestamp) -> Option<Duration> {
    let interval_s = cluster.spec.backup.as_ref()?.archive_interval_seconds;
    let since = status.conditions.first()?.last_transition_time.0;
    // An administrator is likely to wait for the end of a state that has just begun.
    let is_awaited = !status.is_ready() && now.duration_since(since) < START_TIME_MAX;
    let interval = Duration::from_secs(interval_s.unsigned_abs());
    Some(if is_awaited { POLL_MIN } else { interval.clamp(POLL_MIN, POLL_MAX) })
}
