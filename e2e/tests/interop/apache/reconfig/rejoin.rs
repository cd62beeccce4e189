//! A server rejoins an ensemble that was reconfigured without it.

use anyhow::{Result, ensure};
use client::{Event, Watch};
use e2e::local::server::Kind::Zab;
use e2e::local::server::TIMEOUT;
use e2e::wait::poll_for;

use super::fixture::{Fixture, OBSERVER, THREE, VOTER, joining};

#[test]
fn voter_that_missed_the_growth_to_five_elects_with_the_two_new_voters() {
    Fixture::run(&[Zab; 5], |fixture| {
        fixture.bootstrap(THREE)?;
        fixture.servers.wait_for_ensemble_id(THREE)?;
        fixture.servers.kill(3)?;
        fixture.servers.wait_until_new_leader(&[1, 2])?;
        for id in [4, 5] {
            fixture.start_joiner(id, &[1, 2])?;
        }
        let lines = [4, 5].map(|id| fixture.servers.member_line(id, VOTER)).join(",");
        fixture.change(&fixture.admin(1)?, joining(&lines))?;
        fixture.wait_for_members(&[4, 5], &fixture.voters(&[1, 2, 3, 4, 5]))?;
        fixture.servers.wait_for_ensemble_id(&[4, 5])?;

        fixture.servers.kill(1)?;
        fixture.servers.kill(2)?;
        fixture.servers.restart(3)?;
        fixture.servers.wait_until_new_leader(&[3, 4, 5])?;
        fixture.write(&fixture.anonymous(3)?).map(drop)
    });
}

#[test]
fn running_observer_with_newer_data_follows_the_survivor_of_a_forced_recovery() {
    Fixture::run(&[Zab; 4], |fixture| {
        let line = fixture.servers.member_line(4, OBSERVER);
        let (key, observer) = line.split_once('=').expect("a member line contains `=`");
        fixture.servers.set(&[1, 2, 3, 4], key, observer);
        // With frequent snapshots the observer's store cannot go back to the survivor's last zxid.
        fixture.servers.set(&[4], "snapSizeLimitInKb", "1");
        fixture.bootstrap(THREE)?;
        fixture.servers.start_among(4, THREE)?;
        fixture.servers.wait_for_mode(4, "observer")?;
        let kept = fixture.write(&fixture.anonymous(1)?)?;
        // The other two voters can commit a write before server 1 has logged it.
        poll_for(TIMEOUT, "the write in the log of server 1", || {
            Ok(fixture.servers.log_files_contain(1, kept.as_bytes())?.then_some(()))
        })?;
        fixture.servers.kill(1)?;
        let (old_client, mut events) = fixture.clients.connect(&fixture.servers.address(4))?;
        let lost = (0..100).map(|_| fixture.write(&old_client)).collect::<Result<Vec<_>>>()?;
        fixture.servers.kill(2)?;
        fixture.servers.kill(3)?;

        fixture.servers.set(&[1], "version", "2710ffffffff");
        fixture.servers.start_among(1, &[1])?;
        fixture.servers.wait_until_new_leader(&[1])?;
        fixture.servers.wait_for_mode(4, "observer")?;
        let mut events = std::iter::from_fn(|| events.try_recv().ok());
        ensure!(events.any(|it| it == Event::Disconnected), "the old connection stayed open");
        let client = fixture.anonymous(4)?;
        let exists = |path: &str| fixture.clients.wait(client.exists(path, Watch::No));
        ensure!(exists(&kept)?.is_some() && exists(&lost[0])?.is_none());
        let log = fixture.servers.running(4)?.log();
        ensure!(log.contains("discarding the committed transactions"), "{log}");

        fixture.write(&client)?;
        fixture.servers.kill(4)?;
        fixture.servers.restart(4)?;
        fixture.servers.wait_for_mode(4, "observer")?;
        fixture.servers.ensure_same_tree(&fixture.clients, &[1, 4])
    });
}
