//! A server comes back to an ensemble whose members changed without it.

use anyhow::{Result, ensure};
use client::{Event, Watch};
use e2e::server::Kind::Zab;
use e2e::server::PATIENCE;
use e2e::wait::wait_briefly_for;

use crate::stage::{OBSERVER, Stage, THREE, VOTER, joining};

#[test]
fn a_voter_that_missed_the_growth_to_five_elects_with_the_two_new_voters() {
    Stage::play(&[Zab; 5], |stage| {
        stage.found(THREE)?;
        wait_for_ensemble_id(stage, THREE)?;
        stage.servers.kill(3)?;
        stage.servers.wait_for_leader(&[1, 2])?;
        for id in [4, 5] {
            stage.start_joiner(id, &[1, 2])?;
        }
        let lines = [4, 5].map(|id| stage.servers.line(id, VOTER)).join(",");
        stage.change(&stage.admin(1)?, joining(&lines))?;
        stage.wait_for_members(&[4, 5], &stage.voters(&[1, 2, 3, 4, 5]))?;
        wait_for_ensemble_id(stage, &[4, 5])?;

        stage.servers.kill(1)?;
        stage.servers.kill(2)?;
        stage.servers.start_again(3)?;
        stage.servers.wait_for_leader(&[3, 4, 5])?;
        stage.write(&stage.anybody(3)?).map(drop)
    });
}

#[test]
fn a_running_observer_with_newer_data_follows_the_survivor_of_a_forced_recovery() {
    Stage::play(&[Zab; 4], |stage| {
        let line = stage.servers.line(4, OBSERVER);
        let (key, observer) = line.split_once('=').expect("a line has a key");
        stage.servers.set(&[1, 2, 3, 4], key, observer);
        // With frequent snapshots the observer's store cannot go back to the survivor's last zxid.
        stage.servers.set(&[4], "snapSizeLimitInKb", "1");
        stage.found(THREE)?;
        stage.servers.start(4, THREE)?;
        stage.servers.wait_for_mode(4, "observer")?;
        let kept = stage.write(&stage.anybody(1)?)?;
        stage.servers.kill(1)?;
        let (old_client, mut events) = stage.clients.connect(&stage.servers.address(4))?;
        let lost = (0..100).map(|_| stage.write(&old_client)).collect::<Result<Vec<_>>>()?;
        stage.servers.kill(2)?;
        stage.servers.kill(3)?;

        stage.servers.set(&[1], "version", "2710ffffffff");
        stage.servers.start(1, &[1])?;
        stage.servers.wait_for_leader(&[1])?;
        stage.servers.wait_for_mode(4, "observer")?;
        let mut events = std::iter::from_fn(|| events.try_recv().ok());
        ensure!(events.any(|it| it == Event::Disconnected), "the old connection stayed open");
        let client = stage.anybody(4)?;
        let exists = |path: &str| stage.clients.wait(client.exists(path, Watch::No));
        ensure!(exists(&kept)?.is_some() && exists(&lost[0])?.is_none());
        let log = stage.servers.running(4)?.log();
        ensure!(log.contains("discarding the committed transactions"), "{log}");

        stage.write(&client)?;
        stage.servers.kill(4)?;
        stage.servers.start_again(4)?;
        stage.servers.wait_for_mode(4, "observer")?;
        stage.servers.ensure_same_tree(&stage.clients, &[1, 4])
    });
}

/// Waits until these servers have stored the ensemble id, about two seconds after they first serve.
fn wait_for_ensemble_id(stage: &Stage, ids: &[u8]) -> Result<()> {
    let file = |id: &u8| stage.servers.directory(*id).join("data/version-2/zab-ensemble");
    wait_briefly_for(PATIENCE, "the ensemble id on disk", || {
        Ok(ids.iter().all(|id| file(id).exists()).then_some(()))
    })
}
