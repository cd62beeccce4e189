//! Records what clients see while servers are killed, frozen and partitioned, and checks with
//! Porcupine that their writes, and their reads after a `sync`, are linearizable.

use std::path::Path;
use std::thread::sleep;
use std::time::Duration;

use anyhow::{Result, ensure};
use e2e::local::clients::Clients;
use e2e::local::ensemble::Ensemble;
use e2e::local::history::History;
use e2e::local::links::Link;
use e2e::local::proxy::LocalProxy;
use e2e::local::server::Kind::{Java, Zab};
use e2e::local::server::{Program, Server, TIMEOUT};

const MEMBERS: [u8; 3] = [1, 2, 3];
const CLIENTS_PER_SERVER: usize = 2;

/// Each of three faults hits the leader twice and a follower once, for each of these durations.
/// They are shorter and longer than the failure timeout and the hold.
const OUTAGES_MS: [u64; 3] = [200, 1_500, 4_500];

/// The delay of each direction. A read on another server is much quicker, so it shows whether a
/// write was acknowledged too early.
const ZONE_DELAY: Duration = Duration::from_millis(10);

#[test]
#[ignore = "takes minutes; run by `make test-long`"]
fn history_under_kills_freezes_and_partitions_is_linearizable() {
    let mut ensemble = Ensemble::with_links("linearizable", &[Zab; 3]).unwrap();
    ensemble.serve(&MEMBERS).unwrap();
    let servers = MEMBERS.map(|id| ensemble.address(id));
    let history = record(&servers, || {
        for (outage_ms, round) in
            OUTAGES_MS.into_iter().flat_map(|ms| (0..9).map(move |it| (ms, it)))
        {
            let leader = ensemble.wait_until_healthy(&MEMBERS, TIMEOUT)?;
            let id = if round < 6 { leader } else { leader % 3 + 1 };
            disturb(&mut ensemble, id, round % 3, Duration::from_millis(outage_ms))?;
            sleep(Duration::from_millis(500));
        }
        ensemble.wait_until_healthy(&MEMBERS, TIMEOUT).map(drop)
    });
    assert_eq!(verdict(&history.unwrap(), ensemble.directory()).unwrap(), "Ok");
}

#[test]
#[ignore = "takes a minute; run by `make test-long`"]
fn history_through_the_proxy_under_restarts_and_faults_is_linearizable() {
    let mut ensemble = Ensemble::with_links("linearizable-proxy", &[Zab; 3]).unwrap();
    ensemble.serve(&MEMBERS).unwrap();
    let proxy = LocalProxy::start(&ensemble.addresses(&MEMBERS)).unwrap();
    let history = record(&MEMBERS.map(|_| proxy.address.clone()), || {
        for fault in 0..3 {
            for id in MEMBERS {
                ensemble.terminate(id)?;
                ensemble.start(id)?;
                ensemble.wait_until_healthy(&MEMBERS, TIMEOUT)?;
            }
            let leader = ensemble.leader()?;
            disturb(&mut ensemble, leader, fault, Duration::from_millis(OUTAGES_MS[1]))?;
            ensemble.wait_until_healthy(&MEMBERS, TIMEOUT)?;
        }
        Ok(())
    });
    assert_eq!(verdict(&history.unwrap(), ensemble.directory()).unwrap(), "Ok");
    assert!(proxy.stats().moves >= 18, "{:?}", proxy.stats());
}

#[test]
#[ignore = "takes a minute; run by `make test-long`"]
fn history_across_zones_is_linearizable() {
    check_across_zones(3, &Program::of(Zab).unwrap()).unwrap();
    check_across_zones(5, &Program::of(Zab).unwrap()).unwrap();
}

#[test]
#[ignore = "takes a minute; run by `make test-long`"]
fn history_across_zones_with_the_previous_release_is_linearizable() {
    check_across_zones(3, &Program::previous_release().unwrap()).unwrap();
}

#[test]
#[ignore = "takes a minute; run by `make test-long`"]
fn history_across_zones_with_apache_zookeeper_is_linearizable() {
    check_across_zones(3, &Program::of(Java).unwrap()).unwrap();
}

