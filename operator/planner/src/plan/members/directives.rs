//! Plans the startup directives: fencing a server on request, and resyncing a server that started
//! on another member's volume.
//!
//! Both take two steps. First the operator writes a directive for one server to the members
//! ConfigMap. Then it recreates the pod, because a server reads directives only at startup.
//!
//! A directive is issued only while a majority is in sync without that server. It is withdrawn if
//! that majority is lost before the directive takes effect.

use crate::crd::spec::Mode;
use crate::model::quorum::ServerId;
use crate::model::reasons::Reason;
use crate::observed::inventory::Readiness;
use crate::observed::quorum_view::QuorumView;
use crate::observed::server::Server;
use crate::plan::context::PlanContext;
use crate::plan::gate::Disruption;
use crate::plan::membership::Membership;
use crate::plan::rollout::RolloutState;
use crate::plan::step::{PlanBuilder, Step};
use crate::plan::timing::{self, START_SECONDS_MAX, STUCK_SECONDS, display_name};
use crate::plan::{majority, site_gate};
use crate::stored::members_json::{Fence, StartupDirectives};

/// Returns the directives that the members ConfigMap should contain.
pub fn plan(
    context: &PlanContext<'_>,
    rollout: &RolloutState,
    builder: &mut PlanBuilder,
) -> StartupDirectives {
    if context.inventory.group.pods.is_err() {
        return context.directives();
    }
    StartupDirectives {
        fence: fence(context, builder),
        resync: resync_target(context, rollout, builder),
    }
}

/// Returns the directives that are safe to keep without supervision: only a fence that is already
/// in effect.
pub fn already_in_effect(context: &PlanContext<'_>) -> StartupDirectives {
    let is_in_effect = |fence: &Fence| {
        let is_applied = |server: &Server| {
            server.is_fenced() || (fence.stale_pod_uid.is_none() && !participates(server))
        };
        context.server(fence.server).is_some_and(is_applied)
    };
    let fence = context.directives().fence.filter(is_in_effect);
    StartupDirectives { fence: fence.map(|fence| Fence::confirmed(fence.server)), resync: None }
}

/// Returns the restart of a server that started with outdated directives, if one is due.
pub fn restart(context: &PlanContext<'_>, rollout: &RolloutState) -> Option<Step> {
    let directives = context.directives();
    context.servers.iter().find_map(|server| {
        let id = Some(server.member.id);
        let pod = server.live_pod()?;
        let predates_fence =
            directives.fence.iter().any(|fence| fence.stale_pod_uid.as_ref() == Some(&pod.uid));
        let is_lifted = server.is_fenced() && directives.fenced() != id;
        let detail = if is_lifted {
            "its fence was lifted"
        } else if predates_fence && responds(server) {
            "it must start fenced (spec.maintenance.fenced)"
        } else if directives.resync == id && server.is_misplaced() {
            "it must quarantine another server's data on its volume and resync"
        } else if site_gate::is_left_behind(context, server) {
            "it must read the current voters, because it does not find their leader"
        } else {
            return None;
        };
        let disruption = if is_lifted { Disruption::Unfence } else { Disruption::Directive };
        let permit = rollout.gate(context).permit(disruption, server).ok()?;
        Some(Step::restart_pod(permit, pod, detail))
    })
}

/// Whether the server responds to the operator. A server that does not respond reads the directives
/// when its kubelet restarts it.
fn responds(server: &Server) -> bool {
    server.report.is_some() || server.wait_reason.is_some() || server.other_ensemble.is_some()
}

fn participates(server: &Server) -> bool {
    server.report.is_some() && server.live_pod().is_some()
}

/// Returns the fence directive, if any, and reports the state of fencing.
fn fence(context: &PlanContext<'_>, builder: &mut PlanBuilder) -> Option<Fence> {
    let pod = context.desired.fenced.as_ref();
    let lifted = context
        .servers
        .iter()
        .filter(|server| server.is_fenced() && Some(&server.member.pod) != pod);
    for server in lifted {
        let name = display_name(server);
        if context.desired.mode == Mode::Paused && fence_blocks_quorum(context) {
            let message = format!(
                "{name} is still fenced, and the other voters have no quorum without it. Unset \
                 spec.maintenance.paused so that the operator can lift the fence."
            );
            builder.wait(Reason::FenceInTheWay, message);
        } else {
            builder.wait(Reason::MemberDown, format!("{name} is being unfenced."));
        }
    }
    // The operator of another site fences its own servers.
    let pod =
        pod.filter(|pod| context.sites.voters.iter().all(|voter| voter.member.pod != **pod))?;
    let Some(server) = context.servers.iter().find(|server| server.member.pod == *pod) else {
        let pods: Vec<&str> = context.servers.iter().map(|it| it.member.pod.as_str()).collect();
        let pods = pods.join(", ");
        let message = format!(
            "No server is fenced: spec.maintenance.fenced is {pod}, but must be one of {pods}."
        );
        builder.wait(Reason::InvalidSpec, message);
        return None;
    };
    fence_for(context, server, builder)
}

