//! When a rollout is given up. Each pass judges anew from the pods and from what the status
//! recorded of this rollout; a new target is a new rollout, so a changed spec is always tried.

use jiff::Timestamp;

use super::patience::{self, STUCK_SECONDS};
use super::scene::{Scene, is_for_same_servers};
use crate::crd::status::{HaltCause, RolloutStatus};
use crate::inventory::Halted;
use crate::quorum::ServerId;
use crate::quorum_view::{QuorumView, committed};
use crate::server::{Server, ServerState};
use crate::words::Reason;

/// How much longer a server that reports progress of its recovery has to come back.
const RECOVERING_FACTOR: i64 = 10;
/// This many elections within [`STORM_SECONDS`] halt a rollout. One is due when the leader goes,
/// and one more is bad luck.
pub const STORM_ELECTIONS: usize = 3;
/// See [`STORM_ELECTIONS`].
const STORM_SECONDS: i64 = 600;

/// What every halt ends with.
const ANEW: &str =
    "Another spec.image, spec.config, spec.pods or spec.rollout.restartNonce is tried anew.";

/// Why a rollout is given up.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Halt {
    /// The kind of reason.
    pub cause: HaltCause,
    /// The reason in words, as part of a sentence.
    pub why: String,
    /// The server that did not come back, if that is the reason.
    pub server: Option<ServerId>,
    /// The epoch in which acknowledged writes were missed; 0 for the other causes.
    pub epoch: i64,
}

impl Halt {
    /// One word.
    pub fn reason(&self) -> Reason {
        match self.cause {
            HaltCause::ServerNotBack => Reason::RolloutHalted,
            HaltCause::ElectionStorm => Reason::ElectionStorm,
            HaltCause::CommittedWentBack => Reason::CommittedWentBack,
        }
    }

    /// What it means, in sentences.
    pub fn sentence(&self) -> String {
        let why = &self.why;
        match self.cause {
            HaltCause::ServerNotBack => format!(
                "The rollout is halted: {why}. No other server is restarted, and a pod that is \
                 lost comes back on the last good revision, until this server is well on the new \
                 one. {ANEW}"
            ),
            HaltCause::ElectionStorm => format!(
                "The rollout is halted: {why}. No server is restarted, and a pod that is lost \
                 comes back on the last good revision. {ANEW}"
            ),
            HaltCause::CommittedWentBack => format!(
                "Restarts are halted: {why}. Acknowledged writes may be lost: keep a copy of \
                 the volumes before anything else. Until then no server is restarted. {ANEW}"
            ),
        }
    }
}

/// Whether the rollout to `target` is given up. `unproven` tells whether there is another revision
/// that was good; without one there is nothing to go back to, and a server that does not come back
/// is simply waited for.
pub fn halt(scene: &Scene<'_>, target: &str, unproven: bool) -> Option<Halt> {
    let (rollout, remembered) = (scene.recorded_rollout(), remembered(scene));
    let remembers = |cause| remembered.clone().filter(|halt| halt.cause == cause);
    // First of all: whatever else halts it, writes may be lost meanwhile.
    if let Some(alarm) =
        remembers(HaltCause::CommittedWentBack).or_else(|| committed_went_back(scene, rollout))
    {
        return Some(alarm);
    }
    if scene.desired.problem.is_some() && remembered.is_some() {
        // All stays as it is.
        return remembered;
    }
    let stale = scene.servers.iter().any(|server| server.runs_other_than(target));
    remembers(HaltCause::ElectionStorm)
        .or_else(|| rollout.filter(|_| stale).and_then(|r| election_storm(r, scene.now)))
        .or_else(|| {
            let is_settled = |server: &Server| patience::is_settled(scene, server);
            // That another one is well on it says nothing of the one that was not.
            let is_back = |halt: &Halt| {
                let failed = halt.server.and_then(|id| scene.server(id));
                let mut tried =
                    scene.on(target).filter(|server| failed.is_none_or(|it| it == *server));
                tried.next().is_some_and(is_settled) && tried.all(is_settled)
            };
            let lost = || scene.servers.iter().find_map(|server| not_back(scene, server, target));
            let remembered = remembers(HaltCause::ServerNotBack).filter(|halt| !is_back(halt));
            remembered.or_else(lost).filter(|_| unproven)
        })
}

