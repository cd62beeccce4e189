//! `status.sites`: all sites of an ensemble, as the operator of one site sees them.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The field that names the site which bootstraps, and manages users and backups.
pub const PRIMARY_SITE: &str = "spec.primarySite";

/// The state of one site.
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct SiteStatus {
    /// Name of the site. It is empty for voters that belong to no site in the spec.
    pub name: String,
    /// Whether this is the site of this Kubernetes cluster.
    pub local: bool,
    /// Whether this site is `spec.primarySite`.
    pub primary: bool,
    /// State of the site in the spec, unless it is `Active` or the spec does not list it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub state: Option<SiteState>,
    /// Number of voters that the spec asks for.
    pub desired_voters: i32,
    /// The site's voters in the committed configuration.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub voters: Vec<SiteVoter>,
    /// The fields of the spec that have another value in that site than here.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub differences: Vec<String>,
}

/// A voter of a site.
#[derive(JsonSchema, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct SiteVoter {
    /// Server id.
    pub id: i32,
    /// Name of the server's pod.
    pub pod: String,
    /// Whether the server responds, and is in sync with the leader.
    pub ready: bool,
}

/// Whether a site should run voters.
#[derive(JsonSchema, Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum SiteState {
    /// The site runs voters.
    #[default]
    Active,
    /// The site removes its voters.
    Draining,
    /// The site is permanently gone, and the other sites remove its voters.
    Lost,
}
