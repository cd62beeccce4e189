//! Reduces the runs of a cell to their medians.

use super::results::{Cell, RowResult, Run};
use crate::cpu::CpuUse;
use crate::statistics;

/// The share of one CPU at which the load generator may have been the bottleneck.
const GENERATOR_LIMIT: f64 = 0.95;

/// The start of the names of Apache ZooKeeper's configurations.
pub const JAVA: &str = "Java";

/// The medians of a cell's runs.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Summary {
    /// The number of runs.
    pub runs: usize,
    /// The throughput, in operations per second.
    pub rate: f64,
    /// The throughput of the slowest and the fastest run, in operations per second.
    pub rates: (f64, f64),
    /// The median latency, in µs.
    pub p50_us: f64,
    /// The 90th percentile latency, in µs.
    pub p90_us: f64,
    /// The 99th percentile latency, in µs.
    pub p99_us: f64,
    /// The lowest and the highest 99th percentile latency of the runs, in µs.
    pub p99s_us: (f64, f64),
    /// The 99.9th percentile latency, in µs.
    pub p999_us: f64,
    /// The lowest and the highest 99.9th percentile latency of the runs, in µs.
    pub p999s_us: (f64, f64),
    /// The bytes that all servers wrote to the disk per operation, if the load writes.
    pub disk_bytes: Option<f64>,
    /// The CPU time of all servers per operation, in µs.
    pub cpu_us: f64,
    /// The share of one CPU that the load generator used.
    pub generator_share: f64,
    /// The number of acknowledged writes that were read back, over all runs.
    pub read_back: u64,
    /// Whether any run was disturbed.
    pub disturbed: bool,
    /// Whether the load generator nearly saturated its CPU in any run.
    pub generator_bound: bool,
}

impl Summary {
    /// Summarizes a cell. Returns `None` if the cell failed or has no runs.
    #[must_use]
    pub fn of(cell: &Cell) -> Option<Self> {
        if cell.failure.is_some() || cell.runs.is_empty() {
            return None;
        }
        let runs = &cell.runs;
        let values = |of: fn(&Run) -> f64| runs.iter().map(of).collect::<Vec<_>>();
        let median = |of| statistics::median(&values(of));
        let checked = |run: &Run| run.outcome.verification.as_ref().map_or(0, |it| it.checked);
        Some(Self {
            runs: runs.len(),
            rate: median(|run| run.outcome.rate),
            rates: statistics::range(&values(|run| run.outcome.rate)),
            p50_us: median(|run| run.outcome.latency.p50_us),
            p90_us: median(|run| run.outcome.latency.p90_us),
            p99_us: median(|run| run.outcome.latency.p99_us),
            p99s_us: statistics::range(&values(|run| run.outcome.latency.p99_us)),
            p999_us: median(|run| run.outcome.latency.p999_us),
            p999s_us: statistics::range(&values(|run| run.outcome.latency.p999_us)),
            disk_bytes: runs[0]
                .outcome
                .writes()
                .then(|| median(|run| run.outcome.disk_bytes_per_operation)),
            cpu_us: median(|run| run.outcome.server_us_per_operation),
            generator_share: median(|run| run.outcome.generator_share()),
            read_back: runs.iter().map(checked).sum(),
            disturbed: runs.iter().any(|run| run.disturbed),
            generator_bound: runs
                .iter()
                .any(|run| run.outcome.generator_share() >= GENERATOR_LIMIT),
        })
    }
}

/// Returns the summary of `contender` in `row`.
#[must_use]
pub fn summary_of(row: &RowResult, contender: &str) -> Option<Summary> {
    Summary::of(row.cells.iter().find(|cell| cell.contender == contender)?)
}

/// Returns the name and summary of the better Apache ZooKeeper configuration.
#[must_use]
pub fn best_java(row: &RowResult) -> Option<(&str, Summary)> {
    best_of(row, JAVA)
}

/// Returns the name and summary of the best configuration of `server`. It has more runs than the
/// others, or else the highest throughput, or at a fixed request rate the lowest p99.
#[must_use]
pub fn best_of<'a>(row: &'a RowResult, server: &str) -> Option<(&'a str, Summary)> {
    let merit = |it: &Summary| if row.measures_rate { it.rate } else { -it.p99_us };
    row.cells
        .iter()
        .filter(|cell| cell.contender.starts_with(server))
        .filter_map(|cell| Some((cell.contender.as_str(), Summary::of(cell)?)))
        .max_by(|(_, one), (_, other)| {
            one.runs.cmp(&other.runs).then(merit(one).total_cmp(&merit(other)))
        })
}

/// Formats one run for the progress log.
#[must_use]
pub fn one_line(run: &Run) -> String {
    let outcome = &run.outcome;
    format!(
        "{:>9.0}/s p50 {:>7.0} µs p99 {:>7.0} µs, server {:>6.2} µs/op, {}{}",
        outcome.rate,
        outcome.latency.p50_us,
        outcome.latency.p99_us,
        outcome.server_us_per_operation,
        cpu_line(&outcome.cpu),
        if run.disturbed { " DISTURBED" } else { "" },
    )
}

/// Formats the steal time and the CPU use of other processes.
#[must_use]
pub fn cpu_line(cpu: &CpuUse) -> String {
    format!("steal {:.1} %, others {:.1} %", cpu.steal * 100.0, cpu.foreign * 100.0)
}
