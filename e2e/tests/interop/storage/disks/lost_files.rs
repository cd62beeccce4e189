//! A stopped server loses files or a volume, and the remedy in its message brings it back.

use std::fs;
use std::process::Output;

use anyhow::{Context as _, Result, ensure};
use e2e::local::ensemble::Ensemble;
use e2e::local::server::Kind::Zab;
use e2e::local::server::binary;
use testkit::process::{self, InTime as _};

use self::Loss::{Both, DataVolume, LogVolume, Logs, Snapshots};
use super::fixture::{
    ALL, Names, create, ensure_serves, files, is_log_or_snapshot, kill_all, list, names, run_epoch,
    run_named, start_until,
};

/// The end of every refusal of the files.
const REFUSAL: &str = "docs/server/repair.md";

/// The words before each remedy.
const RESYNC: &str = "If the other voters have a leader";
const FORGET: &str = "If the other voters have all data";
const TRUNCATE: &str = "you accept the loss of the transactions";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Loss {
    Logs,
    Snapshots,
    Both,
    LogVolume,
    DataVolume,
}

impl Loss {
    fn apply(self, ensemble: &Ensemble, id: u8) -> Result<()> {
        let home = ensemble.directory_of(id);
        let matches: fn(&str) -> bool = match self {
            Logs => |name| name.starts_with("log."),
            Snapshots => |name| name.starts_with("snapshot."),
            Both => is_log_or_snapshot,
            LogVolume => return Ok(fs::remove_dir_all(home.join("log/version-2"))?),
            DataVolume => return Ok(fs::remove_dir_all(home.join("data/version-2"))?),
        };
        Ok(files(home, matches).iter().try_for_each(|file| fs::remove_file(home.join(file)))?)
    }
}

fn ensemble(servers: usize, has_log_dir: bool, lines: &str) -> Result<Ensemble> {
    let mut ensemble = Ensemble::with_lines("lost-files", &vec![Zab; servers], lines)?;
    for id in ensemble.ids().filter(|_| has_log_dir) {
        let log = ensemble.directory_of(id).join("log");
        ensemble.add_lines(id, &format!("dataLogDir={}\n", log.display()));
    }
    Ok(ensemble)
}

fn check(ensemble: &Ensemble, id: u8, variable: Option<&str>) -> Result<Output> {
    let mut command = process::command(binary()?);
    command.arg("--check").arg(ensemble.directory_of(id).join("zoo.cfg")).env_remove("ZAB_SERVER");
    Ok(command.envs(variable.and_then(|it| it.split_once('='))).output_in_time()?)
}

/// Starts a server that must refuse, as `--check` does. Returns its message.
fn refusal(ensemble: &mut Ensemble, id: u8) -> Result<String> {
    let checked = check(ensemble, id, None)?;
    let message = start_until(ensemble, id, REFUSAL)?;
    ensure!(ensemble.running_mut(id)?.wait_for_exit()?.code() == Some(3), "{message}");
    ensemble.kill(id)?;
    let remedies = message.find("run `").map_or("", |at| message[at..].trim_end());
    let agrees = String::from_utf8_lossy(&checked.stderr).contains(remedies);
    ensure!(checked.status.code() == Some(3) && agrees, "{checked:?}");
    Ok(message)
}

/// Starts a server with the command or the variable after `words` in its message.
fn repair(
    ensemble: &mut Ensemble,
    id: u8,
    message: &str,
    words: &str,
    by_variable: bool,
) -> Result<()> {
    if by_variable {
        let mut quoted = message.split_once(words).context(message.to_owned())?.1.split('`');
        let variable = quoted.find(|it| it.starts_with("ZAB_")).context(message.to_owned())?;
        // The pods of a StatefulSet share their variables.
        let variable = variable.replace('=', "=resync-0:0-0,");
        ensure!(check(ensemble, id, Some(&variable))?.status.success());
        ensemble.prefix = vec!["env".into(), variable];
    } else {
        run_named(ensemble, id, message, words)?;
    }
    ensemble.start(id)
}

