//! The watches that trigger the reconciles of backups. They are separate from those of ensembles,
//! because a failing watch delays all others of its controller, and the CRDs of backups or their
//! RBAC rules may be missing.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt;
use k8s_openapi::api::apps::v1::Deployment;
use k8s_openapi::api::batch::v1::Job;
use kube::api::{ApiResource, DynamicObject};
use kube::core::DeserializeGuard;
use kube::runtime::controller::{self, Action, Config};
use kube::runtime::reflector::ObjectRef;
use kube::runtime::{Controller, watcher};
use kube::{Api, ResourceExt};
use planner::crd::{ZabBackup, ZabBackupSchedule, ZabCluster};
use planner::objects::backup_pods::BACKUP_LABEL;
use tracing::{Instrument, info_span, warn};

use super::reconcile::{Context, reconcile, reconcile_key};
use crate::reconcile_limiter::ReconcileLimiter;

/// The delay that merges a burst of changes into one reconcile.
const DEBOUNCE: Duration = Duration::from_millis(300);

type Guarded = DeserializeGuard<ZabCluster>;

/// Runs the controller for the namespaces that `clusters` covers.
pub async fn watch(
    context: Context,
    clusters: Api<Guarded>,
    config: watcher::Config,
    stopped: impl Future<Output = ()> + Send + Sync + 'static,
) {
    let context = Arc::new(context);
    let labelled = config.clone().labels(BACKUP_LABEL);
    let related = [
        (ApiResource::erase::<ZabBackup>(&()), config.clone()),
        (ApiResource::erase::<ZabBackupSchedule>(&()), config.clone()),
        (ApiResource::erase::<Deployment>(&()), labelled.clone()),
        (ApiResource::erase::<Job>(&()), labelled),
    ];
    let mut controller = Controller::new(clusters.clone(), config);
    for (kind, config) in related {
        let client = clusters.clone().into_client();
        let api = match clusters.namespace() {
            Some(namespace) => Api::namespaced_with(client, namespace, &kind),
            None => Api::all_with(client, &kind),
        };
        let context = context.clone();
        controller = controller.watches_with(api, kind, config, move |it| ensemble(&context, &it));
    }
    let shared = Arc::new((context.clone(), ReconcileLimiter::default()));
    controller
        .with_config(Config::default().debounce(DEBOUNCE))
        .graceful_shutdown_on(stopped)
        .run(reconcile_limited, |_, never, _| match *never {}, shared)
        .for_each(|result| async {
            match result {
                // Backups and schedules report that their ensemble is missing.
                Err(controller::Error::ObjectNotFound(gone)) => {
                    reconcile_key(&context, &(gone.namespace.unwrap_or_default(), gone.name)).await;
                }
                // The API server routinely ends a watch whose version is too old.
                Err(controller::Error::QueueError(watcher::Error::WatchError(status)))
                    if status.code == 410 => {}
                Err(error) => warn!(
                    %error,
                    "a watch for backups failed; check the CRDs of ZabBackup and \
                     ZabBackupSchedule, and the operator's RBAC rules"
                ),
                Ok(_) => {}
            }
        })
        .await;
}

/// Returns the ensemble that a changed `object` belongs to.
fn ensemble(context: &Context, object: &DynamicObject) -> Option<ObjectRef<Guarded>> {
    let labelled = object.labels().get(BACKUP_LABEL).map(String::as_str);
    let name = object.data["spec"]["cluster"].as_str().or(labelled)?;
    let key = (object.namespace()?, name.to_owned());
    context.note_use(&key);
    Some(ObjectRef::new(&key.1).within(&key.0))
}

async fn reconcile_limited(
    cluster: Arc<Guarded>,
    shared: Arc<(Arc<Context>, ReconcileLimiter)>,
) -> Result<Action, Infallible> {
    let (context, limiter) = &*shared;
    // The controller of ensembles reports a resource that cannot be parsed.
    let Ok(cluster) = &cluster.0 else { return Ok(Action::await_change()) };
    let span = info_span!("backups", namespace = cluster.namespace(), name = cluster.name_any());
    let delay = limiter.run(|| reconcile(context, cluster)).instrument(span).await;
    Ok(delay.map_or_else(Action::await_change, Action::requeue))
}
