//! Tests a cluster that teams share: its administrator applies the rendered CRDs and roles, and a
//! namespace admin installs and uses operators.

use anyhow::{Context as _, ensure};
use e2e::commands::{Kubectl, run, run_with_input};
use e2e::kubernetes::lab::{self, CRDS, in_namespace};
use e2e::wait::wait_for;

use crate::common::{MINUTE, POLICY_DELAY, chart, install_with};

const NAMESPACE: &str = "install-team";
/// Each user is named after the built-in role that it has in the namespace.
const USERS: [&str; 3] = ["admin", "edit", "view"];

/// The ensemble is paused, because the test needs no servers.
const RESOURCES: &str = "
apiVersion: zab.dev/v1
kind: ZabCluster
metadata: {name: example}
spec: {replicas: 1, maintenance: {paused: true}}
---
apiVersion: zab.dev/v1
kind: ZabObserverPool
metadata: {name: reads}
spec: {cluster: example, replicas: 0}
";

#[test]
fn namespace_admin_installs_and_scales_and_deleted_manifests_keep_the_crds() {
    lab::uninstall_operator().unwrap();
    lab::apply_crds().unwrap();
    in_namespace(NAMESPACE, |kubectl| {
        let template = ["template", "shared", &chart(), "--set=crds.only=true"];
        let shared = run(MINUTE, "helm", &template)?;
        let apply = ["apply", "--server-side", "--force-conflicts", "--filename=-"];
        run_with_input(MINUTE, "kubectl", &apply, &shared)?;
        for user in USERS {
            let role = format!("--clusterrole={user}");
            kubectl.run(&["create", "rolebinding", user, &role, "--user", user])?;
        }
        check_permissions(kubectl)?;
        install_two_releases(kubectl)?;
        check_scaling(kubectl)?;
        check_deletion(kubectl, &shared)
    })
    .unwrap();
}

/// Waits until the built-in roles include the chart's, and checks that they grant no more.
fn check_permissions(kubectl: &Kubectl) -> anyhow::Result<()> {
    let expectations = [
        "yes admin patch zabclusters --subresource=status",
        "yes admin patch zabclusters --subresource=scale",
        "yes admin list zabclusters",
        "yes edit patch zabobserverpools --subresource=scale",
        "yes edit get zabclusters --subresource=scale",
        "no edit patch zabclusters --subresource=status",
        "no view patch zabclusters --subresource=scale",
        "no admin get customresourcedefinitions",
    ];
    expectations.into_iter().try_for_each(|line| {
        let (expected, question) = line.split_once(' ').context(line)?;
        // kubectl exits with 1 if the answer is no.
        let command =
            format!("kubectl auth can-i -n {} --as {question} || true", kubectl.namespace());
        wait_for(MINUTE, line, || {
            Ok((run(MINUTE, "sh", &["-c", &command])?.trim() == expected).then_some(()))
        })
    })
}

/// With a shared Lease, the second operator would stay on standby forever, even if it watches other
/// namespaces.
fn install_two_releases(kubectl: &Kubectl) -> anyhow::Result<()> {
    let install = |release: &str, values: &str| {
        let values = format!("watchNamespaces={{{NAMESPACE}}},{values}");
        install_with(&["--kube-as-user=admin"], release, NAMESPACE, &values)
    };
    let error = install("one", "crds.install=true").err().context("the admin may read CRDs")?;
    ensure!(error.to_string().contains("set crds.install=false"), "{error}");
    let releases = ["one", "other"];
    for release in releases {
        install(release, "crds.install=false")?;
    }
    releases.into_iter().try_for_each(|release| {
        wait_for(MINUTE, "the release to hold its own Lease", || {
            let lease = kubectl.get(&["lease", &format!("{release}-zab-operator")])?;
            let holder = lease["spec"]["holderIdentity"].as_str().unwrap_or_default();
            Ok(holder.starts_with(release).then_some(()))
        })
    })
}

fn check_scaling(kubectl: &Kubectl) -> anyhow::Result<()> {
    let apply = ["apply", "--as=admin", "--namespace", NAMESPACE, "--filename=-"];
    run_with_input(MINUTE, "kubectl", &apply, RESOURCES)?;
    for resource in ["zab/example", "zabop/reads"] {
        kubectl.run(&["scale", "--as=admin", resource, "--replicas=3"])?;
        let replicas = &kubectl.get(&[resource])?["spec"]["replicas"];
        ensure!(*replicas == 3, "{resource} has {replicas} replicas");
    }
    Ok(())
}

/// Deletes the rendered `manifests` twice. Only the CRDs, their resources, and a policy with its
/// binding remain.
fn check_deletion(kubectl: &Kubectl, manifests: &str) -> anyhow::Result<()> {
    let wait_for_dry_run = |crd: &str, is_refused: bool| {
        wait_for(MINUTE, &format!("the policy to decide on {crd}"), || {
            match kubectl.run(&["delete", "crd", crd, "--dry-run=server"]) {
                Ok(_) => Ok((!is_refused).then_some(())),
                Err(error) if error.to_string().contains("the CRD is kept") => {
                    Ok(is_refused.then_some(()))
                }
                Err(error) => Err(error),
            }
        })
    };
    wait_for_dry_run(CRDS[0], true)?;
    kubectl.run(&["annotate", "crd", CRDS[0], "zab.dev/allow-deletion=true"])?;
    let allowed = wait_for_dry_run(CRDS[0], false);
    kubectl.run(&["annotate", "crd", CRDS[0], "zab.dev/allow-deletion-"])?;
    allowed?;
    CRDS.into_iter().try_for_each(|crd| wait_for_dry_run(crd, true))?;

    let get = ["get", "--ignore-not-found", "--output=name", "--filename=-"];
    for _ in 0..2 {
        let deleted = run_with_input(MINUTE, "kubectl", &["delete", "--filename=-"], manifests);
        let error = deleted.err().context("the CRDs were deleted")?.to_string();
        ensure!(error.matches("the CRD is kept").count() == CRDS.len(), "{error}");
        kubectl.get(&["zab/example", "zabop/reads"])?;
        let left = run_with_input(MINUTE, "kubectl", &get, manifests)?;
        ensure!(left.lines().count() == CRDS.len() + 2, "{left}");
        std::thread::sleep(POLICY_DELAY);
    }
    Ok(())
}
