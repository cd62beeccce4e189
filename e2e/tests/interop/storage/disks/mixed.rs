//! Ordinary events under an Apache ZooKeeper leader, in an ensemble that has an id.

use anyhow::{Result, ensure};
use e2e::local::clients::Clients;
use e2e::local::ensemble::Ensemble;
use e2e::local::links::Link;
use e2e::local::server::Kind::{Java, Zab};
use futures::future::try_join_all;
use testkit::process::TIMEOUT;
use testkit::wait::poll_for;

use super::fixture::{ALL, create, ensure_serves, files, list, run_epoch};

#[test]
fn restarts_and_lost_links_under_an_apache_leader_delete_nothing() -> Result<()> {
    let mut ensemble = Ensemble::with_links("mixed-restarts", &[Zab; 3])?;
    ensemble.set(&[1], "snapCount", "10");
    ensemble.set(&[1], "autopurge.snapRetainCount", "99");
    let paths = Vec::from_iter((0..12).map(|number| format!("/old-{number}")));
    run_epoch(&mut ensemble, &Vec::from_iter(paths.iter().map(String::as_str)))?;
    for id in [2, 3] {
        ensemble.set_kind(id, Java);
        ensemble.add_lines(id, "-Dzookeeper.snapshotSizeFactor=-1\n");
    }
    ensemble.serve(&[2, 3])?;
    let snapshots = |it: &Ensemble| files(it.directory_of(1), |name| name.starts_with("snapshot."));
    let (retained, from) = (snapshots(&ensemble), ensemble.log(1).len());
    ensure!(retained.len() > 3, "{retained:?}");
    ensemble.start(1)?;
    ensemble.wait_until_serving(&[1])?;
    for (round, event) in ["stop", "link", "kill", "link", "stop", "stop"].into_iter().enumerate() {
        match event {
            "stop" => ensemble.terminate(1)?,
            "kill" => ensemble.kill(1)?,
            _ => cut_off(&ensemble)?,
        }
        // The other rounds miss nothing.
        if (2..5).contains(&round) {
            create(&ensemble, 2, &format!("/new-{round}"))?;
        }
        ensemble.links().heal();
        if event != "link" {
            ensemble.start(1)?;
        }
        ensemble.wait_until_new_leader(&ALL)?;
        let log = &ensemble.log(1)[from..];
        ensure!(!log.contains("set aside") && !log.contains("leader's snapshot"), "{event}: {log}");
        ensure!(snapshots(&ensemble).is_superset(&retained), "{event}");
    }
    let tree = list(&ensemble, 2)?;
    ensure_serves(&mut ensemble, &tree)?;

    // Apache ZooKeeper keeps 500 transactions in memory, and here never reads its log.
    cut_off(&ensemble)?;
    let clients = Clients::new()?;
    let (client, _events) = clients.connect(&ensemble.address(2))?;
    clients.wait(try_join_all((0..600).map(|_| client.set_data("/old-0", b"", -1))))?;
    ensemble.links().heal();
    ensure_serves(&mut ensemble, &tree)?;
    let log = &ensemble.log(1)[from..];
    // Servers that were restored from the previous epoch could have sent the same snapshot.
    ensure!(log.contains("not known to contain") && !log.contains("set aside writes"), "{log}");
    Ok(())
}

fn cut_off(ensemble: &Ensemble) -> Result<()> {
    ensemble.links().set_between(&[1], Link::Refusing);
    poll_for(TIMEOUT, "the link to break", || Ok(ensemble.mode(1).is_none().then_some(())))
}
