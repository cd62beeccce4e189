//! Bootstrapping an ensemble: with one voter, with an unworkable spec, over existing volumes, and
//! with a mutating webhook.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use e2e::commands::{Kubectl, run};
use e2e::kubernetes::fixture::TIMEOUT;
use e2e::kubernetes::lab::{in_namespace, pods};
use e2e::kubernetes::webhook::Webhook;
use e2e::scratch::Scratch;
use e2e::wait::wait_for;
use serde_json::{Value, json};

use crate::common::{
    NAME, has_marker, restore_claims, spec, wait_until_stalled, with_operator, write_marker,
};

/// A period longer than the 30 s between steady-state reconciles, which must send no API requests.
const QUIET_PERIOD: Duration = Duration::from_secs(35);
/// The timeout for short commands.
const COMMAND_TIMEOUT: Duration = Duration::from_secs(60);

/// Runs the shell command that follows `purpose` in a condition message.
fn run_suggested_command(message: &str, purpose: &str) -> Result<()> {
    let command = message.split(purpose).nth(1).with_context(|| format!("{purpose}: {message}"))?;
    let command = command.split(". ").next().unwrap_or(command).trim_end_matches('.');
    run(COMMAND_TIMEOUT, "bash", &["-euc", command]).map(drop)
}

/// A single voter behaves like any other ensemble: its PVCs are annotated, a configuration change
/// or `kubectl rollout restart` restarts it, and it is not bootstrapped again over existing data.
/// Its transaction log is on a separate volume.
#[test]
fn single_voter_restarts_and_protects_its_volumes() {
    with_operator("bootstrap-one", |fixture| {
        let kubectl = fixture.kubectl;
        let storage = json!({ "data": { "size": "1Gi" }, "log": { "size": "1Gi" } });
        fixture.apply(NAME, &spec(1, json!({ "storage": storage })))?;
        fixture.wait_until_done(NAME)?;
        write_marker(kubectl)?;
        let before = pods(kubectl)?;
        let config = json!({ "4lw.commands.whitelist": "ruok" });
        fixture.apply(NAME, &spec(1, json!({ "storage": storage, "config": config })))?;
        fixture.wait_until_done(NAME)?;
        ensure!(
            pods(kubectl)?[0].uid != before[0].uid,
            "the pod was not restarted for the new settings"
        );
        let before = pods(kubectl)?.remove(0).uid;
        kubectl.run(&["rollout", "restart", &format!("statefulset/{NAME}")])?;
        wait_for(TIMEOUT, "kubectl rollout restart to replace the pod", || {
            Ok(pods(kubectl)?.iter().any(|pod| pod.uid != before && pod.is_ready).then_some(()))
        })?;
        ensure!(has_marker(kubectl)?, "a restart lost the marker znode");

        // Remove the annotations, as if the PVCs had been created manually.
        fixture.delete(NAME)?;
        let annotations = ["zab.dev/ensemble-id-", "zab.dev/member-id-"];
        kubectl.run(&[&["annotate", "pvc", "--all"], &annotations[..]].concat())?;
        fixture.apply(NAME, &spec(1, json!({ "storage": storage })))?;
        let message = wait_until_stalled(kubectl, "UnmarkedVolumes")?;
        ensure!(pods(kubectl)?.is_empty(), "the ensemble was bootstrapped over a volume with data");
        run_suggested_command(&message, "To start empty, run: ")?;
        fixture.wait_until_done(NAME)?;
        ensure!(!has_marker(kubectl)?, "the old data was not discarded");
        Ok(())
    });
}

