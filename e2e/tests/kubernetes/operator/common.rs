//! Helpers that the operator tests share: specs, waits, write load, and a marker znode that shows
//! whether data survived.

use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use client::{Acl, CreateMode, Watch};
use e2e::commands::Kubectl;
use e2e::kubernetes::fixture::{OperatorFixture, TIMEOUT};
use e2e::kubernetes::lab::{self, in_namespace, pods};
use e2e::kubernetes::operator::Clock;
use e2e::local::clients::Clients;
use e2e::wait::wait_for;
use e2e::workload::Outcome;
use serde_json::{Value, json};

/// The name of the `ZabCluster` in these tests.
pub(crate) const NAME: &str = "example";
/// The znode that shows whether the data survived.
const MARKER_PATH: &str = "/kept";

/// Runs `test` in a new namespace with one operator and no fault.
pub(crate) fn with_operator(
    namespace: &str,
    test: impl FnOnce(&OperatorFixture<'_>) -> Result<()>,
) {
    in_namespace(namespace, |kubectl| {
        let fixture = OperatorFixture::new(kubectl, &["operator"], Clock::Accurate)?;
        test(&fixture)
    })
    .unwrap();
}

/// Returns a spec with `fields` and no delay between server restarts.
pub(crate) fn spec(replicas: u8, fields: Value) -> Value {
    let mut spec = json!({ "replicas": replicas, "rollout": { "minReadySeconds": 0 } });
    let object = spec.as_object_mut().expect("the spec is a JSON object");
    object.extend(fields.as_object().cloned().unwrap_or_default());
    spec
}

/// Returns a spec that uses the three zones of the lab.
pub(crate) fn in_zones(replicas: u8) -> Value {
    let zone = |name| json!({ "name": name, "topologyValue": format!("zone-{name}") });
    spec(replicas, json!({ "zones": [zone("a"), zone("b"), zone("c")] }))
}

/// Returns a daily maintenance window of an hour that opens in at most `minutes`.
pub(crate) fn window_in(minutes: u32) -> Result<Value> {
    let start = format!("--date={minutes} minutes");
    let schedule = e2e::commands::run(TIMEOUT, "date", &["--utc", &start, "+%M %H * * *"])?;
    Ok(json!([{ "schedule": schedule.trim(), "durationMinutes": 60 }]))
}

/// Returns the leader's epoch, which increases with every election.
fn epoch(kubectl: &Kubectl) -> Result<i64> {
    let zab = kubectl.get(&["zab", NAME])?;
    zab["status"]["membership"]["epoch"].as_i64().context("the status has no epoch")
}

pub(crate) fn servers(kubectl: &Kubectl) -> Result<String> {
    let addresses = pods(kubectl)?.into_iter().filter_map(|pod| pod.address);
    Ok(addresses.map(|address| format!("{address}:2181")).collect::<Vec<_>>().join(","))
}

pub(crate) fn write_marker(kubectl: &Kubectl) -> Result<()> {
    create_znode(kubectl, MARKER_PATH)
}

pub(crate) fn create_znode(kubectl: &Kubectl, path: &str) -> Result<()> {
    let clients = Clients::new()?;
    let (client, _events) = clients.connect(&servers(kubectl)?)?;
    clients.wait(client.create(path, b"", &[Acl::OPEN], CreateMode::Persistent))?;
    clients.wait(client.close())
}

pub(crate) fn has_marker(kubectl: &Kubectl) -> Result<bool> {
    let clients = Clients::new()?;
    let (client, _events) = clients.connect(&servers(kubectl)?)?;
    clients.wait(client.sync("/"))?;
    let znode = clients.wait(client.exists(MARKER_PATH, Watch::No))?;
    clients.wait(client.close())?;
    Ok(znode.is_some())
}

/// Waits until the `Stalled` condition is true with `reason`, and returns its message.
pub(crate) fn wait_until_stalled(kubectl: &Kubectl, reason: &str) -> Result<String> {
    wait_for(TIMEOUT, &format!("the Stalled reason {reason}"), || {
        let zab = kubectl.get(&["zab", NAME])?;
        let conditions = zab["status"]["conditions"].as_array().cloned().unwrap_or_default();
        let stalled = conditions.iter().find(|it| it["type"] == "Stalled");
        let stalled = stalled.context("the Stalled condition is missing")?;
        ensure!(stalled["status"] == "True" && stalled["reason"] == reason, "{stalled}");
        Ok(stalled["message"].as_str().map(str::to_owned))
    })
}

/// Waits until the condition `type_` of `object`, such as `zab/example`, has one of `reasons` for
/// the current generation. Returns the condition's message.
pub(crate) fn wait_for_reason(
    kubectl: &Kubectl,
    object: &str,
    type_: &str,
    reasons: &[&str],
) -> Result<String> {
    wait_for(TIMEOUT, &format!("{type_} of {object} to have a reason of {reasons:?}"), || {
        let object = kubectl.get(&[object])?;
        let mut conditions = object["status"]["conditions"].as_array().into_iter().flatten();
        let condition = conditions.find(|it| it["type"] == type_).context("it is missing")?;
        let is_current = condition["observedGeneration"] == object["metadata"]["generation"];
        ensure!(is_current && reasons.iter().any(|it| condition["reason"] == *it), "{condition}");
        Ok(condition["message"].as_str().map(str::to_owned))
    })
}

/// Returns the value of `key` in a Secret.
pub(crate) fn entry(kubectl: &Kubectl, secret: &str, key: &str) -> Result<String> {
    let template = format!("--output=go-template={{{{index .data {key:?} | base64decode}}}}");
    kubectl.run(&["get", "secret", secret, &template])
}

/// Runs `action` while a client writes under `root`, and checks that no acknowledged write and no
/// session is lost.
pub(crate) fn under_load(
    kubectl: &Kubectl,
    root: &str,
    action: impl FnOnce() -> Result<()>,
) -> Result<()> {
    ensure!(through_outage(kubectl, root, action)? == 0, "sessions expired");
    Ok(())
}

/// Like [`under_load`], for an outage that may outlast the sessions. Returns how many expired.
pub(crate) fn through_outage(
    kubectl: &Kubectl,
    root: &str,
    action: impl FnOnce() -> Result<()>,
) -> Result<u64> {
    lab::start_writing_to(kubectl, NAME, root)?;
    let before = epoch(kubectl)?;
    action()?;
    // Keep writing, because a gap is measured only when a write ends it.
    std::thread::sleep(Duration::from_secs(2));
    let epochs = epoch(kubectl)? - before;
    let Outcome { acknowledged, lost, sessions_lost, longest_gap_ms, duration_ms, .. } =
        lab::stop_writing(kubectl)?;
    eprintln!(
        "{root}: {} s, {epochs} epochs, longest gap {longest_gap_ms} ms, {lost} of {acknowledged} \
         lost, {sessions_lost} sessions expired",
        duration_ms / 1000
    );
    ensure!(lost == 0, "acknowledged writes were lost");
    ensure!(acknowledged > 100, "too few writes were acknowledged");
    Ok(sessions_lost)
}

/// Waits until the `Ready` condition has `reason` for the current generation. `kubectl get zab`
/// shows that reason as STATUS.
pub(crate) fn wait_for_status(kubectl: &Kubectl, reason: &str) -> Result<()> {
    wait_for(TIMEOUT, &format!("the status to be {reason}"), || {
        let zab = kubectl.get(&["zab", NAME])?;
        let ready = &zab["status"]["conditions"][0];
        let is_current = ready["observedGeneration"] == zab["metadata"]["generation"];
        ensure!(is_current && ready["reason"] == reason, "{ready}");
        Ok(Some(()))
    })
}

/// Waits until at least `count` events have `reason`.
pub(crate) fn wait_for_events(kubectl: &Kubectl, reason: &str, count: usize) -> Result<()> {
    wait_for(TIMEOUT, &format!("{count} {reason} events"), || {
        let events = kubectl.get(&["events", &format!("--field-selector=reason={reason}")])?;
        Ok((events["items"].as_array().map_or(0, Vec::len) >= count).then_some(()))
    })
}

/// Returns the host directory in which the lab stores the data volume of `pod`.
pub(crate) fn volume(kubectl: &Kubectl, pod: &str) -> Result<PathBuf> {
    let field = |kind: &str, name: &str, path: &str| {
        kubectl.run(&["get", kind, name, &format!("--output=jsonpath={{{path}}}")])
    };
    let name = field("pvc", &format!("data-{pod}"), ".spec.volumeName")?;
    let on_node = field("pv", &name, ".spec.hostPath.path")?;
    let machines = Path::new(&std::env::var("KUBECONFIG")?).with_file_name("machines");
    let node = machines.join(field("pod", pod, ".spec.nodeName")?);
    Ok(node.join(Path::new(&on_node).strip_prefix("/run/lab")?))
}

/// Recreates all PVCs without annotations and binds them to their previous volumes, as a manual
/// restore would.
pub(crate) fn restore_claims(kubectl: &Kubectl) -> Result<()> {
    let claims = kubectl.get(&["pvc"])?["items"].as_array().cloned().unwrap_or_default();
    let volumes: Vec<_> =
        claims.iter().filter_map(|it| it["spec"]["volumeName"].as_str()).collect();
    ensure!(!volumes.is_empty(), "{claims:?}");
    let patch = |patch: Value| {
        let patch = format!("--patch={patch}");
        let arguments = [&["patch", "pv", "--type=merge", &patch], &volumes[..]].concat();
        kubectl.run(&arguments)
    };
    patch(json!({ "spec": { "persistentVolumeReclaimPolicy": "Retain" } }))?;
    kubectl.run_for(TIMEOUT, &["delete", "pvc", "--all", "--wait"])?;
    // Keep the volumes reserved for PVCs with the same names, because other tests may be waiting
    // for a volume.
    patch(json!({ "spec": { "claimRef": { "uid": null, "resourceVersion": null } } }))?;
    let restored = claims.iter().map(|claim| {
        let of = |field: &str| claim["spec"][field].clone();
        json!({
            "apiVersion": "v1", "kind": "PersistentVolumeClaim",
            "metadata": { "name": claim["metadata"]["name"] },
            "spec": {
                "accessModes": of("accessModes"), "resources": of("resources"),
                "storageClassName": of("storageClassName"), "volumeName": of("volumeName"),
            },
        })
    });
    let restored: Vec<_> = restored.collect();
    kubectl.apply(&json!({ "apiVersion": "v1", "kind": "List", "items": restored }).to_string())?;
    // Let the volumes be deleted with the namespace.
    patch(json!({ "spec": { "persistentVolumeReclaimPolicy": "Delete" } })).map(drop)
}
