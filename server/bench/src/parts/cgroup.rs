//! Limits the CPU time of a process with the kernel's bandwidth control, as Kubernetes does.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context as _, Result};

/// The period of a quota. It is the default of the kernel and of Kubernetes.
pub(super) const PERIOD: Duration = Duration::from_millis(100);

const MOUNT: &str = "/sys/fs/cgroup";

/// A cgroup with one process. Dropping it returns the process to its own group, and removes it.
#[derive(Debug)]
pub(super) struct CpuLimit {
    group: PathBuf,
    original: PathBuf,
    process_id: String,
}

impl CpuLimit {
    /// Gives a process `quota` of CPU time in each [`PERIOD`].
    pub(super) fn apply(process_id: u32, quota: Duration) -> Result<Self> {
        let groups = fs::read_to_string(format!("/proc/{process_id}/cgroup"))?;
        let (quota_us, period_us) = (quota.as_micros(), PERIOD.as_micros());
        let (original, parent, file, limit) = if let Some(own) = group_of(&groups, "cpu") {
            let own = Path::new(MOUNT).join("cpu").join(own);
            (own.clone(), own, "cpu.cfs_quota_us", quota_us.to_string())
        } else {
            // In version 2, only the root can have both processes and children with limits.
            let own = group_of(&groups, "").context("the process is in no cgroup")?;
            (Path::new(MOUNT).join(own), MOUNT.into(), "cpu.max", format!("{quota_us} {period_us}"))
        };
        let group = parent.join(format!("zab-bench-{process_id}"));
        fs::create_dir(&group)?;
        let applied = Self { group, original, process_id: process_id.to_string() };
        fs::write(applied.group.join(file), limit)?;
        fs::write(applied.group.join("cgroup.procs"), &applied.process_id)?;
        Ok(applied)
    }

    /// Returns the number of periods in which the process used up its quota.
    pub(super) fn throttled_periods(&self) -> Result<u32> {
        let statistics = fs::read_to_string(self.group.join("cpu.stat"))?;
        let count = statistics.lines().find_map(|line| line.strip_prefix("nr_throttled "));
        Ok(count.context("cpu.stat has no nr_throttled")?.parse()?)
    }
}

impl Drop for CpuLimit {
    fn drop(&mut self) {
        // The process may have exited.
        let _ = fs::write(self.original.join("cgroup.procs"), &self.process_id);
        if let Err(error) = fs::remove_dir(&self.group) {
            eprintln!("failed to remove the cgroup {}: {error}", self.group.display());
        }
    }
}

/// Returns the relative path of the group with `controller`, from `/proc/<pid>/cgroup`. The line of
/// version 2 has an empty list of controllers.
fn group_of<'a>(groups: &'a str, controller: &str) -> Option<&'a str> {
    groups.lines().find_map(|line| {
        let (controllers, path) = line.split_once(':')?.1.split_once(":/")?;
        controllers.split(',').any(|name| name == controller).then_some(path)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn group_is_found_in_both_versions() {
        let hybrid = "3:cpuset:/a\n2:cpu,cpuacct:/b/c\n0::/d\n";
        assert_eq!(group_of(hybrid, "cpu"), Some("b/c"));
        assert_eq!(group_of("0::/d\n", "cpu"), None);
        assert_eq!(group_of("0::/d\n", ""), Some("d"));
    }
}