/// Returns the directive for the server in `spec.maintenance.fenced`, and reports its state.
///
/// A fence is first *pending*: `stale_pod_uid` names the pod that started without it. The fence is
/// *confirmed* once it is in effect. After that, a lost quorum is reported but does not lift it.
fn fence_for(
    context: &PlanContext<'_>,
    server: &Server,
    builder: &mut PlanBuilder,
) -> Option<Fence> {
    let id = server.member.id;
    let mut report = |reason: Reason, predicate: &str| {
        builder.wait(reason, format!("{} {predicate}.", display_name(server)));
    };
    let is_in_effect = already_in_effect(context).fenced() == Some(id);
    if !is_in_effect && let Some(detail) = fence_blocker(context, server) {
        report(Reason::Fencing, &format!("is not fenced yet: {detail}"));
        return None;
    }
    if is_in_effect || server.is_fenced() {
        if fence_blocks_quorum(context) {
            report(
                Reason::FenceInTheWay,
                "is fenced, and the other voters have no quorum without it. Unset \
                 spec.maintenance.fenced, unless they are about to recover",
            );
        } else {
            report(
                Reason::Fenced,
                "is fenced. It does not participate or touch its volume until \
                 spec.maintenance.fenced is unset",
            );
        }
        return Some(Fence::confirmed(id));
    }
    let pod_uid = server.pod.as_ref().map(|pod| pod.uid.clone()).unwrap_or_default();
    let pending = context.directives().fence.filter(|fence| fence.server == id);
    let stale_pod_uid = pending.and_then(|fence| fence.stale_pod_uid);
    let has_restarted = stale_pod_uid.as_ref().is_some_and(|stale| *stale != pod_uid);
    if has_restarted && participates(server) {
        report(
            Reason::FenceInTheWay,
            "still participates after a restart that should have fenced it. Its image may not \
             support fencing. Unset spec.maintenance.fenced, then set it again to retry",
        );
    } else {
        report(Reason::Fencing, "is being fenced");
    }
    Some(Fence { server: id, stale_pod_uid: stale_pod_uid.or(Some(pod_uid)) })
}

/// Whether the unfenced voters have had no quorum for longer than an election or a start takes.
fn fence_blocks_quorum(context: &PlanContext<'_>) -> bool {
    let was_reported = context.inventory.has_condition_reason(Reason::FenceInTheWay);
    let has_lasted = |server: &Server| {
        let is_ready =
            server.live_pod().is_some_and(|pod| matches!(pod.ready, Readiness::Since(_)));
        !is_ready && timing::seconds_in_state(context, server) >= STUCK_SECONDS
    };
    let mut others = context.servers.iter().filter(|it| it.has_vote && !it.is_fenced());
    matches!(context.view, QuorumView::NoQuorum { .. }) && (was_reported || others.any(has_lasted))
}

/// Returns why `server` cannot be fenced safely now.
fn fence_blocker(context: &PlanContext<'_>, server: &Server) -> Option<String> {
    let id = server.member.id;
    let Some(leader_view) = context.view.leader_view().filter(|_| context.formed) else {
        return Some("no quorum is observed, and this server may be needed to form one".to_owned());
    };
    if matches!(context.membership, Membership::Foreign(_)) {
        return Some("the configuration has voters that the operator does not know".to_owned());
    }
    if let Err(shortfall) = majority::check_stop(context.view, &[id]) {
        return Some(shortfall.to_string());
    }
    // The remaining checks matter only if the quorum loses a voter that is in sync.
    if !leader_view.synced.contains(&id) {
        return None;
    }
    if !site_gate::has_turn(context) {
        let lock = "this site has yet to take the restart lock";
        return Some(site_gate::restart_blocker(context).unwrap_or(lock.to_owned()));
    }
    let mut others = context.servers.iter().filter(|other| other.has_vote && other.member.id != id);
    let down = others.find(|other| !other.is_up())?;
    Some(format!("server {} is not up, and only one voter may be down at a time", down.member.id))
}

/// Returns the server that should resync now. The next one starts when the previous one is in sync.
fn resync_target(
    context: &PlanContext<'_>,
    rollout: &RolloutState,
    builder: &mut PlanBuilder,
) -> Option<ServerId> {
    let misplaced = || context.servers.iter().filter(|server| server.is_misplaced());
    let (reason, what) = match context.view.leader_view() {
        None => (
            Reason::MisplacedVolume,
            "There is no quorum to resync from, so the volume is left untouched. Reattach each \
             server's own volume.",
        ),
        Some(_) if rollout.suspects_write_loss() => (
            Reason::MisplacedVolume,
            "The volume is left untouched: acknowledged writes may have been lost, and it may \
             hold them.",
        ),
        Some(_) => (
            Reason::MemberDown,
            "The operator resyncs such servers from the leader, one at a time.",
        ),
    };
    for problem in misplaced().filter_map(Server::problem) {
        builder.wait(reason, format!("Server {problem}. {what}"));
    }
    if reason.needs_administrator() || !context.formed {
        return None;
    }
    let current = context.directives().resync.and_then(|id| context.server(id));
    let resyncing = current.filter(|server| may_be_resyncing(context, server));
    if let Some(server) = resyncing.filter(|server| !server.is_misplaced()) {
        let name = display_name(server);
        builder
            .wait(reason, format!("{name} is resyncing. No new revision is tried until it is up."));
    }
    resyncing.or_else(|| misplaced().next()).map(|server| server.member.id)
}

/// Whether the server may still be resyncing. A server that needs an administrator does not block
/// the next resync.
fn may_be_resyncing(context: &PlanContext<'_>, server: &Server) -> bool {
    let is_blocked = server.is_fenced()
        || server.other_ensemble.is_some()
        || server.is_stuck()
        || timing::is_stuck_terminating(context, server);
    !server.is_up() && !is_blocked && timing::seconds_in_state(context, server) < START_SECONDS_MAX
}
