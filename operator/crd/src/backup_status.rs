//! `status.backup` of a `ZabCluster`: what its archive can restore.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The archive, as the archiver last reported it.
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ArchiveStatus {
    /// URL of the store.
    pub location: String,
    /// Id under which the store has this ensemble's archive.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ensemble_id: Option<String>,
    /// The earliest restorable point.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub restorable_from: Option<RestorePoint>,
    /// The latest restorable point. While archiving works, it is updated once in ten archive
    /// intervals, so the archive usually reaches further.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub restorable_until: Option<RestorePoint>,
    /// The periods between those points that cannot be restored: the latest ten, oldest first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub gaps: Vec<Gap>,
    /// The newest backup.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_backup: Option<BackupSummary>,
}

/// A point to which an archive can be restored.
#[derive(JsonSchema, Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct RestorePoint {
    /// Time of the point.
    pub time: Time,
    /// Zxid of the last transaction at that time, in hexadecimal.
    pub zxid: String,
}

/// A period that cannot be restored.
#[derive(JsonSchema, Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Gap {
    /// The last restorable time before the gap.
    pub from: Time,
    /// The first restorable time after the gap.
    pub until: Time,
}

/// A backup in an archive.
#[derive(JsonSchema, Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct BackupSummary {
    /// Id of the backup in the archive.
    pub id: String,
    /// Zxid of the last transaction in the backup, in hexadecimal.
    pub zxid: String,
    /// Time at which the backup was taken.
    pub time: Time,
    /// Size of the backup in the store.
    pub size_bytes: i64,
}
