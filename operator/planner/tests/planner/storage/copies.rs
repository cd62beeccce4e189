//! Tests servers that start on restored copies of their volumes.

use proptest::prelude::*;
use serde_json::json;

use crate::properties::Scenario;
use crate::world::World;
use crate::world::copies::VolumeBackup;

const PODS: [&str; 3] = ["x-a-0", "x-b-0", "x-c-0"];
/// A time that outlasts each test.
const FOREVER: i64 = 100_000;

/// Returns three running voters, with a backup of each that lacks acknowledged writes.
fn backed_up() -> (Scenario, [VolumeBackup; 3]) {
    let mut scenario = Scenario::new(3);
    scenario.run_for(60);
    let backups = PODS.map(|pod| scenario.world.back_up(pod).unwrap());
    scenario.run_for(10);
    (scenario, backups)
}

fn resume(world: &mut World, pod: &str) {
    world.pods.get_mut(pod).unwrap().crashed_until = 0;
}

#[track_caller]
fn assert_ready(scenario: &mut Scenario) {
    scenario.run_for(60);
    let ready = scenario.world.condition("Ready").unwrap();
    assert_eq!(ready.status, "True", "{ready:?}");
    assert!(!format!("{:?}", scenario.world.objects).contains("volumeAnswers"));
}

#[test]
fn copy_waits_for_the_original_that_has_the_latest_writes() {
    let (mut scenario, backups) = backed_up();
    scenario.world.crash_for(PODS[1], FOREVER);
    scenario.run_for(50);
    scenario.world.crash_for(PODS[2], FOREVER);
    scenario.world.restore(&backups[0]);
    resume(&mut scenario.world, PODS[1]);
    scenario.run_for(600);
    assert_eq!(scenario.world.servers.leader, None);
    let plan = scenario.world.status().plan.join("\n");
    assert!(plan.contains("its volume is a restored copy, so it has no vote"), "{plan}");
    resume(&mut scenario.world, PODS[2]);
    assert_ready(&mut scenario);
}

#[test]
fn ensemble_starts_if_all_its_volumes_are_copies() {
    let (mut scenario, backups) = backed_up();
    backups.iter().for_each(|backup| scenario.world.restore(backup));
    scenario.world.servers.acknowledged = scenario.world.servers.data[PODS[0]];
    assert_ready(&mut scenario);
}

#[test]
fn majority_of_copies_needs_a_recovery_from_the_original() {
    let (mut scenario, backups) = backed_up();
    // The operator answers before all voters are present.
    scenario.world.crash_for(PODS[2], 30);
    backups[..2].iter().for_each(|backup| scenario.world.restore(backup));
    scenario.run_for(120);
    let ready = scenario.world.condition("Ready").unwrap();
    assert!(ready.reason == "DataLost" && ready.message.contains("from x-c-0"), "{ready:?}");
    scenario.world.edit(|spec| spec.recovery.nonce = "1".to_owned());
    scenario.run_for(120);
    assert_ready(&mut scenario);
}

#[test]
fn original_wins_if_all_voters_are_present_before_the_operator_answers() {
    let (mut scenario, backups) = backed_up();
    backups[1..].iter().for_each(|backup| scenario.world.restore(backup));
    scenario.world.advance(10);
    assert_eq!(scenario.world.servers.leader.as_deref(), Some(PODS[0]));
    assert_ready(&mut scenario);
}

#[test]
fn restored_log_volume_makes_a_server_a_copy() {
    let mut world = World::new(json!({ "storage": { "log": { "size": "2Gi" } } }));
    for round in 0..40 {
        if round == 20 {
            world.crash_for("x-1", FOREVER);
            world.terminate("x-0");
            world.advance(2);
            let created = Some(world.timestamp(world.now));
            let log = world.volumes.get_mut("log-x-0").unwrap();
            log.uid = "restored".to_owned();
            log.created = created;
            *world.servers.data.get_mut("x-0").unwrap() -= 1;
        }
        world.reconcile(usize::MAX);
        world.advance(5);
    }
    assert_eq!(world.servers.leader, None);
}

#[test]
fn original_is_known_without_its_annotation() {
    let (mut scenario, backups) = backed_up();
    scenario.world.crash_for(PODS[2], FOREVER);
    scenario.world.volumes.get_mut("data-x-c-0").unwrap().annotations.remove("zab.dev/claim-uid");
    backups[..2].iter().for_each(|backup| scenario.world.restore(backup));
    scenario.run_for(300);
    assert_eq!(scenario.world.servers.leader, None);
}

/// Replaces the volumes of two servers, which sync while the operator is down.
fn replace_two_volumes_unseen(world: &mut World) {
    for pod in &PODS[..2] {
        world.lose_volume(pod);
        world.advance(15);
    }
    assert_eq!(world.servers.synced(world.now).len(), 3);
}

/// Replaces the pods of servers that get no time to stop.
fn kill_pods(world: &mut World, pods: &[&str]) {
    for pod in pods {
        world.crash_for(pod, FOREVER);
        world.terminate(pod);
    }
}

#[test]
fn volumes_that_were_replaced_without_an_operator_are_no_copies() {
    for (is_provisioned, has_creation_times) in [(true, true), (true, false), (false, true)] {
        let (mut scenario, _) = backed_up();
        let world = &mut scenario.world;
        replace_two_volumes_unseen(world);
        world.volumes.values_mut().for_each(|it| it.is_provisioned_empty = is_provisioned);
        if !has_creation_times {
            world.servers.markers.values_mut().for_each(|it| it.created_ns = 0);
        }
        // Without the third voter, only the operator's answer ends the wait.
        world.crash_for(PODS[2], FOREVER);
        kill_pods(world, &PODS[..2]);
        scenario.run_for(30);
        assert!(scenario.world.servers.leader.is_some());
        resume(&mut scenario.world, PODS[2]);
        assert_ready(&mut scenario);
    }
}

