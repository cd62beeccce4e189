//! Helpers for tests on the lab's Kubernetes cluster: installing the operator, test namespaces, the
//! example `ZabCluster` and the writer pod.
//!
//! These tests must run in the lab's control plane network (`e2e/lab/lab exec -- …`). There,
//! kubectl and helm are configured for the cluster, and pod IPs are reachable.

use std::net::Ipv4Addr;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context as _, bail};
use serde_json::{Value, json};
pub use workload::rolling::zab_line;
use workload::writer_pod::WriterPod;
pub use workload::writer_pod::stop_writing;

use crate::commands::{Kubectl, run};
use crate::http;
use crate::kubernetes::evidence::{self, OPERATOR_NAMESPACE};
use crate::repository;
use crate::wait::wait_for;

/// The chart's default metrics port of the operator.
const OPERATOR_METRICS_PORT: u16 = 8080;
/// The registry name of the images that the lab builds.
pub const REGISTRY: &str = "lab.local";
/// The address of the control plane, at which pods reach a server that a test starts.
pub const CONTROL_PLANE: Ipv4Addr = Ipv4Addr::new(10, 77, 0, 10);
/// The label selector of server pods. It leaves out the pods that back up and restore.
pub const SERVER_SELECTOR: &str = "app.kubernetes.io/managed-by=zab-operator,zab.dev/ensemble";
/// The names of the current CRDs.
pub const CRDS: [&str; 5] = [
    "zabclusters.zab.dev",
    "zabobserverpools.zab.dev",
    "zabusers.zab.dev",
    "zabbackups.zab.dev",
    "zabbackupschedules.zab.dev",
];
/// The HTTP port of the servers.
const HTTP_PORT: u16 = 7000;

/// Installs or upgrades the operator with Helm.
///
/// # Errors
/// Fails if Helm or the operator's rollout fails.
pub fn install_operator() -> anyhow::Result<()> {
    apply_crds()?;
    let chart = repository().join("charts/zab-operator");
    let chart = chart.to_str().context("the path of the chart is not UTF-8")?;
    let arguments = [
        "upgrade",
        "--install",
        "zab-operator",
        chart,
        "--namespace",
        OPERATOR_NAMESPACE,
        "--create-namespace",
        "--set",
        &format!(
            "registry={REGISTRY},image.tag=dev,image.pullPolicy=Never,server.version=dev,crds.install=false"
        ),
        "--wait",
        "--timeout",
        "120s",
    ];
    let output = run(Duration::from_secs(150), "helm", &arguments)?;
    if output.lines().any(|line| line == "REVISION: 1") {
        return Ok(());
    }
    // The release existed. Its `dev` tag may now point to a newer image, which needs a restart.
    let kubectl = Kubectl::new(OPERATOR_NAMESPACE);
    kubectl.run(&["rollout", "restart", "deployment/zab-operator"])?;
    let arguments = ["rollout", "status", "deployment/zab-operator", "--timeout=120s"];
    kubectl.run_for(Duration::from_secs(130), &arguments).map(drop)
}

/// Applies the current CRDs. Tests install and remove Helm releases, and the chart does not upgrade
/// CRDs that another release installed.
///
/// # Errors
/// Fails if the API server rejects the CRDs.
pub fn apply_crds() -> anyhow::Result<()> {
    apply_crds_with(&Kubectl::new("default"))
}

pub(crate) fn apply_crds_with(kubectl: &Kubectl) -> anyhow::Result<()> {
    let file = repository().join("crds");
    let file = file.to_str().context("the path of the CRDs is not UTF-8")?;
    kubectl.run(&["apply", "--server-side", "--force-conflicts", "--filename", file])?;
    let arguments = ["wait", "--for=condition=Established", "--timeout=30s", "--filename", file];
    kubectl.run_for(Duration::from_secs(40), &arguments).map(drop)
}

/// Uninstalls the lab's operator, so that a test can run its own. CRDs and ensembles are kept.
///
/// # Errors
/// Fails if Helm fails.
pub fn uninstall_operator() -> anyhow::Result<()> {
    let arguments = ["uninstall", "zab-operator", "--namespace", OPERATOR_NAMESPACE];
    let arguments = [&arguments[..], &["--ignore-not-found", "--wait", "--timeout=60s"]].concat();
    run(Duration::from_secs(70), "helm", &arguments)?;
    // Rendered manifests leave admission policies behind, which would keep the CRDs.
    let kubectl = Kubectl::new(OPERATOR_NAMESPACE);
    let kinds = "validatingadmissionpolicies,validatingadmissionpolicybindings";
    let policies = kubectl.run(&["get", kinds, "--output=name"])?;
    for policy in policies.lines().filter(|name| name.ends_with(".zab.dev")) {
        // Another test may have removed the policy. After any other failure, `delete` times out.
        let patch = r#"--patch={"metadata":{"finalizers":null}}"#;
        drop(kubectl.run(&["patch", policy, "--type=merge", patch]));
        kubectl.run(&["delete", policy, "--ignore-not-found"])?;
    }
    Ok(())
}

