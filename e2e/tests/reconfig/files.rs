//! What the configuration files count for at a start, and what a start does to them.

use std::collections::BTreeMap;
use std::fs;
use std::path::PathBuf;

use anyhow::{Result, ensure};
use e2e::changing::Change;
use e2e::server::Kind::{Java, Zab};
use e2e::server::PATIENCE;
use e2e::wait::wait_briefly_for;

use crate::stage::{Stage, THREE, leaving};

/// Of an epoch that no test reaches.
const FAR_AHEAD: &str = "900000000";

#[test]
fn of_first_lists_that_differ_the_leaders_counts() {
    Stage::play(&[Zab; 3], first_lists_differ);
}

#[test]
fn a_restart_leaves_the_files_as_they_are() {
    Stage::play(&[Zab; 3], |stage| {
        stage.found(THREE)?;
        files_stay(stage)
    });
}

#[test]
fn a_file_renamed_to_a_later_version_is_refused_until_the_others_restart() {
    Stage::play(&[Zab; 3], |stage| {
        stage.found(THREE)?;
        file_is_renamed(stage)
    });
}

/// As when a tool that manages configurations brings an old `zoo.cfg` back. The two would elect one
/// of them, and acknowledge writes that the ensemble never hears of.
#[test]
fn two_that_have_left_found_nothing_by_a_file_from_before_there_was_reconfig() {
    Stage::play(&[Zab; 3], |stage| {
        stage.found(THREE)?;
        stage.change(&stage.admin(3)?, leaving("1,2"))?;
        let version = stage.wait_for_voters(&[3])?;
        stage.servers.set(&[1, 2], "reconfigEnabled", "false");
        for id in [1, 2] {
            stage.servers.terminate(id)?;
            stage.servers.start(id, THREE)?;
            let server = stage.servers.running(id)?;
            let (end, said) = (server.wait_for_end()?, server.log());
            let is_told = said.contains(&format!("(version {version})"));
            ensure!(end.code() == Some(2) && is_told, "{end}: {said}");
        }
        stage.write(&stage.anybody(3)?).map(drop)
    });
}

#[test]
#[ignore = "starts nine Java servers, and none of ours"]
fn java_treats_its_files_alike() {
    Stage::play(&[Java; 3], |stage| {
        first_lists_differ(stage)?;
        stage.change(&stage.admin(3)?, leaving("7"))?;
        files_stay(stage)?;
        file_is_renamed(stage)
    });
}

fn first_lists_differ(stage: &mut Stage) -> Result<()> {
    let observer = "127.0.0.7:1:2:observer;127.0.0.7:3";
    stage.servers.set(&[3], "server.7", observer);
    stage.servers.set(&[2], "server.8", observer);
    stage.found(THREE)?;
    let mut lines = stage.voters(THREE);
    lines.push(format!("server.7={observer}"));
    stage.wait_for_members(THREE, &lines).map(drop)
}

fn files_stay(stage: &mut Stage) -> Result<()> {
    stage.change(&stage.admin(3)?, Change::NONE)?;
    let before = files(stage)?;
    THREE.iter().try_for_each(|id| stage.servers.kill(*id))?;
    THREE.iter().try_for_each(|id| stage.servers.start_again(*id))?;
    stage.servers.wait_for_leader(THREE)?;
    assert_eq!(files(stage)?, before);
    Ok(())
}

/// The configuration files of all servers, once they name the version in force.
fn files(stage: &Stage) -> Result<BTreeMap<PathBuf, String>> {
    let version = stage.wait_for_voters(THREE)?;
    let mut files = BTreeMap::new();
    for id in THREE {
        stage.wait_for_file(*id, &version)?;
        for entry in fs::read_dir(stage.servers.directory(*id))? {
            let entry = entry?;
            if entry.file_name().to_string_lossy().starts_with("zoo.cfg") {
                files.insert(entry.path(), fs::read_to_string(entry.path())?);
            }
        }
    }
    Ok(files)
}

fn file_is_renamed(stage: &mut Stage) -> Result<()> {
    let version = stage.wait_for_voters(THREE)?;
    stage.wait_for_file(1, &version)?;
    stage.servers.kill(1)?;
    let leader = stage.servers.wait_for_leader(&[2, 3])?;
    let [old, new] = [version.as_str(), FAR_AHEAD].map(|it| format!("zoo.cfg.dynamic.{it}"));
    let directory = stage.servers.directory(1);
    fs::rename(directory.join(&old), directory.join(&new))?;
    let zoo_cfg = directory.join("zoo.cfg");
    fs::write(&zoo_cfg, fs::read_to_string(&zoo_cfg)?.replace(&old, &new))?;

    stage.servers.start_again(1)?;
    let refusal = match stage.servers.kind(leader) {
        Java => "has a later activated configuration",
        Zab => "learner 1 knows configuration",
    };
    wait_briefly_for(PATIENCE, "the leader to refuse server 1", || {
        Ok(stage.servers.running(leader)?.log().contains(refusal).then_some(()))
    })?;
    ensure!(stage.servers.mode(1).is_none(), "server 1 serves");
    assert_eq!(stage.wait_for_members(&[2, 3], &stage.voters(THREE))?, version);

    stage.servers.kill(2)?;
    stage.servers.kill(3)?;
    // One by one, or the two might agree before they hear of server 1.
    for id in [2, 3] {
        stage.servers.start_again(id)?;
        stage.servers.wait_for_leader(&THREE[..id.into()])?;
    }
    assert_eq!(stage.wait_for_voters(THREE)?, FAR_AHEAD);
    THREE.iter().try_for_each(|id| stage.wait_for_file(*id, FAR_AHEAD))
}
