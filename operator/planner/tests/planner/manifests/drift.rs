//! Tests which differences between a live object and the wanted one count as drift.

use planner::model::drift::{covers, foreign_fields_patch, quantity};
use serde_json::{Value, json};

#[test]
fn quantities_are_equal_across_notations() {
    let same = [
        ("1000m", "1"),
        ("1024Mi", "1Gi"),
        ("0.5", "500m"),
        ("1.5Gi", "1536Mi"),
        ("1000e6", "1G"),
        ("1E3", "1k"),
        ("+5e-1", "500000u"),
        ("1Ei", "1024Pi"),
    ];
    for (a, b) in same {
        assert_eq!(quantity(a).unwrap(), quantity(b).unwrap(), "{a} {b}");
    }
    for text in ["", "Gi", "1Q", "zone-a", "1.2.3", "10.1.2.3", "1e", "1e99"] {
        assert_eq!(quantity(text), None, "{text}");
    }
}

#[test]
fn edits_are_drift_and_api_server_defaults_are_not() {
    let wanted = json!({"spec": {"replicas": 1, "cpu": "1000m", "empty": {}, "list": [{"a": 1}]}});
    let live = json!({"spec": {"replicas": 1, "cpu": "1", "more": 2, "list": [{"a": 1, "b": 2}]}});
    assert!(covers(&live, &wanted));
    for edit in ["/spec/replicas", "/spec/cpu", "/spec/list/0/a"] {
        let mut live = live.clone();
        *live.pointer_mut(edit).unwrap() = json!(7);
        assert!(!covers(&live, &wanted), "{edit}");
    }
}

#[test]
fn added_selector_labels_are_drift_and_added_list_items_are_not() {
    let wanted = json!({ "containers": [{ "name": "server", "env": [{ "name": "A" }] }] });
    let live = json!({ "containers": [
        { "name": "proxy" },
        { "name": "server", "env": [{ "name": "X" }, { "name": "A" }, { "name": "Y" }] },
    ]});
    assert!(covers(&live, &wanted));
    assert!(!covers(&wanted, &live));
    let selector = |labels: Value| json!({ "spec": { "selector": labels } });
    let wanted = selector(json!({ "a": "1" }));
    assert!(covers(&selector(json!({ "a": "1" })), &wanted));
    assert!(!covers(&selector(json!({ "a": "1", "b": "2" })), &wanted));
}

/// Simulates a `kubectl edit` that added a pod field, a server container field, a sidecar and a
/// label. The entries of other field managers must be kept.
#[test]
fn manual_spec_fields_are_removed_but_sidecars_and_labels_stay() {
    let template = |spec: Value| json!({ "spec": { "template": { "spec": spec } } });
    let wanted = template(json!({ "containers": [{ "name": "server", "image": "i" }] }));
    let mut live = wanted.clone();
    live["metadata"]["managedFields"] = json!([
        { "manager": "zab-operator", "operation": "Apply", "fieldsV1": {
            "f:spec": { "f:template": { "f:spec": { "f:containers": {} } } },
        }},
        { "manager": "zab-operator", "operation": "Update", "fieldsV1": {
            "f:spec": { "f:template": { "f:spec": { "f:schedulerName": {} } } },
        }},
        { "manager": "kube-controller-manager", "operation": "Update", "subresource": "status",
          "fieldsV1": { "f:status": { "f:replicas": {} } } },
        { "manager": "kubectl-edit", "operation": "Update", "fieldsV1": {
            "f:metadata": { "f:labels": { "f:mine": {} } },
            "f:spec": { "f:template": {
                "f:metadata": { "f:annotations": { "f:mine": {} } },
                "f:spec": {
                    "f:hostNetwork": {},
                    "f:containers": {
                        "k:{\"name\":\"proxy\"}": { ".": {}, "f:name": {}, "f:image": {} },
                        "k:{\"name\":\"server\"}": { "f:tty": {}, "f:image": {} },
                    },
                },
            }},
        }},
    ]);
    let taken = template(json!({
        "hostNetwork": null, "containers": [{ "name": "server", "tty": null }],
    }));
    let patch = foreign_fields_patch(&live, &wanted).unwrap();
    assert_eq!(patch["spec"], taken["spec"]);
    let managed = live["metadata"]["managedFields"].as_array().unwrap();
    assert_eq!(patch["metadata"]["managedFields"].as_array().unwrap(), &managed[..3]);
    live["metadata"]["managedFields"].as_array_mut().unwrap().pop();
    assert_eq!(foreign_fields_patch(&live, &wanted), None);
}

/// A budget may set only one of `minAvailable` and `maxUnavailable`, so an apply alone would be
/// rejected.
#[test]
fn budget_switched_to_max_unavailable_is_switched_back() {
    let wanted = json!({ "spec": { "minAvailable": 2, "selector": {} } });
    let live = json!({
        "metadata": { "managedFields": [
            { "manager": "kubectl-edit", "operation": "Update", "fieldsV1": {
                "f:spec": { "f:maxUnavailable": {} },
            }},
        ]},
        "spec": { "maxUnavailable": 1, "selector": {} },
    });
    let patch = foreign_fields_patch(&live, &wanted).unwrap();
    assert_eq!(patch["spec"], json!({ "maxUnavailable": null }));
}
