//! Transfers leadership to the voter in `spec.leaderTransfer` or to a zone in
//! `spec.preferredLeaderZones`, when that is safe and no other work is pending. Without such a
//! zone, the operator prefers those in which writes are fastest.
//!
//! Each transfer pauses all client requests, so leadership must not flap. It is transferred only
//! in steady state, with exponential backoff if it does not stay in a preferred zone.

use std::collections::BTreeSet;
use std::time::Duration;

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;

use super::persisted_state;
use crate::model::quorum::majority;
use crate::model::reasons::{Property, Reason};
use crate::model::release::Release;
use crate::observed::quorum_view::{LeaderView, QuorumView};
use crate::observed::server::Server;
use crate::plan::context::PlanContext;
use crate::plan::gate::Disruption;
use crate::plan::membership::Membership;
use crate::plan::rollout::RolloutState;
use crate::plan::site_gate;
use crate::plan::step::{LeaderTransfer, PlanBuilder, Step};
use crate::stored::members_json::LeaderMoved;

/// Why leadership moves without a request, and how soon.
#[derive(Clone, Copy)]
struct Policy {
    /// The field of the spec that asks for it, or else its purpose.
    cause: &'static str,
    disruption: Disruption,
    /// How long the voters must be unchanged before a transfer.
    stable_period: Duration,
    /// The initial delay before another transfer, if leadership did not stay.
    backoff_seconds_min: i64,
}

/// A restart is often followed by another one, or by more manual work.
const TO_PREFERRED: Policy = Policy {
    cause: "spec.preferredLeaderZones",
    disruption: Disruption::PreferredZone,
    stable_period: Duration::from_secs(60),
    backoff_seconds_min: 600,
};
const TO_LARGER_ZONE: Policy = Policy { cause: "a larger zone, for faster writes", ..TO_PREFERRED };
/// Every write is slower while a tie-breaker leads, so it hands leadership on at once.
const FROM_TIE_BREAKER: Policy = Policy {
    cause: "spec.sites[].tieBreaker",
    disruption: Disruption::TieBreaker,
    stable_period: Duration::ZERO,
    backoff_seconds_min: 15,
};
/// The limit of the delay, which doubles with each transfer. Older transfers are ignored.
const BACKOFF_SECONDS_MAX: i64 = 86_400;

/// Plans a leadership transfer, or adds a wait that explains the delay.
pub fn plan(context: &PlanContext<'_>, rollout: &RolloutState, builder: &mut PlanBuilder) {
    let QuorumView::Healthy(leader_view) = context.view else { return };
    let is_free =
        builder.steps.iter().all(Step::is_for_volume) && site_gate::lock_blocker(context).is_none();
    // A tie-breaker is often elected when a site is lost, so this does not wait for steady state.
    if is_free && context.server(leader_view.leader).is_some_and(|it| it.member.is_tie_breaker()) {
        return plan_preferred(context, rollout, leader_view, FROM_TIE_BREAKER, builder);
    }
    let is_steady = is_free
        && site_gate::rolling_site(context).is_none()
        && builder.waits.iter().all(|wait| wait.reason.is(Property::Steady))
        && rollout.phase.is_at_rest()
        && *context.membership == Membership::InSync
        && leader_view.synced == leader_view.voters
        && context.servers.iter().all(Server::is_up);
    if !is_steady || leader_view.version == 0 {
        return;
    }
    let request = context.desired.leader_transfer.as_ref();
    match request.filter(|request| request.epoch == leader_view.epoch) {
        Some(request) => plan_requested(context, rollout, leader_view, &request.to, builder),
        None if context.desired.leader_zones.is_empty() => {
            plan_larger_zone(context, rollout, leader_view, builder);
        }
        None => plan_preferred(context, rollout, leader_view, TO_PREFERRED, builder),
    }
}

/// Plans the transfer to a zone with faster writes. A requested leader stays until the next
/// election.
fn plan_larger_zone(
    context: &PlanContext<'_>,
    rollout: &RolloutState,
    leader_view: &LeaderView,
    builder: &mut PlanBuilder,
) {
    let Some(stored) = context.inventory.members() else { return };
    let requested_in = stored.table.leader_requested_in;
    if let Some(target) = stored.table.leader_requested
        && requested_in < Some(leader_view.epoch)
    {
        // A transfer can take several epochs, because a failed election uses one up.
        let mut table = stored.table.clone();
        table.leader_requested = None;
        table.leader_requested_in = (target == leader_view.leader).then_some(leader_view.epoch - 1);
        let purpose = format!("record the result of the requested transfer to server {target}");
        builder.step(persisted_state::replace(context.desired, stored, &table, purpose));
    } else if requested_in != Some(leader_view.epoch - 1) {
        plan_preferred(context, rollout, leader_view, TO_LARGER_ZONE, builder);
    }
}

/// Returns the zones that form a quorum with any one other voter. With the leader in one of those,
/// each follower can commit a write after one round trip between zones.
///
/// Sites have none, because an operator does not know which leader another site has requested.
fn fast_zones<'a>(context: &PlanContext<'a>, leader_view: &LeaderView) -> BTreeSet<&'a String> {
    let voters = context.servers.iter().filter(|it| leader_view.voters.contains(&it.member.id));
    let commits_early =
        |voter: &Server| voter.report.as_ref().is_some_and(|it| it.runs(Release::OLDEST_SUPPORTED));
    if context.desired.sites.are_set() || !voters.clone().all(commits_early) {
        return BTreeSet::new();
    }
    let zones = Vec::from_iter(voters.filter_map(|voter| voter.member.zone.as_ref()));
    let size = |zone: &String| zones.iter().filter(|other| **other == zone).count();
    let quorum = majority(leader_view.voters.len());
    zones.iter().copied().filter(|zone| size(zone) + 1 >= quorum).collect()
}

