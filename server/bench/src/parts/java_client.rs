//! Runs workloads through Apache ZooKeeper's Java client and Curator.
//! `e2e/clients/java/Workloads.java` measures them, and prints each result as a line of JSON.
//!
//! One JVM alternates between the servers, so that all of them get the same compiled client.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use anyhow::{Result, ensure};
use e2e::local::java;
use e2e::local::server::TIMEOUT;
use e2e::repository;
use serde::{Deserialize, Serialize};
use testkit::process::{self, Process};

use super::real_clients::java_command;
use super::warm;
use crate::compare::plan::tail_rounds;
use crate::cpu::{self, CpuShares};
use crate::process::{Kind, Servers};

/// The rounds before the measured ones. The client needs about a minute to reach its speed.
pub const WARM_UP_ROUNDS: usize = 5;

/// The result of one workload in one round.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ClientRun {
    /// The label in the table.
    pub name: String,
    /// The throughput, in operations per second.
    pub rate: f64,
    /// The median latency, in µs.
    pub p50_us: f64,
    /// The 99th percentile latency, in µs.
    pub p99_us: f64,
    /// The CPU use of the client's JVM and of the server.
    pub cpu: CpuShares,
}

/// Returns the command that runs the file `source` of `e2e/clients/java` with the client and
/// Curator.
pub(super) fn command(source: &str, directory: &Path) -> Result<Command> {
    let pom = fs::read_to_string(repository().join("e2e/clients/curator/pom.xml"))?;
    let (zookeeper, curator) = (java::jars()?, java::jars_of("curator-5.9.0", &pom)?);
    let mut command = java_command(directory)?;
    command.arg("-cp").arg(format!("{}/*:{}/*", zookeeper.display(), curator.display()));
    command.arg(repository().join("e2e/clients/java").join(source));
    Ok(command)
}

/// Measures each workload `rounds` times for `measured`, and the lock more often. Returns the runs
/// by server. Servers share a CPU, and the client has its own.
///
/// A server on a JVM is first warmed up for half of `warm_up`. A workload then takes a third of
/// `warm_up` in each round that warms up the client.
pub fn measure(
    kinds: &[Kind],
    directory: &Path,
    rounds: usize,
    measured: Duration,
    warm_up: Duration,
) -> Result<BTreeMap<String, Vec<ClientRun>>> {
    let mut command = command("Workloads.java", directory)?;
    let split = cpu::Split::new()?;
    let start = |kind: &Kind| {
        warm::start(kind, &directory.join(kind.name().replace(' ', "-")), &split, warm_up / 2)
    };
    let servers = kinds.iter().map(start).collect::<Result<Vec<_>>>()?;
    command.args([warm_up / 3, measured].map(|duration| duration.as_millis().to_string()));
    command.args([WARM_UP_ROUNDS, rounds, tail_rounds(rounds)].map(|count| count.to_string()));
    for target in servers.iter().map(Servers::target) {
        command.args([target.servers[0].to_string(), target.processes[0].to_string()]);
    }
    let mut client = Process::start(command, &directory.join("client.log"))?;
    // The four workloads take less than five times the duration of a run.
    let runs_max = u32::try_from(5 * (WARM_UP_ROUNDS + tail_rounds(rounds)) * kinds.len())?;
    let status = client.wait_for_exit(TIMEOUT + runs_max * measured.max(warm_up / 3))?;
    let log = client.log();
    ensure!(status.success(), "the Java client failed\n{}", process::last_lines(&log, 20));
    let mut runs = BTreeMap::<_, Vec<_>>::new();
    for (line, kind) in log.lines().filter(|line| line.starts_with('{')).zip(kinds.iter().cycle()) {
        runs.entry(kind.name().to_owned()).or_default().push(serde_json::from_str(line)?);
    }
    Ok(runs)
}
