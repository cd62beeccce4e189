//! Records the Kubernetes objects that a release writes, for the planner's tests of releases.

use std::collections::BTreeMap;
use std::fs;

use anyhow::{Context as _, Result};
use e2e::commands::Kubectl;
use e2e::kubernetes::lab::{self, pods};
use e2e::wait::wait_for;
use serde_json::{Value, json};

use crate::release::{self, SINGLE, TIMEOUT, ZONED};

#[test]
#[ignore = "records fixtures; run by `make operator-fixtures RELEASE=commit`, once per release"]
fn record_the_objects_of_a_release() {
    let commit = std::env::var("RELEASE").unwrap();
    release::installed(&commit, || {
        let kubectl = &Kubectl::new(release::NAMESPACE);
        release::create_ensembles(kubectl)?;
        record(kubectl, ZONED, &commit, "zoned")?;
        record(kubectl, SINGLE, &commit, "single")?;
        let bad = json!({
            "image": { "tag": "missing", "pullPolicy": "Never" },
            "rollout": { "memberTimeoutSeconds": 10 },
        });
        release::patch(kubectl, &[ZONED], &bad)?;
        wait_for(TIMEOUT, "the rollout to halt", || {
            let phase = &kubectl.get(&["zab", ZONED])?["status"]["rollout"]["phase"];
            Ok((phase == "Halted").then_some(()))
        })?;
        record(kubectl, ZONED, &commit, "halted")
    })
    .unwrap();
}

/// Writes the `ZabCluster` `name`, its objects, and what its servers report.
fn record(kubectl: &Kubectl, name: &str, commit: &str, file: &str) -> Result<()> {
    let kinds = "configmaps,secrets,services,poddisruptionbudgets,statefulsets,pods,pvc";
    let mut objects = kubectl.get(&[kinds, &format!("--selector=zab.dev/ensemble={name}")])?;
    let objects = objects["items"].as_array_mut().context("kubectl returned no list")?;
    for secret in objects.iter_mut().filter(|object| object["kind"] == "Secret") {
        secret["data"] = Value::Null;
    }
    let mut metrics = BTreeMap::new();
    for pod in pods(kubectl)?.into_iter().filter(|pod| pod.is_ready && pod.name.starts_with(name)) {
        let exposition =
            lab::http_get(&pod.address.context("a ready pod has no address")?, "/metrics")?;
        let gauges =
            exposition.lines().filter(|line| line.starts_with("zab_") && !line.contains("_bucket"));
        metrics.insert(pod.name, gauges.collect::<Vec<_>>().join("\n"));
    }
    let cluster = kubectl.get(&["zab", name])?;
    let directory = e2e::repository().join("operator/planner/testdata/releases").join(commit);
    fs::create_dir_all(&directory)?;
    let fixture = json!({ "cluster": cluster, "objects": objects, "metrics": metrics });
    Ok(fs::write(directory.join(format!("{file}.json")), format!("{fixture:#}\n"))?)
}
