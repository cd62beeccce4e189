//! Clusters with policies of their own: a required label, and in-place resizes.

use anyhow::{Result, ensure};
use e2e::commands::{Kubectl, run_with_input};
use e2e::kubernetes::fixture::TIMEOUT;
use e2e::kubernetes::lab::{self, pods};
use e2e::wait::wait_for;
use serde_json::{Value, json};

use crate::common::{NAME, spec, with_operator};

/// Returns a policy, and its binding, that refuse each new object without the label `team`.
fn label_policy(namespace: &str) -> Value {
    let api = "admissionregistration.k8s.io/v1";
    let rule = |resources: &[&str]| {
        json!({
            "apiGroups": ["*"], "apiVersions": ["*"], "operations": ["CREATE"],
            // The namespace selector does not limit objects without a namespace.
            "resources": resources, "scope": "Namespaced",
        })
    };
    let constraints = json!({
        "namespaceSelector": { "matchLabels": { "kubernetes.io/metadata.name": namespace } },
        "resourceRules": [rule(&["*"])],
        "excludeResourceRules": [rule(&["events", "leases"])],
    });
    let expression = "has(object.metadata.labels) && 'team' in object.metadata.labels";
    let validations = json!([{ "expression": expression }]);
    json!({ "apiVersion": "v1", "kind": "List", "items": [
        {
            "apiVersion": api, "kind": "ValidatingAdmissionPolicy",
            "metadata": { "name": namespace },
            "spec": { "matchConstraints": constraints, "validations": validations },
        },
        {
            "apiVersion": api, "kind": "ValidatingAdmissionPolicyBinding",
            "metadata": { "name": namespace },
            "spec": { "policyName": namespace, "validationActions": ["Deny"] },
        },
    ]})
}

fn apply_labelled(kubectl: &Kubectl, kind: &str, name: &str, spec: &Value) -> Result<()> {
    let version = if kind.starts_with("Zab") { "zab.dev/v1" } else { "v1" };
    let metadata = json!({ "name": name, "labels": { "team": "shop" } });
    let object = json!({ "apiVersion": version, "kind": kind, "metadata": metadata, "spec": spec });
    kubectl.apply(&object.to_string()).map(drop)
}

#[test]
fn common_metadata_satisfies_a_policy_that_requires_a_label() {
    with_operator("required-label", |fixture| {
        let kubectl = fixture.kubectl;
        kubectl.apply(&label_policy(kubectl.namespace()).to_string())?;
        wait_for(TIMEOUT, "the policy to take effect", || {
            Ok(kubectl.run(&["create", "configmap", "bare", "--dry-run=server"]).err())
        })?;
        let size = json!({ "requests": { "storage": "1Gi" } });
        let claim = json!({ "accessModes": ["ReadWriteOnce"], "resources": size });
        apply_labelled(kubectl, "PersistentVolumeClaim", "archive", &claim)?;
        let fields = json!({
            "commonMetadata": { "labels": { "team": "shop" }, "annotations": { "owner": "me" } },
            "tls": {},
            "backup": { "store": { "volume": { "claimName": "archive" } } },
        });
        apply_labelled(kubectl, "ZabCluster", NAME, &spec(3, fields))?;
        let of_ensemble = json!({ "cluster": NAME });
        apply_labelled(kubectl, "ZabUser", "orders", &of_ensemble)?;
        apply_labelled(kubectl, "ZabBackup", "once", &of_ensemble)?;
        apply_labelled(
            kubectl,
            "ZabObserverPool",
            "reads",
            &json!({ "cluster": NAME, "replicas": 1 }),
        )?;
        let wait = |condition: &str, objects: &[&str]| {
            kubectl.run_for(TIMEOUT, &[&["wait", condition, "--timeout=590s"], objects].concat())
        };
        wait("--for=condition=Ready", &["zab/example", "zabuser/orders", "zabop/reads"])?;
        wait("--for=condition=BackupReady", &["zab/example"])?;
        wait("--for=jsonpath={.status.phase}=Completed", &["zabbackup/once"])?;
        // The operator reports no failure of these in a condition.
        let others = [
            "networkpolicy/example-servers",
            "networkpolicy/example-backup",
            "secret/example-connection",
            "secret/reads-observer-connection",
            "secret/example-user-passwords",
            "service/example-discovery",
            "service/example-client1",
            "poddisruptionbudget/example",
        ];
        wait_for(TIMEOUT, "the remaining objects", || {
            let template = "--output=jsonpath={.items[*].metadata.annotations.owner}";
            let owners = kubectl.run(&[&["get", template], &others[..]].concat())?;
            Ok((owners.split(' ').filter(|it| *it == "me").count() == others.len()).then_some(()))
        })?;
        let kinds = "validatingadmissionpolicy,validatingadmissionpolicybinding";
        kubectl.run(&["delete", kinds, kubectl.namespace()]).map(drop)
    });
}

