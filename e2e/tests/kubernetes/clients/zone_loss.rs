//! Sessions survive the loss of a zone, and a lost server leaves its Service.

use std::thread::sleep;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use e2e::commands::Kubectl;
use e2e::kubernetes::lab::{self, lab_command, lab_fault};
use e2e::wait::{poll_for, wait_for};

use crate::ensemble::{SERVICE, TIMEOUT, ZONES, connect_string, move_leader, with_ensemble};
use crate::libraries::Library;
use crate::sessions::{Activity, Group, Sessions, now_ms};
use crate::table::Table;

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

#[test]
fn sessions_survive_the_loss_of_each_zone() {
    with_ensemble("zone-sessions", |kubectl, [of_operator, first, second]| {
        kubectl.apply(POOL)?;
        let ready = ["wait", "zabop/reads", "--for=condition=Ready", "--timeout=200s"];
        kubectl.run_for(TIMEOUT, &ready)?;
        let voters = connect_string(kubectl, "three-zones-connection")?;
        let pool = connect_string(kubectl, "reads-observer-connection")?;
        let mut from_secrets = Group::all("secret", &voters, &[6, 10, 30]);
        from_secrets.extend(Group::all("pool-secret", &pool, &[6]));
        let mut all = from_secrets.clone();
        all.extend(Group::all("service", &format!("{SERVICE}:2181"), &[10, 30]));
        all.extend(Group::all("pool-service", "reads:2181", &[10]));

        let mut table = Table::default();
        for (title, lost, of_leader, groups, java) in [
            ("a follower's zone", first, second, &all, Library::Java),
            ("the leader's zone", second, second, &all, Library::JavaTls),
            ("the operator's zone", of_operator, second, &from_secrets, Library::Java),
        ] {
            eprintln!("Losing {title}");
            move_leader(kubectl, of_leader)?;
            let sessions = Sessions {
                kubectl,
                name: "idle",
                zone: if lost == of_operator { first } else { of_operator },
                libraries: &[java, Library::Kazoo],
                groups,
                // A third of them lose their server.
                count: 12,
                activity: Activity::Idle,
                sidecar: None,
            };
            ensure!(sessions.open()?.iter().all(|it| !it.is_stuck), "a session did not open");
            let start_ms = now_ms();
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
            let outcomes = sessions.outcomes(start_ms)?;
            table.add(title, &outcomes, |_| false);
            for library in sessions.libraries {
                let mut own = outcomes.iter().filter(|it| it.library == *library);
                ensure!(own.any(|it| it.was_disconnected), "{library:?} was never disconnected");
            }
            sessions.close()?;
            heal(kubectl, lost)?;
        }
        table.finish()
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