/// A recreated `ZabCluster` reuses its volumes, even with a different number of replicas. Restored
/// PVCs are adopted after an administrator confirms them.
#[test]
fn recreated_ensemble_reuses_its_volumes() {
    with_operator("bootstrap-volumes", |fixture| {
        let kubectl = fixture.kubectl;
        fixture.apply(NAME, &spec(3, json!({})))?;
        fixture.wait_until_done(NAME)?;
        write_marker(kubectl)?;
        let identity = fixture.ensemble_id(NAME)?;

        for voters in [1, 3] {
            fixture.delete(NAME)?;
            fixture.apply(NAME, &spec(voters, json!({})))?;
            fixture.wait_until_done(NAME)?;
            ensure!(has_marker(kubectl)?, "the data on the volumes was lost");
            ensure!(
                fixture.ensemble_id(NAME)? == identity,
                "the ensemble was bootstrapped again over its existing volumes"
            );
        }

        fixture.delete(NAME)?;
        restore_claims(kubectl)?;
        fixture.apply(NAME, &spec(3, json!({})))?;
        let message = wait_until_stalled(kubectl, "UnmarkedVolumes")?;
        ensure!(pods(kubectl)?.is_empty(), "the ensemble was bootstrapped over volumes with data");
        run_suggested_command(&message, "To keep the data, run: ")?;
        fixture.wait_until_done(NAME)?;
        ensure!(has_marker(kubectl)?, "the data on the restored volumes was lost");
        Ok(())
    });
}

/// The operator applies each correction to an unworkable spec, and nothing of the old spec remains.
#[test]
fn wrong_zone_and_image_are_corrected_by_an_edit() {
    with_operator("bootstrap-wrong", |fixture| {
        let kubectl = fixture.kubectl;
        let zone = |name: &str, value: &str| json!({ "name": name, "topologyValue": value });
        let mut fields = json!({
            "zones": [zone("a", "zone-a"), zone("b", "zone-b"), zone("c", "zone-sea")],
            "image": { "tag": "missing", "pullPolicy": "Never" },
        });
        fixture.apply(NAME, &spec(3, fields.clone()))?;
        let no_image = "ErrImageNeverPull";
        wait_for_server_states(kubectl, "a missing zone", &[no_image, no_image, "no node"])?;
        fields["zones"][2] = zone("c", "zone-c");
        fixture.apply(NAME, &spec(3, fields.clone()))?;
        wait_for_server_states(kubectl, "a missing image", &[no_image; 3])?;
        fields["image"] = json!({});
        fixture.apply(NAME, &spec(3, fields))?;
        fixture.wait_until_done(NAME)
    });
}

#[test]
#[ignore = "takes minutes; run by `make test-long`"]
fn startup_error_of_a_server_reaches_the_status() {
    with_operator("bootstrap-error", |fixture| {
        e2e::kubernetes::evidence::expect_restarts(fixture.kubectl, "server")?;
        fixture.apply(NAME, &spec(1, json!({ "config": { "secureClientPort": 2281 } })))?;
        let message = wait_until_stalled(fixture.kubectl, "CannotStart")?;
        for key in ["secureClientPort", "ssl.keyStore.location"] {
            ensure!(message.contains(key), "{message}");
        }
        fixture.apply(NAME, &spec(1, json!({})))?;
        fixture.wait_until_done(NAME)
    });
}

/// Waits until the server pods, in name order, have the waiting reasons `expected`.
fn wait_for_server_states(kubectl: &Kubectl, why: &str, expected: &[&str]) -> Result<()> {
    wait_for(TIMEOUT, &format!("the pod states for {why}"), || {
        let pods = kubectl.get(&["pods"])?["items"].as_array().cloned().unwrap_or_default();
        let states = pods.iter().map(|pod| match &pod["spec"]["nodeName"] {
            Value::Null => "no node",
            _ => pod["status"]["containerStatuses"][0]["state"]["waiting"]["reason"]
                .as_str()
                .unwrap_or("something else"),
        });
        let states: Vec<_> = states.collect();
        ensure!(states == expected, "{states:?}");
        Ok(Some(()))
    })
}

