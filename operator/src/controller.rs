//! The controller: its watches, its error backoff, and its lifecycle from lease acquisition to
//! shutdown.

use std::collections::HashMap;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use anyhow::Context as _;
use futures::future::{join_all, join4};
use futures::{FutureExt, StreamExt};
use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::{ConfigMap, PersistentVolumeClaim, Pod, Service};
use k8s_openapi::api::policy::v1::PodDisruptionBudget;
use kube::core::{DeserializeGuard, DynamicObject};
use kube::runtime::controller::{self, Action, Config};
use kube::runtime::reflector::ObjectRef;
use kube::runtime::{Controller, WatchStreamExt, watcher};
use kube::{Api, Client, Resource, ResourceExt};
use planner::crd::{ZabCluster, ZabObserverPool};
use planner::model::desired::{Desired, Settings};
use planner::names;
use tokio::signal::unix::{SignalKind, signal};
use tracing::{Instrument, error, info, info_span, warn};

use crate::api_server::{self, with_timeout};
use crate::backups;
use crate::definition;
use crate::error::Error;
use crate::events::EventRecorder;
use crate::http::{self, Endpoints};
use crate::inventory_cache::{InventoryCache, Key};
use crate::lease::{Election, Guard};
use crate::metrics::Metrics;
use crate::metrics::conditions::Kind;
use crate::network_policies::NetworkPolicies;
use crate::pools::report_missing_ensemble;
use crate::reconcile::{
    ActiveReconciles, Context, forget, note_result, reconcile, report_unreadable,
};
use crate::reconcile_limiter::ReconcileLimiter;
use crate::users;

/// Disables the library's concurrency limit, under which hung reconciles would block all others.
/// [`ReconcileLimiter`] replaces it.
const CONCURRENCY: u16 = 0;
/// The page size of a watch's initial list. Each watch holds one page in memory.
const LIST_PAGE_SIZE: u32 = 50;
/// The time after which a reconcile is aborted. Each of its requests times out within seconds.
const RECONCILE_TIMEOUT: Duration = Duration::from_secs(60);
/// The delay that merges a burst of changes into one reconcile.
const DEBOUNCE: Duration = Duration::from_millis(300);
/// The maximum backoff after failed reconciles.
const BACKOFF_MAX: Duration = Duration::from_secs(300);
/// The requeue delay of a resource that cannot be parsed. It may have no objects whose deletion
/// triggers a reconcile, so only a requeue notices that it is gone and removes its metrics.
const MALFORMED_REQUEUE: Duration = Duration::from_secs(60);

/// The options of the controller.
#[derive(Clone, Debug)]
pub struct Options {
    /// The namespaces to watch. If empty, all namespaces are watched.
    pub watch_namespaces: Vec<String>,
    /// The namespace of the Lease.
    pub namespace: String,
    /// The name of the Lease. Processes that share it form one installation, in which one is active
    /// and the others stand by.
    pub lease: String,
    /// The name of this process in the Lease and in events.
    pub identity: String,
    /// The listen address of the HTTP endpoints.
    pub metrics_address: SocketAddr,
    /// The defaults for resources.
    pub settings: Settings,
}

/// The maximum backoff after reconciles in which a step failed.
const STEP_BACKOFF_MAX: Duration = Duration::from_secs(30);

type Guarded = DeserializeGuard<ZabCluster>;

