//! A rolling restart of the three-zone example under write load. The demo and the Kubernetes tests
//! use it.

use std::collections::BTreeSet;
use std::thread;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use serde_json::Value;
use testkit::wait::wait_for;

use crate::commands::Kubectl;
use crate::report::Report;
use crate::writer_pod::{WriterPod, stop};

/// How long the client writes before and after the restart.
const STEADY_LOAD_TIME: Duration = Duration::from_secs(5);

/// Restarts all servers of the example under write load. Calls `progress` with a message for each
/// step.
///
/// # Errors
/// Fails if a step times out or a pod was not restarted.
pub fn rolling_restart(
    kubectl: &Kubectl,
    writer: &WriterPod,
    progress: &mut dyn FnMut(&str),
) -> anyhow::Result<Report> {
    let before = zab_line(kubectl)?;
    // A new root znode for each run lets the demo be repeated on the same ensemble.
    let nonce = SystemTime::now().duration_since(UNIX_EPOCH)?.as_secs().to_string();
    progress("Starting two clients that write continuously, directly and through a proxy");
    writer.start_with_proxy(kubectl, "three-zones", &format!("/writes-{nonce}"))?;
    thread::sleep(STEADY_LOAD_TIME);

    let start = Instant::now();
    restart_servers(kubectl, &nonce, progress)?;
    let took = start.elapsed();
    thread::sleep(STEADY_LOAD_TIME);
    progress("All servers were restarted. Reading back every acknowledged write");
    let [proxied, outcome] = stop(kubectl)?;
    let after = zab_line(kubectl)?;
    Ok(Report { outcome, proxied, before, after, took })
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
    let (pods_before, before) = (uids(kubectl)?, kubectl.get(&["zab", "three-zones"])?);
    let patch = format!(r#"{{"spec":{{"rollout":{{"restartNonce":"{nonce}"}}}}}}"#);
    progress(&format!(
        "Requesting a rolling restart of all servers\n\
         $ kubectl {} patch zab three-zones --type=merge --patch '{patch}'",
        kubectl.targeted(&[]).join(" ")
    ));
    kubectl.run(&["patch", "zab", "three-zones", "--type=merge", "--patch", &patch])?;
    let mut printed = BTreeSet::new();
    wait_for(Duration::from_secs(600), "the rolling restart to finish", || {
        let zab = kubectl.get(&["zab", "three-zones"])?;
        for line in progress_lines(&before, &zab) {
            if printed.insert(line.clone()) {
                progress(&line);
            }
        }
        Ok(is_done(&zab).then_some(()))
    })?;
    let kept: Vec<_> = uids(kubectl)?.intersection(&pods_before).cloned().collect();
    anyhow::ensure!(kept.is_empty(), "these pods were not restarted: {kept:?}");
    Ok(())
}

/// Returns a line for each restart that has begun since `before`, and for each wait in it. They
/// come from the state, so a step between two polls is not missed.
fn progress_lines(before: &Value, now: &Value) -> Vec<String> {
    let list =
        |zab: &Value, name: &str| zab["status"][name].as_array().cloned().unwrap_or_default();
    let (waits, mut lines) = (list(now, "waits"), Vec::new());
    for old in list(before, "members") {
        let Some(new) = list(now, "members").into_iter().find(|it| it["pod"] == old["pod"]) else {
            continue;
        };
        let pod = old["pod"].as_str().unwrap_or_default();
        let is_replaced = new["podUID"] != old["podUID"];
        if is_replaced {
            let role = if old["role"] == "Leader" { "the leader" } else { "a follower" };
            lines.push(format!("Restarting {pod}, {role}"));
            lines.push(format!("  Waiting for {pod} to start and catch up"));
        }
        if is_replaced && new["synced"] == true {
            lines.push(format!("  {pod} is in sync. Waiting to see that it stays healthy"));
        }
    }
    // These belong to every restart, and the lines above cover them.
    let usual = ["Confirming", "MemberDown", "NoQuorum", "RollingRestart", "Settling"];
    let reasons = waits.iter().filter_map(|wait| wait["reason"].as_str());
    let others = reasons.filter(|reason| !usual.contains(reason));
    lines.extend(
        others.map(|it| format!("  Waiting, with the reason {it}; `describe zab` says why")),
    );
    lines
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

/// Returns the output of `kubectl get zab three-zones`.
///
/// # Errors
/// Fails if kubectl fails.
pub fn zab_line(kubectl: &Kubectl) -> anyhow::Result<String> {
    kubectl.run(&["get", "zab", "three-zones"])
}

/// Returns the UIDs of the server pods.
fn uids(kubectl: &Kubectl) -> anyhow::Result<BTreeSet<String>> {
    let list = kubectl.get(&["pods", "--selector=app.kubernetes.io/managed-by=zab-operator"])?;
    let items = list["items"].as_array().into_iter().flatten();
    Ok(items.filter_map(|item| item["metadata"]["uid"].as_str().map(str::to_owned)).collect())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn restart_that_ended_between_two_polls_has_its_lines() {
        let member =
            |pod, uid| json!({ "pod": pod, "podUID": uid, "role": "Follower", "synced": true });
        let before = json!({ "status": { "members": [member("a", "1"), member("b", "2")] } });
        let waits = json!([{ "reason": "Settling" }, { "reason": "EvictionBlocked" }]);
        let members = [member("a", "1"), member("b", "3")];
        let now = json!({ "status": { "members": members, "waits": waits } });
        assert!(progress_lines(&before, &before).is_empty());
        let expected = [
            "Restarting b, a follower",
            "  Waiting for b to start and catch up",
            "  b is in sync. Waiting to see that it stays healthy",
            "  Waiting, with the reason EvictionBlocked; `describe zab` says why",
        ];
        assert_eq!(progress_lines(&before, &now), expected);
    }
}