/// Runs `test` in a new namespace `name`, and deletes the namespace on success.
///
/// # Errors
/// As [`evidence::checked`]. Also fails if the namespace cannot be created.
pub fn in_namespace<T>(
    name: &str,
    test: impl FnOnce(&Kubectl) -> anyhow::Result<T>,
) -> anyhow::Result<T> {
    in_namespace_of(&Kubectl::new(name), test)
}

/// Like [`in_namespace`], in the cluster and the namespace of `kubectl`.
///
/// # Errors
/// As [`in_namespace`].
pub fn in_namespace_of<T>(
    kubectl: &Kubectl,
    test: impl FnOnce(&Kubectl) -> anyhow::Result<T>,
) -> anyhow::Result<T> {
    let name = kubectl.namespace();
    let delete = ["delete", "namespace", name, "--ignore-not-found", "--wait"];
    kubectl.run_for(Duration::from_secs(120), &delete)?;
    kubectl.run(&["create", "namespace", name])?;
    let value = evidence::checked(kubectl, || test(kubectl))?;
    kubectl.run(&["delete", "namespace", name, "--wait=false"])?;
    Ok(value)
}

/// A server pod.
#[derive(Clone, Debug)]
pub struct Pod {
    /// The pod name.
    pub name: String,
    /// The pod IP, once it is assigned.
    pub address: Option<String>,
    /// The node name. In the lab, it is also the name of the zone.
    pub node: Option<String>,
    /// The image of the first container.
    pub image: String,
    /// Whether the pod is ready.
    pub is_ready: bool,
    /// The pod UID.
    pub uid: String,
}

/// Deletes pods at once, and waits until each is gone or replaced. kubectl's own wait can hang if a
/// StatefulSet recreates a pod under the same name, so this compares UIDs.
///
/// # Errors
/// Fails if kubectl fails, or if one of the pods still exists after `timeout`.
pub fn delete_pods(kubectl: &Kubectl, timeout: Duration, names: &[&str]) -> anyhow::Result<()> {
    let get =
        ["get", "pod", "--ignore-not-found", "--no-headers", "-ocustom-columns=:.metadata.uid"];
    let uids = || kubectl.run(&[&get, names].concat());
    let old = uids()?;
    kubectl.run(&[&["delete", "pod", "--wait=false"], names].concat())?;
    wait_for(timeout, &format!("the pods {names:?} to stop"), || {
        Ok(uids()?.split_whitespace().all(|uid| !old.contains(uid)).then_some(()))
    })
}

/// Returns the server pods of the namespace, ordered by name.
///
/// # Errors
/// Fails if kubectl fails.
pub fn pods(kubectl: &Kubectl) -> anyhow::Result<Vec<Pod>> {
    let list = kubectl.get(&["pods", "--selector", SERVER_SELECTOR])?;
    let text = |value: &Value| value.as_str().map(str::to_owned);
    let items = list["items"].as_array().cloned().unwrap_or_default();
    Ok(items
        .iter()
        .map(|item| Pod {
            name: text(&item["metadata"]["name"]).unwrap_or_default(),
            address: text(&item["status"]["podIP"]),
            node: text(&item["spec"]["nodeName"]),
            image: text(&item["spec"]["containers"][0]["image"]).unwrap_or_default(),
            is_ready: item["status"]["conditions"]
                .as_array()
                .into_iter()
                .flatten()
                .any(|it| it["type"] == "Ready" && it["status"] == "True"),
            uid: text(&item["metadata"]["uid"]).unwrap_or_default(),
        })
        .collect())
}

/// Applies `docs/examples/three-zones.yaml` and waits until the ensemble is Ready.
///
/// # Errors
/// Fails if the manifest is rejected, or after three minutes.
pub fn deploy_three_zones(kubectl: &Kubectl) -> anyhow::Result<()> {
    apply_three_zones(kubectl, &json!({}))?;
    let arguments = ["wait", "zab/three-zones", "--for=condition=Ready", "--timeout=180s"];
    kubectl.run_for(Duration::from_secs(190), &arguments)?;
    Ok(())
}

/// Applies `docs/examples/three-zones.yaml` with `spec` merged into its spec, without waiting.
///
/// # Errors
/// Fails if the manifest is rejected.
pub fn apply_three_zones(kubectl: &Kubectl, spec: &Value) -> anyhow::Result<()> {
    let file = repository().join("docs/examples/three-zones.yaml");
    let file = format!("--filename={}", file.display());
    let patch = format!("--patch={}", json!({ "spec": spec }));
    let manifest =
        kubectl.run(&["patch", "--local", "--type=merge", "--output=json", &file, &patch])?;
    kubectl.apply(&manifest).map(drop)
}

/// Applies a merge patch to the `ZabCluster` `three-zones`.
///
/// # Errors
/// Fails if the patch is rejected.
pub fn patch(kubectl: &Kubectl, patch: &Value) -> anyhow::Result<()> {
    let patch = patch.to_string();
    kubectl.run(&["patch", "zab", "three-zones", "--type=merge", "--patch", &patch])?;
    Ok(())
}

