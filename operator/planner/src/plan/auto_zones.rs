//! Chooses the zones of an ensemble that has `spec.autoZones`.
//!
//! Only a new ensemble takes zones from the nodes, and its bootstrap ConfigMap stores them. An
//! ensemble with members keeps their zones, so a change of the nodes never moves a voter.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use k8s_openapi::api::core::v1::PodSpec;
use serde::Deserialize as _;

use super::revisions::recorded_last_good;
use super::step::Wait;
use crate::error::SpecError;
use crate::model::desired::Desired;
use crate::model::ensemble::ZoneName;
use crate::model::reasons::Reason;
use crate::names;
use crate::objects::pods;
use crate::observed::inventory::{Inventory, ensemble};
use crate::observed::nodes::{Node, Nodes, Unread};

/// Three zones let every allowed number of voters above one survive the loss of a zone.
pub const ZONES: usize = 3;
const ZONE_LABEL: &str = "topology.kubernetes.io/zone";
/// The length of `spec.zones[].name`.
const NAME_CHARS_MAX: usize = 11;

/// Returns the zones of the voters' nodes, and the zones that the pods may use.
pub fn observe(desired: &Desired, inventory: &Inventory, all: &BTreeMap<String, Node>) -> Nodes {
    let key = &desired.servers.placement.topology_key;
    let source_zones = source_zones(inventory, all, key);
    if desired.has_zones() || desired.problem.is_some() || pods::problem(desired).is_some() {
        return Nodes { source_zones, ..Nodes::default() };
    }
    let is_zone =
        |value: &&str| !value.is_empty() && (!is_fault_domain(value) || key != ZONE_LABEL);
    let zone_of = |node: &Node| node.label(key).filter(is_zone).map(str::to_owned);
    let pod = PodSpec::deserialize(&pods::revision(desired).pods["spec"]).unwrap_or_default();
    let mut sizes: BTreeMap<String, usize> = BTreeMap::new();
    let usable = all.iter().filter(|(name, node)| node.admits(name, &pod));
    // A cordoned node shows that its zone exists, but zones that can run a pod now come first.
    for (zone, node) in usable.filter_map(|(_, node)| Some((zone_of(node)?, node))) {
        *sizes.entry(zone).or_default() += usize::from(node.is_available_to(&pod));
    }
    let mut usable_zones = Vec::from_iter(sizes.keys().cloned());
    // The first voter gets its data in a zone of the source's volumes.
    usable_zones.sort_by_key(|zone| Reverse((source_zones.contains(zone), sizes[zone])));
    let used = inventory.group.pods.iter().flatten().filter_map(|(_, pod)| pod.node.as_ref());
    let zones = used.filter_map(|name| Some((name.clone(), zone_of(all.get(name)?)?))).collect();
    Nodes { zones, usable_zones, source_zones, ..Nodes::default() }
}

/// Returns the zones of the nodes that can mount the volumes of `spec.bootstrap.fromVolume`.
fn source_zones(
    inventory: &Inventory,
    all: &BTreeMap<String, Node>,
    key: &str,
) -> BTreeSet<String> {
    let restore = inventory.restore.iter().flatten();
    let affinities = Vec::from_iter(restore.flat_map(|it| &it.source.affinities));
    if affinities.is_empty() {
        return BTreeSet::new();
    }
    let nodes = all
        .iter()
        .filter(|(name, node)| affinities.iter().all(|affinity| node.matches(name, affinity)));
    nodes.filter_map(|(_, node)| node.label(key).map(str::to_owned)).collect()
}

/// Returns a wait if the bootstrap needs the nodes, and a later attempt may read them.
pub fn blocker(desired: &Desired, inventory: &Inventory) -> Option<Wait> {
    let Some(Unread::Failed(error)) = &inventory.nodes.unread else { return None };
    let message = format!("Failed to list the nodes for spec.autoZones: {error}.");
    (desired.has_auto_zones && inventory.bootstrap == Ok(None))
        .then(|| Wait::new(Reason::ObjectsUnknown, message))
}

/// Returns `desired` with its zones, if `spec.autoZones` gives it any.
pub fn resolved(desired: &Desired, inventory: &Inventory) -> Desired {
    if !desired.has_auto_zones || desired.problem.is_some() {
        return desired.clone();
    }
    let used = zones_in_use(desired, inventory);
    let mut zones = Vec::from_iter(used.iter().flatten().cloned());
    if used.contains(&None) && zones.len() < ZONES {
        return desired.clone();
    }
    let mut known = known_zones(desired, inventory, &zones);
    let of_nodes = with_names(&inventory.nodes.usable_zones);
    let mut found = match &inventory.bootstrap {
        Ok(Some(stored)) => Vec::from_iter(stored.ensemble.placement.values.clone()),
        Ok(None) | Err(_) => of_nodes.clone(),
    };
    // After `spec.zones`, the bootstrap may not know three zones. If each voter has its own, those
    // of the nodes take only new voters.
    let members = inventory.members().map_or(0, |stored| stored.table.members.len());
    let voters: usize = desired.counts.iter().map(|zone| zone.voters).sum();
    if members == zones.len() && members < voters {
        found.extend(of_nodes);
    }
    for (name, value) in found {
        // Two names may stand for one zone.
        let is_used = zones.iter().any(|it| *it == name || known.get(it) == Some(&value));
        if zones.len() < ZONES && !is_used {
            zones.push(name);
        }
    }
    if used.is_empty() && zones.len() < ZONES {
        return desired.clone();
    }
    known.retain(|name, _| zones.contains(name));
    // A zone with an unknown label gets no StatefulSet, but the others may be a majority.
    let has_known_zone = used.iter().flatten().any(|name| known.contains_key(name));
    if used.is_empty() || has_known_zone {
        desired.with_zones(&zones, known)
    } else {
        desired.with_problem(SpecError::Zones(no_node_message(&zones[0])))
    }
}

