//! Who may change the members, and whose settings say how far.

use anyhow::{Result, ensure};
use client::{Acl, CreateMode, ErrorCode, Id, Watch, permission};
use e2e::changing::{CONFIG, Change};
use e2e::server::Kind::{Java, Zab};

use crate::stage::{Stage, THREE, ensure_refused, joining, leaving};

/// `user:password` as an ACL names it.
const USER: &str = "user:tpUq/4Pn5A64fVZyQ0gOJ8ZWqkY=";

#[test]
fn a_right_that_super_gave_outlasts_changes() {
    Stage::play(&[Zab; 3], right_is_given);
}

#[test]
fn a_standalone_server_has_no_members_to_change() {
    Stage::play(&[Zab], standalone_refuses);
}

#[test]
fn a_leader_that_could_run_standalone_keeps_two_voters() {
    Stage::play(&[Zab; 3], two_voters_stay);
}

#[test]
fn a_leader_that_cannot_run_standalone_may_be_left_alone() {
    Stage::play(&[Zab; 3], one_voter_stays);
}

/// A Java server does, and takes writes that the ensemble never sees.
#[test]
fn a_removed_server_does_not_come_back_standalone() {
    Stage::play(&[Zab; 3], |stage| {
        one_voter_stays(stage)?;
        stage.wait_for_members(&[1], &stage.voters(&[3]))?;
        stage.servers.terminate(1)?;
        stage.servers.start_again(1)?;
        stage.servers.wait_for_mode(1, "follower")?;
        stage.wait_for_members(&[1, 3], &stage.voters(&[3])).map(drop)
    });
}

#[test]
#[ignore = "starts ten Java servers, and none of ours"]
fn java_grants_and_refuses_the_same() {
    for story in [right_is_given, standalone_refuses, two_voters_stay, one_voter_stays] {
        Stage::play(&[Java; 3], story);
    }
}

#[test]
fn with_skip_acl_anybody_may_do_all_through_ours_following_java() {
    Stage::play(&[Zab, Zab, Java], acls_are_skipped);
}

#[test]
fn with_skip_acl_anybody_may_do_all_through_either_kind_following_ours() {
    Stage::play(&[Java, Zab, Zab], acls_are_skipped);
}

fn only_user() -> [Acl<'static>; 1] {
    [Acl { perms: permission::ALL, id: Id { scheme: "digest", id: USER.into() } }]
}

fn right_is_given(stage: &mut Stage) -> Result<()> {
    stage.found(THREE)?;
    let (admin, user) = (stage.admin(1)?, stage.anybody(1)?);
    stage.clients.wait(user.add_auth("digest", b"user:password"))?;
    ensure_refused(stage.change(&user, Change::NONE), ErrorCode::NoAuth)?;
    let acl = only_user().map(|entry| Acl { perms: permission::WRITE, ..entry });
    stage.clients.wait(admin.set_acl(CONFIG, &acl, -1))?;
    let (given, _) = stage.clients.wait(admin.get_acl(CONFIG))?;
    stage.change(&user, joining("server.7=127.0.0.7:1:2:observer;3"))?;
    stage.change(&user, leaving("7"))?;
    for id in THREE {
        let (kept, _) = stage.clients.wait(stage.admin(*id)?.get_acl(CONFIG))?;
        ensure!(kept == given, "server {id} has {kept:?}, not {given:?}");
    }
    ensure_refused(stage.change(&stage.anybody(1)?, Change::NONE), ErrorCode::NoAuth)
}

fn standalone_refuses(stage: &mut Stage) -> Result<()> {
    stage.servers.set(&[1], "standaloneEnabled", "true");
    stage.servers.start(1, &[])?;
    stage.servers.wait_for_mode(1, "standalone")?;
    let answer = stage.change(&stage.admin(1)?, joining("server.7=127.0.0.7:1:2;3"));
    ensure_refused(answer, ErrorCode::Unimplemented)
}

fn two_voters_stay(stage: &mut Stage) -> Result<()> {
    stage.servers.set(&[3], "standaloneEnabled", "true");
    stage.found(THREE)?;
    let admin = stage.admin(2)?;
    ensure_refused(stage.change(&admin, leaving("1,2")), ErrorCode::BadArguments)?;
    stage.change(&admin, leaving("1"))?;
    ensure_refused(stage.change(&admin, leaving("2")), ErrorCode::BadArguments)?;
    stage.wait_for_voters(&[2, 3]).map(drop)
}

fn one_voter_stays(stage: &mut Stage) -> Result<()> {
    stage.servers.set(&[1, 2], "standaloneEnabled", "true");
    stage.found(THREE)?;
    stage.change(&stage.admin(2)?, leaving("1,2"))?;
    stage.wait_for_voters(&[3]).map(drop)
}

fn acls_are_skipped(stage: &mut Stage) -> Result<()> {
    stage.servers.set(THREE, "skipACL", "yes");
    stage.found(THREE)?;
    let (clients, owner) = (&stage.clients, stage.admin(3)?);
    let mut lines = stage.voters(THREE);
    for id in [1, 2] {
        let path = format!("/protected-{id}");
        clients.wait(owner.create(&path, b"old", &only_user(), CreateMode::Persistent))?;
        let anybody = stage.anybody(id)?;
        clients.wait(anybody.set_data(&path, b"new", 0))?;
        let (data, _) = clients.wait(anybody.get_data(&path, Watch::No))?;
        ensure!(data.as_deref() == Some(b"new"), "server {id} has {data:?}");
        let line = format!("server.1{id}=127.0.0.1{id}:1:2:observer;127.0.0.1{id}:3");
        stage.change(&anybody, joining(&line))?;
        lines.push(line);
        stage.wait_for_members(THREE, &lines)?;
    }
    stage.servers.ensure_same_tree(clients, THREE)
}
