//! Operator scale test: one operator process manages many ensembles on a real API server with fake
//! pods. `FLEET` lists the ensemble counts to measure, and `make fleet` goes up to 1,000.
//!
//! The test prints the operator's resource use. It checks that all ensembles become ready, that the
//! operator sends no API requests in steady state, and that a restarted operator changes no
//! `ZabCluster`.

#![allow(clippy::unwrap_used, reason = "a panic is how a test fails")]

mod api_server;

mod pods;

use std::fs;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::Path;
use std::sync::LazyLock;
use std::thread::sleep;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use e2e::kubernetes::fixture::TIMEOUT;
use e2e::local::process::{Process, command};
use e2e::scratch::{Scratch, free_port};
use e2e::wait::wait_for;
use futures::{StreamExt as _, TryStreamExt as _, stream};
use rustix::process::Signal;
use testkit::background::Background;

use api_server::ApiServer;

/// The interval at which the operator reconciles an ensemble in steady state.
const RESYNC_PERIOD: Duration = Duration::from_secs(30);
/// A period without requests that is longer than any delay of an operator with work left.
const QUIET_PERIOD: Duration = Duration::from_secs(7);
/// The number of ensembles that are created concurrently.
const CONCURRENT_CREATES: usize = 32;

/// The address of the operator's `/metrics`.
static METRICS: LazyLock<SocketAddr> = LazyLock::new(|| (Ipv4Addr::LOCALHOST, free_port()).into());

#[test]
fn one_operator_manages_many_ensembles() {
    let scratch = Scratch::new("fleet").unwrap();
    let background = Background::new().unwrap();
    let _servers = pods::serve_recorded_endpoints(&background).unwrap();
    let api = ApiServer::start(scratch.path()).unwrap();
    let mut operator = start_operator(&api, scratch.path()).unwrap();
    println!(
        "| ensembles | peak memory | steady-state CPU | steady-state requests | startup time | \
         startup CPU |"
    );
    println!("|---|---|---|---|---|---|");
    let mut created = 0;
    for size in std::env::var("FLEET").as_deref().unwrap_or("20").split(',') {
        let size: usize = size.parse().expect("FLEET=1,100,1000");
        pods::create_namespaces(&api, created..size).unwrap();
        let creating = stream::iter(created..size).map(|nth| pods::create_ensemble(&api, nth));
        background
            .runtime()
            .block_on(creating.buffer_unordered(CONCURRENT_CREATES).try_collect::<()>())
            .unwrap();
        created = size;
        measure(&api, &mut operator, scratch.path(), size).unwrap();
    }
}

fn measure(api: &ApiServer, operator: &mut Process, directory: &Path, size: usize) -> Result<()> {
    wait_for(TIMEOUT, "all ensembles to be ready", || {
        wait_until_quiet(api)?;
        let table = api.kubectl(&["get", "zab", "--all-namespaces", "--no-headers"])?;
        ensure!(table.lines().filter(|line| line.contains(" Ready ")).count() == size, "{table}");
        Ok(Some(()))
    })?;
    let columns = "--output=custom-columns=:.metadata.name,:.metadata.resourceVersion";
    let versions = || api.kubectl(&["get", "zab", "--all-namespaces", columns]);
    let (before, bootstrap_mib) = (versions()?, peak_mib(operator)?);
    operator.signal(Signal::TERM)?;
    operator.wait_for_exit(TIMEOUT)?;

    let start = Instant::now();
    *operator = start_operator(api, directory)?;
    let start_seconds = (wait_until_quiet(api)? - start).as_secs();
    let (requests, start_cpu) = (api.requests()?, cpu(operator)?);
    sleep(RESYNC_PERIOD);
    let millicores = (cpu(operator)? - start_cpu).div_duration_f64(RESYNC_PERIOD) * 1000.0;
    let requests = api.requests()? - requests;
    let mib = bootstrap_mib.max(peak_mib(operator)?);
    println!(
        "| {size} | {mib} MiB | {millicores:.1}m | {requests} | {start_seconds} s | \
         {start_cpu:.1?} |"
    );
    ensure!(requests == 0, "the operator sent API requests in steady state");
    wait_for(RESYNC_PERIOD, "an open request to each voter", || {
        Ok((pods::open_requests() == 3 * size).then_some(()))
    })?;
    let after = versions()?;
    ensure!(
        after == before,
        "the restarted operator changed a ZabCluster: {before} became {after}"
    );
    operator.ensure_running()
}

fn start_operator(api: &ApiServer, directory: &Path) -> Result<Process> {
    let mut command = command(e2e::kubernetes::operator::binary()?);
    command.env("KUBECONFIG", &api.kubeconfig).args(["run", "--metrics-address"]);
    command.arg(METRICS.to_string());
    Process::start(command, &directory.join("operator.log"))
}

/// Waits until the operator has sent no request for [`QUIET_PERIOD`]. Returns the start of that
/// period.
fn wait_until_quiet(api: &ApiServer) -> Result<Instant> {
    let mut last = (0, Instant::now());
    wait_for(TIMEOUT, "the operator to stop sending requests", || {
        let requests = api.requests()?;
        if requests != last.0 {
            last = (requests, Instant::now());
        }
        Ok((last.1.elapsed() > QUIET_PERIOD).then_some(last.1))
    })
}

/// Returns the CPU time of the operator's main thread, which does all the work.
fn cpu(process: &Process) -> Result<Duration> {
    let times = fs::read_to_string(format!("/proc/{}/schedstat", process.id()))?;
    Ok(Duration::from_nanos(times.split(' ').next().unwrap_or_default().parse()?))
}

/// Returns the operator's peak memory after a scrape, whose response grows with the fleet.
fn peak_mib(process: &Process) -> Result<u64> {
    wait_for(TIMEOUT, "the operator's metrics", || e2e::http::get(*METRICS, "/metrics").map(Some))?;
    e2e::local::process::peak_mib(process.id()).context("the operator has exited")
}
