//! Derives the state of a rollout from the revisions of the pods, in every reconcile.
//!
//! Recorded state is used only to be more cautious. It supplies the last good revision, on which
//! lost pods are recreated, and the reason why the rollout was halted.
//!
//! - The *target* is the revision that the spec calls for.
//! - The *last good* revision is the latest one on which all servers were healthy.
//! - The target is *unproven* while the last good revision is another one. It may be unable to
//!   start, so the servers try it one at a time.
//! - A server is *stale* while its pod runs a revision other than the target.

pub mod cordon;
pub mod halting;
pub mod stalled;

pub mod phase;

pub mod restart_order;
pub mod restarting;

pub mod password;
pub mod restart_requests;

use std::collections::BTreeSet;

use super::context::PlanContext;
use super::gate::{Blocker, Change, Disruption, Gate};
use super::membership::Membership;
use super::recovery;
use super::templates::{self, Templates};
use crate::crd::spec::Mode;
use crate::crd::status::{HaltCause, RolloutStatus};
use crate::model::quorum::ServerId;
use crate::observed::quorum_view::QuorumView;
use crate::observed::server::Server;
use halting::halt;
use phase::{Pause, Phase};

/// The state of a rollout.
#[derive(Clone, Debug, PartialEq)]
pub struct RolloutState {
    /// The name of the revision that the spec calls for.
    pub target: String,
    /// The recorded status of this rollout.
    pub recorded: Option<RolloutStatus>,
    /// The name of the last revision on which all servers were healthy.
    pub last_good: Option<String>,
    /// The name to persist for the last good revision. A zone change gives that revision a new
    /// name, which must not be persisted until a revision is stored under it.
    pub stored_good: Option<String>,
    /// The servers whose pods run the target revision.
    pub updated: BTreeSet<ServerId>,
    /// The servers whose pods run another revision.
    pub stale: BTreeSet<ServerId>,
    /// The phase of the rollout.
    pub phase: Phase,
    /// The servers to restart as soon as that is safe. With a leader, this is at most one server.
    /// Without one, these are servers that are stuck on their current revision.
    pub next: BTreeSet<ServerId>,
    /// The revision for each StatefulSet's template.
    pub templates: Templates,
}

impl RolloutState {
    /// Whether acknowledged writes may have been lost. If so, no server is restarted or removed,
    /// and no PVC is deleted.
    pub fn suspects_write_loss(&self) -> bool {
        matches!(&self.phase, Phase::Halted(halt) if halt.cause == HaltCause::CommittedWentBack)
    }

    /// Returns the gate for the voters.
    pub fn gate<'a>(&self, context: &PlanContext<'a>) -> Gate<'a> {
        let zones = context.servers.iter().map(|server| &server.member.zone);
        let is_outdated = |zone: &&_| !templates::is_applied(context, &self.templates, zone);
        let rollout = (!self.phase.is_at_rest()).then_some(Change::Rollout);
        let members = (*context.membership != Membership::InSync).then_some(Change::Members);
        Gate {
            restrictions: context.restrictions(),
            servers: context.servers,
            is_pool: false,
            voters: context.all_servers().collect(),
            in_progress: rollout.into_iter().chain(members).collect(),
            suspects_write_loss: self.suspects_write_loss(),
            outdated_zones: zones.filter(is_outdated).collect(),
        }
    }

    /// Returns the state for when nothing is known about the pods.
    pub fn unknown() -> Self {
        Self {
            target: String::new(),
            recorded: None,
            last_good: None,
            stored_good: None,
            updated: BTreeSet::new(),
            stale: BTreeSet::new(),
            phase: Phase::Bootstrapping,
            next: BTreeSet::new(),
            templates: Templates::new(),
        }
    }
}

/// Derives the state of the rollout.
pub fn assess(context: &PlanContext<'_>) -> RolloutState {
    let target = context.target_name.to_owned();
    let updated: BTreeSet<ServerId> =
        context.servers_on(context.target_name).map(|server| server.member.id).collect();
    let stale = context.servers.iter().filter(|server| server.runs_other_than(&target));
    let stale: BTreeSet<ServerId> = stale.map(|server| server.member.id).collect();
    let all_healthy = matches!(context.view, QuorumView::Healthy(_))
        && updated.len() == context.ensemble.members.len()
        && context.servers.iter().all(Server::is_up);
    let last_good = if all_healthy { Some(target.clone()) } else { context.last_good.name.clone() };
    let unproven = last_good.as_ref().is_some_and(|good| *good != target);
    let is_first_start =
        last_good.is_none() || (!all_healthy && context.inventory.recorded.rollout.is_none());
    let is_running = context.desired.mode == Mode::Running;
    let has_no_turn = |server: &Server| {
        if stale.contains(&server.member.id) {
            cordon::blocks_restart(context, server)
        } else {
            server.is_up() || !server.has_vote
        }
    };
    let blocker = context.restrictions().check(Disruption::Revision, None).err();
    let is_complete = stale.is_empty() && !unproven;
    let phase = if let Some(halt) = halt(context, &target, unproven) {
        Phase::Halted(halt)
    } else if is_complete && is_first_start {
        Phase::Bootstrapping
    } else if is_complete {
        Phase::Complete
    } else if blocker == Some(Blocker::Paused) {
        Phase::Paused(Pause::Rollout)
    } else if !is_running || blocker == Some(Blocker::Fenced) {
        Phase::Paused(Pause::Maintenance)
    } else if unproven && restart_order::waits_for_window(context) {
        Phase::WaitingForWindow
    } else if !stale.is_empty() && context.servers.iter().all(has_no_turn) {
        Phase::Cordoned
    } else {
        Phase::Rolling
    };
    // No unproven revision is tried now. A stopped ensemble starts all servers at once, and a
    // paused operator cannot roll back.
    let is_suspended = !is_running || recovery::is_in_progress(context);
    let next = if is_suspended {
        BTreeSet::new()
    } else {
        restart_order::next(context, &phase, &target, last_good.as_deref())
    };
    let halted = is_suspended || matches!(phase, Phase::Halted(_));
    let templates = if unproven {
        templates::unproven(context, &next, halted)
    } else {
        templates::proven(context)
    };
    let recorded = context.recorded_rollout().cloned();
    let stored_good = last_good.clone().filter(|name| context.inventory.revision(name).is_some());
    let stored_good = stored_good.or_else(|| context.last_good.stored_name.clone());
    RolloutState {
        target,
        recorded,
        last_good,
        stored_good,
        updated,
        stale,
        phase,
        next,
        templates,
    }
}
