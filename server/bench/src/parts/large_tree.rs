//! Measures a server with millions of znodes: its memory, its write latency during snapshots, and
//! its restart.

use std::path::Path;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::Result;
use serde::{Deserialize, Serialize};

use super::standalone::{Standalone, snapshots_on_request};
use super::{fill, restart};
use crate::latency::LatencySummary;
use crate::process::Kind;

/// The writes per second. At a higher rate, the load generator would take a whole CPU for pacing.
pub const RATE: u32 = 2_000;

/// The initial and the maximum heap of a JVM. The maximum is twice what ten million znodes take.
const HEAP_MIB: (u32, u32) = (3 << 10, 8 << 10);

/// The results of one server.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct LargeTree {
    /// The number of znodes.
    pub znodes: u32,
    /// The resident memory after the znodes were created.
    pub resident_bytes: u64,
    /// The highest resident memory until the end of the snapshots.
    pub peak_resident_bytes: u64,
    /// The write latency without a snapshot.
    pub without_snapshots: LatencySummary,
    /// The write latency while one snapshot follows another.
    pub during_snapshots: LatencySummary,
    /// The duration of each of those snapshots, in ms.
    pub snapshots_ms: Vec<f64>,
    /// The time to restart from the last snapshot, in ms.
    pub restart_ms: f64,
}

/// Measures a server with `znodes` znodes. Each load takes `measured`, and the server is idle for
/// `wait` before its memory is read.
pub fn measure(
    kind: &Kind,
    directory: &Path,
    znodes: u32,
    measured: Duration,
    wait: Duration,
) -> Result<LargeTree> {
    let (server, mut client) =
        Standalone::start(kind, directory, HEAP_MIB, &snapshots_on_request())?;
    fill::parent(&mut client)?;
    fill::in_batches(&mut client, 0..znodes)?;
    thread::sleep(wait);
    let resident_bytes = server.resident_bytes()?;
    let address = server.server.client_address();
    let write_latency = || fill::write_latency(&[address], znodes, RATE, measured, || false);
    let without_snapshots = write_latency()?;
    let mut snapshots_ms = Vec::new();
    let during_snapshots = thread::scope(|scope| {
        let writes = scope.spawn(write_latency);
        while snapshots_ms.is_empty() || !writes.is_finished() {
            let start = Instant::now();
            server.take_snapshot()?;
            snapshots_ms.push(start.elapsed().as_secs_f64() * 1e3);
        }
        writes.join().expect("the load does not panic")
    })?;
    let peak_resident_bytes = server.peak_resident_bytes()?;
    drop(server);
    let (restart_ms, _) = restart::time_ms(kind, directory, HEAP_MIB, znodes)?;
    Ok(LargeTree {
        znodes,
        resident_bytes,
        peak_resident_bytes,
        without_snapshots,
        during_snapshots,
        snapshots_ms,
        restart_ms,
    })
}
