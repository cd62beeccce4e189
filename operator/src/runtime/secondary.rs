//! What the controllers of users and of backups share. They act only on ensembles that the
//! controller of ensembles has claimed.

use std::collections::HashMap;
use std::sync::{Mutex, MutexGuard};
use std::time::{Duration, Instant};

use futures::future::BoxFuture;
use kube::Client;
use kube::runtime::controller::Action;
use planner::crd::ZabCluster;

use crate::events::EventRecorder;
use crate::kubernetes::deletion_policy::DeletionPolicy;
use crate::lease::Guard;
use crate::runtime::inventory_cache::Key;
use crate::runtime::reconcile_limiter::ReconcileLimiter;
use crate::runtime::watches::Watched;
use crate::runtime::write_window::WriteWindow;

/// The dependencies of a controller, and its memory `M` of each ensemble.
pub struct Context<M> {
    pub(crate) operator: String,
    pub(crate) guard: Guard,
    pub(crate) recorder: EventRecorder,
    pub(crate) deletion_policy: DeletionPolicy,
    /// Whether the operator watches all namespaces.
    pub watches_all: bool,
    limiter: ReconcileLimiter,
    memories: Mutex<HashMap<Key, M>>,
}

impl<M: Default> Context<M> {
    /// Creates the context of the operator with the name `operator` in `status.operator`.
    pub fn new(operator: String, guard: Guard, recorder: EventRecorder) -> Self {
        let (deletion_policy, limiter, memories) = Default::default();
        Self { operator, guard, recorder, deletion_policy, watches_all: false, limiter, memories }
    }

    pub(crate) fn client(&self) -> &Client {
        &self.recorder.client
    }

    /// Returns the window for an observation that begins now.
    pub(crate) fn window(&self) -> WriteWindow<'_> {
        WriteWindow { guard: &self.guard, observed_at: Instant::now() }
    }

    pub(crate) fn memories(&self) -> MutexGuard<'_, HashMap<Key, M>> {
        self.memories.lock().expect("the mutex is not poisoned")
    }

    pub(crate) fn update<T>(&self, key: &Key, change: impl FnOnce(&mut M) -> T) -> T {
        change(self.memories().entry(key.clone()).or_default())
    }

    /// Runs `reconcile` within the limit on concurrent reconciles, and requeues after its delay.
    pub(crate) async fn run(
        &self,
        cluster: &Watched,
        reconcile: impl for<'a> FnOnce(&'a Self, &'a ZabCluster) -> BoxFuture<'a, Option<Duration>>,
    ) -> Action {
        // The controller of ensembles reports a resource that cannot be parsed.
        let parse_and_reconcile = || async { reconcile(self, &cluster.parse().ok()?).await };
        let delay = self.limiter.run(parse_and_reconcile).await;
        delay.map_or_else(Action::await_change, Action::requeue)
    }
}

/// Whether `operator` has claimed `cluster`, and the resource is not being deleted.
pub(crate) fn manages(operator: &str, cluster: &ZabCluster) -> bool {
    let claimed_by = cluster.status.as_ref().and_then(|status| status.operator.as_deref());
    claimed_by == Some(operator) && cluster.metadata.deletion_timestamp.is_none()
}
