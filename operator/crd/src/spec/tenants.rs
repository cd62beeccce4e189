//! `spec.tenants`: which other namespaces may create users, and how much each may store.

#![expect(unreachable_pub, reason = "the derive copies each struct into a function")]

use k8s_openapi::apimachinery::pkg::apis::meta::v1::LabelSelector;
use kube_derive::KubeSchema;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::config::ConfigValue;
use super::network_policy::label_selector;

/// The namespaces whose ZabUsers may use this ensemble.
#[derive(KubeSchema, Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[x_kube(
    crates(kube_core = "::kube_core"),
    // Helm lets the API server drop a misspelled field, which would leave a selector for all.
    validation = Rule::new("has(self.namespaceSelector.matchLabels) && self.namespaceSelector.matchLabels.size() > 0 || has(self.namespaceSelector.matchExpressions) && self.namespaceSelector.matchExpressions.size() > 0")
        .message("namespaceSelector needs matchLabels or matchExpressions; to allow all \
                  namespaces, require that the label kubernetes.io/metadata.name exists")
        .field_path(".namespaceSelector"),
    // The API server would refuse to list with such a selector, and no tenant would be revoked.
    validation = Rule::new("!has(self.namespaceSelector.matchExpressions) || self.namespaceSelector.matchExpressions.all(e, (has(e.values) && e.values.size() > 0) == (e.operator == 'In' || e.operator == 'NotIn'))")
        .message("In and NotIn need values, and the other operators take none; to allow no \
                  namespace, remove tenants")
        .field_path(".namespaceSelector"),
)]
pub struct Tenants {
    /// Labels of the allowed namespaces. The users of a namespace that no longer matches are
    /// revoked, and their data is kept.
    #[schemars(schema_with = "namespace_selector")]
    pub namespace_selector: LabelSelector,
    /// The most that all users of one namespace may store together. It needs `enforceQuota` in
    /// `spec.config`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub quota: Option<Quota>,
    /// The most chroots of one namespace, including those of deleted users. Defaults to 20.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 2000))]
    pub max_chroots: Option<u32>,
    /// If true, tenants are allowed although they can use the znodes outside the chroots that are
    /// open to `world:anyone`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub accept_open_znodes: Option<bool>,
}

/// Hard limits on a subtree. A write beyond them fails with QuotaExceeded.
#[derive(JsonSchema, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[schemars(extend("minProperties" = 1))]
pub struct Quota {
    /// The number of znodes. If unset, it has no limit.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1))]
    pub znodes: Option<i64>,
    /// The size of the znodes' data, such as `100Mi`. If unset, it has no limit.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "bytes")]
    pub bytes: Option<ConfigValue>,
}

fn namespace_selector(generator: &mut schemars::SchemaGenerator) -> schemars::Schema {
    let mut schema = label_selector(generator);
    if let Some(list) = schema.pointer_mut("/properties/matchExpressions") {
        list["maxItems"] = json!(32);
        list["items"]["properties"]["operator"]["enum"] =
            json!(["In", "NotIn", "Exists", "DoesNotExist"]);
    }
    schema
}

fn bytes(_: &mut schemars::SchemaGenerator) -> schemars::Schema {
    schemars::json_schema!({
        "x-kubernetes-int-or-string": true,
        "minimum": 1,
        "pattern": "^[1-9][0-9]{0,11}([.][0-9]{1,3})?(k|M|G|Ki|Mi|Gi)?$",
    })
}
