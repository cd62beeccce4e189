//! Leases cost a client nothing while the links are full or the leader pauses.
//!
//! Servers and clients have the timers that users have, so these tests need an idle machine.

use std::thread::{self, sleep};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use e2e::kubernetes::lab::series;
use e2e::local::ensemble::Ensemble;
use e2e::local::links::Link;
use e2e::local::server::Kind::Zab;
use e2e::local::server::TIMEOUT;
use jute::OpCode;
use jute::request::{ReadRequest, SetDataRequest};
use testkit::raw_client::RawClient;

const OBSERVER: u8 = 4;
const SERVERS: [u8; 4] = [1, 2, 3, OBSERVER];

/// Starts three voters and an observer. Returns the leader too.
fn serve(name: &str, lines: &str) -> Result<(Ensemble, u8)> {
    let mut ensemble = Ensemble::with_links(name, &[Zab; 4])?;
    ensemble.set(&SERVERS, "tickTime", "2000");
    ensemble.set(&SERVERS, "syncLimit", "5");
    for id in SERVERS {
        let members = ensemble.member_list(id);
        ensemble.add_lines(id, &format!("{}:observer\n{lines}", members.lines().last().unwrap()));
    }
    ensemble.serve(&SERVERS)?;
    let leader = ensemble.wait_until_healthy(&SERVERS, TIMEOUT)?;
    ensure!(ensemble.mode(OBSERVER).as_deref() == Some("observer"));
    Ok((ensemble, leader))
}

/// Runs `event` while a 4 s and a 6 s session read on each server. Fails if a connection is closed.
fn read_during(ensemble: &Ensemble, event: impl FnOnce() -> Result<()> + Send) -> Result<()> {
    let mut readers = Vec::new();
    for (id, timeout_ms) in SERVERS.into_iter().flat_map(|id| [(id, 4_000), (id, 6_000)]) {
        readers.push((id, RawClient::connect(ensemble.running(id)?.client_address(), timeout_ms)?));
    }
    thread::scope(|scope| {
        let event = scope.spawn(event);
        let mut longest = Duration::ZERO;
        while !event.is_finished() {
            let start = Instant::now();
            let read = ReadRequest { path: "/".into(), watch: false };
            let xids =
                Vec::from_iter(readers.iter_mut().map(|(_, it)| it.send(OpCode::Exists, &read)));
            for ((id, reader), xid) in readers.iter_mut().zip(xids) {
                reader.receive(xid?).with_context(|| format!("a read on server {id} failed"))?;
            }
            longest = longest.max(start.elapsed());
            sleep(Duration::from_millis(20));
        }
        println!("the longest read took {longest:?}");
        event.join().unwrap()
    })
}

/// Starts a writer on each of `servers`, which sends `count` values of 900 kB, `interval` apart.
/// Returns when all servers have them.
fn write(ensemble: &Ensemble, servers: &[u8], count: u32, interval: Duration) -> Result<()> {
    let value = vec![7; 900_000];
    let request = SetDataRequest { path: "/".into(), data: Some(&value), version: -1 };
    let write = |id| {
        let mut writer = RawClient::connect(ensemble.running(id)?.client_address(), 40_000)?;
        let start = Instant::now();
        for done in 1..=count {
            writer.call(OpCode::SetData, &request)?.expect_ok(|| "setData".into())?;
            sleep((interval * done).saturating_sub(start.elapsed()));
        }
        anyhow::Ok(())
    };
    thread::scope(|scope| {
        let writers = Vec::from_iter(servers.iter().map(|id| scope.spawn(|| write(*id))));
        writers.into_iter().try_for_each(|writer| writer.join().unwrap())
    })?;
    ensemble.wait_until_in_sync(&SERVERS)
}

fn expirations(ensemble: &Ensemble) -> [Option<f64>; 4] {
    SERVERS.map(|id| {
        let (_, metrics) = ensemble.running(id).unwrap().http_get("/metrics").unwrap();
        series(&metrics, "zab_lease_expirations_total")
    })
}

#[test]
fn lease_lasts_while_20_writers_fill_all_links() -> Result<()> {
    let (ensemble, _) = serve("leases-all-links", "")?;
    SERVERS.iter().for_each(|id| ensemble.links().set_between(&[*id], Link::Limited(100)));
    read_during(&ensemble, || write(&ensemble, &SERVERS.repeat(5), 5, Duration::ZERO))?;
    assert_eq!(expirations(&ensemble), [Some(0.0); 4]);
    Ok(())
}

#[test]
fn lease_lasts_while_a_follower_and_an_observer_are_seconds_behind() -> Result<()> {
    let (ensemble, leader) = serve("leases-behind", "")?;
    ensemble.links().set_between(&[leader % 3 + 1, OBSERVER], Link::Limited(50));
    read_during(&ensemble, || write(&ensemble, &[leader], 89, Duration::from_millis(90)))?;
    assert_eq!(expirations(&ensemble), [Some(0.0); 4]);
    Ok(())
}

#[test]
fn pause_within_the_failure_timeout_is_reported_and_closes_no_connection() -> Result<()> {
    let (ensemble, leader) = serve("leases-pause", "zab.failureTimeoutMs=5000\n")?;
    read_during(&ensemble, || {
        ensemble.running(leader)?.pause()?;
        sleep(Duration::from_millis(3_500));
        ensemble.running(leader)?.resume()?;
        sleep(Duration::from_secs(3));
        Ok(())
    })?;
    assert_eq!(expirations(&ensemble), [Some(1.0); 4]);
    ensemble.wait_for_line(OBSERVER, 0, &["the lease has expired"])?;
    ensemble.wait_for_line(OBSERVER, 0, &["the lease is renewed"])
}
