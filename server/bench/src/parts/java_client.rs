//! Runs workloads through Apache ZooKeeper's Java client and Curator. `e2e/java/Workloads.java`
//! measures them, and prints each result as a line of JSON.

use std::fs;
use std::path::Path;
use std::time::Duration;

use anyhow::{Result, ensure};
use e2e::local::java;
use e2e::local::process::{self, Process};
use e2e::local::server::TIMEOUT;
use e2e::repository;
use serde::{Deserialize, Serialize};

use super::real_clients::java_command;
use super::warm;
use crate::cpu::{self, CpuShares};
use crate::process::Kind;

/// The result of one workload.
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

/// Measures each workload for `measured`. The server and the client each have their own CPU. A
/// server on a JVM is first warmed up for `warm_up`.
pub fn measure(
    kind: &Kind,
    directory: &Path,
    measured: Duration,
    warm_up: Duration,
) -> Result<Vec<ClientRun>> {
    let pom = fs::read_to_string(repository().join("e2e/curator/pom.xml"))?;
    let (zookeeper, curator) = (java::jars()?, java::jars_of("curator-5.9.0", &pom)?);
    let split = cpu::Split::new()?;
    let servers = warm::start(kind, directory, &split, warm_up)?;
    let target = servers.target();
    let mut command = java_command(directory)?;
    command.arg("-cp").arg(format!("{}/*:{}/*", zookeeper.display(), curator.display()));
    command.arg(repository().join("e2e/java/Workloads.java")).arg(target.servers[0].to_string());
    command.args([target.processes[0].to_string(), measured.as_millis().to_string()]);
    let mut client = Process::start(command, &directory.join("client.log"))?;
    // The four workloads and their warm-ups take less than seven times `measured`.
    let (status, log) = (client.wait_for_exit(TIMEOUT + 7 * measured)?, client.log());
    ensure!(status.success(), "the Java client failed\n{}", process::last_lines(&log, 20));
    let lines = log.lines().filter(|line| line.starts_with('{'));
    Ok(lines.map(serde_json::from_str).collect::<Result<_, _>>()?)
}
