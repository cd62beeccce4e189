//! Measures the start and the memory of each server with a [tree like
//! ClickHouse's](crate::clickhouse_tree), and the `zab` commands that visit all of it.

use std::cell::RefCell;
use std::fs::{self, File};
use std::net::SocketAddr;
use std::path::Path;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use e2e::local::python::with_chdb;
use e2e::wait::poll_for;
use jute::OpCode;
use jute::multi::{MultiOp, MultiRequest};
use serde::{Deserialize, Serialize};
use testkit::process;
use testkit::raw_client::RawClient;

use super::standalone::{HEAP_MIB, Standalone, TIMEOUT};
use super::tool::Unavailable;
use super::{keeper, large_tree, restart};
use crate::clickhouse_tree::{self, ROOT};
use crate::compare::plan::Row;
use crate::cpu::{CpuTimes, children_cpu, process_figure};
use crate::load;
use crate::process::{Kind, delete_directory};
use crate::requests::{create, read};
use crate::workload::Workload;

/// The number of creates in one `multi` for Keeper.
const BATCH: usize = 500;

/// The writes after which Keeper takes a snapshot.
const KEEPER_SNAPSHOT_DISTANCE: i64 = 100_000;

/// The time between two checks of a command's memory, which is gone once it has exited.
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// The starts of one server with one tree. The figures exclude those of a start without data.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Starts {
    /// The number of znodes.
    pub znodes: u32,
    /// The time of each start until the server has answered a read, in ms.
    pub times_ms: Vec<f64>,
    /// The resident memory for each znode, or the live heap of a JVM.
    pub bytes_each: f64,
}

/// One run of a command.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ToolRun {
    /// The name of the command.
    pub name: String,
    /// The number of znodes.
    pub znodes: u32,
    /// The time from its start to its exit, in ms.
    pub duration_ms: f64,
    /// Its CPU time for each znode, in µs.
    pub cpu_us: f64,
    /// The server's CPU time for each znode, in µs.
    pub server_cpu_us: f64,
    /// Its highest resident memory.
    pub peak_bytes: u64,
}

/// Starts `kind` `trials` times on the snapshot of `znodes` znodes in the `dataDir` `tree`. The
/// memory of zab-server is read after `idle`.
pub fn measure(
    kind: &Kind,
    directory: &Path,
    (tree, znodes): (&Path, u32),
    trials: usize,
    idle: Duration,
) -> Result<Starts> {
    let heap = large_tree::heap_mib(znodes);
    let start = |path: &str| {
        let began = Instant::now();
        let (server, mut client) = Standalone::start(kind, directory, (heap, heap), "")?;
        client.call(OpCode::Exists, &read(path))?.expect_ok(|| format!("read {path}"))?;
        anyhow::Ok((server, began.elapsed().as_secs_f64() * 1e3))
    };
    let memory = |server: &Standalone| match server.live_heap_bytes()? {
        Some(bytes) => Ok(bytes),
        None => server.resident_bytes(),
    };
    let (mut server, empty_ms) = start("/")?;
    let empty_bytes = memory(&server)?;
    let mut times_ms = Vec::new();
    for _ in 0..trials {
        server.server.pause()?;
        delete_directory(&directory.join("data"))?;
        restart::copy_durably(tree, &directory.join("data"))?;
        // As in a real restart, the old process frees its memory just before the new one starts.
        drop(server);
        let time_ms;
        (server, time_ms) = start(ROOT)?;
        times_ms.push(time_ms - empty_ms);
    }
    if !kind.is_java() {
        thread::sleep(idle);
    }
    let bytes_each = (memory(&server)? - empty_bytes) as f64 / f64::from(znodes);
    Ok(Starts { znodes, times_ms, bytes_each })
}

/// Like [`measure`], for the Keeper that chdb embeds. It reads no snapshot of ZooKeeper, so a
/// client creates about `wanted` znodes first.
pub fn measure_keeper(directory: &Path, wanted: u32, trials: usize) -> Result<Starts> {
    let python = with_chdb().context(Unavailable("it needs Python, and chdb-core from PyPI"))?;
    let start = |path: &str| {
        let began = Instant::now();
        let server = keeper::Server::start(&python, directory, &[])?;
        let mut client = RawClient::connect(server.address(), 40_000)?;
        client.call(OpCode::Exists, &read(path))?.expect_ok(|| format!("read {path}"))?;
        anyhow::Ok((server, began.elapsed().as_secs_f64() * 1e3))
    };
    let memory = |server: &keeper::Server| process_figure(server.id(), "status", "VmRSS:");
    drop(start("/")?);
    let (mut server, empty_ms) = start("/")?;
    let empty_kib = memory(&server)?;
    let znodes = fill(server.address(), wanted)?;
    take_keeper_snapshot(&server, directory)?;
    let mut times_ms = Vec::new();
    for _ in 0..trials {
        drop(server);
        let time_ms;
        (server, time_ms) = start(ROOT)?;
        times_ms.push(time_ms - empty_ms);
    }
    let bytes_each = ((memory(&server)? - empty_kib) << 10) as f64 / f64::from(znodes);
    Ok(Starts { znodes, times_ms, bytes_each })
}

