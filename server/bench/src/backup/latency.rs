//! Compares the latency of a load without backups and during backups.

use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;

use anyhow::{Result, anyhow, bail};
use e2e::local::server::Server;

use super::bench::{BackupBench, PASSWORD, USER, VALUE_BYTES, idle_command, timed};
use super::results::Latency;
use crate::load::{self, Target};
use crate::workload::{Pace, PathShape, Workload};

/// The operation mix, the sessions and the requests per second of the load. The load generator
/// spins before each request, so a higher rate would leave no CPU for the backup.
pub(super) const LOAD: (&str, usize, u32) = ("90/10", 16, 2000);

const JAVA_WARM_UP: Duration = Duration::from_secs(10);

/// Measures zab-server during `zab backup create`.
pub(super) fn of_zab(bench: &BackupBench, server: &Server) -> Result<Latency> {
    let (stores, address) = (bench.directory.join("single-backups"), server.client_address());
    measure(bench, server, |number| {
        let store = stores.join(number.to_string());
        Ok(timed(&mut bench.backup("create", &store, address))?.0)
    })
}

/// Measures Apache ZooKeeper during the `snapshot` command of its AdminServer.
pub(super) fn of_java(bench: &BackupBench, server: &Server) -> Result<Latency> {
    let url = format!("http://{}/commands/snapshot", server.admin_address()?);
    load::run(&workload(bench, Pace::Outstanding(4), JAVA_WARM_UP)?, &target(server))?;
    measure(bench, server, |_| {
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
        Ok(timed(&mut curl)?.0)
    })
}

/// `back_up` gets the number of the backup. It must delete no files, because freeing their blocks
/// can stall the server's syncs.
fn measure(
    bench: &BackupBench,
    server: &Server,
    back_up: impl Fn(usize) -> Result<Duration> + Sync,
) -> Result<Latency> {
    let (mut without, mut during, mut backups) = (Vec::new(), Vec::new(), Vec::new());
    for round in 1..=bench.rounds {
        let alone = p99_ms(bench, server)?;
        let has_load_ended = AtomicBool::new(false);
        let (disturbed, repeated) = thread::scope(|scope| {
            let repeat = scope.spawn(|| -> Result<()> {
                while backups.is_empty() || !has_load_ended.load(Ordering::Relaxed) {
                    backups.push(back_up(backups.len())?.as_secs_f64() * 1e3);
                }
                Ok(())
            });
            let disturbed = p99_ms(bench, server);
            has_load_ended.store(true, Ordering::Relaxed);
            (disturbed, repeat.join())
        });
        repeated.map_err(|_| anyhow!("the thread that takes the backups panicked"))??;
        let disturbed = disturbed?;
        eprintln!("  round {round}: p99 {alone:.2} ms without backups, {disturbed:.2} ms with");
        without.push(alone);
        during.push(disturbed);
    }
    Ok(Latency { p99_without_ms: without, p99_during_ms: during, backups_ms: backups })
}

fn p99_ms(bench: &BackupBench, server: &Server) -> Result<f64> {
    let workload = workload(bench, Pace::PerSecond(LOAD.2), bench.measured)?;
    let outcome = load::run(&workload, &target(server))?;
    match outcome.failure() {
        Some(failure) => bail!("the load failed: {failure}"),
        None => Ok(outcome.latency.p99_us / 1e3),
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
    Target { servers, read_back: true, ..Target::default() }
}
