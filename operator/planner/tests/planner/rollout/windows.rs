//! Tests the times of maintenance windows, and that nothing planned starts outside them.

use jiff::Timestamp;
use planner::plan::window::{closed, problem};
use serde_json::{Value, json};

use crate::manifests::connection::run;
use crate::sites::multi_site::running;
use crate::world::World;

/// The model starts on Friday, 15 January 2027, at 08:00 UTC.
fn windows(schedule: &str) -> Value {
    json!([{ "schedule": schedule, "durationMinutes": 60 }])
}

/// Returns "open", or the time at which the next window opens.
fn state(windows: &Value, now: &str) -> String {
    let rollout = serde_json::from_value(json!({ "windows": windows })).unwrap();
    let closed = closed(&rollout, now.parse().unwrap());
    closed.map_or("open".to_owned(), |closed| closed.until.unwrap().to_string())
}

#[test]
fn window_is_open_from_its_start_until_just_before_its_end() {
    let two = json!([
        { "schedule": "0 23 * * FRI", "durationMinutes": 120 },
        { "schedule": "30 12 * * *", "timeZone": "Asia/Kolkata", "durationMinutes": 1 },
    ]);
    for (now, expected) in [
        ("2027-01-15T22:59:59.9Z", "2027-01-15T23:00:00Z"),
        ("2027-01-15T23:00:00Z", "open"),
        ("2027-01-16T00:59:59.9Z", "open"),
        ("2027-01-16T01:00:00Z", "2027-01-16T07:00:00Z"),
        ("2027-01-16T07:00:59Z", "open"),
        ("2027-01-16T07:01:00Z", "2027-01-17T07:00:00Z"),
    ] {
        assert_eq!(state(&two, now), expected, "{now}");
    }
    assert_eq!(state(&json!([]), "2027-01-15T12:00:00Z"), "open");
}

/// Berlin skips 02:00 to 03:00 on 28 March 2027, and has that hour twice on 31 October.
#[test]
fn window_follows_both_changes_of_daylight_saving_time() {
    for (schedule, minutes, now, expected) in [
        ("0 2 * * SAT", 120, "2027-03-26T12:00:00Z", "2027-03-27T01:00:00Z"),
        ("0 2 * * SAT", 120, "2027-03-27T12:00:00Z", "2027-04-03T00:00:00Z"),
        ("0 2 * * SAT", 120, "2027-10-30T12:00:00Z", "2027-11-06T01:00:00Z"),
        ("30 2 * * *", 30, "2027-03-27T12:00:00Z", "2027-03-29T00:30:00Z"),
        ("0 1 * * *", 120, "2027-03-28T01:59:00Z", "open"),
        ("0 1 * * *", 120, "2027-03-28T02:00:00Z", "2027-03-28T23:00:00Z"),
        ("30 2 * * *", 15, "2027-10-30T12:00:00Z", "2027-10-31T00:30:00Z"),
        ("30 2 * * *", 15, "2027-10-31T00:45:00Z", "2027-10-31T01:30:00Z"),
        ("0 1 * * *", 120, "2027-10-31T00:59:00Z", "open"),
        ("0 1 * * *", 120, "2027-10-31T01:00:00Z", "2027-11-01T00:00:00Z"),
    ] {
        let zone = "Europe/Berlin";
        let one = json!([{ "schedule": schedule, "timeZone": zone, "durationMinutes": minutes }]);
        assert_eq!(state(&one, now), expected, "{schedule} at {now}");
    }
}

#[test]
fn invalid_window_names_its_field_and_opens_no_other_window() {
    for (schedule, zone, expected) in [
        ("0 0 2 * * SAT", "UTC", "windows[1].schedule \"0 0 2 * * SAT\" must have five fields"),
        ("0 25 * * *", "UTC", "windows[1].schedule \"0 25 * * *\" is invalid"),
        ("0 2 30 2 *", "UTC", "windows[1].schedule \"0 2 30 2 *\" matches no day"),
        ("0 2 * * *", "Berlin", "windows[1].timeZone \"Berlin\" is unknown"),
    ] {
        let invalid = json!({ "schedule": schedule, "timeZone": zone, "durationMinutes": 60 });
        let both = json!({ "windows": [windows("* * * * *")[0], invalid] });
        let (rollout, now) = (serde_json::from_value(both).unwrap(), Timestamp::UNIX_EPOCH);
        let message = problem(&rollout, now).unwrap().message();
        assert!(message.contains(expected), "{message}");
        assert_eq!(closed(&rollout, now).unwrap().until, None);
    }
}

#[test]
fn site_that_waits_for_its_window_takes_no_lock_and_delays_no_other_site() {
    let mut all = running(&[2, 2, 1]);
    let updated = |all: &crate::federation::Federation, site: usize| {
        all.worlds[site].pods.values().filter(|pod| pod.image.ends_with(":v2")).count()
    };
    all.edit(0, &json!({ "rollout": { "windows": windows("0 2 * * SAT") } }));
    all.edit_all(&json!({ "image": { "tag": "v2" } }));
    all.run_until(|all| updated(all, 1) == 2 && updated(all, 2) == 1);
    all.run_for(90);
    assert_eq!(updated(&all, 0), 0);
    for (world, reason) in all.worlds.iter().zip(["WaitingForWindow", "Ready", "Ready"]) {
        let ready = world.condition("Ready").unwrap();
        assert_eq!((&*ready.status, &*ready.reason), ("True", reason), "{}", ready.message);
    }
    let shared = all.observing(0, |world| world.reconcile(usize::MAX).0.report.sites.shared);
    assert_eq!(shared.unwrap().state.lock, None);
    all.edit(0, &json!({ "rollout": { "windows": windows("* * * * *") } }));
    all.converge();
    assert_eq!(updated(&all, 0), 2);
}

