//! What a user asks for: the root of the spec and its rules; each part has a file.

#![expect(unreachable_pub, reason = "the derive repeats each struct inside a function")]

mod config;
mod disruption;
mod image;
mod maintenance;
mod pods;
mod recovery;
mod rollout;
mod services;
mod storage;
mod zones;

use std::collections::BTreeMap;

use kube_derive::{CustomResource, KubeSchema};
use serde::{Deserialize, Serialize};

use super::status::ZabClusterStatus;
use config::OWNED_CONFIG_RULE;

pub use config::{ConfigValue, OWNED_CONFIG_KEYS};
pub use disruption::{Budget, Disruption, UnhealthyPodEvictionPolicy};
pub use image::{Image, PullPolicy};
pub use maintenance::{Maintenance, Mode};
pub use pods::{Pods, Resources};
pub use recovery::Recovery;
pub use rollout::Rollout;
pub use services::{ClientService, ExternalTrafficPolicy, ServiceType, Services};
pub use storage::{Claim, DataVolume, Storage, WhenScaled};
pub use zones::{Zone, ZoneFailurePolicy, ZoneState};

/// An ensemble of servers that speak the ZooKeeper protocol.
#[derive(CustomResource, KubeSchema, Clone, Debug, PartialEq, Serialize, Deserialize)]
#[kube(
    crates(kube = "::kube_derive", kube_core = "::kube_core"),
    group = "zab.dev",
    version = "v1",
    kind = "ZabCluster",
    plural = "zabclusters",
    singular = "zabcluster",
    shortname = "zab",
    category = "zab",
    namespaced,
    status = "ZabClusterStatus",
    scale(
        spec_replicas_path = ".spec.replicas",
        status_replicas_path = ".status.replicas",
        label_selector_path = ".status.selector"
    ),
    derive = "PartialEq",
    attr = "x_kube(crates(kube_core = \"::kube_core\"))",
    doc = "An ensemble of servers that speak the ZooKeeper protocol, spread over zones.",
    printcolumn(
        name = "Voters",
        type_ = "integer",
        json_path = ".spec.replicas",
        description = "Voters asked for"
    ),
    printcolumn(
        name = "Voting",
        type_ = "integer",
        json_path = ".status.replicas",
        description = "Voters in the configuration that the servers have committed"
    ),
    printcolumn(
        name = "Ready",
        type_ = "integer",
        json_path = ".status.readyReplicas",
        description = "Voters that serve clients in step with the leader"
    ),
    printcolumn(
        name = "Leader",
        type_ = "string",
        json_path = ".status.membership.leader",
        description = "The pod that leads"
    ),
    printcolumn(
        name = "Zone-safe",
        type_ = "string",
        json_path = ".status.conditions[?(@.type==\"ZoneFailureTolerant\")].status",
        description = "Whether any one zone may be lost right now"
    ),
    printcolumn(
        name = "Status",
        type_ = "string",
        json_path = ".status.conditions[?(@.type==\"Ready\")].reason",
        description = "Why the ensemble is or is not ready"
    ),
    printcolumn(
        name = "Epoch",
        type_ = "integer",
        json_path = ".status.membership.epoch",
        description = "Epoch of the leader",
        priority = 1
    ),
    printcolumn(
        name = "Version",
        type_ = "string",
        json_path = ".status.version",
        description = "Version the servers report",
        priority = 1
    ),
    printcolumn(
        name = "Age",
        type_ = "date",
        json_path = ".metadata.creationTimestamp",
        description = "Time since creation"
    ),
    validation = Rule::new("self.metadata.name.size() <= 40")
        .message("metadata.name must have at most 40 characters: names of pods and their labels are made from it")
        .reason(Reason::FieldValueInvalid),
    validation = Rule::new("self.metadata.name.matches('^[a-z]([-a-z0-9]*[a-z0-9])?$')")
        .message("metadata.name must start with a letter and have only a-z, 0-9 and '-': names of Services are made from it")
        .reason(Reason::FieldValueInvalid),
    validation = Rule::new("!has(oldSelf.status) || !oldSelf.status.bootstrapped || has(oldSelf.status.storageRefused) || has(self.spec.storage.data.storageClassName) == has(oldSelf.spec.storage.data.storageClassName) && (!has(self.spec.storage.data.storageClassName) || self.spec.storage.data.storageClassName == oldSelf.spec.storage.data.storageClassName)")
        .message("spec.storage.data.storageClassName cannot be changed once the ensemble has formed: volumes stay in the class they were made in")
        .reason(Reason::FieldValueForbidden),
    validation = Rule::new("!has(oldSelf.status) || !oldSelf.status.bootstrapped || has(oldSelf.status.storageRefused) || has(self.spec.storage.log) == has(oldSelf.spec.storage.log) && (!has(self.spec.storage.log) || has(self.spec.storage.log.storageClassName) == has(oldSelf.spec.storage.log.storageClassName) && (!has(self.spec.storage.log.storageClassName) || self.spec.storage.log.storageClassName == oldSelf.spec.storage.log.storageClassName))")
        .message("spec.storage.log cannot be given, taken away or moved to another storage class once the ensemble has formed: the log stays where it is")
        .reason(Reason::FieldValueForbidden),
)]
#[serde(rename_all = "camelCase")]
#[x_kube(
    crates(kube_core = "::kube_core"),
    validation = Rule::new("self.replicas in [1, 3, 5, 7, 9, 11]")
        .message("replicas counts voters and must be 1, 3, 5, 7, 9 or 11: an even count survives no more failures than one voter less (a majority of 4 is 3, and of 3 is 2: both survive one; of 6 it is 4, and of 5 it is 3: both survive two)")
        .field_path(".replicas"),
    validation = Rule::new("self.zones.size() == 0 || self.zones.exists(z, z.state == 'Active')")
        .message("all zones are draining: at least one must be Active, and hold the voters")
        .field_path(".zones"),
    validation = Rule::new("self.zones.size() == 0 || self.zoneFailurePolicy == 'BestEffort' || self.zones.filter(z, z.state == 'Active').size() >= 3")
        .message("zoneFailurePolicy Required needs at least 3 zones that are not draining: with fewer, the loss of one zone can take the majority; set BestEffort to accept that")
        .field_path(".zones"),
    validation = Rule::new("self.zones.filter(z, z.state == 'Active').size() <= self.replicas")
        .message("there are more zones than voters: every zone holds at least one")
        .field_path(".zones"),
    validation = Rule::new("self.zones.filter(z, z.state == 'Active').all(z, has(z.voters)) || !self.zones.filter(z, z.state == 'Active').exists(z, has(z.voters))")
        .message("zones[].voters must be given for all zones or for none, but for those that are draining")
        .field_path(".zones"),
    validation = Rule::new("!self.zones.filter(z, z.state == 'Active').exists(z, has(z.voters)) || self.zones.filter(z, z.state == 'Active').map(z, has(z.voters) ? z.voters : 0).sum() == self.replicas")
        .message("zones[].voters must add up to replicas; a zone that is draining has none")
        .field_path(".zones"),
    validation = Rule::new("self.zones.size() == 0 || self.zoneFailurePolicy == 'BestEffort' || (self.zones.filter(z, z.state == 'Active').exists(z, has(z.voters)) ? self.zones.filter(z, z.state == 'Active').all(z, !has(z.voters) || z.voters <= (self.replicas - 1) / 2) : self.zones.filter(z, z.state == 'Active').size() == 0 || (self.replicas + self.zones.filter(z, z.state == 'Active').size() - 1) / self.zones.filter(z, z.state == 'Active').size() <= (self.replicas - 1) / 2)")
        .message("a zone would hold too many voters: with n voters and zoneFailurePolicy Required no zone may hold more than (n-1)/2, or its loss takes the majority")
        .field_path(".zones"),
    validation = Rule::new("self.zones.all(a, self.zones.exists_one(b, (has(a.topologyValue) ? a.topologyValue : a.name) == (has(b.topologyValue) ? b.topologyValue : b.name)))")
        .message("two zones have the same topologyValue: they would be one zone with two names")
        .field_path(".zones"),
    validation = Rule::new("self.preferredLeaderZones.all(name, self.zones.exists(z, z.name == name))")
        .message("preferredLeaderZones has a name that is none of zones[].name")
        .field_path(".preferredLeaderZones"),
    validation = Rule::new("self.replicas > 1 || !has(self.maintenance.fenced) || self.maintenance.fenced == ''")
        .message("the only voter cannot be fenced: nobody would be served; set maintenance.stopped for that")
        .field_path(".maintenance.fenced"),
)]
pub struct ZabClusterSpec {
    /// Number of voters: 1, 3, 5, 7, 9 or 11. A change restarts no server: new ones are brought in
    /// step before they vote, and those that are not needed any more leave first.
    #[serde(default = "default_replicas")]
    pub replicas: i32,

