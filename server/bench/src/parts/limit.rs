//! Measures what this machine allows: the loads against a stub server, the time of a sync, and the
//! time of one send to each of many sockets.

use std::fs::{self, File};
use std::io::{Read as _, Write as _};
use std::net::{Ipv4Addr, TcpListener, TcpStream};
use std::os::unix::fs::FileExt as _;
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Result, bail};
use serde::{Deserialize, Serialize};

use crate::compare::plan;
use crate::latency::{Latencies, LatencySummary};
use crate::process::Transport;
use crate::report::Outcome;
use crate::stub;

/// The rows that the stub runs. It stores nothing, so its writes show only the generator's limit.
const ROWS: [&str; 4] = ["read 64×16", "set 64×16", "read 16×1", "read 1×1"];

/// The number of pages that are written and synced one by one.
const PAGES: usize = 2_000;

const PAGE_BYTES: usize = 4_096;

/// The size of the watch event in the fan-out part.
const EVENT_BYTES: usize = 38;

/// The number of times that every socket gets an event.
const SEND_ROUNDS: usize = 15;

/// The limits of the machine.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Limit {
    /// The name of each row, and its run against the stub.
    pub rows: Vec<(String, Outcome)>,
    /// The time to overwrite one page and sync it.
    pub sync: LatencySummary,
    /// The number of sockets for `sends_ms`.
    pub sockets: u32,
    /// For each round, the time to send one event to each socket, in ms.
    pub sends_ms: Vec<f64>,
}

/// Runs each row for `measured`, syncs a file in `directory`, and sends to `sockets` sockets.
pub fn measure(directory: &Path, measured: Duration, sockets: u32) -> Result<Limit> {
    let mut rows = Vec::new();
    for row in plan::one_server(Transport::Plaintext) {
        if ROWS.contains(&row.name.as_str()) {
            let outcome = stub::load_stub(&row.workload(measured))?;
            if let Some(failure) = outcome.failure() {
                bail!("{}: {failure}", row.name);
            }
            rows.push((row.name, outcome));
        }
    }
    Ok(Limit { rows, sync: sync_latency(directory)?, sockets, sends_ms: sends_ms(sockets)? })
}

fn sends_ms(sockets: u32) -> Result<Vec<f64>> {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?;
    let mut pairs = Vec::new();
    for _ in 0..sockets {
        let client = TcpStream::connect(listener.local_addr()?)?;
        let (server, _) = listener.accept()?;
        server.set_nodelay(true)?;
        pairs.push((server, client));
    }
    let (mut event, mut times_ms) = ([0; EVENT_BYTES], Vec::new());
    for _ in 0..SEND_ROUNDS {
        let start = Instant::now();
        pairs.iter_mut().try_for_each(|(server, _)| server.write_all(&event))?;
        times_ms.push(start.elapsed().as_secs_f64() * 1e3);
        // The client answers, as when it sets its next watch. TCP then delays its acknowledgements.
        for (server, client) in &mut pairs {
            client.read_exact(&mut event)?;
            client.write_all(&event)?;
            server.read_exact(&mut event)?;
        }
    }
    Ok(times_ms)
}

fn sync_latency(directory: &Path) -> Result<LatencySummary> {
    fs::create_dir_all(directory)?;
    let file = File::create(directory.join("pages"))?;
    let offsets = (0..PAGES).map(|page| (page * PAGE_BYTES) as u64);
    // Overwriting allocated pages is the fastest durable write, because no metadata changes.
    offsets.clone().try_for_each(|offset| file.write_all_at(&[0; PAGE_BYTES], offset))?;
    file.sync_all()?;
    let mut latencies = Latencies::default();
    for offset in offsets {
        let start = Instant::now();
        file.write_all_at(&[1; PAGE_BYTES], offset)?;
        file.sync_data()?;
        latencies.record(start.elapsed().as_nanos().try_into()?);
    }
    Ok(latencies.summary())
}