/// Runs the controller until SIGTERM or SIGINT, or until the lease is lost.
///
/// # Errors
/// Fails if the API server is unusable, the metrics port is taken, or the lease is lost. The
/// process must then exit, because another operator may take over.
pub async fn run(options: Options) -> anyhow::Result<()> {
    let mut terminate =
        signal(SignalKind::terminate()).context("failed to install the SIGTERM handler")?;
    let mut interrupt =
        signal(SignalKind::interrupt()).context("failed to install the SIGINT handler")?;
    let client = api_server::connect().await?;
    let metrics = Metrics::new();
    let ready = Arc::new(AtomicBool::new(false));
    let active_reconciles = ActiveReconciles::default();
    let endpoints = Endpoints {
        metrics: metrics.clone(),
        ready: ready.clone(),
        active_reconciles: active_reconciles.clone(),
        reconcile_max: 2 * RECONCILE_TIMEOUT,
    };
    let listener = http::bind(options.metrics_address).await?;
    let server = tokio::spawn(http::serve(listener, endpoints));

    let version = with_timeout(client.apiserver_version()).await;
    let version = version.context("failed to get the API server version")?;
    info!(
        api_server = version.git_version,
        identity = options.identity,
        "connected to the API server"
    );
    ready.store(true, Ordering::Release);
    compare_definitions(&client).await;
    let election =
        Election::new(client.clone(), &options.namespace, &options.lease, options.identity.clone());
    let (guard, lease) = tokio::select! {
        held = election.acquire() => held,
        _ = terminate.recv() => return Ok(()),
        _ = interrupt.recv() => return Ok(()),
    };
    metrics.lease_held(true);

    let (stop, stopped) = tokio::sync::oneshot::channel::<()>();
    let mut controller = tokio::spawn(control(
        client.clone(),
        options,
        metrics.clone(),
        guard.clone(),
        active_reconciles,
        stopped,
    ));
    let lost = tokio::select! {
        lost = election.keep_renewing(&guard, lease) => Some(lost),
        ended = &mut controller => {
            let stopped = || anyhow::anyhow!("the controller stopped unexpectedly");
            Some(ended.err().map_or_else(stopped, Into::into))
        }
        ended = server => {
            let stopped = || anyhow::anyhow!("the metrics server stopped unexpectedly");
            Some(ended.map_or_else(Into::into, |ended| ended.err().unwrap_or_else(stopped)))
        }
        _ = terminate.recv() => None,
        _ = interrupt.recv() => None,
    };
    if let Some(lost) = lost {
        return Err(lost);
    }
    info!("shutting down; waiting for running reconciles to finish");
    // The send fails if the controller has already stopped.
    let _ = stop.send(());
    let _ = tokio::time::timeout(Duration::from_secs(8), controller).await;
    // A reconcile that is still running must not write once another operator can take over.
    guard.give_up();
    metrics.lease_held(false);
    election.release().await;
    Ok(())
}

/// Logs a warning if the installed CRDs lack fields that this operator uses.
async fn compare_definitions(client: &Client) {
    match definition::missing_fields(client).await {
        Ok(missing) if missing.is_empty() => {}
        Ok(missing) => warn!("{}", definition::outdated_message(&missing)),
        // The OpenAPI schema is not available immediately after a CRD is installed.
        Err(error) => {
            info!(%error, "failed to read the OpenAPI schema; skipping the CRD check");
        }
    }
}

async fn control(
    client: Client,
    options: Options,
    metrics: Metrics,
    guard: Guard,
    active_reconciles: ActiveReconciles,
    stopped: tokio::sync::oneshot::Receiver<()>,
) {
    let context = Arc::new(Context {
        operator: format!("{}/{}", options.namespace, options.lease),
        recorder: EventRecorder { client: client.clone(), identity: options.identity },
        client: client.clone(),
        settings: options.settings,
        metrics,
        guard,
        active_reconciles,
        limiter: ReconcileLimiter::default(),
        cache: InventoryCache::default(),
        network_policies: NetworkPolicies::default(),
        memories: Mutex::new(HashMap::new()),
        contentions: Mutex::new(HashMap::new()),
        start: Instant::now(),
        failures: Mutex::new(HashMap::new()),
        failing_since: Mutex::new(HashMap::new()),
    });
    // A dropped sender also stops the controllers.
    let stopped = stopped.map(drop).shared();
    let mut scopes: Vec<Option<String>> = options.watch_namespaces.into_iter().map(Some).collect();
    if scopes.is_empty() {
        scopes.push(None);
    }
    let controllers = scopes.into_iter().map(|namespace| {
        let scope = Scope { client: client.clone(), namespace };
        let Context { operator, guard, recorder, .. } = &*context;
        let of_users = users::controller::watch(
            users::reconcile::Context::new(operator.clone(), guard.clone(), recorder.clone()),
            scope.api(),
            scope.api(),
            watcher::Config::default().page_size(LIST_PAGE_SIZE),
            stopped.clone(),
        );
        let of_backups = backups::controller::watch(
            backups::reconcile::Context::new(operator.clone(), guard.clone(), recorder.clone()),
            scope.api(),
            watcher::Config::default().page_size(LIST_PAGE_SIZE),
            stopped.clone(),
        );
        let conditions = export_conditions(scope.clone(), &context, stopped.clone());
        join4(watch(scope, context.clone(), stopped.clone()), of_users, of_backups, conditions)
    });
    join_all(controllers).await;
}

/// Exports the conditions of the resources within `scope` as metrics, until `stopped`.
async fn export_conditions(scope: Scope, context: &Context, stopped: impl Future<Output = ()>) {
    let watches = Kind::ALL.map(|kind| {
        let (client, resource) = (scope.client.clone(), kind.resource());
        let api: Api<DynamicObject> = match &scope.namespace {
            Some(namespace) => Api::namespaced_with(client, namespace, &resource),
            None => Api::all_with(client, &resource),
        };
        let events = watcher(api, watcher::Config::default().page_size(LIST_PAGE_SIZE));
        context.metrics.conditions().export(kind, &context.operator, events.default_backoff())
    });
    tokio::select! {
        _ = join_all(watches) => {}
        () = stopped => {}
    }
}

