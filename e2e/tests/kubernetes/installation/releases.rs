//! Tests how Helm releases share the CRDs and the ensembles.

use std::fs;

use anyhow::{Context as _, ensure};
use e2e::commands::{Kubectl, run, run_with_input};
use e2e::kubernetes::lab::{self, in_namespace};
use e2e::repository;
use e2e::wait::wait_for;
use serde_json::Value;

use crate::common::{MINUTE, as_json, chart, install};

/// Checks that the PodMonitors and the NetworkPolicy select existing pods and name existing ports.
/// A selector that matches nothing would fail silently.
fn check_selectors_and_ports(release: &str, namespace: &str) -> anyhow::Result<()> {
    let chart = chart();
    let values = "metrics.podMonitor.enabled=true,networkPolicy.enabled=true";
    let arguments = ["template", release, &chart, "--namespace", namespace, "--set", values];
    let shown = ["templates/pod_monitors.yaml", "templates/network_policy.yaml"];
    let shown = shown.map(|file| format!("--show-only={file}"));
    let manifests = run(MINUTE, "helm", &[&arguments[..], &[&shown[0], &shown[1]]].concat())?;
    let mut selections = 0;
    for manifest in as_json(&manifests)? {
        let spec = &manifest["spec"];
        let (selector, port) = match &spec["podSelector"] {
            Value::Null => (&spec["selector"], &spec["podMetricsEndpoints"][0]["port"]),
            selector => (selector, &spec["ingress"][0]["ports"][0]["port"]),
        };
        let labels =
            selector["matchLabels"].as_object().context("the selector has no matchLabels")?;
        let labels = labels.iter().map(|(name, value)| {
            Ok(format!("{name}={}", value.as_str().context("the label value is not a string")?))
        });
        let labels = labels.collect::<anyhow::Result<Vec<_>>>()?.join(",");
        let list = Kubectl::new(namespace).get(&["pods", "--all-namespaces", "-l", &labels])?;
        let pods = list["items"].as_array().cloned().unwrap_or_default();
        ensure!(!pods.is_empty(), "{labels} selects no pod");
        for pod in &pods {
            let containers = pod["spec"]["containers"].as_array().into_iter().flatten();
            let mut ports = containers.filter_map(|it| it["ports"].as_array()).flatten();
            ensure!(ports.any(|it| it["name"] == *port), "port {port} is missing in {pod}");
        }
        selections += 1;
    }
    ensure!(selections == 4, "{manifests}");
    Ok(())
}

/// Runs the commands for adopting existing CRDs from the chart's notes, and checks that upgrades of
/// the release then include the CRDs.
fn adopt_crds(notes: &str, release: &str, namespace: &str) -> anyhow::Result<()> {
    let commands = notes
        .split("upgrade it from now on:")
        .nth(1)
        .context("the notes do not explain how to adopt the CRDs")?;
    // Only Helm 4 applies on the server side, where the fields of another tool are a conflict.
    let (commands, options) = match commands.split_once("Then pass --force-conflicts") {
        Some((commands, _)) => (commands, &["--wait", "--force-conflicts"][..]),
        None => (commands, &["--wait"][..]),
    };
    run_with_input(MINUTE, "bash", &["-euo", "pipefail"], commands)?;
    let chart = chart();
    let upgrade = ["upgrade", release, &chart, "--namespace", namespace, "--reuse-values"];
    run(3 * MINUTE, "helm", &[&upgrade[..], options].concat())?;
    let manifest = run(MINUTE, "helm", &["get", "manifest", release, "--namespace", namespace])?;
    ensure!(manifest.contains("kind: CustomResourceDefinition"), "{manifest}");
    Ok(())
}

/// Installs the ensemble `example` with a user, and checks that it finds the lab's zones.
fn install_ensemble_chart(kubectl: &Kubectl) -> anyhow::Result<()> {
    let chart = repository().join("charts/zab-ensemble").display().to_string();
    let values = "--set=fullnameOverride=example,users.orders.chroot=/orders";
    run(MINUTE, "helm", &["install", "shop", &chart, values, "--namespace", kubectl.namespace()])?;
    for (object, condition) in
        [("zabuser/example-orders", "Ready"), ("zab/example", "ZoneFailureTolerant")]
    {
        let condition = format!("--for=condition={condition}");
        kubectl.run_for(4 * MINUTE, &["wait", object, &condition, "--timeout=180s"])?;
    }
    // The chart warns with this annotation when it is a dependency.
    let annotate = "kubectl annotate --namespace=$0 zab/example zab.dev/chart-warning=advice 2>&1";
    let output = run(MINUTE, "sh", &["-c", annotate, kubectl.namespace()])?;
    ensure!(output.contains("Warning") && output.contains(": advice"), "{output}");
    kubectl.get(&["secret", "example-orders-credentials"]).map(drop)
}

