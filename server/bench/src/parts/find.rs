//! Measures the time and the memory of `zab find`, and what it does to the reads of other clients.

use std::fs::{self, File};
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Result, anyhow, bail, ensure};
use serde::{Deserialize, Serialize};
use testkit::process;

use super::fill;
use super::standalone::TIMEOUT;
use crate::compare::plan::VALUE_BYTES;
use crate::cpu::process_figure;
use crate::load::{self, Target};
use crate::namespace::ROOT;
use crate::process::{Kind, Options, Servers};
use crate::workload::{Mix, Operation, Pace, PathShape, Workload};

/// The reads per second of the other clients.
pub const READ_RATE: u32 = 2000;

/// Each selects every znode. The second also reads every value.
const OPTIONS: [&str; 2] = ["--name=k*", "--data-regex=xxx"];

/// The time between two checks of the command's memory, which is gone once it has exited.
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// The unmeasured start of the reads.
const WARM_UP: Duration = Duration::from_millis(100);

/// The rounds of one search.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Search {
    /// The option of `zab find`.
    pub option: String,
    /// The size of the tree.
    pub znodes: u32,
    /// The results.
    pub rounds: Vec<Round>,
}

/// One run of the command.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Round {
    /// The time from its start to its exit.
    pub duration_ms: f64,
    /// Its highest resident memory.
    pub peak_bytes: u64,
    /// The p99 of the other clients before it, and while it runs.
    pub p99_ms: [f64; 2],
}

/// Searches `znodes` children of one parent with the binary `cli`. One parent is the shape for
/// which the command needs the most memory.
pub fn measure(
    zab: &Kind,
    cli: &Path,
    directory: &Path,
    znodes: u32,
    rounds: usize,
    measured: Duration,
) -> Result<Vec<Search>> {
    let servers = Servers::start(zab, 1, directory, &Options::default())?;
    let target = Target { read_back: false, ..servers.target() };
    fill::tree(target.servers[0], znodes)?;
    let round = |option: &str| {
        let before = read_p99_ms(&target, znodes, measured, || false)?;
        let has_ended = AtomicBool::new(false);
        let (search, meanwhile) = thread::scope(|scope| {
            let is_done = || has_ended.load(Ordering::Relaxed);
            let (target, output) = (&target, directory.join("found"));
            let reads = scope.spawn(move || read_p99_ms(target, znodes, TIMEOUT, is_done));
            // The first request of the command lists the parent, which the reads must not miss.
            thread::sleep(2 * WARM_UP);
            let search = search(cli, target, option, &output, znodes);
            has_ended.store(true, Ordering::Relaxed);
            (search, reads.join())
        });
        let meanwhile = meanwhile.map_err(|_| anyhow!("the thread of the reads panicked"))??;
        let (duration_ms, peak_bytes) = search?;
        Ok(Round { duration_ms, peak_bytes, p99_ms: [before, meanwhile] })
    };
    let repeat = |option: &str| {
        let rounds = (0..rounds).map(|_| round(option)).collect::<Result<_>>()?;
        Ok(Search { option: option.to_owned(), znodes, rounds })
    };
    OPTIONS.into_iter().map(repeat).collect()
}

/// Returns the command's time in ms, and its peak memory.
fn search(
    cli: &Path,
    target: &Target,
    option: &str,
    output: &Path,
    znodes: u32,
) -> Result<(f64, u64)> {
    let mut command = process::command(cli);
    command.args(["--server", &target.servers[0].to_string(), "find", ROOT, option]);
    let (start, mut peak_kib) = (Instant::now(), 0);
    let mut child = command.stdout(File::create(output)?).spawn()?;
    while child.try_wait()?.is_none() {
        peak_kib = process_figure(child.id(), "status", "VmHWM:").unwrap_or(peak_kib);
        thread::sleep(POLL_INTERVAL);
    }
    let duration_ms = start.elapsed().as_secs_f64() * 1e3;
    ensure!(child.wait()?.success(), "zab find {option} failed");
    let expected = u64::from(znodes) * (fill::path(0).len() as u64 + 1);
    ensure!(fs::metadata(output)?.len() == expected, "zab find {option} printed other paths");
    Ok((duration_ms, peak_kib << 10))
}

fn read_p99_ms(
    target: &Target,
    znodes: u32,
    measured: Duration,
    is_done: impl Fn() -> bool,
) -> Result<f64> {
    let workload = Workload {
        mix: Mix::only(Operation::Get),
        sessions: 16,
        pace: Pace::PerSecond(READ_RATE),
        value_bytes: VALUE_BYTES,
        keys: znodes,
        paths: PathShape::Short,
        warm_up: WARM_UP,
        measured,
    };
    let outcome = load::run_until(&workload, target, is_done)?;
    match outcome.failure() {
        Some(failure) => bail!("{failure}"),
        None => Ok(outcome.latency.p99_us / 1e3),
    }
}