    /// Version of the server: the image tag, unless `image.tag` or `image.digest` is given.
    /// Default: the version of the operator that created the ensemble; a newer operator does not
    /// change it, but says so by the condition UpdateAvailable.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 128), regex(pattern = r"^[A-Za-z0-9_][A-Za-z0-9._-]*$"))]
    pub version: Option<String>,

    /// Where the image comes from, when not from the operator's default repository.
    #[serde(default)]
    pub image: Image,

    /// The zones to spread over: one StatefulSet each, its pods bound to the zone.
    /// Empty: one StatefulSet, spread as well as the scheduler can, with no guarantee.
    /// They can be changed at any time: voters come to new zones before they leave old ones.
    #[serde(default)]
    #[schemars(length(max = 11))]
    #[x_kube(merge_strategy = ListMerge::Map(vec!["name".into()]))]
    pub zones: Vec<Zone>,

    /// The node label that says which zone a node is in. A change restarts the servers.
    #[serde(default = "default_topology_key")]
    #[schemars(length(min = 1, max = 317))]
    pub topology_key: String,

    /// `Required`: the loss of any one zone must leave a majority, or the resource is refused.
    /// `BestEffort`: any layout is taken, and the condition ZoneFailureTolerant tells the truth.
    #[serde(default)]
    pub zone_failure_policy: ZoneFailurePolicy,

