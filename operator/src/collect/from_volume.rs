//! Reads the StatefulSet, the PVCs and the pods of the server that a restore copies.

use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::{PersistentVolume, PersistentVolumeClaim, Pod};
use kube::api::ListParams;
use kube::{Api, Client, ResourceExt};
use planner::crd::spec::FromVolume;
use planner::observed::inventory::from_volume::{SourceServer, SourceSet, uses_source};
use planner::observed::nodes::LocalNode;

use crate::kubernetes::api_server::{RequestError, with_timeout};

pub(super) async fn read(
    client: &Client,
    namespace: &str,
    source: &FromVolume,
) -> Result<SourceServer, RequestError> {
    let mut observed = SourceServer::default();
    let claims: Api<PersistentVolumeClaim> = Api::namespaced(client.clone(), namespace);
    for name in source.claims() {
        let claim = with_timeout(claims.get_opt(name)).await?;
        let Some(claim) = claim.filter(|it| it.metadata.deletion_timestamp.is_none()) else {
            observed.missing_claim = Some(name.clone());
            continue;
        };
        observed.claim_uids.extend(claim.uid());
        let Some(volume) = claim.spec.and_then(|spec| spec.volume_name) else { continue };
        let volumes: Api<PersistentVolume> = Api::all(client.clone());
        let volume = match with_timeout(volumes.get_opt(&volume)).await {
            // The permission is optional. Without it, the restore tries one zone after the other.
            Err(error) if error.has_code(&[403]) => None,
            read => read?,
        };
        observed.may_be_local |= volume.as_ref().is_none_or(|it| LocalNode::of(it).is_some());
        observed.affinities.extend(volume.and_then(|it| it.spec?.node_affinity?.required));
    }
    let sets: Api<StatefulSet> = Api::namespaced(client.clone(), namespace);
    let set = with_timeout(sets.get_opt(&source.stateful_set)).await?;
    observed.set = set.map(|set| SourceSet::new(&set, source));
    // No label selects the pods of a PVC, and the source may run for days.
    if !observed.has_replicas() {
        let pods: Api<Pod> = Api::namespaced(client.clone(), namespace);
        let pods = with_timeout(pods.list(&ListParams::default())).await?;
        observed.pods =
            pods.iter().filter(|it| uses_source(it, source)).map(Pod::name_any).collect();
    }
    Ok(observed)
}
