//! How a starting server interprets and rewrites its configuration files.

use std::collections::BTreeMap;
use std::fs;
use std::path::PathBuf;

use anyhow::{Result, ensure};
use e2e::local::reconfigurable::Change;
use e2e::local::server::Kind::{Java, Zab};

use super::fixture::{Fixture, THREE, leaving};

/// A configuration version in an epoch that no test reaches.
const FAR_AHEAD: &str = "900000000";

#[test]
fn leader_member_list_wins_when_initial_lists_differ() {
    Fixture::run(&[Zab; 3], first_lists_differ);
}

#[test]
fn restart_leaves_the_files_unchanged() {
    Fixture::run(&[Zab; 3], |fixture| {
        fixture.bootstrap(THREE)?;
        files_stay(fixture)
    });
}

#[test]
fn file_renamed_to_a_later_version_is_rejected_until_the_others_restart() {
    Fixture::run(&[Zab; 3], |fixture| {
        fixture.bootstrap(THREE)?;
        file_is_renamed(fixture)
    });
}

/// A configuration management tool can restore an old `zoo.cfg`. If the two removed servers started
/// from it, they would elect a leader and acknowledge writes that the real ensemble never sees.
#[test]
fn removed_servers_refuse_to_start_from_a_stale_static_file() {
    Fixture::run(&[Zab; 3], |fixture| {
        fixture.bootstrap(THREE)?;
        fixture.change(&fixture.admin(3)?, leaving("1,2"))?;
        let version = fixture.wait_for_voters(&[3])?;
        fixture.servers.set(&[1, 2], "reconfigEnabled", "false");
        for id in [1, 2] {
            fixture.servers.terminate(id)?;
            fixture.servers.start_among(id, THREE)?;
            let server = fixture.servers.running_mut(id)?;
            let (exit, output) = (server.wait_for_exit()?, server.log());
            let names_version = output.contains(&format!("(version {version})"));
            ensure!(exit.code() == Some(2) && names_version, "{exit}: {output}");
        }
        fixture.write(&fixture.anonymous(3)?).map(drop)
    });
}

#[test]
#[ignore = "tests only Apache ZooKeeper; run by `make test-long`"]
fn apache_zookeeper_treats_its_files_the_same_way() {
    Fixture::run(&[Java; 3], |fixture| {
        first_lists_differ(fixture)?;
        fixture.change(&fixture.admin(3)?, leaving("7"))?;
        files_stay(fixture)?;
        file_is_renamed(fixture)
    });
}

fn first_lists_differ(fixture: &mut Fixture) -> Result<()> {
    let observer = "127.0.0.7:1:2:observer;127.0.0.7:3";
    fixture.servers.set(&[3], "server.7", observer);
    fixture.servers.set(&[2], "server.8", observer);
    fixture.bootstrap(THREE)?;
    let mut lines = fixture.voters(THREE);
    lines.push(format!("server.7={observer}"));
    fixture.wait_for_members(THREE, &lines).map(drop)
}

fn files_stay(fixture: &mut Fixture) -> Result<()> {
    fixture.change(&fixture.admin(3)?, Change::NONE)?;
    let before = files(fixture)?;
    THREE.iter().try_for_each(|id| fixture.servers.kill(*id))?;
    THREE.iter().try_for_each(|id| fixture.servers.restart(*id))?;
    fixture.servers.wait_until_new_leader(THREE)?;
    assert_eq!(files(fixture)?, before);
    Ok(())
}

/// Returns the configuration files of all servers, after they refer to the current version.
fn files(fixture: &Fixture) -> Result<BTreeMap<PathBuf, String>> {
    let version = fixture.wait_for_voters(THREE)?;
    let mut files = BTreeMap::new();
    for id in THREE {
        fixture.wait_for_file(*id, &version)?;
        for entry in fs::read_dir(fixture.servers.directory_of(*id))? {
            let entry = entry?;
            if entry.file_name().to_string_lossy().starts_with("zoo.cfg") {
                files.insert(entry.path(), fs::read_to_string(entry.path())?);
            }
        }
    }
    Ok(files)
}

fn file_is_renamed(fixture: &mut Fixture) -> Result<()> {
    let version = fixture.wait_for_voters(THREE)?;
    fixture.wait_for_file(1, &version)?;
    fixture.servers.kill(1)?;
    let leader = fixture.servers.wait_until_new_leader(&[2, 3])?;
    let [old, new] = [version.as_str(), FAR_AHEAD].map(|it| format!("zoo.cfg.dynamic.{it}"));
    let directory = fixture.servers.directory_of(1);
    fs::rename(directory.join(&old), directory.join(&new))?;
    let zoo_cfg = directory.join("zoo.cfg");
    fs::write(&zoo_cfg, fs::read_to_string(&zoo_cfg)?.replace(&old, &new))?;

    fixture.servers.restart(1)?;
    let refusal = match fixture.servers.kind(leader) {
        Java => "has a later activated configuration",
        Zab => "learner 1 has configuration version",
    };
    fixture.servers.wait_for_line(leader, 0, &[refusal])?;
    ensure!(fixture.servers.mode(1).is_none(), "server 1 serves");
    assert_eq!(fixture.wait_for_members(&[2, 3], &fixture.voters(THREE))?, version);

    fixture.servers.kill(2)?;
    fixture.servers.kill(3)?;
    // Restart one at a time. Otherwise servers 2 and 3 could form a quorum before they receive the
    // configuration of server 1.
    for id in [2, 3] {
        fixture.servers.restart(id)?;
        fixture.servers.wait_until_new_leader(&THREE[..id.into()])?;
    }
    assert_eq!(fixture.wait_for_voters(THREE)?, FAR_AHEAD);
    THREE.iter().try_for_each(|id| fixture.wait_for_file(*id, FAR_AHEAD))
}
