//! Looks after the pools of observers of an ensemble, once its voters need nothing. What goes wrong
//! here is told of the pool, and delays no pass over the ensemble.

use std::iter;

use jiff::Timestamp;
use kube::api::{ListParams, Patch, PatchParams};
use kube::{Api, Client, Resource, ResourceExt};
use planner::crd::{ZabCluster, ZabObserverPool, ZabObserverPoolStatus};
use planner::events::Notice;
use planner::inventory::Inventory;
use planner::names::FIELD_MANAGER;
use planner::observers::Plan;
use planner::observers::status::{notices, own, status, without_ensemble};
use planner::outcome::Outcome;
use serde_json::json;
use tracing::warn;

use crate::api_server::{WRITE_MAX, in_time, within};
use crate::execute::{Writer, execute};
use crate::kept::Key;
use crate::telling::Teller;

/// Whether there is nothing to do and nothing to say.
pub fn are_at_rest(plan: &Plan, inventory: &Inventory, cluster: &str) -> bool {
    let now = Timestamp::now();
    let mut pools = inventory.pools.asked.iter().flatten().zip(&plan.pools);
    let is_said = |(pool, found)| own(pool) == status(found, cluster, &Outcome::default(), now);
    plan.steps.is_empty() && pools.all(is_said)
}

/// Carries out `plan` and says what came of it.
pub async fn look_after(
    writer: &Writer<'_>,
    teller: &Teller,
    plan: &Plan,
    inventory: &Inventory,
) -> Outcome {
    let outcome = execute(writer, plan.steps.clone()).await;
    for failure in outcome.failed.iter().filter(|failure| failure.kind.is_error()) {
        warn!(%failure, "a pool of observers is not as it should be");
    }
    for (pool, found) in inventory.pools.asked.iter().flatten().zip(&plan.pools) {
        if !writer.guard.is_held() {
            break;
        }
        let after = status(found, writer.name, &outcome, Timestamp::now());
        let done = outcome.done.iter().filter(|step| found.is_about(step));
        let told = notices(&own(pool), &after, done);
        publish(writer.client, teller, pool, &after, &told).await;
    }
    outcome
}

/// Says of pools that their ensemble is not there, if it is not.
pub async fn report_missing_ensemble(client: &Client, teller: &Teller, key: &Key) {
    let (namespace, name) = key;
    let clusters: Api<ZabCluster> = Api::namespaced(client.clone(), namespace);
    let pools: Api<ZabObserverPool> = Api::namespaced(client.clone(), namespace);
    if !matches!(in_time(clusters.get_opt(name)).await, Ok(None)) {
        return;
    }
    let Ok(pools) = in_time(pools.list(&ListParams::default())).await else { return };
    for pool in pools.items.iter().filter(|pool| pool.spec.cluster == *name) {
        let after = without_ensemble(pool, Timestamp::now());
        let told = notices(&own(pool), &after, iter::empty());
        publish(client, teller, pool, &after, &told).await;
    }
}

/// Tells what is new and writes the status of `pool`, if it changes.
async fn publish(
    client: &Client,
    teller: &Teller,
    pool: &ZabObserverPool,
    after: &ZabObserverPoolStatus,
    told: &[Notice],
) {
    for notice in told {
        teller.tell(&pool.object_ref(&()), notice).await;
    }
    if own(pool) == *after {
        return;
    }
    let namespace = pool.namespace().unwrap_or_default();
    let api: Api<ZabObserverPool> = Api::namespaced(client.clone(), &namespace);
    let patch = json!({
        "apiVersion": ZabObserverPool::api_version(&()),
        "kind": ZabObserverPool::kind(&()),
        "metadata": { "uid": pool.uid() },
        "status": after,
    });
    let (name, patch) = (pool.name_any(), Patch::Apply(&patch));
    let params = PatchParams::apply(FIELD_MANAGER).force();
    if let Err(error) = within(WRITE_MAX, api.patch_status(&name, &params, &patch)).await {
        warn!(%error, name, "the status of a pool could not be written");
    }
}
