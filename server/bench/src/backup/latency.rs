//! Compares the latency of a load without backups and during backups.

use std::fs;
use std::path::Path;
use std::process::Command;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;

use anyhow::{Result, anyhow, bail};
use e2e::local::server::Server;

use super::bench::{BackupBench, PASSWORD, USER, VALUE_BYTES, idle_command, timed};
use super::results::{Backup, Latency};
use crate::load::{self, Target};
use crate::workload::{Pace, PathShape, Workload};

/// The operation mix, the sessions and the requests per second of the load. The load generator
/// spins before each request, so a higher rate would leave no CPU for the backup.
pub(super) const LOAD: (&str, usize, u32) = ("90/10", 16, 2000);

/// The command that compresses the snapshot of Apache ZooKeeper with gzip. It is in Debian's
/// package `isal`, and takes a quarter of the CPU time of `pigz --fast` for a smaller file.
pub(super) const COMPRESSOR: [&str; 2] = ["igzip", "-1"];

const JAVA_WARM_UP: Duration = Duration::from_secs(10);

/// Measures zab-server during `zab backup create`.
pub(super) fn of_zab(bench: &BackupBench, server: &Server) -> Result<Latency> {
    let address = server.client_address();
    measure(bench, server, "zab-backups", |store| bench.backup("create", store, address))
}

/// Measures Apache ZooKeeper while the `snapshot` command of its AdminServer is downloaded,
/// compressed and stored with a sync.
pub(super) fn of_java(bench: &BackupBench, server: &Server) -> Result<Latency> {
    let script = format!(
        "set -o errexit -o pipefail
         mkdir --parents \"$1\"
         curl --fail --silent --show-error --noproxy '*' \
           --header 'Authorization: digest {USER}:{PASSWORD}' http://{}/commands/snapshot |
           {} > \"$1/snapshot.gz\"
         sync \"$1/snapshot.gz\" \"$1\"",
        server.admin_address()?,
        COMPRESSOR.join(" "),
    );
    load::run(&workload(bench, Pace::Outstanding(4), JAVA_WARM_UP)?, &target(server))?;
    measure(bench, server, "java-backups", |store| {
        let mut shell = idle_command(Path::new("bash"));
        shell.args(["-c", &script, "backup"]).arg(store);
        shell
    })
}

/// `command` gets a new directory below the subdirectory `name` for each backup. No file is deleted
/// meanwhile, because freeing its blocks can stall the server's syncs.
fn measure(
    bench: &BackupBench,
    server: &Server,
    name: &str,
    command: impl Fn(&Path) -> Command + Sync,
) -> Result<Latency> {
    let back_up = |number: usize| -> Result<Backup> {
        let store = bench.directory.join(name).join(number.to_string());
        let (duration, _) = timed(&mut command(&store))?;
        Ok(Backup { duration_ms: duration.as_secs_f64() * 1e3, stored_bytes: size(&store)? })
    };
    let (mut without, mut during, mut backups) = (Vec::new(), Vec::new(), Vec::new());
    for round in 1..=bench.rounds {
        let alone = p99_ms(bench, server)?;
        let has_load_ended = AtomicBool::new(false);
        let (disturbed, repeated) = thread::scope(|scope| {
            let repeat = scope.spawn(|| -> Result<()> {
                while backups.is_empty() || !has_load_ended.load(Ordering::Relaxed) {
                    backups.push(back_up(backups.len())?);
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
    Ok(Latency { p99_without_ms: without, p99_during_ms: during, backups })
}

/// Returns the size of all files below `directory`, in bytes.
fn size(directory: &Path) -> Result<u64> {
    let mut bytes = 0;
    for entry in fs::read_dir(directory)? {
        let entry = entry?;
        let metadata = entry.metadata()?;
        bytes += if metadata.is_dir() { size(&entry.path())? } else { metadata.len() };
    }
    Ok(bytes)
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