/// Plans the transfer to `pod`. It starts a new epoch, which ends the request.
fn plan_requested(
    context: &PlanContext<'_>,
    rollout: &RolloutState,
    leader_view: &LeaderView,
    pod: &str,
    builder: &mut PlanBuilder,
) {
    let Some(next) = context.all_servers().find(|server| server.member.pod == pod) else {
        let pods: Vec<&str> = context.all_servers().map(|it| it.member.pod.as_str()).collect();
        let message = format!(
            "Leadership is not transferred: spec.leaderTransfer.to is {pod:?}, but must be one of \
             {}.",
            pods.join(", ")
        );
        return builder.wait(Reason::LeaderElsewhere, message);
    };
    let Some(leader) = context.leader(leader_view).filter(|leader| leader.pod != pod) else {
        if !context.desired.leader_zones.is_empty() {
            plan_preferred(context, rollout, leader_view, TO_PREFERRED, builder);
        }
        return;
    };
    let Ok(permit) = rollout.gate(context).permit(Disruption::RequestedTransfer, next) else {
        return;
    };
    // `kubectl zab transfer-leader` removes the request, and the operator must not undo it then.
    let fast = fast_zones(context, leader_view);
    if !fast.is_empty()
        && next.member.zone.as_ref().is_some_and(|zone| !fast.contains(zone))
        && let Some(stored) = context.inventory.members()
        && (stored.table.leader_requested != Some(next.member.id)
            || stored.table.leader_requested_in != Some(leader_view.epoch))
    {
        let mut table = stored.table.clone();
        table.leader_requested = Some(next.member.id);
        table.leader_requested_in = Some(leader_view.epoch);
        let purpose = format!("record the requested transfer to server {}", next.member.id);
        builder.step(persisted_state::replace(context.desired, stored, &table, purpose));
    }
    let transfer = LeaderTransfer::new(permit, leader, leader_view.version);
    builder.step(Step::TransferLeadership(transfer));
}

fn plan_preferred(
    context: &PlanContext<'_>,
    rollout: &RolloutState,
    leader_view: &LeaderView,
    policy: Policy,
    builder: &mut PlanBuilder,
) {
    let Policy { cause, disruption, stable_period, backoff_seconds_min } = policy;
    let Some(stored) = context.inventory.members() else { return };
    let Some(leader) = context.leader(leader_view) else { return };
    let Some(next) = transfer_target(context, leader_view) else { return };
    let pod = &next.member.pod;
    let transfer = format!("Leadership transfer from {} to {pod} ({cause})", leader.pod);
    let permit = match rollout.gate(context).permit(disruption, next) {
        Ok(permit) => permit,
        Err(blocker) => {
            let message = format!("{transfer} is postponed because {blocker}.");
            let window = blocker.wait_reason().filter(|it| *it == Reason::WaitingForWindow);
            return builder.wait(window.unwrap_or(Reason::LeaderElsewhere), message);
        }
    };
    let seconds_ago = |moved: &LeaderMoved| context.now.duration_since(moved.at.0).as_secs();
    // Ignore a timestamp in the future: the clock was set back.
    let is_recent = |moved: &&LeaderMoved| (0..BACKOFF_SECONDS_MAX).contains(&seconds_ago(moved));
    let recent = stored.table.leader_moved.as_ref().filter(is_recent);
    if let Some(moved) = recent
        && seconds_ago(moved) < moved.pause_seconds
    {
        let left = Duration::from_secs((moved.pause_seconds - seconds_ago(moved)).unsigned_abs());
        let message = format!(
            "{transfer} is postponed: a transfer was already attempted at {}, and the leader is \
             not in a preferred zone. Retrying {} minutes after that attempt.",
            moved.at.0,
            moved.pause_seconds / 60
        );
        return builder.wait_until(left, Reason::LeaderElsewhere, message);
    }
    let left = stable_period.saturating_sub(context.agreed_for);
    if !left.is_zero() {
        let message = format!(
            "{transfer} starts once the voters have been stable for {} s.",
            stable_period.as_secs()
        );
        return builder.wait_until(left, Reason::LeaderElsewhere, message);
    }
    let pause_seconds = recent.map_or(backoff_seconds_min, |moved| {
        moved.pause_seconds.saturating_mul(2).clamp(backoff_seconds_min, BACKOFF_SECONDS_MAX)
    });
    // Record the attempt first, so that an operator that crashes in between does not repeat the
    // transfer at once.
    let mut table = stored.table.clone();
    table.leader_moved = Some(LeaderMoved { at: Time(context.now), pause_seconds });
    let purpose = format!("record the leadership transfer to server {}", next.member.id);
    builder.step(persisted_state::replace(context.desired, stored, &table, purpose));
    builder.step(Step::TransferLeadership(LeaderTransfer::new(
        permit,
        leader,
        leader_view.version,
    )));
}

/// Returns an in-sync voter that should lead instead. Only the leader's own site moves leadership.
fn transfer_target<'a>(context: &PlanContext<'a>, leader_view: &LeaderView) -> Option<&'a Server> {
    let mut preferred = BTreeSet::from_iter(&context.desired.leader_zones);
    if preferred.is_empty() {
        preferred = fast_zones(context, leader_view);
    }
    let rank = |server: &Server| {
        let is_preferred = server.member.zone.as_ref().is_some_and(|zone| preferred.contains(zone));
        (server.member.is_tie_breaker(), !is_preferred)
    };
    let voters = context.all_servers().filter(|it| leader_view.synced.contains(&it.member.id));
    let leader = context.server(leader_view.leader)?;
    voters.min_by_key(|server| rank(server)).filter(|next| rank(next) < rank(leader))
}
