//! The cleanup scripts that guides for Apache ZooKeeper put into cron lose no acknowledged write.
//! The servers have the default sizes of log files and snapshots.

use std::fs;
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use client::{Acl, Client, CreateMode, Watch};
use e2e::local::clients::Clients;
use e2e::local::ensemble::Ensemble;
use e2e::local::java;
use e2e::local::process::{self, Process};
use e2e::local::server::Kind::{self, Java, Zab};
use e2e::local::server::{Server, TIMEOUT};
use e2e::scratch::Scratch;
use e2e::wait::poll_for;
use futures::future::try_join_all;

const ALL: [u8; 3] = [1, 2, 3];

/// Each script runs in `version-2`.
const KEEP_THREE: &str =
    "for kind in log snapshot; do ls -t $kind.* | tail -n +4 | xargs rm -f; done";
const GREP_LOG: &str = "ls -t | grep log | tail -n +4 | xargs rm -f";
/// The ensemble has been quiet for eight days. The server may purge a file that `find` has listed.
const BY_AGE: &str = "find .. -ignore_readdir_race -type f -exec touch -c -d '8 days ago' {} + && \
                      find .. -ignore_readdir_race -type f -mtime +7 -delete";
/// A script that also deletes the links.
const ALL_BUT_NEWEST: &str = "rm -rf ../zab-links && ls -t log.* | tail -n +2 | xargs rm -f";
const ZK_CLEANUP: &str = "set -f; $CLEANUP .. .. -n 3";

/// The harness has log files of 1 MiB. These tests need the size that users have.
const DEFAULT_FILES: &str = "preAllocSize=65536\n";

/// The writes that go to one znode. Each batch has its own, so that a gap in the log shows.
const BATCH: usize = 250;

fn run(script: &str, kind: Kind, directory: &Path) -> Result<()> {
    let cleanup = match kind {
        Zab => e2e::repository().join("server/packaging/zkCleanup.sh").display().to_string(),
        Java => format!(
            "java -cp {}/* org.apache.zookeeper.server.PurgeTxnLog",
            java::jars()?.display()
        ),
    };
    let mut command = process::command("sh");
    command.args(["-c", script]).env("CLEANUP", cleanup);
    let output = command.current_dir(directory.join("data/version-2")).output()?;
    ensure!(output.status.success(), "{script}: {output:?}");
    Ok(())
}

/// Writes values of `bytes` bytes, and adds their number to `written`.
fn write(clients: &Clients, to: &str, count: usize, bytes: usize, written: &mut i32) -> Result<()> {
    let (client, _events) = clients.connect(to)?;
    let value = vec![b'x'; bytes];
    for _ in 0..count.div_ceil(BATCH) {
        let path = format!("/batch-{written}");
        clients.wait(client.create(&path, b"", &[Acl::OPEN], CreateMode::Persistent))?;
        clients.wait(try_join_all((0..BATCH).map(|_| client.set_data(&path, &value, -1))))?;
        // The tree stays small.
        clients.wait(client.set_data(&path, b"", -1))?;
        *written += BATCH as i32 + 1;
    }
    Ok(())
}

/// Makes the tree too large for the snapshots that only release links. zab-server then takes
/// snapshots in proportion to the tree.
fn enlarge_tree(clients: &Clients, to: &str) -> Result<()> {
    let (client, value) = (clients.connect(to)?.0, vec![b'x'; 500_000]);
    for _ in 0..140 {
        let mode = CreateMode::PersistentSequential;
        clients.wait(client.create("/large-", &value, &[Acl::OPEN], mode))?;
    }
    Ok(())
}

/// Fills a few log files of at most 1 MiB, and waits for the snapshots that release their links.
/// For a minute after that, each new log file stays needed.
fn use_up_extra_snapshot(
    clients: &Clients,
    ensemble: &Ensemble,
    ids: &[u8],
    written: &mut i32,
) -> Result<()> {
    write(clients, &ensemble.address(1), 500, 5000, written)?;
    ids.iter().try_for_each(|id| ensemble.wait_for_line(*id, 0, &["snapshot written"]))
}

