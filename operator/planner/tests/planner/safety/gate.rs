//! Tests which disruptions the gate allows in which state. `make mutants` runs only these tests for
//! each mutant of the gate, so they must stay fast.

use std::collections::BTreeSet;
use std::time::Duration;

use jiff::Timestamp;
use planner::model::quorum::ServerId;
use planner::model::reasons::Reason;
use planner::observed::inventory::{ContainerState, Readiness};
use planner::observed::quorum_view::QuorumView;
use planner::observed::server::ServerState;
use planner::plan::Report;
use planner::plan::gate::Disruption::{self, *};
use planner::plan::gate::{Blocker, Change, Gate, Permit, Restrictions};
use planner::plan::window::Closed;

use crate::safety::majority::{run, running, view};

const ALL: [Disruption; 15] = [
    Revision,
    RolloutRestart,
    StorageClass,
    PreferredZone,
    Password,
    RequestedTransfer,
    Replacement,
    Directive,
    Unfence,
    BegunMove,
    Revert,
    WithoutQuorum,
    Recovery,
    TieBreaker,
    Unneeded,
];
const TRANSFERS: &[Disruption] = &[PreferredZone, RequestedTransfer, TieBreaker];
/// The restarts of a serving voter that wait for all others.
const RESTARTS: &[Disruption] =
    &[Revision, RolloutRestart, StorageClass, Password, Replacement, BegunMove, Revert];
const MOVES: &[Disruption] = &[StorageClass, BegunMove];

/// A healthy ensemble of three voters. The disruptions concern server 3.
#[derive(Clone)]
struct State {
    report: Report,
    flags: Vec<&'static str>,
}

impl State {
    fn new() -> Self {
        Self { report: run(&mut running(), 5).report, flags: Vec::new() }
    }

    fn with(&self, change: impl FnOnce(&mut Report)) -> Self {
        let mut changed = self.clone();
        change(&mut changed.report);
        changed
    }

    fn and(&self, flag: &'static str) -> Self {
        Self { report: self.report.clone(), flags: [&self.flags[..], &[flag]].concat() }
    }

    fn aged(&self, id: u8, seconds: u64) -> Self {
        let age = Duration::from_secs(seconds);
        self.with(|it| it.ages.get_mut(&ServerId(id)).unwrap().stage = age)
    }

    /// Marks a server as down. With a `reason`, its container does not run.
    fn down(&self, id: usize, reason: Option<&str>) -> Self {
        self.with(|it| {
            let server = &mut it.servers[id - 1];
            server.state = ServerState::Down(String::new());
            server.pod.as_mut().unwrap().ready = Readiness::NotSince(Timestamp::UNIX_EPOCH);
            if let Some(reason) = reason.map(str::to_owned) {
                let stopped = ContainerState::Stopped { reason, message: String::new() };
                (server.pod.as_mut().unwrap().process, server.report) = (stopped, None);
            }
        })
    }

    fn crashed(&self, id: usize, crashes: i32) -> Self {
        self.with(|it| it.servers[id - 1].pod.as_mut().unwrap().crashes = crashes)
    }

    fn permit(&self, disruption: Disruption) -> Result<Permit, Blocker> {
        let Report { desired, view, ages, servers, .. } = &self.report;
        let has = |flag| self.flags.contains(&flag);
        let closed = has("closed").then_some(Closed { until: None });
        let changes = [("rolling", Change::Rollout), ("scaling", Change::Members)];
        let gate = Gate {
            restrictions: Restrictions {
                desired,
                view,
                ages,
                is_fenced: has("fenced"),
                closed,
                revision: None,
            },
            servers,
            is_pool: has("pool"),
            voters: servers.iter().collect(),
            in_progress: changes.into_iter().filter(|it| has(it.0)).map(|it| it.1).collect(),
            suspects_write_loss: has("write loss"),
            outdated_zones: BTreeSet::from_iter(has("template").then_some(&None)),
        };
        gate.permit(disruption, &servers[2])
    }

    #[track_caller]
    fn blocks(&self, expected: &[&[Disruption]]) {
        let expected = ALL.into_iter().filter(|it| expected.concat().contains(it));
        let blocked = ALL.into_iter().filter(|it| self.permit(*it).is_err());
        assert_eq!(Vec::from_iter(blocked), Vec::from_iter(expected));
    }
}

