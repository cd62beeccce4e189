//! Measures one etcd server with etcd's own `benchmark` tool, which uses the gRPC client.

use std::fs;
use std::path::Path;
use std::process::Command;

use anyhow::{Context as _, Result, ensure};
use e2e::local::server::TIMEOUT;
use e2e::scratch::free_port;
use serde::{Deserialize, Serialize};
use testkit::process::{self, Process};

use super::tool::{self, Unavailable, output_of};
use crate::compare::plan::{KEYS, VALUE_BYTES};
use crate::cpu::{self, CpuTimes};

/// The concurrency of the 64×16 rows: 64 connections with 16 requests in flight on each.
const CONCURRENCY: &str = "--conns 64 --clients 1024";

/// The tool retries forever if the server has died, so `timeout` ends it after these seconds.
const LOAD_TIMEOUT_SECONDS: &str = "60";

/// The result of one load.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Figures {
    /// The throughput that the tool reports, in operations per second.
    pub rate: f64,
    /// The CPU time of the server per operation, in µs.
    pub cpu_us: f64,
}

/// The results of etcd.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Etcd {
    /// The version of the server.
    pub version: String,
    /// The number of requests of each load.
    pub requests: u32,
    /// Durable puts.
    pub put: Figures,
    /// Reads from the server's own state, like those of ZooKeeper.
    pub serializable_read: Figures,
    /// Reads that first confirm the leadership, which is etcd's default.
    pub linearizable_read: Figures,
}

/// Runs each load with `requests` requests. The server and the tool each have their own CPU.
pub fn measure(directory: &Path, requests: u32) -> Result<Etcd> {
    let version = install().context(Unavailable("`e2e/tool` failed to build etcd with Go"))?;
    let split = cpu::Split::new()?;
    let (server, endpoint) = start(directory, &split)?;
    let run = |arguments: &str, requests: u32| -> Result<Figures> {
        let mut command = process::command("timeout");
        command.arg(LOAD_TIMEOUT_SECONDS).arg(tool::script()).arg("etcd-benchmark");
        let options =
            format!("{arguments} {CONCURRENCY} --total {requests} --endpoints {endpoint}");
        let before = CpuTimes::now(&[server.id()])?;
        let report = output_of(command.args(options.split(' ')))?;
        let cpu_ns = CpuTimes::now(&[server.id()])?.since(&before).servers_ns;
        Ok(Figures { rate: rate(&report)?, cpu_us: cpu_ns as f64 / 1e3 / f64::from(requests) })
    };
    let put = format!("put --val-size {VALUE_BYTES}");
    // The tool reads a single key, which must be printable. These one-byte keys include `b`.
    run(&format!("{put} --key-size 1 --key-space-size 64 --sequential-keys"), 64)?;
    Ok(Etcd {
        version,
        requests,
        put: run(&format!("{put} --key-size 16 --key-space-size {KEYS}"), requests)?,
        serializable_read: run("range b --consistency s", requests)?,
        linearizable_read: run("range b --consistency l", requests)?,
    })
}

/// Builds the server and the tool unless they are in the cache. Returns the server's version.
fn install() -> Result<String> {
    output_of(Command::new(tool::script()).args(["etcd-benchmark", "--help"]))?;
    let about = output_of(Command::new(tool::script()).args(["etcd", "--version"]))?;
    let version = about.lines().find_map(|line| line.strip_prefix("etcd Version: "));
    Ok(version.context("`etcd --version` printed no version")?.to_owned())
}

/// Starts a server with default settings, and returns its client URL too.
fn start(directory: &Path, split: &cpu::Split) -> Result<(Process, String)> {
    fs::create_dir_all(directory)?;
    let ports = [free_port(), free_port()];
    let [client, peer] = ports.map(|port| format!("http://127.0.0.1:{port}"));
    let prefix = split.server_prefix();
    let mut command = process::command(&prefix[0]);
    command.args(&prefix[1..]).arg(tool::script()).arg("etcd");
    command.arg("--data-dir").arg(directory.join("data"));
    command.args(["--listen-client-urls", &client, "--advertise-client-urls", &client]);
    command.args(["--listen-peer-urls", &peer, "--initial-advertise-peer-urls", &peer]);
    // At the default level, etcd logs every request that takes more than 100 ms.
    command.args(["--initial-cluster", &format!("default={peer}"), "--log-level", "error"]);
    let mut server = Process::start(command, &directory.join("server.log"))?;
    server.wait_until("etcd is healthy", TIMEOUT, || {
        let health = e2e::http::get(([127, 0, 0, 1], ports[0]).into(), "/health");
        health.is_ok_and(|(status, _)| status == 200)
    })?;
    Ok((server, client))
}

/// Returns the throughput in a report of the tool, unless a request failed.
fn rate(report: &str) -> Result<f64> {
    ensure!(!report.contains("Error distribution"), "requests to etcd failed\n{report}");
    let rate = report.lines().find_map(|line| line.trim().strip_prefix("Requests/sec:"));
    Ok(rate.context("the report of etcd's benchmark has no rate")?.trim().parse()?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn report_with_errors_has_no_rate() {
        let report = "Summary:\n  Total:\t1.0 secs.\n  Requests/sec:\t9876.5000\n";
        assert_eq!(rate(report).unwrap(), 9876.5);
        assert!(rate(&format!("{report}\nError distribution:\n  [3]\ttimeout\n")).is_err());
    }
}
