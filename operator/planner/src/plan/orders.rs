//! Servers that run and take no part: one that a person has fenced, and those that found another
//! member's volume.
//!
//! Both are dealt with in two steps. The table of members gets an order that names one server; then
//! its pod is made anew, for a server reads the table when it starts. An order is given only while
//! a majority is in step without that server, and withdrawn if that ends before it is obeyed.

use super::membership::Membership;
use super::patience::{self, LONG_SECONDS, STUCK_SECONDS, named};
use super::rolling::Rolling;
use super::scene::Scene;
use super::step::{Draft, Step};
use super::templates;
use crate::crd::spec::Mode;
use crate::inventory::{Fence, Orders, Ready};
use crate::quorum::{ServerId, majority};
use crate::quorum_view::QuorumView;
use crate::server::Server;
use crate::words::Reason;

/// The orders that the table is to have.
pub fn plan(scene: &Scene<'_>, rolling: &Rolling, draft: &mut Draft) -> Orders {
    if scene.inventory.seen.pods.is_err() {
        return scene.orders();
    }
    Orders { fence: fence(scene, draft), anew: anew(scene, rolling, draft) }
}

/// The orders that stay while nobody sees to it that they are safe: only a fence that stands.
pub fn standing(scene: &Scene<'_>) -> Orders {
    let stands = |fence: &Fence| {
        let obeys =
            |it: &Server| it.is_fenced() || (fence.unaware_pod.is_none() && !takes_part(it));
        scene.server(fence.server).is_some_and(obeys)
    };
    let fence = scene.orders().fence.filter(stands);
    Orders { fence: fence.map(|fence| Fence::standing(fence.server)), anew: None }
}

/// The restart of a server that started under other orders than the table has.
pub fn restart(scene: &Scene<'_>, rolling: &Rolling) -> Option<Step> {
    let orders = scene.orders();
    let is_healthy = matches!(scene.view, QuorumView::Healthy(_));
    scene.servers.iter().find_map(|server| {
        let (id, pod) = (Some(server.member.id), server.living_pod()?);
        let is_unaware = orders.fence.iter().any(|it| it.unaware_pod.as_ref() == Some(&pod.uid));
        let why = if server.is_fenced() && orders.fenced() != id {
            "it is fenced no more"
        } else if is_healthy && is_unaware && answers(server) {
            "it comes back fenced, as spec.maintenance.fenced asks"
        } else if is_healthy && orders.anew == id && server.is_misplaced() {
            "it sets aside what another server has left on its volume, and learns everything anew"
        } else {
            return None;
        };
        let is_due = templates::is_in_place(scene, &rolling.templates, &server.member.zone);
        is_due.then(|| Step::take_away(&server.member, pod, why))
    })
}

/// Whether it says anything. One that does not reads the table when its kubelet starts it again.
fn answers(server: &Server) -> bool {
    server.report.is_some() || server.hold.is_some() || server.other_ensemble.is_some()
}

fn takes_part(server: &Server) -> bool {
    server.report.is_some() && server.living_pod().is_some()
}

/// Who is to be fenced now.
fn fence(scene: &Scene<'_>, draft: &mut Draft) -> Option<Fence> {
    let pod = scene.desired.fenced.as_ref();
    for freed in scene.servers.iter().filter(|it| it.is_fenced() && Some(&it.member.pod) != pod) {
        let (reason, what) = match scene.desired.mode == Mode::Paused && is_in_the_way(scene) {
            true => (
                Reason::FenceInTheWay,
                "stays fenced, and the others are no quorum without it: take \
                 spec.maintenance.paused away",
            ),
            false => (Reason::MemberDown, "is about to take part again"),
        };
        draft.wait(reason, format!("{} {what}.", named(freed)));
    }
    let pod = pod?;
    let Some(server) = scene.servers.iter().find(|server| server.member.pod == *pod) else {
        let pods: Vec<&str> = scene.servers.iter().map(|it| it.member.pod.as_str()).collect();
        let pods = pods.join(", ");
        let sentence = format!(
            "spec.maintenance.fenced is {pod}, but must be one of {pods}: nobody is fenced."
        );
        draft.wait(Reason::InvalidSpec, sentence);
        return None;
    };
    let (fence, reason, what) = fence_for(scene, server);
    draft.wait(reason, format!("{} {what}.", named(server)));
    fence
}

