//! A Kubernetes event, as plain data.

use crate::model::reasons::EventReason;

/// A Kubernetes event to record.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Event<R = EventReason> {
    /// Whether the event is a warning.
    pub type_: EventType,
    /// The machine-readable reason.
    pub reason: R,
    /// The action that was taken, as one word.
    pub action: &'static str,
    /// The human-readable message.
    pub note: String,
    /// The name of the related pod, if any.
    pub pod: Option<String>,
}

/// The type of a Kubernetes event.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EventType {
    /// Informational.
    Normal,
    /// May need an administrator's attention.
    Warning,
}

pub(super) fn normal(reason: EventReason, action: &'static str, note: String) -> Event {
    Event { type_: EventType::Normal, reason, action, note, pod: None }
}

pub(super) fn warning(reason: EventReason, action: &'static str, note: String) -> Event {
    Event { type_: EventType::Warning, ..normal(reason, action, note) }
}
