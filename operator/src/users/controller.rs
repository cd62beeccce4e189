//! The controller of users.

use futures::FutureExt;
use futures::future::BoxFuture;
use kube::ResourceExt;
use kube::api::ApiResource;
use kube::runtime::controller::Action;
use kube::runtime::watcher;
use planner::crd::ZabUser;
use tracing::{Instrument, info_span, warn};

use super::reconcile::{Context, reconcile, report_missing_ensemble};
use crate::runtime::inventory_cache::Key;
use crate::runtime::watches::{Reconciler, Related, Watched};

impl Reconciler for Context {
    fn related(&self) -> Vec<Related> {
        vec![Related::BySpec(ApiResource::erase::<ZabUser>(&()))]
    }

    fn on_change(&self, key: Key) -> Key {
        self.note_change(&key)
    }

    fn reconcile<'a>(&'a self, cluster: &'a Watched) -> BoxFuture<'a, Action> {
        let span = info_span!("users", namespace = cluster.namespace(), name = cluster.name_any());
        self.run(cluster, |context, cluster| reconcile(context, cluster).boxed())
            .instrument(span)
            .boxed()
    }

    fn on_missing<'a>(&'a self, key: &'a Key) -> BoxFuture<'a, ()> {
        report_missing_ensemble(self, key).boxed()
    }

    fn on_watch_error(&self, error: &watcher::Error) {
        warn!(
            %error,
            "a watch for users failed; check the ZabUser CRD and the operator's RBAC rules"
        );
    }
}
