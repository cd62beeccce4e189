//! Where a rollout stands: worked out anew each pass from the revisions of the pods.
//!
//! What the status recorded is read back only to do less: the last revision that all servers ran in
//! good health, which pods that are lost come back on, and why the rollout was given up.

use std::collections::BTreeSet;

use super::halting::halt;
use super::phase::{Pause, Phase};
use super::recovery;
use super::scene::Scene;
use super::templates::{self, Templates};
use super::turn;
use crate::crd::spec::Mode;
use crate::crd::status::{HaltCause, RolloutStatus};
use crate::quorum::ServerId;
use crate::quorum_view::QuorumView;
use crate::server::Server;

/// Where a rollout stands.
#[derive(Clone, Debug, PartialEq)]
pub struct Rolling {
    /// The revision the spec asks for.
    pub target: String,
    /// What the status recorded of this rollout.
    pub recorded: Option<RolloutStatus>,
    /// The last revision that all servers ran in good health.
    pub last_good: Option<String>,
    /// What is written down for it. With other zones it has another name, which leads nowhere
    /// before a revision is stored under it.
    pub stored_good: Option<String>,
    /// Servers whose pods run the target.
    pub updated: BTreeSet<ServerId>,
    /// Servers whose pods run another revision.
    pub stale: BTreeSet<ServerId>,
    /// What is being done about it.
    pub phase: Phase,
    /// Whose turn it is, as soon as that is safe: one server while a leader is known, and without
    /// one those that cannot run as they are.
    pub next: BTreeSet<ServerId>,
    /// What each StatefulSet is to make pods of.
    pub templates: Templates,
}

impl Rolling {
    /// Whether acknowledged writes may be lost. Then no server goes, and no volume.
    pub fn is_alarmed(&self) -> bool {
        matches!(&self.phase, Phase::Halted(halt) if halt.cause == HaltCause::CommittedWentBack)
    }

    /// Nothing is known of the pods.
    pub fn unknown() -> Self {
        Self {
            target: String::new(),
            recorded: None,
            last_good: None,
            stored_good: None,
            updated: BTreeSet::new(),
            stale: BTreeSet::new(),
            phase: Phase::Founding,
            next: BTreeSet::new(),
            templates: Templates::new(),
        }
    }
}

/// Works out where the rollout stands.
pub fn assess(scene: &Scene<'_>) -> Rolling {
    let target = scene.target_name.to_owned();
    let ids = |on_target: bool| -> BTreeSet<ServerId> {
        let servers = scene.servers.iter().filter(|server| match on_target {
            true => server.runs(&target),
            false => server.runs_other_than(&target),
        });
        servers.map(|server| server.member.id).collect()
    };
    let (updated, stale) = (ids(true), ids(false));
    let all_well = matches!(scene.view, QuorumView::Healthy(_))
        && updated.len() == scene.ensemble.members.len()
        && scene.servers.iter().all(Server::is_up);
    let last_good = if all_well { Some(target.clone()) } else { scene.last_good.name.clone() };
    let unproven = last_good.as_ref().is_some_and(|good| *good != target);
    let first = last_good.is_none() || (!all_well && scene.inventory.recorded.rollout.is_none());
    let is_running = scene.desired.mode == Mode::Running;
    let phase = match halt(scene, &target, unproven) {
        Some(halt) => Phase::Halted(halt),
        None if stale.is_empty() && !unproven && first => Phase::Founding,
        None if stale.is_empty() && !unproven => Phase::Complete,
        None if scene.desired.rollout.paused => Phase::Paused(Pause::Rollout),
        None if !is_running || scene.fenced().is_some() => Phase::Paused(Pause::Maintenance),
        None => Phase::Rolling,
    };
    // All servers of a stopped ensemble come back at once, and under a pause nobody steps in.
    let tries_nothing = !is_running || recovery::is_under_way(scene);
    let next = match tries_nothing {
        true => BTreeSet::new(),
        false => turn::next(scene, &phase, &target, last_good.as_deref()),
    };
    let halted = tries_nothing || matches!(phase, Phase::Halted(_));
    let templates = match unproven {
        true => templates::unproven(scene, &next, halted),
        false => templates::proven(scene),
    };
    let recorded = scene.recorded_rollout().cloned();
    let stored_good = last_good.clone().filter(|name| scene.inventory.revision(name).is_some());
    let stored_good = stored_good.or_else(|| scene.last_good.found.clone());
    Rolling { target, recorded, last_good, stored_good, updated, stale, phase, next, templates }
}
