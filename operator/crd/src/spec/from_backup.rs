//! `spec.bootstrap.fromBackup`: starting a new ensemble with the data of a backup.

use kube_derive::KubeSchema;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::backup::Backup;
use super::backup_store::{BackupStore, Variable};

/// The archive that a new ensemble gets its data from.
#[derive(JsonSchema, Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct FromBackup {
    /// The store that has the archive. The restore only reads it.
    pub store: BackupStore,
    /// Id of the archived ensemble, as in its `status.backup.ensembleId`. Required if the store has
    /// the archives of several ensembles.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 32), regex(pattern = r"^[0-9a-f]{32}$"))]
    pub ensemble_id: Option<String>,
    /// The point to restore. Defaults to the latest point in the archive.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub target: Option<RestoreTarget>,
    /// Additional environment variables of the restore's pod. Defaults to `spec.backup.pods.env`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 64))]
    pub env: Option<Vec<Variable>>,
}

/// The point in an archive to restore.
#[derive(KubeSchema, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[x_kube(
    crates(kube_core = "::kube_core"),
    validation = Rule::new("[has(self.time), has(self.zxid), has(self.backup)].filter(it, it).size() <= 1")
        .message("set only one of time, zxid and backup"),
)]
pub struct RestoreTarget {
    /// Restores all transactions up to this time, such as `2026-12-27T09:00:00Z`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 64), extend("format" = "date-time"))]
    pub time: Option<String>,
    /// Restores all transactions up to this zxid, such as `"0x10000002a"`. YAML needs the quotes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 18), regex(pattern = r"^0x[0-9a-fA-F]{1,16}$"))]
    pub zxid: Option<String>,
    /// Restores this backup and no later transaction. The value is the `status.id` of a ZabBackup.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 128))]
    pub backup: Option<String>,
}

impl FromBackup {
    /// Returns the same source with the defaults that `spec.backup` provides.
    pub fn with_defaults(&self, backup: Option<&Backup>) -> Self {
        let env = self.env.clone().or_else(|| Some(backup?.pods.as_ref()?.env.clone()));
        Self { env, ..self.clone() }
    }

    /// Returns the option of `zab restore` that selects the target, and its value.
    pub fn target_option(&self) -> (&'static str, &str) {
        match &self.target {
            Some(RestoreTarget { backup: Some(id), .. }) => ("--backup", id),
            Some(RestoreTarget { zxid: Some(point), .. })
            | Some(RestoreTarget { time: Some(point), .. }) => ("--to", point),
            Some(_) | None => ("--to", "latest"),
        }
    }
}
