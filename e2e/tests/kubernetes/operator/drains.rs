//! A blue-green upgrade with local disks. All voters start on the blue node. The test labels the
//! other two nodes when the operator asks for them, as an autoscaler would add them.

use anyhow::{Result, ensure};
use e2e::commands::{Kubectl, run};
use e2e::kubernetes::fixture::{OperatorFixture, TIMEOUT};
use e2e::kubernetes::lab::{self, pods};
use e2e::wait::wait_for;
use serde_json::{Value, json};

use crate::common::{
    NAME, has_marker, spec, wait_for_reason, wait_for_status, with_operator, write_marker,
};

const BLUE: &str = "zone-a";
const LABEL: &str = "example.com/pool";
const HAND_MADE: &str = "hand-made";

/// The commands that cordon the blue node, and that undo this.
type Cordon = [&'static [&'static str]; 2];
const KUBECTL: Cordon = [&["cordon", BLUE], &["uncordon", BLUE]];
const KARPENTER: Cordon = [
    &["taint", "node", BLUE, "karpenter.sh/disrupted:NoSchedule"],
    &["taint", "node", BLUE, "karpenter.sh/disrupted-"],
];

mod whole_lab {
    use super::*;

    #[test]
    #[ignore = "cordons a node of the lab; run by `make test-long`"]
    fn voters_with_dynamic_volumes_wait_for_a_rollout_and_for_green_nodes() {
        upgrade("drain-dynamic", None, KUBECTL, |fixture| {
            let (kubectl, before) = (fixture.kubectl, pods(fixture.kubectl)?);
            let change = |nonce: &str| {
                let patch = json!({ "spec": { "rollout": { "restartNonce": nonce } } });
                kubectl.run(&["patch", "zab", NAME, "--type=merge", &format!("--patch={patch}")])
            };
            change("later")?;
            wait_for_status(kubectl, "NodeCordoned")?;
            change("")?;
            fixture.wait_until_done(NAME)?;
            let after = pods(kubectl)?;
            ensure!(before.iter().map(|it| &it.uid).eq(after.iter().map(|it| &it.uid)));
            Ok(())
        });
    }

    #[test]
    #[ignore = "cordons a node of the lab; run by `make test-long`"]
    fn voters_move_to_hand_made_volumes_after_karpenters_taint() {
        upgrade("drain-hand-made", Some(HAND_MADE), KARPENTER, |_| Ok(()));
    }

    #[test]
    #[ignore = "cordons a node of the lab; run by `make test-long`"]
    fn voters_move_under_a_full_quota() {
        upgrade("drain-quota", None, KUBECTL, |fixture| {
            let hard = "--hard=persistentvolumeclaims=3";
            fixture.kubectl.run(&["create", "quota", "full", hard]).map(drop)
        });
    }
}

