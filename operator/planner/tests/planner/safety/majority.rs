//! Tests the rule for the majority, and the final check with steps that no correct plan has.
//! `make mutants` runs only these tests for each mutant, so they must stay fast.

use planner::crd::spec::{Mode, WhenScaled};
use planner::model::quorum::ServerId;
use planner::model::reasons::Reason;
use planner::names;
use planner::objects::Object;
use planner::observed::inventory::{ContainerState, Inventory, Kind};
use planner::observed::quorum_view::{LeaderView, QuorumView};
use planner::observed::server::ServerState;
use planner::outcome::Outcome;
use planner::plan::final_check::{Exception, deletion_exception, enforce, stop_exception};
use planner::plan::majority::{Shortfall, check_restart, check_stop};
use planner::plan::members::persisted_state;
use planner::plan::step::Step;
use planner::plan::{Plan, Report};
use planner::stored::members_json::{Fence, MemberTable, Recovered};
use serde_json::json;

use crate::world::{World, key};

const NO_QUORUM: QuorumView = QuorumView::NoQuorum { answered: 3 };

/// Reconciles every 5 s, and returns the last plan.
pub(crate) fn run(world: &mut World, seconds: i64) -> Plan {
    let plans = (0..seconds / 5).map(|_| {
        world.advance(5);
        world.reconcile(usize::MAX).0
    });
    plans.reduce(|_, later| later).unwrap()
}

/// Returns a healthy ensemble with the servers 1 to 3 in the pods `x-0` to `x-2`.
pub(crate) fn running() -> World {
    let mut world = World::new(json!({ "replicas": 3 }));
    assert_eq!(run(&mut world, 60).report.waits, []);
    world
}

/// Returns a view in which the first `synced` of the `voters` are in sync.
pub(crate) fn view(synced: u8, voters: u8) -> QuorumView {
    let [synced, voters] = [synced, voters].map(|count| (1..=count).map(ServerId).collect());
    let (leader, pods) = (ServerId(1), [].into());
    QuorumView::Healthy(LeaderView { leader, epoch: 1, version: 1, voters, synced, pods })
}

/// The inputs of the final check.
#[derive(Clone)]
struct Check {
    report: Report,
    inventory: Inventory,
}

impl Check {
    fn of(world: &mut World) -> Self {
        Self { report: run(world, 5).report, inventory: world.inventory() }
    }

    fn with(&self, change: impl FnOnce(&mut Self)) -> Self {
        let mut changed = self.clone();
        change(&mut changed);
        changed
    }

    fn table(&mut self) -> &mut MemberTable {
        &mut self.inventory.table.as_mut().unwrap().as_mut().unwrap().table
    }

    fn kept(&self, steps: &[Step]) -> Vec<Step> {
        let mut kept = steps.to_vec();
        let bug = enforce(&self.report, &self.inventory, &mut kept);
        assert_eq!(bug.is_some(), kept != steps, "{bug:?}");
        kept
    }

    fn allows(&self, step: &Step) -> bool {
        !self.kept(std::slice::from_ref(step)).is_empty()
    }

    fn restart(&self, ordinal: usize) -> Step {
        let server = &self.report.servers[ordinal];
        let deletion = Step::replace_idle(&server.member, server.pod.as_ref().unwrap(), "a test");
        Step::Evict(deletion.restart().unwrap().clone())
    }

    fn delete(&self, kind: Kind, name: &str) -> Step {
        Step::delete(key(kind, name), &self.inventory.members().unwrap().version)
    }

    fn delete_claim(&self, ordinal: usize) -> Step {
        self.delete(Kind::PersistentVolumeClaim, &format!("data-x-{ordinal}"))
    }

    fn fence(&self, id: u8) -> Step {
        let stored = self.inventory.members().unwrap();
        let mut table = stored.table.clone();
        table.directives.fence = Some(Fence::confirmed(ServerId(id)));
        persisted_state::replace(&self.report.desired, stored, &table, String::new())
    }
}

fn scale(set: &str, replicas: Option<u8>) -> Step {
    let value = json!({ "spec": { "replicas": replicas } });
    Step::Apply(Object { key: key(Kind::StatefulSet, set), value })
}

fn crashed() -> ContainerState {
    ContainerState::Stopped { reason: "Error".to_owned(), message: String::new() }
}

fn assert_waits(plan: &Plan, text: &str) {
    assert!(!plan.has_irreversible_step(), "{:?}", plan.steps);
    let waits = &plan.report.waits;
    assert!(waits.iter().any(|wait| wait.message.contains(text)), "{waits:?}");
}

