//! What is left to do while the operator is paused or the ensemble stopped.
//!
//! Nobody is restarted, comes or goes. But neither may begin in the middle of something that is
//! safe only for the seconds in which the operator looks on: so StatefulSets go back to the last
//! good revision, and the record and the table of members stay true.

use super::notes::{self, Decided};
use super::orders;
use super::patience;
use super::provision;
use super::recovery;
use super::restarting;
use super::rolling::Rolling;
use super::scene::Scene;
use super::step::{Draft, Step, Wait};
use super::templates;
use super::wording::counted;
use crate::ensemble::ZoneVoters;
use crate::inventory::{Kind, Orders, Seen};
use crate::live;
use crate::objects::{self, stateful_set};
use crate::quorum_view::QuorumView;
use crate::words::Reason;

/// Drops all that was planned, and says why.
pub fn hold_back(draft: &mut Draft) {
    draft.steps.clear();
    let sentence =
        "spec.maintenance.paused is true: the operator reports, and carries nothing out.";
    draft.waits.insert(0, Wait::new(Reason::Paused, sentence));
}

/// Plans a pass of a paused operator.
pub fn pause(scene: &Scene<'_>, rolling: &Rolling, draft: &mut Draft) {
    // No server starts without the table, and until the record is closed an empty one votes.
    let is_note = |step: &mut Step| matches!(step, Step::Create(_) | Step::Replace { .. });
    let notes = draft.steps.extract_if(.., is_note).collect();
    hold_back(draft);
    draft.steps = notes;
    if scene.formed && matches!(scene.view, QuorumView::NoQuorum { .. }) {
        recovery::tell_if_lost(scene, draft);
    }
    let mut unheeded = Draft::default();
    orders::plan(scene, rolling, &mut unheeded);
    draft.waits.extend(unheeded.waits.into_iter().filter(|wait| wait.reason.needs_a_person()));
    restarting::tell_of_those_away(scene, draft);
    let zones = scene.ensemble.zones().into_iter();
    draft.steps.extend(zones.filter_map(|zone| back_to_good(scene, rolling, zone)));
    let is_needless = scene.view.led().is_some() || makes_no_pods(&scene.inventory.seen);
    let recovery = recovery::decline(scene).filter(|_| is_needless);
    let decided = Decided { orders: orders::standing(scene), recovery, ..Decided::default() };
    notes::plan(scene, rolling, decided, draft);
}

/// Takes an unproven revision out of the StatefulSet of `zone`, which keeps its size.
fn back_to_good(scene: &Scene<'_>, rolling: &Rolling, zone: ZoneVoters) -> Option<Step> {
    let desired = scene.desired;
    let is_good = |name: &str| rolling.last_good.as_deref() == Some(name);
    let good = rolling.templates.get(&zone.name).filter(|it| is_good(it.name()))?;
    let key = objects::set_key(&desired.name, &zone.name);
    let live = scene.inventory.seen.objects.as_ref().ok()?.get(&key)?;
    if is_good(templates::live_template(scene, &zone.name)?) || !objects::is_ours(live, desired) {
        return None;
    }
    let zone = ZoneVoters { voters: live::replicas(live), ..zone };
    let storage = stateful_set::claimed(&desired.storage, Some(live));
    Some(Step::Apply(stateful_set::stateful_set(desired, &zone, good, &storage).onto(live)))
}

/// Plans a pass over an ensemble that is to have no pods. Its StatefulSets see to that.
pub fn stop(scene: &Scene<'_>, rolling: &Rolling, draft: &mut Draft) {
    provision::plan(scene, rolling, draft);
    // Who was fenced starts fenced, unless that is no longer asked for.
    let is_asked = scene.fenced().map(|it| &it.member.pod) == scene.desired.fenced.as_ref();
    let orders = if is_asked { orders::standing(scene) } else { Orders::default() };
    let decided = Decided { orders, recovery: recovery::decline(scene), ..Decided::default() };
    notes::plan(scene, rolling, decided, draft);
    provision::clean_up(scene, rolling, draft);
    draft.waits.retain(|wait| wait.reason != Reason::Founding);
    draft.waits.insert(0, how_far_stopped(scene));
    for server in scene.servers.iter().filter(|server| patience::is_late_to_go(scene, server)) {
        draft.wait(Reason::CannotStart, patience::terminating(scene, server));
    }
}

/// It is stopped when no pod is there and none can come: then volumes may be copied.
fn how_far_stopped(scene: &Scene<'_>) -> Wait {
    let all = [&scene.inventory.seen, &scene.inventory.pools.seen];
    let pods: Option<usize> = all.iter().map(|seen| Some(seen.pods.as_ref().ok()?.len())).sum();
    let (reason, what) = match pods {
        Some(0) if all.into_iter().all(makes_no_pods) => {
            (Reason::Stopped, "no server runs, and all volumes stay".to_owned())
        }
        Some(0) | None => (Reason::Stopping, "it is not known yet that no server runs".to_owned()),
        Some(pods) => (Reason::Stopping, format!("{} still to end", counted(pods, "pod"))),
    };
    Wait::new(reason, format!("spec.maintenance.stopped is true: {what}."))
}

fn makes_no_pods(seen: &Seen) -> bool {
    let mut sets = seen.objects.iter().flatten().filter(|(key, _)| key.kind == Kind::StatefulSet);
    seen.objects.is_ok() && sets.all(|(_, set)| live::replicas(set) == 0)
}
