//! `zab diff` with Apache ZooKeeper and its files.

use anyhow::{Result, ensure};
use client::{Acl, CreateMode};
use e2e::local::clients::Clients;
use e2e::local::ensemble::Ensemble;
use e2e::local::server::Kind::{Java, Zab};
use e2e::local::server::{Program, Server};
use e2e::local::writers::Writers;
use e2e::local::{java, process};
use e2e::scratch::Scratch;
use testkit::wait::InTime as _;

/// Returns the exit code and the lines of the result.
fn diff(arguments: &[&str]) -> Result<(Option<i32>, String)> {
    let output =
        process::command(e2e::zab_binary()).arg("diff").args(arguments).output_in_time()?;
    eprint!("{}", String::from_utf8_lossy(&output.stderr));
    Ok((output.status.code(), String::from_utf8(output.stdout)?))
}

#[test]
fn members_of_a_mixed_ensemble_have_no_difference_under_writes() -> Result<()> {
    let mut ensemble = Ensemble::new("diff-mixed", &[Java, Zab, Zab])?;
    ensemble.serve(&[1, 2, 3])?;
    let writers = Writers::start(ensemble.addresses(&[1, 2, 3]))?;
    let [apache, own] = [1, 2].map(|id| ensemble.address(id));
    let arguments = [&*apache, &own, "--stats", "--ephemerals"];
    for _ in 0..10 {
        let (code, lines) = diff(&arguments)?;
        ensure!(lines.lines().all(|line| line.starts_with("changing ")), "{lines}");
        ensure!(code == Some(if lines.is_empty() { 0 } else { 7 }), "{code:?}");
    }
    writers.finish()?;
    ensure!(diff(&arguments)? == (Some(0), String::new()));
    for id in [1, 2] {
        ensemble.wait_until_in_sync(&[1, 2, 3])?;
        ensemble.terminate(id)?;
        ensemble.wait_until_new_leader(&[3 - id, 3])?;
        let files = ensemble.directory_of(id).join("data").display().to_string();
        let result = diff(&[&ensemble.address(3), &files, "--stats"])?;
        ensure!(result == (Some(0), String::new()), "member {id}: {result:?}");
        ensemble.start(id)?;
        ensemble.wait_until_new_leader(&[1, 2, 3])?;
    }
    Ok(())
}

#[test]
#[ignore = "downloads six releases; run by `make test-long`"]
fn each_older_release_and_its_files_are_a_side() {
    for version in java::OLDER_VERSIONS {
        compare_with_release(version).expect(version);
    }
}

fn compare_with_release(version: &str) -> Result<()> {
    let scratch = Scratch::new("diff-older")?;
    let program = Program::JavaRelease(java::release_jars(version)?);
    let mut old = Server::serve(&program, scratch.path(), "preAllocSize=1024\n")?;
    let new = Server::temporary("diff-newer", Zab, "")?;
    let [left, right] = [&old, &new].map(|server| server.client_address().to_string());
    let clients = Clients::new()?;
    for (address, value) in [(&left, "old"), (&right, "newer")] {
        let (client, _) = clients.connect(address)?;
        for (path, data) in [("/app", "same"), ("/app/value", value)] {
            let mode = CreateMode::Persistent;
            clients.wait(client.create(path, data.as_bytes(), &[Acl::OPEN], mode))?;
        }
    }
    let expected = (Some(12), "data       /app/value: 3 bytes | 5 bytes\n".to_owned());
    let running = diff(&[&left, &right])?;
    old.kill()?;
    let stopped = diff(&[&old.data_directory().display().to_string(), &right])?;
    ensure!(running == expected && stopped == expected, "{running:?} {stopped:?}");
    Ok(())
}
