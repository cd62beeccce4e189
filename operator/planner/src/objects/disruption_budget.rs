//! Builds the PodDisruptionBudgets, which allow one voter and one observer per pool to be evicted
//! at a time.

use std::collections::BTreeMap;

use k8s_openapi::api::policy::v1::{PodDisruptionBudget, PodDisruptionBudgetSpec};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{LabelSelector, ObjectMeta};
use k8s_openapi::apimachinery::pkg::util::intstr::IntOrString;

use super::Object;
use crate::crd::spec::{Budget, UnhealthyPodEvictionPolicy};
use crate::model::desired::Desired;
use crate::model::pool::DesiredPool;
use crate::names;
use crate::observed::inventory::Kind;

/// Builds the budget for this number of voters. Returns `None` if the spec disables budgets, or for
/// a single voter, which could never be evicted.
///
/// The budget uses an absolute `minAvailable` instead of a percentage or `maxUnavailable`, so that
/// Kubernetes does not have to add up the sizes of several StatefulSets.
pub fn budget(desired: &Desired, servers: usize) -> Option<Object> {
    build(desired, &desired.name, names::voter_selector(&desired.name), all_but_one(servers)?)
}

/// Builds the budget of a site with this number of voters. Unless `is_open`, none may be evicted.
pub fn of_site(desired: &Desired, servers: usize, is_open: bool) -> Option<Object> {
    let keep = servers.checked_sub(1)? + usize::from(!is_open);
    build(desired, &desired.name, names::voter_selector(&desired.name), keep)
}

fn all_but_one(servers: usize) -> Option<usize> {
    servers.checked_sub(1).filter(|keep| *keep > 0)
}

/// Builds the budget for the observers of a pool, with the same exceptions as [`budget`].
pub fn observers(desired: &Desired, pool: &DesiredPool, servers: usize) -> Option<Object> {
    let selector = names::pool_selector(&desired.name, &pool.name);
    build(desired, &names::observer_set(&pool.name, None), selector, all_but_one(servers)?)
        .map(|budget| budget.owned_by_pool(pool))
}

fn build(
    desired: &Desired,
    name: &str,
    selector: BTreeMap<String, String>,
    keep: usize,
) -> Option<Object> {
    if desired.disruption.budget == Budget::None {
        return None;
    }
    let keep = i32::try_from(keep).unwrap_or(i32::MAX);
    let policy = match desired.disruption.unhealthy_pod_eviction_policy {
        UnhealthyPodEvictionPolicy::IfHealthyBudget => "IfHealthyBudget",
        UnhealthyPodEvictionPolicy::AlwaysAllow => "AlwaysAllow",
    };
    let budget = PodDisruptionBudget {
        metadata: ObjectMeta { name: Some(name.to_owned()), ..ObjectMeta::default() },
        spec: Some(PodDisruptionBudgetSpec {
            min_available: Some(IntOrString::Int(keep)),
            selector: Some(LabelSelector {
                match_labels: Some(selector),
                ..LabelSelector::default()
            }),
            unhealthy_pod_eviction_policy: Some(policy.to_owned()),
            ..PodDisruptionBudgetSpec::default()
        }),
        status: None,
    };
    Some(Object::new(desired, Kind::PodDisruptionBudget, &budget))
}
