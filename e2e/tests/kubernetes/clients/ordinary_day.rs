//! No client library loses a session in the events of an ordinary day. Behind the sidecar, none
//! notices the planned events.
//!
//! `EVENTS=restarts,burst` selects events.

use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use client::{Acl, CreateMode};
use e2e::commands::Kubectl;
use e2e::kubernetes::lab::{self, Pod, lab_fault};
use e2e::kubernetes::rolling::{is_done, restart_servers};
use e2e::local::clients::Clients;
use e2e::wait::wait_for;
use futures::future::try_join_all;
use serde_json::json;

use crate::ensemble::{
    SERVICE, TIMEOUT, ZONES, connect_string, move_leader, operator_zone, with_ensemble,
    with_operator,
};
use crate::libraries::Library;
use crate::sessions::{Activity, Group, Outcome, Sessions, now_ms};
use crate::table::Table;

const TIMEOUTS_S: [u64; 3] = [6, 10, 30];
/// The connect string of `docs/examples/sidecar.yaml`, without its chroot.
const SIDECAR: &str = "127.0.0.1:2181,127.0.0.1:2181";
/// The events that the sidecar hides.
const PLANNED: [&str; 3] = ["restarts", "drain", "scaling"];
const BURST_WRITERS: usize = 20;
const BURST_VALUE_BYTES: usize = 900_000;
const BURST_TIME: Duration = Duration::from_secs(15);
/// The time from the start of the servers in new pods until a quorum serves.
const QUORUM_MAX: Duration = Duration::from_secs(10);

struct Event {
    name: &'static str,
    run: fn(&Sessions<'_>, &mut Table) -> Result<()>,
    /// Selects the sessions that need not survive. `docs/clients.md` gives the reasons.
    may_expire: fn(&Outcome) -> bool,
}

const EVENTS: [Event; 8] = [
    Event { name: "restarts", run: restart_twice, may_expire: |_| false },
    Event { name: "drain", run: drain_and_start_clients, may_expire: |_| false },
    Event { name: "scaling", run: scale_to_five_and_back, may_expire: |_| false },
    Event { name: "burst", run: write_over_slow_links, may_expire: |_| false },
    Event { name: "no-operator", run: recreate_pods_in_turn, may_expire: |_| false },
    Event { name: "no-quorum", run: recreate_two_pods, may_expire: may_expire_without_quorum },
    Event { name: "all-pods", run: recreate_all_pods, may_expire: may_expire_without_quorum },
    Event { name: "lost-zone", run: lose_a_zone, may_expire: may_expire_with_a_zone },
];

#[test]
fn sessions_of_all_libraries_survive_ordinary_events() {
    let events = select(&EVENTS.map(|event| event.name));
    with_ensemble("ordinary-day", |kubectl, [zone, ..]| {
        let secret = connect_string(kubectl, "three-zones-connection")?;
        let mut groups = Group::all("secret", &secret, &TIMEOUTS_S);
        groups.extend(Group::all("service", &format!("{SERVICE}:2181"), &TIMEOUTS_S));
        groups.extend(Group::all("sidecar", SIDECAR, &TIMEOUTS_S));
        run(kubectl, zone, &groups, "three-zones-connection", &events)?;
        let last = connect_string(kubectl, "three-zones-connection")?;
        ensure!(last == secret, "the connect string changed from {secret} to {last}");
        Ok(())
    });
}

/// No client has TLS or a password.
#[test]
fn secured_ensemble_serves_all_libraries_through_the_sidecar() {
    let events = select(&PLANNED);
    with_operator("secured-day", |kubectl, [zone, ..]| {
        let spec = json!({ "tls": { "client": null }, "auth": { "required": true } });
        lab::apply_three_zones(kubectl, &spec)?;
        kubectl.apply(
            "apiVersion: zab.dev/v1\nkind: ZabUser\nmetadata: {name: orders}\n\
             spec: {cluster: three-zones}",
        )?;
        wait_for_voters(kubectl, 3)?;
        let ready = ["wait", "zabuser/orders", "--for=condition=Ready", "--timeout=200s"];
        kubectl.run_for(TIMEOUT, &ready)?;
        let groups = Group::all("sidecar", &format!("{SIDECAR}/apps/orders"), &TIMEOUTS_S);
        run(kubectl, zone, &groups, "orders-credentials", &events)
    });
}

/// Returns the events that the environment selects, or else those of `default`.
fn select(default: &[&str]) -> Vec<&'static Event> {
    let names = EVENTS.map(|event| event.name).join(",");
    let find = |name: &str| {
        let event = EVENTS.iter().find(|event| event.name == name);
        event.unwrap_or_else(|| panic!("EVENTS has {name:?}; expected some of {names}"))
    };
    std::env::var("EVENTS").unwrap_or_else(|_| default.join(",")).split(',').map(find).collect()
}

