//! `spec.sites`: the Kubernetes clusters that share the voters of one ensemble.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::services::ServerServices;
pub use crate::site_status::SiteState;

/// A Kubernetes cluster that runs some of the voters.
#[derive(JsonSchema, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Site {
    /// Short name of the site, at most 11 characters. It must equal the `site` value of the
    /// operator in that cluster, and becomes part of pod names.
    #[schemars(length(min = 1, max = 11), regex(pattern = r"^[a-z0-9]([-a-z0-9]*[a-z0-9])?$"))]
    pub name: String,
    /// Number of voters while the site is Active.
    #[schemars(range(min = 1, max = 9))]
    pub voters: u8,
    /// First of the 10 server ids that belong to this site. The pod with ordinal 0 has it. It
    /// cannot change while the site has servers.
    #[schemars(range(min = 1, max = 245))]
    pub first_server_id: u8,
    /// The Services through which other sites and outside clients reach the servers. Host names and
    /// ports cannot change while the site has servers.
    pub services: ServerServices,
    /// If true, the servers of this site vote, but take no clients and do not stay leader.
    #[serde(default)]
    pub tie_breaker: bool,
    /// `Active` sites run voters. A `Draining` site removes its voters once the Active sites have
    /// theirs. The voters of a `Lost` site are removed by the other sites.
    #[serde(default)]
    pub state: SiteState,
}
