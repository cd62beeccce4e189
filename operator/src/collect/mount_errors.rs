//! Reads why the kubelet cannot mount the volumes of a server's pod.

use futures::future::join_all;
use k8s_openapi::api::core::v1::{ConfigMap, Event, Secret};
use kube::api::ListParams;
use kube::{Api, Client};
use planner::observed::inventory::start_errors::{FAILED_MOUNT, not_found};
use planner::observed::inventory::{Kind, ObjectKey, Pod};

use crate::kubernetes::api_server::with_timeout;

/// Adds the errors in its events to `pod`. If they cannot be read, the pod only seems slow.
pub(super) async fn add(client: &Client, namespace: &str, pod: &mut Pod) {
    let api: Api<Event> = Api::namespaced(client.clone(), namespace);
    let fields = format!("involvedObject.uid={},reason={FAILED_MOUNT}", pod.uid);
    let events = with_timeout(api.list(&ListParams::default().fields(&fields))).await;
    let mut events = events.map(|it| it.items).unwrap_or_default();
    events.sort_by_key(|event| event.last_timestamp.clone());
    for message in events.into_iter().filter_map(|event| event.message) {
        // An event remains after its object has been created.
        let reads = not_found(&message).into_iter().map(|key| exists(client, namespace, key));
        if !join_all(reads).await.contains(&true) {
            pod.add_start_error(FAILED_MOUNT, &message);
        }
    }
}

/// Whether the object is known to exist. `rbac.secretNames` may forbid the read.
async fn exists(client: &Client, namespace: &str, ObjectKey { kind, name }: ObjectKey) -> bool {
    let client = client.clone();
    match kind {
        Kind::Secret => {
            with_timeout(Api::<Secret>::namespaced(client, namespace).get(&name)).await.is_ok()
        }
        _ => with_timeout(Api::<ConfigMap>::namespaced(client, namespace).get(&name)).await.is_ok(),
    }
}
