//! The other messages about a server's files that name a command.

use std::fs;
use std::path::Path;

use anyhow::{Context as _, Result, ensure};
use e2e::local::ensemble::Ensemble;
use e2e::local::server::Kind::Zab;
use store::offline::{self, Directories, Repair};

use super::fixture::{
    ALL, create, data, ensure_serves, files, list, replace, run_epoch, run_named, start_until, zab,
};

/// Changes the files of server 3. The second argument has a copy from before its last snapshot.
type Damage = fn(&Path, &Path) -> Result<()>;

/// Each damage, with the words in its message that precede the command.
const CASES: [(Damage, &str); 9] = [
    (|home, _| overwrite(home, "zab-ensemble"), "expected an ensemble id"),
    (|home, _| overwrite(home, "zab-members"), "expected the ensemble configurations"),
    (|home, _| overwrite(home, "zab-session-key"), "expected the session key"),
    (|home, _| overwrite(home, "zab-started"), "clock is correct"),
    (
        |home, _| remove(home, |name| ["zab-log", "zab-marker"].contains(&name)),
        "If the log is lost",
    ),
    (restore_log, "Restore the correct log"),
    (restore_log, "you accept the loss"),
    (damage_a_third_time, "Replace the disk"),
    (interrupt_repair, "a repair was interrupted"),
];

fn overwrite(home: &Path, name: &str) -> Result<()> {
    Ok(fs::write(home.join("data/version-2").join(name), [b'x'; 8192])?)
}

fn remove(home: &Path, matches: fn(&str) -> bool) -> Result<()> {
    Ok(files(home, matches).iter().try_for_each(|file| fs::remove_file(home.join(file)))?)
}

fn restore_log(home: &Path, older: &Path) -> Result<()> {
    replace(older, home, |name| name.starts_with("log.") || name == "zab-log")
}

fn damage_a_third_time(home: &Path, _: &Path) -> Result<()> {
    ["damaged-1.log.1", "damaged-2.log.1"].iter().try_for_each(|name| overwrite(home, name))?;
    remove(home, |name| name.starts_with("log."))
}

fn interrupt_repair(home: &Path, _: &Path) -> Result<()> {
    let directories = Directories::configured(&home.join("data"), None);
    Repair::start(&directories, &offline::plan_resync(&directories)?, "")?.advance()?;
    Ok(())
}

#[test]
fn command_in_each_startup_message_brings_the_server_back() -> Result<()> {
    let mut ensemble = Ensemble::with_lines("remedies", &[Zab; 3], "snapCount=10\n")?;
    let (older, intact) = (ensemble.directory().join("older"), ensemble.directory().join("intact"));
    let home = ensemble.directory_of(3).to_owned();
    run_epoch(&mut ensemble, &["/old"])?;
    replace(&home, &older, |_| true)?;
    ensemble.serve(&ALL)?;
    (0..10).try_for_each(|number| create(&ensemble, 3, &format!("/new-{number}")))?;
    let tree = list(&ensemble, 3)?;
    ensemble.terminate(3)?;
    replace(&home, &intact, |_| true)?;
    for (damage, words) in CASES {
        replace(&intact, &home, |_| true)?;
        damage(&home, &older)?;
        let message = start_until(&mut ensemble, 3, words)?;
        ensemble.kill(3)?;
        run_named(&ensemble, 3, &message, words)?;
        ensemble.start(3)?;
        ensure_serves(&mut ensemble, &tree).context(words)?;
        ensemble.kill(3)?;
    }
    Ok(())
}

/// Each of these messages leads to the next.
#[test]
fn general_advice_leads_to_each_flag_of_the_repair() -> Result<()> {
    let mut ensemble = Ensemble::new("advice", &[Zab; 3])?;
    run_epoch(&mut ensemble, &["/old"])?;
    for (id, flag) in [(1, "--accepted-epoch 9"), (2, "--accepted-epoch 9"), (3, "--resync")] {
        fs::remove_file(data(&ensemble, id).join("acceptedEpoch"))?;
        start_until(&mut ensemble, id, "Run `zab verify`")?;
        ensemble.running_mut(id)?.wait_for_exit()?;
        let pass = format!("pass {}", flag.split(' ').next().unwrap());
        for (command, next) in
            [("verify zoo.cfg", "`zab repair --dry-run`"), ("repair zoo.cfg --dry-run", &pass)]
        {
            let error = String::from_utf8(zab(&ensemble, id, command)?.stderr)?;
            ensure!(error.contains(next), "{error}");
        }
        run_named(&ensemble, id, &format!("`zab repair zoo.cfg {flag}`"), "")?;
    }
    ensemble.serve(&ALL)?;
    ensure_serves(&mut ensemble, &["old".to_owned()].into())
}