/// Argo CD applies the pool in a later sync wave, when the ensemble's skip is already over.
#[test]
fn pool_edit_skips_the_window_with_its_own_nonce_however_late_it_arrives() {
    let mut world = World::new(json!({ "rollout": { "windows": windows("0 2 * * SAT") } }));
    world.set_pool("reads", 2, &[]);
    run(&mut world, 20, |_| {});
    let edit = |world: &mut World, memory: &str, nonce: &str| {
        let resources = json!({ "limits": { "memory": memory } });
        let spec = json!({
            "cluster": "x", "replicas": 2, "resources": resources, "skipWindowNonce": nonce,
        });
        world.pools.get_mut("reads").unwrap().spec = serde_json::from_value(spec).unwrap();
    };
    let updated = |world: &mut World, text: &str| {
        run(world, 20, |_| {});
        world.pods.values().filter(|pod| pod.content.contains(text)).count()
    };
    world.edit(|spec| spec.rollout.skip_window_nonce = "a".to_owned());
    run(&mut world, 2, |_| {});
    edit(&mut world, "2Gi", "a");
    assert_eq!(updated(&mut world, "2Gi"), 2);

    edit(&mut world, "3Gi", "a");
    assert_eq!(updated(&mut world, "3Gi"), 0, "the next edit waits again");
    world.pools.get_mut("reads").unwrap().status = None;
    assert_eq!(updated(&mut world, "3Gi"), 0, "a lost status opens nothing");

    world.edit(|spec| (spec.image.tag, spec.maintenance.paused) = (Some("v2".to_owned()), true));
    edit(&mut world, "3Gi", "b");
    assert_eq!(updated(&mut world, "3Gi"), 0);
    world.edit(|spec| spec.maintenance.paused = false);
    assert_eq!(updated(&mut world, "3Gi"), 2, "a paused operator does not use the nonce up");
    assert_eq!(updated(&mut world, ":v2"), 0, "the voters' change still waits");
}

mod properties {
    use planner::plan::step::Step;
    use proptest::prelude::*;

    use super::windows;
    use crate::actions::{Action, any_action};
    use crate::properties::{Scenario, assert_converged};

    fn set_window(scenario: &mut Scenario, is_open: bool) {
        let windows = windows(if is_open { "* * * * *" } else { "0 2 * * SAT" });
        scenario.world.edit(|spec| spec.rollout.windows = serde_json::from_value(windows).unwrap());
    }

    /// Generates planned changes, scaling, and faults after which every server comes back.
    fn ordinary_action() -> impl Strategy<Value = Action> {
        prop_oneof![
            (2..4_u8).prop_map(Action::Image),
            Just(Action::Class("fast")),
            Just(Action::PoolClass("slow")),
            prop_oneof![Just("a"), Just("b")].prop_map(Action::LeaderZone),
            (0..4_usize).prop_map(Action::RolloutRestart),
            prop_oneof![Just(3), Just(5)].prop_map(Action::Voters),
            (1..3).prop_map(|replicas| Action::Pool(replicas, &[])),
            (0..5_usize).prop_map(Action::DeletePod),
            Just(Action::Depose),
            Just(Action::RestartOperator),
            Just(Action::WipeStatus("/rollout")),
        ]
    }

    proptest! {
        #![proptest_config(ProptestConfig { cases: 4, ..ProptestConfig::default() })]

        #[test]
        fn closed_window_restarts_nothing_and_keeps_the_ensemble_ready(
            actions in prop::collection::vec(ordinary_action(), 1..8),
        ) {
            let mut scenario = Scenario::new(3);
            set_window(&mut scenario, false);
            scenario.apply(&Action::Pool(1, &[]));
            scenario.run_for(60);
            for action in actions.iter().chain(&[Action::Advance(1), Action::Advance(1)]) {
                scenario.apply(action);
                for _ in 0..8 {
                    let (plan, _) = scenario.world.reconcile(usize::MAX);
                    for step in plan.steps.iter().chain(&scenario.world.observed.0.steps) {
                        let is_transfer = matches!(step, Step::TransferLeadership(_));
                        prop_assert!(step.restart().is_none() && !is_transfer, "{step}");
                    }
                    scenario.apply(&Action::Advance(5));
                }
                let world = &scenario.world;
                prop_assert!(world.pods.values().all(|pod| pod.image.ends_with(":1.0")));
                prop_assert!(world.volumes.values().all(|volume| !volume.terminating));
            }
            let ready = scenario.world.condition("Ready").unwrap();
            prop_assert_eq!(&ready.status, "True", "{}", ready.message);
            let voters = usize::try_from(scenario.world.cluster.spec.replicas).unwrap();
            prop_assert_eq!(scenario.world.servers.voters(), voters);
        }

        #[test]
        fn windows_that_open_and_close_lose_no_writes(
            actions in prop::collection::vec((any_action(), 0..12_u8), 20..120),
        ) {
            let mut scenario = Scenario::new(3);
            scenario.run_for(60);
            for (action, dice) in &actions {
                if *dice < 2 {
                    set_window(&mut scenario, *dice == 0);
                }
                scenario.apply(action);
            }
            set_window(&mut scenario, true);
            scenario.converge();
            assert_converged(&mut scenario)?;
        }
    }
}
