//! Restarting servers onto a new revision: one at a time, each step gated on the quorum.

use std::time::Duration;

use super::patience::{self, LONG_SECONDS, STUCK_SECONDS};
use super::phase::Phase;
use super::rolling::Rolling;
use super::scene::Scene;
use super::step::{Draft, Step};
use super::templates;
use super::wording::{counted, listed};
use crate::deadlines::NEW_NODE;
use crate::inventory::Kind;
use crate::live;
use crate::objects;
use crate::quorum::{ServerId, majority};
use crate::quorum_view::{Led, QuorumView};
use crate::revision::template_revision;
use crate::server::{Server, ServerState};
use crate::words::Reason;

/// Plans at most one restart of a server that may be running, or says why none.
pub fn plan(scene: &Scene<'_>, rolling: &Rolling, draft: &mut Draft) {
    if let Err(why) = &scene.inventory.seen.pods {
        return draft.wait(
            Reason::PodsUnknown,
            format!("The pods could not be listed, so no server is restarted: {why}."),
        );
    }
    for server in scene.servers.iter().filter(|server| server.other_ensemble.is_some()) {
        draft.wait_for(Reason::OtherEnsembleVolumes, sentence(scene, server));
    }
    if let Phase::Halted(halt) = &rolling.phase {
        draft.wait(halt.reason(), halt.sentence());
        if rolling.next.is_empty() {
            return tell_of_those_away(scene, draft);
        }
    } else if rolling.stale.is_empty() && rolling.phase != Phase::Rolling {
        tell_of_those_away(scene, draft);
        // Where all is as it was, nothing waits for samples to agree.
        if rolling.phase != Phase::Complete || scene.view.led().is_none() {
            quorum_wait(scene, draft);
        }
        return;
    }
    if let Phase::Paused(pause) = rolling.phase {
        tell_of_those_away(scene, draft);
        return draft.wait(
            Reason::RolloutPaused,
            format!(
                "Because of {} these are not restarted: {}.",
                pause.field(),
                listed(&rolling.stale)
            ),
        );
    }
    if scene.desired.problem.is_some() && scene.view.led().is_some() {
        // All stays as it is until it is known what the spec asks for.
        return;
    }
    if let Some(set) = unobserved_set(scene) {
        return draft.wait(
            Reason::TemplatePending,
            format!("Kubernetes has not taken note of the new template of StatefulSet {set} yet."),
        );
    }
    match scene.view {
        QuorumView::Healthy(led) => restart_next(scene, rolling, led, draft),
        QuorumView::NoQuorum { .. } => restart_stuck(scene, rolling, draft),
        QuorumView::Unknown { .. } | QuorumView::Unsettled { .. } => quorum_wait(scene, draft),
    }
}

fn quorum_wait(scene: &Scene<'_>, draft: &mut Draft) {
    let voters = scene.servers.iter().filter(|server| server.has_vote).count();
    match scene.view {
        QuorumView::Healthy(_) => {}
        QuorumView::Unknown { seen } => draft.wait(
            Reason::QuorumUnknown,
            format!(
                "Only {seen} of {} can be seen, fewer than a majority. The operator may be the \
                 one that is cut off, so it does nothing.",
                counted(voters, "server")
            ),
        ),
        QuorumView::NoQuorum { answered } => draft.wait(
            Reason::NoQuorum,
            format!(
                "No majority follows a leader; {answered} of {} answer.",
                counted(voters, "server")
            ),
        ),
        QuorumView::Unsettled { agreed_for, needed, .. } => draft.wait_until(
            needed.saturating_sub(*agreed_for),
            Reason::Confirming,
            format!(
                "A quorum serves; samples must agree about it for {} s before it counts.",
                needed.as_secs()
            ),
        ),
    }
}

/// Without a quorum only servers that do not run, on a revision that is no longer wanted, are
/// replaced: they cannot form a quorum as they are, and nothing that runs is touched.
fn restart_stuck(scene: &Scene<'_>, rolling: &Rolling, draft: &mut Draft) {
    for server in scene.servers.iter().filter(|s| rolling.next.contains(&s.member.id)) {
        draft.steps.extend(restart(scene, rolling, server, ""));
    }
    tell_of_those_away(scene, draft);
    quorum_wait(scene, draft);
}

