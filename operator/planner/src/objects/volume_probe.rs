//! Builds the Jobs that test a storage class, or look for a node, for one server.
//!
//! Many classes bind a volume only for a pod, and only the scheduler knows where a pod fits. A
//! Job's volumes are ephemeral, so Kubernetes deletes them with it.

use std::collections::BTreeMap;

use serde::Deserialize as _;
use serde_json::{Value, json};

use super::{Object, stateful_set};
use crate::crd::spec::Storage;
use crate::model::desired::Desired;
use crate::model::ensemble::Member;
use crate::model::revision::Revision;
use crate::names::{self, HOST_KEY, POD_NAME_LABEL};
use crate::observed::inventory::Kind;

const REQUIRED: &str = "requiredDuringSchedulingIgnoredDuringExecution";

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

/// What the Job that looks for a node needs, beyond what the server's pod does.
#[derive(Default)]
pub struct Needs<'a> {
    /// The claim templates of the volumes to mount.
    pub claims: Vec<Value>,
    /// The pods whose nodes do not count.
    pub avoided_pods: Vec<&'a str>,
    /// The labels of the nodes that do not count, each with its values.
    pub avoided_domains: Vec<(&'a str, Vec<&'a str>)>,
    /// The only nodes that count, if any are listed.
    pub nodes: Vec<&'a str>,
}

/// Builds the Job `name`, which needs a node that could run a pod of `template`.
pub fn node_job(
    desired: &Desired,
    name: &str,
    member: &Member,
    template: &Value,
    needs: &Needs<'_>,
) -> Object {
    let mut job = build(desired, name, member, template, &needs.claims);
    let (own, server) = (&mut job["spec"]["template"]["spec"], &template["spec"]);
    let list = |value: &Value| value.as_array().cloned().unwrap_or_default();
    // Each container of the server's pod gets a stand-in with the same resources.
    let sidecars = list(&server["initContainers"]).into_iter();
    let sidecars = sidecars.filter(|it| it["restartPolicy"] == "Always");
    let containers = list(&server["containers"]).into_iter().chain(sidecars).map(|container| {
        let mut stand_in = own["containers"][0].clone();
        stand_in["name"] = container["name"].clone();
        stand_in["resources"] = container["resources"].clone();
        stand_in
    });
    own["containers"] = containers.collect();
    for field in ["affinity", "topologySpreadConstraints"] {
        own[field] = server[field].clone();
    }
    // Karpenter adds no node for a pod whose node affinity has names of nodes.
    if !needs.avoided_pods.is_empty() {
        let pods = json!({ "key": POD_NAME_LABEL, "operator": "In", "values": needs.avoided_pods });
        let selector = json!({ "matchExpressions": [pods] });
        let term = json!({ "topologyKey": HOST_KEY, "labelSelector": selector });
        let terms = &mut own["affinity"]["podAntiAffinity"][REQUIRED];
        *terms = list(terms).into_iter().chain([term]).collect();
    }
    if !needs.nodes.is_empty() {
        let field = |node| json!({ "key": "metadata.name", "operator": "In", "values": [node] });
        let terms = needs.nodes.iter().map(|node| json!({ "matchFields": [field(node)] }));
        own["affinity"]["nodeAffinity"][REQUIRED]["nodeSelectorTerms"] = terms.collect();
    }
    for (key, values) in &needs.avoided_domains {
        let outside = json!({ "key": key, "operator": "NotIn", "values": values });
        let terms = &mut own["affinity"]["nodeAffinity"][REQUIRED]["nodeSelectorTerms"];
        if list(terms).is_empty() {
            *terms = json!([{}]);
        }
        // A node needs to match only one of the alternatives.
        for alternative in terms.as_array_mut().into_iter().flatten() {
            let all = &mut alternative["matchExpressions"];
            *all = list(all).into_iter().chain([outside.clone()]).collect();
        }
    }
    Object::new(desired, Kind::Job, &job)
}

/// Returns the labels of a Job's pod. With the operator's labels from the server's `template`, it
/// would join the Services and the disruption budget. A policy may demand the user's labels.
pub fn labels(template: &Value) -> BTreeMap<String, String> {
    let labels = BTreeMap::<String, String>::deserialize(&template["metadata"]["labels"]);
    let mut labels = labels.unwrap_or_default();
    labels.retain(|label, _| !label.starts_with(names::DOMAIN));
    for label in ["app.kubernetes.io/name", "app.kubernetes.io/component"] {
        labels.insert(label.to_owned(), "volume-probe".to_owned());
    }
    labels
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
    let mut job = json!({
        "apiVersion": "batch/v1",
        "kind": "Job",
        "metadata": { "name": name, "annotations": { "zab.dev/server": member.pod } },
        "spec": {
            "backoffLimit": i32::MAX,
            "template": { "metadata": { "labels": labels(template) }, "spec": spec },
        },
    });
    desired.metadata.add_to(&mut job["spec"]["template"]);
    job
}
