//! The figures of the backup benchmark.

use std::time::Duration;

use e2e::machine::Machine;
use serde::{Deserialize, Serialize};

use super::bench::BackupBench;

/// All figures of one run.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Results {
    pub(super) parameters: BackupBench,
    pub(super) machine: Machine,
    pub(super) zab: ServerResults,
    pub(super) java: Option<ServerResults>,
    /// The age of the oldest acknowledged write that was not in the store, at its worst.
    pub(super) at_risk: Duration,
    /// The duration of `zab restore`.
    pub(super) restore: Duration,
}

/// The figures of one implementation.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct ServerResults {
    pub(super) latency: Latency,
    /// The time from the start on restored data until the server serves.
    pub(super) startup: Duration,
}

/// The effect of a backup on clients. Each list of p99s has at least one value.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Latency {
    pub(super) p99_without_ms: Vec<f64>,
    pub(super) p99_during_ms: Vec<f64>,
    /// The backups that were taken under load.
    #[serde(default)]
    pub(super) backups: Vec<Backup>,
}

/// One compressed and stored backup.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Backup {
    pub(super) duration_ms: f64,
    pub(super) stored_bytes: u64,
}
