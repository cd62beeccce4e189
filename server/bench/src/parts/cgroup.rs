//! Limits the CPU time of a process with the kernel's bandwidth control, as Kubernetes does.

use std::time::Duration;

use anyhow::{Context as _, Result};
use e2e::local::cgroup::Cgroup;

/// The period of a quota. It is the default of the kernel and of Kubernetes.
pub(super) const PERIOD: Duration = Duration::from_millis(100);

/// The limit of one process. Dropping it removes the limit.
#[derive(Debug)]
pub(super) struct CpuLimit(Cgroup);

impl CpuLimit {
    /// Gives a process `quota` of CPU time in each [`PERIOD`].
    pub(super) fn apply(process_id: u32, quota: Duration) -> Result<Self> {
        let (quota_us, period_us) = (quota.as_micros(), PERIOD.as_micros());
        let version_1 = ("cpu.cfs_quota_us", quota_us.to_string());
        let version_2 = ("cpu.max", format!("{quota_us} {period_us}"));
        Cgroup::apply(process_id, "cpu", [version_1, version_2]).map(Self)
    }

    /// Returns the number of periods in which the process used up its quota.
    pub(super) fn throttled_periods(&self) -> Result<u32> {
        let statistics = self.0.read("cpu.stat")?;
        let count = statistics.lines().find_map(|line| line.strip_prefix("nr_throttled "));
        Ok(count.context("cpu.stat has no nr_throttled")?.parse()?)
    }
}
