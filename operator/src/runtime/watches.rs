//! Runs a controller. Each controller reconciles `ZabCluster`s, when they or related objects
//! change.
//!
//! Ensembles, users and backups have separate controllers, because a failing watch delays all
//! others of its controller, and the CRDs or RBAC rules of users and backups may be missing. The
//! library's generic code is slow to compile, so all controllers use it with the same types.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use anyhow::anyhow;
use futures::future::BoxFuture;
use futures::{FutureExt, StreamExt};
use k8s_openapi::NamespaceResourceScope;
use k8s_openapi::serde::{Deserialize, Deserializer, de};
use kube::api::{ApiResource, DynamicObject, ObjectMeta, PartialObjectMeta};
use kube::core::{DeserializeGuard, DynamicResourceScope};
use kube::runtime::controller::{self, Action, Config};
use kube::runtime::reflector::ObjectRef;
use kube::runtime::{Controller, watcher};
use kube::{Api, Client, Resource, ResourceExt};
use planner::crd::ZabCluster;
use serde_json::Value;

use crate::runtime::compressed::Compressed;
use crate::runtime::inventory_cache::Key;

/// Disables the library's concurrency limit, under which hung reconciles would block all others.
/// `ReconcileLimiter` replaces it.
const CONCURRENCY: u16 = 0;
/// The page size of a watch's initial list. Each watch holds one page in memory.
const LIST_PAGE_SIZE: u32 = 50;
/// The delay that merges a burst of changes into one reconcile.
const DEBOUNCE: Duration = Duration::from_millis(300);

/// The watch's copy of a `ZabCluster`. Each controller keeps one of every resource, so it is
/// compressed and has no `managedFields`.
#[derive(Clone, Debug, Resource)]
#[resource(inherit = ZabCluster)]
pub struct Watched {
    /// Only the fields that identify the resource and its version.
    metadata: ObjectMeta,
    resource: Compressed<DeserializeGuard<ZabCluster>>,
}

impl Watched {
    /// Returns the resource.
    ///
    /// # Errors
    /// Returns the reason why the resource cannot be parsed.
    pub fn parse(&self) -> anyhow::Result<ZabCluster> {
        self.resource.parse()?.0.map_err(|invalid| anyhow!(invalid.error))
    }
}

impl<'de> Deserialize<'de> for Watched {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let mut resource = Value::deserialize(deserializer)?;
        if let Some(metadata) = resource.get_mut("metadata").and_then(Value::as_object_mut) {
            metadata.remove("managedFields");
        }
        let ObjectMeta { name, namespace, uid, resource_version, .. } =
            ObjectMeta::deserialize(&resource["metadata"]).map_err(de::Error::custom)?;
        let metadata = ObjectMeta { name, namespace, uid, resource_version, ..Default::default() };
        Ok(Self { metadata, resource: Compressed::new(&resource) })
    }
}

/// Returns the configuration of a watch that selects all objects.
pub fn config() -> watcher::Config {
    watcher::Config::default().page_size(LIST_PAGE_SIZE)
}

/// A client that is limited to one namespace, or covers all namespaces.
#[derive(Clone)]
pub struct Scope {
    /// The Kubernetes client.
    pub client: Client,
    /// The namespace, or `None` for all.
    pub namespace: Option<String>,
}

impl Scope {
    /// Returns the API of the kind `K`.
    pub fn api<K: Resource<Scope = NamespaceResourceScope, DynamicType = ()>>(&self) -> Api<K> {
        match &self.namespace {
            Some(namespace) => Api::namespaced(self.client.clone(), namespace),
            None => Api::all(self.client.clone()),
        }
    }

    /// Returns an untyped API of `kind`.
    pub fn untyped<K>(&self, kind: &ApiResource) -> Api<K>
    where
        K: Resource<Scope = DynamicResourceScope, DynamicType = ApiResource>,
    {
        match &self.namespace {
            Some(namespace) => Api::namespaced_with(self.client.clone(), namespace, kind),
            None => Api::all_with(self.client.clone(), kind),
        }
    }
}

