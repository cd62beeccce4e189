//! What a restore from a stopped server's volumes adds to that of a backup: when the source has
//! stopped, in which zones its volumes are, and how the Job reads them.

use std::collections::BTreeSet;

use serde_json::{Value, json};

use crate::crd::spec::FromVolume;
use crate::model::desired::Desired;
use crate::model::ensemble::PodSlot;
use crate::names;
use crate::objects::backup_pods::{self, StoreAccess};
use crate::objects::security_context::USER_ID;
use crate::observed::inventory::Inventory;
use crate::observed::inventory::from_volume::SourceServer;

/// The names of the source's volumes in the Job's pod. Each is mounted under its name.
pub(super) const VOLUMES: [&str; 2] = ["source", "source-log"];

/// Whether the source's volumes may be usable in the zone of `slot`.
pub(super) fn reaches(desired: &Desired, inventory: &Inventory, slot: &PodSlot) -> bool {
    let zones = &inventory.nodes.source_zones;
    let values = &desired.servers.placement.values;
    let value = slot.zone.as_ref().and_then(|zone| values.get(zone));
    zones.is_empty() || value.is_none_or(|value| zones.contains(value))
}

/// Returns why the restore cannot succeed. The user learns that while the source still runs.
pub(super) fn problem(
    desired: &Desired,
    inventory: &Inventory,
    source: &FromVolume,
    observed: &SourceServer,
    slots: &[PodSlot],
) -> Option<String> {
    let is_own_pod = |pod: &str| slots.iter().any(|slot| slot.pod == pod);
    // Other messages would tell the user to delete the source's PVC.
    let is_own_claim = |claim: &String| {
        inventory.group.volumes.as_ref().is_ok_and(|volumes| volumes.contains_key(claim))
            || names::pod(claim).is_some_and(is_own_pod)
    };
    if source.claims().any(is_own_claim) || is_own_pod(&format!("{}-0", source.stateful_set)) {
        return Some(format!(
            "ZabCluster {} would use the names of the source's StatefulSet or PVCs. Create it \
             again under another name",
            desired.name
        ));
    }
    if let Some(claim) = &observed.missing_claim {
        return Some(format!(
            "PVC {claim} does not exist in the namespace {}, or is being deleted",
            desired.namespace
        ));
    }
    let zones = Vec::from_iter(inventory.nodes.source_zones.iter().map(String::as_str));
    (!slots.iter().any(|slot| reaches(desired, inventory, slot))).then(|| {
        format!(
            "the volume is in the zone {}, which gets no voter. Name that zone in spec.zones. It \
             can be replaced after the restore",
            zones.join(" or ")
        )
    })
}

/// Returns what the restore waits for, unless the source has stopped. A missing pod is no proof,
/// because a StatefulSet with replicas creates it again.
pub(super) fn wait_message(source: &FromVolume, observed: &SourceServer) -> Option<String> {
    let start = "The restore waits until the source has stopped";
    let Some(set) = observed.set.as_ref().filter(|set| set.replicas > 0) else {
        let pods = observed.pods.join(", ");
        return (!pods.is_empty()).then(|| format!("{start}: these pods use its PVCs: {pods}."));
    };
    let mut message = format!("{start}: StatefulSet {} is not scaled to 0.", source.stateful_set);
    if set.deletes_claims {
        message += " Scaling it would delete its data, so first set its \
                    persistentVolumeClaimRetentionPolicy.whenScaled to Retain.";
    }
    if set.replicas > 1 && source.accept_ensemble_member != Some(true) {
        message += " It has several replicas, and the restore refuses the files of one member of \
                    an ensemble. Use spec.bootstrap.fromZooKeeper instead.";
    }
    Some(message)
}

/// Returns the source's volumes. With `readOnly` only on the mount, the kubelet would still apply
/// the pod's `fsGroup` to the files.
pub(super) fn access(source: &FromVolume) -> StoreAccess {
    let mut access = StoreAccess::default();
    for (name, claim) in VOLUMES.into_iter().zip(source.claims()) {
        let volume = json!({ "persistentVolumeClaim": { "claimName": claim, "readOnly": true } });
        access.add_volume(name, volume, backup_pods::Access::ReadOnly);
    }
    access
}

/// Returns the arguments of `zab restore` that select the source.
pub(super) fn options(source: &FromVolume) -> Vec<String> {
    let [data, log] = VOLUMES;
    let flag = |field: Option<bool>, flag: &str| (field == Some(true)).then(|| flag.to_owned());
    let optional = [
        source.claims().nth(1).map(|_| format!("--source-log-volume=/{log}")),
        source.path.as_ref().map(|path| format!("--source-path={path}")),
        source.log_path.as_ref().map(|path| format!("--source-log-path={path}")),
        flag(source.accept_ensemble_member, "--accept-ensemble-member"),
        flag(source.ignore_digest, "--ignore-digest"),
    ];
    let required = [format!("/{data}"), "--from-files".to_owned()];
    required.into_iter().chain(optional.into_iter().flatten()).collect()
}

/// Makes the pod `spec` run with the source's user and SELinux label, which alone may be able to
/// read the files. The voter then reaches the restored files through its group.
pub(super) fn run_as_source(spec: &mut Value, source: &FromVolume, observed: &SourceServer) {
    if let Some(label) = &source.se_linux_options {
        spec["securityContext"]["seLinuxOptions"] = json!(label);
        if let Some(context) = spec["containers"][0]["securityContext"].as_object_mut() {
            context.remove("seLinuxOptions");
        }
    }
    let set = observed.set.clone().unwrap_or_default();
    // Admission policies refuse root's user and group, and root's files are usually readable.
    let own = spec["securityContext"]["supplementalGroups"].as_array().into_iter().flatten();
    let groups = set.groups.into_iter().filter(|group| *group != 0);
    let groups = BTreeSet::from_iter(own.filter_map(Value::as_i64).chain(groups));
    if !groups.is_empty() {
        spec["securityContext"]["supplementalGroups"] = json!(groups);
    }
    let Some(user) = source.run_as_user.or(set.user.filter(|user| *user != 0)) else { return };
    let has_group = !spec["securityContext"]["runAsGroup"].is_null();
    let container = &mut spec["containers"][0];
    backup_pods::push(&mut container["args"], json!("--group-writable"));
    let context = &mut container["securityContext"];
    context["runAsUser"] = json!(user);
    context["runAsNonRoot"] = json!(user != 0);
    if !has_group && context["runAsGroup"].is_null() {
        context["runAsGroup"] = json!(USER_ID);
    }
}
