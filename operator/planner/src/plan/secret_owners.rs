//! Keeps an ensemble's password and CA for as long as its volumes.
//!
//! Kubernetes deletes an object when all its owners are gone. The voters' PVCs outlive the
//! `ZabCluster`, so they are further owners of its Secrets. A `ZabCluster` that is created on those
//! volumes adopts the Secrets, and its applications can connect as before.

use serde_json::{Value, json};

use crate::crd::spec::Mode;
use crate::model::desired::Desired;
use crate::objects;
use crate::observed::inventory::{Inventory, Kind, ObjectKey};
use crate::plan::step::{Purpose, Step};

/// Returns the steps that add missing PVCs to the owners of the Secrets. No other step depends on
/// them. The garbage collector removes the references to deleted PVCs.
pub fn plan(desired: &Desired, inventory: &Inventory) -> Vec<Step> {
    if desired.mode == Mode::Paused {
        return Vec::new();
    }
    let objects = inventory.group.objects.iter().flatten();
    let passwords = objects.filter(|(key, _)| key.kind == Kind::Secret).map(|(_, live)| &**live);
    let certificates = inventory.certificates.iter().flatten();
    let certificates = certificates.flat_map(|it| [&it.mounted, &it.source]).flatten();
    // A Secret of the user or of cert-manager is not deleted with the `ZabCluster`.
    let is_own =
        |live: &&Value| objects::controller(live).is_some_and(|owner| owner["uid"] == desired.uid);
    let secrets = passwords.chain(certificates.map(|it| &it.object)).filter(is_own);
    secrets.filter_map(|live| add_volumes(live, inventory)).collect()
}

fn add_volumes(secret: &Value, inventory: &Inventory) -> Option<Step> {
    let metadata = &secret["metadata"];
    let owners = metadata["ownerReferences"].as_array()?;
    let volumes = inventory.group.volumes.iter().flatten();
    let missing: Vec<Value> = volumes
        .filter(|(_, volume)| {
            !volume.terminating && owners.iter().all(|owner| owner["uid"] != volume.uid)
        })
        .map(|(name, volume)| {
            let kind = "PersistentVolumeClaim";
            json!({ "apiVersion": "v1", "kind": kind, "name": name, "uid": volume.uid })
        })
        .collect();
    let key = ObjectKey { kind: Kind::Secret, name: metadata["name"].as_str()?.to_owned() };
    // The API server merges the owners by UID, so the patch needs no `resourceVersion`.
    let patch = json!({ "metadata": { "uid": metadata["uid"], "ownerReferences": missing } });
    (!missing.is_empty()).then_some(Step::Patch {
        key,
        patch,
        purpose: Purpose::Other("add the PVCs as owners of"),
    })
}
