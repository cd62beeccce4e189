//! Observers that only their own `zoo.cfg` lists follow every leader, serve writes, and never
//! count toward a quorum.

use std::fmt::Write as _;

use anyhow::{Context as _, Result, ensure};
use client::{Acl, CreateMode, Watch};
use e2e::local::clients::Clients;
use e2e::local::ensemble::{COMMON_CONFIG, Ensemble};
use e2e::local::server::Kind::{self, Java, Zab};
use e2e::local::server::{Program, Server, Setup, TIMEOUT};
use e2e::scratch::free_port;
use e2e::wait::poll_for;

const VOTERS: [u8; 3] = [1, 2, 3];
const RECONFIG_ENABLED: &str = "reconfigEnabled=true\n";

/// The voters dial an observer with a lower id, and accept one with a higher id.
const OBSERVER_IDS: [u8; 2] = [0, 9];

#[test]
fn unlisted_observers_join_fixed_members() {
    run(Zab, [Java, Zab], "").unwrap();
}

#[test]
fn unlisted_observers_join_reconfigurable_members() {
    run(Zab, [Zab, Java], RECONFIG_ENABLED).unwrap();
}

#[test]
#[ignore = "starts eight JVMs; run with make test-long"]
fn unlisted_observers_join_apache_zookeeper_voters_in_the_same_way() {
    run(Java, [Zab, Java], "").unwrap();
    run(Java, [Java, Zab], RECONFIG_ENABLED).unwrap();
}

#[test]
#[ignore = "starts two JVMs; run with make test-long"]
fn unlisted_observers_join_with_their_ids_exchanged() {
    run(Zab, [Zab, Java], "").unwrap();
    run(Zab, [Java, Zab], RECONFIG_ENABLED).unwrap();
}

fn run(voters: Kind, observers: [Kind; 2], lines: &str) -> Result<()> {
    let clients = Clients::new()?;
    let mut ensemble = Ensemble::with_lines("unlisted", &[voters; 3], lines)?;
    let first_leader = ensemble.serve(&VOTERS)?;
    let start = |(id, kind)| start_observer(&ensemble, id, kind, lines);
    let observers = OBSERVER_IDS.into_iter().zip(observers).map(start);
    let mut observers = observers.collect::<Result<Vec<_>>>()?;
    // With reconfiguration, an observer adopts the voters' list and becomes a non-voting follower.
    let mode = if lines == RECONFIG_ENABLED { "follower" } else { "observer" };
    write_through_each(&clients, &mut observers, mode).context("under the first leader")?;

    ensemble.kill(first_leader)?;
    let mut left = VOTERS.to_vec();
    left.retain(|id| *id != first_leader);
    let leader = ensemble.wait_until_new_leader(&left)?;
    write_through_each(&clients, &mut observers, mode).context("under the second leader")?;

    // The leader and both observers would be three of five servers.
    left.iter().filter(|id| **id != leader).try_for_each(|id| ensemble.kill(*id))?;
    poll_for(TIMEOUT, "the last voter to stop leading", || {
        Ok(ensemble.mode(leader).is_none().then_some(()))
    })
}

fn start_observer(ensemble: &Ensemble, id: u8, kind: Kind, lines: &str) -> Result<Server> {
    let mut zoo_cfg = format!("{COMMON_CONFIG}{lines}{}", ensemble.member_list(id));
    writeln!(zoo_cfg, "server.{id}=127.0.0.1:{}:{}:observer", free_port(), free_port())?;
    let setup = Setup {
        directory: &ensemble.directory().join(id.to_string()),
        client_port: free_port(),
        server_id: Some(id),
        zoo_cfg: &zoo_cfg,
        prefix: &[],
    };
    Server::start(&Program::of(kind)?, &setup)
}

/// Creates a znode through each observer, and reads it through the other one.
fn write_through_each(clients: &Clients, observers: &mut [Server], mode: &str) -> Result<()> {
    let mut sessions = Vec::new();
    for observer in observers {
        observer.wait_until_serving()?;
        // A new session is a write, so the observer has a working leader once it is established.
        sessions.push(clients.connect(&observer.client_address().to_string())?.0);
        ensure!(observer.mode().as_deref() == Some(mode), "the mode is {:?}", observer.mode());
    }
    for (writer, reader) in sessions.iter().zip(sessions.iter().rev()) {
        let sequential = CreateMode::PersistentSequential;
        let path = clients.wait(writer.create("/n-", b"", &[Acl::OPEN], sequential))?;
        clients.catch_up(reader)?;
        ensure!(clients.wait(reader.exists(&path, Watch::No))?.is_some(), "{path} is missing");
    }
    sessions.into_iter().try_for_each(|session| clients.wait(session.close()))
}
