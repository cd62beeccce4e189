//! The figures of the backup benchmark.

use std::time::Duration;

use e2e::machine::Machine;

/// All figures of one run.
#[derive(Clone, Debug)]
pub struct Results {
    pub(super) machine: Machine,
    pub(super) zab: ServerResults,
    pub(super) java: Option<ServerResults>,
    /// The age of the oldest acknowledged write that was not in the store, at its worst.
    pub(super) at_risk: Duration,
    /// The duration of `zab restore`.
    pub(super) restore: Duration,
}

/// The figures of one implementation.
#[derive(Clone, Copy, Debug)]
pub(super) struct ServerResults {
    pub(super) latency: Latency,
    /// The time from the start on restored data until the server serves.
    pub(super) startup: Duration,
}

/// The effect of a backup on clients.
#[derive(Clone, Copy, Debug)]
pub(super) struct Latency {
    pub(super) p99_without: Spread,
    pub(super) p99_during: Spread,
    /// The duration of one backup under load.
    pub(super) backup: Duration,
}

/// One figure over several runs.
#[derive(Clone, Copy, Debug)]
pub(super) struct Spread {
    pub(super) lowest: Duration,
    pub(super) median: Duration,
    pub(super) highest: Duration,
}

impl Spread {
    pub(super) fn of(values: Vec<Duration>) -> Self {
        Self {
            lowest: values.iter().min().copied().unwrap_or_default(),
            highest: values.iter().max().copied().unwrap_or_default(),
            median: median(values),
        }
    }
}

/// Returns the median, or the upper of two. Returns zero if there are no values.
pub(super) fn median(mut values: Vec<Duration>) -> Duration {
    values.sort_unstable();
    values.get(values.len() / 2).copied().unwrap_or_default()
}