/// Makes the `ZabCluster` `name` archive to a new volume, and waits until it does.
///
/// # Errors
/// Fails if an object is rejected, or after five minutes.
pub fn archive_to_volume(kubectl: &Kubectl, name: &str) -> anyhow::Result<()> {
    let claim = json!({
        "apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": { "name": "archive" },
        "spec": {
            "accessModes": ["ReadWriteOnce"], "resources": { "requests": { "storage": "1Gi" } },
        },
    });
    kubectl.apply(&claim.to_string())?;
    let patch = r#"--patch={"spec":{"backup":{"store":{"volume":{"claimName":"archive"}}}}}"#;
    kubectl.run(&["patch", "zab", name, "--type=merge", patch])?;
    let wait = ["wait", "zab", name, "--for=condition=BackupReady", "--timeout=300s"];
    kubectl.run_for(Duration::from_secs(310), &wait).map(drop)
}

/// Starts the writer pod for the ensemble `three-zones`, at a rate that resolves short pauses.
///
/// # Errors
/// As [`start_writing_to`].
pub fn start_writing(kubectl: &Kubectl, root: &str) -> anyhow::Result<()> {
    writer().start(kubectl, "three-zones", root, 50)
}

/// Starts the writer pod for the ensemble `three-zones` on `node`, at a low rate.
///
/// # Errors
/// As [`start_writing_to`].
pub fn start_writing_on(kubectl: &Kubectl, root: &str, node: &str) -> anyhow::Result<()> {
    let manifest = writer().manifest("three-zones", root, 8);
    workload::writer_pod::start(kubectl, &format!("{manifest}  nodeName: {node}\n"))
}

/// Starts a pod that writes under the znode `root` of the ensemble `name`, and waits until it runs.
/// Its rate is low, because several tests run their writers at once on the same CPUs.
///
/// # Errors
/// Fails if the pod is not ready within a minute.
pub fn start_writing_to(kubectl: &Kubectl, name: &str, root: &str) -> anyhow::Result<()> {
    writer().start(kubectl, name, root, 8)
}

/// Returns the writer pod with the lab's image.
pub(crate) fn writer() -> WriterPod {
    WriterPod { image: format!("{REGISTRY}/zab-workload:dev"), architecture: None }
}

/// Returns the body of an HTTP endpoint of the server pod with the IP `address`.
///
/// # Errors
/// Fails after two seconds, or if the status is not 200.
pub fn http_get(address: &str, path: &str) -> anyhow::Result<String> {
    let (status, body) = http::get(format!("{address}:{HTTP_PORT}").parse()?, path)?;
    if status != 200 {
        bail!("GET {path} on {address} returned {status}: {body}");
    }
    Ok(body)
}

/// Returns the body of the operator's `/metrics`.
///
/// # Errors
/// Fails if the operator is not running or the status is not 200.
pub fn operator_metrics() -> anyhow::Result<String> {
    let operator = Kubectl::new(OPERATOR_NAMESPACE);
    let pods = operator.get(&["pods", "--selector=app.kubernetes.io/name=zab-operator"])?;
    let address = pods["items"][0]["status"]["podIP"]
        .as_str()
        .context("the operator pod has no IP address")?;
    let target = format!("{address}:{OPERATOR_METRICS_PORT}").parse()?;
    let (status, body) = http::get(target, "/metrics")?;
    if status != 200 {
        bail!("GET /metrics on the operator returned {status}: {body}");
    }
    Ok(body)
}

/// Returns the value of the unlabelled series `name` in a `/metrics` body.
#[must_use]
pub fn series(metrics: &str, name: &str) -> Option<f64> {
    metrics.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' ')?.parse().ok())
}

/// Runs `lab fault` to inject or heal a fault. `e2e/lab/lab help` lists the faults.
///
/// # Errors
/// Fails if the command fails.
pub fn lab_fault(arguments: &[&str]) -> anyhow::Result<()> {
    evidence::on_fault(arguments);
    lab_command(&[&["fault"], arguments].concat())
}

/// Runs `e2e/lab/lab` with `arguments`.
///
/// # Errors
/// Fails if the command fails.
pub fn lab_command(arguments: &[&str]) -> anyhow::Result<()> {
    let status = Command::new(repository().join("e2e/lab/lab")).args(arguments).status()?;
    anyhow::ensure!(status.success(), "`lab {}` failed: {status}", arguments.join(" "));
    Ok(())
}

/// Sends SIGKILL to the first container of a pod. The kubelet then restarts it.
///
/// # Errors
/// Fails if the container does not run.
pub fn kill_container(pod: &Value) -> anyhow::Result<()> {
    let node = pod["spec"]["nodeName"].as_str().context("the pod has no node")?;
    let id = pod["status"]["containerStatuses"][0]["containerID"].as_str();
    let id = id.context("the pod has no container")?.trim_start_matches("containerd://");
    let kill = ["ctr", "--namespace=k8s.io", "tasks", "kill", "--signal=KILL", id];
    lab_command(&[&["node", node, "--"], &kill[..]].concat())
}
