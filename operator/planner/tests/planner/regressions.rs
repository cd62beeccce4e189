//! Regression tests: minimized action sequences that once failed a property test.

use planner::crd::spec::Mode;

use crate::actions::Action::{
    self, ActOnSlowObservation, ActOnStaleObservation, Advance, BlockServers, Crash,
    DeleteBootstrapConfigMap, DeleteObject, DeletePod, FailRead, Image, Log, Maintain, Nonce,
    Observe, Pool, Reconcile, Voters, WipeStatus, Zones,
};
use crate::properties::{Scenario, replay, try_bad_image};
use crate::world::ApiRead;

const PLAN: Action = Reconcile(usize::MAX);

#[test]
fn bad_image_and_crash_during_bootstrap() {
    let slow_read = ActOnSlowObservation(3, vec![ApiRead::Volumes]);
    replay(3, &[PLAN, DeleteObject(5), Image(0), slow_read, Advance(1), Crash(1, 5), PLAN]);
}

#[test]
fn bad_image_interrupts_a_rollout_and_other_servers_crash() {
    for crashed in [&["x-b-0"][..], &["x-c-0"], &["x-b-0", "x-c-0"]] {
        let mut scenario = Scenario::new(3);
        scenario.converge();
        for (image, pod, tag) in [(2, "x-b-0", ":v2"), (1, "x-a-0", ":nosync")] {
            scenario.apply(&Image(image));
            let has_arrived = (0..20).any(|_| {
                scenario.run_for(5);
                scenario.world.pods.get(pod).is_some_and(|pod| pod.image.ends_with(tag))
            });
            assert!(has_arrived, "{pod} did not get {tag}");
        }
        crashed.iter().for_each(|pod| scenario.world.crash_for(pod, 90));
        scenario.run_for(120);
        assert!(scenario.world.pods["x-b-0"].image.ends_with(":v2"), "{crashed:?}");
    }
}

#[test]
fn bad_image_and_pause_during_bootstrap() {
    let forming = [PLAN, Advance(2), Crash(2, 14), Image(0), PLAN];
    let paused = [Maintain(Mode::Paused), Advance(2), DeletePod(0), PLAN, Advance(2)];
    replay(3, &[forming, paused].concat());
}

#[test]
fn bad_image_and_stop_during_bootstrap() {
    let stop = Maintain(Mode::Stopped);
    replay(
        3,
        &[PLAN, DeleteObject(2), Advance(3), Image(0), PLAN, stop, Advance(1), PLAN, Advance(2)],
    );
}

#[test]
fn bad_image_and_first_server_crash_during_bootstrap() {
    let slow_read = ActOnSlowObservation(3, vec![ApiRead::Volumes]);
    replay(
        3,
        &[PLAN, DeleteObject(5), Image(0), slow_read, Advance(1), Crash(0, 5), PLAN, Advance(1)],
    );
}

#[test]
fn stop_during_bootstrap_leaves_only_bad_image() {
    let stop = Maintain(Mode::Stopped);
    replay(
        3,
        &[PLAN, DeleteObject(2), Advance(3), Image(0), PLAN, stop, Advance(1), PLAN, Advance(4)],
    );
}

#[test]
fn ensemble_forms_while_bootstrap_config_map_is_open() {
    let slow_read = ActOnSlowObservation(3, vec![ApiRead::Volumes]);
    replay(
        5,
        &[
            PLAN,
            DeleteObject(5),
            Image(1),
            slow_read,
            Advance(1),
            Crash(0, 5),
            PLAN,
            PLAN,
            Advance(1),
        ],
    );
}

#[test]
fn last_good_revision_survives_in_one_pod_only() {
    let lost = [DeleteObject(0), DeleteObject(7), WipeStatus("/rollout"), DeleteObject(3)];
    try_bad_image(
        3,
        0,
        &[lost, [DeletePod(1), DeleteObject(6), DeleteObject(3), Advance(12)]].concat(),
    );
}

/// Guards the model: a StatefulSet must get a new resourceVersion when its pods become ready.
#[test]
fn observation_from_before_first_pod_is_used_during_rollout() {
    let rolling = [PLAN, Observe, Advance(6), Image(0), PLAN, Advance(10), PLAN];
    replay(
        3,
        &[&rolling[..], &[Advance(1), DeletePod(1), ActOnStaleObservation, Advance(2)]].concat(),
    );
}

#[test]
fn bad_image_in_all_templates_with_one_pod_pending() {
    let slow_read = ActOnSlowObservation(4, vec![ApiRead::Pods]);
    replay(3, &[PLAN, Image(1), DeleteObject(5), slow_read, PLAN, PLAN, DeletePod(0), Advance(2)]);
}