fn count_writes(clients: &Clients, client: &Client) -> Result<i32> {
    let names = clients.wait(client.get_children("/", Watch::No))?;
    let paths = names.iter().filter(|it| it.starts_with("batch-")).map(|it| format!("/{it}"));
    paths.map(|path| Ok(clients.wait(client.get_data(&path, Watch::No))?.1.version)).sum()
}

fn zab(words: &[&str], store: &Path) -> std::process::Command {
    let mut command = process::command(e2e::zab_binary());
    command.args(words).arg(store).env("ZABCLI_PASSWORD", "test");
    command
}

/// Waits until the archive reaches the end of the history, and checks that it has no gap.
fn ensure_archived(ensemble: &Ensemble, store: &Path) -> Result<()> {
    let zxid = |text: &str| i64::from_str_radix(text.trim_start_matches("0x"), 16).ok();
    let end = ensemble.running(1)?.zxid().and_then(|it| zxid(&it)).context("no zxid")?;
    let ranges = poll_for(TIMEOUT, "the archive to be current", || {
        let output = zab(&["backup", "list", "--json"], store).output()?;
        let listing: serde_json::Value = serde_json::from_slice(&output.stdout)?;
        let ranges = listing["ranges"].as_array().cloned().unwrap_or_default();
        let is_current = ranges.iter().any(|it| it["toZxid"].as_str().and_then(zxid) >= Some(end));
        Ok(is_current.then_some(ranges))
    })?;
    ensure!(ranges.len() == 1, "the archive has a gap: {ranges:?}");
    Ok(())
}

#[test]
fn scripts_on_all_servers_at_once_lose_no_write() -> Result<()> {
    let (clients, mut written) = (Clients::new()?, 0);
    let mut ensemble = Ensemble::with_lines("cleanup", &[Zab; 3], DEFAULT_FILES)?;
    ensemble.serve(&ALL)?;
    write(&clients, &ensemble.address(1), 15_000, 5000, &mut written)?;
    // The second log file causes a snapshot, and the next four are all needed.
    ALL.iter().try_for_each(|id| ensemble.wait_for_line(*id, 0, &["snapshot written"]))?;
    write(&clients, &ensemble.address(1), 42_000, 5000, &mut written)?;
    ensemble.wait_until_in_sync(&ALL)?;
    for (script, is_running) in [(KEEP_THREE, false), (GREP_LOG, true), (ALL_BUT_NEWEST, true)] {
        for id in ALL {
            if !is_running {
                ensemble.kill(id)?;
            }
            run(script, Zab, ensemble.directory_of(id))?;
        }
        if is_running {
            ALL.iter().try_for_each(|id| ensemble.terminate(*id))?;
        }
        ensemble.serve(&ALL)?;
        for id in ALL {
            let found = count_writes(&clients, &clients.connect(&ensemble.address(id))?.0)?;
            ensure!(found == written, "server {id} has {found} of {written} writes after {script}");
            // A resync from the others would hide a loss.
            ensure!(!ensemble.log(id).contains("quarantined"), "{}", ensemble.log(id));
        }
    }
    ensemble.wait_for_line(1, 0, &["ERROR", "autopurge", "version-2/log."])
}

