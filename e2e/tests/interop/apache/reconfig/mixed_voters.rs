//! Reconfiguration works for every split of the voters between zab-server and Apache ZooKeeper,
//! with either implementation as the leader.

use std::collections::BTreeMap;

use anyhow::{Result, ensure};
use client::Watch;
use e2e::local::server::Kind::{self, Java, Zab};

use super::fixture::{Fixture, OBSERVER, VOTER, joining, leaving};

#[test]
fn java_leader_reconfigures_two_zab_followers() {
    split(Java, 1, 2);
}

#[test]
fn zab_leader_reconfigures_two_java_followers() {
    split(Zab, 1, 2);
}

#[test]
#[ignore = "takes minutes; run by `make test-long`"]
fn every_split_reconfigures_under_either_kind_of_leader() {
    for (same_kind, others) in [(2, 1), (1, 2), (3, 2), (2, 3)] {
        for leading in [Java, Zab] {
            split(leading, same_kind, others);
        }
    }
}

/// Tests an ensemble with `same_kind` voters of the leader's implementation, including the leader,
/// and `others` of the other implementation.
fn split(leading: Kind, same_kind: u8, others: u8) {
    let other = if leading == Java { Zab } else { Java };
    eprintln!("{same_kind} {leading:?} + {others} {other:?}");
    let kinds = [vec![other; others.into()], vec![leading; same_kind.into()], vec![other, leading]];
    Fixture::run(&kinds.concat(), |fixture| change_under(fixture, same_kind + others));
}

/// Adds two voters, demotes one to an observer, and removes a voter. The servers that receive the
/// requests, become an observer or leave all run a different implementation from the leader.
fn change_under(fixture: &mut Fixture, leader: u8) -> Result<()> {
    let mut ids: Vec<_> = (1..=leader).collect();
    fixture.bootstrap(&ids)?;
    let mut roles: BTreeMap<_, _> = ids.iter().map(|id| (*id, VOTER)).collect();
    let first_epoch = epoch(&fixture.wait_for_voters(&ids)?)?;
    let mut written = Vec::new();
    let (other_kind, same_kind) = (leader + 1, leader + 2);
    for (id, role, through) in [
        (other_kind, Some(VOTER), 1),
        (same_kind, Some(VOTER), 1),
        (other_kind, Some(OBSERVER), 1),
        (1, None, other_kind),
    ] {
        if !ids.contains(&id) {
            fixture.start_joiner(id, &ids)?;
        }
        let admin = fixture.admin(through)?;
        if let Some(role) = role {
            fixture.change(&admin, joining(&fixture.servers.member_line(id, role)))?;
            fixture
                .servers
                .wait_for_mode(id, if role == VOTER { "follower" } else { "observer" })?;
            roles.insert(id, role);
        } else {
            fixture.change(&admin, leaving(&id.to_string()))?;
            fixture.servers.kill(id)?;
            roles.remove(&id);
        }
        ids = roles.keys().copied().collect();
        let lines: Vec<_> =
            roles.iter().map(|(id, role)| fixture.servers.member_line(*id, role)).collect();
        let version = fixture.wait_for_members(&ids, &lines)?;
        // An unchanged epoch proves that the leader never changed.
        ensure!(epoch(&version)? == first_epoch, "version {version} is not in epoch {first_epoch}");
        let found = fixture.servers.wait_until_new_leader(&ids)?;
        ensure!(found == leader, "server {found} leads instead of {leader}");
        for id in &ids {
            written.push(fixture.write(&fixture.anonymous(*id)?)?);
        }
        let (kind, leading) = (fixture.servers.kind(id), fixture.servers.kind(found));
        let role = role.unwrap_or("removed");
        eprintln!("  {version}: server {id} ({kind:?}) is {role}; {found} ({leading:?}) leads");
    }
    let reader = fixture.anonymous(leader)?;
    for path in &written {
        ensure!(fixture.clients.wait(reader.exists(path, Watch::No))?.is_some(), "{path} was lost");
    }
    fixture.servers.ensure_same_tree(&fixture.clients, &ids)?;
    eprintln!("  servers {ids:?} have equal trees with all {} writes", written.len());
    Ok(())
}

fn epoch(version: &str) -> Result<u64> {
    Ok(u64::from_str_radix(version, 16)? >> 32)
}
