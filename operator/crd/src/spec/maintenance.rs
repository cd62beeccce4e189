//! `spec.maintenance`: controls for manual work on an ensemble.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Controls for manual work on an ensemble. Remove a field to undo its effect.
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Maintenance {
    /// While true, the operator updates the status but changes nothing else. It does not act on
    /// `stopped` or `fenced` either.
    #[serde(default)]
    pub paused: bool,
    /// While true, all voters and observers are stopped. Their volumes are kept, and the ensemble
    /// resumes from them afterwards.
    #[serde(default)]
    pub stopped: bool,
    /// Pod name of a server to fence. A fenced server does not participate in the ensemble and does
    /// not modify its data, so its pod and volume can be inspected. The fence is applied as soon as
    /// the quorum no longer needs the server. Restarts of other servers and membership changes wait
    /// until the fence is removed.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    #[schemars(length(max = 63))]
    pub fenced: String,
    /// UIDs of PVCs to replace. Their servers get empty volumes and resync, one at a time, while
    /// the other voters are a majority in sync. `kubectl zab replace` sets it.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 64), inner(length(min = 1, max = 64)))]
    pub replace_volumes: Vec<String>,
}

/// The combined effect of `paused` and `stopped`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mode {
    /// The operator applies the spec.
    Running,
    /// The operator applies nothing.
    Paused,
    /// The operator stops all servers.
    Stopped,
}

impl Maintenance {
    /// Returns the effective mode. `paused` takes precedence over `stopped`.
    pub fn mode(&self) -> Mode {
        match (self.paused, self.stopped) {
            (true, _) => Mode::Paused,
            (false, true) => Mode::Stopped,
            (false, false) => Mode::Running,
        }
    }
}