#[test]
fn snapshot_replaces_the_log_files_that_are_too_many_to_keep_open() -> Result<()> {
    let (clients, mut written) = (Clients::new()?, 0);
    let mut ensemble = Ensemble::new("cleanup-many", &[Zab; 2])?;
    // The servers then keep 32 of about 50 log files open.
    ensemble.prefix = ["prlimit", "--nofile=1024"].map(str::to_owned).into();
    ensemble.serve(&[1, 2])?;
    use_up_extra_snapshot(&clients, &ensemble, &[1, 2], &mut written)?;
    write(&clients, &ensemble.address(1), 10_000, 5000, &mut written)?;
    ensemble.wait_until_in_sync(&[1, 2])?;
    for id in [1, 2] {
        let from = ensemble.log(id).len();
        run(ALL_BUT_NEWEST, Zab, ensemble.directory_of(id))?;
        ensemble.wait_for_line(id, from, &["ERROR", "no longer has it open"])?;
        ensemble.wait_for_line(id, from, &["snapshot written"])?;
    }
    [1, 2].into_iter().try_for_each(|id| ensemble.kill(id))?;
    ensemble.serve(&[1, 2])?;
    ensure!(count_writes(&clients, &clients.connect(&ensemble.address(1))?.0)? == written);
    ensure!(!ensemble.log(1).contains("quarantined"), "{}", ensemble.log(1));
    Ok(())
}

#[test]
fn archive_has_no_gap_after_the_scripts() -> Result<()> {
    let (clients, mut written) = (Clients::new()?, 0);
    let lines = "DigestAuthenticationProvider.superDigest=super:D/InIHSb7yEEbrWz8b9l71RjZJU=\n\
                 preAllocSize=256\n";
    let mut ensemble = Ensemble::with_lines("cleanup-archive", &[Zab; 3], lines)?;
    ensemble.serve(&ALL)?;
    let (store, servers) = (ensemble.directory().join("archive"), ensemble.addresses(&ALL));
    fs::create_dir(&store)?;
    let start = || {
        let mut command = zab(&["backup", "run", "--interval", "200ms"], &store);
        command.args(["--server", &servers, "--user", "super", "--digest"]);
        Process::start(command, &ensemble.directory().join("archiver.log"))
    };
    let mut archiver = start()?;
    use_up_extra_snapshot(&clients, &ensemble, &ALL, &mut written)?;
    ensure_archived(&ensemble, &store)?;
    for script in [KEEP_THREE, ALL_BUT_NEWEST] {
        // The archiver needs the deleted files only if it is behind.
        archiver.kill()?;
        write(&clients, &servers, 1000, 2000, &mut written)?;
        for id in ALL {
            let from = ensemble.log(id).len();
            run(script, Zab, ensemble.directory_of(id))?;
            ensemble.wait_for_line(id, from, &["ERROR", "has restored", "version-2/log."])?;
        }
        archiver = start()?;
        write(&clients, &servers, 1, 100, &mut written)?;
        ensure_archived(&ensemble, &store)?;
    }
    Ok(())
}

/// What happens to the server around the script.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Event {
    /// The server runs, and is stopped right after the script.
    Restart,
    /// The server runs, and is killed after the script.
    Kill,
    /// The server was killed before the script.
    Stopped,
    /// The same for a follower that was restarted four times.
    FourRestarts,
}

/// Returns a killed ensemble, the number of its writes, and the follower that was restarted.
fn history(
    clients: &Clients,
    kind: Kind,
    bytes: usize,
    is_large: bool,
) -> Result<(Ensemble, i32, u8)> {
    let mut ensemble = Ensemble::with_lines("cleanup-table", &[kind; 3], DEFAULT_FILES)?;
    let mut written = 0;
    let leader = ensemble.serve(&ALL)?;
    let (address, follower) = (ensemble.address(leader), leader % 3 + 1);
    if is_large {
        enlarge_tree(clients, &address)?;
        write(clients, &address, 100_000, 10, &mut written)?;
    }
    write(clients, &address, (225_000_000 / bytes).min(120_000), bytes, &mut written)?;
    for _ in 0..4 {
        ensemble.terminate(follower)?;
        ensemble.start(follower)?;
        ensemble.wait_until_serving(&ALL)?;
        write(clients, &ensemble.address(follower), 1, 100, &mut written)?;
    }
    ensemble.wait_until_in_sync(&ALL)?;
    // The leader's last records may be applied before they are synced.
    ensemble.terminate(leader)?;
    ALL.iter().filter(|id| **id != leader).try_for_each(|id| ensemble.kill(*id))?;
    Ok((ensemble, written, follower))
}