/// A missing storage class leaves the PVCs pending forever. The status names the class, and the
/// operator recreates the PVCs when the spec is corrected.
#[test]
fn wrong_storage_class_is_corrected_by_an_edit() {
    with_operator("bootstrap-class", |fixture| {
        let kubectl = fixture.kubectl;
        let data = json!({ "size": "1Gi", "storageClassName": "missing" });
        fixture.apply(NAME, &spec(3, json!({ "storage": { "data": data } })))?;
        let message = wait_until_stalled(kubectl, "CannotStart")?;
        ensure!(
            message.contains("missing"),
            "the message does not name the storage class: {message}"
        );
        fixture.apply(NAME, &spec(3, json!({ "storage": { "data": { "size": "1Gi" } } })))?;
        fixture.wait_until_done(NAME)?;
        let claims = kubectl.get(&["pvc"])?["items"].as_array().cloned().unwrap_or_default();
        ensure!(claims.len() == 3 && claims.iter().all(|it| it["status"]["phase"] == "Bound"));
        Ok(())
    });
}

/// The operator does not treat a webhook's additions and changes as drift, but still reverts a
/// manual edit. The ensemble bootstraps and restarts, and the operator then sends no API requests
/// in steady state.
#[test]
fn webhook_additions_are_kept_and_steady_state_makes_no_requests() {
    with_operator("bootstrap-webhook", |fixture| {
        let kubectl = fixture.kubectl;
        let _webhook = Webhook::start(kubectl)?;
        fixture.apply(NAME, &spec(3, json!({})))?;
        fixture.wait_until_done(NAME)?;
        let before = ensure_webhook_additions(kubectl)?;
        fixture.apply(NAME, &spec(3, json!({ "pods": { "annotations": { "edited": "yes" } } })))?;
        fixture.wait_until_done(NAME)?;
        let after = ensure_webhook_additions(kubectl)?;
        ensure!(
            before.iter().all(|(pod, uid)| after[pod] != *uid),
            "not all pods were restarted: {before:?} {after:?}"
        );
        kubectl.run(&["set", "image", "statefulset/example", "server=edited"])?;
        wait_for(TIMEOUT, "the operator to revert the edit", || {
            let set = kubectl.get(&["statefulset", NAME])?;
            let server = &set["spec"]["template"]["spec"]["containers"][0];
            ensure!(server["resources"]["requests"]["cpu"] == "75m", "{server}");
            Ok((server["image"] != "edited").then_some(()))
        })?;
        fixture.ensure_quiescent(QUIET_PERIOD)
    });
}

/// Checks that every server pod has the webhook's containers. Returns the pod UIDs by name.
fn ensure_webhook_additions(kubectl: &Kubectl) -> Result<BTreeMap<String, String>> {
    let list = kubectl.get(&["pods"])?["items"].as_array().cloned().unwrap_or_default();
    ensure!(list.len() == 3, "expected 3 pods, found {}", list.len());
    let pods = list.iter().map(|pod| {
        let containers = pod["spec"]["containers"].as_array().into_iter().flatten();
        let names: Vec<_> = containers.filter_map(|it| it["name"].as_str()).collect();
        ensure!(names == ["added-to-pod", "server", "added-to-statefulset"], "{names:?}");
        let text = |field: &str| pod["metadata"][field].as_str().unwrap_or_default().to_owned();
        Ok((text("name"), text("uid")))
    });
    pods.collect()
}

/// Verifies the API server behaviour that the planner's `Object::if_absent` and its Kubernetes
/// model rely on.
#[test]
fn apply_with_resource_version_1_creates_but_never_updates() {
    in_namespace("bootstrap-absent", |kubectl| {
        let directory = Scratch::new("bootstrap-absent")?;
        let file = directory.path().join("service.json");
        let apply = |port: u16| {
            let service = json!({
                "apiVersion": "v1", "kind": "Service",
                "metadata": { "name": NAME, "resourceVersion": "1" },
                "spec": { "ports": [{ "port": port }] },
            });
            std::fs::write(&file, service.to_string())?;
            kubectl.run(&["apply", "--server-side", "--filename", &file.to_string_lossy()])
        };
        apply(1)?;
        let refusal = apply(2).err().context("the apply updated an existing object")?;
        ensure!(format!("{refusal:#}").contains("has been modified"), "{refusal:#}");
        Ok(())
    })
    .unwrap();
}
