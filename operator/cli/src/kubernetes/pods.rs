//! What the commands read from a pod.

use k8s_openapi::api::core::v1::{ContainerStatus, Pod};

pub(super) fn container<'a>(pod: &'a Pod, name: &str) -> Option<&'a ContainerStatus> {
    let statuses = pod.status.as_ref()?.container_statuses.as_ref()?;
    statuses.iter().find(|status| status.name == name)
}

pub(super) fn is_running(pod: &Pod, name: &str) -> bool {
    let state = container(pod, name).and_then(|status| status.state.as_ref());
    state.is_some_and(|state| state.running.is_some())
}

pub(super) fn restarts(pod: &Pod, name: &str) -> i32 {
    container(pod, name).map_or(0, |status| status.restart_count)
}

pub(super) fn is_ready(pod: &Pod) -> bool {
    let mut conditions = pod.status.iter().flat_map(|status| status.conditions.iter().flatten());
    pod.metadata.deletion_timestamp.is_none()
        && conditions.any(|condition| condition.type_ == "Ready" && condition.status == "True")
}

/// Returns one word for the state of the pod and its container `name`.
pub(super) fn state(pod: &Pod, name: &str) -> String {
    let state = container(pod, name).and_then(|status| status.state.as_ref());
    let waiting = state.and_then(|state| state.waiting.as_ref()?.reason.as_deref());
    let terminated = state.and_then(|state| state.terminated.as_ref()?.reason.as_deref());
    let word = match waiting.or(terminated) {
        _ if pod.metadata.deletion_timestamp.is_some() => "Terminating",
        Some(reason) => reason,
        None if is_ready(pod) => "Ready",
        None if is_running(pod, name) => "NotReady",
        None => "Pending",
    };
    word.to_owned()
}
