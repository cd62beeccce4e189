//! The spec and status of `ZabBackup`.

#![expect(unreachable_pub, reason = "the derive copies each struct into a function")]
#![allow(clippy::duplicated_attributes, reason = "printer columns share their types")]

use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, Time};
use kube_derive::{CustomResource, KubeSchema};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The ensemble to back up.
#[derive(CustomResource, KubeSchema, Clone, Debug, PartialEq, Serialize, Deserialize)]
#[kube(
    crates(kube = "::kube_derive", kube_core = "::kube_core"),
    group = "zab.dev",
    version = "v1",
    kind = "ZabBackup",
    plural = "zabbackups",
    singular = "zabbackup",
    shortname = "zabb",
    namespaced,
    status = "ZabBackupStatus",
    derive = "PartialEq",
    doc = "One backup of a ZabCluster, into the store of its spec.backup. Deleting the resource \
           does not delete the backup.",
    printcolumn(
        name = "Cluster",
        type_ = "string",
        json_path = ".spec.cluster",
        description = "Name of the ZabCluster"
    ),
    printcolumn(
        name = "Status",
        type_ = "string",
        json_path = ".status.conditions[?(@.type==\"Ready\")].reason",
        description = "Reason of the Ready condition"
    ),
    printcolumn(
        name = "Id",
        type_ = "string",
        json_path = ".status.id",
        description = "Id of the backup in the archive"
    ),
    printcolumn(
        name = "Zxid",
        type_ = "string",
        json_path = ".status.zxid",
        description = "Last transaction in the backup"
    ),
    printcolumn(
        name = "Bytes",
        type_ = "integer",
        json_path = ".status.sizeBytes",
        description = "Size of the backup in the store"
    ),
    printcolumn(
        name = "Error",
        type_ = "string",
        json_path = ".status.error",
        description = "Why the latest attempt failed",
        priority = 1
    ),
    printcolumn(
        name = "Age",
        type_ = "date",
        json_path = ".metadata.creationTimestamp",
        description = "Time since creation"
    )
)]
#[serde(rename_all = "camelCase")]
#[x_kube(crates(kube_core = "::kube_core"))]
pub struct ZabBackupSpec {
    /// Name of the ZabCluster, in the same namespace. It must have `spec.backup`. Immutable.
    #[schemars(length(min = 1, max = 40))]
    #[x_kube(validation = Rule::new("self == oldSelf").message("cluster is immutable; create a new ZabBackup"))]
    pub cluster: String,
}

/// The progress and the result of the backup.
#[derive(KubeSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[x_kube(crates(kube_core = "::kube_core"))]
#[serde(rename_all = "camelCase")]
pub struct ZabBackupStatus {
    /// The `metadata.generation` that this status describes, or -1 until the operator has seen the
    /// resource.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub observed_generation: Option<i64>,
    /// `Pending`, `Running`, `Completed` or `Failed`. The last two are final.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub phase: Option<BackupPhase>,
    /// Id of the backup in the archive.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub id: Option<String>,
    /// Zxid of the last transaction in the backup, in hexadecimal.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub zxid: Option<String>,
    /// Time at which the backup was taken.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub time: Option<Time>,
    /// Size of the backup in the store.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub size_bytes: Option<i64>,
    /// URL of the store.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub location: Option<String>,
    /// Id under which the store has the ensemble's archive.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ensemble_id: Option<String>,
    /// Time at which the Job was created.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub start_time: Option<Time>,
    /// Time at which the operator saw the backup complete or fail.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub completion_time: Option<Time>,
    /// Why the latest attempt failed, or cannot start. Unset once the backup is complete.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
    /// Conditions of the backup. `Ready` is true once the backup is complete.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[x_kube(merge_strategy = ListMerge::Map(vec!["type".into()]))]
    pub conditions: Vec<Condition>,
}

/// The phase of a backup.
#[derive(JsonSchema, Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum BackupPhase {
    /// The backup waits for its ensemble, or for another backup.
    Pending,
    /// A Job takes the backup.
    Running,
    /// The backup is in the store.
    Completed,
    /// All attempts have failed.
    Failed,
}

impl ZabBackup {
    /// Returns the recorded phase.
    pub fn phase(&self) -> BackupPhase {
        self.status.as_ref().and_then(|status| status.phase).unwrap_or(BackupPhase::Pending)
    }

    /// Whether the backup has completed or failed.
    pub fn is_finished(&self) -> bool {
        matches!(self.phase(), BackupPhase::Completed | BackupPhase::Failed)
    }
}
