//! `status.restore`: the progress and the result of a restore.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The restore that `spec.bootstrap.fromBackup` or `spec.bootstrap.fromVolume` asks for.
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct RestoreStatus {
    /// Phase of the restore: `Running`, `Failed`, `Succeeded` or `Skipped`.
    pub phase: RestorePhase,
    /// What the restore is doing, why it failed, or what it restored.
    #[serde(default)]
    pub message: String,
    /// URL of the store, or `pvc://` and the name of the source's PVC.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub store: Option<String>,
    /// The requested time, zxid or backup, or `latest`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub target: Option<String>,
    /// Id of the archived ensemble. The restored ensemble has another id.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ensemble_id: Option<String>,
    /// Id of the backup that the restore started from.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub backup: Option<String>,
    /// Zxid of the last restored transaction.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub zxid: Option<String>,
    /// Time of the last restored transaction.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub time: Option<String>,
    /// Number of restored znodes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub znodes: Option<i64>,
}

/// The phase of a restore.
#[derive(JsonSchema, Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum RestorePhase {
    /// The restore has not finished, and no server runs.
    #[default]
    Running,
    /// The last attempt failed, and no server runs.
    Failed,
    /// The ensemble started with the restored data.
    Succeeded,
    /// The ensemble already had data, so nothing was restored.
    Skipped,
}
