//! An ensemble is restored into another namespace while the original keeps running.

use std::process::Command;

use anyhow::{Context as _, Result, ensure};
use e2e::commands::Kubectl;
use e2e::kubernetes::fixture::OperatorFixture;
use e2e::kubernetes::lab::{http_get, pods};
use serde_json::{Value, json};

use crate::common::{
    NAME, create_znode, has_marker, in_zones, volume, with_operator, write_marker,
};

#[test]
fn restored_pvcs_come_up_in_another_namespace_under_a_new_ensemble_id() {
    restore_beside_the_original("restore-pvcs", &[]);
}

/// Backup tools restore the ConfigMaps and StatefulSets too, so the pods start with the member list
/// of the original.
#[test]
#[ignore = "takes minutes; run by `make test-long`"]
fn restored_namespace_comes_up_under_a_new_ensemble_id() {
    restore_beside_the_original("restore-all", &["configmaps", "secrets", "statefulsets"]);
}

/// Copies the volumes and the objects of `kinds` from one namespace to another.
fn restore_beside_the_original(name: &str, kinds: &[&str]) {
    with_operator(&format!("{name}-original"), |original| {
        original.apply(NAME, &in_zones(3))?;
        original.wait_until_done(NAME)?;
        write_marker(original.kubectl)?;
        let original_id = ensemble_id(original.kubectl)?;
        with_operator(&format!("{name}-copy"), |copy| {
            restore(original.kubectl, copy, kinds)?;
            ensure!(has_marker(copy.kubectl)?, "the copy lacks the original's znode");
            ensure!(ensemble_id(copy.kubectl)? != original_id, "the copy has the original's id");
            // A create fails if the other ensemble's write has arrived.
            create_znode(original.kubectl, "/after-the-restore")?;
            create_znode(copy.kubectl, "/after-the-restore")?;
            copy.apply(NAME, &in_zones(5))?;
            copy.wait_until_done(NAME)
        });
        ensure!(ensemble_id(original.kubectl)? == original_id, "the original's id changed");
        let status = &original.kubectl.get(&["zab", NAME])?["status"];
        ensure!(status["membership"]["epoch"] == 1 && status["readyReplicas"] == 3, "{status}");
        Ok(())
    });
}

fn restore(original: &Kubectl, copy: &OperatorFixture<'_>, kinds: &[&str]) -> Result<()> {
    for pod in pods(original)? {
        copy_volume(original, copy.kubectl, &pod.name)?;
    }
    for kind in kinds {
        let objects = original.get(&[kind, &format!("--selector=zab.dev/ensemble={NAME}")])?;
        for object in objects["items"].as_array().context("kubectl returned no list")? {
            copy.kubectl.apply(&as_restored(object).to_string())?;
        }
    }
    copy.apply(NAME, &in_zones(3))?;
    copy.wait_until_done(NAME)
}

/// `object` without the fields that a backup tool removes.
fn as_restored(object: &Value) -> Value {
    let mut restored = object.clone();
    let metadata = &object["metadata"];
    let annotations = metadata["annotations"].as_object().into_iter().flatten();
    let annotations: Value = annotations
        .filter(|(name, _)| name.starts_with("zab.dev/"))
        .map(|(name, value)| (name.clone(), value.clone()))
        .collect();
    restored["metadata"] = json!({ "name": metadata["name"], "labels": metadata["labels"], "annotations": annotations });
    if let Some(fields) = restored.as_object_mut() {
        fields.remove("status");
    }
    restored
}

/// Gives `copy` a PVC like that of `pod`, bound to a copy of its files on the same node.
fn copy_volume(original: &Kubectl, copy: &Kubectl, pod: &str) -> Result<()> {
    let mut claim = as_restored(&original.get(&["pvc", &format!("data-{pod}")])?);
    let source = claim["spec"]["volumeName"].as_str().context("the PVC is not bound")?.to_owned();
    let mut disk = as_restored(&original.get(&["pv", &source])?);
    let from = volume(original, pod)?;
    let to = format!("{}-copy", from.display());
    ensure!(
        Command::new("cp").arg("-a").arg(&from).arg(&to).status()?.success(),
        "failed to copy the volume to {to}"
    );
    let path = disk["spec"]["hostPath"]["path"].as_str().context("the PV has no hostPath")?;
    disk["spec"]["hostPath"]["path"] = json!(format!("{path}-copy"));
    disk["spec"]["claimRef"] =
        json!({ "namespace": copy.namespace(), "name": format!("data-{pod}") });
    disk["metadata"]["name"] = json!(format!("{source}-copy"));
    // The provisioner then deletes the copy with its PVC.
    let provisioned = original.get(&["pv", &source])?;
    disk["metadata"]["annotations"] = provisioned["metadata"]["annotations"].clone();
    claim["spec"]["volumeName"] = disk["metadata"]["name"].clone();
    copy.apply(&disk.to_string())?;
    copy.apply(&claim.to_string()).map(drop)
}

/// The ensemble id that all servers report.
fn ensemble_id(kubectl: &Kubectl) -> Result<Value> {
    e2e::wait::wait_for(
        e2e::kubernetes::fixture::TIMEOUT,
        "the servers to agree on an ensemble id",
        || {
            let mut ids = Vec::new();
            for pod in pods(kubectl)? {
                let status = http_get(&pod.address.context("the pod has no address")?, "/status")?;
                ids.push(serde_json::from_str::<Value>(&status)?["ensemble_id"].clone());
            }
            ids.dedup();
            Ok(ids.pop().filter(|id| id.is_string() && ids.is_empty()))
        },
    )
}
