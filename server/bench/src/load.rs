//! Runs one workload: setup, the load itself, verification and cleanup.

mod chooser;
mod tally;

mod driver;

use std::net::SocketAddr;
use std::time::{SystemTime, UNIX_EPOCH};

use anyhow::{Context, Result};

use crate::prepare;
use crate::report::Outcome;
use crate::requests::Requests;
use crate::secure::SecurePorts;
use crate::workload::Workload;
use driver::Driver;

/// The servers to load.
#[derive(Clone, Debug, Default)]
pub struct Target {
    /// The client addresses. Sessions are spread over them.
    pub servers: Vec<SocketAddr>,
    /// The ports for the load, if it uses TLS. Setup and verification use `servers`.
    pub secure: Option<SecurePorts>,
    /// The ids of the local server processes whose CPU time is measured. It may be empty.
    pub processes: Vec<u32>,
    /// Whether to read back acknowledged writes after the run.
    pub read_back: bool,
    /// Whether to print the rate and latency of each second to standard error.
    pub prints_each_second: bool,
    /// Whether the servers are ClickHouse Keeper, which pipelines only the sessions that ask.
    pub is_keeper: bool,
}

/// Creates the znodes, runs the load, verifies the writes, and deletes the znodes that the load
/// created.
///
/// # Errors
/// Fails if the load cannot run or a server violates the protocol. Error replies, lost connections
/// and lost writes are reported by [`Outcome::failure`] instead.
pub fn run(workload: &Workload, target: &Target) -> Result<Outcome> {
    workload.check()?;
    let first = *target.servers.first().context("no server address was given")?;
    prepare::create_keys(first, workload, &Requests::new(workload, 0))?;
    run_on_existing_keys(workload, target)
}

/// Like [`run`], for servers that have all keys already.
pub fn run_on_existing_keys(workload: &Workload, target: &Target) -> Result<Outcome> {
    run_until(workload, target, || false)
}

/// Like [`run_on_existing_keys`], and ends the measurement early when `is_done` returns true. The
/// first call of `is_done` comes after the warm-up.
pub fn run_until(
    workload: &Workload,
    target: &Target,
    is_done: impl Fn() -> bool,
) -> Result<Outcome> {
    workload.check()?;
    let first = *target.servers.first().context("no server address was given")?;
    let run = run_number();
    let requests = Requests::new(workload, run);
    prepare::sync(&target.servers)?;

    let mut driver = Driver::connect(workload, &target.servers, target.secure.as_ref(), &requests)?;
    if target.is_keeper {
        driver.enable_keeper_pipelining()?;
    }
    if target.prints_each_second {
        driver.tally.print_seconds_after(workload.warm_up);
    }
    let window = driver.drive(&target.processes, is_done)?;
    driver.close()?;
    let (tally, ledger) = (driver.tally, driver.ledger);

    let servers = &target.servers;
    let verification = if target.read_back {
        let shape = workload.paths;
        Some(prepare::read_back(servers, run, shape, &ledger, &requests)?)
    } else {
        None
    };
    prepare::delete_created(first, run, &ledger)?;
    Ok(Outcome { verification, ..tally.outcome(workload, &window) })
}

/// Returns a number that distinguishes this run's created znodes from those of earlier runs.
fn run_number() -> u32 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH);
    let ms = since.unwrap_or_default().as_millis();
    // The number wraps around after seven weeks, which is good enough.
    (ms & u128::from(u32::MAX)) as u32
}
