//! Regression tests: minimized action sequences that once failed a property test.

use planner::crd::spec::Mode;

use crate::actions::Action::{
    self, ActOnSlowObservation, ActOnStaleObservation, Advance, BlockServers, Class, Crash,
    DeleteBootstrapConfigMap, DeleteObject, DeletePod, DeletePool, FailRead, Grow, Image, Log,
    Maintain, Nonce, Observe, Paused, Pool, Reconcile, RestartOperator, Voters, WipeStatus, Zones,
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

/// Defines a test for each `name: call;`. Outside a macro, rustfmt gives each action its own line.
macro_rules! tests {
    ($($name:ident: $call:expr;)*) => {$(
        #[test]
        fn $name() {
            $call;
        }
    )*};
}

// The minimized sequences that `proptest-regressions/properties.txt` records beside its seeds.
tests! {
    bad_image_with_lost_rollout_status_and_unreadable_volumes: try_bad_image(3, 1, &[
        Crash(1, 5), DeleteObject(2), WipeStatus("/rollout"), FailRead(ApiRead::Volumes, true),
        Advance(8), DeleteObject(4), Advance(4), DeletePod(2), PLAN, Advance(1)]);
    bad_image_and_scaling_up_and_down_before_the_status_is_lost: replay(5, &[
        Observe, ActOnStaleObservation, PLAN, PLAN, PLAN, Image(1), PLAN, Advance(4), Voters(7),
        PLAN, Advance(2), PLAN, Voters(3), WipeStatus("")]);
    bad_image_and_stale_observation_after_an_operator_restart: replay(3, &[
        PLAN, Image(0), Advance(6), Observe, RestartOperator, DeletePod(0), DeletePod(1), PLAN,
        ActOnStaleObservation, Advance(2)]);
    bad_image_is_edited_while_the_servers_are_unreachable: replay(3, &[
        Advance(1), Image(1), PLAN, BlockServers(true), Nonce(0), Advance(4), PLAN]);
    bad_image_and_volume_expansion_during_bootstrap: replay(3, &[
        PLAN, Advance(2), Image(0), PLAN, Advance(2), Grow(10), DeletePod(0), PLAN, Advance(2)]);
    bad_image_and_deleted_pod_after_a_crash_during_bootstrap: replay(3, &[
        Advance(1), PLAN, DeleteObject(5), Advance(4), Crash(0, 5), Image(1), DeletePod(0), PLAN,
        Advance(2)]);
    bad_image_with_lost_objects_and_unreadable_bootstrap_config_map: try_bad_image(3, 0, &[
        DeleteObject(8), FailRead(ApiRead::Record, true), DeleteObject(8), DeletePod(1),
        DeletePod(2), Advance(6), DeleteObject(4), Advance(8)]);
    bad_image_from_the_start_and_scaling_up: replay(3, &[
        Image(0), PLAN, Advance(1), Voters(5), Advance(1), DeleteObject(5)]);
    single_voter_crashes_on_bad_image: replay(1, &[
        PLAN, Advance(4), Image(1), Crash(0, 5), PLAN, Advance(1), PLAN, Advance(1)]);
    single_voter_crashes_while_voters_and_zones_are_added: replay(1, &[
        PLAN, Advance(1), Advance(3), Voters(3), Crash(0, 5), Zones(&["a", "b", "c"])]);
    single_voter_gets_bad_image_during_a_stale_observation: replay(1, &[
        Zones(&[]), PLAN, Observe, Advance(4), Image(1), ActOnStaleObservation, DeletePod(0)]);
    five_voters_scale_down_while_the_servers_are_unreachable: replay(5, &[
        PLAN, BlockServers(true), Voters(3), PLAN, Advance(1), PLAN, PLAN, Advance(4), Advance(4),
        WipeStatus("/members"), DeleteObject(3), Crash(1, 5)]);
    single_voter_gets_bad_image_and_log_volume_during_bootstrap: replay(1, &[
        PLAN, Advance(1), Image(0), Advance(3), Log(true), Crash(0, 5), PLAN, PLAN, Advance(2),
        Class("fast")]);
    bad_image_and_deleted_pod_after_scaling_before_bootstrap: replay(1, &[
        Voters(3), PLAN, Advance(6), PLAN, Image(0), PLAN, Advance(5), PLAN, DeletePod(1),
        Advance(2)]);
    empty_pool_is_recreated_after_a_stale_observation: replay(3, &[
        PLAN, Advance(6), Pool(0, &[]), PLAN, Crash(0, 5), Observe, DeletePool,
        ActOnStaleObservation, Pool(0, &[])]);
    zones_change_and_two_servers_crash_during_bootstrap: replay(3, &[
        PLAN, DeleteObject(5), Observe, Zones(&["a", "d", "c"]), Advance(6), Crash(1, 5),
        Crash(0, 5)]);
    pool_is_emptied_after_an_object_is_lost: replay(3, &[
        PLAN, Advance(6), PLAN, Advance(5), Pool(2, &[]), PLAN, PLAN, Advance(2), DeleteObject(9),
        Advance(1), Pool(0, &[])]);
    status_is_lost_while_a_single_voter_scales_to_five: replay(1, &[
        PLAN, Advance(4), PLAN, Voters(5), Advance(5), PLAN, Advance(1), PLAN, Advance(4),
        Reconcile(0), Crash(1, 5), DeleteObject(4), WipeStatus("")]);
    pool_is_deleted_before_two_restarts: replay(1, &[
        PLAN, Advance(4), PLAN, PLAN, Advance(5), Pool(1, &[]), PLAN, DeletePool, Advance(1),
        Nonce(0), Advance(2), PLAN, Advance(1), Nonce(1), PLAN, DeleteObject(6)]);
    zones_change_twice_before_a_restart: replay(3, &[
        PLAN, Zones(&[]), PLAN, PLAN, PLAN, Advance(6), Zones(&["a", "d", "c"]), PLAN, PLAN,
        Advance(5), PLAN, PLAN, Pool(0, &[]), PLAN, Nonce(0), Advance(6), PLAN, PLAN, PLAN,
        Advance(3), DeleteObject(10)]);
    pool_in_another_zone_is_emptied_during_a_restart: replay(5, &[
        PLAN, Advance(6), Pool(1, &["a", "far"]), Nonce(0), PLAN, Paused(false), Advance(5), PLAN,
        PLAN, PLAN, Paused(false), Pool(0, &[]), DeleteObject(7)]);
    bootstrap_config_map_is_lost_after_a_change_to_a_missing_class: replay(1, &[
        PLAN, PLAN, Class("no-such-class"), DeleteBootstrapConfigMap, PLAN, Advance(2), PLAN, PLAN,
        Advance(4), Voters(3), Class("fast")]);
    bootstrap_config_map_is_lost_while_the_class_is_missing: replay(1, &[
        Class("no-such-class"), PLAN, Advance(1), DeleteBootstrapConfigMap, Class("fast")]);
    bad_image_with_lost_rollout_status_and_unreadable_pods: try_bad_image(3, 0, &[
        Advance(1), DeleteObject(2), DeleteObject(4), PLAN, FailRead(ApiRead::Pods, true),
        Advance(4), WipeStatus("/rollout"), DeletePod(1), PLAN, Advance(8)]);
    class_change_is_paused_after_the_status_is_lost: replay(3, &[
        PLAN, Advance(4), PLAN, PLAN, Class("fast"), Advance(2), PLAN, Advance(8), Advance(2),
        Advance(2), PLAN, WipeStatus(""), Maintain(Mode::Paused), PLAN]);
}
