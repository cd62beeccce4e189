//! Chooses which servers a rollout restarts next.

use std::collections::BTreeSet;

use super::cordon;
use super::halting::Halt;
use super::phase::Phase;
use crate::crd::status::{HaltCause, RolloutPhase};
use crate::model::quorum::{ServerId, majority};
use crate::observed::quorum_view::{LeaderView, QuorumView};
use crate::observed::server::Server;
use crate::observed::server_report::ServerReport;
use crate::plan::context::PlanContext;
use crate::plan::gate::Disruption;
use crate::plan::membership::Membership;
use crate::plan::{site_gate, timing};

/// How long a stopped server is left alone when there is no quorum. It may come back unchanged and
/// restore the quorum.
const QUORUM_LOSS_GRACE_SECONDS: i64 = 60;

/// Returns the disruption of a restart on the target revision.
pub fn disruption(context: &PlanContext<'_>, last_good: Option<&str>) -> Disruption {
    let is_new = last_good.is_some_and(|good| good != context.target_name);
    if is_new { Disruption::Revision } else { Disruption::Revert }
}

/// Whether all remaining restarts on a new revision wait for a maintenance window. A rollout first
/// waits for the voter that it has restarted.
pub fn waits_for_window(context: &PlanContext<'_>) -> bool {
    let restrictions = context.restrictions();
    let target = context.target_name;
    let mut left = context.servers.iter().filter(|server| {
        server.runs_other_than(target)
            || timing::is_pod_overdue_on_other_revision(context, server, target)
    });
    let is_rolling = context.recorded_rollout().is_some_and(|it| it.phase == RolloutPhase::Rolling);
    let is_coming_back =
        |server: &Server| server.has_vote && !server.is_up() && !server.runs_other_than(target);
    let is_finishing = is_rolling && context.servers.iter().any(is_coming_back);
    let is_blocked = |server| restrictions.check(Disruption::Revision, Some(server)).is_err();
    left.next().is_some_and(is_blocked) && left.all(is_blocked) && !is_finishing
}

/// Returns the servers to restart next.
pub fn next(
    context: &PlanContext<'_>,
    phase: &Phase,
    target: &str,
    last_good: Option<&str>,
) -> BTreeSet<ServerId> {
    if matches!(context.membership, Membership::Foreign(_)) {
        return BTreeSet::new();
    }
    match phase {
        Phase::Rolling => next_while_rolling(context, target, last_good),
        // Touch nothing that may be needed to find the lost writes.
        Phase::Halted(Halt { cause: HaltCause::CommittedWentBack, .. }) => BTreeSet::new(),
        Phase::Halted(_) if matches!(context.view, QuorumView::NoQuorum { .. }) => {
            last_good.map(|good| stuck(context, good, last_good)).unwrap_or_default()
        }
        _ => BTreeSet::new(),
    }
}

fn next_while_rolling(
    context: &PlanContext<'_>,
    target: &str,
    last_good: Option<&str>,
) -> BTreeSet<ServerId> {
    match context.view {
        QuorumView::Healthy(leader_view) | QuorumView::Unsettled { leader_view, .. } => {
            next_with_quorum(context, leader_view, target, last_good).into_iter().collect()
        }
        QuorumView::NoQuorum { .. } => {
            let stuck = stuck(context, target, last_good);
            // An ensemble that has formed had a working revision, even if the operator never
            // observed which one.
            if last_good.map_or(!has_formed(context), |good| good == target) {
                return stuck;
            }
            next_to_try(context, target, last_good, &stuck).into_iter().collect()
        }
        QuorumView::Unknown { .. } => BTreeSet::new(),
    }
}

/// Returns the server that tries an unproven revision while there is no quorum.
///
/// One server tries it first. No further server follows if that one does not run either, or if the
/// running servers are a majority, since the revision may then be what prevents a quorum. Only
/// servers that cannot recover on their own follow.
fn next_to_try(
    context: &PlanContext<'_>,
    target: &str,
    last_good: Option<&str>,
    stuck: &BTreeSet<ServerId>,
) -> Option<ServerId> {
    if timing::restarting(context).is_some()
        || context.servers_on(target).any(Server::is_stopped)
        || context.servers.iter().any(|server| server.awaits_revision(target))
    {
        return None;
    }
    let is_stuck = |server: &&Server| stuck.contains(&server.member.id);
    // Prefer a server that is already on an unproven revision, so that their number does not grow.
    let mut tried =
        context.servers.iter().filter(|server| is_unproven(server, last_good)).peekable();
    if tried.peek().is_none() {
        let stuck = context.servers.iter().filter(is_stuck);
        let first = stuck.min_by_key(|server| (server.has_no_node(), !server.is_stopped()));
        return first.map(|server| server.member.id);
    }
    let is_tried = context.unpromoted().is_none() && context.servers_on(target).next().is_some();
    let must_wait = is_tried && may_form_quorum(context, target, last_good);
    if !must_wait && let Some(server) = tried.find(is_stuck) {
        return Some(server.member.id);
    }
    // The servers of a standby do not need each other, so one that is up proves the revision.
    if context.unpromoted().is_some() && context.servers_on(target).any(Server::is_up) {
        return stuck.first().copied();
    }
    let voters = || context.all_servers().filter(|server| server.has_vote);
    // An empty server cannot vote until it has synced from a leader.
    let running = voters().filter(|server| server.report.is_some() && !server.is_empty()).count();
    if running >= majority(voters().count()) {
        return None;
    }
    let next = context.servers.iter().filter(is_stuck).find(|server| server.is_stuck())?;
    Some(next.member.id)
}