#[test]
fn voter_restarts_only_if_the_others_are_a_majority_or_it_is_alone() {
    let allowed = [(1, 1), (3, 3), (4, 4), (4, 5), (5, 5)];
    for (synced, voters) in allowed.into_iter().chain([(2, 2), (2, 3), (3, 4), (3, 5)]) {
        let result = check_restart(&view(synced, voters), ServerId(1));
        assert_eq!(result.is_ok(), allowed.contains(&(synced, voters)), "{synced} of {voters}");
    }
    let alone = check_stop(&view(1, 1), &[ServerId(1)]);
    assert_eq!(alone, Err(Shortfall::TooFew { left: 0, voters: 1 }));
    assert_eq!(check_restart(&NO_QUORUM, ServerId(1)), Err(Shortfall::NoQuorum));
}

#[test]
fn every_kind_of_step_may_take_the_lagging_voter_but_no_other() {
    let check = Check::of(&mut running()).with(|it| it.report.view = view(2, 3));
    for (ordinal, is_allowed) in [(1, false), (2, true)] {
        for step in [
            check.restart(ordinal.into()),
            check.delete(Kind::Pod, &format!("x-{ordinal}")),
            check.delete_claim(ordinal.into()),
            check.fence(ordinal + 1),
            scale("x", Some(ordinal)),
        ] {
            assert_eq!(check.allows(&step), is_allowed, "{step}");
        }
    }
    assert!(!check.allows(&check.delete(Kind::StatefulSet, "x")));
}

#[test]
fn steps_that_stop_no_voter_need_no_quorum() {
    let mut world = running();
    let mut check = Check::of(&mut world).with(|it| it.report.view = NO_QUORUM);
    world.change(&key(Kind::StatefulSet, "x"), |set| set["spec"]["replicas"] = json!(1));
    check.inventory = world.inventory();
    check.table().directives.fence = Some(Fence::confirmed(ServerId(1)));
    let scalings = [scale("x", Some(1)), scale("x", None), scale("y", Some(0))];
    for step in scalings.into_iter().chain([check.delete(Kind::Service, "x"), check.fence(1)]) {
        assert!(check.allows(&step), "{step}");
    }
}

#[test]
fn plan_that_takes_two_voters_keeps_the_first_and_its_reversible_steps() {
    let check = Check::of(&mut running());
    let (later, reversible) = (check.delete(Kind::Service, "x"), scale("x", Some(3)));
    for first in [check.restart(0), check.delete_claim(0), check.fence(1)] {
        for second in [check.restart(1), check.delete_claim(1)] {
            let steps = [first.clone(), second, later.clone(), reversible.clone()];
            assert_eq!(check.kept(&steps), [first.clone(), reversible.clone()]);
        }
    }
    assert_eq!(check.kept(&[check.delete_claim(0), check.restart(0)]).len(), 2);
}

#[test]
fn dropped_step_sets_stalled_at_once_and_is_named() {
    let mut world = running();
    let (mut plan, check) = (run(&mut world, 5), Check::of(&mut world));
    let mut steps = vec![check.restart(0), check.restart(1)];
    plan.report.waits.extend(enforce(&check.report, &check.inventory, &mut steps));
    let (outcome, now) = (Outcome::default(), world.clock().now);
    world.cluster.status = Some(planner::status::status(&check.inventory, &plan, &outcome, now));
    let stall = world.stall().unwrap();
    assert_eq!(stall.reason, Reason::UnsafeStep.as_str());
    let text = "\"restart server 2 (x-1): a test\", and dropped it because only 1 of 3 voters";
    assert!(stall.message.contains(text), "{stall:?}");
}

#[test]
fn volume_is_kept_while_another_voter_is_losing_its_volumes_or_is_not_up() {
    let mut world = running();
    let unready = ServerState::Down("the pod is not ready".to_owned());
    let not_up = Check::of(&mut world).with(|it| it.report.servers[1].state = unready);
    world.volumes.get_mut("data-x-1").unwrap().terminating = true;
    for check in [not_up, Check::of(&mut world)] {
        assert_eq!([0, 1].map(|it| check.allows(&check.delete_claim(it))), [false, true]);
    }
    world.request_replacement("x-0");
    assert_waits(&run(&mut world, 10), "only 1 of 3 voters");
}

#[test]
fn volume_is_kept_while_writes_may_have_been_lost() {
    let mut world = running();
    world.servers.lose_writes(40);
    world.servers.depose();
    assert!(run(&mut world, 30).report.rollout.suspects_write_loss());
    world.crash_for("x-0", 1000);
    world.request_replacement("x-0");
    assert_waits(&run(&mut world, 30), "the volumes may hold the last copy");
    world.volumes.get_mut("data-x-0").unwrap().left = Some(WhenScaled::Delete);
    let inventory = world.inventory();
    let mut removed = Check { inventory, ..Check::of(&mut world) };
    removed.report.servers.remove(0);
    assert!(!removed.allows(&removed.delete_claim(0)));
}