fn restart_next(scene: &Scene<'_>, rolling: &Rolling, led: &Led, draft: &mut Draft) {
    let next = scene.servers.iter().find(|server| rolling.next.contains(&server.member.id));
    // A server that is away, or on the new revision and not back: none other may go that serves.
    let mut away = false;
    for server in scene.servers {
        let stale = rolling.stale.contains(&server.member.id) && server.other_ensemble.is_none();
        if stale && matches!(server.state, ServerState::Down(_)) {
            continue;
        }
        away |= tell_if_away(scene, server, draft) && server.has_vote;
    }
    if away && (templates::is_coming(scene) || !next.is_some_and(|next| is_idle(scene, next))) {
        return;
    }
    let mut tried = scene.on(&rolling.target).filter(|server| server.has_vote || server.is_up());
    let unsettled = tried.find(|server| !patience::is_settled(scene, server));
    if let Some(unsettled) = unsettled {
        if !unsettled.is_up() {
            // That has been told.
            return;
        }
        let left = patience::seconds_to_settle(scene, unsettled).unsigned_abs();
        return draft.wait_until(
            Duration::from_secs(left),
            Reason::Settling,
            settling(scene, unsettled),
        );
    }
    // Who has no pod gets one of the new revision by the template of its StatefulSet.
    let Some(server) = next.filter(|server| server.pod.is_some()) else { return };
    let voters = led.voters.len();
    let id = server.member.id;
    if let Some((left, sentence)) = just_back(scene, id) {
        return draft.wait_until(left, Reason::Settling, sentence);
    }
    let remaining = led.synced.iter().filter(|synced| **synced != id).count();
    if remaining < majority(voters) && voters > 1 {
        return draft.wait(
            Reason::MajorityAtRisk,
            format!(
                "Without server {id} only {remaining} of {voters} voters would be synchronized, \
                 but a majority is {}.",
                majority(voters)
            ),
        );
    }
    let note = match (id == led.leader, voters) {
        (true, 1) => " (the only voter: clients wait until it is back)",
        (true, _) => " (the leader, last: it hands over before it exits)",
        (false, _) => "",
    };
    draft.steps.extend(restart(scene, rolling, server, note));
}

/// What to say of a voter besides `next` that has come up just now, on whatever revision, and how
/// long to wait for it: it may be about to fall again, and would be missed.
fn just_back(scene: &Scene<'_>, next: ServerId) -> Option<(Duration, String)> {
    let seconds = scene.desired.rollout.min_ready_seconds;
    let left = |server: &Server| seconds - patience::stage_seconds(scene, server);
    let voters = scene.servers.iter().filter(|it| it.has_vote && it.member.id != next);
    let server = voters.filter(|it| it.is_up()).max_by_key(|it| left(it))?;
    let (id, left) = (server.member.id, left(server));
    let sentence = format!(
        "Server {id} has just come up; the next one goes after {seconds} s of good health."
    );
    (left > 0).then(|| (Duration::from_secs(left.unsigned_abs()), sentence))
}

fn settling(scene: &Scene<'_>, server: &Server) -> String {
    let seconds = patience::settling_seconds(scene.desired, server);
    let id = server.member.id;
    match patience::crashes(server) {
        crashes if patience::is_flapping(server) => format!(
            "Server {id} crashed {crashes} times on the new revision; the next one goes after \
             {seconds} s without a crash."
        ),
        _ => format!("Server {id} is back; the next one goes after {seconds} s of good health."),
    }
}

fn restart(scene: &Scene<'_>, rolling: &Rolling, server: &Server, note: &str) -> Option<Step> {
    let pod = server.pod.as_ref()?;
    let new = rolling.templates.get(&server.member.zone)?;
    if server.runs(new.name()) {
        return None;
    }
    let old = pod.revision.as_ref().and_then(|name| scene.revision(name));
    let what =
        old.map_or_else(|| "its revision is not known".to_owned(), |old| new.difference(&old));
    Some(Step::take_away(&server.member, pod, &format!("{what}{note}")))
}

