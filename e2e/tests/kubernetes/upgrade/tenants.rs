//! A rollback of the operator to a release without tenants, and the next upgrade.

use anyhow::{Result, ensure};
use e2e::commands::{Kubectl, run};
use e2e::kubernetes::lab::in_namespace;
use e2e::repository;
use e2e::wait::wait_for;
use serde_json::{Value, json};

use crate::release::{self, NAMESPACE, TIMEOUT, helm};

/// Runs a command of `zab` as the `ZabUser` `orders` in the namespace of `kubectl`.
fn as_user(kubectl: &Kubectl, line: &str) -> Result<String> {
    let options = ["--namespace", kubectl.namespace(), "--zab-user", "orders"];
    let arguments = Vec::from_iter(options.into_iter().chain(line.split(' ')));
    run(TIMEOUT, &e2e::zab_binary().display().to_string(), &arguments)
}

fn apply(kubectl: &Kubectl, kind: &str, name: &str, spec: &Value) -> Result<()> {
    let metadata = json!({ "name": name });
    let object =
        json!({ "apiVersion": "zab.dev/v1", "kind": kind, "metadata": metadata, "spec": spec });
    kubectl.apply(&object.to_string()).map(drop)
}

fn upgrade() -> Result<()> {
    let chart = repository().join("charts/zab-operator").display().to_string();
    let values = ["--set", "image.tag=dev", "--set-json", "watchNamespaces=[]"];
    helm(&[&["upgrade", "zab-operator", &chart, "--reuse-values"], &values[..]].concat())
}

fn check(owner: &Kubectl, tenant: &Kubectl) -> Result<()> {
    let chart = format!("{}/8b1a6d7/source/charts/zab-operator", std::env::var("ZAB_RELEASES")?);
    helm(&[
        "upgrade",
        "zab-operator",
        &chart,
        "--reuse-values",
        "--set-json",
        "watchNamespaces=[]",
    ])?;
    upgrade()?;
    let selector = json!({ "matchLabels": { "kubernetes.io/metadata.name": tenant.namespace() } });
    let spec = json!({
        "replicas": 1, "auth": { "required": true }, "config": { "enforceQuota": "true" },
        "tenants": { "namespaceSelector": selector, "quota": { "znodes": 100 } },
    });
    apply(owner, "ZabCluster", "shared", &spec)?;
    // An earlier operator must not take the tenant for a user of this ensemble.
    apply(tenant, "ZabCluster", "shared", &json!({ "replicas": 1 }))?;
    apply(owner, "ZabUser", "orders", &json!({ "cluster": "shared" }))?;
    apply(tenant, "ZabUser", "orders", &json!({ "cluster": format!("{NAMESPACE}/shared") }))?;
    for kubectl in [owner, tenant] {
        let wait =
            ["wait", "zab/shared", "zabuser/orders", "--for=condition=Ready", "--timeout=200s"];
        kubectl.run_for(TIMEOUT, &wait)?;
        as_user(kubectl, "create /kept data")?;
    }
    let secrets = || -> Result<_> {
        let data =
            |it: &Kubectl| anyhow::Ok(it.get(&["secret", "orders-credentials"])?["data"].take());
        Ok([data(owner)?, data(tenant)?])
    };
    let before = secrets()?;

    helm(&["rollback", "zab-operator"])?;
    wait_for(TIMEOUT, "the tenant to be revoked", || {
        let events = owner.get(&["events", "--field-selector=reason=UserRevoked"])?;
        Ok(events["items"].get(0).map(drop))
    })?;
    ensure!(as_user(tenant, "get /kept").is_err(), "the tenant still has access");
    ensure!(as_user(owner, "get /kept")?.trim() == "data");
    // The earlier operator writes the status, at which the earlier CRD drops `spec.tenants`.
    release::change(owner, &["shared"], &json!({ "rollout": { "memberTimeoutSeconds": 301 } }))?;

    upgrade()?;
    apply(owner, "ZabCluster", "shared", &spec)?;
    let data = wait_for(TIMEOUT, "the tenant's access", || as_user(tenant, "get /kept").map(Some))?;
    ensure!(data.trim() == "data" && secrets()? == before);
    Ok(())
}

#[test]
fn rollback_revokes_only_the_tenants_and_the_next_upgrade_restores_them() {
    let owner = &Kubectl::new(NAMESPACE);
    release::installed("8b1a6d7", || in_namespace("tenant", |tenant| check(owner, tenant)))
        .unwrap();
}