    /// Names of zones that the leader should be in. Leadership moves there when nothing else is to
    /// be done, seldom, and clients connect anew each time. Which of these zones, does not matter.
    #[serde(default)]
    #[schemars(length(max = 11), inner(length(min = 1, max = 11)))]
    #[x_kube(merge_strategy = ListMerge::Set)]
    pub preferred_leader_zones: Vec<String>,

    /// The volumes of the servers.
    #[serde(default)]
    pub storage: Storage,

    /// Further lines of `zoo.cfg`. A change restarts the servers, one at a time.
    #[serde(default)]
    #[schemars(extend("maxProperties" = 64))]
    #[x_kube(
        validation = Rule::new("self.all(k, k.matches('^[A-Za-z0-9][A-Za-z0-9._-]*$') && k.size() <= 128)")
            .message("keys of config are keys of zoo.cfg: letters, digits, '.', '_' and '-', at most 128 characters"),
        validation = Rule::new(OWNED_CONFIG_RULE)
            .message("config has a key that belongs to the operator (dataDir, clientPort, server.N, membership, ports and database creation are derived from the rest of the spec)"),
    )]
    pub config: BTreeMap<String, ConfigValue>,

    /// The pods of the servers.
    #[serde(default)]
    pub pods: Pods,

    /// How changes that need a restart are carried out, and restarts on demand.
    #[serde(default)]
    pub rollout: Rollout,

    /// How to go on when a majority of the servers is lost for good.
    #[serde(default)]
    pub recovery: Recovery,

    /// Pause the operator, stop the ensemble, or fence a server.
    #[serde(default)]
    pub maintenance: Maintenance,

    /// The Services.
    #[serde(default)]
    pub services: Services,

    /// Protection from voluntary disruption, such as node drains.
    #[serde(default)]
    pub disruption: Disruption,
}

fn default_replicas() -> i32 {
    3
}

fn default_topology_key() -> String {
    "topology.kubernetes.io/zone".to_owned()
}
