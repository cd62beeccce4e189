//! Sessions survive the loss of a zone, with the default timers of Kubernetes, the operator and the
//! servers. The lab must have been started with `ZAB_LAB_NODE_TIMERS=default`.
//!
//! The tests share the operator and inject lab-wide faults, so they run one at a time.

#![allow(clippy::unwrap_used, reason = "a panic is how a test fails")]

mod sessions;

use std::thread::sleep;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use e2e::commands::Kubectl;
use e2e::kubernetes::lab::{self, in_namespace, lab_command, lab_fault};
use e2e::kubernetes::rolling::is_done;
use e2e::local::{java, python};
use e2e::wait::{poll_for, wait_for};
use serde_json::json;

use crate::sessions::Transport;

const ZONES: [&str; 3] = ["zone-a", "zone-b", "zone-c"];
const SERVICE: &str = "three-zones-client";
const TIMEOUT: Duration = Duration::from_secs(240);
/// The time within which a lost server must leave its Service.
const REMOVAL_MAX: Duration = Duration::from_secs(3);
/// How long a zone stays lost. It outlasts the longest session timeout, and the `syncLimit` by
/// which a new leader extends it.
const OUTAGE: Duration = Duration::from_secs(45);
/// How long a lost node stays Ready at least, with the default timers of Kubernetes.
const NODE_GRACE: Duration = Duration::from_secs(25);

const POOL: &str = "
apiVersion: zab.dev/v1
kind: ZabObserverPool
metadata: {name: reads}
spec: {cluster: three-zones, replicas: 3, zones: [{name: a}, {name: b}, {name: c}]}
";

/// The lab's network reaches no package registry, so the stage runs this test outside it first.
#[test]
fn clients_are_downloaded() {
    java::jars().unwrap();
    python::with_kazoo().unwrap();
}

#[test]
fn sessions_survive_the_loss_of_each_zone() {
    with_ensemble("zone-sessions", |kubectl, [of_operator, first, second]| {
        kubectl.apply(POOL)?;
        let ready = ["wait", "zabop/reads", "--for=condition=Ready", "--timeout=200s"];
        kubectl.run_for(TIMEOUT, &ready)?;
        let entry = |secret| {
            let template =
                r#"--output=go-template={{index .data "connect-string" | base64decode}}"#;
            kubectl.run(&["get", "secret", secret, template])
        };
        let (voters, pool) =
            (entry("three-zones-connection")?, entry("reads-observer-connection")?);
        let group = |name, seconds, address: &str| format!("{name}-{seconds}s={seconds}={address}");
        let mut from_secrets = Vec::from([6, 10, 30].map(|it| group("secret", it, &voters)));
        from_secrets.push(group("pool-secret", 6, &pool));
        let mut all = from_secrets.clone();
        all.extend([10, 30].map(|it| group("service", it, &format!("{SERVICE}:2181"))));
        all.push(group("pool-service", 10, "reads:2181"));

        for (title, lost, of_leader, groups, transport) in [
            ("a follower's zone", first, second, &all, Transport::Plain),
            ("the leader's zone", second, second, &all, Transport::Tls),
            ("the operator's zone", of_operator, second, &from_secrets, Transport::Plain),
        ] {
            eprintln!("Losing {title}");
            move_leader(kubectl, of_leader)?;
            let of_clients = if lost == of_operator { first } else { of_operator };
            sessions::open(kubectl, of_clients, groups, transport)?;
            lab_fault(&["cut", lost])?;
            let start = Instant::now();
            if lost != of_operator {
                ensure_removal(kubectl, lost, start)?;
            }
            sleep(NODE_GRACE.saturating_sub(start.elapsed()));
            let node_is_ready = ["wait", "node", lost, "--for=condition=Ready", "--timeout=0"];
            kubectl
                .run(&node_is_ready)
                .context("start the lab with ZAB_LAB_NODE_TIMERS=default")?;
            sleep(OUTAGE.saturating_sub(start.elapsed()));
            sessions::close(kubectl)?;
            heal(kubectl, lost)?;
        }
        Ok(())
    });
}

