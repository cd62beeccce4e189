//! A rollout waits for `spec.rollout.windows`, unless the user skips them.

use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use e2e::commands::Kubectl;
use e2e::kubernetes::fixture::TIMEOUT;
use e2e::kubernetes::lab::pods;
use e2e::wait::wait_for;
use serde_json::{Value, json};

use crate::common::{NAME, spec, wait_for_status, window_in, with_operator};
use crate::plugin::Plugin;

/// Returns the times at which the pods were created.
fn created(kubectl: &Kubectl) -> Result<Vec<String>> {
    let time = |name: &str| {
        kubectl.run(&["get", "pod", name, "--output=jsonpath={.metadata.creationTimestamp}"])
    };
    pods(kubectl)?.iter().map(|pod| time(&pod.name)).collect()
}

#[test]
fn rollout_waits_for_its_window_unless_the_user_restarts_now() {
    with_operator("windows", |fixture| {
        let (kubectl, plugin) = (fixture.kubectl, Plugin::install(fixture.kubectl)?);
        let apply = |windows: Value, limit: u32| {
            let rollout = json!({ "minReadySeconds": 0, "windows": windows });
            let config = json!({ "maxClientCnxns": limit });
            fixture.apply(NAME, &spec(3, json!({ "rollout": rollout, "config": config })))
        };
        let later = window_in(600)?;
        apply(later.clone(), 100)?;
        wait_for_status(kubectl, "Ready")?;
        let first = created(kubectl)?;
        ensure!(plugin.json(0, "restart --yes")?["completed"] == false);
        kubectl.run(&["wait", &format!("zab/{NAME}"), "--for=condition=Ready"])?;
        let zab = kubectl.get(&["zab", NAME])?;
        let time = zab["status"]["nextWindowTime"].as_str().context("no window is named")?;
        let table = kubectl.run(&["get", "zab"])?;
        ensure!(table.contains("WaitingForWindow") && table.contains(time), "{table}");
        ensure!(created(kubectl)? == first, "a server restarted outside the window");

        ensure!(plugin.json(0, "restart --now --yes")?["completed"] == true);
        ensure!(created(kubectl)?.iter().zip(&first).all(|(new, old)| new > old));
        wait_for(TIMEOUT, "the end of the skip", || {
            let used = &kubectl.get(&["zab", NAME])?["status"]["rollout"]["skipWindowNonce"];
            Ok(used.is_string().then_some(()))
        })?;
        apply(later, 200)?;
        wait_for_status(kubectl, "WaitingForWindow")?;

        let soon = window_in(1)?;
        apply(soon.clone(), 200)?;
        wait_for_status(kubectl, "Ready")?;
        let mut fields = soon[0]["schedule"].as_str().unwrap_or_default().split(' ');
        let (minute, hour) = fields.next().zip(fields.next()).context("no schedule")?;
        let opening = format!("{hour}:{minute}");
        // The second test is for a window that opens just before midnight.
        let is_in_window = |it: &String| it[11..] >= *opening || opening.starts_with("23:5");
        let times = created(kubectl)?;
        ensure!(times.iter().all(is_in_window), "{times:?} are not all after {opening}");
        Ok(())
    });
}

/// The operator learns of the missing ConfigMap from the words of a real kubelet.
#[test]
#[ignore = "takes minutes; run by `make test-long`"]
fn deleted_voter_gets_the_pending_revision_if_its_config_map_was_pruned() {
    with_operator("pruned", |fixture| {
        let (kubectl, windows) = (fixture.kubectl, window_in(600)?);
        let mount = |name: &str| {
            kubectl.run(&["create", "configmap", name])?;
            let mounts = json!([{ "name": "extra", "mountPath": "/extra" }]);
            let template = json!({ "spec": {
                "volumes": [{ "name": "extra", "configMap": { "name": name } }],
                "containers": [{ "name": "server", "volumeMounts": mounts }],
            }});
            let rollout = json!({ "minReadySeconds": 0, "windows": windows });
            let fields = json!({ "pods": { "template": template }, "rollout": rollout });
            fixture.apply(NAME, &spec(3, fields))
        };
        mount("old")?;
        wait_for_status(kubectl, "Ready")?;
        mount("new")?;
        wait_for_status(kubectl, "WaitingForWindow")?;
        let (before, pod) = (created(kubectl)?, format!("{NAME}-0"));
        kubectl.run(&["delete", "configmap", "old"])?;
        let start = Instant::now();
        kubectl.run(&["delete", "pod", &pod])?;
        wait_for(TIMEOUT, "the cause in the status", || {
            let plan = kubectl.get(&["zab", NAME])?["status"]["plan"].to_string();
            Ok(plan.contains("FailedMount").then_some(()))
        })?;
        wait_for_status(kubectl, "WaitingForWindow")?;
        ensure!(start.elapsed() < Duration::from_mins(2), "it took {:?}", start.elapsed());
        ensure!(created(kubectl)?[1..] == before[1..], "a healthy server restarted");
        Ok(())
    });
}
