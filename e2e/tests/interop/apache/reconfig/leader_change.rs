//! Reconfigurations that change the leader.

use anyhow::{Context as _, Result, ensure};
use client::Watch;
use e2e::local::server::Kind::{Java, Zab};

use super::fixture::{Fixture, THREE, VOTER, joining, leaving, members};

/// The number of repetitions. The response races with the end of the epoch, so a single run would
/// prove little.
const ROUNDS: usize = 20;

#[test]
fn leader_removal_through_a_follower_gets_a_response() {
    repeat_through_followers(|fixture, leader, follower, _| {
        let response = fixture.change(&fixture.admin(follower)?, leaving(&leader.to_string()))?;
        let line = fixture.servers.member_line(leader, VOTER);
        ensure!(response.contains("version=") && !response.contains(&line), "{response}");
        let next = wait_for_successor(fixture, leader)?;
        fixture.change(&fixture.admin(next)?, joining(&line))?;
        fixture.wait_for_voters(THREE).map(drop)
    });
}

#[test]
fn leader_transfer_through_a_follower_gets_a_response() {
    repeat_through_followers(|fixture, leader, follower, target| {
        fixture.change(&fixture.admin(follower)?, joining(&format!("leader={target}")))?;
        wait_for_successor(fixture, leader).map(drop)
    });
}

#[test]
fn two_joiners_replace_all_members_at_once() {
    Fixture::run(&[Zab; 5], all_are_replaced);
}

#[test]
#[ignore = "starts five Apache ZooKeeper servers; run by `make test-long`"]
fn two_joiners_replace_all_members_of_the_other_kind_at_once() {
    Fixture::run(&[Java, Java, Java, Zab, Zab], all_are_replaced);
    Fixture::run(&[Zab, Zab, Zab, Java, Java], all_are_replaced);
}

/// Calls `request` in each round with the leader, the follower to send through, and a target
/// follower. The two followers are the same in half of the rounds.
fn repeat_through_followers(request: impl Fn(&Fixture, u8, u8, u8) -> Result<()>) {
    Fixture::run(&[Zab; 3], |fixture| {
        fixture.bootstrap(THREE)?;
        for round in 0..ROUNDS {
            let leader = fixture.servers.wait_until_new_leader(THREE)?;
            let followers: Vec<_> = THREE.iter().copied().filter(|id| *id != leader).collect();
            let follower = followers[round % 2];
            request(fixture, leader, follower, followers[round / 2 % 2]).with_context(|| {
                format!("round {round}: leader {leader}, request through server {follower}")
            })?;
        }
        Ok(())
    });
}

fn wait_for_successor(fixture: &Fixture, leader: u8) -> Result<u8> {
    fixture.servers.wait_for_mode(leader, "follower")?;
    // A follower may serve slightly longer than its old leader. A new session proves that it is in
    // the new epoch.
    THREE.iter().try_for_each(|id| fixture.anonymous(*id).map(drop))?;
    fixture.servers.wait_until_new_leader(THREE)
}

fn all_are_replaced(fixture: &mut Fixture) -> Result<()> {
    let joiners = [4, 5];
    fixture.bootstrap(THREE)?;
    joiners.iter().try_for_each(|id| fixture.start_joiner(*id, THREE))?;
    let admin = fixture.admin(3)?;
    let before = fixture.write(&admin)?;
    let response = fixture.change(&admin, members(&fixture.voters(&joiners).join(",")));
    // An Apache ZooKeeper leader may disconnect its clients before it responds.
    ensure!(response.is_ok() || fixture.servers.kind(3) == Java, "{response:?}");
    fixture.servers.wait_until_new_leader(&joiners)?;
    THREE.iter().try_for_each(|id| fixture.servers.kill(*id))?;
    let version = fixture.wait_for_voters(&joiners)?;
    let after = fixture.write(&fixture.anonymous(4)?)?;

    joiners.iter().try_for_each(|id| fixture.servers.kill(*id))?;
    joiners.iter().try_for_each(|id| fixture.servers.restart(*id))?;
    fixture.servers.wait_until_new_leader(&joiners)?;
    assert_eq!(fixture.wait_for_voters(&joiners)?, version);
    let reader = fixture.anonymous(5)?;
    for path in [before, after] {
        ensure!(
            fixture.clients.wait(reader.exists(&path, Watch::No))?.is_some(),
            "{path} was lost"
        );
    }
    fixture.servers.ensure_same_tree(&fixture.clients, &joiners)
}