fn run(
    kubectl: &Kubectl,
    zone: &str,
    groups: &[Group],
    secret: &str,
    events: &[&Event],
) -> Result<()> {
    let sessions = Sessions {
        kubectl,
        name: "day",
        zone,
        libraries: &[Library::Java, Library::Curator, Library::Kazoo, Library::Go, Library::C],
        groups,
        count: 2,
        activity: Activity::Writing,
        sidecar: Some(secret),
    };
    let mut table = Table::default();
    table.add("start", &sessions.open()?, |_| false);
    for event in events {
        let start_ms = now_ms();
        (event.run)(&sessions, &mut table).context(event.name)?;
        let outcomes = sessions.outcomes(start_ms)?;
        table.add(event.name, &outcomes, event.may_expire);
        if PLANNED.contains(&event.name) {
            table.expect_unnoticed(event.name, &outcomes, "sidecar");
        }
        eprintln!("{} took {} s", event.name, (now_ms() - start_ms) / 1000);
    }
    table.finish()
}

fn restart_twice(sessions: &Sessions<'_>, _: &mut Table) -> Result<()> {
    (0..2).try_for_each(|_| restart_servers(sessions.kubectl, &now_ms().to_string(), &mut |_| {}))
}

/// Drains the leader's node. Its zone has no other node, so its pod is missing when more clients
/// start.
fn drain_and_start_clients(sessions: &Sessions<'_>, table: &mut Table) -> Result<()> {
    let kubectl = sessions.kubectl;
    let zone = other_zone(sessions)?;
    move_leader(kubectl, zone)?;
    kubectl.run_for(TIMEOUT, &["drain", zone, "--ignore-daemonsets", "--delete-emptydir-data"])?;
    let late = Sessions { name: "late", count: 1, ..*sessions };
    table.add("start without a pod", &late.open()?, |_| false);
    late.close()?;
    kubectl.run(&["uncordon", zone])?;
    wait_for_voters(kubectl, 3)
}

fn scale_to_five_and_back(sessions: &Sessions<'_>, _: &mut Table) -> Result<()> {
    [5, 3].into_iter().try_for_each(|voters| {
        sessions.kubectl.run(&["scale", "zab/three-zones", &format!("--replicas={voters}")])?;
        wait_for_voters(sessions.kubectl, voters)
    })
}

/// Only the followers' links are slow, so the writes arrive faster than the leader can send them.
fn write_over_slow_links(sessions: &Sessions<'_>, _: &mut Table) -> Result<()> {
    move_leader(sessions.kubectl, sessions.zone)?;
    let mut pods = lab::pods(sessions.kubectl)?.into_iter();
    let leader = pods.find(|pod| pod.node.as_deref() == Some(sessions.zone));
    let leader = leader.and_then(|pod| pod.address).context("the leader has no address")?;
    let clients = Clients::new()?;
    let writers = (0..BURST_WRITERS).map(|_| clients.connect(&format!("{leader}:2181")));
    let writers = writers.collect::<Result<Vec<_>>>()?;
    for zone in ZONES.into_iter().filter(|zone| *zone != sessions.zone) {
        lab_fault(&["rate", zone, "100mbit"])?;
    }
    let value = vec![b'x'; BURST_VALUE_BYTES];
    let end = Instant::now() + BURST_TIME;
    let writes = clients.wait(try_join_all(writers.iter().map(async |(writer, _)| {
        let mode = CreateMode::EphemeralSequential;
        let path = writer.create("/burst-", b"", &[Acl::OPEN], mode).await?;
        let mut writes = 0;
        while Instant::now() < end {
            writes = writer.set_data(&path, &value, -1).await?.version;
        }
        writer.close().await.map(|()| writes)
    })))?;
    eprintln!("  the burst had {} writes", writes.iter().sum::<i32>());
    lab_fault(&["heal"])
}

fn recreate_pods_in_turn(sessions: &Sessions<'_>, _: &mut Table) -> Result<()> {
    let pods = lab::pods(sessions.kubectl)?;
    without_operator(|| pods.chunks(1).try_for_each(|pod| recreate(sessions.kubectl, pod)))
}

fn recreate_two_pods(sessions: &Sessions<'_>, _: &mut Table) -> Result<()> {
    without_operator(|| recreate(sessions.kubectl, &lab::pods(sessions.kubectl)?[1..]))
}

