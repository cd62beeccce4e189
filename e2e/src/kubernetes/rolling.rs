//! A rolling restart of the three-zone example under write load. The demo and the Kubernetes tests
//! use it.

use std::collections::BTreeSet;
use std::thread;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use anyhow::Context as _;
use serde_json::Value;

use crate::commands::Kubectl;
use crate::kubernetes::lab::{self, http_get, pods, series};
use crate::wait::wait_for;
use crate::workload::Outcome;

/// How long the client writes before and after the restart.
const STEADY_LOAD_TIME: Duration = Duration::from_secs(5);

/// The result of a rolling restart.
#[derive(Clone, Debug)]
pub struct Report {
    /// What the write workload observed.
    pub outcome: Outcome,
    /// The number of leader elections during the restart.
    pub elections: u64,
    /// The output of `kubectl get zab` before the restart.
    pub before: String,
    /// The output of `kubectl get zab` after the restart.
    pub after: String,
    /// The duration of the restart.
    pub took: Duration,
}

/// Restarts all servers of the example under write load. Calls `progress` with a message for each
/// step.
///
/// # Errors
/// Fails if a step times out or a pod was not restarted.
pub fn rolling_restart(
    kubectl: &Kubectl,
    progress: &mut dyn FnMut(&str),
) -> anyhow::Result<Report> {
    let before = lab::zab_line(kubectl)?;
    let epoch_before = epoch(kubectl)?;
    // A new root znode for each run lets the demo be repeated on the same ensemble.
    let nonce = SystemTime::now().duration_since(UNIX_EPOCH)?.as_secs().to_string();
    progress("Starting a client that writes continuously and records every acknowledged write");
    lab::start_writing(kubectl, &format!("/writes-{nonce}"))?;
    thread::sleep(STEADY_LOAD_TIME);

    let start = Instant::now();
    restart_servers(kubectl, &nonce, progress)?;
    let took = start.elapsed();
    thread::sleep(STEADY_LOAD_TIME);
    progress("All servers were restarted. Reading back every acknowledged write");
    let outcome = lab::stop_writing(kubectl)?;
    let elections = epoch(kubectl)? - epoch_before;
    let after = lab::zab_line(kubectl)?;
    Ok(Report { outcome, elections, before, after, took })
}

/// Sets `spec.rollout.restartNonce` of the example, and waits until all servers have restarted.
///
/// # Errors
/// As [`rolling_restart`].
pub fn restart_servers(
    kubectl: &Kubectl,
    nonce: &str,
    progress: &mut dyn FnMut(&str),
) -> anyhow::Result<()> {
    let pods_before = uids(kubectl)?;
    let patch = format!(r#"{{"spec":{{"rollout":{{"restartNonce":"{nonce}"}}}}}}"#);
    progress(&format!(
        "Requesting a rolling restart of all servers\n\
         $ kubectl --namespace {} patch zab three-zones --type=merge --patch '{patch}'",
        kubectl.namespace()
    ));
    kubectl.run(&["patch", "zab", "three-zones", "--type=merge", "--patch", &patch])?;
    let mut last_step = String::new();
    wait_for(Duration::from_secs(600), "the rolling restart to finish", || {
        let zab = kubectl.get(&["zab", "three-zones"])?;
        let plan = zab["status"]["plan"][0].as_str().unwrap_or_default();
        if !plan.is_empty() && plan != last_step {
            plan.clone_into(&mut last_step);
            progress(&format!("Operator: {plan}"));
        }
        Ok(is_done(&zab).then_some(()))
    })?;
    let kept: Vec<_> = uids(kubectl)?.intersection(&pods_before).cloned().collect();
    anyhow::ensure!(kept.is_empty(), "these pods were not restarted: {kept:?}");
    Ok(())
}

/// Whether the operator has observed the latest spec of a `ZabCluster`, completed its rollout, and
/// reports it as Ready.
#[must_use]
pub fn is_done(zab: &Value) -> bool {
    let status = &zab["status"];
    let ready = status["conditions"].as_array().into_iter().flatten().any(|condition| {
        condition["type"] == "Ready"
            && condition["status"] == "True"
            && condition["observedGeneration"] == zab["metadata"]["generation"]
    });
    status["observedGeneration"] == zab["metadata"]["generation"]
        && status["rollout"]["phase"] == "Complete"
        // A site updates only its own servers.
        && (status["rollout"]["updated"] == zab["spec"]["replicas"] || status["sites"].is_array())
        && ready
}

/// Returns the highest epoch that any server reports.
fn epoch(kubectl: &Kubectl) -> anyhow::Result<u64> {
    let mut newest = None;
    for pod in pods(kubectl)? {
        let address = pod.address.with_context(|| format!("pod {} has no IP address", pod.name))?;
        let epoch = series(&http_get(&address, "/metrics")?, "zab_epoch").map(|epoch| epoch as u64);
        newest = newest.max(epoch);
    }
    newest.context("no server reports its epoch")
}

/// Returns the UIDs of the server pods.
fn uids(kubectl: &Kubectl) -> anyhow::Result<BTreeSet<String>> {
    let list = kubectl.get(&["pods", "--selector=app.kubernetes.io/managed-by=zab-operator"])?;
    let items = list["items"].as_array().into_iter().flatten();
    Ok(items.filter_map(|item| item["metadata"]["uid"].as_str().map(str::to_owned)).collect())
}
