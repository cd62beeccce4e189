//! Builds the Job that tests a storage class for one server.
//!
//! The operator may not read StorageClasses, and many classes bind a volume only for a pod. The
//! Job's volumes are ephemeral, so Kubernetes deletes them with it.

use serde_json::{Value, json};

use super::{Object, stateful_set};
use crate::crd::spec::Storage;
use crate::model::desired::Desired;
use crate::model::ensemble::Member;
use crate::model::revision::Revision;
use crate::names;
use crate::observed::inventory::Kind;

/// The fields of a server's pod that let another pod pull its image, pass admission and reach the
/// same nodes.
const INHERITED_FIELDS: [&str; 10] = [
    "automountServiceAccountToken",
    "enableServiceLinks",
    "imagePullSecrets",
    "nodeSelector",
    "priorityClassName",
    "runtimeClassName",
    "schedulerName",
    "securityContext",
    "serviceAccountName",
    "tolerations",
];

/// Builds the Job `name`, which mounts new volumes of `storage` where `member` may run.
pub fn job(
    desired: &Desired,
    name: &str,
    member: &Member,
    revision: &Revision,
    storage: &Storage,
) -> Object {
    let template = revision.pod_template(&desired.name, &member.zone);
    let (pod, server) = (&template["spec"], &template["spec"]["containers"][0]);
    let volume = |claim: Value| {
        let mut ephemeral = json!({ "volumeClaimTemplate": { "spec": claim["spec"] } });
        desired.metadata.add_to(&mut ephemeral["volumeClaimTemplate"]);
        json!({ "name": claim["metadata"]["name"], "ephemeral": ephemeral })
    };
    let claims = stateful_set::claims(&Default::default(), storage);
    let volumes: Vec<Value> = claims.iter().map(|claim| volume(json!(claim))).collect();
    let mounts = volumes.iter().filter_map(|volume| volume["name"].as_str());
    let mounts = mounts.map(|name| json!({ "name": name, "mountPath": format!("/{name}") }));
    // A quota may demand all four values. The server's own might not fit beside the server.
    let amounts = json!({ "cpu": "100m", "memory": "128Mi" });
    let mut spec = json!({
        "containers": [{
            "name": names::CONTAINER,
            "image": server["image"],
            "imagePullPolicy": server["imagePullPolicy"],
            "args": ["--version"],
            "resources": { "requests": amounts, "limits": amounts },
            "securityContext": server["securityContext"],
            "volumeMounts": Vec::from_iter(mounts),
        }],
        // The server's anti-affinity would keep this pod from the server's own node.
        "affinity": { "nodeAffinity": pod["affinity"]["nodeAffinity"] },
        "restartPolicy": "OnFailure",
        "volumes": volumes,
    });
    for field in INHERITED_FIELDS.into_iter().filter(|field| !pod[field].is_null()) {
        spec[field] = pod[field].clone();
    }
    // With the operator's labels the pod would count as a server. A policy may demand the user's.
    let mut labels = template["metadata"]["labels"].as_object().cloned().unwrap_or_default();
    labels.retain(|label, _| !label.starts_with(names::DOMAIN));
    for label in ["app.kubernetes.io/name", "app.kubernetes.io/component"] {
        labels.insert(label.to_owned(), json!("volume-probe"));
    }
    let mut job = json!({
        "apiVersion": "batch/v1",
        "kind": "Job",
        "metadata": { "name": name, "annotations": { "zab.dev/server": member.pod } },
        "spec": {
            "backoffLimit": i32::MAX,
            "template": { "metadata": { "labels": labels }, "spec": spec },
        },
    });
    desired.metadata.add_to(&mut job["spec"]["template"]);
    Object::new(desired, Kind::Job, &job)
}
