//! Computes the status and the events of an observer pool.

use jiff::Timestamp;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;
use kube_core::ResourceExt;

use crate::crd::{ZabObserverPool, ZabObserverPoolStatus};
use crate::events::{Event, EventType, for_server_step};
use crate::model::reasons::{ConditionStatus, ConditionType, EventReason, Reason};
use crate::names;
use crate::outcome::{Failure, Outcome};
use crate::plan::step::Step;
use crate::plan::storage::volume_probe;
use crate::plan::wait::{self, Wait};
use crate::status::{Finding, PLAN_LINES_MAX, merge};

use super::pool_state::PoolState;
use super::stalled::{cause, last_progress, stalled};

/// Returns the recorded status of `pool`, without the conditions that other controllers added.
pub fn recorded_status(pool: &ZabObserverPool) -> ZabObserverPoolStatus {
    let mut status = pool.status.clone().unwrap_or_default();
    let types = [ConditionType::Ready, ConditionType::Stalled].map(ConditionType::as_str);
    status.conditions.retain(|condition| types.contains(&condition.type_.as_str()));
    status
}

/// Returns the status of a pool of the ZabCluster `cluster` after a reconcile.
pub fn status(
    state: &PoolState,
    cluster: &str,
    outcome: &Outcome,
    now: Timestamp,
) -> ZabObserverPoolStatus {
    let pool = &state.pool;
    let count = |number: usize| i32::try_from(number).unwrap_or(i32::MAX);
    let up = state.servers.iter().filter(|server| server.is_up()).count();
    let is_of_pool = |failure: &&Failure| state.owns_step(&failure.step);
    let failed: Vec<&Failure> = outcome.failed.iter().filter(is_of_pool).collect();
    let lines = failed.iter().map(ToString::to_string);
    let waits = state.waits.iter().map(|wait| format!("waiting: {}", wait.message));
    let warnings = state.warnings.iter().map(|warning| format!("warning: {warning}."));
    let ready =
        |status, reason, message| Finding::new(ConditionType::Ready, status, reason, message);
    let finding = match (failed.iter().find(|it| it.kind.is_error()), state.problems().next()) {
        (Some(failure), _) => {
            ready(ConditionStatus::False, Reason::StepFailed, failure.to_string())
        }
        (None, Some(wait)) => ready(ConditionStatus::False, wait.reason, wait.message.clone()),
        (None, None) => {
            let message = match up {
                0 => "The pool is scaled to zero.".to_owned(),
                up => format!("All observers are up ({up} of {up})."),
            };
            match state.waits.first() {
                Some(it) => ready(ConditionStatus::True, it.reason, message + " " + &it.message),
                None => ready(ConditionStatus::True, Reason::Ready, message),
            }
        }
    };
    let waiting = cause(state, &failed).map(|it| (it, last_progress(state, count(up), now)));
    let stalled = stalled(waiting.as_ref(), now);
    let all = Vec::from_iter(failed.iter().map(|it| it.to_wait()).chain(state.waits.clone()));
    ZabObserverPoolStatus {
        observed_generation: Some(pool.generation),
        replicas: count(state.servers.len()),
        ready_replicas: count(up),
        selector: Some(names::selector(&names::pool_selector(cluster, &pool.name))),
        storage: volume_probe::recorded_classes(pool.classes.clone(), state.may_have_probe),
        plan: lines.chain(waits).chain(warnings).take(PLAN_LINES_MAX).collect(),
        waits: wait::to_status(&all, &state.recorded.waits, now),
        skip_window_nonce: state.skip_window_nonce.clone(),
        own_skip_window_nonce: state.own_skip_window_nonce.clone(),
        last_progress_time: waiting.map(|(_, since)| since),
        conditions: merge(&state.recorded.conditions, vec![finding, stalled], pool.generation, now),
    }
}

/// Returns the status of a pool whose ZabCluster does not exist.
pub fn without_ensemble(pool: &ZabObserverPool, now: Timestamp) -> ZabObserverPoolStatus {
    let recorded = recorded_status(pool);
    let generation = pool.metadata.generation.unwrap_or_default();
    let message = format!(
        "ZabCluster {} does not exist in this namespace, so the pool serves no clients. Create \
         the ZabCluster, or delete the pool.",
        pool.spec.cluster
    );
    let findings = [
        (ConditionType::Ready, ConditionStatus::False),
        (ConditionType::Stalled, ConditionStatus::True),
    ]
    .map(|(type_, value)| Finding::new(type_, value, Reason::NoEnsemble, message.clone()));
    ZabObserverPoolStatus {
        observed_generation: Some(generation),
        ready_replicas: 0,
        selector: Some(names::selector(&names::pool_selector(
            &pool.spec.cluster,
            &pool.name_any(),
        ))),
        plan: vec![format!("waiting: {message}")],
        waits: wait::to_status(&[Wait::new(Reason::NoEnsemble, message)], &recorded.waits, now),
        conditions: merge(&recorded.conditions, findings.into(), generation, now),
        ..recorded
    }
}

/// Returns the events to emit for a pool. `done` holds the pool's steps that this reconcile
/// executed.
pub fn events<'a>(
    before: &ZabObserverPoolStatus,
    after: &ZabObserverPoolStatus,
    done: impl Iterator<Item = &'a Step>,
) -> Vec<Event> {
    let event = |reason, action, note: &str| Event {
        type_: EventType::Normal,
        reason,
        action,
        note: note.to_owned(),
        pod: None,
    };
    let changes = done.filter_map(|step| match step {
        Step::ChangeObservers(change) => {
            let note = format!("The observers changed: {}.", change.summary);
            Some(event(EventReason::MembersChanged, "Reconfigure", &note))
        }
        _ => for_server_step(step, "ZabObserverPool"),
    });
    let ready = |status: &ZabObserverPoolStatus| status.conditions.first().cloned();
    let is_unchanged = |old: &Condition, new: &Condition| old.status == new.status;
    let new = ready(after).filter(|new| !ready(before).is_some_and(|old| is_unchanged(&old, new)));
    let transition = new.and_then(|new| {
        let value = ConditionStatus::ALL.iter().find(|value| value.as_str() == new.status)?;
        let reason = EventReason::Condition(ConditionType::Ready, *value);
        Some(event(reason, "Observe", &new.message))
    });
    changes.chain(transition).collect()
}
