//! The checks that `helm test` runs: the CRDs are current and enforce their rules, the Lease is
//! held and renewed, and the operator serves metrics. The checks change nothing, because all writes
//! are dry runs.

use std::net::SocketAddr;
use std::time::{Duration, Instant};

use anyhow::{Context as _, bail, ensure};
use k8s_openapi::api::coordination::v1::Lease;
use kube::api::PostParams;
use kube::{Api, Client};
use planner::crd::ZabCluster;
use serde_json::json;
use tokio::time::sleep;

use crate::kubernetes::{api_server, definition};
use crate::servers::scrape;

/// How long to wait for a lease renewal. The holder renews every few seconds, but right after an
/// installation or upgrade there may be no holder: an unreleased Lease is taken over after 15 s.
const RENEWAL_TIMEOUT: Duration = Duration::from_secs(60);
/// How long to wait for the API server to publish the OpenAPI schema of a newly installed CRD.
const OPENAPI_TIMEOUT: Duration = Duration::from_secs(30);

/// Runs all checks and prints the result of each.
///
/// # Errors
/// Returns the error of the first check that fails.
pub async fn run(namespace: &str, lease: &str, operator: Option<&str>) -> anyhow::Result<()> {
    let client = api_server::connect().await?;
    check_crds(&client).await?;
    println!("ok: the installed CRDs have every field that this operator uses");
    accepts(&client, namespace, json!({ "replicas": 1 })).await?;
    println!("ok: a valid ZabCluster is accepted");
    let refused = [
        (json!({ "replicas": 2 }), "replicas counts voters"),
        (
            json!({ "replicas": 3, "zones": [{ "name": "a" }, { "name": "b" }] }),
            "needs at least 3 zones",
        ),
        (json!({ "replicas": 1, "config": { "dataDir": "/x" } }), "belongs to the operator"),
    ];
    for (spec, expected) in refused {
        refuses(&client, namespace, spec, expected).await?;
        println!("ok: an invalid ZabCluster is rejected with \"{expected}\"");
    }
    let holder = lease_is_renewed(&client, namespace, lease).await?;
    println!("ok: {holder} holds the lease and renews it");
    if let Some(operator) = operator {
        let address = tokio::net::lookup_host(operator)
            .await
            .context("failed to resolve the operator's Service")?;
        let address: Vec<SocketAddr> = address.collect();
        let address = *address.first().context("the operator's Service has no address")?;
        let body = scrape::get(address, "/metrics").await?;
        ensure!(
            body.contains("zab_operator_build_info"),
            "the /metrics response of {operator} is not from zab-operator"
        );
        println!("ok: {operator} serves metrics");
    }
    println!("all checks passed");
    Ok(())
}

async fn create(
    client: &Client,
    namespace: &str,
    spec: serde_json::Value,
) -> anyhow::Result<Result<ZabCluster, kube::Error>> {
    let cluster: ZabCluster = serde_json::from_value(json!({
        "apiVersion": "zab.dev/v1",
        "kind": "ZabCluster",
        "metadata": { "name": "selftest" },
        "spec": spec,
    }))
    .context("failed to build the test ZabCluster")?;
    let api: Api<ZabCluster> = Api::namespaced(client.clone(), namespace);
    let params = PostParams { dry_run: true, ..PostParams::default() };
    Ok(api.create(&params, &cluster).await)
}

async fn accepts(client: &Client, namespace: &str, spec: serde_json::Value) -> anyhow::Result<()> {
    create(client, namespace, spec).await?.map(drop).context("a valid ZabCluster was rejected")
}

async fn refuses(
    client: &Client,
    namespace: &str,
    spec: serde_json::Value,
    expected: &str,
) -> anyhow::Result<()> {
    match create(client, namespace, spec.clone()).await? {
        Ok(_) => bail!("an invalid ZabCluster was accepted: {spec}"),
        Err(kube::Error::Api(status)) if status.message.contains(expected) => Ok(()),
        Err(error) => Err(error)
            .context(format!("an invalid ZabCluster was rejected, but not with {expected:?}")),
    }
}

async fn check_crds(client: &Client) -> anyhow::Result<()> {
    let start = Instant::now();
    loop {
        match definition::missing_fields(client).await {
            Ok(missing) if missing.is_empty() => return Ok(()),
            Ok(missing) => bail!(definition::outdated_message(&missing)),
            Err(error) if start.elapsed() > OPENAPI_TIMEOUT => {
                return Err(error).context("failed to read the OpenAPI schema of zab.dev/v1");
            }
            Err(_) => sleep(Duration::from_secs(1)).await,
        }
    }
}

/// Waits until the holder of the lease has renewed it, and returns the holder's name.
async fn lease_is_renewed(client: &Client, namespace: &str, name: &str) -> anyhow::Result<String> {
    let api: Api<Lease> = Api::namespaced(client.clone(), namespace);
    let start = Instant::now();
    let mut first: Option<(String, Option<String>)> = None;
    while start.elapsed() < RENEWAL_TIMEOUT {
        let lease = api.get_opt(name).await.context("failed to read the lease")?;
        let holder = lease.as_ref().and_then(|it| it.spec.as_ref()?.holder_identity.clone());
        let seen = holder.map(|holder| (holder, lease.and_then(|it| it.metadata.resource_version)));
        match (&first, &seen) {
            (Some((before, old)), Some((now, new))) if before == now && old != new => {
                return Ok(before.clone());
            }
            _ => first = seen,
        }
        sleep(Duration::from_secs(1)).await;
    }
    bail!(
        "no operator renewed Lease {name} within {} s; check the operator's pod and its log",
        RENEWAL_TIMEOUT.as_secs()
    )
}
