//! Builds the Jobs that test a storage class, or look for a node, for one server.
//!
//! Many classes bind a volume only for a pod, and only the scheduler knows where a pod fits. A
//! Job's volumes are ephemeral, so Kubernetes deletes them with it.

use serde_json::{Value, json};

use super::{Object, stateful_set};
use crate::crd::spec::Storage;
use crate::model::deadlines::{RETRIES, START};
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
    let claims = stateful_set::claims(&Default::default(), storage);
    let claims = Vec::from_iter(claims.iter().map(|claim| json!(claim)));
    Object::new(desired, Kind::Job, &build(desired, name, member, &template, &claims))
}

/// Builds the Job `name`, which needs a node that could run a pod of `template`, other than the
/// `excluded` ones. It mounts a new volume for each of the `claims`.
pub fn node_job(
    desired: &Desired,
    name: &str,
    member: &Member,
    template: &Value,
    (claims, excluded): (&[Value], &[&str]),
) -> Object {
    let mut job = build(desired, name, member, template, claims);
    // A Job that the operator no longer reads must not keep its node or its volumes.
    job["spec"]["activeDeadlineSeconds"] = json!(START.as_secs());
    job["spec"]["ttlSecondsAfterFinished"] = json!(RETRIES.as_secs());
    let (own, server) = (&mut job["spec"]["template"]["spec"], &template["spec"]);
    if server["containers"][0]["resources"]["requests"].is_object() {
        own["containers"][0]["resources"] = server["containers"][0]["resources"].clone();
    }
    own["affinity"] = server["affinity"].clone();
    if !excluded.is_empty() {
        let node_affinity = &mut own["affinity"]["nodeAffinity"];
        let required = &mut node_affinity["requiredDuringSchedulingIgnoredDuringExecution"];
        let mut terms =
            required["nodeSelectorTerms"].as_array().cloned().unwrap_or(vec![json!({})]);
        let other = |node| json!({ "key": "metadata.name", "operator": "NotIn", "values": [node] });
        for term in &mut terms {
            let fields = term["matchFields"].as_array().cloned().unwrap_or_default();
            term["matchFields"] = fields.into_iter().chain(excluded.iter().map(other)).collect();
        }
        required["nodeSelectorTerms"] = terms.into();
    }
    Object::new(desired, Kind::Job, &job)
}

fn build(
    desired: &Desired,
    name: &str,
    member: &Member,
    template: &Value,
    claims: &[Value],
) -> Value {
    let (pod, server) = (&template["spec"], &template["spec"]["containers"][0]);
    let volume = |claim: &Value| {
        let mut ephemeral = json!({ "volumeClaimTemplate": { "spec": claim["spec"] } });
        desired.metadata.add_to(&mut ephemeral["volumeClaimTemplate"]);
        json!({ "name": claim["metadata"]["name"], "ephemeral": ephemeral })
    };
    let volumes: Vec<Value> = claims.iter().map(volume).collect();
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
    job
}