/// A kind of object whose changes trigger a reconcile, and where it names its `ZabCluster`.
pub enum Related {
    /// The name is in `spec.cluster`.
    BySpec(ApiResource),
    /// The name is in this label. Only the metadata is watched.
    ByLabel(ApiResource, &'static str),
}

/// The part in which the controllers differ.
pub trait Reconciler: Send + Sync {
    /// Returns the kinds to watch besides `ZabCluster`.
    fn related(&self) -> Vec<Related>;

    /// Notes that a related object has changed. `key` has its namespace, and the name with which it
    /// refers to its ensemble. Returns the key of that ensemble.
    fn on_change(&self, key: Key) -> Key;

    /// Reconciles an ensemble, and returns when to do so again.
    fn reconcile<'a>(&'a self, cluster: &'a Watched) -> BoxFuture<'a, Action>;

    /// Handles a change of an object whose `ZabCluster` does not exist.
    fn on_missing<'a>(&'a self, key: &'a Key) -> BoxFuture<'a, ()>;

    /// Reports a failed watch. The library restarts it.
    fn on_watch_error(&self, error: &watcher::Error);
}

/// Runs the controller of `reconciler` for the resources within `scope`, until `stopped`.
pub async fn run(
    scope: Scope,
    reconciler: Arc<dyn Reconciler>,
    stopped: impl Future<Output = ()> + Send + Sync + 'static,
) {
    let mut controller = Controller::new(scope.api::<Watched>(), config());
    for related in reconciler.related() {
        let reconciler = reconciler.clone();
        let trigger = move |namespace: Option<String>, name: &str| {
            let key = reconciler.on_change((namespace?, name.to_owned()));
            Some(ObjectRef::<Watched>::new(&key.1).within(&key.0))
        };
        controller = match related {
            Related::BySpec(kind) => {
                let trigger = move |object: DynamicObject| {
                    trigger(object.namespace(), object.data["spec"]["cluster"].as_str()?)
                };
                controller.watches_with(scope.untyped(&kind), kind, config(), trigger)
            }
            Related::ByLabel(kind, label) => {
                let trigger = move |object: PartialObjectMeta<DynamicObject>| {
                    trigger(object.namespace(), object.labels().get(label)?)
                };
                controller.watches_with(scope.untyped(&kind), kind, config().labels(label), trigger)
            }
        };
    }
    let shared = reconciler.clone();
    let reconcile = move |cluster: Arc<Watched>, _| {
        let reconciler = shared.clone();
        async move { Ok::<_, Infallible>(reconciler.reconcile(&cluster).await) }.boxed()
    };
    let mut results = controller
        .with_config(Config::default().concurrency(CONCURRENCY).debounce(DEBOUNCE))
        .graceful_shutdown_on(stopped)
        .run(reconcile, |_, never, _| match *never {}, Arc::new(()))
        .boxed();
    while let Some(result) = results.next().await {
        match result {
            Err(controller::Error::ObjectNotFound(gone)) => {
                reconciler.on_missing(&(gone.namespace.unwrap_or_default(), gone.name)).await;
            }
            Err(controller::Error::QueueError(error)) if !is_routine(&error) => {
                reconciler.on_watch_error(&error);
            }
            Ok(_) | Err(_) => {}
        }
    }
}

/// Whether the API server has ended a watch because its version is too old.
pub(crate) fn is_routine(error: &watcher::Error) -> bool {
    matches!(error, watcher::Error::WatchError(status) if status.code == 410)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn watched_resource_loses_only_its_managed_fields() {
        let metadata = json!({ "name": "x", "labels": { "a": "b" }, "managedFields": [{}] });
        let mut resource = json!({ "metadata": metadata, "spec": { "replicas": 5 } });
        let mut expected = ZabCluster::deserialize(&resource).unwrap();
        expected.metadata.managed_fields = None;
        let parsed = Watched::deserialize(&resource).unwrap().parse().unwrap();
        assert_eq!(json!(parsed), json!(expected));

        resource["spec"]["replicas"] = json!("five");
        let malformed = Watched::deserialize(&resource).unwrap();
        assert_eq!(malformed.name_any(), "x");
        assert!(malformed.parse().unwrap_err().to_string().contains("five"));
    }
}
