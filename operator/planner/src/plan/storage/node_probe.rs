//! Proves that a server on a drained node can run elsewhere, before it gives up its intact disk.
//!
//! A Job with the server's requests and affinity asks the scheduler, which also makes an autoscaler
//! add a node. The Job mounts the volumes that a provisioner would create. It claims no hand-made
//! volume, because a released one is not used again.

use k8s_openapi::api::core::v1::PodSpec;
use serde::Deserialize as _;
use serde_json::Value;

use super::volume_probe::{is_owned, is_same};
use crate::model::desired::Desired;
use crate::model::pool::DesiredPool;
use crate::model::quorum::zone_max;
use crate::model::reasons::Reason;
use crate::names;
use crate::objects::{self, Object, volume_probe};
use crate::observed::inventory::volume_probe::{ProbeState, VolumeProbe};
use crate::observed::inventory::{Inventory, Kind, ObjectKey};
use crate::observed::nodes::Node;
use crate::observed::server::Server;
use crate::observed::volume_supply::VolumeSupply;
use crate::plan::step::Step;

/// Returns the names of the Jobs that the plan needs to see.
pub fn names_to_read(desired: &Desired, inventory: &Inventory) -> Vec<String> {
    let groups = [&inventory.group, &inventory.pools.observers];
    let pods = groups.into_iter().flat_map(|group| group.pods.iter().flatten());
    let was_drained = inventory.has_condition_reason(Reason::NodeDrained);
    let pods = pods.filter(|(_, pod)| was_drained || pod.node.is_none());
    let pods = pods.filter(|_| desired.replaces_drained && inventory.has_formed());
    pods.map(|(name, _)| names::node_probe(&desired.name, name)).collect()
}

/// Why a server keeps its volumes.
pub struct Unproven {
    /// The step that creates or replaces the Job.
    pub step: Option<Step>,
    /// What is missing, as a clause.
    pub cause: String,
}

/// The probes of the voters, or of the observers of one pool.
pub struct NodeProbes<'a> {
    /// The desired state of the ensemble.
    pub desired: &'a Desired,
    /// The pool, for observers.
    pub pool: Option<&'a DesiredPool>,
    /// The observed state, with these servers as its group.
    pub inventory: &'a Inventory,
    /// The servers.
    pub servers: &'a [Server],
    /// Whether the API server refused to create a Job in the last reconcile.
    pub is_job_refused: bool,
}

