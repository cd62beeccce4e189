//! `spec.zones`: the failure domains that the voters are spread over.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// A failure domain that voters run in.
#[derive(JsonSchema, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Zone {
    /// Short name of the zone, at most 11 characters. It becomes part of object names.
    #[schemars(length(min = 1, max = 11), regex(pattern = r"^[a-z0-9]([-a-z0-9]*[a-z0-9])?$"))]
    pub name: String,
    /// Value of the `spec.topologyKey` label on the zone's nodes. Defaults to the name. Changing it
    /// restarts servers.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 63))]
    pub topology_value: Option<String>,
    /// Number of voters in this zone. Set it for all Active zones or for none. By default, voters
    /// are spread evenly.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 11))]
    pub voters: Option<i32>,
    /// `Active` zones run voters. The voters of a `Draining` zone move to the other zones, and no
    /// new voter is placed in it.
    #[serde(default)]
    pub state: ZoneState,
}

/// Whether a zone should run voters.
#[derive(JsonSchema, Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum ZoneState {
    /// The zone runs voters.
    #[default]
    Active,
    /// Each voter of the zone is replaced by one in another zone. The zone can then be removed from
    /// the spec.
    Draining,
}

/// How to treat a zone layout in which the loss of one zone breaks the quorum.
#[derive(JsonSchema, Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum ZoneFailurePolicy {
    /// Reject the layout.
    #[default]
    Required,
    /// Accept the layout, and report the risk in the status.
    BestEffort,
}
