//! The controller of ensembles, and the lifecycle of all controllers from lease acquisition to
//! shutdown.

use std::collections::HashMap;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use anyhow::Context as _;
use futures::FutureExt;
use futures::future::{BoxFuture, join, join_all};
use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::{ConfigMap, PersistentVolumeClaim, Pod, Service};
use k8s_openapi::api::policy::v1::PodDisruptionBudget;
use kube::api::ApiResource;
use kube::runtime::controller::Action;
use kube::runtime::{WatchStreamExt, watcher};
use kube::{Client, Resource};
use planner::crd::{ZabCluster, ZabObserverPool};
use planner::model::desired::{Desired, Settings};
use planner::names;
use tokio::signal::unix::{SignalKind, signal};
use tracing::{Instrument, error, info, info_span, warn};

use crate::backups;
use crate::error::Error;
use crate::events::EventRecorder;
use crate::http::{self, Endpoints};
use crate::kubernetes::api_server::{self, with_timeout};
use crate::kubernetes::definition;
use crate::kubernetes::deletion_policy::DeletionPolicy;
use crate::lease::{Election, Guard};
use crate::lost_servers::LostServerRequests;
use crate::metrics::Metrics;
use crate::metrics::conditions::Kind;
use crate::network_policies::NetworkPolicies;
use crate::nodes::WatchedNodes;
use crate::pools::report_missing_ensemble;
use crate::reconcile::{
    ActiveReconciles, Context, forget, note_result, reconcile, report_unreadable,
};
use crate::runtime::inventory_cache::{InventoryCache, Key};
use crate::runtime::reconcile_limiter::{ReconcileLimiter, backoff};
use crate::runtime::secondary::manages;
use crate::runtime::watches::{self, Reconciler, Related, Scope, Watched};
use crate::users;

/// The time after which a reconcile is aborted. Each of its requests times out within seconds.
const RECONCILE_TIMEOUT: Duration = Duration::from_secs(60);
/// The backoff after the first failed reconcile.
const BACKOFF_MIN: Duration = Duration::from_secs(5);
/// The maximum backoff after failed reconciles.
const BACKOFF_MAX: Duration = Duration::from_secs(300);
/// The requeue delay of a resource that cannot be parsed. It may have no objects whose deletion
/// triggers a reconcile, so only a requeue notices that it is gone and removes its metrics.
const MALFORMED_REQUEUE: Duration = Duration::from_secs(60);

/// The first minor version of Kubernetes that resizes running pods by default.
const RESIZE_MINOR_MIN: u32 = 33;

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

/// Runs the controller until SIGTERM or SIGINT, or until the lease is lost.
///
/// # Errors
/// Fails if the API server is unusable, the metrics port is taken, or the lease is lost. The
/// process must then exit, because another operator may take over.
pub async fn run(mut options: Options) -> anyhow::Result<()> {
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
    let minor = version.minor.trim_end_matches('+').parse::<u32>();
    options.settings.can_resize_pods = minor.is_ok_and(|minor| minor >= RESIZE_MINOR_MIN);
    ready.store(true, Ordering::Release);
    compare_definitions(&client).await;
    let election =
        Election::new(client.clone(), &options.namespace, &options.lease, options.identity.clone());
    let (guard, lease) = tokio::select! {
        acquired = election.acquire() => acquired,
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
        nodes: WatchedNodes::default(),
        deletion_policy: DeletionPolicy::default(),
        lost_servers: LostServerRequests::default(),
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
        let mut users =
            users::reconcile::Context::new(operator.clone(), guard.clone(), recorder.clone());
        users.watches_all = scope.namespace.is_none();
        let reconcilers: [Arc<dyn Reconciler>; 3] = [
            context.clone(),
            Arc::new(users),
            Arc::new(backups::reconcile::Context::new(
                operator.clone(),
                guard.clone(),
                recorder.clone(),
            )),
        ];
        let controllers = reconcilers.map(|it| watches::run(scope.clone(), it, stopped.clone()));
        (join_all(controllers), watch_without_controller(scope, &context))
    });
    let (controllers, others): (Vec<_>, Vec<_>) = controllers.unzip();
    tokio::select! {
        _ = context.nodes.listed().then(|()| join_all(controllers)) => {}
        _ = join_all(others) => {}
        () = context.nodes.watch(&client, &context.cache) => {}
    }
}

/// Watches the NetworkPolicies within `scope`, and exports the conditions of its resources as
/// metrics. It never returns.
async fn watch_without_controller(scope: Scope, context: &Context) {
    let conditions = Kind::ALL.map(|kind| {
        let events = watcher(scope.untyped(&kind.resource()), watches::config());
        context.metrics.conditions().export(kind, &context.operator, events.default_backoff())
    });
    join(join_all(conditions), context.network_policies.watch(scope)).await;
}