/// Why this rollout was given up in an earlier pass: by the table of members, or by the status,
/// which anybody may wipe.
fn remembered(scene: &Scene<'_>) -> Option<Halt> {
    let noted = scene.inventory.members().and_then(|stored| stored.table.halted.as_ref());
    let noted = noted.map(|noted| {
        let Halted { cause, epoch, server, .. } = *noted;
        (&noted.asked, Halt { cause, why: noted.reason.clone(), server, epoch })
    });
    let recorded = || {
        let recorded = scene.inventory.recorded.rollout.as_ref()?;
        let cause = recorded.halted_cause.unwrap_or(HaltCause::ServerNotBack);
        let why = recorded.halted_reason.clone().filter(|_| recorded.halted_revision.is_some())?;
        let server = recorded.halted_server.and_then(|id| u8::try_from(id).ok()).map(ServerId);
        Some((&recorded.asked, Halt { cause, why, server, epoch: 0 }))
    };
    let (asked, halt) = noted.or_else(recorded)?;
    let still_holds = match halt.cause {
        // Other zones are no answer to it, and whoever goes for them may be the last to have all.
        HaltCause::CommittedWentBack => {
            let is_later = halt.epoch == 0 || halt.epoch >= scene.recovered_epoch();
            is_for_same_servers(asked, scene.asked) && is_later
        }
        HaltCause::ServerNotBack | HaltCause::ElectionStorm => asked == scene.asked,
    };
    still_holds.then_some(halt)
}

/// A leader that serves has committed all that any leader before it had committed. One that has
/// not was elected without acknowledged writes.
fn committed_went_back(scene: &Scene<'_>, rollout: Option<&RolloutStatus>) -> Option<Halt> {
    // Not a sample that has not been confirmed: a leader may still be at its last transactions.
    let QuorumView::Healthy(led) = scene.view else {
        return None;
    };
    let recorded = rollout.and_then(|rollout| rollout.committed);
    let epoch = scene.recovered_epoch();
    let before = scene.committed_before.max(recorded).filter(|before| before.epoch >= epoch)?;
    let now = committed(scene.servers, led)?;
    (now < before).then(|| Halt {
        cause: HaltCause::CommittedWentBack,
        why: format!(
            "the ensemble had committed {before}, but its leader, server {}, has committed no \
             further than {now}",
            led.leader
        ),
        server: None,
        epoch: led.epoch,
    })
}

fn election_storm(rollout: &RolloutStatus, now: Timestamp) -> Option<Halt> {
    let first = rollout.recent_elections.iter().rev().nth(STORM_ELECTIONS - 1)?;
    (now.duration_since(first.0).as_secs() <= STORM_SECONDS).then(|| Halt {
        cause: HaltCause::ElectionStorm,
        why: format!(
            "there were {STORM_ELECTIONS} elections within {STORM_SECONDS} s, so leaders do not \
             last"
        ),
        server: None,
        epoch: 0,
    })
}

/// What to say of a server that was restarted onto `target` and is not back in time.
fn not_back(scene: &Scene<'_>, server: &Server, target: &str) -> Option<Halt> {
    // One that is about to join may never have run anything, and one that holds still does not try.
    if !server.has_vote || server.hold.is_some() {
        return None;
    }
    let allowed = scene.desired.rollout.member_timeout_seconds;
    let (id, pod) = (server.member.id, &server.member.pod);
    let why = match &server.state {
        // One that is empty without a leader to learn from serves on no revision.
        ServerState::Down(_) if server.is_empty() && scene.view.led().is_none() => None,
        ServerState::Down(why) if server.runs(target) && server.other_ensemble.is_none() => {
            let recovering = server.report.as_ref().is_some_and(|said| said.recovery().is_some());
            let allowed = allowed.saturating_mul(if recovering { RECOVERING_FACTOR } else { 1 });
            // Nobody is served until it runs something else: one that fell while this one was
            // restarted may have come back on the new revision, too.
            let is_needed = matches!(scene.view, QuorumView::NoQuorum { .. }) && server.is_stuck();
            let allowed = if is_needed { allowed.min(STUCK_SECONDS) } else { allowed };
            // Each start of one that crashes may look well for a moment, so its pod's age counts.
            let flapping = patience::is_flapping(server);
            let down = match flapping {
                true => patience::pod_seconds(scene, server),
                false => patience::not_ready_seconds(scene, server)?,
            };
            let failed = if flapping {
                format!("crashed {} times on the new revision", patience::crashes(server))
            } else {
                format!("did not come back on the new revision within {allowed} s")
            };
            (down > allowed).then(|| format!("server {id} ({pod}) {failed}: {why}"))
        }
        // Its StatefulSet names the revision for nobody but the one that tries it.
        ServerState::Missing if server.is_to_get(target) => {
            // A set makes pods of one revision, and another of its servers may need the good one.
            let its = scene.servers.iter().filter(|it| it.member.zone == server.member.zone);
            let missing = its.filter(|it| it.state == ServerState::Missing).count();
            let is_needed = missing > 1 || matches!(scene.view, QuorumView::NoQuorum { .. });
            let allowed = if is_needed { allowed.min(STUCK_SECONDS) } else { allowed };
            let why = server.refused.as_deref().map(|why| why.trim_end_matches('.'));
            let why = why.unwrap_or("the events of its StatefulSet say why");
            (patience::stage_seconds(scene, server) > allowed).then(|| {
                format!(
                    "server {id} ({pod}) got no pod of the new revision within {allowed} s: {why}"
                )
            })
        }
        _ => None,
    };
    why.map(|why| Halt { cause: HaltCause::ServerNotBack, why, server: Some(id), epoch: 0 })
}
