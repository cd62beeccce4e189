//! The controller of backups.

use futures::FutureExt;
use futures::future::BoxFuture;
use k8s_openapi::api::apps::v1::Deployment;
use k8s_openapi::api::batch::v1::Job;
use kube::ResourceExt;
use kube::api::ApiResource;
use kube::runtime::controller::Action;
use kube::runtime::watcher;
use planner::crd::{ZabBackup, ZabBackupSchedule};
use planner::objects::backup_pods::BACKUP_LABEL;
use tracing::{Instrument, info_span, warn};

use super::reconcile::{Context, reconcile, reconcile_key};
use crate::runtime::inventory_cache::Key;
use crate::runtime::watches::{Reconciler, Related, Watched};

impl Reconciler for Context {
    fn related(&self) -> Vec<Related> {
        vec![
            Related::BySpec(ApiResource::erase::<ZabBackup>(&())),
            Related::BySpec(ApiResource::erase::<ZabBackupSchedule>(&())),
            Related::ByLabel(ApiResource::erase::<Deployment>(&()), BACKUP_LABEL),
            Related::ByLabel(ApiResource::erase::<Job>(&()), BACKUP_LABEL),
        ]
    }

    /// Creates the ensemble's memory, which marks it as one that has objects for backups.
    fn on_change(&self, key: Key) -> Key {
        self.update(&key, |_| ());
        key
    }

    fn reconcile<'a>(&'a self, cluster: &'a Watched) -> BoxFuture<'a, Action> {
        let (namespace, name) = (cluster.namespace(), cluster.name_any());
        self.run(cluster, |context, cluster| reconcile(context, cluster).boxed())
            .instrument(info_span!("backups", namespace, name))
            .boxed()
    }

    /// Lets backups and schedules report that their ensemble is missing.
    fn on_missing<'a>(&'a self, key: &'a Key) -> BoxFuture<'a, ()> {
        reconcile_key(self, key).map(drop).boxed()
    }

    fn on_watch_error(&self, error: &watcher::Error) {
        warn!(
            %error,
            "a watch for backups failed; check the CRDs of ZabBackup and ZabBackupSchedule, and \
             the operator's RBAC rules"
        );
    }
}