fn operator_of(kubectl: &Kubectl) -> anyhow::Result<String> {
    let zab = kubectl.get(&["zab", "example"])?;
    Ok(zab["status"]["operator"].as_str().context("status.operator is not set")?.to_owned())
}

/// A release adopts existing CRDs by following its notes. Its PodMonitors and NetworkPolicy select
/// existing pods.
#[test]
fn release_adopts_existing_crds_and_its_selectors_match_pods() {
    lab::apply_crds().unwrap();
    // Make the CRDs look as if they had been installed without Helm.
    let forget = ["meta.helm.sh/release-name-", "meta.helm.sh/release-namespace-"];
    let annotate = [&["annotate", "customresourcedefinition"][..], &lab::CRDS].concat();
    run(MINUTE, "kubectl", &[&annotate[..], &forget].concat()).unwrap();
    in_namespace("install-alone", |kubectl| {
        let namespace = kubectl.namespace();
        let own = format!("watchNamespaces={{{namespace}}},server.version=dev,rbac.nodes=true");
        let notes = install("alone", namespace, &own)?;
        adopt_crds(&notes, "alone", namespace)?;
        check_admission_warnings(namespace)?;
        install_ensemble_chart(kubectl)?;
        lab::archive_to_volume(kubectl, "example")?;
        check_selectors_and_ports("alone", namespace)?;
        // The release's roles and policies are cluster-wide, so they would outlive the namespace.
        run(MINUTE, "helm", &["uninstall", "alone", "--namespace", namespace])
    })
    .unwrap();
}

/// Checks that applying a `ZabCluster` returns a warning that names the zone with a majority of the
/// voters, and no warning if there is no such zone.
fn check_admission_warnings(namespace: &str) -> anyhow::Result<()> {
    let apply = |fields: &str| {
        let cluster = format!(
            "apiVersion: zab.dev/v1\nkind: ZabCluster\nmetadata: {{name: x}}\nspec: {{{fields}}}"
        );
        let apply = format!("kubectl apply --namespace={namespace} --dry-run=server -f - 2>&1");
        e2e::commands::run_with_input(MINUTE, "sh", &["-c", &apply], &cluster)
    };
    let output = |zones: &str| apply(&format!("zoneFailurePolicy: BestEffort, zones: [{zones}]"));
    for zones in ["{name: b}, {name: a}", "{name: a, voters: 1}, {name: b, voters: 2}"] {
        wait_for(MINUTE, "the majority zone warning", || {
            let output = output(zones)?;
            ensure!(output.contains("zone b holds a majority"), "{output}");
            Ok(Some(()))
        })?;
    }
    for zones in ["", "{name: a}, {name: b}, {name: c}"] {
        let output = output(zones)?;
        ensure!(!output.contains("Warning"), "{output}");
    }
    let ports =
        "services: {perServer: {hostPattern: a.example, type: NodePort, firstNodePort: 32765}}";
    let output = apply(ports)?;
    ensure!(output.contains("a node port outside 30000-32767"), "{output}");
    Ok(())
}

/// Two releases watch the same namespace. One manages the ensemble, and the other reports that in
/// an event. After both are uninstalled, a release with a new name takes over.
#[test]
fn overlapping_releases_do_not_manage_the_same_ensemble() {
    lab::uninstall_operator().unwrap();
    lab::apply_crds().unwrap();
    let notes = in_namespace("install-first", |first| {
        in_namespace("install-second", |second| {
            let own = "watchNamespaces={install-first},server.version=dev";
            install("first", first.namespace(), own)?;
            let example = fs::read_to_string(repository().join("docs/examples/three-voters.yaml"))?;
            first.apply(&example)?;
            wait_for(MINUTE, "an operator to manage the ensemble", || {
                operator_of(first).map(Some)
            })?;
            let printed = install("second", second.namespace(), "server.version=dev")?;
            let all = ["wait", "zab/example", "--for=condition=Ready", "--timeout=180s"];
            first.run_for(4 * MINUTE, &all)?;
            wait_for(MINUTE, "an OtherOperator event from the second release", || {
                let events =
                    first.run(&["get", "events", "--field-selector=reason=OtherOperator"])?;
                Ok(events.contains("install-second/second-zab-operator").then_some(()))
            })?;
            ensure!(operator_of(first)? == "install-first/first-zab-operator");

            run(MINUTE, "helm", &["uninstall", "first", "--namespace", "install-first", "--wait"])?;
            install("third", first.namespace(), own)?;
            run(
                MINUTE,
                "helm",
                &["uninstall", "second", "--namespace", "install-second", "--wait"],
            )?;
            wait_for(3 * MINUTE, "the new release to manage the ensemble", || {
                Ok((operator_of(first)? == "install-first/third-zab-operator").then_some(()))
            })?;
            Ok(printed)
        })
    })
    .unwrap();
    eprintln!("{notes}");
}
