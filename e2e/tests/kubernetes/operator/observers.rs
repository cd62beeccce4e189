//! An observer pool is created, scaled, restarted and deleted while a client writes.

use anyhow::{Result, ensure};
use client::{Acl, CreateMode, Watch};
use e2e::commands::Kubectl;
use e2e::kubernetes::fixture::TIMEOUT;
use e2e::kubernetes::lab::{self, pods};
use e2e::local::clients::Clients;
use e2e::wait::wait_for;
use serde_json::json;

use crate::common::{NAME, spec, with_operator};

const POOL: &str = "reads";

fn observers(kubectl: &Kubectl) -> Result<Vec<lab::Pod>> {
    let is_observer = |pod: &lab::Pod| pod.name.starts_with("reads-observer-");
    Ok(pods(kubectl)?.into_iter().filter(is_observer).collect())
}

/// Waits until the pool is ready with exactly `replicas` pods.
fn wait_for_pool(kubectl: &Kubectl, replicas: usize) -> Result<()> {
    wait_for(TIMEOUT, &format!("{replicas} observers"), || {
        let pool = kubectl.get(&["zabop", POOL])?;
        let status = &pool["status"];
        let is_current = status["observedGeneration"] == pool["metadata"]["generation"];
        let is_ready = status["conditions"][0]["status"] == "True";
        ensure!(is_current && is_ready && status["replicas"] == replicas, "{status}");
        Ok((observers(kubectl)?.len() == replicas).then_some(()))
    })
}

/// Writes a znode through each observer and reads it back.
fn write_through_each_observer(kubectl: &Kubectl, round: usize) -> Result<()> {
    let clients = Clients::new()?;
    for (nth, pod) in observers(kubectl)?.into_iter().enumerate() {
        let address = format!("{}:2181", pod.address.unwrap_or_default());
        let (client, _events) = clients.connect(&address)?;
        let path = format!("/by-observer-{round}-{nth}");
        clients.wait(client.create(&path, b"", &[Acl::OPEN], CreateMode::Persistent))?;
        ensure!(clients.wait(client.exists(&path, Watch::No))?.is_some());
        clients.wait(client.close())?;
    }
    Ok(())
}

#[test]
fn observer_pool_scales_and_is_deleted_without_restarting_voters() {
    with_operator("observers", |fixture| {
        let kubectl = fixture.kubectl;
        fixture.apply(NAME, &spec(3, json!({})))?;
        fixture.wait_until_done(NAME)?;
        let warnings =
            kubectl.run(&["events", "--for", &format!("zab/{NAME}"), "--types=Warning"])?;
        ensure!(!warnings.contains("Degraded"), "the bootstrap caused warnings: {warnings}");
        let voters: Vec<String> = pods(kubectl)?.into_iter().map(|pod| pod.uid).collect();
        lab::start_writing_to(kubectl, NAME, "/observers")?;
        let pool = json!({
            "apiVersion": "zab.dev/v1", "kind": "ZabObserverPool", "metadata": { "name": POOL },
            "spec": { "cluster": NAME, "replicas": 1 },
        });
        kubectl.apply(&pool.to_string())?;
        wait_for_pool(kubectl, 1)?;
        write_through_each_observer(kubectl, 1)?;
        for replicas in [3, 1] {
            kubectl.run(&["scale", "zabop/reads", &format!("--replicas={replicas}")])?;
            wait_for_pool(kubectl, replicas)?;
            write_through_each_observer(kubectl, replicas + 1)?;
        }
        let before = observers(kubectl)?.remove(0).uid;
        kubectl.run(&["rollout", "restart", "statefulset/reads-observer"])?;
        wait_for(TIMEOUT, "the observer to restart", || {
            Ok(observers(kubectl)?.iter().any(|pod| pod.uid != before).then_some(()))
        })?;
        kubectl.run(&["delete", "zabop", POOL])?;
        wait_for(TIMEOUT, "the observer pods to be deleted", || {
            Ok(observers(kubectl)?.is_empty().then_some(()))
        })?;
        wait_for(TIMEOUT, "the observers to be removed from the members ConfigMap", || {
            let config_map = kubectl.get(&["configmap", &format!("{NAME}-members")])?;
            let members = config_map["data"]["members.json"].as_str().unwrap_or_default();
            Ok((!members.contains(&format!("{POOL}-observer"))).then_some(()))
        })?;
        let outcome = lab::stop_writing(kubectl)?;
        eprintln!("{outcome:#?}");
        ensure!(outcome.lost == 0 && outcome.acknowledged > 100, "{outcome:?}");
        let after: Vec<String> = pods(kubectl)?.into_iter().map(|pod| pod.uid).collect();
        ensure!(voters == after, "a voter was restarted: {voters:?} {after:?}");
        Ok(())
    });
}
