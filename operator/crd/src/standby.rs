//! `status.standby`: how a standby follows its source, and how it was promoted.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The state of an ensemble that was created with `spec.bootstrap.fromZooKeeper`.
#[derive(JsonSchema, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct StandbyStatus {
    /// `Syncing`, `Following`, `Detaching`, `Promoting` or `Promoted`.
    pub phase: StandbyPhase,
    /// The first voter of the source, and the number of further voters.
    pub source: String,
    /// Server id of the source's leader.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub source_leader: Option<i32>,
    /// Number of servers that follow the source.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub following: Option<i32>,
    /// The smallest `lagSeconds` of the members.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lag_seconds: Option<i64>,
    /// The servers, until they are promoted.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub members: Vec<StandbyMember>,
    /// Pod whose server became the first voter.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub promoted_from: Option<String>,
    /// Last transaction of the source that the ensemble has, in hexadecimal.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub promoted_zxid: Option<String>,
}

/// The phase of a standby.
#[derive(
    JsonSchema, Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize,
)]
pub enum StandbyPhase {
    /// No server follows the source now.
    Syncing,
    /// Servers follow the source and serve clients.
    Following,
    /// The servers disconnect from the source and report their data. This can still be undone.
    Detaching,
    /// The server with the newest data starts as the first voter.
    Promoting,
    /// The ensemble is independent of the source.
    Promoted,
}

/// One server of a standby.
#[derive(JsonSchema, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct StandbyMember {
    /// Name of the server's pod.
    pub pod: String,
    /// `Loading`, `Searching`, `Syncing`, `Following`, `Detached` or `Unknown`.
    pub state: StandbyState,
    /// How far the server is behind the source, rounded down to 0, 1, 2, 5, 10, 20, 50 and so on.
    /// It grows while the server has no leader.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lag_seconds: Option<i64>,
    /// Last transaction of the server, in hexadecimal. Set only while it receives no transactions.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub zxid: Option<String>,
}

/// What a server of a standby is doing.
#[derive(JsonSchema, Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum StandbyState {
    /// The server loads its data from its volume.
    Loading,
    /// The server looks for the leader of the source.
    Searching,
    /// The server receives the data that it lacks.
    Syncing,
    /// The server follows the source and serves clients.
    Following,
    /// The server accepts nothing more from the source.
    Detached,
    /// The server did not report its state.
    Unknown,
}
