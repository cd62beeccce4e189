//! Pure: what is wanted and what is known → the next safe steps, and the reasons for waiting.
//!
//! Each pass plans only what is safe now, never a whole migration: after every step the world is
//! looked at again. An empty plan short of the goal always carries a reason.

pub mod step;
pub mod wording;

pub mod marking;
pub mod membership;
pub mod revisions;

pub mod found_volumes;
pub mod remembered;

pub mod founding;

pub mod scene;

pub mod patience;

pub mod halting;
pub mod lasting;

pub mod phase;

pub mod templates;
pub mod turn;

pub mod recovery;

pub mod restore;

pub mod rolling;

pub mod password;
pub mod volumes;

pub mod scaling;

pub mod notes;
pub mod orders;
pub mod provision;
pub mod restarting;

pub mod leading;
pub mod maintenance;

use std::collections::BTreeMap;
use std::time::Duration;

use jiff::Timestamp;

use crate::crd::spec::Mode;
use crate::desired::{Desired, Problem};
use crate::ensemble::Ensemble;
use crate::inventory::Inventory;
use crate::memory::{Age, LeaderRefusal, Memory};
use crate::objects::pods;
use crate::quorum::ServerId;
use crate::quorum_view::{self, QuorumView};
use crate::server::Server;
use crate::words::Reason;
use membership::Membership;
use provision::Provisioned;
use revisions::LastGood;
use rolling::Rolling;
use scene::Scene;
use step::{Draft, Step, Wait};

/// How often to look while something is under way or wrong.
const LOOK_SOON: Duration = Duration::from_secs(5);
/// However soon something is due, the API server is not asked more often than this.
const LOOK_AGAIN_MIN: Duration = Duration::from_millis(200);
/// How often to look at an ensemble that is well.
const LOOK_LATER: Duration = Duration::from_secs(30);

/// The time of a pass.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Clock {
    /// By the clock on the wall, as the API server and kubelets note it.
    pub now: Timestamp,
    /// Since a fixed moment in the life of this process.
    pub uptime: Duration,
}

/// What to do now, what it is about, and when to look again.
#[derive(Clone, Debug, PartialEq)]
pub struct Plan {
    /// The next steps, in order; the first that fails ends the pass.
    pub steps: Vec<Step>,
    /// What was found and why more is not done.
    pub report: Report,
    /// When to look again, should nothing happen before.
    pub wake: Duration,
    /// What to remember for the next pass. `stalls::memory_after` adds the outcome of the steps.
    pub(crate) memory: Memory,
    /// The time of the pass.
    pub(crate) uptime: Duration,
}

impl Plan {
    /// Whether it has a step that cannot be taken back. Then the world is looked at once more, and
    /// only what that plan has in common with this one is done: see [`Self::confirming`].
    pub fn is_final(&self) -> bool {
        self.steps.iter().any(Step::is_final)
    }

    /// This plan, made of a second look, up to the first step that cannot be taken back and that
    /// `first` did not have.
    pub fn confirming(mut self, first: &Self) -> Self {
        let is_new =
            |step: &Step| step.is_final() && !first.steps.iter().any(|it| it.is_like(step));
        if let Some(end) = self.steps.iter().position(is_new) {
            self.steps.truncate(end);
            self.wake = LOOK_AGAIN_MIN;
            let sentence = "What is to be done next has just changed, so it is looked at again.";
            self.report.waits.push(Wait::new(Reason::Confirming, sentence));
        }
        self
    }
}

/// What was found.
#[derive(Clone, Debug, PartialEq)]
pub struct Report {
    /// What is wanted, as far as the ensemble that exists has a say in it.
    pub desired: Desired,
    /// The ensemble, once it is or is about to be founded.
    pub ensemble: Option<Ensemble>,
    /// Whether it has been formed.
    pub formed: bool,
    /// What is known of its quorum.
    pub view: QuorumView,
    /// Where its rollout stands.
    pub rolling: Rolling,
    /// The servers, in the order of ids.
    pub servers: Vec<Server>,
    /// The observers of all pools.
    pub observers: Vec<Server>,
    /// Whether the spec asks for other members than it has.
    pub membership: Membership,
    /// Whether all volumes have the size the spec asks for.
    pub volumes: volumes::Resize,
    /// How long each of them, and each observer, has been seen as it is.
    pub ages: BTreeMap<ServerId, Age>,
    /// Why nothing more is done.
    pub waits: Vec<Wait>,
}

