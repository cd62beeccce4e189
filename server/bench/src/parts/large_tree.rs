//! Measures what a write costs in a small and in a large tree, with the snapshots that a server
//! takes on its own schedule.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, bail};
use e2e::wait::poll_for;
use serde::{Deserialize, Serialize};

use super::standalone::{HEAP_MIB, Standalone, TIMEOUT, snapshots_on_request};
use super::{fill, restart};
use crate::compare::plan;
use crate::load::{self, Target};
use crate::process::{Kind, delete_directory};
use crate::report::Outcome;
use crate::workload::Workload;

/// The directory of a server's snapshots and logs, below its own.
const FILES: &str = "data/version-2";

/// The largest heap of a JVM. It leaves 4 GiB of a machine with 24 GiB.
const HEAP_MIB_MAX: u32 = 20 << 10;

/// The settings with which a JVM without digests reads the snapshot of zab-server, and does not
/// collect its whole heap when it loads more classes.
const JAVA_LINES: &str = "-Dzookeeper.serializeLastProcessedZxid.enabled=false\n\
                          SERVER_JVMFLAGS=-XX:MetaspaceSize=256m\n";

/// The time between two checks for a new snapshot. The load runs at most this much longer.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// A server that writes nothing for this long has finished the snapshot of its start.
const IDLE_TIME: Duration = Duration::from_secs(1);

/// A snapshot from which each server starts.
#[derive(Debug, Serialize)]
pub struct Tree {
    znodes: u32,
    snapshot_bytes: u64,
    /// The directory that holds only the snapshot.
    directory: PathBuf,
}

/// The results of one server for one tree.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct LargeTree {
    /// The number of znodes.
    pub znodes: u32,
    /// The writes per second.
    pub rate: f64,
    /// The 99th percentile latency, in µs.
    pub p99_us: f64,
    /// The mean number of writes from the start of one snapshot to that of the next.
    pub writes_per_snapshot: u32,
    /// The bytes of the log for each write, plus its share of a snapshot.
    pub disk_bytes_each: f64,
    /// The bytes of the log alone for each write.
    pub log_bytes_each: Option<f64>,
}

/// Returns the heap of a JVM. The old generation is two thirds of it, and a znode takes 430 bytes.
#[must_use]
pub fn heap_mib(znodes: u32) -> u32 {
    (znodes >> 10).clamp(HEAP_MIB.1, HEAP_MIB_MAX)
}

/// Returns the `snapCount` of Apache ZooKeeper. With its default, one snapshot of a large tree
/// would follow another.
#[must_use]
pub fn snap_count(znodes: u32) -> u32 {
    (znodes / 4).max(1_000_000)
}

/// Lets `writer` create `znodes` znodes, and keeps their snapshot below `parent`.
pub fn create(writer: &Kind, parent: &Path, znodes: u32) -> Result<Tree> {
    let (own, directory) = (parent.join("writer"), parent.join(znodes.to_string()));
    let (server, _) = Standalone::start(writer, &own, HEAP_MIB, &snapshots_on_request())?;
    fill::tree(server.server.client_address(), znodes)?;
    server.take_snapshot()?;
    drop(server);
    let newest = snapshots(&own).max();
    let (zxid, snapshot_bytes) = newest.context("the server wrote no snapshot")?;
    let name = format!("snapshot.{zxid:x}");
    fs::create_dir_all(&directory)?;
    fs::rename(own.join(FILES).join(&name), directory.join(&name))?;
    delete_directory(&own)?;
    Ok(Tree { znodes, snapshot_bytes, directory })
}

