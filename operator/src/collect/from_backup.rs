//! Reads the Job that restores a backup, and its pods.

use k8s_openapi::api::batch::v1::Job;
use k8s_openapi::api::core::v1::{Event, Pod};
use kube::api::ListParams;
use kube::{Api, Client, ResourceExt};
use planner::backup_pods::CONTAINER;
use planner::desired::Desired;
use planner::inventory::from_backup::{Attempt, RestoreJob, RestorePod};
use planner::inventory::{Observed, parse};
use planner::names;
use serde_json::json;

use crate::api_server::with_timeout;

/// Reads the Job first and its pods second, so that a completed Job never has older pod states.
pub(super) async fn read(client: &Client, desired: &Desired) -> Observed<RestoreJob> {
    let (namespace, name) = (&desired.namespace, names::restore_job(&desired.name));
    let jobs: Api<Job> = Api::namespaced(client.clone(), namespace);
    let job = with_timeout(jobs.get_opt(&name)).await.map_err(|error| error.message())?;
    let pods: Api<Pod> = Api::namespaced(client.clone(), namespace);
    let selector =
        ListParams::default().labels(&format!("{}={}", names::RESTORE_LABEL, desired.name));
    let mut pods = with_timeout(pods.list(&selector)).await.map_err(|error| error.message())?.items;
    pods.sort_by_key(ResourceExt::creation_timestamp);
    let latest_pod = pods.last().and_then(ResourceExt::uid);
    let pods: Vec<RestorePod> = pods.iter().map(|pod| RestorePod::new(pod, CONTAINER)).collect();
    let events = &Api::namespaced(client.clone(), namespace);
    let start_error = match pods.last().map(|pod| &pod.attempt) {
        // A new namespace briefly has no default service account.
        None => event_message(events, job.as_ref().and_then(ResourceExt::uid), "FailedCreate")
            .await
            .filter(|error| !error.contains("serviceaccount \"default\" not found")),
        // Other mount errors usually end when the volume is attached.
        Some(Attempt::Pending(None)) => event_message(events, latest_pod, "FailedMount")
            .await
            .filter(|error| error.contains("\" not found") || error.contains("non-existent")),
        Some(_) => None,
    };
    Ok(RestoreJob { job: job.map(|job| json!(job)), pods, start_error })
}

/// Returns the message of the latest event with `reason` about the object with this UID.
async fn event_message(events: &Api<Event>, uid: Option<String>, reason: &str) -> Option<String> {
    let fields = format!("involvedObject.uid={},reason={reason}", uid?);
    let events = with_timeout(events.list(&ListParams::default().fields(&fields))).await.ok()?;
    parse::create_error(&events.items)
}