#[test]
fn lost_server_leaves_the_service_and_returns_even_without_an_operator() {
    with_ensemble("zone-service", |kubectl, [of_operator, lost, other]| {
        eprintln!("Cutting a zone off from the other zones, but not from the control plane");
        move_leader(kubectl, other)?;
        lab_fault(&["cut", lost, other])?;
        ensure_removal(kubectl, lost, Instant::now())?;
        lab_fault(&["cut", lost, of_operator])?;
        heal(kubectl, lost)?;

        eprintln!("Cutting only the operator's zone off from the leader");
        move_leader(kubectl, other)?;
        lab_fault(&["cut", of_operator, other])?;
        sleep(REMOVAL_MAX);
        ensure!(is_endpoint(kubectl, other)? && is_endpoint(kubectl, lost)?, "a server has left");
        heal(kubectl, of_operator)?;
        // The cut server never left the Service. Until it is back, the next cut ends the quorum.
        let leader = lab::pods(kubectl)?.into_iter().find(|it| it.node.as_deref() == Some(other));
        let leader = leader.and_then(|pod| pod.address).context("the leader has no address")?;
        wait_for(TIMEOUT, "the leader to have all servers again", || {
            Ok((lab::http_get(&leader, "/lost-servers")?.trim() == "none").then_some(()))
        })?;

        eprintln!("Removing the operator while a zone is lost");
        lab_fault(&["cut", lost])?;
        ensure_removal(kubectl, lost, Instant::now())?;
        let operator = Kubectl::new("zab-system");
        operator.run(&["delete", "deployment/zab-operator", "--cascade=foreground"])?;
        heal(kubectl, lost)
    });
}

/// Runs `test` with the three-zone example, and with the zones. The operator runs in the first.
fn with_ensemble(namespace: &str, test: impl FnOnce(&Kubectl, [&str; 3]) -> Result<()>) {
    lab::uninstall_operator().unwrap();
    lab::install_operator().unwrap();
    let nodes = ["get", "pods", "--output=jsonpath={.items[*].spec.nodeName}"];
    let of_operator = wait_for(TIMEOUT, "a single operator", || {
        let nodes = Kubectl::new("zab-system").run(&nodes)?;
        Ok(ZONES.iter().position(|zone| *zone == nodes))
    });
    let mut zones = ZONES;
    zones.swap(0, of_operator.unwrap());
    let result = in_namespace(namespace, |kubectl| {
        lab::deploy_three_zones(kubectl)?;
        test(kubectl, zones)
    });
    // Heal the fault even after a failure, so that the next test has all zones.
    lab_fault(&["heal"]).unwrap();
    result.unwrap();
}

/// Makes the voter in `zone` the leader, and waits until all voters are in sync with it.
fn move_leader(kubectl: &Kubectl, zone: &str) -> Result<()> {
    let name = zone.trim_start_matches("zone-");
    wait_for(TIMEOUT, &format!("a leader in {zone}"), || {
        let zab = kubectl.get(&["zab", "three-zones"])?;
        let (status, to) = (&zab["status"], format!("three-zones-{name}-0"));
        ensure!(is_done(&zab) && status["readyReplicas"] == 3, "{status}");
        if status["membership"]["leader"] == to {
            return Ok(Some(()));
        }
        let transfer = json!({ "to": to, "epoch": status["membership"]["epoch"] });
        lab::patch(kubectl, &json!({ "spec": { "leaderTransfer": transfer } })).map(|()| None)
    })
}

/// Whether the client Service routes to the voter in `zone`.
fn is_endpoint(kubectl: &Kubectl, zone: &str) -> Result<bool> {
    let selector = format!("--selector=kubernetes.io/service-name={SERVICE}");
    let slices = kubectl.get(&["endpointslices", &selector])?;
    let mut endpoints = slices["items"][0]["endpoints"].as_array().into_iter().flatten();
    Ok(endpoints.any(|it| it["nodeName"] == zone && it["conditions"]["ready"] == true))
}

/// Checks that only the voter in `zone`, which was lost at `start`, leaves the Service in time.
fn ensure_removal(kubectl: &Kubectl, zone: &str, start: Instant) -> Result<()> {
    poll_for(TIMEOUT, "the lost server to leave the Service", || {
        Ok((!is_endpoint(kubectl, zone)?).then_some(()))
    })?;
    let took = start.elapsed();
    eprintln!("  the server left the Service after {took:.1?}");
    ensure!(took <= REMOVAL_MAX, "the server left the Service after {took:.1?}");
    for other in ZONES.into_iter().filter(|other| *other != zone) {
        ensure!(is_endpoint(kubectl, other)?, "the server in {other} left the Service too");
    }
    Ok(())
}

/// Removes all faults, and waits until the voter in `zone` is back in the Service.
fn heal(kubectl: &Kubectl, zone: &str) -> Result<()> {
    lab_fault(&["heal"])?;
    let start = Instant::now();
    wait_for(TIMEOUT, "the server to return to the Service", || {
        Ok(is_endpoint(kubectl, zone)?.then_some(()))
    })?;
    eprintln!("  the server was in the Service {:.1?} after the repair", start.elapsed());
    lab_command(&["wait", "120"])
}
