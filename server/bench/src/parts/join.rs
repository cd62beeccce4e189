//! Measures how long an empty follower takes to join an ensemble under load, and what the clients
//! of the other servers notice.

use std::net::SocketAddr;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::Result;
use e2e::local::ensemble::{Ensemble, PeerRouting};
use e2e::local::server::Kind::{Java, Zab};
use e2e::local::server::{Program, TIMEOUT};
use e2e::wait::poll_for;
use jute::OpCode;
use serde::{Deserialize, Serialize};
use testkit::raw_client::RawClient;

use super::fill;
use super::standalone::NO_SNAPSHOTS;
use crate::latency::LatencySummary;
use crate::process::{CONFIGURATION, Kind};
use crate::requests::read;

/// The writes per second. At 2,000, two JVMs leave little of two CPUs for the third.
pub const RATE: u32 = 500;

/// The members that hold the data.
const RUNNING: [u8; 2] = [1, 2];

/// The member that starts empty.
const JOINING: u8 = 3;

/// The heap of each JVM. It is four times what a million znodes take.
const HEAP_MIB: (u32, u32) = (2 << 10, 2 << 10);

/// How long a join may take. The default `initLimit` could end Apache ZooKeeper's synchronization.
const JOIN_TIMEOUT: Duration = Duration::from_secs(180);

const SESSION_TIMEOUT_MS: i32 = 40_000;

/// The result of one join.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Join {
    /// The number of znodes.
    pub znodes: u32,
    /// The time from the follower's start until it has answered a read, in ms.
    pub join_ms: f64,
    /// The write latency before the follower starts.
    pub before: LatencySummary,
    /// The write latency from its start until it has answered.
    pub during: LatencySummary,
}

/// Fills two members of three with `znodes` znodes, and lets the third join `trials` times. The
/// load before each join takes `measured`. JVMs get that load for `warm_up` first.
pub fn measure(
    kind: &Kind,
    directory: &Path,
    znodes: u32,
    measured: Duration,
    warm_up: Duration,
    trials: usize,
) -> Result<Vec<Join>> {
    let kinds = [if kind.is_java() { Java } else { Zab }; 3];
    let zoo_cfg = format!("{CONFIGURATION}{NO_SNAPSHOTS}");
    let mut ensemble = Ensemble::in_directory(directory, &kinds, &zoo_cfg, PeerRouting::Direct)?;
    // A tick takes 2 s.
    ensemble.set(&[1, 2, 3], "initLimit", &(JOIN_TIMEOUT.as_secs() / 2).to_string());
    let program = kind.program(HEAP_MIB);
    RUNNING.iter().try_for_each(|&id| ensemble.start_program(id, &program))?;
    let leader = ensemble.wait_until_new_leader(&RUNNING)?;
    let mut client = session(ensemble.address(leader).parse()?, TIMEOUT)?;
    fill::parent(&mut client)?;
    fill::in_batches(&mut client, 0..znodes)?;
    client.close()?;
    let servers = [ensemble.address(RUNNING[0]).parse()?, ensemble.address(RUNNING[1]).parse()?];
    if kind.is_java() && !warm_up.is_zero() {
        fill::write_latency(&servers, znodes, RATE, warm_up, || false)?;
    }
    let trial = |_| {
        let before = fill::write_latency(&servers, znodes, RATE, measured, || false)?;
        let (is_measuring, has_ended) = (AtomicBool::new(false), AtomicBool::new(false));
        let is_done = || {
            is_measuring.store(true, Relaxed);
            has_ended.load(Relaxed)
        };
        let (join_ms, during) = thread::scope(|scope| {
            let load =
                scope.spawn(|| fill::write_latency(&servers, znodes, RATE, JOIN_TIMEOUT, is_done));
            let is_loaded = || Ok((is_measuring.load(Relaxed) || load.is_finished()).then_some(()));
            let join_ms = poll_for(TIMEOUT, "the load to start", is_loaded)
                .and_then(|()| join_ms(&mut ensemble, &program, znodes));
            has_ended.store(true, Relaxed);
            anyhow::Ok((join_ms?, load.join().expect("the load does not panic")?))
        })?;
        ensemble.kill(JOINING)?;
        ensemble.wipe(JOINING)?;
        // Freeing the blocks can stall the disk, which must not happen during the next trial.
        rustix::fs::syncfs(std::fs::File::open(directory)?)?;
        Ok(Join { znodes, join_ms, before, during })
    };
    (0..trials).map(trial).collect()
}

/// Starts the empty member, and returns the time until a new session has read the last znode there.
fn join_ms(ensemble: &mut Ensemble, program: &Program, znodes: u32) -> Result<f64> {
    let (path, start) = (fill::path(znodes - 1), Instant::now());
    ensemble.start_program(JOINING, program)?;
    let mut client = session(ensemble.address(JOINING).parse()?, JOIN_TIMEOUT)?;
    client.call(OpCode::GetData, &read(&path))?.expect_ok(|| format!("get {path}"))?;
    Ok(start.elapsed().as_secs_f64() * 1e3)
}

/// Waits until a session opens. Attempts are 1 % of the elapsed time apart, because Apache
/// ZooKeeper logs a stack trace for each one that it refuses.
fn session(address: SocketAddr, timeout: Duration) -> Result<RawClient> {
    let start = Instant::now();
    poll_for(timeout, &format!("{address} to serve"), || {
        thread::sleep(start.elapsed() / 100);
        RawClient::connect_if_serving(address, SESSION_TIMEOUT_MS).map(Some)
    })
}
