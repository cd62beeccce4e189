//! Measures what this machine allows: the loads against a stub server, and the time of one send to
//! each of many sockets.

use std::io::{Read as _, Write as _};
use std::net::{Ipv4Addr, TcpListener, TcpStream};
use std::time::{Duration, Instant};

use anyhow::{Result, bail};
use serde::{Deserialize, Serialize};

use crate::compare::plan;
use crate::process::Transport;
use crate::report::Outcome;
use crate::stub;

/// The rows that the stub runs. It stores nothing, so its writes would be as fast as its reads.
const ROWS: [&str; 2] = ["read 64×16", "read 1×1"];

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
    /// The number of sockets for `sends_ms`.
    pub sockets: u32,
    /// For each round, the time to send one event to each socket, in ms.
    pub sends_ms: Vec<f64>,
}

/// Runs each row for `measured`, and sends to `sockets` sockets.
pub fn measure(measured: Duration, sockets: u32) -> Result<Limit> {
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
    Ok(Limit { rows, sockets, sends_ms: sends_ms(sockets)? })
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
