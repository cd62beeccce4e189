//! A model of the scheduler, which places pods and their local volumes, and of a node autoscaler.

use planner::names::{self, ZONE_LABEL};

use super::nodes::{Disks, NodeState, Spares};
use super::{World, WorldPod};

impl World {
    /// Returns the node that the pod `name` has, or gets at once.
    pub(crate) fn node_of(&self, name: &str, pod: &WorldPod) -> Option<String> {
        let can_mount = pod.claims.iter().all(|claim| {
            let volume = self.volumes.get(claim);
            volume.is_some_and(|it| it.capacity.is_some() && self.nodes.can_mount(&pod.content, it))
        });
        match self.nodes.of_pods.get(name, &pod.uid) {
            _ if !can_mount => None,
            Some(node) => Some(node.clone()),
            None => match self.node_of_volumes(name) {
                Some(node) => {
                    (self.nodes.machines[node].state == NodeState::Ready).then(|| node.clone())
                }
                None => self.new_node_for(name),
            },
        }
    }

    /// Returns the node to which a volume of `pod` is bound.
    pub(crate) fn node_of_volumes(&self, pod: &str) -> Option<&String> {
        let claims = [names::volume_claim(pod), names::log_claim(pod)];
        claims.iter().find_map(|it| self.nodes.of_claims.get(it, &self.volumes.get(it)?.uid))
    }

    /// Returns the node that `pod` gets with new volumes. An administrator who adds a server also
    /// provides its hand-made volumes.
    pub(super) fn new_node_for(&self, pod: &str) -> Option<String> {
        let needs_disks = self.nodes.disks == Disks::HandMade && self.servers.is_voter(pod);
        self.nodes.choose(pod, &self.zone_of(pod), needs_disks)
    }

    pub(super) fn zone_of(&self, pod: &str) -> String {
        let claim = self.volumes.get(&names::volume_claim(pod));
        let label = claim.and_then(|it| it.labels.get(ZONE_LABEL).cloned());
        label.or_else(|| names::zone("x", pod).flatten()).unwrap_or_default()
    }

    /// Gives nodes to the pending pods.
    pub(super) fn schedule(&mut self) {
        let pending = self.pods.iter().filter(|(name, pod)| {
            pod.gone_at.is_none() && self.nodes.of_pods.get(name, &pod.uid).is_none()
        });
        for (name, pod) in Vec::from_iter(pending.map(|(name, pod)| (name.clone(), pod.clone()))) {
            let zone = self.zone_of(&name);
            if self.nodes.disks != Disks::Zonal && self.node_of_volumes(&name).is_none() {
                self.provide_volumes(&name, &pod);
            }
            let Some(node) = self.node_of(&name, &pod) else { continue };
            self.nodes.add(&node, &zone).has_free_disks = false;
            self.nodes.of_pods.set(&name, &pod.uid, &node);
            for claim in pod.claims.iter().filter(|_| self.nodes.disks != Disks::Zonal) {
                self.nodes.of_claims.set(claim, &self.volumes[claim].uid, &node);
            }
        }
    }

    /// Keeps the new PVCs of a pod unbound for as long as it finds no node.
    fn provide_volumes(&mut self, name: &str, pod: &WorldPod) {
        let has_node = self.new_node_for(name).is_some();
        for claim in &pod.claims {
            let Some(volume) = self.volumes.get_mut(claim) else { continue };
            let changes = match has_node {
                true => self.nodes.waiting_claims.remove(&volume.uid),
                false => {
                    volume.may_have_data && self.nodes.waiting_claims.insert(volume.uid.clone())
                }
            };
            if changes {
                volume.may_have_data = has_node;
                volume.capacity = has_node.then(|| volume.requested.clone());
            }
        }
        if !has_node {
            self.ask_for_node(&self.zone_of(name));
        }
    }

    /// Lets the autoscaler see a pod that fits no node of `zone`.
    pub(super) fn ask_for_node(&mut self, zone: &str) {
        if self.nodes.spares == Spares::FromZero && self.now % 60 == 0 {
            self.nodes.add_spare(zone);
        }
    }
}
