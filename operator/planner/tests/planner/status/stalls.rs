//! Property tests of the `Stalled` condition: it has no false negatives and no false positives.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;
use planner::crd::spec::Mode;
use planner::model::deadlines::Rule;
use planner::model::reasons::Reason;
use proptest::prelude::*;

use crate::actions::{Action, any_action};
use crate::properties::{Scenario, voters};
use crate::world::World;

/// Longer than the longest deadline with the default spec.
const DEADLINE_SECONDS_MAX: i64 = 28 * 60;
/// How long `Stalled` must keep its value once nothing changes any more.
const STEADY_SECONDS: i64 = 5 * 60;
/// The reasons of `Ready` that mean the spec itself suspends progress.
const REQUESTED: [&str; 4] = ["Paused", "Stopped", "Fenced", "RolloutPaused"];

/// Returns the state in which a user could see progress, independent of the planner's own measure.
fn visible_state(world: &World) -> impl PartialEq + use<> {
    let pods = world.pods.values().map(|pod| (pod.uid.clone(), pod.ready));
    (pods.collect::<Vec<_>>(), world.servers.voting.clone())
}

fn has_next_action(stall: &Condition) -> bool {
    let reason = Reason::ALL.iter().find(|reason| reason.as_str() == stall.reason).unwrap();
    reason.rule() == Rule::NeedsAdministrator || stall.message.contains(" Next: ")
}

/// Generates the text of steps that a persistent conflict blocks. The empty text blocks all steps.
fn conflict() -> impl Strategy<Value = Option<&'static str>> {
    prop::option::of(prop::sample::select(vec!["", "apply", "restart", "ConfigMap", "Claim"]))
}

/// Generates edits that the operator can apply without help.
fn harmless_edit() -> impl Strategy<Value = Action> {
    prop_oneof![
        (0..3_u8).prop_map(Action::Nonce),
        prop::sample::select(vec![3, 5, 7]).prop_map(Action::Voters),
        (10..30_u16).prop_map(Action::Grow),
        prop::sample::select(vec!["fast", "slow"]).prop_map(Action::Class),
        (0..3_usize).prop_map(Action::RolloutRestart),
        any::<bool>().prop_map(Action::Paused),
        prop::sample::select(vec![Mode::Running, Mode::Paused, Mode::Stopped])
            .prop_map(Action::Maintain),
        Just(Action::RestartOperator),
    ]
}

/// The attempts are ten minutes or more apart, so their failures never add up to a stall.
#[test]
fn failing_transfer_to_a_preferred_zone_leaves_the_ensemble_ready() {
    let mut scenario = Scenario::new(3);
    scenario.run_for(120);
    scenario.apply(&Action::LeaderZone("a"));
    let world = &mut scenario.world;
    world.is_client_port_closed = true;
    let mut attempts = 0;
    for _ in 0..30 {
        attempts += world.reconcile(usize::MAX).1.failed.len();
        assert_eq!(world.condition("Ready").unwrap().status, "True", "{:?}", world.status());
        world.advance(30);
    }
    assert_eq!(attempts, 2);
}

mod properties {
    use super::*;

    proptest! {
        #![proptest_config(ProptestConfig { cases: 16, ..ProptestConfig::default() })]

        /// No fault is repaired after the sequence. The ensemble must end up ready, suspended by
        /// its spec, or steadily stalled with a next action.
        #[test]
        fn ensemble_without_progress_is_stalled_with_a_next_action(
            voters in voters(),
            actions in prop::collection::vec(any_action(), 1..60),
            conflict in conflict(),
            is_client_port_closed in any::<bool>(),
        ) {
            let mut scenario = Scenario::new(voters);
            for action in &actions {
                scenario.apply(action);
            }
            let world = &mut scenario.world;
            world.conflicting = conflict.map(str::to_owned);
            world.is_client_port_closed = is_client_port_closed;
            let (mut state, mut changed) = (visible_state(world), world.now);
            let end = world.now + 10 * DEADLINE_SECONDS_MAX;
            while world.now < changed + DEADLINE_SECONDS_MAX + STEADY_SECONDS {
                prop_assert!(world.now < end, "the pods never settle: {:?}", world.status());
                let (_, outcome) = world.reconcile(usize::MAX);
                if world.now >= changed + DEADLINE_SECONDS_MAX {
                    let ready = world.condition("Ready").unwrap();
                    let is_fine =
                        ready.status == "True" || REQUESTED.contains(&ready.reason.as_str());
                    match world.stall() {
                        Some(stall) => prop_assert!(has_next_action(stall), "{stall:?}"),
                        None => prop_assert!(is_fine, "{:?}", world.status()),
                    }
                }
                world.advance(if outcome.done.is_empty() { 30 } else { 5 });
                if visible_state(world) != state {
                    (state, changed) = (visible_state(world), world.now);
                }
            }
        }

        #[test]
        fn ensemble_without_faults_is_never_stalled(
            min_ready_seconds in prop::sample::select(vec![10, 1800]),
            edits in prop::collection::vec((harmless_edit(), 0..60_i64), 1..6),
        ) {
            let mut scenario = Scenario::new(3);
            scenario.world.edit(|spec| spec.rollout.min_ready_seconds = min_ready_seconds);
            scenario.run_for(60);
            for (edit, reconciles) in &edits {
                scenario.apply(edit);
                for _ in 0..*reconciles {
                    let (_, outcome) = scenario.world.reconcile(usize::MAX);
                    prop_assert_eq!(scenario.world.stall(), None);
                    scenario.world.advance(if outcome.done.is_empty() { 30 } else { 5 });
                }
            }
        }
    }
}
