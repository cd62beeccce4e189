//! The conditions: each answers one question, in a sentence.

pub(super) mod finding;

mod nodes;
mod progress;
mod quorum;
mod spec;
mod zones;

use crate::crd::ZabClusterStatus;
use crate::inventory::Inventory;
use crate::outcome::Outcome;
use crate::plan::phase::Phase;
use crate::plan::{Plan, Report};
use crate::words::{ConditionType, Reason, Truth};
use finding::{Finding, all};

/// All conditions. All are there from the first pass on.
pub(super) fn findings(
    inventory: &Inventory,
    plan: &Plan,
    outcome: &Outcome,
    status: &ZabClusterStatus,
) -> Vec<Finding> {
    let found = &plan.report;
    let quorum = quorum::healthy(found);
    let progressing = progress::progressing(plan, outcome, status);
    let degraded = progress::degraded(found, outcome);
    let membership = spec::membership(found);
    let stalled = progress::stalled(plan, outcome, &inventory.recorded);
    let storage = spec::storage(inventory, found, outcome);
    let carried_out = [&membership, &storage];
    let ready = ready(found, &quorum, &stalled, [&progressing, &degraded], carried_out, status);
    let recovery = quorum::recovery_required(found, &quorum);
    vec![
        ready,
        quorum::available(found, &quorum),
        progressing,
        degraded,
        quorum,
        zones::tolerant(found),
        membership,
        storage,
        spec::update_available(&found.desired),
        stalled,
        recovery,
        nodes::separate(found),
    ]
}

/// The summary: a quorum serves, all servers are up, and the whole spec is carried out.
fn ready(
    found: &Report,
    quorum: &Finding,
    stalled: &Finding,
    [progressing, degraded]: [&Finding; 2],
    [membership, storage]: [&Finding; 2],
    status: &ZabClusterStatus,
) -> Finding {
    let finding =
        |status, reason, sentence| Finding::new(ConditionType::Ready, status, reason, sentence);
    let because = |other: &Finding| finding(Truth::False, other.reason, other.sentence.clone());
    if let Some(wait) = found.wait(&Reason::STANDSTILL) {
        let in_the_way = found.wait(&[Reason::CannotStart, Reason::PoolMissing]);
        let in_the_way = in_the_way.or_else(|| found.wait(&[Reason::NameTaken]));
        let wait = in_the_way.filter(|_| wait.reason == Reason::Stopping).unwrap_or(wait);
        return Finding::because(ConditionType::Ready, Truth::False, wait);
    }
    // The column STATUS shows this reason. `NoLeader` would look like an election.
    if let Some(wait) = found.wait(&[Reason::DataLost, Reason::Restoring]) {
        return Finding::because(ConditionType::Ready, Truth::False, wait);
    }
    if matches!(found.rolling.phase, Phase::Halted(_)) {
        return because(degraded);
    }
    if quorum.status != Truth::True && found.formed && found.ensemble.is_some() {
        return because(quorum);
    }
    if stalled.status == Truth::True {
        return because(stalled);
    }
    if let Some(wait) = found.wait(&[Reason::Fencing, Reason::Fenced]) {
        return Finding::because(ConditionType::Ready, Truth::False, wait);
    }
    if !found.formed && degraded.status == Truth::True {
        return because(degraded);
    }
    if progressing.status == Truth::True {
        return because(progressing);
    }
    if degraded.status != Truth::False {
        return because(degraded);
    }
    if progressing.status != Truth::False || matches!(found.rolling.phase, Phase::Paused(_)) {
        return because(progressing);
    }
    if let Some(not_yet) = [membership, storage].into_iter().find(|f| f.status == Truth::False) {
        return because(not_yet);
    }
    let leader = status.membership.as_ref().map_or("", |membership| membership.leader.as_str());
    finding(Truth::True, Reason::Ready, format!("{} up; {leader} leads.", all(found.servers.len())))
}
