//! Builds the status patch for failures that prevent a normal status update.
//!
//! One case is a resource that this operator cannot parse, because the CRD is from another version
//! or the resource predates the CRD's validation rules. The other is reconciles that keep failing
//! before they write the status.

use std::time::Duration;

use jiff::Timestamp;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, Time};
use serde_json::{Value, json};

use crate::events::{Event, EventType};
use crate::model::deadlines::{self, CHECK_API_SERVER, RETRIES};
use crate::model::reasons::{ConditionStatus, ConditionType, EventReason, Reason};

/// Returns the event and the merge patch that report a resource as unparsable. The patch changes
/// only `Ready` and `Stalled`. Returns `None` if the status already reports this, or if an operator
/// other than `own` manages the resource.
pub fn unreadable(
    resource: &Value,
    own: &str,
    error: &str,
    now: Timestamp,
) -> Option<(Event, Value)> {
    let message = format!(
        "The operator cannot parse this resource and is leaving the ensemble unchanged: {error}. \
         Correct the resource, or run the operator version that matches the installed CRD."
    );
    stall(resource, own, (Reason::Unreadable, EventReason::Unreadable), message, now)
}

/// Whether reconciles that have failed for this long set `Stalled`.
pub fn is_overdue(failing_for: Duration) -> bool {
    failing_for >= RETRIES
}

/// Returns the event and the merge patch that report reconciles that keep failing with `error`.
/// Returns `None` in the same cases as [`unreadable`].
pub fn failing(resource: &Value, own: &str, error: &str, now: Timestamp) -> Option<(Event, Value)> {
    let cause =
        format!("Reconciliation keeps failing, so the rest of this status is out of date: {error}");
    let reason = Reason::ReconcileFailed;
    let message = deadlines::message(&cause, RETRIES, CHECK_API_SERVER);
    stall(resource, own, (reason, EventReason::ReconcileFailed), message, now)
}

fn stall(
    resource: &Value,
    own: &str,
    (reason, event_reason): (Reason, EventReason),
    message: String,
    now: Timestamp,
) -> Option<(Event, Value)> {
    let (metadata, status) = (&resource["metadata"], &resource["status"]);
    if status["operator"].as_str().is_some_and(|operator| operator != own) {
        return None;
    }
    let mut conditions: Vec<Value> = status["conditions"].as_array().cloned().unwrap_or_default();
    let before = conditions.clone();
    for (type_, condition_status) in [
        (ConditionType::Ready, ConditionStatus::False),
        (ConditionType::Stalled, ConditionStatus::True),
    ] {
        let at = conditions.iter().position(|it| it["type"] == type_.as_str());
        let old = at.map(|at| conditions.remove(at));
        let since = old.filter(|old| old["status"] == condition_status.as_str());
        let since = since.and_then(|old| old["lastTransitionTime"].as_str()?.parse().ok());
        let condition = Condition {
            type_: type_.as_str().to_owned(),
            status: condition_status.as_str().to_owned(),
            reason: reason.to_string(),
            message: message.clone(),
            last_transition_time: Time(since.unwrap_or(now)),
            observed_generation: metadata["generation"].as_i64(),
        };
        let condition = serde_json::to_value(condition).expect("a condition serializes to JSON");
        conditions.insert(at.unwrap_or(conditions.len()), condition);
    }
    if conditions == before {
        return None;
    }
    let patch = json!({
        "metadata": { "uid": metadata["uid"], "resourceVersion": metadata["resourceVersion"] },
        "status": { "conditions": conditions },
    });
    let event = Event {
        type_: EventType::Warning,
        reason: event_reason,
        action: "Observe",
        note: message,
        pod: None,
    };
    Some((event, patch))
}
