//! Watches the nodes, and finds those that are gone or drained.
//!
//! The permission is optional, so a failure here never fails a reconcile. The watch serves only the
//! zones. Whether a node is gone decides about data, so that is always read from the API server.

use std::collections::BTreeMap;
use std::time::Duration;

use futures::StreamExt as _;
use k8s_openapi::api::core::v1::{self as core, PersistentVolume};
use kube::api::ListParams;
use kube::runtime::{WatchStreamExt as _, watcher};
use kube::{Api, Client, ResourceExt as _};
use planner::model::desired::Desired;
use planner::names;
use planner::observed::inventory::Inventory;
use planner::observed::nodes::{LocalNode, LostNode, Node, Nodes, Unread};
use planner::plan::auto_zones;
use tokio::sync::watch;
use tracing::{info, warn};

use crate::api_server::{REQUEST_TIMEOUT, RequestError, with_timeout};
use crate::inventory_cache::InventoryCache;
use crate::watches;

/// How often an operator without the permission tries again. Each attempt is in the audit log.
const FORBIDDEN_RETRY: Duration = Duration::from_mins(5);

type Listing = BTreeMap<String, Node>;

/// The watched nodes. There is no value until the first list has ended.
#[derive(Default)]
pub struct WatchedNodes(watch::Sender<Option<Result<Listing, Unread>>>);

impl From<Listing> for WatchedNodes {
    fn from(listing: Listing) -> Self {
        Self(watch::Sender::new(Some(Ok(listing))))
    }
}

impl WatchedNodes {
    /// Keeps the nodes up to date. It never returns.
    pub async fn watch(&self, client: &Client, cache: &InventoryCache) {
        let api = Api::<core::Node>::all(client.clone());
        let mut events = watcher(api, watches::config()).default_backoff().boxed();
        let mut listing = Listing::new();
        let replace = |known| {
            self.0.send_replace(Some(known));
            cache.invalidate_all();
        };
        while let Some(event) = events.next().await {
            match event {
                Ok(watcher::Event::Init) => listing.clear(),
                Ok(watcher::Event::InitApply(node)) => listing.extend([reduced(node)]),
                Ok(watcher::Event::InitDone) => replace(Ok(std::mem::take(&mut listing))),
                Ok(watcher::Event::Apply(node)) => self.update(|all| all.extend([reduced(node)])),
                Ok(watcher::Event::Delete(node)) => {
                    self.update(|all| drop(all.remove(&node.name_any())));
                }
                Err(watcher::Error::InitialListFailed(kube::Error::Api(status)))
                    if status.code == 403 =>
                {
                    if !self.is_forbidden() {
                        info!("the operator has no permission to read nodes, which is optional");
                        replace(Err(Unread::Forbidden));
                    }
                    tokio::time::sleep(FORBIDDEN_RETRY).await;
                }
                Err(error) if self.0.borrow().is_none() => {
                    warn!(%error, "failed to list the nodes");
                    replace(Err(Unread::Failed(error.to_string())));
                }
                // The library restarts a failed watch.
                Err(_) => {}
            }
        }
    }

    /// Waits briefly for the first list, so that a new process does not change each status twice.
    pub async fn listed(&self) {
        let mut known = self.0.subscribe();
        let listed = async { known.wait_for(Option::is_some).await.is_ok() };
        let _ = tokio::time::timeout(REQUEST_TIMEOUT, listed).await;
    }

    fn update(&self, change: impl FnOnce(&mut Listing)) {
        self.0.send_modify(|known| {
            if let Some(Ok(all)) = known {
                change(all);
            }
        });
    }

    fn is_forbidden(&self) -> bool {
        matches!(*self.0.borrow(), Some(Err(Unread::Forbidden)))
    }

    /// Returns the facts about nodes that concern the ensemble in `inventory`.
    pub async fn read(&self, client: &Client, desired: &Desired, inventory: &Inventory) -> Nodes {
        let unread = |cause| Nodes { unread: Some(cause), ..Nodes::default() };
        let mut nodes = match &*self.0.borrow() {
            Some(Ok(all)) => auto_zones::observe(desired, inventory, all),
            Some(Err(cause)) => unread(cause.clone()),
            None => unread(Unread::Failed("the first list is not complete yet".to_owned())),
        };
        if nodes.unread == Some(Unread::Forbidden) {
            return nodes;
        }
        for (uid, volume) in volumes_without_node(inventory) {
            nodes.is_polled = true;
            match lost_node(client, &volume).await {
                Ok(lost) => nodes.lost.extend(lost.map(|node| (uid, node))),
                Err(error) => {
                    let failed = Unread::Failed(error.message());
                    let is_forbidden = error.has_code(&[403]);
                    nodes.unread = Some(if is_forbidden { Unread::Forbidden } else { failed });
                    break;
                }
            }
        }
        nodes
    }
}

fn reduced(node: core::Node) -> (String, Node) {
    let name = node.name_any();
    let taints = node.spec.and_then(|spec| spec.taints).unwrap_or_default();
    (name, Node::new(&node.metadata.labels.unwrap_or_default(), taints))
}

/// Returns the UID and the PersistentVolume of each bound PVC whose pod has no node.
fn volumes_without_node(inventory: &Inventory) -> Vec<(String, String)> {
    let of_groups = [&inventory.group, &inventory.pools.observers].into_iter().flat_map(|group| {
        group.volumes.iter().flatten().filter_map(move |(name, claim)| {
            let pod = group.pods.as_ref().ok()?.get(names::pod(name)?)?;
            let volume = claim.volume_name.clone().filter(|_| pod.node.is_none())?;
            Some((claim.uid.clone(), volume))
        })
    });
    of_groups.collect()
}

/// Returns the node to which the PersistentVolume `name` is bound, if it is gone or drained.
async fn lost_node(client: &Client, name: &str) -> Result<Option<LostNode>, RequestError> {
    let volume = with_timeout(Api::<PersistentVolume>::all(client.clone()).get_opt(name)).await?;
    let Some(LocalNode { label, name }) = volume.as_ref().and_then(LocalNode::of) else {
        return Ok(None);
    };
    // A node that has registered again lacks the label of a storage driver for a while.
    let by_name = ListParams::default().fields(&format!("metadata.name={name}"));
    let by_label = label.map(|label| ListParams::default().labels(&format!("{label}={name}")));
    let mut matching = Vec::new();
    for selector in by_label.into_iter().chain([by_name]) {
        let nodes = with_timeout(Api::<core::Node>::all(client.clone()).list(&selector)).await?;
        matching.extend(nodes.into_iter().map(|node| reduced(node).1));
    }
    Ok(LostNode::of(name, &matching))
}
