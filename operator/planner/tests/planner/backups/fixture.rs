//! A healthy ensemble with `spec.backup`, and the objects that Kubernetes would derive.

use jiff::Timestamp;
use planner::backups::reasons::Finding;
use planner::backups::source::{BackupSource, Observed, Superuser};
use planner::backups::workloads;
use planner::crd::{ZabBackup, ZabCluster};
use planner::model::desired::{Desired, Settings};
use planner::objects::pods::revision;
use serde_json::{Value, json};

pub(crate) struct Ensemble {
    pub cluster: ZabCluster,
    pub observed: Observed,
}

impl Ensemble {
    /// Returns an ensemble whose servers run `spec`. Its store defaults to a bucket.
    pub(crate) fn new(mut spec: Value) -> Self {
        if spec["backup"]["store"].is_null() {
            let s3 = json!({ "bucket": "b", "prefix": "/p/", "credentialsSecret": "keys" });
            spec["backup"]["store"] = json!({ "s3": s3 });
        }
        let mut status = json!({ "bootstrapped": true, "readyReplicas": 3 });
        if spec["tls"].is_object() {
            status["tls"] = json!({ "client": "Required", "quorum": "Required" });
        }
        let cluster: ZabCluster = serde_json::from_value(json!({
            "metadata": { "name": "x", "namespace": "ns", "uid": "u", "generation": 1 },
            "spec": spec,
            "status": status,
        }))
        .expect("the resource is valid");
        let settings = Settings {
            server_image_repository: "s".into(),
            server_version: "1".into(),
            site: String::new(),
            can_resize_pods: false,
            cluster_domain: None,
            is_domain_explicit: false,
        };
        let observed = Observed {
            revision: Some(revision(&Desired::read(&cluster, &settings)).text().to_owned()),
            superuser: Some(Superuser::default()),
            missing_secrets: Vec::new(),
        };
        Self { cluster, observed }
    }

    /// Changes the resource. The servers stay on their revision.
    pub(crate) fn edit(&mut self, change: impl FnOnce(&mut Value)) {
        let mut value = json!(self.cluster);
        change(&mut value);
        self.cluster = serde_json::from_value(value).expect("the resource is valid");
    }

    pub(crate) fn source(&self) -> Result<BackupSource<'_>, Finding> {
        BackupSource::new(&self.cluster, &self.observed)
    }

    pub(crate) fn deployment(&self) -> Value {
        workloads::deployment(&self.source().expect("the ensemble is ready"))
    }

    pub(crate) fn job(&self, backup: &ZabBackup) -> Value {
        workloads::job(&self.source().expect("the ensemble is ready"), backup)
    }
}

pub(crate) fn time(text: &str) -> Timestamp {
    text.parse().expect("the time is valid")
}

pub(crate) const NOW: &str = "2026-06-01T12:00:00Z";

/// Returns a `ZabBackup` that was created at `created`.
pub(crate) fn backup(name: &str, created: &str) -> ZabBackup {
    let metadata = json!({
        "name": name, "namespace": "ns", "uid": format!("uid-{}", name.len()) + &name[..1],
        "creationTimestamp": created,
    });
    serde_json::from_value(json!({ "metadata": metadata, "spec": { "cluster": "x" } }))
        .expect("the resource is valid")
}

/// Returns a pod of `workload` whose container has this `state`.
pub(crate) fn pod(workload: &Value, state: Value) -> Value {
    let mut pod = workload["spec"]["template"].clone();
    (pod["metadata"]["name"], pod["metadata"]["creationTimestamp"]) = (json!("p"), json!(NOW));
    pod["metadata"]["ownerReferences"] = json!([{ "uid": workload["metadata"]["uid"] }]);
    pod["status"] = json!({ "containerStatuses": [{ "name": "backup", "state": state }] });
    pod
}

/// Returns the state of a container that has exited.
pub(crate) fn exited(code: i32, message: &str) -> Value {
    json!({ "terminated": { "exitCode": code, "message": message, "reason": "Error" } })
}