/// Returns the writes that a copy of the server in `from` has after the script. It runs alone, so
/// that no leader hides a loss.
fn survivors(
    clients: &Clients,
    kind: Kind,
    from: &Path,
    script: &str,
    event: Event,
) -> Result<i32> {
    let copy = from.with_file_name("copy");
    let _ = fs::remove_dir_all(&copy);
    fs::create_dir(&copy)?;
    ensure!(process::command("cp").arg("-a").arg(from.join("data")).arg(&copy).status()?.success());
    let is_running = matches!(event, Event::Restart | Event::Kill);
    let server = is_running.then(|| Server::serve_standalone(kind, &copy, "")).transpose()?;
    run(script, kind, &copy)?;
    match (server, event) {
        (Some(mut server), Event::Restart) => drop(server.terminate()?),
        (Some(mut server), _) => server.kill()?,
        (None, _) => {}
    }
    let Ok(server) = Server::serve_standalone(kind, &copy, "") else { return Ok(0) };
    count_writes(clients, &clients.connect(&server.client_address().to_string())?.0)
}

/// Prints every cell, and returns those that lose writes.
fn table(kind: Kind) -> Result<Vec<(&'static str, Event)>> {
    let (clients, mut losses) = (Clients::new()?, Vec::new());
    for (bytes, is_large) in
        [100, 5000, 100_000].into_iter().flat_map(|it| [(it, false), (it, true)])
    {
        let (ensemble, written, restarted) = history(&clients, kind, bytes, is_large)?;
        for script in [KEEP_THREE, GREP_LOG, BY_AGE, ZK_CLEANUP] {
            for event in [Event::Restart, Event::Kill, Event::Stopped, Event::FourRestarts] {
                let other = (restarted + 1) % 3 + 1;
                let id = if event == Event::FourRestarts { restarted } else { other };
                let found = survivors(&clients, kind, ensemble.directory_of(id), script, event)?;
                println!(
                    "{kind:?} | {bytes} B | large tree: {is_large} | {script:.20} | {event:?} | \
                     {found} of {written}"
                );
                losses.extend((found != written).then_some((script, event)));
            }
        }
    }
    Ok(losses)
}

#[test]
#[ignore = "takes five minutes; make test-long runs it"]
fn server_that_keeps_running_restores_an_emptied_directory() -> Result<()> {
    let (clients, mut written) = (Clients::new()?, 0);
    let home = Scratch::new("cleanup-emptied")?;
    let mut server = Server::serve_standalone(Zab, home.path(), DEFAULT_FILES)?;
    let address = server.client_address().to_string();
    write(&clients, &address, 1, 100, &mut written)?;
    run(BY_AGE, Zab, home.path())?;
    let deleted = Instant::now();
    write(&clients, &address, 1, 100, &mut written)?;
    poll_for(store::EMPTIED_WAIT + TIMEOUT, "the files to be restored", || {
        Ok(home.path().join("data/version-2/snapshot.0").exists().then_some(()))
    })?;
    ensure!(deleted.elapsed() + Duration::from_secs(1) >= store::EMPTIED_WAIT);
    server.kill()?;
    let server = Server::serve_standalone(Zab, home.path(), DEFAULT_FILES)?;
    let client = clients.connect(&server.client_address().to_string())?.0;
    ensure!(count_writes(&clients, &client)? == written);
    Ok(())
}

#[test]
#[ignore = "takes minutes; make test-long runs it"]
fn table_loses_writes_only_where_apache_zookeeper_does() -> Result<()> {
    let losses = table(Zab)?;
    ensure!(losses.iter().all(|(script, _)| *script == BY_AGE), "{losses:?}");
    Ok(())
}

#[test]
#[ignore = "takes minutes; make test-long runs it"]
fn table_of_apache_zookeeper_loses_writes_whenever_files_are_deleted_by_age() -> Result<()> {
    let losses = table(Java)?;
    ensure!(losses.iter().filter(|(script, _)| *script == BY_AGE).count() == 24, "{losses:?}");
    Ok(())
}