#[test]
fn spec_postpones_only_what_can_wait() {
    let healthy = State::new();
    healthy.blocks(&[]);
    let member = &healthy.report.servers[2].member;
    let is_named = |it| healthy.permit(it).unwrap().into_parts() == (it, member.clone());
    assert!(ALL.into_iter().all(is_named));
    let paused = healthy.with(|it| it.desired.rollout.paused = true);
    paused.blocks(&[RESTARTS, &[PreferredZone, TieBreaker]]);
    assert!(paused.down(3, Some("Error")).permit(Replacement).is_ok());
    healthy.and("fenced").blocks(&[RESTARTS]);
    healthy.and("closed").blocks(&[&[Revision, RolloutRestart, StorageClass, PreferredZone]]);
    let reason = |state: State| state.permit(StorageClass).unwrap_err().wait_reason();
    assert_eq!(reason(paused), Some(Reason::RolloutPaused));
    assert_eq!(reason(healthy.and("closed")), Some(Reason::WaitingForWindow));
    assert_eq!(reason(healthy.and("rolling")), None);
}

#[test]
fn closed_window_lets_a_server_be_updated_once_it_stays_down() {
    let closed = State::new().and("closed");
    let no_quorum = closed.with(|it| it.view = QuorumView::NoQuorum { answered: 1 });
    for (state, seconds) in [
        (closed.down(3, None), 300),
        (closed.down(3, Some("ContainerCreating")), 300),
        (closed.down(3, Some("ImagePullBackOff")), 60),
        (closed.down(3, Some("Unschedulable")), 600),
        (closed.down(3, None).crashed(3, 2), 300),
        (no_quorum.down(3, None), 60),
    ] {
        let waits = |age| matches!(state.aged(3, age).permit(Revision), Err(Blocker::Window(_)));
        assert_eq!((waits(seconds - 1), waits(seconds)), (true, false), "{seconds}");
    }
    assert!(closed.down(3, Some("OOMKilled")).crashed(3, 2).aged(3, 0).permit(Revision).is_ok());
    assert!(closed.down(3, None).aged(3, 9999).permit(StorageClass).is_err());
    let unanswered = closed.with(|it| it.servers[2].state = ServerState::Down(String::new()));
    assert!(unanswered.aged(3, 9999).permit(Revision).is_err());
    assert!(closed.crashed(3, 9).aged(3, 9999).permit(Revision).is_err());
}

#[test]
fn rollout_and_membership_change_come_before_new_volumes_for_a_working_server() {
    let healthy = State::new();
    let stopped = healthy.down(3, Some("Error"));
    healthy.and("rolling").blocks(&[MOVES, &[Replacement]]);
    healthy.and("scaling").blocks(&[MOVES, &[Replacement]]);
    stopped.and("rolling").blocks(&[&[StorageClass]]);
    stopped.and("scaling").blocks(&[MOVES]);
}

#[test]
fn restart_needs_a_majority_the_other_voters_and_a_current_template() {
    let healthy = State::new();
    let stopped = healthy.down(3, Some("Error"));
    let no_quorum = healthy.with(|it| it.view = QuorumView::NoQuorum { answered: 3 });
    no_quorum.blocks(&[RESTARTS, TRANSFERS, &[Directive]]);
    healthy.with(|it| it.view = view(1, 3)).blocks(&[RESTARTS, &[Directive]]);
    stopped.with(|it| it.view = view(1, 3)).blocks(&[RESTARTS, &[Directive]]);
    healthy.and("write loss").blocks(&[&[Replacement]]);
    healthy.down(1, None).blocks(&[RESTARTS]);
    stopped.down(1, None).blocks(&[MOVES, &[Password, Replacement]]);
    let others = &[Directive, Unfence, WithoutQuorum, Recovery, Unneeded];
    healthy.and("template").blocks(&[RESTARTS, others]);
    stopped.and("template").blocks(&[RESTARTS, others]);
    // A joining server delays only a change of the storage class.
    let joining = healthy.with(|it| it.servers[0].has_vote = false);
    joining.aged(1, 0).blocks(&[MOVES]);
    assert!(joining.down(1, None).permit(Revision).is_ok());
    assert!(joining.down(1, None).permit(StorageClass).is_err());
    assert!(no_quorum.and("pool").permit(Revision).is_ok());
}

#[test]
fn restart_waits_until_the_other_voters_have_settled() {
    let healthy = State::new();
    healthy.aged(1, 10).aged(3, 0).blocks(&[]);
    healthy.aged(1, 9).blocks(&[RESTARTS]);
    healthy.aged(1, 9).down(3, Some("Error")).blocks(&[MOVES, &[Revision, Password, Revert]]);
    assert!(healthy.down(1, None).aged(1, 0).down(3, None).permit(Revision).is_ok());
    let blocker = healthy.aged(1, 9).aged(2, 6).permit(Revision).unwrap_err();
    let left = Duration::from_secs(4);
    assert_eq!(blocker, Blocker::Settling { server: ServerId(2), seconds: 10, left });
    assert_eq!((blocker.left(), Blocker::Paused.left()), (left, Duration::MAX));
    healthy.crashed(1, 2).aged(1, 599).blocks(&[MOVES]);
    healthy.crashed(1, 2).aged(1, 600).blocks(&[]);
}
