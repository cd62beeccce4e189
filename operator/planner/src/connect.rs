//! Plans the addresses in connect strings. Each is a ClusterIP Service for one group of pods, so it
//! always resolves to the same IP, and fails independently of the others.
//!
//! Clients can use the client Service instead, so a failure of these steps must neither degrade the
//! ensemble nor delay other steps. That is why they are not part of the voters' plan.

mod groups;

mod advertise;
mod services;

use crate::crd::spec::Mode;
use crate::crd::status::ConnectionStatus;
use crate::model::connection::single_voter_services;
use crate::model::desired::Desired;
use crate::model::pool::DesiredPool;
use crate::objects;
use crate::observed::inventory::{Inventory, Kind, ObjectKey, ObservedServers};
use crate::plan::Report;
use crate::plan::step::Step;

/// The plan for the addresses of an ensemble and its pools.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Plan {
    /// The steps to execute, in order.
    pub steps: Vec<Step>,
    /// The new `status.connections`.
    pub connections: Vec<ConnectionStatus>,
}

/// Plans one reconcile of the addresses. `voters` is the plan of the voters.
pub fn plan(voters: &crate::plan::Plan, inventory: &Inventory) -> Plan {
    let report = &voters.report;
    if !is_observed(report, inventory) {
        return Plan { steps: Vec::new(), connections: inventory.recorded.connections.clone() };
    }
    let mut services_left = inventory.services_left.unwrap_or(usize::MAX);
    let mut own = services::plan(report, inventory, None, &mut services_left);
    let of_single_voters =
        services::plan_single_voters(report, inventory, &mut own, &mut services_left);
    let mut plan = Plan { steps: own.steps, connections: vec![own.status] };
    let reconfiguration =
        advertise::plan(report, inventory, &own.handed_out, plan.steps.is_empty());
    for pool in inventory.pools.resources.iter().flatten() {
        let pool = DesiredPool::read(pool, &report.desired);
        let of_pool = services::plan(report, inventory, Some(&pool), &mut services_left);
        plan.steps.extend(of_pool.steps);
        plan.connections.push(of_pool.status);
    }
    plan.steps.extend(reconfiguration.filter(|_| voters.steps.iter().all(Step::is_for_volume)));
    // A failed write can block the steps after it.
    plan.steps.extend(services::plan_discovery(report, inventory));
    plan.steps.extend(of_single_voters);
    plan.steps.retain(|_| report.desired.mode != Mode::Paused);
    plan
}

/// Whether a numbered Service is missing, so that the plan needs [`Inventory::services_left`].
pub fn lacks_services(desired: &Desired, inventory: &Inventory) -> bool {
    let lacks = |pool: Option<&DesiredPool>, observed: &ObservedServers| {
        let mut keys = objects::numbered_service_keys(desired, pool);
        let single = single_voter_services(desired).into_iter().filter(|_| pool.is_none());
        keys.extend(single.map(|name| ObjectKey { kind: Kind::Service, name }));
        observed.objects.iter().any(|live| keys.iter().any(|key| !live.contains_key(key)))
    };
    let mut pools = inventory.pools.resources.iter().flatten().filter(|it| it.spec.replicas > 1);
    let voters: usize = desired.counts.iter().map(|zone| zone.voters).sum();
    voters > 1 && lacks(None, &inventory.group)
        || pools.any(|it| lacks(Some(&DesiredPool::read(it, desired)), &inventory.pools.observers))
}

/// Whether every read has succeeded. A failed one must not change a connect string.
fn is_observed(report: &Report, inventory: &Inventory) -> bool {
    report.ensemble.is_some()
        && inventory.has_full_names.is_ok()
        && inventory.group.objects.is_ok()
        && inventory.pools.resources.is_ok()
        && inventory.pools.observers.objects.is_ok()
        && !matches!(inventory.certificates, Some(Err(_)))
}
