//! Statistics of this process, mostly from `/proc`. A value that cannot be read is omitted.

use std::fs;
use std::sync::OnceLock;

use rustix::process::{Resource, getrlimit};

/// The start time is read once, because `/proc/stat` is large on a machine with many CPUs.
static START_SECONDS: OnceLock<Option<f64>> = OnceLock::new();

/// The statistics of this process. Each is `None` if the kernel does not report it.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct ProcessStats {
    /// The number of open file descriptors.
    pub open_files: Option<u64>,
    /// The limit on open file descriptors.
    pub open_files_max: Option<u64>,
    /// The resident set size in bytes.
    pub resident_bytes: Option<u64>,
    /// The size of the address space in bytes.
    pub virtual_bytes: Option<u64>,
    /// The start time of the process in seconds since the Unix epoch.
    pub start_seconds: Option<f64>,
    /// The user and system CPU time in seconds.
    pub cpu_seconds: Option<f64>,
}

/// Returns only the resident memory. [`ProcessStats::read`] is too slow to call every second on the
/// core thread, because it lists all open files before Linux 6.2.
pub(crate) fn resident_bytes() -> Option<u64> {
    resident_bytes_in(&fs::read_to_string("/proc/self/status").ok()?)
}

fn resident_bytes_in(status: &str) -> Option<u64> {
    number_after(status, "VmRSS:").map(|kib| kib * 1024)
}

impl ProcessStats {
    /// Reads the current values.
    #[must_use]
    pub fn read() -> Self {
        let stat = fs::read_to_string("/proc/self/stat").unwrap_or_default();
        let status = fs::read_to_string("/proc/self/status").unwrap_or_default();
        Self {
            open_files: open_files(),
            open_files_max: getrlimit(Resource::Nofile).current,
            resident_bytes: resident_bytes_in(&status),
            virtual_bytes: number_after(&status, "VmSize:").map(|kib| kib * 1024),
            start_seconds: *START_SECONDS.get_or_init(|| start_seconds(&stat)),
            cpu_seconds: cpu_seconds(&stat),
        }
    }
}

/// Counts the open descriptors. Since Linux 6.2, the size of the directory is that count. Listing
/// the directory is the fallback, because it gets slower with every connection.
fn open_files() -> Option<u64> {
    let size = fs::metadata("/proc/self/fd").ok()?.len();
    if size > 0 { Some(size) } else { Some(fs::read_dir("/proc/self/fd").ok()?.count() as u64) }
}

/// Returns the bytes that this process has read from any source, or `None` if the kernel does not
/// report them.
#[must_use]
pub fn bytes_read() -> Option<u64> {
    number_after(&fs::read_to_string("/proc/self/io").ok()?, "rchar:")
}

/// Returns the first number on the line that starts with `name`.
pub(crate) fn number_after(text: &str, name: &str) -> Option<u64> {
    let line = text.lines().find_map(|line| line.strip_prefix(name))?;
    line.split_whitespace().next()?.parse().ok()
}

/// Returns the sum of fields 14 and 15 of `/proc/self/stat` in seconds. Fields are counted after
/// the command name, which may contain spaces. Linux reports hundredths of a second on every
/// architecture.
fn cpu_seconds(stat: &str) -> Option<f64> {
    let (_, fields) = stat.rsplit_once(')')?;
    let mut times = fields.split_whitespace().skip(11).map(str::parse::<u64>);
    Some((times.next()?.ok()? + times.next()?.ok()?) as f64 / 100.0)
}

/// Returns the boot time plus field 22 of `/proc/self/stat`, in seconds.
fn start_seconds(stat: &str) -> Option<f64> {
    let booted = number_after(&fs::read_to_string("/proc/stat").ok()?, "btime")?;
    let since_boot: u64 = stat.rsplit_once(')')?.1.split_whitespace().nth(19)?.parse().ok()?;
    Some(booted as f64 + since_boot as f64 / 100.0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    #[cfg_attr(not(target_os = "linux"), ignore = "needs /proc")]
    fn stats_include_files_memory_and_cpu_time() {
        let stats = ProcessStats::read();
        assert!(stats.open_files.unwrap() > 2);
        assert!(stats.open_files_max.unwrap() > 2);
        assert!(stats.resident_bytes.unwrap() > 100_000);
        let stat = "7 (a ) b) S 1 7 7 0 -1 4194560 1 0 0 0 150 50 0 0 20";
        assert_eq!(cpu_seconds(stat), Some(2.0));
    }
}
