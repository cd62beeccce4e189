//! `spec.pods`: settings of the server pods.

use std::collections::BTreeMap;

use k8s_openapi::api::core::v1::Toleration;
use k8s_openapi::apimachinery::pkg::api::resource::Quantity;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value;

/// Settings of the server pods. Changing them triggers a rolling restart.
#[derive(JsonSchema, Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Pods {
    /// CPU and memory of each server. Without any request or limit, the servers of a new ensemble
    /// request 50m of CPU and 128Mi of memory.
    #[serde(default)]
    pub resources: Resources,
    /// Labels that a node must have, in addition to the zone label.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub node_selector: BTreeMap<String, String>,
    /// Tolerations of the pods.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 32))]
    pub tolerations: Vec<Toleration>,
    /// Affinity of the pods, as in a pod spec.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "opaque_object")]
    pub affinity: Option<Value>,
    /// Topology spread constraints, as in a pod spec. By default, voters prefer different hosts and
    /// zones, but can share them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "opaque_object_list")]
    pub topology_spread_constraints: Option<Vec<Value>>,
    /// Priority class of the pods.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub priority_class_name: Option<String>,
    /// Service account of the pods. Its token is not mounted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub service_account_name: Option<String>,
    /// Pod security context, as in a pod spec. Its fields are merged over the defaults, which run
    /// as user and group 10001. Without `runAsUser`, a new ensemble gets no default ids. `{}`
    /// removes all defaults, so that the cluster assigns the ids, as OpenShift requires.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "opaque_object")]
    pub security_context: Option<Value>,
    /// A pod template that is merged into the operator's, to add environment variables, volumes,
    /// sidecars and so on. Maps are merged by key and lists by item name. The server container is
    /// named `server`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "opaque_object")]
    pub template: Option<Value>,
    /// Seconds that a server gets to transfer leadership, drain its clients and exit.
    #[serde(default = "default_grace_period")]
    #[schemars(range(min = 1, max = 3600))]
    pub termination_grace_period_seconds: i64,
    /// Additional pod labels. The operator's own labels take precedence.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub labels: BTreeMap<String, String>,
    /// Additional pod annotations. The operator's own annotations take precedence.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub annotations: BTreeMap<String, String>,
}

impl Default for Pods {
    fn default() -> Self {
        Self {
            resources: Resources::default(),
            node_selector: BTreeMap::new(),
            tolerations: Vec::new(),
            affinity: None,
            topology_spread_constraints: None,
            priority_class_name: None,
            service_account_name: None,
            security_context: None,
            template: None,
            termination_grace_period_seconds: default_grace_period(),
            labels: BTreeMap::new(),
            annotations: BTreeMap::new(),
        }
    }
}

/// CPU and memory of a container.
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Resources {
    /// Resource requests, as in a container spec.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(schema_with = "quantities")]
    pub requests: BTreeMap<String, Quantity>,
    /// Resource limits, as in a container spec.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(schema_with = "quantities")]
    pub limits: BTreeMap<String, Quantity>,
}

/// Returns the schema of an object that is passed through unchanged. The API server validates it
/// when the object is used in a pod.
pub(super) fn opaque_object(_: &mut schemars::SchemaGenerator) -> schemars::Schema {
    schemars::json_schema!({ "type": "object", "x-kubernetes-preserve-unknown-fields": true })
}

fn opaque_object_list(generator: &mut schemars::SchemaGenerator) -> schemars::Schema {
    let item = opaque_object(generator);
    schemars::json_schema!({ "type": "array", "maxItems": 16, "items": item })
}

/// Returns the schema of a map of quantities, without the long upstream description of `Quantity`.
fn quantities(_: &mut schemars::SchemaGenerator) -> schemars::Schema {
    schemars::json_schema!({
        "type": "object",
        "additionalProperties": { "x-kubernetes-int-or-string": true },
    })
}

fn default_grace_period() -> i64 {
    60
}
