//! Explains the state of a pod that runs `zab backup`.

use jiff::Timestamp;
use serde_json::Value;

use super::reasons::{BackupReason, Finding};
use crate::objects::backup_pods::{COMMAND, CONTAINER};
use crate::observed::inventory::from_backup::STOP_DELAY_MAX;

/// The reasons for which a healthy container waits.
const STARTING_REASONS: [&str; 2] = ["ContainerCreating", "PodInitializing"];

/// Returns the text of a JSON string, or an empty one.
pub(super) fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

/// Returns the condition `type_` of `object`, if it has this `status`.
pub(super) fn condition<'a>(object: &'a Value, type_: &str, status: &str) -> Option<&'a Value> {
    let mut conditions = object["status"]["conditions"].as_array()?.iter();
    conditions.find(|it| it["type"] == type_ && it["status"] == status)
}

/// Returns the time in a JSON string.
pub(super) fn time(value: &Value) -> Option<Timestamp> {
    text(value).parse().ok()
}

/// Whether the containers of `pod` have ended permanently.
pub(super) fn has_ended(pod: &Value) -> bool {
    matches!(text(&pod["status"]["phase"]), "Failed" | "Succeeded")
}

/// Whether `pod` is being deleted, and its node has not stopped it in time.
pub(super) fn is_lost(pod: &Value, now: Timestamp) -> bool {
    let deadline = time(&pod["metadata"]["deletionTimestamp"]);
    !has_ended(pod) && deadline.is_some_and(|it| now.duration_since(it) > STOP_DELAY_MAX)
}

/// Whether the command runs in `pod`, as far as Kubernetes knows.
pub(super) fn is_running(pod: &Value) -> bool {
    container(pod).is_some_and(|it| it["state"]["running"].is_object())
}

fn container(pod: &Value) -> Option<&Value> {
    pod["status"]["containerStatuses"].as_array()?.iter().find(|it| it["name"] == CONTAINER)
}

/// Returns the termination message, if the command has succeeded. An injected sidecar can keep the
/// pod itself running.
pub(super) fn result(pod: &Value) -> Option<&str> {
    let terminated = &container(pod)?["state"]["terminated"];
    (terminated["exitCode"] == 0).then(|| text(&terminated["message"]))
}

/// Returns why the command in `pod` does not run. Returns `None` if it runs, or is about to.
pub(super) fn problem(pod: &Value, reason: BackupReason) -> Option<Finding> {
    let name = text(&pod["metadata"]["name"]);
    let finding = |detail: String| Some(Finding::new(reason, format!("Pod {name} {detail}")));
    if let Some(unscheduled) = condition(pod, "PodScheduled", "False") {
        return finding(format!("cannot be scheduled: {}", text(&unscheduled["message"])));
    }
    if let Some(evicted) = pod["status"]["message"].as_str() {
        return finding(format!("has failed: {evicted}"));
    }
    // When a node is lost, Kubernetes changes only the first of these conditions.
    let readiness = [("Ready", "False"), ("ContainersReady", "True")];
    if readiness.iter().all(|(type_, status)| condition(pod, type_, status).is_some())
        && pod["spec"]["readinessGates"].is_null()
    {
        let node = text(&pod["spec"]["nodeName"]);
        return finding(format!("is on node {node}, which does not respond."));
    }
    let container = container(pod).filter(|it| it["state"]["running"].is_null())?;
    let (state, waiting) = (&container["state"], &container["state"]["waiting"]);
    let mut ends = [&state["terminated"], &container["lastState"]["terminated"]].into_iter();
    let end = ends.find(|end| end["exitCode"].as_i64().is_some_and(|code| code != 0));
    let output = text(&end.unwrap_or(waiting)["message"]);
    if lacks_command(output) {
        let image = text(&pod["spec"]["containers"][0]["image"]);
        return Some(too_old(image));
    }
    if let Some(end) = end {
        let result: Value = serde_json::from_str(output).unwrap_or_default();
        let error = result["error"].as_str().or(logged_error(output));
        let is_killed = end["reason"] == "OOMKilled";
        let error = error.filter(|_| !is_killed).unwrap_or(text(&end["reason"]));
        return finding(format!("exited with code {}: {error}", end["exitCode"]));
    }
    let cause = waiting["reason"].as_str().filter(|it| !STARTING_REASONS.contains(it))?;
    finding(format!("cannot start ({cause}): {output}"))
}

/// Returns the cause in a controller's `message` about a pod that the API server has refused.
pub(super) fn refusal(message: &str) -> String {
    // The name of the pod differs with each attempt.
    let cause = message.split_once("\" is forbidden: ").map_or(message, |(_, cause)| cause);
    match ["cpu", "memory"].iter().any(|resource| cause.contains(resource)) {
        true => format!("{cause}. The pod's resources are set in spec.backup.pods.resources."),
        false => cause.to_owned(),
    }
}

/// Returns the error at the end of a container's `log`. Advice may follow it on further lines.
fn logged_error(log: &str) -> Option<&str> {
    let from_error = log.rfind("\nerror: ").and_then(|start| log.get(start + 1..));
    let whole = log.starts_with("error: ").then_some(log);
    from_error.or(whole).or_else(|| log.lines().rfind(|line| !line.trim().is_empty()))
}

/// Whether `output` shows an image without the `zab` command, or one without `zab backup`.
fn lacks_command(output: &str) -> bool {
    output.contains("unrecognized subcommand")
        || output.contains(COMMAND) && output.to_lowercase().contains("no such file")
}

/// Returns the finding for an `image` that does not support backups.
fn too_old(image: &str) -> Finding {
    let message = format!(
        "The server image {image} does not support backups. Set a newer spec.version in the \
         ZabCluster."
    );
    Finding::new(BackupReason::ServerTooOld, message)
}