impl Report {
    /// The first thing that is waited for for one of these reasons.
    pub fn wait(&self, reasons: &[Reason]) -> Option<&Wait> {
        self.waits.iter().find(|wait| reasons.contains(&wait.reason))
    }
}

/// Decides.
pub fn plan(desired: &Desired, inventory: &Inventory, memory: &Memory, clock: Clock) -> Plan {
    let mut draft = Draft::default();
    let desired = &pods::checked(desired);
    let is_or_may_be = desired.mode != Mode::Paused || matches!(inventory.record, Ok(Some(_)));
    let Some(founded) =
        founding::plan(desired, inventory, &mut draft).filter(|it| is_or_may_be || it.formed)
    else {
        let (_, memory) = memory.take_in(desired, &[], None, clock.uptime);
        return not_founded(desired, inventory, draft, memory, clock);
    };
    let ensemble = &founded.ensemble;
    let desired =
        &found_volumes::with_storage_in_place(desired, inventory, &mut draft).applied_to(ensemble);
    let (mut servers, led) = quorum_view::servers(ensemble, inventory);
    let observers = quorum_view::observers(inventory, led.as_ref());
    let all = [&servers[..], &observers].concat();
    let (past, mut memory) = memory.take_in(desired, &all, led.as_ref(), clock.uptime);
    let led = past.steady.clone().or(led);
    let view = QuorumView::new(&servers, led, past.agreed_for, desired.agreement());
    let membership = membership::compare(desired, ensemble, &view.voters(&servers));
    report_problems(desired, &membership, &mut draft);

    let last_good = LastGood::find(desired, inventory, &servers);
    founding::complete(desired, &founded, view.led(), &last_good, inventory, &mut draft);
    let desired = &last_good.with_its_defaults(desired, inventory);
    let inventory = &*revisions::with_asked(inventory, desired);
    let Some(target) = &last_good.or_rendered(desired, ensemble, inventory, &servers) else {
        return not_founded(desired, inventory, draft, memory, clock);
    };
    let last_good = last_good.for_zones_of(target);
    last_good.recognize(target, &mut servers, inventory);
    let scene = Scene {
        desired,
        asked: &desired.servers.asked(),
        ensemble,
        formed: founded.formed,
        inventory,
        servers: &servers,
        view: &view,
        target,
        target_name: target.name(),
        last_good: &last_good,
        membership: &membership,
        committed_before: past.committed,
        agreed_for: past.agreed_for,
        ages: &past.ages,
        leader_refusal: memory.leader_refusal,
        now: clock.now,
    };
    let rolling = rolling::assess(&scene);
    let volumes = next_steps(&scene, &rolling, &mut draft);
    memory.troubles = memory.troubles.take_in(inventory, clock.uptime);
    lasting::tell(&scene, &memory.troubles, &mut draft);

    Plan {
        wake: wake(&draft, &view, &servers),
        steps: draft.steps,
        report: Report {
            desired: desired.clone(),
            formed: founded.formed,
            ensemble: Some(founded.ensemble),
            view,
            rolling,
            servers,
            observers,
            membership,
            volumes,
            ages: past.ages,
            waits: draft.waits,
        },
        memory,
        uptime: clock.uptime,
    }
}

/// Reports voters that the operator does not know, and a spec that cannot be carried out.
fn report_problems(desired: &Desired, membership: &Membership, draft: &mut Draft) {
    membership.problem().into_iter().for_each(|(reason, why)| draft.wait(reason, why));
    draft.wait_for(Reason::InvalidSpec, desired.problem.as_ref().map(Problem::sentence));
}

/// Plans what is done to an ensemble that is on record; says how large its volumes are.
fn next_steps(scene: &Scene<'_>, rolling: &Rolling, draft: &mut Draft) -> volumes::Resize {
    let Scene { desired, ensemble, inventory, .. } = *scene;
    provision::adopt(desired, inventory, draft);
    match desired.mode {
        Mode::Paused => {
            maintenance::pause(scene, rolling, draft);
            volumes::plan(desired, ensemble, inventory, &mut Draft::default())
        }
        Mode::Stopped => {
            maintenance::stop(scene, rolling, draft);
            volumes::plan(desired, ensemble, inventory, draft)
        }
        Mode::Running => {
            let provisioned = provision::plan(scene, rolling, draft);
            // Planned apart from the changes of servers, so that its failure blocks none of them.
            draft.steps.extend(password::repair(scene));
            change_servers(scene, rolling, provisioned, draft);
            provision::clean_up(scene, rolling, draft);
            let volumes = volumes::plan(desired, ensemble, inventory, draft);
            volumes::left(desired, inventory, rolling, draft);
            leading::plan(scene, rolling, draft);
            volumes
        }
    }
}

