//! Computes the `Stalled` condition of an observer pool, with the same deadlines as for an
//! ensemble.

use std::time::Duration;

use jiff::Timestamp;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;

use super::pool_state::PoolState;
use crate::model::deadlines::{self, Rule};
use crate::model::reasons::{ConditionStatus, ConditionType, Reason};
use crate::outcome::Failure;
use crate::plan::step::Wait;
use crate::status::Finding;

/// Returns what the pool waits for, unless the spec requests the wait. A failed step counts from
/// its second failure.
pub(super) fn cause(state: &PoolState, failed: &[&Failure]) -> Option<Wait> {
    if state.problems().any(|wait| wait.reason.rule() == Rule::Requested) {
        return None;
    }
    let repeated = failed.iter().map(|it| it.to_wait()).find(|it| it.is_in(&state.recorded.waits));
    let failure = repeated.map(|wait| Wait { reason: Reason::StepFailed, ..wait });
    failure.or_else(|| state.problems().next().cloned())
}

/// Returns `status.lastProgressTime` for a waiting pool of which `up` observers are up. A spec
/// change, an additional ready observer or a new probe counts as progress.
pub(super) fn last_progress(state: &PoolState, up: i32, now: Timestamp) -> Time {
    let recorded = &state.recorded;
    let unproven = Reason::StorageClassUnproven;
    let is_probe_new = state.problems().next().is_some_and(|wait| wait.reason == unproven)
        && recorded.conditions.iter().all(|it| it.reason != unproven.as_str())
        && recorded.waits.iter().all(|it| it.reason != Reason::StepFailed.as_str());
    let has_progressed = recorded.observed_generation != Some(state.pool.generation)
        || up > recorded.ready_replicas
        || is_probe_new;
    let earlier = recorded.last_progress_time.clone().filter(|_| !has_progressed);
    // The API server stores whole seconds.
    earlier.unwrap_or_else(|| Time(Timestamp::from_second(now.as_second()).unwrap_or(now)))
}

/// Returns the `Stalled` condition, which is true if the wait has exceeded its deadline since the
/// last progress.
pub(super) fn stalled(waiting: Option<&(Wait, Time)>, now: Timestamp) -> Finding {
    let type_ = ConditionType::Stalled;
    let overdue = waiting.and_then(|(Wait { reason, message: cause, .. }, since)| {
        let waited = Duration::try_from(now.duration_since(since.0)).unwrap_or_default();
        let message = match reason.rule() {
            Rule::NeedsAdministrator => Some(cause.clone()),
            Rule::After(deadline, action) | Rule::AfterRestart(deadline, action) => {
                (waited >= deadline).then(|| deadlines::message(cause, deadline, action))
            }
            Rule::Requested => None,
        };
        Some(Finding::new(type_, ConditionStatus::True, *reason, message?))
    });
    let not_stalled = || {
        Finding::new(type_, ConditionStatus::False, Reason::NotStalled, "No operation is overdue.")
    };
    overdue.unwrap_or_else(not_stalled)
}
