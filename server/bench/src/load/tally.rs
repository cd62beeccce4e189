//! Accumulates the counts and latencies of a run.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::cpu::CpuUse;
use crate::latency::Latencies;
use crate::report::{Kind, Load, Outcome, unix_seconds};
use crate::workload::{Operation, Workload};

/// The duration and the costs of the measurement phase.
pub(super) struct Window {
    pub(super) seconds: f64,
    pub(super) cpu: CpuUse,
    /// The bytes that the servers wrote to the disk.
    pub(super) disk_bytes: u64,
}

/// The latencies by operation, and the failure counts.
#[derive(Default)]
pub(super) struct Tally {
    kinds: [Latencies; Operation::ALL.len()],
    errors: BTreeMap<i32, u64>,
    pub(super) lost_sessions: u64,
    pub(super) unanswered: u64,
    /// If each second is printed: when the current one began, and its latencies.
    second: Option<(Duration, Latencies)>,
}

impl Tally {
    pub(super) fn count(&mut self, operation: Operation, err: i32, latency_ns: Option<u64>) {
        if err != 0 {
            *self.errors.entry(err).or_default() += 1;
        } else if let Some(latency_ns) = latency_ns {
            self.kinds[operation as usize].record(latency_ns);
            if let Some((_, latencies)) = &mut self.second {
                latencies.record(latency_ns);
            }
        }
    }

    /// Starts a second at `elapsed` since the start of the load.
    pub(super) fn print_seconds_after(&mut self, elapsed: Duration) {
        self.second = Some((elapsed, Latencies::default()));
    }

    /// Prints the current second if it has ended, and starts the next one.
    pub(super) fn print_second_if_due(&mut self, elapsed: Duration) {
        if let Some((began, latencies)) = &self.second
            && elapsed >= *began + Duration::from_secs(1)
        {
            let rate = latencies.count() as f64 / (elapsed - *began).as_secs_f64();
            let latency = latencies.summary();
            eprintln!(
                "{:.1} {rate:>8.0} ops/s  p99 {:>7.0} µs  max {:>7.0} µs",
                unix_seconds(),
                latency.p99_us,
                latency.max_us
            );
            self.print_seconds_after(elapsed);
        }
    }

    pub(super) fn outcome(self, workload: &Workload, window: &Window) -> Outcome {
        let mut all = Latencies::default();
        let mut kinds = Vec::new();
        for operation in Operation::ALL {
            let latencies = &self.kinds[operation as usize];
            if latencies.count() > 0 {
                all.add(latencies);
                kinds.push(Kind {
                    operation,
                    operations: latencies.count(),
                    latency: latencies.summary(),
                });
            }
        }
        let operations = all.count();
        let per_operation = |ns: u64| ns as f64 / 1e3 / operations.max(1) as f64;
        Outcome {
            load: Load::from(workload),
            seconds: window.seconds,
            operations,
            rate: operations as f64 / window.seconds,
            latency: all.summary(),
            kinds,
            errors: self.errors,
            lost_sessions: self.lost_sessions,
            unanswered: self.unanswered,
            cpu: window.cpu,
            server_us_per_operation: per_operation(window.cpu.servers_ns),
            generator_us_per_operation: per_operation(window.cpu.generator_ns),
            disk_bytes_per_operation: window.disk_bytes as f64 / operations.max(1) as f64,
            verification: None,
        }
    }
}