/// Plans other members, or a restart, once all that servers need is as it should be; never both at
/// the same time.
fn change_servers(
    scene: &Scene<'_>,
    rolling: &Rolling,
    provisioned: Provisioned,
    draft: &mut Draft,
) {
    let before = draft.steps.len();
    let recovery = recovery::plan(scene, &rolling.templates, draft);
    let restore = restore::plan(scene, draft);
    let orders = orders::plan(scene, rolling, draft);
    let is_prepared = provisioned == Provisioned::Yes && orders == scene.orders();
    let is_free = |draft: &Draft| is_prepared && draft.steps.len() == before;
    if is_free(draft) {
        draft.steps.extend(orders::restart(scene, rolling));
    }
    // Of a spec that cannot be carried out it is not known whom it asks for.
    let may_scale = scene.desired.problem.is_none() && !restart_comes_first(scene, rolling);
    let entries = match is_free(draft) && may_scale {
        true => scaling::plan(scene, rolling, draft),
        false => scaling::Entries::default(),
    };
    let may_restart = is_free(draft) && entries.is_empty();
    notes::plan(scene, rolling, notes::Decided { entries, recovery, restore, orders }, draft);
    if may_restart {
        plan_restart(scene, rolling, draft);
    }
}

/// Plans at most one restart: for a rollout, or else for a changed password.
fn plan_restart(scene: &Scene<'_>, rolling: &Rolling, draft: &mut Draft) {
    let before = draft.steps.len();
    restarting::plan(scene, rolling, draft);
    if draft.steps.len() == before {
        password::restart(scene, rolling, draft);
    }
}

/// Whether restarts go on while the leader fails requests. They may be the cure, so the failing
/// request waits for them. It gets its turn again when they are blocked or halted.
fn restart_comes_first(scene: &Scene<'_>, rolling: &Rolling) -> bool {
    if scene.leader_refusal == LeaderRefusal::None {
        return false;
    }
    let mut trial = Draft::default();
    plan_restart(scene, rolling, &mut trial);
    let is_restarted = |id: ServerId| {
        rolling.updated.contains(&id)
            || patience::restarting(scene).is_some_and(|server| server.member.id == id)
    };
    let ends_soon = |wait: &Wait| match wait.reason {
        Reason::Settling | Reason::TemplatePending => true,
        Reason::MemberDown => wait.server.is_some_and(is_restarted),
        _ => false,
    };
    !trial.steps.is_empty()
        || (rolling.phase == phase::Phase::Rolling && trial.waits.iter().any(ends_soon))
}

/// When to look again.
fn wake(draft: &Draft, view: &QuorumView, servers: &[Server]) -> Duration {
    let well = draft.waits.is_empty()
        && draft.steps.is_empty()
        && matches!(view, QuorumView::Healthy(_))
        && servers.iter().all(Server::is_up);
    match draft.wake {
        _ if well => LOOK_LATER,
        Some(due) => due.clamp(LOOK_AGAIN_MIN, LOOK_SOON),
        None => LOOK_SOON,
    }
}

/// The plan without a record of the ensemble, and without permission to make one; or with nothing
/// that lives, and a spec that cannot be carried out.
fn not_founded(
    desired: &Desired,
    inventory: &Inventory,
    mut draft: Draft,
    memory: Memory,
    clock: Clock,
) -> Plan {
    if desired.mode == Mode::Paused {
        maintenance::hold_back(&mut draft);
    }
    Plan {
        steps: draft.steps,
        report: Report {
            desired: desired.clone(),
            ensemble: None,
            formed: inventory.recorded.bootstrapped,
            view: QuorumView::Unknown { seen: 0 },
            rolling: Rolling::unknown(),
            servers: Vec::new(),
            observers: quorum_view::observers(inventory, None),
            membership: Membership::InSync,
            volumes: volumes::Resize::Unknown,
            ages: BTreeMap::new(),
            waits: draft.waits,
        },
        wake: LOOK_SOON,
        memory,
        uptime: clock.uptime,
    }
}
