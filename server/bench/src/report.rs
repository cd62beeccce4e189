//! The result of a run, as text and as JSON.

use std::collections::BTreeMap;
use std::fmt::{self, Write as _};
use std::time::UNIX_EPOCH;

use serde::{Deserialize, Serialize};
use testkit::raw_client::error_name;

use crate::cpu::CpuUse;
use crate::latency::LatencySummary;
use crate::prepare::Verification;
use crate::workload::{Operation, Pace, PathShape, Workload};

/// Returns the Unix time, by which progress lines can be matched with a server's log.
pub(crate) fn unix_seconds() -> f64 {
    UNIX_EPOCH.elapsed().unwrap_or_default().as_secs_f64()
}

/// The outcome of one run.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Outcome {
    /// The workload that was run.
    pub load: Load,
    /// The duration of the measurement, in seconds.
    pub seconds: f64,
    /// The number of successful replies during the measurement.
    pub operations: u64,
    /// The throughput, in operations per second.
    pub rate: f64,
    /// The latencies over all operations.
    pub latency: LatencySummary,
    /// The count and latencies of each operation.
    pub kinds: Vec<Kind>,
    /// The number of error replies by error code, including the warm-up.
    pub errors: BTreeMap<i32, u64>,
    /// The number of sessions whose connection was lost during the run.
    pub lost_sessions: u64,
    /// The number of requests that got no reply.
    pub unanswered: u64,
    /// The CPU use during the measurement.
    pub cpu: CpuUse,
    /// The CPU time of the servers per operation, in µs. It is 0 if their process ids are unknown.
    pub server_us_per_operation: f64,
    /// The CPU time of the load generator per operation, in µs.
    pub generator_us_per_operation: f64,
    /// The bytes that the servers wrote to the disk per operation.
    #[serde(default)]
    pub disk_bytes_per_operation: f64,
    /// The result of reading back writes, unless that was disabled.
    pub verification: Option<Verification>,
}

/// The parameters of a workload, as they appear in reports.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Load {
    /// The operation mix.
    pub mix: String,
    /// The number of sessions over all servers.
    pub sessions: usize,
    /// The number of requests in flight per session, in a closed loop.
    pub outstanding: Option<usize>,
    /// The number of requests per second, in an open loop.
    pub offered_per_second: Option<u32>,
    /// The size of the values, in bytes.
    pub value_bytes: usize,
    /// The number of znodes that are read and written.
    pub keys: u32,
    /// The shape of the znode paths.
    pub paths: PathShape,
}

impl From<&Workload> for Load {
    fn from(workload: &Workload) -> Self {
        let (outstanding, offered_per_second) = match workload.pace {
            Pace::Outstanding(count) => (Some(count), None),
            Pace::PerSecond(rate) => (None, Some(rate)),
        };
        Self {
            mix: workload.mix.to_string(),
            sessions: workload.sessions,
            outstanding,
            offered_per_second,
            value_bytes: workload.value_bytes,
            keys: workload.keys,
            paths: workload.paths,
        }
    }
}

/// The results for one operation of the mix.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Kind {
    /// The operation.
    pub operation: Operation,
    /// The number of successful replies.
    pub operations: u64,
    /// The latencies of the successful replies.
    pub latency: LatencySummary,
}

impl Outcome {
    /// Returns the reasons why the measurements are invalid, or `None` if every request succeeded
    /// and every verified write was intact.
    #[must_use]
    pub fn failure(&self) -> Option<String> {
        let mut causes: Vec<String> = self
            .errors
            .iter()
            .map(|(&err, count)| format!("{count} × {}", error_name(err)))
            .collect();
        if self.lost_sessions > 0 {
            causes.push(format!("{} connections were lost", self.lost_sessions));
        }
        if self.unanswered > 0 {
            causes.push(format!("{} requests got no reply", self.unanswered));
        }
        if self.operations == 0 {
            causes.push("no operation completed".to_owned());
        }
        if let Some(verification) = self.verification.as_ref().filter(|found| found.wrong > 0) {
            causes.push(format!(
                "{} of {} acknowledged writes are missing or different ({})",
                verification.wrong,
                verification.checked,
                verification.examples.join("; ")
            ));
        }
        (!causes.is_empty()).then(|| causes.join(", "))
    }

    /// Whether the load had sets or multis.
    #[must_use]
    pub fn writes(&self) -> bool {
        self.kinds.iter().any(|kind| matches!(kind.operation, Operation::Set | Operation::Multi))
    }

    /// Returns the share of one CPU that the load generator used. Near 1, the generator was the
    /// bottleneck and not the server.
    #[must_use]
    pub fn generator_share(&self) -> f64 {
        self.cpu.generator_ns as f64 / (self.seconds * 1e9)
    }
}

impl fmt::Display for Outcome {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let load = &self.load;
        let pace = match (load.outstanding, load.offered_per_second) {
            (Some(count), _) => format!(" × {count} outstanding"),
            (None, Some(rate)) => format!(", {rate}/s offered"),
            (None, None) => String::new(),
        };
        writeln!(
            f,
            "{}: {} sessions{pace}, {}-byte values, {} keys",
            load.mix, load.sessions, load.value_bytes, load.keys
        )?;
        writeln!(
            f,
            "  {:<10} {:>12} {:>12} {:>10} {:>10} {:>10} {:>10} {:>10}",
            "", "operations", "per second", "p50 µs", "p90 µs", "p99 µs", "p99.9 µs", "max µs"
        )?;
        let mut line = |name: &str, operations: u64, latency: &LatencySummary| {
            let mut text =
                format!("  {name:<10} {operations:>12} {:>12.0}", operations as f64 / self.seconds);
            for us in
                [latency.p50_us, latency.p90_us, latency.p99_us, latency.p999_us, latency.max_us]
            {
                // Writing to a string cannot fail.
                let _ = write!(text, " {us:>10.0}");
            }
            writeln!(f, "{text}")
        };
        if self.kinds.len() > 1 {
            for kind in &self.kinds {
                line(kind.operation.name(), kind.operations, &kind.latency)?;
            }
        }
        line("all", self.operations, &self.latency)?;
        writeln!(
            f,
            "  CPU: server {:.2} µs/op, generator {:.2} µs/op ({:.0} % of one CPU); steal {:.1} \
             %, other processes {:.1} % of the machine",
            self.server_us_per_operation,
            self.generator_us_per_operation,
            self.generator_share() * 100.0,
            self.cpu.steal * 100.0,
            self.cpu.foreign * 100.0,
        )?;
        if let Some(verification) = &self.verification {
            writeln!(
                f,
                "  read back: {} acknowledged writes, {} missing or different",
                verification.checked, verification.wrong
            )?;
        }
        match self.failure() {
            Some(failure) => write!(f, "  FAILED: {failure}"),
            None => write!(f, "  all requests succeeded, with replies in order"),
        }
    }
}
