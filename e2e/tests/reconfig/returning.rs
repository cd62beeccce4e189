//! A server comes back to an ensemble whose members changed without it.

use anyhow::Result;
use e2e::server::Kind::Zab;
use e2e::server::PATIENCE;
use e2e::wait::wait_briefly_for;

use crate::stage::{Stage, THREE, VOTER, joining};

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

/// Waits until these servers have stored the ensemble id, about two seconds after they first serve.
fn wait_for_ensemble_id(stage: &Stage, ids: &[u8]) -> Result<()> {
    let file = |id: &u8| stage.servers.directory(*id).join("data/version-2/zab-ensemble");
    wait_briefly_for(PATIENCE, "the ensemble id on disk", || {
        Ok(ids.iter().all(|id| file(id).exists()).then_some(()))
    })
}
