//! Builds `status.rollout`, including the fields that later reconciles read back.

use std::time::Duration;

use jiff::Timestamp;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;

use crate::crd::status::{Restarting, RolloutPhase, RolloutStatus};
use crate::model::reasons::Reason;
use crate::observed::inventory::Inventory;
use crate::observed::quorum_view::{QuorumView, committed};
use crate::observed::server::Server;
use crate::outcome::Outcome;
use crate::plan::rollout::halting::{STORM_ELECTIONS, is_in_stage};
use crate::plan::rollout::phase::Phase;
use crate::plan::step::Step;
use crate::plan::{Report, window};

/// Returns the current or most recent rollout. There is none until the ensemble has been healthy
/// once.
pub(super) fn status(
    report: &Report,
    inventory: &Inventory,
    outcome: &Outcome,
    now: Timestamp,
) -> Option<RolloutStatus> {
    let recorded = inventory.recorded.rollout.as_ref();
    let rolling = &report.rollout;
    let phase = match rolling.phase {
        Phase::Bootstrapping => return recorded.cloned(),
        Phase::Complete => RolloutPhase::Complete,
        Phase::Rolling | Phase::Cordoned => RolloutPhase::Rolling,
        Phase::Paused(_) | Phase::WaitingForWindow => RolloutPhase::Paused,
        Phase::Halted(_) => RolloutPhase::Halted,
    };
    let same = rolling.recorded.as_ref();
    let same_stage = same.filter(|same| is_in_stage(same, inventory, report.tls.stage));
    let elections = Elections::count(report, same_stage, now);
    let halt = match &rolling.phase {
        Phase::Halted(halt) => Some(halt),
        _ => None,
    };
    let restarted = outcome.done.iter().rev().find_map(Step::restart);
    let committed = restarted
        .and_then(|_| committed(report.all_servers(), report.view.leader_view()?))
        .or_else(|| same?.committed);
    let restarting = restarted.map_or_else(
        || recorded?.restarting.clone().filter(|old| is_between_pods(report, old)),
        |restart| Some(Restarting { id: i32::from(restart.server.0), since: Time(now) }),
    );
    Some(RolloutStatus {
        phase,
        target: rolling.target.clone(),
        asked: report.desired.servers.spec_hash(),
        updated: i32::try_from(rolling.updated.len()).unwrap_or(i32::MAX),
        last_good: rolling.stored_good.clone(),
        halted_revision: halt.map(|_| rolling.target.clone()),
        halted_cause: halt.map(|halt| halt.cause),
        halted_reason: halt.map(|halt| halt.detail.clone()),
        halted_server: halt.and_then(|halt| halt.server).map(|id| i32::from(id.0)),
        started_epoch: elections.started_epoch,
        elections: elections.number,
        recent_elections: elections.recent,
        committed,
        restarting,
        skip_window_nonce: match recorded.filter(|_| !is_change_done(report, outcome)) {
            Some(recorded) => recorded.skip_window_nonce.clone(),
            None => report.desired.rollout.skip_window_nonce.clone(),
        },
    })
}

/// Whether no planned change of the voters is left, so that the windows apply again.
fn is_change_done(report: &Report, outcome: &Outcome) -> bool {
    // Leadership returns to a preferred zone a minute after the last restart.
    let is_returning = report.wait(&[Reason::LeaderElsewhere]).is_some()
        && report.ages.values().any(|age| age.stage < Duration::from_mins(2));
    report.rollout.phase == Phase::Complete
        && matches!(report.view, QuorumView::Healthy(_))
        && outcome.done.is_empty()
        && window::are_changes_done(&report.waits)
        && !is_returning
}

/// Whether the restarted server is still waiting for its new pod.
fn is_between_pods(report: &Report, restarting: &Restarting) -> bool {
    let is_it = |server: &Server| i32::from(server.member.id.0) == restarting.id;
    report.servers.iter().any(|server| is_it(server) && server.is_between_pods())
}

/// The leader elections during a rollout. They are counted by epoch, since each election starts a
/// new one.
struct Elections {
    started_epoch: Option<i64>,
    number: i64,
    recent: Vec<Time>,
}

impl Elections {
    /// Counts the elections until the rollout completes. Later elections are not caused by it.
    fn count(report: &Report, same: Option<&RolloutStatus>, now: Timestamp) -> Self {
        // A restart after a completed rollout is a new rollout, even if only the zones changed.
        let waits = report.rollout.phase == Phase::WaitingForWindow;
        let begins = waits || matches!(report.rollout.phase, Phase::Rolling | Phase::Cordoned);
        // Elections during a wait for a window halt nothing, and count from the first restart on.
        let same = same.filter(|_| !waits || !report.rollout.updated.is_empty());
        let same = same.filter(|same| !begins || same.phase != RolloutPhase::Complete);
        let epoch = report.view.leader_view().map(|leader_view| leader_view.epoch);
        let started_epoch = same.and_then(|same| same.started_epoch).or(epoch);
        let counted = same.map_or(0, |same| same.elections);
        let finished = same.is_some_and(|same| same.phase == RolloutPhase::Complete);
        let number = match (epoch, started_epoch) {
            (Some(now), Some(then)) if !finished => counted.max(now - then),
            _ => counted,
        };
        let mut recent = same.map(|same| same.recent_elections.clone()).unwrap_or_default();
        if number > counted && !waits {
            recent.push(Time(now));
            recent.drain(..recent.len().saturating_sub(STORM_ELECTIONS));
        }
        Self { started_epoch, number, recent }
    }
}