/// Starts a server on a copy of `tree`, and writes until it finishes a snapshot. After `warm_up`,
/// the load takes at least `shortest`.
pub fn measure(
    kind: &Kind,
    parent: &Path,
    tree: &Tree,
    warm_up: Duration,
    shortest: Duration,
) -> Result<LargeTree> {
    let (znodes, directory) = (tree.znodes, parent.join(tree.znodes.to_string()));
    let server = start(kind, &directory, tree)?;
    let (first_zxid, bytes_before) = (server.zxid()?, server.written_bytes()?);
    // Apache ZooKeeper writes a snapshot under its final name, and the tree keeps its size.
    let is_new =
        |&(zxid, bytes): &(u64, u64)| zxid > first_zxid && bytes >= tree.snapshot_bytes / 100 * 99;
    let (mut finished, earliest_end) =
        (BTreeSet::<u64>::new(), Instant::now() + warm_up + shortest);
    let workload = Workload { keys: znodes, warm_up, ..plan::writes().workload(TIMEOUT) };
    let outcome = load_until(&server, &workload, || {
        let known = finished.len();
        finished.extend(snapshots(&directory).filter(is_new).map(|(zxid, _)| zxid));
        finished.len() > known && Instant::now() >= earliest_end
    })?;
    let (writes, bytes) = (server.zxid()? - first_zxid, server.written_bytes()? - bytes_before);

    // The writes during the last snapshot count towards the next one.
    let last_zxid = finished.last().context("the server took no snapshot under the load")?;
    let count = finished.len() as u64;
    let writes_per_snapshot = u32::try_from((last_zxid - first_zxid) / count)?;
    let log_bytes = bytes.checked_sub(count * tree.snapshot_bytes);
    let log_bytes = log_bytes.context("Linux does not count the writes to this file system")?;
    let log_bytes_each = log_bytes as f64 / writes as f64;
    let disk_bytes_each =
        log_bytes_each + tree.snapshot_bytes as f64 / f64::from(writes_per_snapshot);
    let (rate, p99_us) = (outcome.rate, outcome.latency.p99_us);
    Ok(LargeTree {
        znodes,
        rate,
        p99_us,
        writes_per_snapshot,
        disk_bytes_each,
        log_bytes_each: Some(log_bytes_each),
    })
}

/// Starts a server on a copy of `tree`, and waits until the snapshot of its start is on the disk.
fn start(kind: &Kind, directory: &Path, tree: &Tree) -> Result<Standalone> {
    restart::copy_durably(&tree.directory, &directory.join(FILES))?;
    let lines = if kind.is_java() {
        format!("{JAVA_LINES}-Dzookeeper.snapCount={}\n", snap_count(tree.znodes))
    } else {
        String::new()
    };
    let heap = heap_mib(tree.znodes);
    let (server, client) = Standalone::start(kind, directory, (heap, heap), &lines)?;
    client.close()?;
    poll_for(TIMEOUT, "the server to stop writing", || {
        let before = server.written_bytes()?;
        thread::sleep(IDLE_TIME);
        Ok((server.written_bytes()? == before).then_some(()))
    })?;
    rustix::fs::syncfs(File::open(directory)?)?;
    Ok(server)
}

/// Runs `workload` until `is_done`. The load has a thread of its own, so `is_done` may block.
fn load_until(
    server: &Standalone,
    workload: &Workload,
    mut is_done: impl FnMut() -> bool,
) -> Result<Outcome> {
    let servers = vec![server.server.client_address()];
    let target = Target { servers, read_back: true, ..Target::default() };
    let has_ended = AtomicBool::new(false);
    let outcome = thread::scope(|scope| {
        let writes = scope.spawn(|| load::run_until(workload, &target, || has_ended.load(Relaxed)));
        while !writes.is_finished() && !is_done() {
            thread::sleep(POLL_INTERVAL);
        }
        has_ended.store(true, Relaxed);
        writes.join().expect("the load does not panic")
    })?;
    match outcome.failure() {
        Some(failure) => bail!("{failure}"),
        None => Ok(outcome),
    }
}

/// Returns the zxid and the size in bytes of each snapshot of the server in `directory`.
fn snapshots(directory: &Path) -> impl Iterator<Item = (u64, u64)> {
    fs::read_dir(directory.join(FILES)).into_iter().flatten().flatten().filter_map(|file| {
        let name = file.file_name().into_string().ok()?;
        let zxid = u64::from_str_radix(name.strip_prefix("snapshot.")?, 16).ok()?;
        Some((zxid, file.metadata().ok()?.len()))
    })
}
