//! A server's response to [`jute::diagnostics::TOP_PATH`].

use std::collections::BTreeMap;
use std::net::IpAddr;

use serde::Deserialize;

#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Report {
    pub(super) id: u64,
    pub(super) role: String,
    pub(super) connections: u64,
    /// The connections whose clients never resume a session.
    #[serde(default)]
    pub(super) unmovable_connections: u64,
    /// Whether the paths are shortened to those that the caller may list.
    #[serde(default)]
    pub(super) is_restricted: bool,
    pub(super) members: Vec<Member>,
    /// The number of znodes below the paths where znodes were created or deleted lately.
    pub(super) subtrees: BTreeMap<String, i64>,
    pub(super) uptime_ms: u64,
    pub(super) samples: Vec<Sample>,
}

#[derive(Debug, Deserialize)]
pub(super) struct Member {
    pub(super) id: u64,
    pub(super) host: String,
    /// The plaintext client port, if the configuration has it.
    pub(super) port: Option<u16>,
}

#[derive(Clone, Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Sample {
    pub(super) session: String,
    pub(super) address: IpAddr,
    pub(super) user: String,
    pub(super) kind: Kind,
    pub(super) operation: String,
    pub(super) path: String,
    /// The requests per second, the watches or the znodes that the sample stands for.
    pub(super) weight: f64,
    /// The number of requests behind `weight`.
    #[serde(default)]
    pub(super) count: u32,
    /// Whether the created znode has been deleted since.
    #[serde(default)]
    pub(super) is_undone: bool,
    pub(super) bytes_in: f64,
    pub(super) bytes_out: f64,
    pub(super) latency_us: f64,
    pub(super) is_error: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) enum Kind {
    /// A request that created a znode.
    Creation,
    /// A request that deleted a znode.
    Deletion,
    /// A watch event that was sent.
    Event,
    Watch,
    Ephemeral,
    #[serde(other)]
    Request,
}
