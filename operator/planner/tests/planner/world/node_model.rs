//! A model of nodes: their zones, and the local volumes that go with them.

use goldenscript::ArgumentConsumer;
use planner::model::quorum::majority;
use planner::names;
use planner::observed::inventory::Inventory;
use planner::observed::nodes::{LostNode, Nodes, Unread};

use super::World;

impl World {
    /// Runs a command of a script. Returns false if the command is not about nodes.
    pub(crate) fn node_command(&mut self, name: &str, args: &mut ArgumentConsumer<'_>) -> bool {
        match name {
            "delete-node" => {
                self.delete_node(args.next_pos().unwrap(), args.take_key("log").is_none())
            }
            "return-nodes" => self.nodes.return_all(),
            "drain-node" => self.drain_node(args.next_pos().unwrap()),
            "delete-drained-nodes" => self.delete_drained_nodes(),
            "local-disks" => self.nodes.in_green_pool = Some(Default::default()),
            "require-label" => self.required_label = args.next_pos().map(str::to_owned),
            "unannotate-volumes" => {
                let key = args.next_pos().unwrap();
                self.volumes.values_mut().for_each(|it| drop(it.annotations.remove(key)));
            }
            "replace" => self.request_replacement(args.next_pos().unwrap()),
            "node-zones" => {
                self.nodes.zones = args.next_pos().unwrap().split(',').map(str::to_owned).collect();
            }
            "read-nodes" => {
                self.nodes.unread = match args.next_pos().unwrap() {
                    "forbidden" => Some(Unread::Forbidden),
                    "failing" => Some(Unread::Failed("the API server did not respond".to_owned())),
                    _ => None,
                };
            }
            _ => return false,
        }
        true
    }

    /// Deletes the node of `pod`, with its data volume. Its log volume goes too if it `is_local`.
    pub(crate) fn delete_node(&mut self, pod: &str, is_log_local: bool) {
        self.servers.stop(pod);
        self.pods.remove(pod);
        let local = [Some(names::volume_claim(pod)), is_log_local.then(|| names::log_claim(pod))];
        let volumes = local.iter().flatten().filter_map(|claim| self.volumes.get(claim));
        self.nodes.gone.extend(volumes.map(|volume| volume.uid.clone()));
        if self.cluster.spec.replace_lost_volumes_after_seconds.is_some() {
            self.nodes.replaceable.insert(pod.to_owned());
        }
    }

    /// Cordons the node that has the volumes of `pod`, and ends the pod.
    pub(crate) fn drain_node(&mut self, pod: &str) {
        self.servers.stop(pod);
        self.pods.remove(pod);
        let own = self.volumes.iter().filter(|(claim, _)| names::pod(claim) == Some(pod));
        self.nodes.drained.extend(own.map(|(_, volume)| volume.uid.clone()));
        if self.cluster.spec.replace_drained_volumes == Some(true) {
            self.nodes.replaceable.insert(pod.to_owned());
        }
    }

    fn delete_drained_nodes(&mut self) {
        if self.cluster.spec.replace_lost_volumes_after_seconds.is_some() {
            let lost = self.volumes.iter().filter(|(_, it)| self.nodes.drained.contains(&it.uid));
            let pods = lost.filter_map(|(claim, _)| names::pod(claim));
            self.nodes.replaceable.extend(pods.map(str::to_owned));
        }
        self.nodes.gone.append(&mut self.nodes.drained);
    }

    /// Runs `kubectl zab replace`.
    pub(crate) fn request_replacement(&mut self, pod: &str) {
        let own = self.volumes.iter().filter(|(claim, _)| names::pod(claim) == Some(pod));
        let uids = Vec::from_iter(own.map(|(_, volume)| volume.uid.clone()));
        self.edit(|spec| spec.maintenance.replace_volumes.extend(uids));
        self.nodes.replaceable.insert(pod.to_owned());
    }

    /// Whether the operator may replace the volumes of `pod`, and a majority of other voters that
    /// are in sync keep theirs.
    pub(super) fn may_replace_lost_volumes(&self, pod: &str) -> bool {
        let servers = &self.servers;
        let others = servers.running.keys().filter(|name| *name != pod && servers.is_voter(name));
        let copies = others.filter(|it| servers.serves(it, self.now) && self.keeps_volumes(it));
        self.nodes.replaceable.contains(pod) && copies.count() >= majority(servers.voters())
    }

    /// Whether no PVC of `pod` is being deleted.
    pub(super) fn keeps_volumes(&self, pod: &str) -> bool {
        !self.volumes.iter().any(|(claim, it)| names::pod(claim) == Some(pod) && it.terminating)
    }

    pub(super) fn observe_nodes(&self, inventory: &Inventory) -> Nodes {
        if self.nodes.unread.is_some() {
            return Nodes { unread: self.nodes.unread.clone(), ..Nodes::default() };
        }
        let unpinned = inventory.group.pods.iter().flatten();
        let unpinned = unpinned.filter(|(name, _)| names::zone("x", name) == Some(None));
        let zone = self.nodes.zones.first();
        let zones = unpinned.filter_map(|(_, pod)| pod.node.clone().zip(zone.cloned()));
        let lost = self.volumes.iter().filter_map(|(claim, it)| {
            let state = match self.nodes.gone.contains(&it.uid) {
                true => LostNode::Gone,
                false if self.nodes.drained.contains(&it.uid) => LostNode::Drained,
                false => return None,
            };
            Some((it.uid.clone(), state(format!("node-of-{}", names::pod(claim)?))))
        });
        Nodes {
            zones: zones.collect(),
            usable_zones: self.nodes.zones.clone(),
            lost: lost.collect(),
            ..Nodes::default()
        }
    }
}