fn recreate_all_pods(sessions: &Sessions<'_>, _: &mut Table) -> Result<()> {
    without_operator(|| recreate(sessions.kubectl, &lab::pods(sessions.kubectl)?))
}

/// The outage outlasts the short sessions. Java and Curator then end a session themselves, and
/// kazoo backs off for a random time that can exceed any of the timeouts.
fn may_expire_without_quorum(outcome: &Outcome) -> bool {
    outcome.group.timeout_s < 30 || ![Library::Go, Library::C].contains(&outcome.library)
}

/// With less than 10 s, a session of the client Service races the removal of the lost server. The
/// stage `zone_loss` tests 6 s with the connect string.
fn may_expire_with_a_zone(outcome: &Outcome) -> bool {
    outcome.group.timeout_s < 10
}

/// Cuts off the leader's zone until all clients write again.
fn lose_a_zone(sessions: &Sessions<'_>, table: &mut Table) -> Result<()> {
    let zone = other_zone(sessions)?;
    move_leader(sessions.kubectl, zone)?;
    // Earlier events may have moved all clients away from that zone.
    let new = Sessions { name: "new", count: 1, ..*sessions };
    new.open()?;
    let start_ms = now_ms();
    lab_fault(&["cut", zone])?;
    let of_new = new.outcomes(start_ms)?;
    ensure!(of_new.iter().any(|it| it.was_disconnected), "no client lost its server");
    table.add("lost-zone, new pods", &of_new, may_expire_with_a_zone);
    new.close()?;
    let mut outcomes = sessions.outcomes(start_ms)?;
    outcomes.retain(|it| it.is_stuck);
    ensure!(outcomes.is_empty(), "these clients never reconnected: {outcomes:?}");
    lab_fault(&["heal"])
}

/// Returns a zone that has neither the clients nor the operator.
fn other_zone(sessions: &Sessions<'_>) -> Result<&'static str> {
    let used = [sessions.zone, operator_zone()?];
    ZONES.into_iter().find(|zone| !used.contains(zone)).context("all zones are in use")
}

fn without_operator(action: impl FnOnce() -> Result<()>) -> Result<()> {
    let operator = Kubectl::new("zab-system");
    operator.run(&["scale", "deployment/zab-operator", "--replicas=0"])?;
    wait_for(TIMEOUT, "the operator to stop", || {
        Ok(operator.run(&["get", "pods", "--output=name"])?.is_empty().then_some(()))
    })?;
    action()?;
    operator.run(&["scale", "deployment/zab-operator", "--replicas=1"])?;
    operator.run_for(TIMEOUT, &["rollout", "status", "deployment/zab-operator"]).map(drop)
}

/// Deletes `pods` at once, and waits until their successors are ready.
fn recreate(kubectl: &Kubectl, pods: &[Pod]) -> Result<()> {
    let names = pods.iter().map(|pod| pod.name.as_str());
    let deletion = Instant::now();
    lab::delete_pods(kubectl, TIMEOUT, &Vec::from_iter(names))?;
    eprintln!("  the pods stopped in {:.1?}", deletion.elapsed());
    let answer = |count, path| {
        let addresses = lab::pods(kubectl)?.into_iter().filter_map(|pod| pod.address);
        Ok((addresses.filter(|it| lab::http_get(it, path).is_ok()).count() >= count).then_some(()))
    };
    wait_for(TIMEOUT, "the servers to start", || answer(3, "/livez"))?;
    eprintln!("  the servers had started after {:.1?}", deletion.elapsed());
    let start = Instant::now();
    wait_for(QUORUM_MAX, "a quorum", || answer(2, "/readyz"))?;
    eprintln!("  a quorum served {:.1?} after the servers had started", start.elapsed());
    wait_for_pods(kubectl, 3)
}

fn wait_for_pods(kubectl: &Kubectl, count: usize) -> Result<()> {
    wait_for(TIMEOUT, &format!("{count} ready pods"), || {
        let pods = lab::pods(kubectl)?;
        ensure!(pods.len() == count && pods.iter().all(|pod| pod.is_ready), "{pods:?}");
        Ok(Some(()))
    })
}

fn wait_for_voters(kubectl: &Kubectl, count: usize) -> Result<()> {
    wait_for_pods(kubectl, count)?;
    wait_for(TIMEOUT, &format!("{count} voters"), || {
        let zab = kubectl.get(&["zab", "three-zones"])?;
        ensure!(is_done(&zab) && zab["status"]["readyReplicas"] == count, "{}", zab["status"]);
        Ok(Some(()))
    })
}