/// Moves all voters off the blue node. `after_cordon` runs before the first one is drained.
fn upgrade(
    namespace: &str,
    class: Option<&str>,
    [cordon, uncordon]: Cordon,
    after_cordon: impl FnOnce(&OperatorFixture<'_>) -> Result<()>,
) {
    with_operator(namespace, |fixture| {
        let kubectl = fixture.kubectl;
        allow_reading_nodes(fixture, true)?;
        let moved = (|| {
            add_node(kubectl, BLUE, class.map_or(0, |_| 3))?;
            let fields = json!({
                "replaceLostVolumesAfterSeconds": 5, "replaceDrainedVolumes": true,
                "pods": { "nodeSelector": { LABEL: "yes" } },
                "storage": { "data": { "storageClassName": class } },
            });
            fixture.apply(NAME, &spec(3, fields))?;
            fixture.wait_until_done(NAME)?;
            write_marker(kubectl)?;
            kubectl.run(cordon)?;
            after_cordon(fixture)?;
            // The third voter needs a node of its own, because it would complete a majority.
            drain(fixture, 0, Some(("zone-b", class.map_or(0, |_| 2))))?;
            drain(fixture, 1, None)?;
            drain(fixture, 2, Some(("zone-c", class.map_or(0, |_| 1))))?;
            ensure!(pods(kubectl)?.iter().all(|pod| pod.node.as_deref() != Some(BLUE)));
            ensure!(has_marker(kubectl)?);
            wait_for(TIMEOUT, "the Jobs to be deleted", || {
                Ok(kubectl.run(&["get", "jobs", "--output=name"])?.is_empty().then_some(()))
            })
        })();
        // The node is not cordoned if the test has failed early.
        kubectl.run(uncordon).ok();
        kubectl.run(&["label", "nodes", "--all", &format!("{LABEL}-")])?;
        kubectl.run(&["delete", "pv,storageclass", "--selector", LABEL, "--wait=false"])?;
        allow_reading_nodes(fixture, false).and(moved)
    });
}

/// Drains one voter. If it needs a `green` node with some hand-made volumes, it must keep its disk
/// until then.
fn drain(fixture: &OperatorFixture<'_>, ordinal: u8, green: Option<(&str, u8)>) -> Result<()> {
    let (kubectl, pod) = (fixture.kubectl, format!("{NAME}-{ordinal}"));
    let claim = || -> Result<Value> {
        Ok(kubectl.get(&["pvc", &format!("data-{pod}")])?["metadata"]["uid"].take())
    };
    let before = claim()?;
    lab::delete_pods(kubectl, TIMEOUT, &[&pod])?;
    if let Some((node, volumes)) = green {
        wait_for(TIMEOUT, "a pod for which an autoscaler would add a node", || {
            let selector = "--selector=app.kubernetes.io/name=volume-probe";
            let probes = kubectl.get(&["pods", selector])?;
            let mut probes = probes["items"].as_array().into_iter().flatten();
            Ok(probes
                .any(|it| it["status"]["conditions"][0]["reason"] == "Unschedulable")
                .then_some(()))
        })?;
        let message = wait_for_reason(kubectl, "zab/example", "Ready", &["NodeDrained"])?;
        ensure!(claim()? == before, "{pod} has lost its disk: {message}");
        add_node(kubectl, node, volumes)?;
    }
    wait_for(TIMEOUT, "a new PVC", || Ok((claim()? != before).then_some(())))?;
    fixture.wait_until_done(NAME)
}

/// Lets the servers use `node`, which gets this number of hand-made `volumes`.
fn add_node(kubectl: &Kubectl, node: &str, volumes: u8) -> Result<()> {
    let metadata = |name: &str| json!({ "name": name, "labels": { LABEL: "yes" } });
    for number in 0..volumes {
        let name = format!("{HAND_MADE}-{node}-{number}");
        let path = format!("/run/lab/volumes/{name}");
        let create = format!("rm -rf {path} && mkdir -m 777 {path}");
        lab::lab_command(&["node", node, "--", "sh", "-c", &create])?;
        let own = json!({ "key": "kubernetes.io/hostname", "operator": "In", "values": [node] });
        let required = json!({ "nodeSelectorTerms": [{ "matchExpressions": [own] }] });
        let class = json!({
            "apiVersion": "storage.k8s.io/v1", "kind": "StorageClass",
            "metadata": metadata(HAND_MADE), "provisioner": "kubernetes.io/no-provisioner",
            "volumeBindingMode": "WaitForFirstConsumer",
        });
        let spec = json!({
            "storageClassName": HAND_MADE, "accessModes": ["ReadWriteOnce"],
            "capacity": { "storage": "10Gi" }, "hostPath": { "path": path },
            "nodeAffinity": { "required": required },
        });
        let volume = json!({
            "apiVersion": "v1", "kind": "PersistentVolume", "metadata": metadata(&name),
            "spec": spec,
        });
        let both = json!({ "apiVersion": "v1", "kind": "List", "items": [class, volume] });
        kubectl.apply(&both.to_string())?;
    }
    kubectl.run(&["label", "--overwrite", "node", node, &format!("{LABEL}=yes")]).map(drop)
}

pub(crate) fn allow_reading_nodes(fixture: &OperatorFixture<'_>, is_allowed: bool) -> Result<()> {
    let chart = e2e::repository().join("charts/zab-operator").display().to_string();
    let value = format!("--set=rbac.nodes={is_allowed}");
    let upgrade = ["upgrade", "operator", &chart, "--reuse-values", &value];
    run(TIMEOUT, "helm", &fixture.kubectl.targeted(&upgrade))?;
    // Without the permission, the operator asks again only after five minutes.
    fixture.operators.iter().for_each(|operator| operator.kill());
    Ok(())
}