/// Such a voter is up in every second sample, so only the rule for the majority sees the risk.
#[test]
fn no_voter_is_taken_down_while_another_keeps_falling_out_of_sync() {
    let sample = |world: &mut World, is_synced: bool| {
        world.advance(5);
        let (mut inventory, memory) = (world.inventory(), world.memory.clone());
        let flapping = if world.servers.leader.as_deref() == Some("x-2") { 2 } else { 3 };
        for report in inventory.group.reports.values_mut().flatten() {
            report.synced.retain(|id| is_synced || id.0 != flapping);
        }
        world.reconcile_with(&inventory, &memory, usize::MAX).0
    };
    let mut flapping = running();
    for number in 0..13 {
        sample(&mut flapping, number % 2 == 1);
    }
    let requests: [fn(&mut World); 2] = [
        |world| world.rollout_restart(&key(Kind::StatefulSet, "x")),
        |world| world.edit(|spec| spec.maintenance.fenced = "x-0".to_owned()),
    ];
    for request in requests {
        let mut world = flapping.clone();
        request(&mut world);
        assert_waits(&sample(&mut world, true), "only 1 of 3 voters");
    }
}

#[test]
fn requested_restart_spares_a_needed_voter_that_its_kubelet_still_reports_as_stopped() {
    let mut world = running();
    world.crash_for("x-2", 1000);
    run(&mut world, 30);
    world.rollout_restart(&key(Kind::StatefulSet, "x"));
    world.advance(5);
    let (mut inventory, memory) = (world.inventory(), world.memory.clone());
    inventory.group.pods.as_mut().unwrap().values_mut().for_each(|pod| pod.process = crashed());
    let (plan, _) = world.reconcile_with(&inventory, &memory, usize::MAX);
    assert_waits(&plan, "needs a restart for kubectl rollout restart; waiting");
}

#[test]
fn voter_stops_without_a_majority_only_under_a_named_exception() {
    let base = Check::of(&mut running()).with(|it| it.report.view = NO_QUORUM);
    let stuck = base.with(|it| it.report.rollout.next = [ServerId(1)].into());
    let unknown = base.with(|it| it.report.ensemble = None);
    let answering = base.with(|it| it.report.servers[0].pod.as_mut().unwrap().process = crashed());
    let recovered = Recovered { survivor: Some(ServerId(1)), ..Recovered::default() };
    let recovered = base.with(|it| it.table().recovered = Some(recovered));
    let alone = |it: &mut Check| {
        it.table().configuration.as_mut().unwrap().voters = [ServerId(1)].into();
    };
    for (check, expected) in [
        (base.with(|it| it.report.desired.mode = Mode::Stopped), Some(Exception::Stopped)),
        (base.with(|it| it.report.view = view(1, 1)), Some(Exception::OnlyVoter)),
        (base.with(|it| it.report.servers[0].has_vote = false), Some(Exception::NotVoting)),
        (base, None),
        (answering.with(|it| it.report.servers[0].report = None), Some(Exception::NotVoting)),
        (answering, None),
        (unknown.with(|it| it.report.formed = false), Some(Exception::NotBootstrapped)),
        (unknown, None),
        (recovered.with(alone), Some(Exception::Recovery)),
        (recovered, None),
        (stuck.with(|it| it.report.view = QuorumView::Unknown { seen: 1 }), None),
        (stuck, Some(Exception::UpdateWithoutQuorum)),
    ] {
        assert_eq!(stop_exception(&check.report, &check.inventory, "x-0"), expected);
        assert_eq!(check.allows(&check.restart(0)), expected.is_some(), "{expected:?}");
    }
}

#[test]
fn volume_is_deleted_without_a_majority_only_under_a_named_exception() {
    let mut check = Check::of(&mut running()).with(|it| it.report.view = NO_QUORUM);
    let used = check.inventory.group.volume_of("x-0").unwrap().clone();
    let [mut unbound, mut restoring, mut left] = [(); 3].map(|()| used.clone());
    unbound.may_have_data = false;
    restoring.ensemble_id = None;
    restoring.annotations.insert(names::RESTORE_PENDING_ANNOTATION.to_owned(), String::new());
    left.left = Some(WhenScaled::Delete);
    for (ordinal, volume, expected) in [
        (0, unbound, Some(Exception::UnusedVolume)),
        (0, restoring, Some(Exception::UnusedVolume)),
        (3, left.clone(), Some(Exception::RemovedServer)),
        (0, left, None),
        (3, used, None),
    ] {
        let name = format!("data-x-{ordinal}");
        check.inventory.group.volumes = Ok([(name.clone(), volume)].into());
        assert_eq!(deletion_exception(&check.report, &check.inventory, &name), expected);
        assert_eq!(check.allows(&check.delete_claim(ordinal)), expected.is_some(), "{expected:?}");
    }
}
