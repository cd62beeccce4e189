//! A pool of observers: what a user asks for, and what the operator answers.

#![expect(unreachable_pub, reason = "the derive repeats each struct inside a function")]

use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, Time};
use kube_derive::{CustomResource, KubeSchema};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::spec::{Claim, ClientService, Resources};

/// Servers of an ensemble that do not vote.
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
    doc = "Servers of an ensemble that serve clients and do not vote, behind a Service of their own.",
    printcolumn(
        name = "Cluster",
        type_ = "string",
        json_path = ".spec.cluster",
        description = "The ensemble that they belong to"
    ),
    printcolumn(
        name = "Observers",
        type_ = "integer",
        json_path = ".spec.replicas",
        description = "Observers asked for"
    ),
    printcolumn(
        name = "Ready",
        type_ = "integer",
        json_path = ".status.readyReplicas",
        description = "Observers that serve clients in step with the leader"
    ),
    printcolumn(
        name = "Status",
        type_ = "string",
        json_path = ".status.conditions[?(@.type==\"Ready\")].reason",
        description = "Why the pool is or is not ready"
    ),
    printcolumn(
        name = "Age",
        type_ = "date",
        json_path = ".metadata.creationTimestamp",
        description = "Time since creation"
    ),
    validation = Rule::new("self.metadata.name.size() <= 31")
        .message("metadata.name must have at most 31 characters: names of pods and their labels are made from it")
        .reason(Reason::FieldValueInvalid),
    validation = Rule::new("self.metadata.name.matches('^[a-z]([-a-z0-9]*[a-z0-9])?$')")
        .message("metadata.name must start with a letter and have only a-z, 0-9 and '-': it is the name of a Service")
        .reason(Reason::FieldValueInvalid),
    validation = Rule::new("!(self.spec.cluster + '-').startsWith(self.metadata.name + '-observer-')")
        .message("with this metadata.name the pods would have the names of pods of the ensemble")
        .reason(Reason::FieldValueInvalid),
)]
#[serde(rename_all = "camelCase")]
#[x_kube(crates(kube_core = "::kube_core"))]
pub struct ZabObserverPoolSpec {
    /// Name of the ZabCluster, in the same namespace. It cannot be changed.
    #[schemars(length(min = 1, max = 40))]
    #[x_kube(validation = Rule::new("self == oldSelf").message("cluster cannot be changed: make another pool"))]
    pub cluster: String,

    /// Number of observers. An autoscaler may change it.
    #[serde(default = "default_replicas")]
    #[schemars(range(min = 0, max = 100))]
    pub replicas: i32,

    /// The zones to spread over, those of the ensemble or others. Empty: as well as the scheduler
    /// can.
    #[serde(default)]
    #[schemars(length(max = 11))]
    #[x_kube(merge_strategy = ListMerge::Map(vec!["name".into()]))]
    pub zones: Vec<PoolZone>,

    /// CPU and memory of an observer. Default: like the ensemble's servers.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub resources: Option<Resources>,

    /// The volume of an observer. Default: like the ensemble's servers. Volumes stay in the class
    /// they were made in.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub storage: Option<Claim>,

    /// The Service for clients, which has the name of the pool.
    #[serde(default)]
    pub service: ClientService,
}

/// A zone that observers run in.
#[derive(JsonSchema, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct PoolZone {
    /// Name of a zone of the ensemble, or another short one.
    #[schemars(length(min = 1, max = 11), regex(pattern = r"^[a-z0-9]([-a-z0-9]*[a-z0-9])?$"))]
    pub name: String,
    /// Value of the ensemble's topology key on the zone's nodes. Default: as the ensemble has it
    /// for its zone of this name, or the name.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 63))]
    pub topology_value: Option<String>,
}

/// What the operator last saw. Written only when something changes.
#[derive(KubeSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[x_kube(crates(kube_core = "::kube_core"))]
#[serde(rename_all = "camelCase")]
pub struct ZabObserverPoolStatus {
    /// The generation of the spec that this status answers.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub observed_generation: Option<i64>,
    /// Observers that there are.
    #[serde(default)]
    pub replicas: i32,
    /// Observers that serve clients in step with the leader.
    #[serde(default)]
    pub ready_replicas: i32,
    /// Selects the pods of the observers, for whoever scales by what they need.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub selector: Option<String>,
    /// What is waited for, and what failed, at most five lines.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub plan: Vec<String>,
    /// When a pool that waits last made progress. The deadlines of `Stalled` count from it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_progress_time: Option<Time>,
    /// Conditions, each with a sentence.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[x_kube(merge_strategy = ListMerge::Map(vec!["type".into()]))]
    pub conditions: Vec<Condition>,
}

fn default_replicas() -> i32 {
    1
}