#[test]
fn hand_made_volumes_with_equal_histories_need_no_recovery() {
    for has_markers in [true, false] {
        let (mut scenario, _) = backed_up();
        let world = &mut scenario.world;
        replace_two_volumes_unseen(world);
        world.volumes.values_mut().for_each(|it| it.is_provisioned_empty = false);
        kill_pods(world, &PODS);
        world.advance(1);
        world.servers.markers.retain(|_, _| has_markers);
        world.crash_for(PODS[2], 20);
        assert_ready(&mut scenario);
    }
}

#[test]
fn copies_wait_for_a_volume_that_was_replaced_without_an_operator() {
    let (mut scenario, backups) = backed_up();
    replace_two_volumes_unseen(&mut scenario.world);
    scenario.world.crash_for(PODS[0], FOREVER);
    backups[1..].iter().for_each(|backup| scenario.world.restore(backup));
    scenario.run_for(300);
    assert_eq!(scenario.world.servers.leader, None);
}

#[test]
fn files_that_were_copied_into_a_new_volume_are_a_copy() {
    let (mut scenario, backups) = backed_up();
    scenario.world.crash_for(PODS[2], FOREVER);
    scenario.world.restore(&backups[0]);
    let volume = scenario.world.volumes.get_mut("data-x-a-0").unwrap();
    volume.annotations.clear();
    volume.is_provisioned_empty = true;
    scenario.world.servers.markers.get_mut(PODS[0]).unwrap().created_ns = 0;
    scenario.run_for(300);
    assert_eq!(scenario.world.servers.leader, None);
}

#[test]
fn copies_do_not_wait_for_an_empty_volume() {
    let (mut scenario, backups) = backed_up();
    scenario.world.lose_volume(PODS[0]);
    backups[1..].iter().for_each(|backup| scenario.world.restore(backup));
    scenario.world.servers.acknowledged = scenario.world.servers.data[PODS[1]];
    assert_ready(&mut scenario);
}

#[test]
fn new_pods_form_a_quorum_without_an_operator() {
    // The numbers of stopped and of killed pods, and whether the last voter is lost.
    for (stopped, killed, is_lost) in
        [(2, 0, false), (3, 0, false), (0, 2, false), (0, 3, false), (1, 0, true)]
    {
        let (mut scenario, _) = backed_up();
        let world = &mut scenario.world;
        let epoch = world.servers.epoch;
        PODS[..stopped].iter().for_each(|pod| world.terminate(pod));
        kill_pods(world, &PODS[..killed]);
        if is_lost {
            world.cut_off(PODS[2]);
        }
        world.advance(10);
        assert!(world.servers.epoch > epoch && world.servers.serves(PODS[0], world.now));
    }
}

#[test]
fn killed_pod_says_what_it_waits_for_while_a_voter_is_down() {
    let (mut scenario, _) = backed_up();
    let world = &mut scenario.world;
    world.crash_for(PODS[2], FOREVER);
    kill_pods(world, &PODS[..1]);
    world.advance(10);
    world.reconcile(usize::MAX);
    let status = format!("{:?}", world.status());
    assert!(status.contains("waits for a leader, all other voters, or the operator"), "{status}");
    scenario.run_for(15);
    assert!(scenario.world.servers.leader.is_some());
}

#[derive(Clone, Debug)]
enum Action {
    Advance(i64),
    Reconcile(usize),
    Crash(usize, i64),
    DeletePod(usize),
    BackUp(usize),
    Restore(usize),
    DeleteMembers,
}

fn action() -> impl Strategy<Value = Action> {
    let pod = || 0..PODS.len();
    prop_oneof![
        6 => (1..20_i64).prop_map(Action::Advance),
        6 => prop_oneof![Just(usize::MAX), 0..3_usize].prop_map(Action::Reconcile),
        4 => (pod(), 5..60_i64).prop_map(|(pod, seconds)| Action::Crash(pod, seconds)),
        1 => pod().prop_map(Action::DeletePod),
        1 => pod().prop_map(Action::BackUp),
        3 => pod().prop_map(Action::Restore),
        1 => Just(Action::DeleteMembers),
    ]
}

mod properties {
    use super::*;

    proptest! {
        #![proptest_config(ProptestConfig { cases: 32, ..ProptestConfig::default() })]

        /// One volume at a time is replaced by an old copy, while any servers crash.
        #[test]
        fn restored_volume_loses_no_write(actions in prop::collection::vec(action(), 1..80)) {
            let (mut scenario, mut backups) = backed_up();
            for action in actions {
                let world = &mut scenario.world;
                match action {
                    Action::Advance(seconds) => world.advance(seconds),
                    Action::Reconcile(limit) => drop(world.reconcile(limit)),
                    Action::Crash(pod, seconds) => world.crash_for(PODS[pod], seconds),
                    Action::DeletePod(pod) => world.terminate(PODS[pod]),
                    Action::BackUp(pod) => {
                        // The manual excludes a recent snapshot of a stopped server.
                        let backup = world.back_up(PODS[pod]).unwrap();
                        if !backup.marker.text.contains("stopped=") {
                            backups[pod] = backup;
                        }
                    }
                    Action::Restore(pod) if world.has_only_originals() => {
                        world.restore(&backups[pod]);
                    }
                    Action::Restore(_) => {}
                    Action::DeleteMembers => world.objects.retain(|key, _| key.name != "x-members"),
                }
                prop_assert_eq!(&scenario.world.servers.violation, &None);
            }
            scenario.run_for(200);
            assert_ready(&mut scenario);
        }
    }
}
