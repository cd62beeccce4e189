//! A leader that stops without closing its connections is replaced after `zab.failureTimeoutMs` if
//! all voters are zab-servers, and after `syncLimit` otherwise.

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use client::{Acl, CreateMode, Watch};
use e2e::kubernetes::lab::series;
use e2e::local::clients::Clients;
use e2e::local::ensemble::Ensemble;
use e2e::local::server::Kind::{self, Java, Zab};
use e2e::local::server::TIMEOUT;
use e2e::wait::poll_for;

const MEMBERS: [u8; 3] = [1, 2, 3];

/// A `syncLimit` of an hour, which outlasts every wait of a test.
const LONG_SYNC_LIMIT: &str = "tickTime=2000\ninitLimit=30\nsyncLimit=1800\npreAllocSize=1024\n";

/// Six times the default of `zab.failureTimeoutMs`.
const LONG_PAUSE: Duration = Duration::from_secs(3);

#[test]
fn stopped_leader_is_replaced_before_sync_limit() {
    let mut ensemble = Ensemble::configured("failover", &[Zab; 3], LONG_SYNC_LIMIT).unwrap();
    let leader = start(&mut ensemble).unwrap();
    let others = replace_stopped_leader(&ensemble, leader).unwrap();

    let abandoned = |id: &u8| {
        let (_, metrics) = ensemble.running(*id).unwrap().http_get("/metrics").unwrap();
        series(&metrics, r#"zab_failovers_total{cause="leader_silent"}"#).unwrap()
    };
    let id = others.iter().find(|id| abandoned(id) > 0.0).expect("no server counts the failover");
    ensemble.wait_for_line(*id, 0, &["WARN", "left the leader"]).unwrap();
}

#[test]
fn stopped_leader_with_a_java_follower_is_replaced_after_sync_limit() {
    let mut ensemble = Ensemble::new("failover-mixed", &[Java, Zab, Zab]).unwrap();
    let leader = start(&mut ensemble).unwrap();
    replace_stopped_leader(&ensemble, leader).unwrap();
}

#[test]
fn java_leader_keeps_its_followers_until_sync_limit() {
    check_that_pause_causes_no_election("failover-java", [Zab, Zab, Java], "");
}

#[test]
fn leader_keeps_its_followers_until_sync_limit_with_the_timeout_off() {
    check_that_pause_causes_no_election("failover-off", [Zab; 3], "zab.failureTimeoutMs=0\n");
}

fn check_that_pause_causes_no_election(name: &str, kinds: [Kind; 3], lines: &str) {
    let zoo_cfg = format!("{LONG_SYNC_LIMIT}{lines}");
    let mut ensemble = Ensemble::configured(name, &kinds, &zoo_cfg).unwrap();
    assert_eq!(start(&mut ensemble).unwrap(), 3);
    let clients = Clients::new().unwrap();
    let before = write(&clients, &ensemble, 1, "/before").unwrap();
    ensemble.running(3).unwrap().pause().unwrap();
    std::thread::sleep(LONG_PAUSE);
    ensemble.running(3).unwrap().resume().unwrap();
    assert_eq!(write(&clients, &ensemble, 2, "/after").unwrap(), before, "the epoch changed");
}

/// Starts the members in an order that makes member 3 the first leader. Returns the leader.
fn start(ensemble: &mut Ensemble) -> Result<u8> {
    ensemble.start(1)?;
    ensemble.start(3)?;
    ensemble.wait_until_healthy(&[1, 3], TIMEOUT)?;
    ensemble.start(2)?;
    ensemble.wait_until_healthy(&MEMBERS, TIMEOUT)
}

/// Stops the leader, and checks that the others commit without it and that it then follows them.
/// Returns the other members.
fn replace_stopped_leader(ensemble: &Ensemble, leader: u8) -> Result<Vec<u8>> {
    let others: Vec<u8> = ensemble.ids().filter(|id| *id != leader).collect();
    let clients = Clients::new()?;
    let before = write(&clients, ensemble, others[0], "/before")?;
    ensemble.running(leader)?.pause()?;
    ensemble.wait_until_healthy(&others, TIMEOUT)?;
    let after = write(&clients, ensemble, others[1], "/after")?;
    ensure!(after > before, "a write committed in epoch {after} without its leader");

    ensemble.running(leader)?.resume()?;
    poll_for(TIMEOUT, "the old leader to follow", || {
        Ok((ensemble.mode(leader).as_deref() == Some("follower")).then_some(()))
    })?;
    ensemble.ensure_same_tree(&clients, &MEMBERS)?;
    Ok(others)
}

/// Creates a znode through one member. Returns the epoch of the leader that committed it.
fn write(clients: &Clients, ensemble: &Ensemble, id: u8, path: &str) -> Result<i64> {
    let (client, _events) = clients.connect(&ensemble.address(id))?;
    clients.wait(client.create(path, b"", &[Acl::OPEN], CreateMode::Persistent))?;
    let stat = clients.wait(client.exists(path, Watch::No))?.context("the znode is missing")?;
    clients.wait(client.close())?;
    Ok(stat.czxid >> 32)
}
