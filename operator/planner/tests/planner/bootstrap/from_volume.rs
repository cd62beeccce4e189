//! `spec.bootstrap.fromVolume`: what is read from the source, and the properties of its restore.

use std::collections::BTreeMap;

use planner::crd::spec::FromVolume;
use planner::observed::inventory::from_volume::{SourceSet, uses_source};
use planner::observed::nodes::Node;
use planner::plan::auto_zones;
use proptest::prelude::*;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use crate::actions::Action;
use crate::properties::{Scenario, assert_converged, settings, voters};
use crate::world::{ApiRead, World};

fn parse<T: DeserializeOwned>(value: Value) -> T {
    serde_json::from_value(value).unwrap()
}

fn source() -> FromVolume {
    parse(json!({ "statefulSet": "zk", "claimName": "data-zk-0", "logClaimName": "log-zk-0" }))
}

#[test]
fn user_is_that_of_the_container_with_the_volume() {
    let set = parse(json!({
        "metadata": { "uid": "u", "generation": 4 },
        "spec": {
            "replicas": 0,
            "selector": {},
            "persistentVolumeClaimRetentionPolicy": { "whenScaled": "Delete" },
            "template": { "spec": {
                "securityContext": { "runAsUser": 5, "fsGroup": 6, "supplementalGroups": [7] },
                "containers": [
                    { "name": "exporter", "securityContext": { "runAsUser": 8 } },
                    {
                        "name": "zookeeper",
                        "securityContext": { "runAsUser": 1001 },
                        "volumeMounts": [{ "name": "data", "mountPath": "/data" }],
                    },
                ],
            } },
        },
        "status": { "replicas": 1 },
    }));
    let expected = SourceSet {
        version: ("u".to_owned(), 4),
        replicas: 1,
        deletes_claims: true,
        user: Some(1001),
        groups: vec![6, 7],
    };
    assert_eq!(SourceSet::new(&set, &source()), expected);
}

#[test]
fn every_live_pod_with_a_claim_uses_the_source_except_a_reading_restore() {
    let restore = json!({ planner::names::RESTORE_LABEL: "x" });
    for (labels, claim, is_read_only, phase, expected) in [
        (json!({}), "data-zk-0", false, "Running", true),
        (json!({}), "log-zk-0", true, "Pending", true),
        (json!({}), "data-zk-0", false, "Unknown", true),
        (json!({}), "data-zk-0", false, "Succeeded", false),
        (json!({}), "data-zk-1", false, "Running", false),
        (restore.clone(), "data-zk-0", true, "Running", false),
        (restore, "data-zk-0", false, "Running", true),
    ] {
        let claim = json!({ "claimName": claim, "readOnly": is_read_only });
        let volumes = json!([{ "name": "v", "persistentVolumeClaim": claim }]);
        let pod = json!({
            "metadata": { "labels": labels },
            "spec": { "containers": [], "volumes": volumes },
            "status": { "phase": phase },
        });
        assert_eq!(uses_source(&parse(pod.clone()), &source()), expected, "{pod}");
    }
}

#[test]
fn automatic_zones_include_that_of_the_source() {
    let mut world = World::new(json!({ "replicas": 3, "autoZones": true }));
    world.restore_command("from-volume", None);
    let mut inventory = world.inventory();
    let node = |zone: &str| {
        let labels = [("topology.kubernetes.io/zone", zone), ("disk", zone)];
        let labels = BTreeMap::from(labels.map(|(key, value)| (key.to_owned(), value.to_owned())));
        (zone.to_owned(), Node::new(&labels, Vec::new()))
    };
    let nodes = BTreeMap::from(["a", "b", "c", "d"].map(node));
    let term =
        json!({ "matchExpressions": [{ "key": "disk", "operator": "In", "values": ["d"] }] });
    let observed = inventory.restore.as_mut().unwrap().as_mut().unwrap();
    observed.source.affinities = vec![parse(json!({ "nodeSelectorTerms": [term] }))];
    let nodes = auto_zones::observe(&world.desired(), &inventory, &nodes);
    assert_eq!(nodes.usable_zones, ["d", "a", "b", "c"]);
    assert_eq!(Vec::from_iter(nodes.source_zones), ["d"]);
}

