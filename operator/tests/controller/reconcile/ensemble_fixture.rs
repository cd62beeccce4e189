//! A `ZabCluster` in the fake API server, and an operator that reconciles it.

use std::collections::HashMap;
use std::sync::Mutex;
use std::time::{Duration, Instant};

use futures::future::LocalBoxFuture;
use kube::Client;
use kube::runtime::controller::Action;
use planner::crd::ZabCluster;
use planner::model::desired::Settings;
use serde_json::{Value, json};
use zab_operator::error::Error;
use zab_operator::events::EventRecorder;
use zab_operator::lease::Guard;
use zab_operator::metrics::Metrics;
use zab_operator::reconcile::{ActiveReconciles, Context};
use zab_operator::runtime::inventory_cache::InventoryCache;
use zab_operator::runtime::reconcile_limiter::ReconcileLimiter;

use super::fake_api_server::{FakeApiServer, guard};

pub(crate) const RESOURCE: &str = "/apis/zab.dev/v1/namespaces/ns/zabclusters/x";

/// Returns the context of a newly started operator.
pub(crate) fn operator(client: &Client, guard: &Guard) -> Context {
    Context {
        operator: "ns/lease".to_owned(),
        client: client.clone(),
        settings: Settings {
            server_image_repository: "zab-server".to_owned(),
            server_version: "1.0".to_owned(),
            site: String::new(),
            can_resize_pods: false,
            cluster_domain: None,
            is_domain_explicit: false,
        },
        metrics: Metrics::new(),
        guard: guard.clone(),
        recorder: EventRecorder { client: client.clone(), identity: "me".to_owned() },
        memories: Mutex::new(HashMap::new()),
        contentions: Mutex::new(HashMap::new()),
        network_policies: Default::default(),
        nodes: Default::default(),
        deletion_policy: Default::default(),
        lost_servers: Default::default(),
        cache: InventoryCache::default(),
        active_reconciles: ActiveReconciles::default(),
        limiter: ReconcileLimiter::default(),
        start: Instant::now(),
        failures: Mutex::new(HashMap::new()),
        failing_since: Mutex::new(HashMap::new()),
    }
}

/// Starts a fake API server, creates a resource with `spec`, and acquires the lease.
pub(crate) async fn setup(spec: Value) -> (FakeApiServer, Client, Guard) {
    let (api_server, client) = FakeApiServer::start().await;
    let resource =
        json!({ "apiVersion": "zab.dev/v1", "kind": "ZabCluster", "metadata": {}, "spec": spec });
    api_server.create(RESOURCE, resource);
    let guard = guard(&client).await;
    (api_server, client, guard)
}

/// Advances the operator's uptime by ten seconds and runs one reconcile.
pub(crate) async fn reconcile_once(operator: &mut Context, api_server: &FakeApiServer) {
    operator.start -= Duration::from_secs(10);
    let watched: ZabCluster = serde_json::from_value(api_server.get(RESOURCE)).unwrap();
    // The next reconcile retries any failure.
    let _ = reconcile(operator, &watched).await;
}

/// Starts a reconcile on the heap. In an unoptimized build, the copies of its large future would
/// overflow the stack of a test's thread.
pub(crate) fn reconcile<'a>(
    operator: &'a Context,
    watched: &'a ZabCluster,
) -> LocalBoxFuture<'a, Result<Action, Error>> {
    Box::pin(zab_operator::reconcile::reconcile(operator, watched))
}

pub(crate) fn condition(api_server: &FakeApiServer, type_: &str) -> Value {
    let resource = api_server.get(RESOURCE);
    let conditions = resource["status"]["conditions"].as_array().cloned().unwrap_or_default();
    conditions.into_iter().find(|it| it["type"] == type_).unwrap_or_default()
}