/// Creates the tree through a client, and returns the number of its znodes.
fn fill(address: SocketAddr, wanted: u32) -> Result<u32> {
    let mut znodes = Vec::new();
    clickhouse_tree::generate(wanted, |znode| {
        znodes.push((znode.path.to_owned(), znode.data.to_vec()));
        Ok(())
    })?;
    let mut client = RawClient::connect(address, 40_000)?;
    // Keeper has the root already.
    for batch in znodes[1..].chunks(BATCH) {
        let ops = batch.iter().map(|(path, data)| MultiOp::Create(create(path, Some(data))));
        let request = MultiRequest { ops: ops.collect() };
        client.call(OpCode::Multi, &request)?.expect_ok(|| "create znodes".to_owned())?;
    }
    let (last, _) = znodes.last().context("the tree is empty")?;
    client.call(OpCode::Exists, &read(last))?.expect_ok(|| format!("read {last}"))?;
    Ok(u32::try_from(znodes.len())?)
}

/// The embedded Keeper has no command for a snapshot, so this writes until it has taken two. It
/// then deletes the log with the creates, which a start would read too.
fn take_keeper_snapshot(server: &keeper::Server, directory: &Path) -> Result<()> {
    let names = |folder: &str| {
        let files = fs::read_dir(directory.join("keeper/coordination").join(folder));
        let files = files.into_iter().flatten().flatten();
        Vec::from_iter(files.map(|file| file.file_name().to_string_lossy().into_owned()))
    };
    let client = RefCell::new(RawClient::connect(server.address(), 100_000)?);
    let zxid = || {
        let mut client = client.borrow_mut();
        client.call(OpCode::Exists, &read(ROOT)).map(|_| client.session().last_zxid)
    };
    let writes = Workload { keys: 100, ..Row::closed("set", "set", 48, 16).workload(TIMEOUT) };
    let mut end = 0;
    for count in 1..=2 {
        // A start replays the writes after the snapshot, so they end as soon as it is due.
        end += KEEPER_SNAPSHOT_DISTANCE + 2_000;
        load::run_until(&writes, &server.target(), || zxid().ok().is_none_or(|zxid| zxid > end))?;
        poll_for(TIMEOUT / 30, "Keeper's snapshot", || {
            let names = names("snapshots");
            let is_complete = names.iter().all(|name| name.starts_with("snapshot_"));
            Ok((names.len() == count && is_complete).then_some(()))
        })?;
    }
    poll_for(TIMEOUT / 30, "Keeper to delete its first log", || {
        Ok(names("logs").iter().all(|name| !name.starts_with("changelog_1_")).then_some(()))
    })
}

/// Runs each command of the binary `cli` once, against a server with the snapshot in `tree`.
pub fn measure_tools(
    zab: &Kind,
    cli: &Path,
    directory: &Path,
    (tree, znodes): (&Path, u32),
) -> Result<Vec<ToolRun>> {
    restart::copy_durably(tree, &directory.join("data"))?;
    let (server, _) = Standalone::start(zab, directory, HEAP_MIB, "")?;
    let address = server.server.client_address().to_string();
    let export = directory.join("export").display().to_string();
    let run = |(name, arguments): (&str, &[&str])| {
        let mut command = process::command(cli);
        command.args(name.split(' ')).args(arguments).env("ZABCLI_SERVER", &address);
        let servers = [server.server.process_id()];
        let (before, cpu_before) = (CpuTimes::now(&servers)?, children_cpu()?);
        let (began, mut peak_kib) = (Instant::now(), 0);
        let mut child = command.stdout(File::create(directory.join("output"))?).spawn()?;
        while child.try_wait()?.is_none() {
            peak_kib = process_figure(child.id(), "status", "VmHWM:").unwrap_or(peak_kib);
            thread::sleep(POLL_INTERVAL);
        }
        ensure!(child.wait()?.success(), "zab {name} failed");
        let server_ns = CpuTimes::now(&servers)?.since(&before).servers_ns;
        Ok(ToolRun {
            name: name.to_owned(),
            znodes,
            duration_ms: began.elapsed().as_secs_f64() * 1e3,
            cpu_us: (children_cpu()? - cpu_before).as_secs_f64() * 1e6 / f64::from(znodes),
            server_cpu_us: server_ns as f64 / 1e3 / f64::from(znodes),
            peak_bytes: peak_kib << 10,
        })
    };
    let commands: [(&str, &[&str]); 6] = [
        ("du", &[ROOT]),
        ("find", &[ROOT, "--name=log-*"]),
        ("export", &[ROOT, "--output", &export]),
        ("diff", &[&address, &address]),
        ("delete -r", &["--yes", ROOT]),
        ("import", &[&export]),
    ];
    let runs = commands.into_iter().map(run).collect();
    fs::remove_file(&export)?;
    runs
}