#[test]
fn later_common_metadata_reaches_every_object_and_lets_the_ensemble_scale() {
    with_operator("later-label", |fixture| {
        let kubectl = fixture.kubectl;
        let apply = |replicas, labels: Value| {
            let fields = json!({ "tls": {}, "commonMetadata": { "labels": labels } });
            fixture.apply(NAME, &spec(replicas, fields))?;
            fixture.wait_until_done(NAME)
        };
        apply(1, json!({}))?;
        let of_ensemble = json!({ "cluster": NAME });
        apply_labelled(kubectl, "ZabUser", "orders", &of_ensemble)?;
        apply_labelled(
            kubectl,
            "ZabObserverPool",
            "reads",
            &json!({ "cluster": NAME, "replicas": 1 }),
        )?;
        let ready =
            ["wait", "--for=condition=Ready", "--timeout=590s", "zabuser/orders", "zabop/reads"];
        kubectl.run_for(TIMEOUT, &ready)?;
        apply(1, json!({ "team": "shop" }))?;
        wait_for(TIMEOUT, "every object to have the label", || {
            let kinds = "configmaps,secrets,services,pdb,statefulsets,pods,pvc,networkpolicies";
            let selector = format!("--selector=zab.dev/ensemble={NAME},!team");
            let lacking = kubectl.run(&["get", kinds, &selector, "--output=name"])?;
            ensure!(lacking.is_empty(), "{lacking}");
            Ok(Some(()))
        })?;
        apply(3, json!({ "team": "shop" }))
    });
}

fn sidecar_example(kubectl: &Kubectl) -> Result<Value> {
    let file = format!("--filename={}/docs/examples/sidecar.yaml", e2e::repository().display());
    let example = kubectl.run(&["label", "--local", "--output=json", &file, "app=test"])?;
    Ok(serde_json::from_str(&example)?)
}

#[test]
fn sidecar_of_the_manual_is_admitted_under_quotas_and_limit_ranges() {
    with_operator("sidecar-limits", |fixture| {
        let kubectl = fixture.kubectl;
        let mut pod = sidecar_example(kubectl)?;
        pod["spec"]["containers"][0]["resources"] =
            json!({ "limits": { "cpu": "100m", "memory": "64Mi" } });
        let with_resources = |resources: Value| {
            let mut pod = pod.clone();
            pod["spec"]["initContainers"][0]["resources"] = resources;
            pod
        };
        let limits = &pod["spec"]["initContainers"][0]["resources"]["limits"];
        let guaranteed = with_resources(json!({ "limits": limits }));
        let excessive = with_resources(json!({
            "requests": { "cpu": "100m", "memory": "32Mi" },
            "limits": { "cpu": "2", "memory": "1Gi" },
        }));
        let class_of = |pod: &Value| {
            let output = "--output=jsonpath={.status.qosClass}";
            let create = kubectl.targeted(&["create", "--dry-run=server", "--filename=-", output]);
            run_with_input(TIMEOUT, "kubectl", &create, &pod.to_string())
        };
        let expect_admitted = || {
            for (pod, expected) in [(&pod, "Burstable"), (&guaranteed, "Guaranteed")] {
                let class =
                    wait_for(TIMEOUT, "the pod to be admitted", || class_of(pod).map(Some))?;
                ensure!(class.trim() == expected, "the pod is {class}");
            }
            Ok(())
        };
        expect_admitted()?;
        let range = |field: &str, values: Value| {
            let limit = json!({ "type": "Container", field: values });
            json!({ "limits": [limit] })
        };
        for (kind, spec, refusal) in [
            (
                "ResourceQuota",
                json!({ "hard": { "limits.cpu": "1", "limits.memory": "1Gi" } }),
                "exceeded quota",
            ),
            (
                "LimitRange",
                range("max", json!({ "cpu": "500m", "memory": "256Mi" })),
                "maximum cpu",
            ),
            (
                "LimitRange",
                range("maxLimitRequestRatio", json!({ "cpu": "4", "memory": "4" })),
                "ratio",
            ),
        ] {
            let metadata = json!({ "name": "policy" });
            let policy =
                json!({ "apiVersion": "v1", "kind": kind, "metadata": metadata, "spec": spec });
            kubectl.apply(&policy.to_string())?;
            wait_for(TIMEOUT, "the policy to refuse a pod", || {
                Ok(class_of(&excessive).err().filter(|it| format!("{it:#}").contains(refusal)))
            })?;
            expect_admitted()?;
            kubectl.run(&["delete", kind, "policy"])?;
        }
        Ok(())
    });
}