#[test]
fn single_voter_on_bad_image_loses_members_config_map_and_status() {
    let forming = [PLAN, Image(1), ActOnSlowObservation(2, vec![ApiRead::Pods]), Advance(2), PLAN];
    replay(
        1,
        &[forming, [Advance(5), PLAN, DeleteObject(5), Advance(2), WipeStatus("/rollout")]]
            .concat(),
    );
}

#[test]
fn first_quorum_fails_with_bad_image_and_lost_members_config_map() {
    let formed = [Voters(5), PLAN, DeleteObject(5), Advance(4), Crash(0, 5), Image(0)];
    let edited = [DeletePod(0), PLAN, Advance(2), Nonce(0), PLAN, Image(1)];
    let slow_read = ActOnSlowObservation(1, vec![ApiRead::Volumes]);
    let lost = [PLAN, DeleteObject(7), Advance(1), Maintain(Mode::Stopped), slow_read, Advance(2)];
    replay(3, &[formed, edited, lost].concat());
}

#[test]
fn objects_are_deleted_during_pool_change() {
    let grown =
        [PLAN, Advance(4), Voters(3), Nonce(0), Advance(1), Advance(1), PLAN, Advance(5), PLAN];
    let pooled = [PLAN, Pool(2, &["a", "far"]), PLAN, PLAN, DeleteObject(7), Advance(1)];
    let emptied = [Pool(0, &[]), Advance(1), PLAN, DeleteObject(10)];
    replay(1, &[&grown[..], &pooled, &emptied].concat());
}

#[test]
fn last_good_revision_is_recorded_only_on_volumes() {
    let unread = [
        FailRead(ApiRead::Record, true),
        WipeStatus(""),
        DeleteObject(4),
        FailRead(ApiRead::Objects, true),
    ];
    let lost = [
        DeleteObject(6),
        DeletePod(2),
        Crash(1, 5),
        DeleteObject(6),
        Advance(5),
        DeletePod(1),
        Advance(6),
    ];
    try_bad_image(3, 0, &[&unread[..], &lost].concat());
}

#[test]
fn zones_change_in_stopped_ensemble_never_observed_serving() {
    let slow_read = |seconds| ActOnSlowObservation(seconds, vec![ApiRead::Volumes]);
    let stopped =
        [BlockServers(true), PLAN, Maintain(Mode::Stopped), Advance(4), PLAN, slow_read(1)];
    replay(3, &[&stopped[..], &[DeleteObject(2), Zones(&["a", "d", "c"]), slow_read(3)]].concat());
}

#[test]
fn members_config_map_is_only_evidence_of_bootstrap() {
    replay(1, &[PLAN, Advance(4), DeletePod(0), PLAN, DeleteBootstrapConfigMap, Log(true)]);
}

#[test]
fn bad_image_and_short_stop_before_first_start() {
    let (stop, start) = (Maintain(Mode::Stopped), Maintain(Mode::Running));
    replay(3, &[PLAN, Image(0), Advance(2), PLAN, stop, PLAN, start, Advance(2), PLAN, Advance(5)]);
}

#[test]
fn pod_on_bad_image_is_observed_with_report_of_its_replacement() {
    let bad = [Image(0), PLAN, ActOnSlowObservation(2, vec![ApiRead::Record]), Image(2), PLAN];
    let slow_read = ActOnSlowObservation(3, vec![ApiRead::Pods]);
    replay(3, &[bad, [Advance(1), PLAN, Maintain(Mode::Stopped), slow_read, Advance(2)]].concat());
}

#[test]
fn observation_from_before_bootstrap_restart_is_used() {
    let hide = |is_hidden| FailRead(ApiRead::Volumes, is_hidden);
    let old = [Reconcile(2), hide(true), Voters(3), Observe, hide(false)];
    let restarted =
        [PLAN, PLAN, ActOnSlowObservation(4, vec![ApiRead::Volumes]), ActOnStaleObservation];
    replay(1, &[&old[..], &restarted].concat());
}

#[test]
fn members_config_map_is_lost_while_observer_leaves_and_voters_join() {
    let pooled = [
        Observe,
        PLAN,
        Pool(1, &["a", "far"]),
        Advance(4),
        PLAN,
        ActOnStaleObservation,
        Advance(5),
        PLAN,
    ];
    let slow_read = ActOnSlowObservation(1, vec![ApiRead::Pods]);
    let restarted = [PLAN, Nonce(0), FailRead(ApiRead::Volumes, true), PLAN, slow_read];
    let lost =
        [Pool(0, &[]), Advance(3), Voters(3), DeleteObject(0), DeleteObject(0), DeleteObject(5)];
    replay(1, &[&pooled[..], &restarted, &lost].concat());
}

#[test]
fn ensemble_is_stopped_before_the_operator_has_seen_it_form() {
    let slow_read = ActOnSlowObservation(3, vec![ApiRead::Revisions]);
    replay(3, &[PLAN, Image(0), Reconcile(2), Maintain(Mode::Stopped), slow_read, Advance(4)]);
}
