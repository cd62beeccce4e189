//! Compares the latency of a load without backups and during backups.

use std::fs;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;

use anyhow::{Result, anyhow, bail};
use e2e::local::server::Server;

use super::bench::{BackupBench, PASSWORD, USER, VALUE_BYTES, idle_command, timed};
use super::results::{Latency, median};
use crate::load::{self, Target};
use crate::workload::{Pace, PathShape, Workload};

/// The operation mix, the sessions and the requests per second of the load. The load generator
/// spins before each request, so a higher rate would leave no CPU for the backup.
pub(super) const LOAD: (&str, usize, u32) = ("90/10", 16, 2000);

const JAVA_WARM_UP: Duration = Duration::from_secs(10);

/// Measures zab-server during `zab backup create`.
pub(super) fn of_zab(bench: &BackupBench, server: &Server) -> Result<Latency> {
    let (store, address) = (bench.directory.join("single-backup"), server.client_address());
    measure(bench, server, || {
        let (took, _) = timed(&mut bench.backup("create", &store, address))?;
        fs::remove_dir_all(&store)?;
        Ok(took)
    })
}

/// Measures Apache ZooKeeper during the `snapshot` command of its AdminServer.
pub(super) fn of_java(bench: &BackupBench, server: &Server) -> Result<Latency> {
    let url = format!("http://{}/commands/snapshot", server.admin_address()?);
    let files = server.data_directory().join("version-2");
    load::run(&workload(bench, Pace::Outstanding(4), JAVA_WARM_UP)?, &target(server))?;
    measure(bench, server, || {
        let mut curl = idle_command(Path::new("curl"));
        curl.args([
            "--fail",
            "--silent",
            "--show-error",
            "--noproxy",
            "*",
            "--output",
            "/dev/null",
        ]);
        curl.args(["--header", &format!("Authorization: digest {USER}:{PASSWORD}"), &url]);
        let (took, _) = timed(&mut curl)?;
        // Each snapshot stays on the server's disk, and this server is never restarted.
        for file in fs::read_dir(&files)?.flatten() {
            if file.file_name().to_string_lossy().starts_with("snapshot.") {
                fs::remove_file(file.path())?;
            }
        }
        Ok(took)
    })
}

fn measure(
    bench: &BackupBench,
    server: &Server,
    back_up: impl Fn() -> Result<Duration> + Sync,
) -> Result<Latency> {
    let (mut without, mut during, mut backups) = (Vec::new(), Vec::new(), Vec::new());
    for round in 1..=bench.rounds {
        let alone = p99(bench, server)?;
        let has_load_ended = AtomicBool::new(false);
        let (disturbed, repeated) = thread::scope(|scope| {
            let repeat = scope.spawn(|| -> Result<()> {
                while !has_load_ended.load(Ordering::Relaxed) {
                    backups.push(back_up()?);
                }
                Ok(())
            });
            let disturbed = p99(bench, server);
            has_load_ended.store(true, Ordering::Relaxed);
            (disturbed, repeat.join())
        });
        repeated.map_err(|_| anyhow!("the thread that takes the backups panicked"))??;
        let disturbed = disturbed?;
        eprintln!("  round {round}: p99 {alone:.2?} without backups, {disturbed:.2?} during them");
        without.push(alone);
        during.push(disturbed);
    }
    Ok(Latency {
        p99_without: median(without),
        p99_during: median(during),
        backup: median(backups),
    })
}

fn p99(bench: &BackupBench, server: &Server) -> Result<Duration> {
    let workload = workload(bench, Pace::PerSecond(LOAD.2), bench.measured)?;
    let outcome = load::run(&workload, &target(server))?;
    match outcome.failure() {
        Some(failure) => bail!("the load failed: {failure}"),
        None => Ok(Duration::from_secs_f64(outcome.latency.p99_us / 1e6)),
    }
}

fn workload(bench: &BackupBench, pace: Pace, measured: Duration) -> Result<Workload> {
    Ok(Workload {
        mix: LOAD.0.parse()?,
        sessions: LOAD.1,
        pace,
        value_bytes: VALUE_BYTES,
        keys: bench.znodes.min(10_000),
        paths: PathShape::Deep,
        warm_up: Duration::from_millis(500),
        measured,
    })
}

fn target(server: &Server) -> Target {
    let servers = vec![server.client_address()];
    Target { servers, secure: None, processes: Vec::new(), read_back: true }
}
