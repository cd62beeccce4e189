//! An empty voter beside zab-server, its last release without the wait, and Apache ZooKeeper.

use anyhow::{Context as _, Result, ensure};
use e2e::local::ensemble::Ensemble;
use e2e::local::server::Kind::{Java, Zab};
use e2e::local::server::Program;
use testkit::process::{self, InTime as _};

use super::fixture::{ALL, create, ensure_serves, list, names, start_until};

const WAITS: &str = "waits for server 2 before it votes";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Others {
    Current,
    /// 0.9.0, which reports its history but never waits.
    Release,
    Apache,
}

/// Returns an ensemble whose servers 2 and 3 are `others`, and their program.
fn prepare(others: Others) -> Result<(Ensemble, Program)> {
    let kind = if others == Others::Apache { Java } else { Zab };
    let program =
        if others == Others::Release { Program::previous_release()? } else { Program::of(kind)? };
    Ok((Ensemble::new("empty-voters", &[Zab, kind, kind])?, program))
}

/// Returns an ensemble in which only the stale server 3 runs. Server 1 has lost its disk, so only
/// server 2 has `/new`. On the way, a majority starts first, and the third server comes late.
fn after_the_loss(others: Others) -> Result<(Ensemble, Program)> {
    let (mut ensemble, program) = prepare(others)?;
    ensemble.start_program(2, &program)?;
    ensemble.start(1)?;
    ensemble.wait_until_new_leader(&[1, 2])?;
    create(&ensemble, 1, "/old")?;
    ensemble.start_program(3, &program)?;
    ensemble.wait_until_in_sync(&ALL)?;
    ensemble.kill(3)?;
    create(&ensemble, 1, "/new")?;
    [1, 2].into_iter().try_for_each(|id| ensemble.kill(id))?;
    ensemble.wipe(1)?;
    ensemble.start_program(3, &program)?;
    Ok((ensemble, program))
}

fn ensure_serves_without_the_write(ensemble: &Ensemble) -> Result<()> {
    ensemble.wait_until_new_leader(&[1, 3])?;
    ensure!(list(ensemble, 1)? == names(["old"]));
    Ok(())
}

#[test]
fn empty_voter_waits_for_the_voter_with_the_write_and_says_so() -> Result<()> {
    for others in [Others::Current, Others::Release] {
        let (mut ensemble, program) = after_the_loss(others)?;
        start_until(&mut ensemble, 1, WAITS)?;
        for route in ["/status", "/readyz", "/status-page.json"] {
            let (_, body) = ensemble.running(1)?.http_get(route)?;
            ensure!(body.contains(WAITS), "{route}: {body}");
        }
        ensure!(ensemble.mode(1).is_none() && ensemble.mode(3).is_none());
        ensemble.start_program(2, &program)?;
        ensure_serves(&mut ensemble, &names(["old", "new"]))?;
    }
    Ok(())
}

#[test]
fn command_in_the_message_goes_on_without_the_missing_voter() -> Result<()> {
    for others in [Others::Current, Others::Release] {
        let (mut ensemble, _) = after_the_loss(others)?;
        let message = start_until(&mut ensemble, 1, WAITS)?;
        let command = message.split('`').nth(1).context("the message names no command")?;
        ensure!(process::command("sh").args(["-c", command]).output_in_time()?.status.success());
        ensure_serves_without_the_write(&ensemble)?;
        ensure!(!ensemble.directory_of(1).join("data/initialize").exists());
    }
    Ok(())
}

#[test]
fn permission_at_the_start_prevents_the_wait() -> Result<()> {
    let permissions: [fn(&mut Ensemble) -> Result<()>; 3] = [
        |it| it.write_file(1, "data/initialize", "").map(drop),
        |it| {
            it.add_lines(1, "db.autocreate=true\n");
            Ok(())
        },
        |it| {
            let file = it.write_file(1, "permission", "")?;
            it.prefix = vec!["env".into(), format!("ZAB_INITIALIZE_FILE={}", file.display())];
            Ok(())
        },
    ];
    for permit in permissions {
        let (mut ensemble, _) = after_the_loss(Others::Current)?;
        permit(&mut ensemble)?;
        ensemble.start(1)?;
        ensure_serves_without_the_write(&ensemble)?;
    }
    Ok(())
}

#[test]
fn empty_voter_does_not_wait_beside_apache_zookeeper() -> Result<()> {
    let (mut ensemble, _) = after_the_loss(Others::Apache)?;
    ensemble.start(1)?;
    ensure_serves_without_the_write(&ensemble)
}

#[test]
fn empty_voter_joins_a_working_majority_and_takes_part_in_a_restore() -> Result<()> {
    for others in [Others::Current, Others::Release, Others::Apache] {
        let (mut ensemble, program) = after_the_loss(others)?;
        ensemble.start_program(2, &program)?;
        ensemble.wait_until_new_leader(&[2, 3])?;
        ensemble.start(1)?;
        ensure_serves(&mut ensemble, &names(["old", "new"]))?;

        // Only server 3 keeps its files.
        ALL.into_iter().try_for_each(|id| ensemble.kill(id))?;
        [1, 2].into_iter().try_for_each(|id| ensemble.wipe(id))?;
        ensemble.start_program(3, &program)?;
        if others == Others::Apache {
            ensemble.start(1)?;
            ensemble.wait_until_new_leader(&[1, 3])?;
        } else {
            start_until(&mut ensemble, 1, WAITS)?;
        }
        ensemble.start_program(2, &program)?;
        ensure_serves(&mut ensemble, &names(["old", "new"]))?;
    }
    Ok(())
}
