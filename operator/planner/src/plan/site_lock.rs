//! Takes and releases the restart lock, and publishes this site's state to the other sites.
//!
//! This module sees the finished plan, so every kind of restart passes it. A step that takes a
//! voter down or changes the voters follows a conditional write of the lock, or is dropped. A site
//! releases the lock only when its voters are up again. A write that finds the lock unchanged
//! therefore proves that no other site has a voter down on purpose.

use std::time::Duration;

use super::context::PlanContext;
use super::rollout::RolloutState;
use super::rollout::phase::Phase;
use super::site_gate;
use super::step::{PlanBuilder, SharedWrite, Step};
use super::timing;
use crate::crd::spec::Mode;
use crate::model::reasons::Reason;
use crate::names;
use crate::observed::inventory::Kind;
use crate::observed::other_sites::Shared;
use crate::observed::quorum_view::QuorumView;
use crate::observed::server::Server;
use crate::stored::sites_json::{Lock, Published};

/// The time after which a requested restart can no longer take effect. The executor cancels a
/// request when its observations are 20 s old.
const REQUEST_LIFETIME: Duration = Duration::from_secs(30);

/// Adds the write of the shared state to the plan in `builder`, or drops the steps that need it.
pub fn plan(context: &PlanContext<'_>, rollout: &RolloutState, builder: &mut PlanBuilder) {
    let own = &context.desired.sites.own;
    let is_shared = !context.sites.voters.is_empty();
    let needs_lock = |step: &Step| {
        is_shared && (matches!(step, Step::Reconfigure(_)) || taken_down(context, step).is_some())
    };
    let first_locked = builder.steps.iter().position(needs_lock);
    let target = builder.steps.iter().find_map(|step| taken_down(context, step));
    let is_wanted = is_shared && wants_turn(context, rollout, builder);
    let is_only_reconfiguration = target.is_none() && first_locked.is_some();
    let blocker = if is_only_reconfiguration {
        site_gate::lock_blocker(context)
    } else {
        site_gate::restart_blocker(context)
    };
    let leader = context.view.leader_view().and_then(|view| context.leader(view));
    let is_copy = is_shared && site_gate::may_be_copy(context);
    if blocker.is_some() || leader.is_none() || is_copy {
        builder.steps.retain(|step| !needs_lock(step));
    }
    if let Some(detail) = &blocker
        && (first_locked.is_some() || is_wanted)
    {
        builder.wait(Reason::WaitingForSite, format!("The next change waits, because {detail}."));
    }
    // A blocked step was dropped, so the lock is not taken for it.
    let position = first_locked.filter(|_| blocker.is_none());
    let Some(shared) = &context.sites.shared else { return };
    let Some(leader) = leader else { return };
    let mut state = shared.state.clone();
    let own_lock = site_gate::own_lock(context);
    let purpose = if position.is_some() {
        let pod_uid = target.and_then(|server| Some(server.pod.as_ref()?.uid.clone()));
        let pod_uid = pod_uid.or_else(|| own_lock?.pod_uid.clone());
        state.lock = Some(Lock { site: own.clone(), pod_uid });
        let pod = target.map_or("the membership change", |server| &server.member.pod);
        format!("take the restart lock for {pod}")
    } else if is_wanted && blocker.is_none() && own_lock.is_none() && are_all_up(context) {
        state.lock = Some(Lock { site: own.clone(), pod_uid: None });
        "take the restart lock".to_owned()
    } else if own_lock.is_some_and(|lock| is_done(context, lock, shared))
        && (!is_wanted || blocker.is_some())
    {
        state.lock = None;
        "release the restart lock".to_owned()
    } else {
        "publish the state of this site".to_owned()
    };
    state.sites.insert(own.clone(), published(context, rollout, shared.state.sites.get(own)));
    if site_gate::is_agreed_primary(context) {
        state.primary = Some(own.clone());
    }
    let may_write = context.desired.mode != Mode::Paused && !is_copy;
    if (state != shared.state || position.is_some()) && may_write {
        let write = SharedWrite { leader, version: shared.version, state, purpose };
        builder.steps.insert(position.unwrap_or(builder.steps.len()), Step::WriteShared(write));
    }
}