/// Whether a majority of the voters run `target` or the last good revision, or may come back on
/// their own. Another restart would then only spread a revision that may be bad.
fn may_form_quorum(context: &PlanContext<'_>, target: &str, last_good: Option<&str>) -> bool {
    let may_vote = |server: &&Server| match server.report {
        Some(_) => !server.is_empty() && (server.runs(target) || !is_unproven(server, last_good)),
        None => {
            let timeout = context.desired.rollout.member_timeout_seconds;
            let down = timing::not_ready_seconds(context, server);
            !server.is_stuck() && down.is_some_and(|down| down < timeout)
        }
    };
    let voters = || context.all_servers().filter(|server| server.has_vote);
    voters().filter(may_vote).count() >= majority(voters().count())
}

/// Whether the ensemble has formed. Also checks the servers' reports, because the bootstrap
/// ConfigMap is closed only after the operator has observed them.
fn has_formed(context: &PlanContext<'_>) -> bool {
    let mut reports = context.servers.iter().filter_map(|server| server.report.as_ref());
    context.formed || reports.any(ServerReport::has_formed)
}

/// Whether a last good revision exists and the server runs a different one.
fn is_unproven(server: &Server, last_good: Option<&str>) -> bool {
    last_good.is_some_and(|good| server.runs_other_than(good))
}

/// The place of a server in a rollout. The fields are compared in order, and the server with the
/// lowest value restarts first. `false` is lower than `true`.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct RestartRank {
    /// Whether it is a joining server that is down, and that the ensemble does not need yet.
    is_later: bool,
    is_up: bool,
    is_proven: bool,
    has_no_node: bool,
    /// Whether it is not crash-looping.
    is_steady: bool,
    is_leader: bool,
    /// The position of its zone in the ensemble.
    zone: Option<usize>,
    id: ServerId,
}

/// Returns the next server to restart. Servers that are down come first, including those whose pod
/// is rejected on the old revision. Crash-looping servers follow, then the rest zone by zone, with
/// the leader last.
fn next_with_quorum(
    context: &PlanContext<'_>,
    leader_view: &LeaderView,
    target: &str,
    last_good: Option<&str>,
) -> Option<ServerId> {
    let zones = context.ensemble.zones();
    // A new revision does not help a server that has the wrong volume or waits at startup.
    let stale = context.servers.iter().filter(|server| {
        let is_stale = server.runs_other_than(target) && !cordon::blocks_restart(context, server);
        let can_be_helped = server.other_ensemble.is_none() && server.wait_reason.is_none();
        (is_stale && can_be_helped)
            || timing::is_pod_overdue_on_other_revision(context, server, target)
    });
    let restrictions = context.restrictions();
    let disruption = disruption(context, last_good);
    let stale = stale.filter(|server| restrictions.check(disruption, Some(server)).is_ok());
    let is_any_down = context.servers.iter().any(|server| server.has_vote && !server.is_up());
    let no_voter_may_restart = is_any_down || leader_view.voters.len() == 1;
    let next = stale.min_by_key(|server| {
        // A joining server that is down serves no clients and proves nothing, so it comes last. The
        // exception is when no voter may restart, because one is down or there is only one. The
        // joining server may then be the replacement that is needed.
        let is_needed = no_voter_may_restart && server.is_stuck();
        RestartRank {
            is_later: !server.has_vote && !server.is_up() && !is_needed,
            is_up: server.is_up(),
            is_proven: !is_unproven(server, last_good),
            has_no_node: server.has_no_node(),
            is_steady: !server.is_flapping(),
            is_leader: server.member.id == leader_view.leader,
            zone: zones.iter().position(|zone| zone.name == server.member.zone),
            id: server.member.id,
        }
    });
    // No serving server is restarted while a voter is down. In the meantime, lost pods are
    // recreated on the last good revision.
    let may_restart = |server: &Server| {
        !is_any_down && site_gate::has_turn(context) && !site_gate::restarts_last(context, server)
    };
    // An unproven revision may be why other sites do not reach a server.
    let is_down = |server: &Server| {
        !server.is_up()
            && (!server.serves_unreached(context.inventory) || is_unproven(server, last_good))
    };
    next.filter(|server| is_down(server) || may_restart(server)).map(|server| server.member.id)
}

/// Returns the servers that have not served for a while and are on a revision other than `wanted`.
///
/// Running servers are left alone, unless their revision is unproven and so may be the cause.
/// Before the ensemble has formed there is no quorum that could return, so neither the grace period
/// nor this exception applies.
fn stuck(context: &PlanContext<'_>, wanted: &str, last_good: Option<&str>) -> BTreeSet<ServerId> {
    let grace = if has_formed(context) { QUORUM_LOSS_GRACE_SECONDS } else { 0 };
    let is_suspect = |server: &Server| {
        let is_loading = server.report.as_ref().is_some_and(|report| report.loading().is_some());
        // A single voter cannot be waiting for its peers.
        let is_alone =
            context.all_servers().all(|other| other.has_vote == (other.member == server.member));
        // Neither can a server of a standby, and it may lack the credentials for its source.
        let is_alone = is_alone || context.unpromoted().is_some();
        !is_loading && (is_unproven(server, last_good) || last_good.is_none() || is_alone)
    };
    let is_stuck = |server: &&Server| {
        let may_restart = server.is_stopped() || !has_formed(context) || is_suspect(server);
        let is_stale = may_restart && server.runs_other_than(wanted);
        let is_past_grace =
            timing::not_ready_seconds(context, server).is_some_and(|down| down >= grace);
        (is_stale && is_past_grace)
            || timing::is_pod_overdue_on_other_revision(context, server, wanted)
    };
    context.servers.iter().filter(is_stuck).map(|server| server.member.id).collect()
}
