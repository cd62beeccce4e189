//! The routes of the HTTP port that describe the server, and the response of `/status`.

use serde::{Deserialize, Serialize};

use crate::certificates::TlsStatus;
use crate::digests::DigestStatus;
use crate::encoding::{self, HexZxid, InvalidResponse};
use crate::standby::StandbyStatus;

/// The route with the metrics, in the text format of Prometheus.
pub const METRICS_PATH: &str = "/metrics";
/// The route that succeeds while the server's threads make progress.
pub const LIVE_PATH: &str = "/livez";
/// The route that succeeds while the server serves clients.
pub const READY_PATH: &str = "/readyz";
/// The route with the [`Status`].
pub const STATUS_PATH: &str = "/status";
/// The route on the client port with a part of the [`Status`], for `zab status` on hosts.
pub const CLIENT_STATUS_PATH: &str = "/clients/v1/status";

/// The state of a server. Numbers that may exceed 2^53 are strings.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Status {
    /// The version of the binary.
    pub version: String,
    /// The commit that the binary was built from.
    pub revision: String,
    /// The id of the server, or 0 if it is standalone.
    pub server_id: u64,
    /// The role, as in the metric `zab_role`.
    pub role: String,
    /// The phase of the protocol.
    pub phase: String,
    /// The leader that the server knows of.
    pub leader_id: Option<u64>,
    /// The id of the ensemble, once it is known.
    pub ensemble_id: Option<String>,
    /// The id of the data directory. It changes whenever the server starts empty.
    pub incarnation: Option<String>,
    /// The server's doubt about its volume, if it has one.
    pub volume: Option<VolumeStatus>,
    /// Whether the server serves clients.
    pub clients: ClientService,
    /// The last epoch whose history the server has adopted.
    pub current_epoch: u32,
    /// The last epoch that the server has accepted.
    pub accepted_epoch: u32,
    /// The last zxid applied.
    pub last_applied: HexZxid,
    /// The last zxid on stable storage.
    pub last_durable: Option<HexZxid>,
    /// The last zxid in the log, committed or not.
    pub last_logged: Option<HexZxid>,
    /// The version of the current configuration, in hexadecimal.
    pub config_version: String,
    /// The voters of the current configuration.
    pub voters: Vec<VoterStatus>,
    /// The current configuration, as in `/zookeeper/config`.
    pub members: Option<String>,
    /// The znode through which the operators of all sites coordinate, if it exists.
    pub sites: Option<SitesZnode>,
    /// The number of elections that this process has taken part in.
    pub elections: u64,
    /// The duration of the last completed election.
    pub election_ms: u64,
    /// The time since the process started.
    pub uptime_ms: u64,
    /// The fraction of its data that the server has loaded.
    pub recovery_progress: f64,
    /// The number of znodes.
    pub znodes: u64,
    /// The number of live sessions.
    pub sessions: u64,
    /// The number of client connections.
    pub connections: u64,
    /// The number of requests that wait for their response.
    pub outstanding_requests: u64,
    /// The memory of the process. Only [`CLIENT_STATUS_PATH`] has it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub resident_bytes: Option<u64>,
    /// The certificates in use.
    pub tls: TlsStatus,
    /// The state of a standby, or `None` on any other server.
    pub standby: Option<StandbyStatus>,
    /// How the tree compares with those of other servers.
    pub digests: DigestStatus,
    /// How new sessions get their passwords.
    pub session_passwords: SessionPasswords,
}

impl Status {
    /// Parses the response of [`STATUS_PATH`].
    ///
    /// # Errors
    /// If `body` is not JSON, or a field has the wrong type.
    pub fn parse(body: &str) -> Result<Self, InvalidResponse> {
        encoding::parse(STATUS_PATH, body.as_bytes())
    }
}

/// Whether a server serves clients.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct ClientService {
    /// Whether it does. A read-only server does not count as serving.
    pub serving: bool,
    /// Why it does not.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub why_not: Option<String>,
}

/// One voter. Only the leader reports more than its id.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct VoterStatus {
    /// The server id.
    pub id: u64,
    /// Whether the voter is in sync.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub synced: Option<bool>,
    /// The proposals that the voter has not acknowledged. The leader writes null for a voter that
    /// is disconnected.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub lag_transactions: Option<Option<u64>>,
}

/// The znode `/zookeeper/sites`.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct SitesZnode {
    /// The version of its data.
    pub version: i32,
    /// Its data.
    pub data: String,
}

/// How new sessions get their passwords.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct SessionPasswords {
    /// `undecided`, `secret` or `derived`.
    pub mode: String,
    /// The members that need derived passwords.
    pub needed_by: Vec<u64>,
}

/// A volume that may be an old copy.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct VolumeStatus {
    /// The pod to which the operator's answer must apply.
    pub pod_uid: String,
    /// What the server knows.
    pub state: VolumeState,
    /// Whether the server can prove that its files were not copied.
    #[serde(default)]
    pub has_own_files: bool,
    /// When the volume last passed the check, in milliseconds since 1970.
    pub checked_ms: Option<i64>,
    /// What the server waits for before it votes.
    pub waits_for: Option<String>,
}

/// What a server knows about a volume that may be an old copy.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum VolumeState {
    /// The pod is new.
    Unchecked,
    /// The volume is a copy, and the server has no vote.
    Copy,
    /// No voter has a better original, so the server votes.
    Restored,
    /// A state of a later release.
    #[serde(other)]
    Unknown,
}
