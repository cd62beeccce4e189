//! Checks what a recovery may discard after an ensemble has lost more than it can tolerate.

use planner::observed::memory::Memory;
use proptest::prelude::*;
use serde_json::json;

use crate::world::World;

/// A fault or an action in a disaster sequence.
#[derive(Clone, Debug)]
enum Disaster {
    Advance(i64),
    /// The operator reconciles, and crashes after this many steps.
    Reconcile(usize),
    RestartOperator,
    Voters(i32),
    Crash(usize, i64),
    /// A volume is lost, regardless of how many are already lost.
    LoseVolume(usize),
    /// An object that the operator owns is deleted by hand.
    DeleteObject(usize),
    /// The ZabCluster is deleted and recreated over the remaining volumes.
    Recreate,
    /// An administrator requests a recovery with this nonce.
    Recover(u8),
}

fn disaster() -> impl Strategy<Value = Disaster> {
    use Disaster::{
        Advance, Crash, DeleteObject, LoseVolume, Reconcile, Recover, Recreate, RestartOperator,
        Voters,
    };
    prop_oneof![
        12 => (1..30_i64).prop_map(Advance),
        16 => Just(Reconcile(usize::MAX)),
        4 => (0..4_usize).prop_map(Reconcile),
        1 => Just(RestartOperator),
        1 => prop_oneof![Just(1), Just(3), Just(5)].prop_map(Voters),
        4 => (0..5_usize, 5..300_i64).prop_map(|(nth, seconds)| Crash(nth, seconds)),
        3 => (0..5_usize).prop_map(LoseVolume),
        2 => (0..12_usize).prop_map(DeleteObject),
        1 => Just(Recreate),
        3 => any::<u8>().prop_map(Recover),
    ]
}

fn apply(world: &mut World, disaster: &Disaster) {
    let nth_pod = |nth: usize| world.pods.keys().nth(nth).cloned();
    match *disaster {
        Disaster::Advance(seconds) => world.advance(seconds),
        Disaster::Reconcile(limit) => drop(world.reconcile(limit)),
        Disaster::RestartOperator => world.memory = Memory::default(),
        Disaster::Voters(voters) => world.edit(|spec| spec.replicas = voters),
        Disaster::Crash(nth, seconds) => {
            if let Some(pod) = nth_pod(nth) {
                world.crash_for(&pod, seconds);
            }
        }
        Disaster::LoseVolume(nth) => {
            if let Some(pod) = nth_pod(nth) {
                world.lose_volume(&pod);
            }
        }
        Disaster::DeleteObject(nth) => {
            if let Some(key) = world.objects.keys().nth(nth).cloned() {
                world.objects.remove(&key);
            }
        }
        Disaster::Recreate => world.recreate(),
        Disaster::Recover(nonce) => world.edit(|spec| spec.recovery.nonce = nonce.to_string()),
    }
}

fn run_for(world: &mut World, seconds: i64) {
    let end = world.now + seconds;
    while world.now < end {
        world.reconcile(usize::MAX);
        world.advance(5);
    }
}

mod properties {
    use super::*;

    proptest! {
        #![proptest_config(ProptestConfig { cases: 32, ..ProptestConfig::default() })]

        /// A recovery without `force` discards no write that a volume still holds.
        #[test]
        fn recovery_without_force_keeps_all_surviving_writes(
            voters in prop_oneof![Just(3), Just(5)],
            disasters in prop::collection::vec(disaster(), 1..80),
        ) {
            let mut world = World::new(json!({ "replicas": voters }));
            run_for(&mut world, 60);
            for disaster in &disasters {
                apply(&mut world, disaster);
                prop_assert_eq!(&world.servers.violation, &None);
            }
            run_for(&mut world, 300);
            prop_assert_eq!(&world.servers.violation, &None);
        }
    }
}
