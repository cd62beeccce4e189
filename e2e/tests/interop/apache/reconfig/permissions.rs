//! Permissions for `reconfig`, and the effect of `standaloneEnabled` and `skipACL`.

use anyhow::{Result, ensure};
use client::{Acl, CreateMode, ErrorCode, Id, Watch, permission};
use e2e::local::reconfigurable::{CONFIG_PATH, Change};
use e2e::local::server::Kind::{Java, Zab};

use super::fixture::{Fixture, THREE, ensure_refused, joining, leaving};

/// The digest id for the credentials `user:password`.
const USER: &str = "user:tpUq/4Pn5A64fVZyQ0gOJ8ZWqkY=";

#[test]
fn permission_granted_by_super_survives_reconfiguration() {
    Fixture::run(&[Zab; 3], permission_is_granted);
}

#[test]
fn standalone_server_rejects_reconfig() {
    Fixture::run(&[Zab], standalone_refuses);
}

#[test]
fn leader_with_standalone_enabled_keeps_two_voters() {
    Fixture::run(&[Zab; 3], two_voters_stay);
}

#[test]
fn leader_with_standalone_disabled_can_be_the_only_voter() {
    Fixture::run(&[Zab; 3], one_voter_stays);
}

/// An Apache ZooKeeper server does restart as standalone, and then accepts writes that the ensemble
/// never sees.
#[test]
fn removed_server_does_not_restart_as_standalone() {
    Fixture::run(&[Zab; 3], |fixture| {
        one_voter_stays(fixture)?;
        fixture.wait_for_members(&[1], &fixture.voters(&[3]))?;
        fixture.servers.terminate(1)?;
        fixture.servers.restart(1)?;
        fixture.servers.wait_for_mode(1, "follower")?;
        fixture.wait_for_members(&[1, 3], &fixture.voters(&[3])).map(drop)
    });
}

#[test]
#[ignore = "tests only Apache ZooKeeper; run by `make test-long`"]
fn apache_zookeeper_grants_and_rejects_the_same_changes() {
    for test in [permission_is_granted, standalone_refuses, two_voters_stay, one_voter_stays] {
        Fixture::run(&[Java; 3], test);
    }
}

#[test]
fn skip_acl_applies_to_zab_followers_of_a_java_leader() {
    Fixture::run(&[Zab, Zab, Java], acls_are_skipped);
}

#[test]
fn skip_acl_applies_to_all_followers_of_a_zab_leader() {
    Fixture::run(&[Java, Zab, Zab], acls_are_skipped);
}

fn only_user() -> [Acl<'static>; 1] {
    [Acl { perms: permission::ALL, id: Id { scheme: "digest", id: USER.into() } }]
}

fn permission_is_granted(fixture: &mut Fixture) -> Result<()> {
    fixture.bootstrap(THREE)?;
    let (admin, user) = (fixture.admin(1)?, fixture.anonymous(1)?);
    fixture.clients.wait(user.add_auth("digest", b"user:password"))?;
    ensure_refused(fixture.change(&user, Change::NONE), ErrorCode::NoAuth)?;
    let acl = only_user().map(|entry| Acl { perms: permission::WRITE, ..entry });
    fixture.clients.wait(admin.set_acl(CONFIG_PATH, &acl, -1))?;
    let (given, _) = fixture.clients.wait(admin.get_acl(CONFIG_PATH))?;
    fixture.change(&user, joining("server.7=127.0.0.7:1:2:observer;3"))?;
    fixture.change(&user, leaving("7"))?;
    for id in THREE {
        let (kept, _) = fixture.clients.wait(fixture.admin(*id)?.get_acl(CONFIG_PATH))?;
        ensure!(kept == given, "server {id} has the ACL {kept:?} instead of {given:?}");
    }
    ensure_refused(fixture.change(&fixture.anonymous(1)?, Change::NONE), ErrorCode::NoAuth)
}

fn standalone_refuses(fixture: &mut Fixture) -> Result<()> {
    fixture.servers.set(&[1], "standaloneEnabled", "true");
    fixture.servers.start_among(1, &[])?;
    fixture.servers.wait_for_mode(1, "standalone")?;
    let response = fixture.change(&fixture.admin(1)?, joining("server.7=127.0.0.7:1:2;3"));
    ensure_refused(response, ErrorCode::Unimplemented)
}

fn two_voters_stay(fixture: &mut Fixture) -> Result<()> {
    fixture.servers.set(&[3], "standaloneEnabled", "true");
    fixture.bootstrap(THREE)?;
    let admin = fixture.admin(2)?;
    ensure_refused(fixture.change(&admin, leaving("1,2")), ErrorCode::BadArguments)?;
    fixture.change(&admin, leaving("1"))?;
    ensure_refused(fixture.change(&admin, leaving("2")), ErrorCode::BadArguments)?;
    fixture.wait_for_voters(&[2, 3]).map(drop)
}

fn one_voter_stays(fixture: &mut Fixture) -> Result<()> {
    fixture.servers.set(&[1, 2], "standaloneEnabled", "true");
    fixture.bootstrap(THREE)?;
    fixture.change(&fixture.admin(2)?, leaving("1,2"))?;
    fixture.wait_for_voters(&[3]).map(drop)
}

fn acls_are_skipped(fixture: &mut Fixture) -> Result<()> {
    fixture.servers.set(THREE, "skipACL", "yes");
    fixture.bootstrap(THREE)?;
    let (clients, owner) = (&fixture.clients, fixture.admin(3)?);
    let mut lines = fixture.voters(THREE);
    for id in [1, 2] {
        let path = format!("/protected-{id}");
        clients.wait(owner.create(&path, b"old", &only_user(), CreateMode::Persistent))?;
        let anonymous = fixture.anonymous(id)?;
        clients.wait(anonymous.set_data(&path, b"new", 0))?;
        let (data, _) = clients.wait(anonymous.get_data(&path, Watch::No))?;
        ensure!(data.as_deref() == Some(b"new"), "server {id} returned {data:?}");
        let line = format!("server.1{id}=127.0.0.1{id}:1:2:observer;127.0.0.1{id}:3");
        fixture.change(&anonymous, joining(&line))?;
        lines.push(line);
        fixture.wait_for_members(THREE, &lines)?;
    }
    fixture.servers.ensure_same_tree(clients, THREE)
}
