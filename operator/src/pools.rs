//! Reconciles an ensemble's observer pools, once its voters need no step. Failures are reported in
//! the pool's status and never delay the ensemble's reconcile.

use std::iter;

use jiff::Timestamp;
use kube::api::ListParams;
use kube::{Api, Client, ResourceExt};
use planner::crd::{ZabCluster, ZabObserverPool, ZabObserverPoolStatus};
use planner::events::Event;
use planner::names::FIELD_MANAGER;
use planner::observed::inventory::Inventory;
use planner::observers::Plan;
use planner::observers::status::{events, recorded_status, status, without_ensemble};
use planner::outcome::Outcome;
use serde_json::json;
use tracing::warn;

use crate::events::EventRecorder;
use crate::execute::{Writer, execute};
use crate::kubernetes::api_server::{WRITE_TIMEOUT, apply_status, untyped, with_timeout, within};
use crate::runtime::inventory_cache::Key;

/// Whether the pools need no step and no status update.
pub fn are_steady(plan: &Plan, inventory: &Inventory, cluster: &str) -> bool {
    let now = Timestamp::now();
    let mut pools = inventory.pools.resources.iter().flatten().zip(&plan.pools);
    let is_current =
        |(pool, report)| recorded_status(pool) == status(report, cluster, &Outcome::default(), now);
    plan.steps.is_empty() && pools.all(is_current)
}

/// Executes `plan`, then records the events and the status of each pool.
pub async fn reconcile(
    writer: &Writer<'_>,
    recorder: &EventRecorder,
    plan: &Plan,
    inventory: &Inventory,
) -> Outcome {
    let outcome = execute(writer, plan.steps.clone()).await.outcome;
    for failure in outcome.failed.iter().filter(|failure| failure.kind.is_error()) {
        warn!(%failure, "failed to reconcile an observer pool");
    }
    for (pool, report) in inventory.pools.resources.iter().flatten().zip(&plan.pools) {
        if !writer.guard.has_lease() {
            break;
        }
        let after = status(report, writer.name, &outcome, Timestamp::now());
        let done = outcome.done.iter().filter(|step| report.owns_step(step));
        let events = events(&recorded_status(pool), &after, done);
        publish(writer.client, recorder, pool, &after, &events).await;
    }
    outcome
}

/// If the `ZabCluster` `key` does not exist, reports that in the status of each pool that refers to
/// it.
pub async fn report_missing_ensemble(client: &Client, recorder: &EventRecorder, key: &Key) {
    let (namespace, name) = key;
    let clusters: Api<ZabCluster> = Api::namespaced(client.clone(), namespace);
    let pools: Api<ZabObserverPool> = Api::namespaced(client.clone(), namespace);
    if !matches!(with_timeout(clusters.get_opt(name)).await, Ok(None)) {
        return;
    }
    let Ok(pools) = with_timeout(pools.list(&ListParams::default())).await else { return };
    for pool in pools.items.iter().filter(|pool| pool.spec.cluster == *name) {
        let after = without_ensemble(pool, Timestamp::now());
        let events = events(&recorded_status(pool), &after, iter::empty());
        publish(client, recorder, pool, &after, &events).await;
    }
}

/// Records the events, then writes the status of `pool` if it changed.
async fn publish(
    client: &Client,
    recorder: &EventRecorder,
    pool: &ZabObserverPool,
    after: &ZabObserverPoolStatus,
    events: &[Event],
) {
    recorder.record_all(pool, events).await;
    if recorded_status(pool) == *after {
        return;
    }
    let api = untyped::<ZabObserverPool>(client, &pool.namespace().unwrap_or_default());
    let write = apply_status(&api, pool, FIELD_MANAGER, None, json!(after));
    if let Err(error) = within(WRITE_TIMEOUT, write).await {
        warn!(%error, name = pool.name_any(), "failed to write the status of a ZabObserverPool");
    }
}
