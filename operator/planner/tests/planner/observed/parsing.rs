//! Tests the parsing of pods, PVCs and ConfigMaps into an inventory.

use jiff::Timestamp;
use k8s_openapi::api::core::v1::ConfigMap;
use planner::names::REVISION_CONTENT_ANNOTATION;
use planner::observed::inventory::parse::{bootstrap, create_error, pod, volume};
use planner::observed::inventory::{
    BootstrapPermission, ContainerState, Pod, ReadError, Readiness,
};
use serde_json::{Value, json};

use crate::world::World;

fn read(status: Value) -> Pod {
    let value = json!({
        "metadata": {
            "name": "x-a-0",
            "uid": "u",
            "resourceVersion": "7",
            "creationTimestamp": "2026-01-01T00:00:00Z",
            "annotations": { "zab.dev/revision": "abc" },
        },
        "status": status,
    });
    pod(serde_json::from_value(value).unwrap()).1
}

fn server(state: Value, last: Value) -> ContainerState {
    let container = json!({
        "name": "server", "image": "", "imageID": "", "ready": false, "restartCount": 0,
        "state": state, "lastState": last,
    });
    read(json!({ "containerStatuses": [container] })).process
}

fn stopped(reason: &str, message: &str) -> ContainerState {
    ContainerState::Stopped { reason: reason.to_owned(), message: message.to_owned() }
}

/// Returns a pod that waits for its containers, and whose revision has the pod spec `spec`.
fn waiting_pod(spec: &Value, init_message: Option<&str>) -> Pod {
    let waiting = |name: &str, reason: &str| {
        let state = json!({ "waiting": { "reason": reason, "message": init_message } });
        json!({
            "name": name, "image": "", "imageID": "", "ready": false, "restartCount": 0,
            "state": state,
        })
    };
    let world = World::new(json!({ "tls": {}, "pods": { "template": { "spec": spec } } }));
    let revision = planner::objects::pods::revision(&world.desired());
    let init = init_message.map(|_| waiting("init", "CreateContainerConfigError"));
    let value = json!({
        "metadata": { "annotations": { REVISION_CONTENT_ANNOTATION: revision.text() } },
        "spec": { "nodeName": "node", "containers": [] },
        "status": {
            "containerStatuses": [waiting("server", "PodInitializing")],
            "initContainerStatuses": Vec::from_iter(init),
        },
    });
    pod(serde_json::from_value(value).unwrap()).1
}

