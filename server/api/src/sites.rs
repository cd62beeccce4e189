//! What the operators of several sites read from each other's servers.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::status::Status;

/// The znode through which the operators coordinate. Servers report its content in `/status`.
pub const SITES_PATH: &str = "/zookeeper/sites";

/// The route on the client port that has the [`SiteReport`]. The operators of other sites cannot
/// use the HTTP port, which has no authentication.
pub const REPORT_PATH: &str = "/operator/v1/report";

/// The responses of `/metrics` and `/status`.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct SiteReport {
    /// The text of the metrics.
    pub metrics: String,
    /// The state of the server.
    pub status: Status,
}

/// The response of [`REPORT_PATH`] with the parameter `probe`.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct ProbeReport {
    /// For each address, why the server does not reach it. Empty if the server is too old to check.
    pub probes: BTreeMap<String, Option<String>>,
}
