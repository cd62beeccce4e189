//! The storage class changes while a client writes.

use std::collections::BTreeMap;

use anyhow::{Result, ensure};
use e2e::commands::Kubectl;
use e2e::kubernetes::fixture::TIMEOUT;
use e2e::wait::wait_for;
use serde_json::{Value, json};

use crate::common::{NAME, has_marker, spec, under_load, with_operator, write_marker};

/// A second class of the lab's provisioner.
const CLASS: &str = "test-storage-second";

/// Returns the class and the phase of each PVC.
fn claims(kubectl: &Kubectl) -> Result<BTreeMap<String, (Value, Value)>> {
    let list = kubectl.get(&["pvc"])?;
    let claim = |it: &Value| {
        let state = (it["spec"]["storageClassName"].clone(), it["status"]["phase"].clone());
        (it["metadata"]["name"].to_string(), state)
    };
    Ok(list["items"].as_array().into_iter().flatten().map(claim).collect())
}

fn count(kubectl: &Kubectl, class: &str, phase: &str) -> Result<usize> {
    Ok(claims(kubectl)?.values().filter(|it| it.0 == class && it.1 == phase).count())
}

#[test]
#[ignore = "takes minutes; run by `make test-long`"]
fn storage_class_change_halts_reverts_and_completes_without_losing_writes() {
    with_operator("storage", |fixture| {
        let kubectl = fixture.kubectl;
        let class = json!({
            "apiVersion": "storage.k8s.io/v1", "kind": "StorageClass",
            "metadata": { "name": CLASS },
            "provisioner": "rancher.io/local-path", "volumeBindingMode": "WaitForFirstConsumer",
        });
        kubectl.apply(&class.to_string())?;
        let apply = |class: Option<&str>| {
            let storage = json!({ "data": { "storageClassName": class }, "log": {} });
            fixture.apply(NAME, &spec(3, json!({ "storage": storage })))
        };
        apply(None)?;
        fixture.wait_until_done(NAME)?;
        let pool = json!({
            "apiVersion": "zab.dev/v1", "kind": "ZabObserverPool",
            "metadata": { "name": "reads" }, "spec": { "cluster": NAME },
        });
        kubectl.apply(&pool.to_string())?;
        let wait_for_pool = || {
            let wait = ["wait", "zabop/reads", "--for=condition=Ready", "--timeout=9m"];
            kubectl.run_for(TIMEOUT, &wait).map(drop)
        };
        wait_for_pool()?;
        write_marker(kubectl)?;
        under_load(kubectl, "/storage", || {
            apply(Some("missing"))?;
            wait_for(TIMEOUT, "the status to name the missing class", || {
                let plan = kubectl.get(&["zab", NAME])?["status"]["plan"].to_string();
                Ok(plan.contains("storage class missing").then_some(()))
            })?;
            ensure!(count(kubectl, "missing", "Pending")? == 1, "{:?}", claims(kubectl)?);
            apply(None)?;
            fixture.wait_until_done(NAME)?;
            ensure!(count(kubectl, "local-path", "Bound")? == 8, "{:?}", claims(kubectl)?);

            apply(Some(CLASS))?;
            fixture.wait_until_done(NAME)?;
            wait_for(TIMEOUT, "the observer to move too", || {
                Ok((count(kubectl, CLASS, "Bound")? == 4).then_some(()))
            })?;
            wait_for_pool()
        })?;
        ensure!(has_marker(kubectl)?, "the marker znode was lost");
        kubectl.run(&["delete", "storageclass", CLASS]).map(drop)
    });
}