impl Reconciler for Context {
    fn related(&self) -> Vec<Related> {
        let labelled = [
            ApiResource::erase::<StatefulSet>(&()),
            ApiResource::erase::<Service>(&()),
            ApiResource::erase::<ConfigMap>(&()),
            ApiResource::erase::<PodDisruptionBudget>(&()),
            ApiResource::erase::<Pod>(&()),
            ApiResource::erase::<PersistentVolumeClaim>(&()),
        ];
        let labelled = labelled.map(|kind| Related::ByLabel(kind, names::ENSEMBLE_LABEL));
        let pools = Related::BySpec(ApiResource::erase::<ZabObserverPool>(&()));
        labelled.into_iter().chain([pools]).collect()
    }

    fn on_change(&self, key: Key) -> Key {
        self.cache.invalidate(&key);
        self.lost_servers.on_change(&key);
        key
    }

    fn reconcile<'a>(&'a self, cluster: &'a Watched) -> BoxFuture<'a, Action> {
        let result = self.limiter.run(move || reconcile_once(cluster, self));
        result.map(move |it| it.unwrap_or_else(|error| on_error(cluster, &error, self))).boxed()
    }

    /// A resource's objects are deleted after it, and each deletion calls this.
    fn on_missing<'a>(&'a self, key: &'a Key) -> BoxFuture<'a, ()> {
        Box::pin(async move {
            forget(self, key);
            if self.guard.has_lease() {
                report_missing_ensemble(&self.client, &self.recorder, key).await;
            }
        })
    }

    fn on_watch_error(&self, error: &watcher::Error) {
        note_watch_error(&self.metrics, &self.cache, error);
    }
}

/// Logs and counts a failed watch.
fn note_watch_error(metrics: &Metrics, cache: &InventoryCache, error: &watcher::Error) {
    warn!(%error, "a watch failed; check the API server and the operator's RBAC rules");
    metrics.watch_failed();
    // Changes may have been missed, so cached inventories cannot be trusted.
    cache.invalidate_all();
}

fn key_of(cluster: &Watched) -> Key {
    let meta = cluster.meta();
    (meta.namespace.clone().unwrap_or_default(), meta.name.clone().unwrap_or_default())
}

async fn reconcile_once(cluster: &Watched, context: &Context) -> Result<Action, Error> {
    let key = key_of(cluster);
    let (namespace, name) = (key.0.as_str(), key.1.as_str());
    if !context.guard.has_lease() {
        return Err(Error::LeaseLost);
    }
    let watched = &match cluster.parse() {
        Ok(watched) => watched,
        Err(error) => {
            let error = format!("{error:#}");
            report_unreadable(context, &key, &error).await?;
            return Err(Error::Malformed(error));
        }
    };
    let span = info_span!("pass", namespace, name, generation = watched.metadata.generation);
    let start = Instant::now();
    let active = context.active_reconciles.begin(&key);
    let reconciling = reconcile(context, watched).instrument(span.clone());
    let result = tokio::time::timeout(RECONCILE_TIMEOUT, reconciling).await;
    let result = result.unwrap_or(Err(Error::Timeout(RECONCILE_TIMEOUT.as_secs())));
    reconcile_network_policy(context, watched, &key).instrument(span.clone()).await;
    drop(active);
    note_result(context, watched, &result).instrument(span.clone()).await;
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

async fn reconcile_network_policy(context: &Context, cluster: &ZabCluster, key: &Key) {
    let memory = context.memories.lock().expect("the mutex is not poisoned").get(key).cloned();
    // Before the first reconcile, the pods are unknown.
    let Some(memory) = memory.filter(|_| manages(&context.operator, cluster)) else { return };
    let (namespace, _lease) = context.operator.split_once('/').unwrap_or_default();
    let desired = Desired::read(cluster, &context.settings);
    let policies = &context.network_policies;
    let ensemble = (cluster, &desired, &memory);
    policies.reconcile(&context.recorder, &context.guard, ensemble, namespace).await;
}

/// Requeues a failed reconcile with exponential backoff and jitter.
fn on_error(cluster: &Watched, error: &Error, context: &Context) -> Action {
    if matches!(error, Error::Malformed(_)) {
        return Action::requeue(MALFORMED_REQUEUE);
    }
    // One rejected step must not keep the operator from managing the rest of the ensemble for long.
    let max = if matches!(error, Error::Execute { .. }) { STEP_BACKOFF_MAX } else { BACKOFF_MAX };
    let key = key_of(cluster);
    let mut failures = context.failures.lock().expect("the mutex is not poisoned");
    let failed = failures.entry(key.clone()).or_insert(0);
    let backoff = backoff(BACKOFF_MIN, *failed, max);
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
        assert!(watches::is_routine(&error(410)) && !watches::is_routine(&error(403)));
        note_watch_error(&metrics, &cache, &error(403));
        assert_ne!(cache.generation(&key), generation);
        assert!(metrics.render().unwrap().contains("\nzab_operator_watch_errors_total 1\n"));
    }
}
