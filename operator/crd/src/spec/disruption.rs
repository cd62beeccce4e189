//! `spec.disruption`: protection from voluntary disruption.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Protection from voluntary disruption.
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Disruption {
    /// Whether the operator creates a PodDisruptionBudget. `Managed` creates one that allows one
    /// voter at a time to be evicted. A single voter gets no budget, because it could never be
    /// evicted. `None` creates no budget.
    #[serde(default)]
    pub budget: Budget,
    /// When the PodDisruptionBudget allows unready pods to be evicted: `IfHealthyBudget` or
    /// `AlwaysAllow`.
    #[serde(default)]
    pub unhealthy_pod_eviction_policy: UnhealthyPodEvictionPolicy,
}

/// Whether the operator creates a PodDisruptionBudget.
#[derive(JsonSchema, Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Budget {
    /// The operator creates a budget and sizes it by the number of voters.
    #[default]
    Managed,
    /// The operator creates no budget.
    None,
}

/// When unready pods may be evicted.
#[derive(JsonSchema, Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum UnhealthyPodEvictionPolicy {
    /// Only while all other pods are healthy.
    #[default]
    IfHealthyBudget,
    /// At any time.
    AlwaysAllow,
}