impl NodeProbes<'_> {
    /// Returns the deletion of the Job of `server`, if it has one.
    pub fn clean_up(&self, server: &Server) -> Option<Step> {
        let name = names::node_probe(&self.desired.name, &server.member.pod);
        let probe = self.inventory.spares.probes.get(&name)?.as_ref().ok()?.as_ref()?;
        let owner = self.pool.map_or(&self.desired.uid, |pool| &pool.uid);
        let key = ObjectKey { kind: Kind::Job, name };
        is_owned(probe, owner).then(|| Step::delete(key, &objects::version(&probe.job)))
    }

    /// Checks that a pod of `template` would get a node, and volumes for the claim `templates`.
    ///
    /// # Errors
    /// Fails until that is proven.
    pub fn check(
        &self,
        server: &Server,
        template: &Value,
        templates: &[Value],
    ) -> Result<(), Unproven> {
        let supply =
            self.inventory.spares.supply.clone().transpose().map_err(|error| Unproven {
                step: None,
                cause: format!("failed to read the storage classes and volumes: {error}"),
            })?;
        let excluded = self.crowded_nodes(server);
        let pod = PodSpec::deserialize(&template["spec"]).unwrap_or_default();
        let nodes = Vec::from_iter(self.inventory.nodes.all.iter().filter(|(name, node)| {
            node.admits(name, &pod)
                && node.is_available_to(&pod)
                && !excluded.contains(&name.as_str())
        }));
        let (mut provisioned, lacking) = match &supply {
            Some(supply) => self.assign_volumes(server, supply, templates, &nodes),
            None if server.claims(self.inventory).all(|(_, it)| it.is_provisioned()) => {
                (templates.to_vec(), None)
            }
            None => (Vec::new(), None),
        };
        // A quota that refuses the Job's PVCs must not keep the autoscaler from seeing its pod.
        provisioned.retain(|_| !nodes.is_empty());
        let name = names::node_probe(&self.desired.name, &server.member.pod);
        let needs = (&provisioned[..], &excluded[..]);
        let mut job = volume_probe::node_job(self.desired, &name, &server.member, template, needs);
        if let Some(pool) = self.pool {
            job = job.owned_by_pool(pool);
        }
        match (self.check_job(server, job, !nodes.is_empty()), lacking) {
            (Ok(()), None) => Ok(()),
            (Err(unproven), _) if nodes.is_empty() => {
                Err(Unproven { cause: "no other node can take it".to_owned(), ..unproven })
            }
            (Err(unproven), None) => Err(unproven),
            (checked, Some(cause)) => {
                Err(Unproven { step: checked.err().and_then(|it| it.step), cause })
            }
        }
    }

    /// Returns the nodes whose loss would break the quorum if `server` joined their voters. It may
    /// join as many voters as it leaves.
    fn crowded_nodes(&self, server: &Server) -> Vec<&str> {
        let voters = || self.servers.iter().filter(|it| it.has_vote && self.pool.is_none());
        let own = server.lost_node.as_ref().map(|node| node.name());
        let on = |node: Option<&str>| voters().filter(|it| it.node() == node).count();
        let most = zone_max(voters().count()).max(on(own) + 1);
        // With sites, the other sites have the majority.
        let nodes = voters().filter_map(Server::node).filter(|_| !self.desired.sites.are_set());
        let mut nodes = Vec::from_iter(nodes.filter(|node| on(Some(node)) >= most));
        nodes.sort_unstable();
        nodes.dedup();
        nodes
    }

    /// Returns the claim `templates` that need a provisioner, and a clause if none of `nodes` has
    /// volumes for the others.
    fn assign_volumes(
        &self,
        server: &Server,
        supply: &VolumeSupply,
        templates: &[Value],
        nodes: &[(&String, &Node)],
    ) -> (Vec<Value>, Option<String>) {
        let has_volumes = |templates: &[&Value]| {
            let claims = Vec::from_iter(templates.iter().map(|it| self.claim(server, it)));
            let claims = Vec::from_iter(&claims);
            nodes.iter().any(|(name, node)| supply.has_volumes(&claims, name, node))
        };
        let (provisioned, hand_made): (Vec<&Value>, Vec<&Value>) = (templates.iter())
            .partition(|it| supply.provisions(supply.class_of(it)) && !has_volumes(&[it]));
        let lacking = hand_made.first().filter(|_| !has_volumes(&hand_made)).map(|claim| {
            let problem = match supply.class_of(claim) {
                "" => "there is no default storage class".to_owned(),
                class if supply.classes.contains_key(class) => {
                    format!("storage class {class} has no provisioner")
                }
                class => format!("storage class {class} does not exist"),
            };
            format!("{problem}, and no other node has an available PersistentVolume for each PVC")
        });
        (provisioned.into_iter().cloned().collect(), lacking)
    }

    /// Returns the PVC that `server` gets from a claim `template`.
    fn claim(&self, server: &Server, template: &Value) -> Value {
        let volume = template["metadata"]["name"].as_str().unwrap_or_default();
        let mut claim = template.clone();
        claim["metadata"]["name"] = format!("{volume}-{}", server.member.pod).into();
        claim["metadata"]["namespace"] = self.desired.namespace.clone().into();
        claim
    }

    /// Checks that the Job `wanted` has run. If it cannot show that, `has_node` decides.
    fn check_job(&self, server: &Server, wanted: Object, has_node: bool) -> Result<(), Unproven> {
        let name = wanted.key.name.clone();
        // The node may have been cordoned since the Job ran.
        let is_outdated = |probe: &VolumeProbe| {
            let node = probe.node.as_ref().and_then(|it| self.inventory.nodes.all.get(it));
            !is_same(probe, &wanted) || node.is_some_and(Node::is_cordoned)
        };
        let (step, detail) = match self.inventory.spares.probes.get(&name) {
            Some(Ok(None)) if self.is_job_refused && has_node => return Ok(()),
            Some(Ok(None)) => (Some(Step::Create(wanted)), None),
            Some(Ok(Some(probe))) if is_outdated(probe) => (self.clean_up(server), None),
            Some(Ok(Some(probe))) => match &probe.state {
                ProbeState::Passed => return Ok(()),
                ProbeState::Pending(cause) if !(probe.is_refused() && has_node) => {
                    (None, cause.clone())
                }
                ProbeState::Pending(_) | ProbeState::TookVolume(_) => return Ok(()),
            },
            Some(Err(error)) => (None, Some(format!("failed to read it: {error}"))),
            None => (None, None),
        };
        let detail = detail.map(|detail| format!(": {detail}")).unwrap_or_default();
        Err(Unproven { step, cause: format!("Job {name} has yet to run on another node{detail}") })
    }
}
