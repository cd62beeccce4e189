//! Tests servers whose pods need a ConfigMap or a Secret that does not exist.

use serde_json::{Value, json};

use crate::manifests::connection::run;
use crate::world::World;

fn mounting(source: &Value) -> Value {
    let mut volume = source.clone();
    volume["name"] = json!("old");
    let mounts = json!([{ "name": "old", "mountPath": "/extra" }]);
    let server = json!({ "name": "server", "volumeMounts": mounts });
    json!({ "spec": { "volumes": [volume], "containers": [server] } })
}

fn config_map(name: &str) -> Value {
    json!({ "configMap": { "name": name } })
}

fn secret(name: &str) -> Value {
    json!({ "secret": { "secretName": name } })
}

/// Returns an ensemble outside its window, whose volume is to change from `old` to `new`. The
/// ConfigMap and the Secret with the name "old" are gone.
fn waiting(old: &Value, new: &Value) -> World {
    let windows = json!([{ "schedule": "0 2 * * SAT", "durationMinutes": 60 }]);
    let pods = json!({ "template": mounting(old) });
    let mut world = World::new(json!({ "pods": pods, "rollout": { "windows": windows } }));
    world.set_pool("reads", 1, &[]);
    run(&mut world, 20, |_| {});
    world.edit(|spec| {
        spec.pods.template = Some(mounting(new));
        spec.rollout.restart_nonce = "1".to_owned();
    });
    run(&mut world, 2, |_| {});
    world.missing_object = Some("old".to_owned());
    world
}

/// Evicts `pods`, and returns the seconds until `is_done` is true for all, up to a limit.
fn seconds_until(
    world: &mut World,
    pods: &[&str],
    is_done: impl Fn(&World, &str) -> bool,
) -> Option<i64> {
    pods.iter().for_each(|pod| world.terminate(pod));
    (1..=120).map(|round| 5 * round).find(|_| {
        run(world, 1, |_| {});
        pods.iter().all(|pod| is_done(world, pod))
    })
}

fn is_updated(world: &World, pod: &str) -> bool {
    world.pods.get(pod).is_some_and(|pod| pod.content.contains("restartNonce"))
}

fn is_back(world: &World, pod: &str) -> bool {
    is_updated(world, pod) && world.servers.serves(pod, world.now)
}

#[test]
fn evicted_voter_gets_the_revision_that_lacks_the_missing_object() {
    let projected =
        |name| json!({ "projected": { "sources": [config_map("other"), config_map(name)] } });
    for (old, new) in [
        (config_map("old"), config_map("new")),
        (secret("old"), secret("new")),
        (projected("old"), projected("new")),
        (config_map("old"), json!({ "emptyDir": {} })),
        (config_map("old"), json!({ "configMap": { "name": "old", "optional": true } })),
    ] {
        let mut world = waiting(&old, &new);
        let seconds = seconds_until(&mut world, &["x-0"], is_back);
        assert!(matches!(seconds, Some(..=60)), "{new}: {seconds:?}");
        run(&mut world, 20, |_| {});
        assert!(!is_updated(&world, "x-1") && !is_updated(&world, "x-2"));
        assert_eq!(world.condition("Ready").unwrap().reason, "WaitingForWindow");
    }
}

#[test]
fn ensemble_comes_back_if_all_voters_are_evicted() {
    let mut world = waiting(&config_map("old"), &config_map("new"));
    let seconds = seconds_until(&mut world, &["x-0", "x-1", "x-2"], is_back);
    assert!(matches!(seconds, Some(..=150)), "{seconds:?}");
}

#[test]
fn evicted_observer_gets_the_revision_of_the_voters() {
    let mut world = waiting(&config_map("old"), &config_map("new"));
    for pod in ["x-0", "x-1", "x-2"] {
        seconds_until(&mut world, &[pod], is_back).unwrap();
        run(&mut world, 4, |_| {});
    }
    assert!(!is_updated(&world, "reads-observer-0"));
    let seconds = seconds_until(&mut world, &["reads-observer-0"], is_back);
    assert!(matches!(seconds, Some(..=60)), "{seconds:?}");
}

#[test]
fn slow_disk_and_an_object_that_both_revisions_mount_get_the_usual_five_minutes() {
    let mut slow = waiting(&config_map("old"), &config_map("new"));
    (slow.missing_object, slow.has_slow_disks) = (None, true);
    for mut world in [slow, waiting(&secret("old"), &secret("old"))] {
        let seconds = seconds_until(&mut world, &["x-0"], is_updated);
        assert!(matches!(seconds, Some(300..=330)), "{seconds:?}");
    }
}

#[test]
fn pause_keeps_the_revision_that_cannot_start() {
    let mut world = waiting(&config_map("old"), &config_map("new"));
    world.edit(|spec| spec.rollout.paused = true);
    assert_eq!(seconds_until(&mut world, &["x-0"], is_updated), None);
}

#[test]
fn status_names_the_missing_secret_and_stalls_only_after_five_minutes() {
    let cause =
        "FailedMount: MountVolume.SetUp failed for volume \"old\" : secret \"old\" not found";
    let mut new = World::new(json!({ "pods": { "template": mounting(&secret("old")) } }));
    new.missing_object = Some("old".to_owned());
    let mut rolling = waiting(&secret("other"), &secret("old"));
    rolling.edit(|spec| spec.rollout.windows.clear());
    for mut world in [new, rolling] {
        run(&mut world, 6, |_| {});
        assert!(world.status().plan.concat().contains(cause), "{:?}", world.status().plan);
        run(&mut world, 10, |_| {});
        let ready = &world.condition("Ready").unwrap().message;
        assert!(ready.contains(cause), "{ready}");
        run(&mut world, 40, |world| assert_eq!(world.stall(), None));
        run(&mut world, 10, |_| {});
        let stall = &world.stall().unwrap().message;
        assert!(stall.contains(cause) && stall.contains("Next: create the"), "{stall}");

        world.missing_object = None;
        run(&mut world, 40, |_| {});
        assert_eq!(world.condition("Ready").unwrap().reason, "Ready");
    }
}
