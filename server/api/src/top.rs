//! The routes on the client port behind `zab top` and `zab rebalance`.

use std::collections::BTreeMap;
use std::net::IpAddr;

use serde::{Deserialize, Serialize};

/// The route with the [`Report`].
pub const TOP_PATH: &str = "/clients/v1/top";
/// The route that closes client connections. It responds with their number.
pub const SHED_PATH: &str = "/clients/v1/shed_connections";

/// Samples of a server's requests, watches and ephemeral znodes.
#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Report {
    /// The id of the server.
    pub id: u64,
    /// The role, as in the metric `zab_role`.
    pub role: String,
    /// The number of client connections.
    pub connections: u64,
    /// The connections whose clients never resume a session.
    #[serde(default)]
    pub unmovable_connections: u64,
    /// Whether the paths are shortened to those that the caller may list.
    #[serde(default)]
    pub is_restricted: bool,
    /// The members of the ensemble.
    pub members: Vec<Member>,
    /// The number of znodes below the paths where znodes were created or deleted lately.
    pub subtrees: BTreeMap<String, i64>,
    /// The time of the report, on the server's monotonic clock.
    pub uptime_ms: u64,
    /// The samples that the parameter `detail` selects.
    pub samples: Vec<Sample>,
}

/// Where to ask a member of the ensemble.
#[derive(Debug, Serialize, Deserialize)]
pub struct Member {
    /// The server id.
    pub id: u64,
    /// A host that leads only to this member.
    pub host: String,
    /// The plaintext client port, if the configuration has it.
    pub port: Option<u16>,
}

/// One request, watch or ephemeral znode, which stands for similar ones.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Sample {
    /// The session id, in hexadecimal.
    pub session: String,
    /// The client's address.
    pub address: IpAddr,
    /// The client's user names, with commas.
    pub user: String,
    /// What the sample is of.
    pub kind: Kind,
    /// The name of the request, or of the kind of watch.
    pub operation: String,
    /// The path, or an empty string.
    pub path: String,
    /// The requests per second, the watches or the znodes that the sample stands for.
    pub weight: f64,
    /// The number of requests behind `weight`.
    #[serde(default)]
    pub count: u32,
    /// Whether the created znode has been deleted since.
    #[serde(default)]
    pub is_undone: bool,
    /// The size of the request.
    pub bytes_in: u64,
    /// The size of the response.
    pub bytes_out: u64,
    /// The time from the arrival of the request to its response.
    pub latency_us: u64,
    /// Whether the request failed.
    pub is_error: bool,
}

/// What a sample is of.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Kind {
    /// A request that created a znode.
    Creation,
    /// A request that deleted a znode.
    Deletion,
    /// A watch event that was sent.
    Event,
    /// A watch that is set.
    Watch,
    /// An ephemeral znode.
    Ephemeral,
    /// Any other request, or a kind of a later release.
    #[serde(other)]
    Request,
}