/// Runs the controller for the resources within `scope`.
async fn watch(
    scope: Scope,
    context: Arc<Context>,
    stopped: impl Future<Output = ()> + Send + Sync + 'static,
) {
    let (shared, cache) = (context.clone(), context.cache.clone());
    let all = watcher::Config::default().page_size(LIST_PAGE_SIZE);
    let labelled = all.clone().labels(names::ENSEMBLE_LABEL);
    let policies = shared.network_policies.watch(scope.api(), scope.namespace.clone(), all.clone());
    let controller = Controller::new(scope.api::<Guarded>(), all.clone())
        .with_config(Config::default().concurrency(CONCURRENCY).debounce(DEBOUNCE))
        .watches(scope.api::<StatefulSet>(), labelled.clone(), on_object_change(&cache))
        .watches(scope.api::<Service>(), labelled.clone(), on_object_change(&cache))
        .watches(scope.api::<ConfigMap>(), labelled.clone(), on_object_change(&cache))
        .watches(scope.api::<PodDisruptionBudget>(), labelled.clone(), on_object_change(&cache))
        .watches(scope.api::<Pod>(), labelled.clone(), on_object_change(&cache))
        .watches(scope.api::<PersistentVolumeClaim>(), labelled, on_object_change(&cache))
        .watches(scope.api::<DeserializeGuard<ZabObserverPool>>(), all, on_pool_change(&cache))
        .graceful_shutdown_on(stopped)
        .run(reconcile_limited, on_error, context)
        .for_each(|result| async {
            if let Err(controller::Error::QueueError(error)) = &result {
                note_watch_error(&shared.metrics, &shared.cache, error);
            }
            // A resource's objects are deleted after it, and each deletion triggers a reconcile of
            // the missing resource.
            if let Err(controller::Error::ObjectNotFound(gone)) = result {
                let key = (gone.namespace.unwrap_or_default(), gone.name);
                forget(&shared, &key);
                if shared.guard.is_held() {
                    report_missing_ensemble(&shared.client, &shared.recorder, &key).await;
                }
            }
        });
    tokio::select! {
        () = controller => {}
        () = policies => {}
    }
}

/// Logs and counts a failed watch. The library restarts it.
fn note_watch_error(metrics: &Metrics, cache: &InventoryCache, error: &watcher::Error) {
    // The API server routinely ends a watch whose version is too old.
    if matches!(error, watcher::Error::WatchError(status) if status.code == 410) {
        return;
    }
    warn!(%error, "a watch failed; check the API server and the operator's RBAC rules");
    metrics.watch_failed();
    // Changes may have been missed, so cached inventories cannot be trusted.
    cache.invalidate_all();
}

/// A client that is limited to one namespace, or covers all namespaces.
#[derive(Clone)]
struct Scope {
    client: Client,
    namespace: Option<String>,
}

impl Scope {
    fn api<K>(&self) -> Api<K>
    where
        K: Resource<Scope = k8s_openapi::NamespaceResourceScope, DynamicType = ()>,
    {
        match &self.namespace {
            Some(namespace) => Api::namespaced(self.client.clone(), namespace),
            None => Api::all(self.client.clone()),
        }
    }
}

/// Returns a watch handler that maps a changed object to its `ZabCluster` by label, and invalidates
/// the cached inventory.
fn on_object_change<K: ResourceExt>(
    cache: &InventoryCache,
) -> impl Fn(K) -> Option<ObjectRef<Guarded>> + use<K> {
    let cache = cache.clone();
    move |object| {
        let name = object.labels().get(names::ENSEMBLE_LABEL)?;
        let namespace = object.namespace()?;
        cache.invalidate(&(namespace.clone(), name.clone()));
        Some(ObjectRef::new(name).within(&namespace))
    }
}

/// Returns a watch handler that maps a changed pool to its `ZabCluster`, and invalidates the cached
/// inventory.
fn on_pool_change(
    cache: &InventoryCache,
) -> impl Fn(DeserializeGuard<ZabObserverPool>) -> Option<ObjectRef<Guarded>> + use<> {
    let cache = cache.clone();
    move |pool| {
        let pool = pool.0.ok()?;
        let (namespace, name) = (pool.namespace()?, pool.spec.cluster);
        cache.invalidate(&(namespace.clone(), name.clone()));
        Some(ObjectRef::new(&name).within(&namespace))
    }
}

