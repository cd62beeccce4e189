//! An ensemble grows with servers of either implementation, and then removes all of its original
//! members.

use anyhow::{Result, ensure};
use client::{Acl, Client, CreateMode, Watch};
use e2e::local::clients::Clients;
use e2e::local::ensemble::Ensemble;
use e2e::local::reconfigurable::{Change, SUPER_CREDENTIALS};
use e2e::local::server::Kind::{self, Java, Zab};
use e2e::local::server::TIMEOUT;
use e2e::wait::poll_for;

const VOTER: &str = "participant";

#[test]
fn zab_ensemble_grows_and_shrinks() {
    grows_and_shrinks("grow-zab", &[Zab; 5]).expect("the test failed");
}

#[test]
fn java_ensemble_grows_with_zab_servers() {
    grows_and_shrinks("grow-java", &[Java, Java, Java, Zab, Zab]).expect("the test failed");
}

#[test]
fn zab_ensemble_grows_with_java_servers() {
    grows_and_shrinks("grow-mixed", &[Zab, Zab, Zab, Java, Java]).expect("the test failed");
}

/// Grows from three members to five, one at a time. Then removes the first three, including the
/// leader, and restarts the remaining two from their own configuration files.
fn grows_and_shrinks(name: &str, kinds: &[Kind; 5]) -> Result<()> {
    let clients = Clients::new()?;
    let mut ensemble = Ensemble::reconfigurable(name, kinds)?;
    let initial = [1, 2, 3];
    // The administrator's session starts with a secret password, and must survive every joiner.
    let own = initial.into_iter().filter(|id| kinds[usize::from(*id) - 1] == Zab);
    ensemble.set(&Vec::from_iter(own), "zab.sessionPasswords", "auto");
    for id in initial {
        ensemble.start_among(id, &initial)?;
    }
    let leader = ensemble.wait_until_new_leader(&initial)?;
    eprintln!("{name}: server {leader} leads");
    let (admin, _events) = clients.connect(&ensemble.addresses(&[1, 2, 3, 4, 5]))?;
    clients.wait(admin.add_auth("digest", SUPER_CREDENTIALS))?;
    let mut written = Vec::new();
    write(&clients, &admin, &mut written)?;

    let mut members: Vec<u8> = initial.into();
    for joiner in [4, 5] {
        let mut known = members.clone();
        known.push(joiner);
        ensemble.start_among(joiner, &known)?;
        ensemble.wait_for_mode(joiner, "follower")?;
        members.push(joiner);
        let line = ensemble.member_line(joiner, VOTER);
        let change = Change { joining: Some(&line), ..Change::NONE };
        clients.wait(change.send(&admin))?;
        let lines: Vec<_> = members.iter().map(|id| ensemble.member_line(*id, VOTER)).collect();
        let version = ensemble.wait_for_members(&clients, &members, &lines)?;
        eprintln!("{name}: server {joiner} joined in version {version}");
        write(&clients, &admin, &mut written)?;
    }
    for leaver in initial {
        members.retain(|id| *id != leaver);
        let leaving = leaver.to_string();
        let change = Change { leaving: Some(&leaving), ..Change::NONE };
        // A leader that is removed may disconnect its clients before it responds.
        if let Err(error) = clients.wait(change.send(&admin)) {
            eprintln!("{name}: {error:#}");
        }
        let lines: Vec<_> = members.iter().map(|id| ensemble.member_line(*id, VOTER)).collect();
        let leader = ensemble.wait_until_new_leader(&members)?;
        let version = ensemble.wait_for_members(&clients, &members, &lines)?;
        eprintln!("{name}: server {leaver} left in version {version}; server {leader} leads");
        write(&clients, &admin, &mut written)?;
        ensemble.kill(leaver)?;
        ensemble.wait_until_new_leader(&members)?;
        // The administrator may have been connected to that server. A change that it sent before
        // reconnecting would fail without reaching the ensemble.
        write(&clients, &admin, &mut written)?;
    }
    for id in [4, 5] {
        ensemble.kill(id)?;
    }
    for id in [4, 5] {
        ensemble.restart(id)?;
    }
    ensemble.wait_until_new_leader(&members)?;
    write(&clients, &admin, &mut written)?;
    for id in members {
        let (client, _events) = clients.connect(&ensemble.address(id))?;
        for path in &written {
            let there = clients.wait(client.exists(path, Watch::No))?;
            ensure!(there.is_some(), "{path} was acknowledged but is missing on server {id}");
        }
        clients.wait(client.close())?;
    }
    Ok(())
}

/// Creates ten znodes, retrying on errors, and appends their paths to `written`.
fn write(clients: &Clients, client: &Client, written: &mut Vec<String>) -> Result<()> {
    for _ in 0..10 {
        written.push(poll_for(TIMEOUT, "a write to succeed", || {
            let mode = CreateMode::PersistentSequential;
            clients.wait(client.create("/n-", b"", &[Acl::OPEN], mode)).map(Some)
        })?);
    }
    Ok(())
}