/// The order for a server that the spec wants fenced, and what to say of it.
fn fence_for(scene: &Scene<'_>, server: &Server) -> (Option<Fence>, Reason, String) {
    let id = server.member.id;
    let stands = standing(scene).fenced() == Some(id);
    if let Some(why) = why_needed(scene, server).filter(|_| !stands) {
        return (None, Reason::Fencing, format!("is not fenced yet: {why}"));
    }
    if stands || server.is_fenced() {
        let (reason, what) = match is_in_the_way(scene) {
            true => (
                Reason::FenceInTheWay,
                "is fenced, and the others are no quorum without it: take spec.maintenance.fenced \
                 away, unless they are about to come back",
            ),
            false => (
                Reason::Fenced,
                "is fenced: it takes no part and leaves its volume alone, until \
                 spec.maintenance.fenced is taken away",
            ),
        };
        return (Some(Fence::standing(id)), reason, what.to_owned());
    }
    let pod = server.pod.as_ref().map(|pod| pod.uid.clone()).unwrap_or_default();
    let noted = scene.orders().fence.filter(|it| it.server == id).and_then(|it| it.unaware_pod);
    let (reason, what) = match &noted {
        Some(unaware) if *unaware != pod && takes_part(server) => (
            Reason::FenceInTheWay,
            "takes part though it was restarted to be fenced: its image may not know fences. Take \
             spec.maintenance.fenced away, and give it again to try once more",
        ),
        Some(_) | None => (Reason::Fencing, "is about to be fenced"),
    };
    (Some(Fence { server: id, unaware_pod: noted.or(Some(pod)) }), reason, what.to_owned())
}

/// Whether those that are not fenced have been no quorum for longer than an election or a start
/// takes.
fn is_in_the_way(scene: &Scene<'_>) -> bool {
    let was_told = scene.inventory.was_told(Reason::FenceInTheWay);
    let has_lasted = |it: &Server| {
        let is_ready = it.living_pod().is_some_and(|pod| matches!(pod.ready, Ready::Since(_)));
        !is_ready && patience::stage_seconds(scene, it) >= STUCK_SECONDS
    };
    let mut others = scene.servers.iter().filter(|it| it.has_vote && !it.is_fenced());
    matches!(scene.view, QuorumView::NoQuorum { .. }) && (was_told || others.any(has_lasted))
}

/// Why the others cannot do without `server` now.
fn why_needed(scene: &Scene<'_>, server: &Server) -> Option<String> {
    let id = server.member.id;
    let Some(led) = scene.view.led().filter(|_| scene.formed) else {
        return Some("no quorum is seen, and it may be needed for one".to_owned());
    };
    if matches!(scene.membership, Membership::Foreign(_)) {
        return Some("others vote than this operator knows of".to_owned());
    }
    let (left, needed) =
        (led.synced.iter().filter(|it| **it != id).count(), majority(led.voters.len()));
    if left < needed {
        return Some(format!("without it {left} would be in step, but a majority is {needed}"));
    }
    let mut others = scene.servers.iter().filter(|it| it.has_vote && it.member.id != id);
    let away = others.find(|other| !other.is_up()).filter(|_| led.synced.contains(&id))?;
    Some(format!("server {} is not up, and no two go at once", away.member.id))
}

/// Who is to begin anew now: the next one when the last one is in step.
fn anew(scene: &Scene<'_>, rolling: &Rolling, draft: &mut Draft) -> Option<ServerId> {
    let misplaced = || scene.servers.iter().filter(|server| server.is_misplaced());
    let (reason, what) = match scene.view.led() {
        None => (
            Reason::MisplacedVolume,
            "No quorum serves that it could learn from, so its volume stays as it is: give each \
             server its own back.",
        ),
        Some(_) if rolling.is_alarmed() => (
            Reason::MisplacedVolume,
            "Acknowledged writes may be lost, and that volume may have them, so it stays as it is.",
        ),
        Some(_) => (Reason::MemberDown, "It learns everything anew, one server at a time."),
    };
    for trouble in misplaced().filter_map(Server::trouble) {
        draft.wait(reason, format!("Server {trouble}. {what}"));
    }
    if reason.needs_a_person() || !scene.formed {
        return None;
    }
    let told = scene.orders().anew.and_then(|id| scene.server(id));
    let learning = told.filter(|server| may_be_learning(scene, server));
    if let Some(server) = learning.filter(|server| !server.is_misplaced()) {
        let named = named(server);
        draft.wait(reason, format!("{named} begins anew; no revision is tried until it is up."));
    }
    learning.or_else(|| misplaced().next()).map(|server| server.member.id)
}

/// Whether it is on its way to being up. One that needs a person holds up no other.
fn may_be_learning(scene: &Scene<'_>, server: &Server) -> bool {
    let is_kept_from_it = server.is_fenced()
        || server.other_ensemble.is_some()
        || server.is_stuck()
        || patience::is_late_to_go(scene, server);
    !server.is_up() && !is_kept_from_it && patience::stage_seconds(scene, server) < LONG_SECONDS
}