/// Returns the label value of each zone name that has one. `used` are the zones of the members.
fn known_zones(
    desired: &Desired,
    inventory: &Inventory,
    used: &[String],
) -> BTreeMap<String, String> {
    let good = recorded_last_good(desired, inventory).and_then(|name| inventory.revision(&name));
    // Release 0.5.0 took fault domains for zones. Later sources overrule earlier ones.
    let domains =
        used.iter().filter(|zone| is_fault_domain(zone)).map(|zone| (zone.clone(), zone.clone()));
    let mut known = BTreeMap::from_iter(domains);
    known.extend(with_names(&inventory.nodes.usable_zones));
    known.extend(zones_of_claims(desired, inventory));
    known.extend(
        inventory.bootstrap.iter().flatten().flat_map(|it| it.ensemble.placement.values.clone()),
    );
    known.extend(good.iter().flat_map(|good| good.placement.values.clone()));
    known
}

/// Returns the clause for `zones` that have volumes, and whose node label is unknown.
pub(super) fn no_node_message(zones: &str) -> String {
    format!(
        "this ensemble has volumes in the zone {zones}, and spec.autoZones finds no node there. \
         Add such a node, or list the zones"
    )
}

/// Returns the name and the label value of each zone that a PVC records.
fn zones_of_claims(desired: &Desired, inventory: &Inventory) -> Vec<(String, String)> {
    let zones = inventory.group.volumes.iter().flatten().filter_map(|(name, claim)| {
        let (key, value) = claim.annotations.get(names::TOPOLOGY_ANNOTATION)?.split_once('=')?;
        let zone = names::zone(&desired.name, names::pod(name)?)??;
        (key == desired.servers.placement.topology_key && claim.belongs_to_member())
            .then(|| (zone, value.to_owned()))
    });
    zones.collect()
}

/// Azure labels a node that has no zone with its fault domain. Other clouds number real zones, but
/// with several digits.
fn is_fault_domain(value: &str) -> bool {
    matches!(value.as_bytes(), [b'0'..=b'9'])
}

/// Whether `resolved` has a zone whose objects are not in `inventory`, which was read before the
/// zones were known.
pub fn has_unread_zones(resolved: &Desired, inventory: &Inventory) -> bool {
    let read = ensemble(&inventory.bootstrap, &inventory.table).map(|it| it.zones());
    let is_read = |name: &ZoneName| read.iter().flatten().any(|zone| zone.name == *name);
    resolved.has_auto_zones
        && resolved.counts.iter().any(|it| it.name.is_some() && !is_read(&it.name))
}

/// Returns the zones of the members, from the most reliable record that exists.
fn zones_in_use(desired: &Desired, inventory: &Inventory) -> BTreeSet<ZoneName> {
    let table = inventory.members().map(|stored| &stored.table.members);
    let initial = inventory.bootstrap.iter().flatten().map(|it| &it.ensemble.members).next();
    if let Some(members) = table.or(initial) {
        return members.iter().map(|member| member.zone.clone()).collect();
    }
    let claims = inventory.group.volumes.iter().flatten().filter(|(_, claim)| {
        let is_restored = claim.annotations.contains_key(names::RESTORE_PENDING_ANNOTATION);
        (claim.may_have_data || is_restored) && claim.left.is_none() && !claim.terminating
    });
    let of_claims = claims.filter_map(|(name, _)| names::zone(&desired.name, names::pod(name)?));
    let recorded = inventory.recorded.members.iter().filter(|_| inventory.recorded.bootstrapped);
    of_claims.chain(recorded.map(|member| member.zone.clone())).collect()
}

/// Gives each label value a name for `spec.zones`. A name depends on its value, so that a recreated
/// `ZabCluster` finds the zones of its PVCs again.
pub fn with_names(values: &[String]) -> Vec<(String, String)> {
    let short = |value: &str| {
        let text = value.to_ascii_lowercase().replace(['.', '_'], "-");
        let starts = [0].into_iter().chain(text.match_indices('-').map(|(at, _)| at + 1));
        let mut endings = starts.filter_map(|at| text.get(at..));
        endings
            .find(|ending| ending.len() <= NAME_CHARS_MAX && !ending.starts_with('-'))
            .map(str::to_owned)
    };
    let is_unique = |name: &String| {
        values.iter().filter(|other| short(other).as_ref() == Some(name)).count() == 1
    };
    let name = |value: &String| short(value).filter(is_unique).unwrap_or(names::hash8(value));
    values.iter().map(|value| (name(value), value.clone())).collect()
}

/// Adds a warning for each field that lacks a permission or another field.
pub fn add_warnings(desired: &mut Desired, inventory: &Inventory) {
    let fields = [
        ("spec.autoZones", desired.has_auto_zones && !desired.has_zones()),
        ("spec.replaceLostVolumesAfterSeconds", desired.replace_lost_after.is_some()),
    ];
    let is_forbidden = inventory.nodes.unread == Some(Unread::Forbidden);
    for (field, _) in fields.into_iter().filter(|(_, is_set)| *is_set && is_forbidden) {
        desired.warnings.push(format!(
            "{field} has no effect, because the operator may not read nodes and \
             PersistentVolumes (set the chart's value rbac.nodes to true)"
        ));
    }
    if desired.replaces_drained && desired.replace_lost_after.is_none() {
        let warning = "spec.replaceDrainedVolumes has no effect without \
                       spec.replaceLostVolumesAfterSeconds";
        desired.warnings.push(warning.to_owned());
    }
}