/// These servers acknowledge writes that they do not replicate.
#[test]
#[ignore = "needs Go; run by `make test-long`"]
fn history_of_servers_that_do_not_replicate_is_rejected() {
    let servers = [(); 2].map(|()| Server::temporary("not-linearizable", Zab, "").unwrap());
    let history = record(&servers.each_ref().map(|it| it.client_address().to_string()), || {
        sleep(Duration::from_secs(1));
        Ok(())
    });
    assert_eq!(verdict(&history.unwrap(), servers[0].directory()).unwrap(), "Illegal");
}

/// Checks a history of `voters` in three zones. Server 1 runs `first`.
fn check_across_zones(voters: u8, first: &Program) -> Result<()> {
    let members = Vec::from_iter(1..=voters);
    let mut ensemble = Ensemble::with_links("linearizable-zones", &vec![Zab; members.len()])?;
    ensemble.set_kind(1, if matches!(first, Program::Java(_)) { Java } else { Zab });
    ensemble.links().delay_between_zones(ZONE_DELAY);
    ensemble.start_program(1, first)?;
    ensemble.serve(&members[1..])?;
    ensemble.wait_until_healthy(&members, TIMEOUT)?;
    let servers = Vec::from_iter(members.iter().map(|id| ensemble.address(*id)));
    let history = record(&servers, || {
        for round in 0..12 {
            let leader = ensemble.wait_until_healthy(&members, TIMEOUT)?;
            sleep(Duration::from_secs(1));
            let id = if round % 2 == 0 { leader } else { leader % voters + 1 };
            // An Apache ZooKeeper leader that is frozen or cut off answers `sync` from old data.
            let fault = if id == leader && ensemble.kind(id) == Java { 0 } else { round / 2 % 3 };
            interrupt(&mut ensemble, id, fault)?;
            sleep(Duration::from_millis(OUTAGES_MS[usize::from(round / 6)]));
            ensemble.links().delay_between_zones(ZONE_DELAY);
            match (fault, id) {
                (0, 1) => ensemble.start_program(id, first)?,
                (0, _) => ensemble.start(id)?,
                _ => ensemble.running(id)?.resume()?,
            }
        }
        ensemble.wait_until_healthy(&members, TIMEOUT).map(drop)
    });
    let verdict = verdict(&history?, ensemble.directory())?;
    ensure!(verdict == "Ok", "the verdict is {verdict}");
    Ok(())
}

fn interrupt(ensemble: &mut Ensemble, id: u8, fault: u8) -> Result<()> {
    match fault {
        0 => ensemble.kill(id)?,
        1 => ensemble.running(id)?.pause()?,
        _ => ensemble.links().set_between(&[id], Link::Silent),
    }
    Ok(())
}

fn disturb(ensemble: &mut Ensemble, id: u8, fault: u8, outage: Duration) -> Result<()> {
    interrupt(ensemble, id, fault)?;
    sleep(outage);
    ensemble.links().heal();
    if fault == 0 { ensemble.start(id) } else { ensemble.running(id)?.resume() }
}

/// Returns the operations of clients of each of `servers` while `faults` runs.
fn record(servers: &[String], faults: impl FnOnce() -> Result<()>) -> Result<History> {
    let clients = Clients::new()?;
    let servers = servers.iter().cycle().take(servers.len() * CLIENTS_PER_SERVER);
    let sessions: Vec<_> = servers.map(|it| Ok(clients.connect(it)?.0)).collect::<Result<_>>()?;
    let history = History::record((&clients, &sessions), "", Duration::from_millis(5), faults)?;
    ensure!(history.expired == 0, "{} sessions expired", history.expired);
    Ok(history)
}

fn verdict(history: &History, directory: &Path) -> Result<String> {
    let ((operations, unknown), verdict) = (history.counts(), history.verdict(directory)?);
    println!("{operations} operations, {unknown} without a response: {verdict}");
    Ok(verdict)
}
