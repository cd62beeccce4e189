//! What is answered about a pool, and what is told as an event.

use jiff::Timestamp;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;
use kube_core::ResourceExt;

use crate::crd::{ZabObserverPool, ZabObserverPoolStatus};
use crate::events::{Notice, Worry};
use crate::names;
use crate::outcome::{Failure, Outcome};
use crate::plan::step::Step;
use crate::status::{Finding, PLAN_LINES_MAX, merge};
use crate::words::{ConditionType, EventReason, Reason, Truth};

use super::found::Found;
use super::stalled::{cause, last_progress, stalled};

/// The recorded status of `pool`, without the conditions that others have put there.
pub fn own(pool: &ZabObserverPool) -> ZabObserverPoolStatus {
    let mut status = pool.status.clone().unwrap_or_default();
    let types = [ConditionType::Ready, ConditionType::Stalled].map(ConditionType::as_str);
    status.conditions.retain(|condition| types.contains(&condition.type_.as_str()));
    status
}

/// The status of a pool of the ensemble `cluster` after a pass.
pub fn status(
    found: &Found,
    cluster: &str,
    outcome: &Outcome,
    now: Timestamp,
) -> ZabObserverPoolStatus {
    let pool = &found.pool;
    let count = |number: usize| i32::try_from(number).unwrap_or(i32::MAX);
    let up = found.servers.iter().filter(|server| server.is_up()).count();
    let is_its = |failure: &&Failure| found.is_about(&failure.step);
    let failed: Vec<&Failure> = outcome.failed.iter().filter(is_its).collect();
    let lines = failed.iter().map(ToString::to_string);
    let waits = found.waits.iter().map(|wait| format!("waiting: {}", wait.sentence));
    let ready =
        |truth, reason, sentence| Finding::new(ConditionType::Ready, truth, reason, sentence);
    let finding = match (failed.iter().find(|it| it.kind.is_error()), found.waits.first()) {
        (Some(failure), _) => ready(Truth::False, Reason::StepFailed, failure.to_string()),
        (None, Some(wait)) => ready(Truth::False, wait.reason, wait.sentence.clone()),
        (None, None) => {
            let sentence = match up {
                0 => "No observers are asked for.".to_owned(),
                up => format!("All observers are up: {up}."),
            };
            ready(Truth::True, Reason::Ready, sentence)
        }
    };
    let waiting = cause(found, &failed).map(|it| (it, last_progress(found, count(up), now)));
    let stalled = stalled(waiting.as_ref(), now);
    ZabObserverPoolStatus {
        observed_generation: Some(pool.generation),
        replicas: count(found.servers.len()),
        ready_replicas: count(up),
        selector: Some(names::selector(&names::pool_selector(cluster, &pool.name))),
        plan: lines.chain(waits).take(PLAN_LINES_MAX).collect(),
        last_progress_time: waiting.map(|(_, since)| since),
        conditions: merge(&found.recorded.conditions, vec![finding, stalled], pool.generation, now),
    }
}

/// The status of a pool whose ensemble is not there.
pub fn without_ensemble(pool: &ZabObserverPool, now: Timestamp) -> ZabObserverPoolStatus {
    let recorded = own(pool);
    let generation = pool.metadata.generation.unwrap_or_default();
    let sentence = format!(
        "There is no ZabCluster {} in this namespace, so no observer serves anybody. Make it, or \
         delete the pool.",
        pool.spec.cluster
    );
    let findings = [(ConditionType::Ready, Truth::False), (ConditionType::Stalled, Truth::True)]
        .map(|(type_, truth)| Finding::new(type_, truth, Reason::NoEnsemble, sentence.clone()));
    ZabObserverPoolStatus {
        observed_generation: Some(generation),
        ready_replicas: 0,
        selector: Some(names::selector(&names::pool_selector(
            &pool.spec.cluster,
            &pool.name_any(),
        ))),
        plan: vec![format!("waiting: {sentence}")],
        conditions: merge(&recorded.conditions, findings.into(), generation, now),
        ..recorded
    }
}

/// What to tell of a pool after a pass that has `done` this for it.
pub fn notices<'a>(
    before: &ZabObserverPoolStatus,
    after: &ZabObserverPoolStatus,
    done: impl Iterator<Item = &'a Step>,
) -> Vec<Notice> {
    let notice = |reason, action, note: &str| Notice {
        worry: Worry::Normal,
        reason,
        action,
        note: note.to_owned(),
        pod: None,
    };
    let changes = done.filter_map(|step| match step {
        Step::ChangeObservers(change) => {
            let note = format!("Observers change: {}.", change.what);
            Some(notice(EventReason::MembersChanged, "Reconfigure", &note))
        }
        _ => None,
    });
    let ready = |status: &ZabObserverPoolStatus| status.conditions.first().cloned();
    let told = |old: &Condition, new: &Condition| old.status == new.status;
    let new = ready(after).filter(|new| !ready(before).is_some_and(|old| told(&old, new)));
    let answer = new.and_then(|new| {
        let truth = Truth::ALL.iter().find(|truth| truth.as_str() == new.status)?;
        let reason = EventReason::Condition(ConditionType::Ready, *truth);
        Some(notice(reason, "Observe", &new.message))
    });
    changes.chain(answer).collect()
}