/// Makes server 1 lose files in each way, and repairs it by command and by variable.
fn run(ensemble: &mut Ensemble, losses: &[Loss], words: &str, is_kept: bool) -> Result<()> {
    let (ids, mut tree) = (Vec::from_iter(ensemble.ids()), Names::new());
    ids.iter().try_for_each(|id| ensemble.start(*id))?;
    ensemble.wait_until_serving(&ids)?;
    for (loss, by_variable) in losses.iter().flat_map(|it| [(*it, false), (*it, true)]) {
        let name = format!("{loss:?}-{by_variable}");
        create(ensemble, 1, &format!("/{name}"))?;
        tree.extend(is_kept.then(|| name.clone()));
        ensemble.kill(1)?;
        loss.apply(ensemble, 1)?;
        let message = refusal(ensemble, 1).context(name.clone())?;
        for (volume, directory) in [(LogVolume, "log"), (DataVolume, "data")] {
            let path = ensemble.directory_of(1).join(directory);
            let is_named = message.contains(&format!("mount a volume at {},", path.display()));
            ensure!(is_named == (loss == volume), "{message}");
        }
        ensure!(message.contains(RESYNC) == (ids.len() == 3), "{message}");
        repair(ensemble, 1, &message, words, by_variable)?;
        ensemble.wait_until_serving(&ids).context(name.clone())?;
        ensure!(list(ensemble, 1)? == tree, "{name}");
    }
    Ok(())
}

#[test]
fn member_resyncs_after_it_has_lost_files() -> Result<()> {
    run(&mut ensemble(3, false, "")?, &[Snapshots, Both], RESYNC, true)?;
    run(&mut ensemble(3, true, "")?, &[Snapshots, Both, LogVolume, DataVolume], RESYNC, true)
}

#[test]
fn member_that_has_lost_only_its_log_files_resyncs_without_a_command() -> Result<()> {
    for has_log_dir in [false, true] {
        let mut ensemble = ensemble(3, has_log_dir, "")?;
        run_epoch(&mut ensemble, &["/old"])?;
        Logs.apply(&ensemble, 1)?;
        ensemble.serve(&ALL)?;
        ensure_serves(&mut ensemble, &names(["old"]))?;
    }
    Ok(())
}

#[test]
fn one_of_two_voters_gets_the_data_of_the_other() -> Result<()> {
    run(&mut ensemble(2, true, "")?, &[Logs, Snapshots, Both, LogVolume], FORGET, true)
}

#[test]
fn only_server_continues_from_its_snapshot() -> Result<()> {
    run(&mut ensemble(1, false, "")?, &[Logs, Both], TRUNCATE, false)?;
    run(&mut ensemble(1, true, "")?, &[Logs, Both, LogVolume], TRUNCATE, false)?;
    run(&mut ensemble(1, true, "standaloneEnabled=false\n")?, &[Logs, LogVolume], TRUNCATE, false)
}

#[test]
fn only_server_without_a_snapshot_is_offered_no_repair() -> Result<()> {
    let mut ensemble = ensemble(1, false, "standaloneEnabled=false\n")?;
    ensemble.serve(&[1])?;
    ensemble.kill(1)?;
    Both.apply(&ensemble, 1)?;
    let message = refusal(&mut ensemble, 1)?;
    ensure!(message.contains("move each version-2 away") && !message.contains("zab repair"));
    ensemble.wipe(1)?;
    ensemble.serve(&[1]).map(drop)
}

#[test]
fn ensemble_that_has_lost_all_log_volumes_continues_from_its_snapshots() -> Result<()> {
    for by_variable in [false, true] {
        let mut ensemble = ensemble(3, true, "snapCount=10\n")?;
        ensemble.serve(&ALL)?;
        (0..10).try_for_each(|number| create(&ensemble, 1, &format!("/{number}")))?;
        kill_all(&mut ensemble)?;
        for id in ALL {
            LogVolume.apply(&ensemble, id)?;
            let message = refusal(&mut ensemble, id)?;
            repair(&mut ensemble, id, &message, TRUNCATE, by_variable)?;
        }
        ensemble.wait_until_new_leader(&ALL)?;
        ensure!(list(&ensemble, 1)?.contains("0"));
    }
    Ok(())
}

#[test]
fn truncation_in_one_container_holds_in_the_next() -> Result<()> {
    let mut ensemble = ensemble(1, true, "")?;
    ensemble.start(1)?;
    ensemble.wait_until_serving(&[1])?;
    ensemble.kill(1)?;
    LogVolume.apply(&ensemble, 1)?;
    let message = refusal(&mut ensemble, 1)?;
    run_named(&ensemble, 1, &message, TRUNCATE)?;
    LogVolume.apply(&ensemble, 1)?;
    ensemble.start(1)?;
    ensemble.wait_until_serving(&[1])
}
