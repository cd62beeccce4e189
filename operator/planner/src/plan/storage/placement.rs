//! Decides which nodes do not count for a server that leaves a drained node.

use std::collections::BTreeMap;

use k8s_openapi::api::core::v1::{PodSpec, TopologySpreadConstraint};
use kube_core::{Selector, SelectorExt as _};

use crate::model::quorum::majority;
use crate::names::HOST_KEY;
use crate::observed::inventory::Inventory;
use crate::observed::nodes::{LostNode, Node};
use crate::observed::server::Server;

/// Returns those of the other `voters` whose nodes `server` must not share, even if there is no
/// other node for its `pod`.
///
/// One drained node may only be rebooting, so its server waits with its disk. In a drained pool it
/// would block the next eviction, until the upgrade deletes the nodes of a majority.
pub(super) fn voters_to_avoid<'a>(
    server: &Server,
    voters: &[&'a Server],
    pod: &PodSpec,
    inventory: &Inventory,
) -> Vec<&'a Server> {
    let all = &inventory.nodes.all;
    let others = || voters.iter().copied().filter(|voter| voter.member != server.member);
    let is_on_cordoned = |voter: &Server| {
        matches!(voter.lost_node, Some(LostNode::Drained(_)))
            || voter.node().and_then(|name| all.get(name)).is_some_and(Node::is_cordoned)
    };
    // The last voter of a pool finds the others gone. Their PVCs are newer than its cordon.
    let own = server.lost_node.as_ref().map_or("", LostNode::name);
    let own = all.get(own).or_else(|| all.values().find(|node| node.label(HOST_KEY) == Some(own)));
    let has_moved = |voter: &Server| {
        let since = own.and_then(Node::cordoned_since);
        since.is_some() && voter.claims(inventory).any(|(_, claim)| claim.created > since)
    };
    let cordoned = all.iter().filter(|(name, node)| node.is_cordoned() && node.admits(name, pod));
    let is_pool_drained =
        others().any(is_on_cordoned) || (others().any(has_moved) && cordoned.count() > 1);
    if is_pool_drained {
        return Vec::new();
    }
    let has_majority = |node: &str| {
        others().filter(|voter| voter.node() == Some(node)).count() >= majority(voters.len())
    };
    let is_avoided =
        |voter: &&Server| !has_moved(voter) && voter.node().is_some_and(|node| !has_majority(node));
    others().filter(is_avoided).collect()
}

/// The domains of a `DoNotSchedule` spread constraint in which one more pod would exceed `maxSkew`.
pub(super) struct FullDomains<'a> {
    /// The pods that the constraint counts.
    pub(super) selector: Selector,
    /// The topology key.
    pub(super) key: &'a str,
    /// The counted pods in each full domain.
    pub(super) pods: BTreeMap<&'a str, Vec<&'a str>>,
}

impl<'a> FullDomains<'a> {
    /// Evaluates the constraints of `pod`, which has `labels`, as the scheduler does. Only the pods
    /// of this ensemble are known.
    pub(super) fn of(
        pod: &'a PodSpec,
        labels: &BTreeMap<String, String>,
        inventory: &'a Inventory,
    ) -> Vec<Self> {
        let constraints = pod.topology_spread_constraints.iter().flatten();
        let constraints = constraints.filter(|it| it.when_unsatisfiable == "DoNotSchedule");
        let evaluate = |constraint: &'a TopologySpreadConstraint| {
            let mut selector = constraint.label_selector.clone()?;
            let keys = constraint.match_label_keys.iter().flatten();
            let own = keys.filter_map(|key| Some((key.clone(), labels.get(key)?.clone())));
            selector.match_labels.get_or_insert_default().extend(own);
            let selector =
                Selector::try_from(selector).ok().filter(|selector| selector.matches(labels))?;
            let key = constraint.topology_key.as_str();
            let domain = |name: &str| {
                let node = inventory.nodes.all.get(name)?;
                let has_keys =
                    constraints.clone().all(|each| node.label(&each.topology_key).is_some());
                let passes_affinity = constraint.node_affinity_policy.as_deref() == Some("Ignore")
                    || node.is_selected_by(name, pod);
                let passes_taints = constraint.node_taints_policy.as_deref() != Some("Honor")
                    || node.is_available_to(pod);
                node.label(key).filter(|_| has_keys && passes_affinity && passes_taints)
            };
            let domains = inventory.nodes.all.keys().filter_map(|name| domain(name));
            let mut pods = BTreeMap::from_iter(domains.map(|domain| (domain, Vec::new())));
            let groups = [&inventory.group, &inventory.pools.observers];
            for (name, other) in groups.into_iter().flat_map(|group| group.pods.iter().flatten()) {
                let is_counted = !other.terminating && selector.matches(&other.labels);
                if is_counted && let Some(domain) = other.node.as_deref().and_then(domain) {
                    pods.entry(domain).or_default().push(name.as_str());
                }
            }
            let number = |value: i32| usize::try_from(value).unwrap_or(0);
            let has_enough = pods.len() >= constraint.min_domains.map_or(0, number);
            let fewest = pods.values().map(Vec::len).min().filter(|_| has_enough).unwrap_or(0);
            pods.retain(|_, pods| pods.len() + 1 - fewest > number(constraint.max_skew));
            Some(Self { selector, key, pods })
        };
        constraints.clone().filter_map(evaluate).collect()
    }

    /// Whether the constraint lets the pod use `node`.
    pub(super) fn allow(&self, node: &Node) -> bool {
        node.label(self.key).is_some_and(|domain| !self.pods.contains_key(domain))
    }
}
