//! Records Kubernetes events on a resource.
//!
//! An event is recorded before the corresponding status write, so a crash between the two loses no
//! event. Its name is derived from its content and the resource's version. The next process finds
//! the same version and derives the same name, so it creates no duplicate.

use std::fmt::Display;

use jiff::Timestamp;
use k8s_openapi::api::core::v1::ObjectReference;
use k8s_openapi::api::events::v1::Event as KubeEvent;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{MicroTime, ObjectMeta};
use kube::api::PostParams;
use kube::core::Status;
use kube::{Api, Client, Resource};
use planner::events::{Event, EventType};
use planner::names;
use tracing::{info, warn};

use crate::kubernetes::api_server::with_timeout;

/// The API server's limit on an event's note, in bytes.
const NOTE_BYTES_MAX: usize = 1024;

/// The resource that an event is about, at the version that was read.
pub struct EventTarget(ObjectReference);

impl EventTarget {
    /// Refers to `resource`. `object_ref` alone omits the version, without which a repeated event
    /// would get the name of the earlier one and be dropped.
    pub fn new<K: Resource>(resource: &K, kind: &K::DynamicType) -> Self {
        let resource_version = resource.meta().resource_version.clone();
        Self(ObjectReference { resource_version, ..resource.object_ref(kind) })
    }

    /// Refers to `resource` for an event about a write outside Kubernetes. Such a write leaves the
    /// version as it is, so the event is recorded even if it equals an earlier one.
    pub fn without_version<K: Resource<DynamicType = ()>>(resource: &K) -> Self {
        Self(resource.object_ref(&()))
    }
}

/// Records events in the name of this process.
#[derive(Clone)]
pub struct EventRecorder {
    /// The Kubernetes client.
    pub client: Client,
    /// The name of this process.
    pub identity: String,
}

impl EventRecorder {
    /// Records an event on a resource. A failure is logged and otherwise ignored.
    pub async fn record(&self, EventTarget(about): &EventTarget, event: &Event<impl Display>) {
        info!(reason = %event.reason, note = event.note, "event");
        let namespace = about.namespace.as_deref().unwrap_or_default();
        let api: Api<KubeEvent> = Api::namespaced(self.client.clone(), namespace);
        let kube_event = self.to_kube_event(about, event);
        match with_timeout(api.create(&PostParams::default(), &kube_event)).await {
            Err(error) if error.status().is_some_and(Status::is_already_exists) => {}
            Err(error) => warn!(%error, reason = %event.reason, "failed to record the event"),
            Ok(_) => {}
        }
    }

    /// Records several events on `resource`.
    pub async fn record_all<K>(&self, resource: &K, events: &[Event<impl Display>])
    where
        K: Resource<DynamicType = ()>,
    {
        for event in events {
            self.record(&EventTarget::new(resource, &()), event).await;
        }
    }

    fn to_kube_event(&self, about: &ObjectReference, event: &Event<impl Display>) -> KubeEvent {
        let reason = event.reason.to_string();
        let now = Timestamp::now();
        let occasion = about.resource_version.clone().unwrap_or_else(|| now.to_string());
        let hash = names::hash8(&(&about.uid, occasion, &reason, &event.note));
        let name = about.name.as_deref().unwrap_or_default();
        let type_ = match event.type_ {
            EventType::Normal => "Normal",
            EventType::Warning => "Warning",
        };
        KubeEvent {
            metadata: ObjectMeta {
                name: Some(format!("{name}.{hash}")),
                namespace: about.namespace.clone(),
                ..ObjectMeta::default()
            },
            type_: Some(type_.to_owned()),
            reason: Some(reason),
            note: Some(truncated(&event.note)),
            action: Some(event.action.to_owned()),
            event_time: Some(MicroTime(now)),
            reporting_controller: Some(names::FIELD_MANAGER.to_owned()),
            reporting_instance: Some(self.identity.clone()),
            regarding: Some(about.clone()),
            related: event.pod.as_ref().map(|pod| ObjectReference {
                api_version: Some("v1".to_owned()),
                kind: Some("Pod".to_owned()),
                name: Some(pod.clone()),
                namespace: about.namespace.clone(),
                ..ObjectReference::default()
            }),
            ..KubeEvent::default()
        }
    }
}

/// Truncates `note` to [`NOTE_BYTES_MAX`], at a character boundary.
fn truncated(note: &str) -> String {
    note.get(..note.floor_char_boundary(NOTE_BYTES_MAX)).unwrap_or_default().to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn note_is_truncated_to_the_api_server_limit() {
        assert_eq!(truncated("1 → 2"), "1 → 2");
        assert_eq!(truncated(&"→".repeat(1000)), "→".repeat(NOTE_BYTES_MAX / 3));
    }
}
