//! Measures what `zab proxy` adds to a read, how many reads it passes, and its memory.

use std::net::{SocketAddr, TcpStream};
use std::path::Path;
use std::time::Duration;

use anyhow::{Result, bail};
use e2e::local::server::TIMEOUT;
use e2e::scratch::free_port;
use serde::{Deserialize, Serialize};
use testkit::process::{self, Process};

use crate::compare::plan::Row;
use crate::cpu::{self, process_figure};
use crate::load::{self, Target};
use crate::process::{Kind, Options, Servers};
use crate::report::Outcome;

/// The number of sessions that pipeline their reads.
pub const SESSIONS: usize = 100;

/// The results of one round. Each pair has the direct route first, and then the proxy.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Round {
    /// The median time of one read at a time, in µs.
    pub p50_us: [f64; 2],
    /// The pipelined reads per second.
    pub rates: [f64; 2],
    /// The CPU time of the proxy for a pipelined read, in µs.
    pub cpu_us: f64,
    /// The highest resident memory of the proxy so far.
    pub peak_bytes: u64,
}

/// Measures the binary `cli` on one CPU. The server and the load generator share another.
pub fn measure(
    zab: &Kind,
    cli: &Path,
    directory: &Path,
    rounds: usize,
    measured: Duration,
) -> Result<Vec<Round>> {
    let split = cpu::Split::new()?;
    let servers = Servers::start(zab, 1, directory, &Options::default())?;
    let (direct, prefix) = (servers.target(), split.server_prefix());
    let address = SocketAddr::from(([127, 0, 0, 1], free_port()));
    let mut command = process::command(&prefix[0]);
    command.args(&prefix[1..]).arg(cli).args(["--server", &direct.servers[0].to_string()]);
    command.args(["proxy", "--listen", &address.to_string()]);
    let mut proxy = Process::start(command, &directory.join("proxy.log"))?;
    proxy.wait_until("the proxy listens", TIMEOUT, || TcpStream::connect(address).is_ok())?;
    let proxied = Target { servers: vec![address], processes: vec![proxy.id()], ..direct.clone() };
    let read = |sessions, in_flight| -> Result<[Outcome; 2]> {
        let row = Row::closed("read", "get", sessions, in_flight);
        let workload = row.workload(measured);
        let outcomes = [load::run(&workload, &direct)?, load::run(&workload, &proxied)?];
        match outcomes.iter().find_map(Outcome::failure) {
            Some(failure) => bail!("{}: {failure}", row.name),
            None => Ok(outcomes),
        }
    };
    let round = |_| {
        let (single, pipelined) = (read(1, 1)?, read(SESSIONS, 16)?);
        Ok(Round {
            p50_us: single.map(|it| it.latency.p50_us),
            cpu_us: pipelined[1].server_us_per_operation,
            rates: pipelined.map(|it| it.rate),
            peak_bytes: process_figure(proxy.id(), "status", "VmHWM:")? << 10,
        })
    };
    (0..rounds).map(round).collect()
}
