//! Reads what could take the place of volumes that are about to be replaced.

use k8s_openapi::api::batch::v1::Job;
use k8s_openapi::api::core::v1::PersistentVolume;
use k8s_openapi::api::storage::v1::StorageClass;
use kube::api::ListParams;
use kube::{Api, Client, ResourceExt};
use planner::model::desired::Desired;
use planner::names::ENSEMBLE_LABEL;
use planner::observed::inventory::{Inventory, Spares, Volume};
use planner::observed::volume_supply::VolumeSupply;
use planner::plan::storage::node_probe;

use super::volume_probe;
use crate::kubernetes::api_server::{RequestError, with_timeout};

/// A cluster may have more PersistentVolumes than fit into the operator's memory at once.
const PAGE: u32 = 250;

/// Reads the spares for `inventory`, which must have its nodes.
pub async fn read(client: &Client, desired: &Desired, inventory: &Inventory) -> Spares {
    let groups = [&inventory.group, &inventory.pools.observers];
    let claims = groups.into_iter().flat_map(|it| it.volumes.iter().flatten()).map(|(_, it)| it);
    let drained = Vec::from_iter(claims.clone().filter(|claim| {
        let lost = inventory.nodes.lost.get(&claim.uid);
        desired.replaces_drained && lost.is_some_and(|node| !node.is_gone())
    }));
    let is_requested = claims.clone().any(|claim| desired.replace_volumes.contains(&claim.uid));
    let supply = match is_requested || !drained.is_empty() {
        false => None,
        true => match supply(client, &drained).await {
            Err(error) if error.has_code(&[403]) => None,
            read => Some(read.map_err(Into::into)),
        },
    };
    let names = match node_probe::may_exist(desired, inventory) {
        true => node_probe::names_to_read(desired, inventory, &jobs(client, desired).await),
        false => Vec::new(),
    };
    Spares { supply, probes: volume_probe::read(client, &desired.namespace, names).await }
}

/// Returns the names of the ensemble's Jobs. A failed read only delays their deletion.
async fn jobs(client: &Client, desired: &Desired) -> Vec<String> {
    let api: Api<Job> = Api::namespaced(client.clone(), &desired.namespace);
    let own = ListParams::default().labels(&format!("{ENSEMBLE_LABEL}={}", desired.name));
    let jobs = with_timeout(api.list_metadata(&own)).await;
    jobs.iter().flatten().map(ResourceExt::name_any).collect()
}

async fn supply(client: &Client, drained: &[&Volume]) -> Result<VolumeSupply, RequestError> {
    let classes: Api<StorageClass> = Api::all(client.clone());
    let mut supply =
        VolumeSupply::new(&with_timeout(classes.list(&ListParams::default())).await?.items);
    let has_provisioner = |claim: &&Volume| {
        claim.is_provisioned() && claim.storage_class.iter().any(|it| supply.provisions(it))
    };
    let mut page =
        (!drained.iter().all(has_provisioner)).then(|| ListParams::default().limit(PAGE));
    let volumes: Api<PersistentVolume> = Api::all(client.clone());
    while let Some(params) = page {
        let list = with_timeout(volumes.list(&params)).await?;
        let token = list.metadata.continue_.filter(|token| !token.is_empty());
        page = token.map(|token| params.continue_token(&token));
        supply.add(list.items);
    }
    Ok(supply)
}
