//! Who counts: for a write when there are groups and weights, and for a change of members.

use anyhow::{Result, ensure};
use client::ErrorCode::NewConfigNoQuorum;
use e2e::server::Kind::{Java, Zab};
use e2e::server::PATIENCE;
use e2e::wait::wait_briefly_for;

use crate::stage::{OBSERVER, Stage, THREE, VOTER, ensure_refused, joining, leaving, members};

#[test]
fn a_leader_that_has_all_weight_commits_alone() {
    Stage::play(&[Zab; 3], only_leader_weighs);
}

#[test]
fn a_majority_of_servers_without_one_of_groups_commits_nothing() {
    Stage::play(&[Zab; 3], group_is_missing);
}

#[test]
fn an_observer_does_not_count_for_its_own_promotion_and_a_joiner_does() {
    Stage::play(&[Zab; 4], observer_is_promoted);
}

#[test]
#[ignore = "takes half a minute to tell of Java's leaders only"]
fn a_java_leader_counts_alike() {
    for story in [only_leader_weighs, group_is_missing, observer_is_promoted] {
        Stage::play(&[Zab, Zab, Java, Zab], story);
    }
}

/// A Java leader counts it, and everything stops.
#[test]
fn a_follower_that_has_just_stopped_is_not_counted() {
    Stage::play(&[Zab; 3], |stage| {
        // Its link stays up for longer than a client waits.
        stage.servers.set(THREE, "syncLimit", "120");
        stage.found(THREE)?;
        let version = stage.wait_for_voters(THREE)?;
        let admin = stage.admin(3)?;
        stage.write(&stage.anybody(1)?)?;
        stage.servers.running(1)?.pause()?;
        ensure_refused(stage.clients.wait(leaving("2").ask(&admin)), NewConfigNoQuorum)?;
        stage.write(&admin)?;
        assert_eq!(stage.wait_for_members(&[2, 3], &stage.voters(THREE))?, version);
        stage.change(&admin, leaving("1"))?;
        stage.wait_for_voters(&[2, 3]).map(drop)
    });
}

fn found_with(stage: &mut Stage, groups: &str) -> Result<()> {
    stage.found(THREE)?;
    let lines = format!("{},{groups}", stage.voters(THREE).join(","));
    stage.change(&stage.admin(3)?, members(&lines)).map(drop)
}

fn only_leader_weighs(stage: &mut Stage) -> Result<()> {
    found_with(stage, "group.1=1:2:3,weight.1=0,weight.2=0")?;
    stage.servers.running(1)?.pause()?;
    stage.servers.running(2)?.pause()?;
    stage.write(&stage.anybody(3)?).map(drop)
}

fn group_is_missing(stage: &mut Stage) -> Result<()> {
    found_with(stage, "group.1=1,group.2=2:3")?;
    let client = stage.anybody(3)?;
    stage.write(&client)?;
    // Not killed: the leader is to propose the write, and to have the ack of server 2.
    stage.servers.running(1)?.pause()?;
    let written = stage.write(&client);
    ensure!(written.is_err(), "one of two groups has committed {written:?}");
    wait_briefly_for(PATIENCE, "the two to give up", || {
        Ok([2, 3].iter().all(|id| stage.servers.mode(*id).is_none()).then_some(()))
    })?;
    stage.servers.kill(1)?;
    stage.servers.start_again(1)?;
    stage.servers.wait_for_leader(THREE)?;
    stage.write(&stage.anybody(3)?)?;
    stage.servers.ensure_same_tree(&stage.clients, THREE)
}

fn observer_is_promoted(stage: &mut Stage) -> Result<()> {
    // Server 1 never runs, so no leader can take it for alive.
    stage.servers.start(2, THREE)?;
    stage.servers.start(3, THREE)?;
    stage.servers.wait_for_mode(3, "leader")?;
    stage.start_joiner(4, THREE)?;
    let admin = stage.admin(3)?;
    stage.change(&admin, joining(&stage.servers.line(4, OBSERVER)))?;
    stage.servers.wait_for_mode(4, "observer")?;
    stage.write(&stage.anybody(4)?)?;
    let voter = stage.servers.line(4, VOTER);
    ensure_refused(stage.clients.wait(joining(&voter).ask(&admin)), NewConfigNoQuorum)?;
    stage.change(&admin, leaving("4"))?;
    stage.servers.wait_for_mode(4, "follower")?;
    stage.change(&admin, joining(&voter))?;
    stage.wait_for_members(&[2, 3, 4], &stage.voters(&[1, 2, 3, 4])).map(drop)
}
