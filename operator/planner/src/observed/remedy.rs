//! Advises an administrator about a server that does not start.

use crate::observed::inventory::ContainerState;
use crate::observed::inventory::parse::OUT_OF_MEMORY;
use crate::observed::nodes::LostNode;
use crate::observed::server::{Server, ServerState};

/// The error strings for `ENOSPC` and `EDQUOT` in glibc and musl.
const VOLUME_FULL: [&str; 3] = ["No space left on device", "Disk quota exceeded", "Quota exceeded"];

/// Returns the next action, if the state of the server's pod shows the cause.
pub fn of(server: &Server) -> Option<&'static str> {
    if server.state == ServerState::Missing {
        return Some("check the events of the StatefulSet, quotas and admission policies");
    }
    let pod = server.live_pod()?;
    let ContainerState::Stopped { reason, message } = &pod.process else { return None };
    if reason == OUT_OF_MEMORY || pod.ran_out_of_memory {
        return Some("raise spec.pods.resources.limits.memory");
    }
    if !pod.missing.is_empty() {
        return Some("create the Secret or ConfigMap, or correct its name in spec.pods.template");
    }
    if server.is_stuck() && reason.contains("Image") {
        return Some("check that the image exists and that the node may pull it");
    }
    if VOLUME_FULL.iter().any(|error| message.contains(error)) {
        return Some("a volume is full, so raise its size in spec.storage");
    }
    Some(match server.lost_node {
        Some(LostNode::Gone(_)) => "restore a majority of the servers, or use spec.recovery",
        Some(LostNode::Drained(_)) => "uncordon the node, and keep it until the server has moved",
        None if server.has_volume_elsewhere() => {
            "add a node that can mount the pod's volume; if that volume was on a node that is \
             permanently gone, run kubectl zab replace with the pod's name"
        }
        None if server.may_get_a_new_node() => "add a node that fits the pod, or change spec.pods",
        None if server.has_no_node() => {
            "give the pod's PVC a volume; kubectl describe pvc says why it has none"
        }
        None => return None,
    })
}

/// Returns the next action for a server that runs and has loaded its data, but has no leader.
pub fn without_leader(server: &Server) -> Option<&'static str> {
    let report = server.report.as_ref().filter(|_| server.wait_reason.is_none())?;
    (server.live_pod().is_some() && !report.serving && report.loading().is_none()).then_some(
        "read the server's log, and check that it reaches the others on ports 2888 and 3888",
    )
}