#[test]
fn sidecar_of_the_manual_starts_in_a_root_pod_and_under_a_quota() {
    with_operator("sidecar", |fixture| {
        let kubectl = fixture.kubectl;
        fixture.apply(NAME, &spec(1, json!({})))?;
        fixture.wait_until_done(NAME)?;
        kubectl.run(&["create", "quota", "limits", "--hard=limits.memory=2Gi,limits.cpu=4"])?;
        let mut pod = sidecar_example(kubectl)?;
        let spec = &mut pod["spec"];
        spec["initContainers"][0]["image"] = json!(format!("{}/zab-server:dev", lab::REGISTRY));
        spec["volumes"][0]["secret"]["secretName"] = json!("example-connection");
        spec["securityContext"] = json!({ "runAsUser": 0 });
        spec["restartPolicy"] = json!("OnFailure");
        let sidecar = &spec["initContainers"][0];
        spec["containers"] = json!([{
            "name": "application", "image": sidecar["image"], "resources": sidecar["resources"],
            "securityContext": sidecar["securityContext"],
            "command": ["/usr/local/bin/zab", "--server=127.0.0.1:2181", "ls", "/"],
        }]);
        // The restricted level forbids a pod of root, so it is tried without that.
        let mut restricted = pod.clone();
        restricted["metadata"]["name"] = json!("restricted");
        restricted["spec"]["securityContext"] = json!({});
        for (level, pod) in [("restricted", restricted), ("baseline", pod)] {
            let label = format!("pod-security.kubernetes.io/enforce={level}");
            kubectl.run(&["label", "--overwrite", "namespace", kubectl.namespace(), &label])?;
            wait_for(TIMEOUT, "the pod to be admitted", || {
                kubectl.apply(&pod.to_string()).map(Some)
            })?;
        }
        let done = "--for=jsonpath={.status.phase}=Succeeded";
        kubectl
            .run_for(TIMEOUT, &["wait", done, "--timeout=590s", "pod/orders", "pod/restricted"])
            .map(drop)
    });
}

#[test]
fn server_has_the_budgets_of_its_new_limit_after_a_resize_in_place() {
    with_operator("resize", |fixture| {
        let kubectl = fixture.kubectl;
        let memory =
            |limit| json!({ "requests": { "memory": "64Mi" }, "limits": { "memory": limit } });
        fixture.apply(NAME, &spec(1, json!({ "pods": { "resources": memory("1Gi") } })))?;
        fixture.wait_until_done(NAME)?;
        e2e::kubernetes::evidence::expect_restarts(kubectl, "server")?;
        let container = json!({ "name": "server", "resources": memory("128Mi") });
        let patch = format!("--patch={}", json!({ "spec": { "containers": [container] } }));
        kubectl.run(&["patch", "pod/example-0", "--subresource=resize", &patch])?;
        wait_for(TIMEOUT, "the new limit", || {
            let Some(address) = pods(kubectl)?.pop().and_then(|pod| pod.address) else {
                return Ok(None);
            };
            let metrics = lab::http_get(&address, "/metrics")?;
            let limit = metrics.lines().find(|line| line.starts_with("zab_memory_limit_bytes "));
            ensure!(limit == Some("zab_memory_limit_bytes 134217728"), "{limit:?}");
            Ok(Some(()))
        })
    });
}
