//! Changes after which another server leads.

use anyhow::{Context as _, Result, ensure};
use client::Watch;
use e2e::server::Kind::{Java, Zab};

use crate::stage::{Stage, THREE, VOTER, joining, leaving, members};

/// The answer races with the end of the epoch, so once would prove little.
const ROUNDS: usize = 20;

#[test]
fn who_removes_the_leader_through_a_follower_is_answered() {
    ask_through_followers(|stage, leader, follower, _| {
        let answer = stage.change(&stage.admin(follower)?, leaving(&leader.to_string()))?;
        let line = stage.servers.line(leader, VOTER);
        ensure!(answer.contains("version=") && !answer.contains(&line), "{answer}");
        let next = wait_for_successor(stage, leader)?;
        stage.change(&stage.admin(next)?, joining(&line))?;
        stage.wait_for_voters(THREE).map(drop)
    });
}

#[test]
fn who_names_another_leader_through_a_follower_is_answered() {
    ask_through_followers(|stage, leader, follower, heir| {
        stage.change(&stage.admin(follower)?, joining(&format!("leader={heir}")))?;
        wait_for_successor(stage, leader).map(drop)
    });
}

#[test]
fn two_joiners_replace_all_members_at_once() {
    Stage::play(&[Zab; 5], all_are_replaced);
}

#[test]
#[ignore = "starts seven Java servers"]
fn two_joiners_replace_all_members_of_the_other_kind_at_once() {
    Stage::play(&[Java, Java, Java, Zab, Zab], all_are_replaced);
    Stage::play(&[Zab, Zab, Zab, Java, Java], all_are_replaced);
}

/// `ask` is given the leader, a follower, and a follower that is the same one half of the time.
fn ask_through_followers(ask: impl Fn(&Stage, u8, u8, u8) -> Result<()>) {
    Stage::play(&[Zab; 3], |stage| {
        stage.found(THREE)?;
        for round in 0..ROUNDS {
            let leader = stage.servers.wait_for_leader(THREE)?;
            let followers: Vec<_> = THREE.iter().copied().filter(|id| *id != leader).collect();
            let follower = followers[round % 2];
            ask(stage, leader, follower, followers[round / 2 % 2])
                .with_context(|| format!("round {round}: {leader} leads, {follower} is asked"))?;
        }
        Ok(())
    });
}

fn wait_for_successor(stage: &Stage, leader: u8) -> Result<u8> {
    stage.servers.wait_for_mode(leader, "follower")?;
    // A follower may serve a moment longer than its leader; a new session is of the new epoch.
    THREE.iter().try_for_each(|id| stage.anybody(*id).map(drop))?;
    stage.servers.wait_for_leader(THREE)
}

fn all_are_replaced(stage: &mut Stage) -> Result<()> {
    let joiners = [4, 5];
    stage.found(THREE)?;
    joiners.iter().try_for_each(|id| stage.start_joiner(*id, THREE))?;
    let admin = stage.admin(3)?;
    let before = stage.write(&admin)?;
    let asked = stage.change(&admin, members(&stage.voters(&joiners).join(",")));
    // A Java leader may send its clients away first.
    ensure!(asked.is_ok() || stage.servers.kind(3) == Java, "{asked:?}");
    stage.servers.wait_for_leader(&joiners)?;
    THREE.iter().try_for_each(|id| stage.servers.kill(*id))?;
    let version = stage.wait_for_voters(&joiners)?;
    let after = stage.write(&stage.anybody(4)?)?;

    joiners.iter().try_for_each(|id| stage.servers.kill(*id))?;
    joiners.iter().try_for_each(|id| stage.servers.start_again(*id))?;
    stage.servers.wait_for_leader(&joiners)?;
    assert_eq!(stage.wait_for_voters(&joiners)?, version);
    let reader = stage.anybody(5)?;
    for path in [before, after] {
        ensure!(stage.clients.wait(reader.exists(&path, Watch::No))?.is_some(), "{path} is lost");
    }
    stage.servers.ensure_same_tree(&stage.clients, &joiners)
}
