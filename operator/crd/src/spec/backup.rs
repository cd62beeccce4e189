//! `spec.backup`: continuous archiving.

use std::collections::BTreeMap;

use k8s_openapi::api::core::v1::Toleration;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::backup_store::{BackupStore, Variable};
use super::pods::{Resources, opaque_object};

/// Continuous archiving.
#[derive(JsonSchema, Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Backup {
    /// Where the archive is. Set exactly one of `s3`, `gcs`, `azure` and `volume`.
    pub store: BackupStore,
    /// Seconds between uploads of the latest transactions. A restore after the loss of the ensemble
    /// can lack the writes of this time.
    #[serde(default = "default_interval")]
    #[schemars(range(min = 1, max = 3600))]
    pub archive_interval_seconds: i64,
    /// What the archiver deletes. If unset, it deletes nothing.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub retention: Option<Retention>,
    /// Settings of the archiver's pod and of the pods of ZabBackups.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pods: Option<BackupPods>,
}

/// What the archive keeps. A backup is deleted only if neither field keeps it.
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Retention {
    /// Every moment of this many past days stays restorable.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 36500))]
    pub days: Option<i64>,
    /// This many of the newest backups are kept, with the transactions that follow them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 100_000))]
    pub count: Option<i64>,
}

/// Settings of the pods that write the archive.
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct BackupPods {
    /// CPU and memory. Defaults to requests of 10m of CPU and 64Mi of memory.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub resources: Option<Resources>,
    /// Labels that a node must have. Defaults to those of the servers, without the zone.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub node_selector: Option<BTreeMap<String, String>>,
    /// Tolerations. Defaults to those of the servers.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 32))]
    pub tolerations: Option<Vec<Toleration>>,
    /// Affinity, as in a pod spec.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "opaque_object")]
    pub affinity: Option<Value>,
    /// Priority class.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub priority_class_name: Option<String>,
    /// Additional pod labels. Those that start with `zab.dev/` are ignored.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub labels: BTreeMap<String, String>,
    /// Additional pod annotations.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub annotations: BTreeMap<String, String>,
    /// Additional environment variables, for example for a proxy. The operator's own take
    /// precedence.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 64))]
    pub env: Vec<Variable>,
}

fn default_interval() -> i64 {
    30
}