fn key_of(cluster: &Guarded) -> Key {
    let meta = cluster.meta();
    (meta.namespace.clone().unwrap_or_default(), meta.name.clone().unwrap_or_default())
}

async fn reconcile_limited(cluster: Arc<Guarded>, context: Arc<Context>) -> Result<Action, Error> {
    context.limiter.run(|| reconcile_once(cluster, context.clone())).await
}

async fn reconcile_once(cluster: Arc<Guarded>, context: Arc<Context>) -> Result<Action, Error> {
    let meta = cluster.meta();
    let key = key_of(&cluster);
    let (namespace, name) = (key.0.as_str(), key.1.as_str());
    let span = info_span!("pass", namespace, name, generation = meta.generation);
    if !context.guard.is_held() {
        return Err(Error::LeaseLost);
    }
    let watched = match &cluster.0 {
        Ok(watched) => watched,
        Err(invalid) => {
            report_unreadable(&context, &key, &invalid.error).await?;
            return Err(Error::Malformed(invalid.error.clone()));
        }
    };
    let start = Instant::now();
    let active = context.active_reconciles.begin(&key);
    let reconciling = reconcile(&context, watched).instrument(span.clone());
    let result = tokio::time::timeout(RECONCILE_TIMEOUT, reconciling).await;
    let result = result.unwrap_or(Err(Error::Timeout(RECONCILE_TIMEOUT.as_secs())));
    reconcile_network_policy(&context, watched).instrument(span.clone()).await;
    drop(active);
    note_result(&context, watched, &result).instrument(span.clone()).await;
    let _entered = span.enter();
    context.metrics.reconciled(start.elapsed(), result.as_ref().err().map(Error::stage));
    match &result {
        Ok(_) => {
            context.failures.lock().expect("the mutex is not poisoned").remove(&key);
        }
        Err(error @ (Error::Execute { .. } | Error::Malformed(_))) => {
            warn!(%error, "reconcile failed")
        }
        Err(error) => error!(%error, "reconcile failed"),
    }
    result
}

async fn reconcile_network_policy(context: &Context, cluster: &ZabCluster) {
    let manager = cluster.status.as_ref().and_then(|status| status.operator.as_ref());
    if manager != Some(&context.operator) || cluster.metadata.deletion_timestamp.is_some() {
        return;
    }
    let (namespace, _lease) = context.operator.split_once('/').unwrap_or_default();
    let desired = Desired::read(cluster, &context.settings);
    let policies = &context.network_policies;
    policies.reconcile(&context.recorder, &context.guard, (cluster, &desired), namespace).await;
}

/// Requeues a failed reconcile with exponential backoff and jitter.
fn on_error(cluster: Arc<Guarded>, error: &Error, context: Arc<Context>) -> Action {
    if matches!(error, Error::Malformed(_)) {
        return Action::requeue(MALFORMED_REQUEUE);
    }
    // One rejected step must not keep the operator from managing the rest of the ensemble for long.
    let max = if matches!(error, Error::Execute { .. }) { STEP_BACKOFF_MAX } else { BACKOFF_MAX };
    let key = key_of(&cluster);
    let mut failures = context.failures.lock().expect("the mutex is not poisoned");
    let failed = failures.entry(key.clone()).or_insert(0);
    let backoff = Duration::from_secs(5).saturating_mul(1 << (*failed).min(6)).min(max);
    *failed += 1;
    let mut hasher = DefaultHasher::new();
    (key, *failed).hash(&mut hasher);
    let jitter = f64::from(u32::try_from(hasher.finish() % 1000).unwrap_or(0)) / 5000.0;
    Action::requeue(backoff.mul_f64(1.0 + jitter))
}

#[cfg(test)]
mod tests {
    use kube::core::Status;

    use super::*;

    #[test]
    fn watch_errors_are_counted_except_expired_versions() {
        let (metrics, cache) = (Metrics::new(), InventoryCache::default());
        let key = ("ns".to_owned(), "x".to_owned());
        let generation = cache.generation(&key);
        let error =
            |code| watcher::Error::WatchError(Box::new(Status { code, ..Status::default() }));
        note_watch_error(&metrics, &cache, &error(410));
        assert_eq!(cache.generation(&key), generation);
        note_watch_error(&metrics, &cache, &error(403));
        assert_ne!(cache.generation(&key), generation);
        assert!(metrics.render().unwrap().contains("\nzab_operator_watch_errors_total 1\n"));
    }
}