/// Returns the pod of the Job that checks the new volumes while the source runs.
fn check_pod(pods: &Value, may_be_local: bool, affinities: &Value) -> Value {
    let mut world = World::new(json!({ "replicas": 3, "pods": pods }));
    world.restore_command("from-volume", Some(r#"{"claimName":"disk-zk-2"}"#));
    world.restores.source.may_be_local = may_be_local;
    world.restores.source.affinities = parse(affinities.clone());
    for _ in 0..2 {
        world.reconcile(usize::MAX);
    }
    let job: Value = serde_json::from_str(&world.restore_command("job", None)).unwrap();
    assert!(!job.to_string().contains("disk-zk-2") && !job.to_string().contains("/source"));
    job["template"]["spec"].clone()
}

#[test]
fn check_binds_the_new_volumes_only_where_the_source_can_be_mounted() {
    let required = "requiredDuringSchedulingIgnoredDuringExecution";
    let rule = |key: &str| json!({ "key": key, "operator": "Exists" });
    let nodes = |keys: &[&str]| {
        let rules = Vec::from_iter(keys.iter().map(|key| rule(key)));
        json!({ "nodeSelectorTerms": [{ "matchExpressions": rules }] })
    };
    let pods = json!({
        "resources": { "requests": { "cpu": "50m", "memory": "4Gi" } },
        "affinity": { "nodeAffinity": { required: nodes(&["pool"]) } },
    });

    let zonal = check_pod(&pods, false, &json!([nodes(&["zone"])]));
    let found = &zonal["affinity"]["nodeAffinity"][required]["nodeSelectorTerms"];
    assert_eq!(found[0]["matchExpressions"], json!([rule("pool"), rule("zone")]));
    assert!(zonal["affinity"]["podAffinity"].is_null());
    assert_eq!(zonal["containers"][0]["resources"]["requests"]["memory"], "4Gi");

    let local = check_pod(&pods, true, &json!([]));
    let beside = &local["affinity"]["podAffinity"][required][0]["labelSelector"]["matchLabels"];
    assert_eq!(*beside, json!({ "statefulset.kubernetes.io/pod-name": "zk-2" }));
    let requests = &local["containers"][0]["resources"]["requests"];
    assert_eq!(*requests, json!({ "cpu": "50m", "memory": "128Mi" }));
}

/// An action of the operator or the infrastructure, or a command of the scripts' `restore`.
#[derive(Clone, Debug)]
enum Step {
    Act(Action),
    Restore(&'static str, Option<&'static str>),
}

fn step() -> impl Strategy<Value = Step> {
    let states = vec!["running", "terminating", "stopped", "stopped", "stopped", "gone"];
    let read = prop::sample::select(vec![ApiRead::Objects, ApiRead::Pods, ApiRead::Volumes]);
    prop_oneof![
        12 => Just(Step::Act(Action::Reconcile(usize::MAX))),
        12 => (1..12_i64).prop_map(|seconds| Step::Act(Action::Advance(seconds))),
        2 => (0..3_usize).prop_map(|steps| Step::Act(Action::Reconcile(steps))),
        1 => Just(Step::Act(Action::RestartOperator)),
        1 => Just(Step::Act(Action::WipeStatus(""))),
        1 => (read, prop::bool::weighted(0.3))
            .prop_map(|(read, fails)| Step::Act(Action::FailRead(read, fails))),
        5 => prop::sample::select(states).prop_map(|state| Step::Restore("source", Some(state))),
        1 => Just(Step::Restore("source", Some("restarted"))),
        1 => Just(Step::Restore("delete-pod", None)),
    ]
}

proptest! {
    #![proptest_config(settings())]

    /// The source gets a write whenever it runs before the restore is recorded. The model reports a
    /// leader without all those writes, so no server starts empty or from an outdated copy.
    #[test]
    fn ensemble_starts_with_every_write_of_a_source_that_stops_and_starts(
        voters in voters(),
        steps in prop::collection::vec(step(), 10..100),
    ) {
        let mut scenario = Scenario::new(voters);
        scenario.world.restore_command("from-volume", None);
        for step in &steps {
            match step {
                Step::Act(action) => scenario.apply(action),
                Step::Restore(name, value) => drop(scenario.world.restore_command(name, *value)),
            }
        }
        scenario.world.restore_command("source", Some("stopped"));
        scenario.converge();
        assert_converged(&mut scenario)?;
    }
}
