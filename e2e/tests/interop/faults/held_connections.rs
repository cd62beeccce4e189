//! A client of a remaining zab-server keeps its connection through an election. Each of its writes
//! takes effect once, and it misses no watch event.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use anyhow::{Result, ensure};
use client::{Acl, AddWatchMode, Client, CreateMode, Event, EventType, Watch};
use e2e::kubernetes::lab::series;
use e2e::local::clients::Clients;
use e2e::local::ensemble::Ensemble;
use e2e::local::server::Kind::{self, Java, Zab};
use e2e::local::server::TIMEOUT;
use e2e::wait::poll_for;

const MEMBERS: [u8; 3] = [1, 2, 3];

/// The id of a fourth server, if a test has one.
const OBSERVER: u8 = 4;

/// The hold outlasts an election with Apache ZooKeeper on a busy machine.
const ZOO_CONFIG: &str = "tickTime=2000\ninitLimit=30\nsyncLimit=30\npreAllocSize=1024\n\
                          minSessionTimeout=120000\nmaxSessionTimeout=120000\n\
                          zab.holdConnectionsMs=30000\n";

#[test]
fn clients_do_not_notice_that_the_leader_shuts_down() {
    check("held-stop", &[Zab; 3], &[1, 2], |it| it.terminate(3)).unwrap();
}

#[test]
fn clients_do_not_notice_that_the_leader_is_killed() {
    check("held-kill", &[Zab; 3], &[1, 2], |it| it.kill(3)).unwrap();
}

#[test]
fn clients_of_an_observer_do_not_notice_that_the_leader_is_killed() {
    check("held-observer", &[Zab; 4], &[OBSERVER], |it| {
        ensure!(it.mode(OBSERVER).as_deref() == Some("observer"));
        it.kill(3)
    })
    .unwrap();
}

#[test]
fn clients_of_a_paused_leader_keep_their_connections_too() {
    check("held-pause", &[Zab; 3], &MEMBERS, |it| {
        it.running(3)?.pause()?;
        it.wait_until_healthy(&[1, 2], TIMEOUT)?;
        it.running(3)?.resume()
    })
    .unwrap();
}

#[test]
fn clients_do_not_notice_that_a_java_leader_is_killed() {
    check("held-old-java", &[Zab, Zab, Java], &[1, 2], |it| it.kill(3)).unwrap();
}

#[test]
fn clients_do_not_notice_that_a_java_server_takes_over() {
    check("held-new-java", &[Zab, Java, Zab], &[1], |it| it.kill(3)).unwrap();
}

/// Replaces member 3 as the leader with `fault`, while a client writes through each of `writing`.
fn check(
    name: &str,
    kinds: &[Kind],
    writing: &[u8],
    fault: impl FnOnce(&mut Ensemble) -> Result<()>,
) -> Result<()> {
    let mut ensemble = Ensemble::configured(name, kinds, ZOO_CONFIG)?;
    let all = Vec::from_iter(ensemble.ids());
    if all.contains(&OBSERVER) {
        let line = ensemble.member_line(OBSERVER, "observer") + "\n";
        all.iter().for_each(|id| ensemble.add_lines(*id, &line));
    }
    ensemble.serve(&[1, 3])?;
    all.iter().filter(|id| ![1, 3].contains(*id)).try_for_each(|id| ensemble.start(*id))?;
    ensure!(ensemble.wait_until_healthy(&all, TIMEOUT)? == 3, "member 3 does not lead");
    let (clients, stop) = (Clients::new()?, Arc::new(AtomicBool::new(false)));
    let mut writers = Vec::new();
    for id in writing {
        let ((client, events), path) = (clients.connect(&ensemble.address(*id))?, format!("/{id}"));
        clients.wait(client.create(&path, b"", &[Acl::OPEN], CreateMode::Ephemeral))?;
        clients.wait(client.add_watch(&path, AddWatchMode::Persistent))?;
        let counted = clients.start(count(client.clone(), path.clone(), stop.clone()));
        writers.push((id, client, events, path, counted));
    }

    fault(&mut ensemble)?;
    ensemble.wait_until_healthy(&[1, 2], TIMEOUT)?;
    stop.store(true, Ordering::Relaxed);

    for (id, client, mut events, path, counted) in writers {
        let acknowledged = clients.wait(async { counted.await.expect("the writer panicked") })?;
        let (_, stat) = clients.wait(client.get_data(&path, Watch::No))?;
        ensure!(stat.version == acknowledged, "{acknowledged} writes gave {stat:?}");
        let mut changes = 0;
        while let Ok(event) = events.try_recv() {
            ensure!(event != Event::Disconnected, "member {id} closed its connection");
            changes +=
                i32::from(matches!(event, Event::Watch { event: EventType::NodeDataChanged, .. }));
        }
        ensure!(changes == acknowledged, "{acknowledged} writes caused {changes} events");
        poll_for(TIMEOUT, "the resumed connection to be counted", || {
            let (_, metrics) = ensemble.running(*id)?.http_get("/metrics")?;
            Ok((series(&metrics, "zab_held_connections_resumed_total") >= Some(1.0)).then_some(()))
        })?;
    }
    Ok(())
}

/// Writes `path` until `stop` is set, and once more after that. Returns the number of writes.
async fn count(client: Client, path: String, stop: Arc<AtomicBool>) -> client::Result<i32> {
    let mut acknowledged = 0;
    loop {
        let is_last = stop.load(Ordering::Relaxed);
        client.set_data(&path, b"", -1).await?;
        acknowledged += 1;
        if is_last {
            return Ok(acknowledged);
        }
    }
}