#[test]
fn only_objects_that_the_user_has_named_count_as_missing() {
    let sources = json!([{ "configMap": { "name": "a" } }, { "secret": { "name": "b" } }]);
    let csi = json!({ "driver": "d", "nodePublishSecretRef": { "name": "c" } });
    let spec = json!({
        "volumes": [
            { "name": "p", "projected": { "sources": sources } }, { "name": "v", "csi": csi },
        ],
        "initContainers": [{ "name": "init", "envFrom": [{ "secretRef": { "name": "e" } }] }],
    });
    let names = |pod: &Pod| Vec::from_iter(pod.missing.iter().map(ToString::to_string)).join(", ");
    for (cause, expected) in [
        (r#"[configmap "a" not found, secret "b" not found]"#, "ConfigMap a, Secret b"),
        (r#"failed to find the secret c with error: secrets "c" not found"#, "Secret c"),
        (r#"secret "a" not found"#, ""),
        (r#"configmap "injected-by-a-webhook" not found"#, ""),
        (r#"secret "x-certificates" not found"#, ""),
        (r#"configmap "x-members" not found"#, ""),
        ("failed to sync configmap cache: timed out waiting for the condition", ""),
    ] {
        let mut pod = waiting_pod(&spec, None);
        let message = format!("MountVolume.SetUp failed for volume \"p\" : {cause}");
        pod.add_start_error("FailedMount", &message);
        assert_eq!((&*names(&pod), &pod.process), (expected, &stopped("FailedMount", &message)));
        pod.add_start_error("FailedMount", "timed out");
        assert_eq!(pod.process == stopped("FailedMount", "timed out"), expected.is_empty());
    }
    let message = r#"secret "e" not found"#;
    let pod = waiting_pod(&spec, Some(message));
    assert_eq!(names(&pod), "Secret e");
    assert_eq!(pod.process, stopped("CreateContainerConfigError", message));
}

#[test]
fn unready_sidecar_is_named() {
    let container = |name: &str, ready: bool, state: Value| {
        json!({
            "name": name, "image": "", "imageID": "", "ready": ready, "restartCount": 0,
            "state": state,
        })
    };
    let pull = json!({ "waiting": { "reason": "ImagePullBackOff", "message": "no such image" }});
    let running = json!({ "running": {} });
    let pod = read(json!({ "containerStatuses": [
        container("proxy", false, pull), container("server", true, running.clone()),
    ]}));
    let process = stopped("ImagePullBackOff", "no such image");
    assert_eq!(pod.unready, Some(("proxy".to_owned(), process)));
    let pod = read(json!({ "containerStatuses": [container("server", false, running)] }));
    assert_eq!(pod.unready, None);
}

#[test]
fn stopped_container_has_the_reason_from_the_kubelet_or_scheduler() {
    let nothing = json!({});
    let running = json!({ "running": { "startedAt": "2026-01-01T00:00:01Z" } });
    assert_eq!(server(running, nothing.clone()), ContainerState::Running);
    let pull = json!({ "waiting": { "reason": "ImagePullBackOff", "message": "no such image" }});
    assert_eq!(server(pull, nothing.clone()), stopped("ImagePullBackOff", "no such image"));
    let back_off = json!({ "waiting": { "reason": "CrashLoopBackOff", "message": "back-off 5m" }});
    let crash = json!({ "terminated": {
        "exitCode": 2, "reason": "Error",
        "message": "starting\n2026-01-01T00:00:00Z ERROR zab_server: zoo.cfg:3: tickTime: …\n",
    }});
    let message = "exit code 2: zoo.cfg:3: tickTime: …";
    assert_eq!(server(back_off, crash.clone()), stopped("CrashLoopBackOff", message));
    assert_eq!(server(crash, nothing), stopped("Error", message));
    let unscheduled = read(json!({ "conditions": [
        { "type": "PodScheduled", "status": "False", "reason": "Unschedulable",
          "message": "0/3 nodes are available" },
    ]}));
    assert_eq!(unscheduled.process, stopped("Unschedulable", "0/3 nodes are available"));
    assert_eq!(read(json!({})).process, stopped("Pending", ""));
}

#[test]
fn back_off_after_oom_kill_names_the_kill_and_the_memory_limit() {
    let value = json!({
        "metadata": { "name": "x-0" },
        "spec": { "containers": [
            { "name": "server", "resources": { "limits": { "memory": "64Mi" } } },
        ]},
        "status": { "containerStatuses": [{
            "name": "server", "image": "", "imageID": "", "ready": false, "restartCount": 3,
            "state": { "waiting": { "reason": "CrashLoopBackOff" } },
            "lastState": { "terminated": { "exitCode": 137, "reason": "OOMKilled" } },
        }]},
    });
    let (_, parsed) = pod(serde_json::from_value(value).unwrap());
    assert!(parsed.ran_out_of_memory);
    assert_eq!(
        parsed.process,
        stopped("CrashLoopBackOff", "OOMKilled, memory limit 64Mi, exit code 137")
    );
}

#[test]
fn claim_reports_a_pending_file_system_resize() {
    let condition = json!({ "type": "FileSystemResizePending", "status": "True" });
    let claim = json!({ "metadata": {}, "status": { "conditions": [condition] } });
    let (_, parsed) = volume(serde_json::from_value(claim).unwrap());
    assert_eq!(parsed.resize_problem.as_deref(), Some("FileSystemResizePending"));
}

#[test]
fn only_a_volume_that_was_provisioned_for_its_claim_without_a_source_began_empty() {
    let source = json!({ "kind": "VolumeSnapshot", "name": "nightly" });
    for (spec, expected) in [
        (json!({ "volumeName": "pvc-6f-1c" }), true),
        (json!({}), false),
        (json!({ "volumeName": "pvc-07-2d" }), false),
        (json!({ "volumeName": "pvc-6f-1c", "dataSource": source }), false),
        (json!({ "volumeName": "pvc-6f-1c", "dataSourceRef": source }), false),
    ] {
        let claim = json!({ "metadata": { "uid": "6f-1c" }, "spec": spec });
        let (_, parsed) = volume(serde_json::from_value(claim).unwrap());
        assert_eq!(parsed.is_provisioned_empty, expected, "{spec}");
    }
}

#[test]
fn readiness_counts_from_its_last_change_and_from_creation_before_the_first() {
    let at = |text: &str| text.parse::<Timestamp>().unwrap();
    let ready = |status: &str| {
        let condition = json!({
            "type": "Ready", "status": status, "lastTransitionTime": "2026-01-01T00:01:00Z",
        });
        read(json!({ "conditions": [condition] })).ready
    };
    assert_eq!(ready("True"), Readiness::Since(at("2026-01-01T00:01:00Z")));
    assert_eq!(ready("False"), Readiness::NotSince(at("2026-01-01T00:01:00Z")));
    assert_eq!(read(json!({})).ready, Readiness::NotSince(at("2026-01-01T00:00:00Z")));
}

#[test]
fn bootstrap_config_map_is_rejected_when_foreign_or_incomplete() {
    let map = |owner: &str, data: Value| -> ConfigMap {
        serde_json::from_value(json!({
            "metadata": { "name": "x-bootstrap", "ownerReferences": [
                { "apiVersion": "zab.dev/v1", "kind": "ZabCluster", "name": "x", "uid": owner,
                  "controller": true },
            ]},
            "data": data,
        }))
        .unwrap()
    };
    let ensemble = json!({
        "id": "e", "placement": { "topologyKey": "k" }, "members": [],
    });
    let data = json!({ "ensemble.json": ensemble.to_string(), "initialize": "true" });
    assert_eq!(
        bootstrap(map("me", data.clone()), "x", "me").unwrap().permission,
        BootstrapPermission::Open
    );
    let error = bootstrap(map("other", data), "x", "me");
    assert!(matches!(error, Err(ReadError::Foreign(detail)) if detail.contains("is owned by")));
    let error = bootstrap(map("me", json!({})), "x", "me");
    assert!(matches!(error, Err(ReadError::Unknown(detail)) if detail.contains("ensemble.json")));
    let broken = json!({ "ensemble.json": "{}" });
    let error = bootstrap(map("me", broken), "x", "me");
    assert!(matches!(error, Err(ReadError::Unknown(detail)) if detail.contains("missing field")));
}

#[test]
fn refusal_by_openshift_names_the_setting() {
    let error = |detail: &str| {
        let message = format!("create Pod x-0 in StatefulSet x failed error: {detail}");
        let event = json!({ "metadata": {}, "involvedObject": {}, "message": message });
        create_error(&[serde_json::from_value(event).unwrap()]).unwrap()
    };
    let refusal = "pods \"x-0\" is forbidden: unable to validate against any security context \
                   constraint: [provider restricted-v2: .spec.securityContext.fsGroup: Invalid value]";
    assert!(error(refusal).contains("set spec.pods.securityContext to {}"), "{}", error(refusal));
    assert_eq!(error("exceeded quota"), "exceeded quota");
}
