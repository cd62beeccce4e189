//! `spec.networkPolicy`: who may connect to the servers.

use k8s_openapi::api::networking::v1::NetworkPolicyPeer;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

/// Settings of the NetworkPolicy `<name>-servers`. An ensemble that already runs without it gets it
/// only once `spec.tls` or `spec.networkPolicy` is set.
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct NetworkPolicySettings {
    /// Whether the operator creates the policy. Defaults to true if this block is set.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub enabled: Option<bool>,
    /// Who may connect to the client port and to the ports of sidecars, besides the operator.
    /// Defaults to everyone. An empty list admits only the operator.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "peers")]
    pub client_from: Option<Vec<NetworkPolicyPeer>>,
    /// Who may connect to the metrics port, besides the operator. Defaults to everyone. An empty
    /// list admits only the operator.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "peers")]
    pub metrics_from: Option<Vec<NetworkPolicyPeer>>,
    /// Who may connect to the quorum and election ports, besides the members. Without quorum TLS,
    /// these peers can read and change all data. With `spec.sites`, it defaults to everyone.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "peers")]
    pub peers_from: Option<Vec<NetworkPolicyPeer>>,
}

fn text(description: &str) -> Value {
    json!({ "type": "string", "description": description })
}

fn texts(description: &str) -> Value {
    json!({ "type": "array", "description": description, "items": { "type": "string" } })
}

fn object(description: &str, required: &[&str], properties: &Value) -> Value {
    let mut schema =
        json!({ "type": "object", "description": description, "properties": properties });
    if !required.is_empty() {
        schema["required"] = json!(required);
    }
    schema
}

/// Returns the schema of a label selector, without the long upstream descriptions. It names every
/// field, so that the API server rejects a misspelled selector, which would select more.
pub(super) fn label_selector(_: &mut schemars::SchemaGenerator) -> schemars::Schema {
    let requirement = json!({
        "key": text("Name of the label."),
        "operator": text("`In`, `NotIn`, `Exists` or `DoesNotExist`."),
        "values": texts("Values for `In` and `NotIn`."),
    });
    schemars::json_schema!({ "type": "object", "properties": {
        "matchLabels": {
            "type": "object",
            "description": "Labels that must all be present.",
            "additionalProperties": { "type": "string" },
        },
        "matchExpressions": {
            "type": "array",
            "description": "Requirements that must all hold.",
            "items": object("A requirement on one label.", &["key", "operator"], &requirement),
        },
    }})
}

/// Returns the schema of a `from` list.
fn peers(generator: &mut schemars::SchemaGenerator) -> schemars::Schema {
    let selector = &label_selector(generator).to_value()["properties"];
    let block = json!({ "cidr": text("Address range."), "except": texts("Excluded ranges.") });
    let peer = json!({
        "ipBlock": object("Source addresses.", &["cidr"], &block),
        "namespaceSelector": object("Namespaces. Defaults to this one.", &[], selector),
        "podSelector": object("Pods in those namespaces. Defaults to all.", &[], selector),
    });
    let items = object("A peer, as in the `from` list of a NetworkPolicy.", &[], &peer);
    schemars::json_schema!({ "type": "array", "maxItems": 64, "items": items })
}
