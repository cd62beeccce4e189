//! The spec and status of `ZabObserverPool`.

#![expect(unreachable_pub, reason = "the derive copies each struct into a function")]

use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, Time};
use kube_derive::{CustomResource, KubeSchema};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::spec::{Claim, ClientService, Resources};
use super::status::{StorageStatus, WaitStatus};

/// The desired state of a pool of observers: servers that serve clients but do not vote.
#[derive(CustomResource, KubeSchema, Clone, Debug, PartialEq, Serialize, Deserialize)]
#[kube(
    crates(kube = "::kube_derive", kube_core = "::kube_core"),
    group = "zab.dev",
    version = "v1",
    kind = "ZabObserverPool",
    plural = "zabobserverpools",
    singular = "zabobserverpool",
    shortname = "zabop",
    namespaced,
    status = "ZabObserverPoolStatus",
    scale(
        spec_replicas_path = ".spec.replicas",
        status_replicas_path = ".status.replicas",
        label_selector_path = ".status.selector"
    ),
    derive = "PartialEq",
    attr = "x_kube(crates(kube_core = \"::kube_core\"))",
    doc = "A pool of observers for a ZabCluster. Observers serve clients through their own Service \
         and do not vote.",
    printcolumn(
        name = "Cluster",
        type_ = "string",
        json_path = ".spec.cluster",
        description = "Name of the ZabCluster that the pool belongs to"
    ),
    printcolumn(
        name = "Observers",
        type_ = "integer",
        json_path = ".spec.replicas",
        description = "Desired number of observers"
    ),
    printcolumn(
        name = "Ready",
        type_ = "integer",
        json_path = ".status.readyReplicas",
        description = "Observers that serve clients and are in sync with the leader"
    ),
    printcolumn(
        name = "Status",
        type_ = "string",
        json_path = ".status.conditions[?(@.type==\"Ready\")].reason",
        description = "Reason of the Ready condition"
    ),
    printcolumn(
        name = "Age",
        type_ = "date",
        json_path = ".metadata.creationTimestamp",
        description = "Time since creation"
    ),
    validation = Rule::new("self.metadata.name.size() <= 31")
        .message("metadata.name must have at most 31 characters, because pod names and labels \
                  are derived from it")
        .reason(Reason::FieldValueInvalid),
    validation = Rule::new("self.metadata.name.matches('^[a-z]([-a-z0-9]*[a-z0-9])?$')")
        .message("metadata.name must start with a letter and contain only a-z, 0-9 and '-', \
                  because it is used as a Service name")
        .reason(Reason::FieldValueInvalid),
    validation = Rule::new("!(self.spec.cluster + '-').startsWith(self.metadata.name + '-observer-')")
        .message("metadata.name would give the observer pods the same names as the pods of \
                  spec.cluster; choose another name")
        .reason(Reason::FieldValueInvalid),
)]
#[serde(rename_all = "camelCase")]
#[x_kube(crates(kube_core = "::kube_core"))]
pub struct ZabObserverPoolSpec {
    /// Name of the ZabCluster that the observers join, in the same namespace. Immutable.
    #[schemars(length(min = 1, max = 40))]
    #[x_kube(validation = Rule::new("self == oldSelf").message("cluster is immutable; create a new pool for the other ZabCluster"))]
    pub cluster: String,

    /// Number of observers. An autoscaler can change it through the scale subresource.
    #[serde(default = "default_replicas")]
    #[schemars(range(min = 0, max = 100))]
    pub replicas: i32,

    /// Zones to spread the observers over. They need not be zones of the ensemble. If empty, the
    /// scheduler spreads the observers on a best-effort basis.
    #[serde(default)]
    #[schemars(length(max = 11))]
    #[x_kube(merge_strategy = ListMerge::Map(vec!["name".into()]))]
    pub zones: Vec<PoolZone>,

    /// CPU and memory of each observer. Defaults to the ZabCluster's `spec.pods.resources`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub resources: Option<Resources>,

    /// Data volume of each observer. Defaults to the ZabCluster's `spec.storage.data`. Changing
    /// the storage class replaces the volumes, one observer at a time.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub storage: Option<Claim>,

    /// Settings of the pool's client Service, which has the same name as the pool.
    #[serde(default)]
    pub service: ClientService,

    /// An arbitrary value. Changing it lets the pool's pending change start at once, outside the
    /// ZabCluster's maintenance windows.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    #[schemars(length(max = 128))]
    pub skip_window_nonce: String,
}

/// A zone that observers run in.
#[derive(JsonSchema, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct PoolZone {
    /// Short name of the zone, at most 11 characters. It may be the name of a zone of the ensemble.
    #[schemars(length(min = 1, max = 11), regex(pattern = r"^[a-z0-9]([-a-z0-9]*[a-z0-9])?$"))]
    pub name: String,
    /// Value of the ZabCluster's `spec.topologyKey` label on the zone's nodes. Defaults to the
    /// value of the ensemble's zone with the same name, or else to the name.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 63))]
    pub topology_value: Option<String>,
}

/// The state of the pool, as last observed by the operator. Updated only when it changes.
#[derive(KubeSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[x_kube(crates(kube_core = "::kube_core"))]
#[serde(rename_all = "camelCase")]
pub struct ZabObserverPoolStatus {
    /// The `metadata.generation` that this status describes, or -1 until the operator has seen the
    /// resource.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub observed_generation: Option<i64>,
    /// Current number of observers.
    #[serde(default)]
    pub replicas: i32,
    /// Number of observers that serve clients and are in sync with the leader.
    #[serde(default)]
    pub ready_replicas: i32,
    /// Label selector of the observer pods, for autoscalers.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub selector: Option<String>,
    /// The storage classes in the spec, and whether the volumes are moving to them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub storage: Option<StorageStatus>,
    /// Failed steps and current waits, at most five lines.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub plan: Vec<String>,
    /// All current waits and failed steps, for programs.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub waits: Vec<WaitStatus>,
    /// The last value of the ZabCluster's `spec.rollout.skipWindowNonce` whose change has finished
    /// in this pool.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub skip_window_nonce: String,
    /// The last value of the pool's own `spec.skipWindowNonce` whose change has finished.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub own_skip_window_nonce: String,
    /// When a waiting pool last made progress. The deadlines of the Stalled condition count from
    /// this time.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_progress_time: Option<Time>,
    /// Conditions of the pool.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[x_kube(merge_strategy = ListMerge::Map(vec!["type".into()]))]
    pub conditions: Vec<Condition>,
}

fn default_replicas() -> i32 {
    1
}