/// Returns the voter that `step` takes down, or whose volume it deletes.
fn taken_down<'a>(context: &PlanContext<'a>, step: &Step) -> Option<&'a Server> {
    let synced = context.view.leader_view().map(|view| &view.synced);
    let is_target = |server: &&Server| match step {
        Step::Delete { key, .. } if key.kind == Kind::PersistentVolumeClaim => {
            let claim =
                context.inventory.group.volumes.iter().find_map(|volumes| volumes.get(&key.name));
            names::pod(&key.name) == Some(&server.member.pod)
                && claim.is_some_and(|claim| claim.may_have_data)
        }
        Step::CheckAdmission(claim) => names::pod(&claim.key.name) == Some(&server.member.pod),
        _ => {
            step.restart().is_some_and(|restart| restart.pod == server.member.pod)
                && (server.serves()
                    || synced.is_some_and(|synced| synced.contains(&server.member.id)))
        }
    };
    context.servers.iter().filter(|server| server.has_vote).find(is_target)
}

/// Whether a rollout or a fence waits for the lock. Both change what a lost pod starts with, so
/// they need the lock before their restart is planned.
fn wants_turn(
    context: &PlanContext<'_>,
    rollout: &RolloutState,
    builder: &mut PlanBuilder,
) -> bool {
    let desired = context.desired;
    let is_rolling = rollout.phase == Phase::Rolling && desired.problem.is_none();
    let stale =
        context.servers.iter().filter(|it| is_rolling && rollout.stale.contains(&it.member.id));
    let (last, next): (Vec<&Server>, Vec<&Server>) =
        stale.partition(|server| site_gate::restarts_last(context, server));
    let is_only_leader_left = !last.is_empty() && next.is_empty();
    if is_only_leader_left && let Some(site) = site_gate::rolling_site(context) {
        let message = format!("The leader restarts after the servers of site {site}.");
        builder.wait(Reason::WaitingForSite, message);
    }
    let is_fence_due =
        |it: &Server| desired.fenced.as_ref() == Some(&it.member.pod) && !it.is_fenced();
    desired.mode == Mode::Running && (!next.is_empty() || context.servers.iter().any(is_fence_due))
}

fn are_all_up(context: &PlanContext<'_>) -> bool {
    matches!(context.view, QuorumView::Healthy(_))
        && context.servers.iter().all(|server| !server.has_vote || server.is_up())
}

/// Whether everything that this site did under `lock` is over.
fn is_done(context: &PlanContext<'_>, lock: &Lock, shared: &Shared) -> bool {
    let is_settled = |server: &Server| {
        timing::has_been_up(context.desired, server, context.ages)
            && context.deleted_volume_warning(server).is_none()
    };
    let mut pods = context.servers.iter().filter_map(|server| server.pod.as_ref());
    let may_restart = pods.any(|pod| lock.pod_uid.as_ref() == Some(&pod.uid));
    context.servers.iter().filter(|server| server.has_vote).all(is_settled)
        && context.directives().fence.is_none()
        && (!may_restart || shared.unchanged_for >= REQUEST_LIFETIME)
}

/// Returns what this site publishes. What it cannot determine now stays as it was `before`.
fn published(
    context: &PlanContext<'_>,
    rollout: &RolloutState,
    before: Option<&Published>,
) -> Published {
    let desired = context.desired;
    let before = before.cloned().unwrap_or_default();
    let authorities = context.tls.certificates.as_ref().and_then(|it| it.issuers.clone());
    Published {
        digests: match desired.problem {
            None => desired.sites.digests.clone(),
            Some(_) => before.digests,
        },
        is_rolling: rollout.phase == Phase::Rolling && desired.problem.is_none(),
        authorities: authorities.unwrap_or(before.authorities),
    }
}
