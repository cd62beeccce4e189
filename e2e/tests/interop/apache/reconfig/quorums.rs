//! Which servers count towards a quorum: for writes with groups and weights, and for a
//! reconfiguration.

use anyhow::{Result, ensure};
use client::ErrorCode::NewConfigNoQuorum;
use e2e::local::server::Kind::{Java, Zab};
use e2e::local::server::TIMEOUT;
use e2e::wait::poll_for;

use super::fixture::{Fixture, OBSERVER, THREE, VOTER, ensure_refused, joining, leaving, members};

#[test]
fn leader_with_all_the_weight_commits_alone() {
    Fixture::run(&[Zab; 3], only_leader_has_weight);
}

#[test]
fn server_majority_without_a_group_majority_commits_nothing() {
    Fixture::run(&[Zab; 3], group_is_missing);
}

#[test]
fn joiner_counts_towards_its_own_promotion_but_observer_does_not() {
    Fixture::run(&[Zab; 4], observer_is_promoted);
}

#[test]
#[ignore = "tests only the Apache ZooKeeper leader; run by `make test-long`"]
fn java_leader_counts_quorums_the_same_way() {
    for test in [only_leader_has_weight, group_is_missing, observer_is_promoted] {
        Fixture::run(&[Zab, Zab, Java, Zab], test);
    }
}

/// An Apache ZooKeeper leader counts the paused follower, and the ensemble then stalls.
#[test]
fn paused_follower_does_not_count_towards_the_new_quorum() {
    Fixture::run(&[Zab; 3], |fixture| {
        // Keep the paused follower's link up for longer than the client's timeout.
        fixture.servers.set(THREE, "syncLimit", "120");
        fixture.bootstrap(THREE)?;
        let version = fixture.wait_for_voters(THREE)?;
        let admin = fixture.admin(3)?;
        fixture.write(&fixture.anonymous(1)?)?;
        fixture.servers.running(1)?.pause()?;
        ensure_refused(fixture.clients.wait(leaving("2").send(&admin)), NewConfigNoQuorum)?;
        fixture.write(&admin)?;
        assert_eq!(fixture.wait_for_members(&[2, 3], &fixture.voters(THREE))?, version);
        fixture.change(&admin, leaving("1"))?;
        fixture.wait_for_voters(&[2, 3]).map(drop)
    });
}

fn bootstrap_with_groups(fixture: &mut Fixture, groups: &str) -> Result<()> {
    fixture.bootstrap(THREE)?;
    let lines = format!("{},{groups}", fixture.voters(THREE).join(","));
    fixture.change(&fixture.admin(3)?, members(&lines)).map(drop)
}

fn only_leader_has_weight(fixture: &mut Fixture) -> Result<()> {
    bootstrap_with_groups(fixture, "group.1=1:2:3,weight.1=0,weight.2=0")?;
    fixture.servers.running(1)?.pause()?;
    fixture.servers.running(2)?.pause()?;
    fixture.write(&fixture.anonymous(3)?).map(drop)
}

fn group_is_missing(fixture: &mut Fixture) -> Result<()> {
    bootstrap_with_groups(fixture, "group.1=1,group.2=2:3")?;
    let client = fixture.anonymous(3)?;
    fixture.write(&client)?;
    // Pause instead of killing, so that the leader still proposes the write and server 2
    // acknowledges it.
    fixture.servers.running(1)?.pause()?;
    let written = fixture.write(&client);
    ensure!(written.is_err(), "a write committed with only one of two groups: {written:?}");
    poll_for(TIMEOUT, "servers 2 and 3 to stop serving", || {
        Ok([2, 3].iter().all(|id| fixture.servers.mode(*id).is_none()).then_some(()))
    })?;
    fixture.servers.kill(1)?;
    fixture.servers.restart(1)?;
    fixture.servers.wait_until_new_leader(THREE)?;
    fixture.write(&fixture.anonymous(3)?)?;
    fixture.servers.ensure_same_tree(&fixture.clients, THREE)
}

fn observer_is_promoted(fixture: &mut Fixture) -> Result<()> {
    // Server 1 never starts, so no leader can count it as alive.
    fixture.servers.start_among(2, THREE)?;
    fixture.servers.start_among(3, THREE)?;
    fixture.servers.wait_for_mode(3, "leader")?;
    fixture.start_joiner(4, THREE)?;
    let admin = fixture.admin(3)?;
    fixture.change(&admin, joining(&fixture.servers.member_line(4, OBSERVER)))?;
    fixture.servers.wait_for_mode(4, "observer")?;
    fixture.write(&fixture.anonymous(4)?)?;
    let voter = fixture.servers.member_line(4, VOTER);
    ensure_refused(fixture.clients.wait(joining(&voter).send(&admin)), NewConfigNoQuorum)?;
    fixture.change(&admin, leaving("4"))?;
    fixture.servers.wait_for_mode(4, "follower")?;
    fixture.change(&admin, joining(&voter))?;
    fixture.wait_for_members(&[2, 3, 4], &fixture.voters(&[1, 2, 3, 4])).map(drop)
}
