//! Runs the throughput rows for one server on zab-server and on the ClickHouse Keeper that chdb
//! embeds.

use std::fs;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::Path;

use anyhow::{Context as _, Result};
use e2e::local::python::with_chdb;
use e2e::repository;
use serde::{Deserialize, Serialize};
use testkit::process::{self, Process, TIMEOUT};
use testkit::wait::poll_for;

use super::tool::Unavailable;
use super::warm;
use crate::compare::results::RowResult;
use crate::compare::{Comparison, plan};
use crate::cpu;
use crate::load::Target;

/// The name of Keeper in the results.
pub const NAME: &str = "Keeper";

/// The results of Keeper, and those of zab-server in the same rounds.
#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Keeper {
    /// The version of ClickHouse.
    pub version: String,
    /// The number of runs for a contender in most rows.
    pub rounds: usize,
    /// The measured duration of each run, in seconds.
    pub seconds: f64,
    /// The rows without TLS for one server, and then the requests of applications.
    pub rows: Vec<RowResult>,
}

/// Alternates between Keeper and the builds of zab-server in `comparison`. The servers share one
/// CPU, and the load generator has another.
pub fn measure(comparison: &Comparison, directory: &Path) -> Result<Keeper> {
    let python = with_chdb().context(Unavailable("it needs Python, and chdb-core from PyPI"))?;
    let split = cpu::Split::new()?;
    let mut servers = Vec::new();
    let mut targets = Vec::new();
    for kind in comparison.one.iter().filter(|kind| !kind.is_java()) {
        let directory = directory.join(kind.name());
        let server = warm::start(kind, &directory, &split, comparison.java_warm_up)?;
        targets.push((kind.name(), server.target()));
        servers.push(server);
    }
    let keeper = Server::start(&python, directory, &split.server_prefix())?;
    targets.push((NAME, keeper.target()));
    Ok(Keeper {
        version: keeper.version.clone(),
        rounds: comparison.rounds,
        seconds: comparison.measured.as_secs_f64(),
        rows: comparison.run_on(NAME, &targets, plan::beside_keeper()),
    })
}

/// A running Keeper. Dropping it kills the process.
pub(super) struct Server {
    process: Process,
    port: u16,
    version: String,
}

impl Server {
    /// Starts Keeper on the data in `directory`. `prefix` is a command that wraps it.
    pub(super) fn start(python: &str, directory: &Path, prefix: &[String]) -> Result<Self> {
        fs::create_dir_all(directory)?;
        let words = [prefix, &[python.to_owned()]].concat();
        let mut command = process::command(&words[0]);
        command.args(&words[1..]).arg(repository().join("e2e/clients/clickhouse/keeper.py"));
        command.arg(directory.join("keeper"));
        // The log of an earlier start names another port.
        let log = directory.join("keeper.log");
        fs::write(&log, "")?;
        let mut process = Process::start(command, &log)?;
        let (port, version) = poll_for(TIMEOUT, "Keeper to serve", || {
            process.ensure_running()?;
            let log = process.log();
            let line = log.split_inclusive('\n').find_map(|line| line.strip_prefix("serving "));
            let words = line.and_then(|line| line.strip_suffix('\n')?.split_once(' '));
            let Some((port, version)) = words else { return Ok(None) };
            Ok(Some((port.parse()?, version.to_owned())))
        })?;
        Ok(Self { process, port, version })
    }

    pub(super) fn address(&self) -> SocketAddr {
        (Ipv4Addr::LOCALHOST, self.port).into()
    }

    pub(super) fn id(&self) -> u32 {
        self.process.id()
    }

    pub(super) fn target(&self) -> Target {
        Target {
            servers: vec![self.address()],
            processes: vec![self.id()],
            read_back: true,
            is_keeper: true,
            ..Target::default()
        }
    }
}