/// Whether it serves nobody, neither clients nor the leader.
fn is_idle(scene: &Scene<'_>, server: &Server) -> bool {
    let is_synced = scene.view.led().is_some_and(|led| led.synced.contains(&server.member.id));
    server.is_stopped() || (matches!(server.state, ServerState::Down(_)) && !is_synced)
}

/// A StatefulSet whose controller has not seen its latest template: a pod deleted now could come
/// back from the old one.
fn unobserved_set(scene: &Scene<'_>) -> Option<String> {
    let objects = scene.inventory.seen.objects.as_ref().ok()?;
    let sets = objects.iter().filter(|(key, _)| key.kind == Kind::StatefulSet);
    let mut ours = sets.filter(|(_, live)| objects::is_ours(live, scene.desired));
    ours.find_map(|(key, live)| {
        let is_known = live::is_observed(live) && template_revision(live).is_some();
        (!is_known).then(|| key.name.clone())
    })
}

/// Whether only a person can bring a server up again: what keeps it from starting has lasted.
fn why_down(scene: &Scene<'_>, server: &Server) -> Reason {
    // A process that has just started has not seen for how long, but the status may say it.
    let was_told = scene.inventory.recorded.conditions.iter().any(|told| {
        told.reason == Reason::CannotStart.as_str()
            && told.message.starts_with(&patience::named(server))
    });
    let allowed_seconds = match server.may_get_a_new_node() {
        true => NEW_NODE.as_secs(),
        false => STUCK_SECONDS.unsigned_abs(),
    };
    let has_lasted =
        was_told || patience::stage_seconds(scene, server).unsigned_abs() >= allowed_seconds;
    // One that loads its data has the deadline of `MemberDown`, which progress extends.
    let recovers = server.report.as_ref().is_some_and(|said| said.recovery().is_some());
    // Without a leader none serves, and those are to blame that are missing.
    let has_others =
        || scene.view.led().is_some() || scene.servers.iter().all(|it| it.report.is_some());
    let is_down = matches!(server.state, ServerState::Down(_))
        && !recovers
        && (server.is_stopped() || has_others());
    let has_been_down_for_long =
        || is_down && patience::not_ready_seconds(scene, server) >= Some(LONG_SECONDS);
    // A server in a crash loop runs between two back-offs, and is no better for it.
    let is_stuck = (server.is_stuck() && has_lasted) || (was_told && patience::is_flapping(server));
    match is_stuck || has_been_down_for_long() || patience::is_late_to_go(scene, server) {
        true => Reason::CannotStart,
        false => Reason::MemberDown,
    }
}

/// Tells of all that are not up. Of one that is to join, the change of the members tells.
pub fn tell_of_those_away(scene: &Scene<'_>, draft: &mut Draft) {
    for server in scene.servers.iter().filter(|it| it.has_vote || it.is_stuck()) {
        tell_if_away(scene, server, draft);
    }
}

/// Tells of a server that is not up, if it is not.
fn tell_if_away(scene: &Scene<'_>, server: &Server, draft: &mut Draft) -> bool {
    // Of these more has been told.
    let is_told = server.other_ensemble.is_some() || server.hold.is_some();
    if let Some(sentence) = sentence(scene, server).filter(|_| !is_told) {
        draft.wait_for_server(server, why_down(scene, server), sentence);
    }
    !server.is_up()
}

/// What to say of a server that is not up.
fn sentence(scene: &Scene<'_>, server: &Server) -> Option<String> {
    let named = patience::named(server);
    match &server.state {
        ServerState::Up => None,
        ServerState::Missing => Some(match &server.refused {
            Some(why) => format!("{named} has no pod: {}.", why.trim_end_matches('.')),
            None => format!("{named} has no pod yet."),
        }),
        ServerState::Terminating => Some(patience::terminating(scene, server)),
        ServerState::Down(why) => Some(format!("{named} is not up: {why}.")),
        ServerState::Unknown => Some(format!("{named} cannot be looked at.")),
    }
}
