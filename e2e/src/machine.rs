//! Describes the hardware and software versions of a measurement.

use std::fs;
use std::path::Path;
use std::process::Command;

use anyhow::Result;
use serde::{Deserialize, Serialize};

/// The hardware and software versions that a report cites.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Machine {
    /// The CPU model.
    pub processor: String,
    /// The number of available CPUs.
    pub processors: usize,
    /// The total memory, in MiB.
    pub memory_mib: u64,
    /// The kernel release.
    pub kernel: String,
    /// The file system and device that hold the data directories.
    pub disk: String,
    /// The zab-server version, with the commit if the source is a Git checkout.
    #[serde(rename = "ours")]
    pub zab_server: String,
    /// The Apache ZooKeeper version.
    pub zookeeper: String,
    /// The Java runtime version.
    pub java: String,
}

impl Machine {
    /// Inspects this machine. `data` is the directory in which the servers store their files. A
    /// value that cannot be detected is `unknown`.
    ///
    /// # Errors
    /// Fails if `data` does not exist or the number of CPUs is unavailable.
    pub fn detect(data: &Path) -> Result<Self> {
        let cpuinfo = fs::read_to_string("/proc/cpuinfo").unwrap_or_default();
        let meminfo = fs::read_to_string("/proc/meminfo").unwrap_or_default();
        let mounts = fs::read_to_string("/proc/self/mounts").unwrap_or_default();
        let kernel = fs::read_to_string("/proc/sys/kernel/osrelease").unwrap_or_default();
        let memory = field(&meminfo, "MemTotal").unwrap_or_default();
        let memory_kib: u64 = memory.trim_end_matches(" kB").parse().unwrap_or_default();
        let commit = first_line("git", &["rev-parse", "--short=10", "HEAD"]);
        Ok(Self {
            processor: field(&cpuinfo, "model name").unwrap_or_else(unknown),
            processors: std::thread::available_parallelism()?.get(),
            memory_mib: memory_kib / 1024,
            kernel: kernel.trim().to_owned(),
            disk: mount_of(&mounts, &data.canonicalize()?).unwrap_or_else(unknown),
            zab_server: format!(
                "{} ({})",
                env!("CARGO_PKG_VERSION"),
                commit.unwrap_or_else(|| "commit unknown".to_owned())
            ),
            zookeeper: crate::local::java::VERSION.to_owned(),
            java: first_line("java", &["-version"]).unwrap_or_else(unknown),
        })
    }

    /// Returns a one-line description of the hardware and kernel.
    #[must_use]
    pub fn hardware(&self) -> String {
        format!(
            "{} × {}, {} GiB of memory, Linux {}, {}",
            self.processors,
            self.processor,
            self.memory_mib.div_ceil(1024),
            self.kernel.split('-').next().unwrap_or_default(),
            self.disk
        )
    }
}

fn unknown() -> String {
    "unknown".to_owned()
}

/// Returns the value of the first `name : value` line.
fn field(text: &str, name: &str) -> Option<String> {
    let line = text.lines().find(|line| line.starts_with(name))?;
    let (_, value) = line.split_once(':')?;
    Some(value.trim().to_owned())
}

/// Returns the file system and device of the mount that contains `path`.
fn mount_of(mounts: &str, path: &Path) -> Option<String> {
    let parsed = mounts.lines().filter_map(|line| {
        let mut words = line.split_ascii_whitespace();
        Some((words.next()?, words.next()?, words.next()?))
    });
    let (device, _, kind) = parsed
        .filter(|(_, point, _)| path.starts_with(point))
        .max_by_key(|(_, point, _)| point.len())?;
    Some(format!("{kind} on {device}"))
}

/// Returns the first line that a command prints on standard output or standard error.
fn first_line(program: &str, arguments: &[&str]) -> Option<String> {
    let output = Command::new(program).args(arguments).output().ok()?;
    let text = [output.stdout, output.stderr].concat();
    let text = String::from_utf8(text).ok()?;
    let line = text.lines().next().filter(|_| output.status.success())?;
    Some(line.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn disk_is_the_innermost_mount() {
        let mounts = "/dev/a / ext4 rw 0 0\ntmpfs /srv/x tmpfs rw 0 0\n/dev/b /srv xfs rw 0 0\n";
        let disk = |path: &str| mount_of(mounts, Path::new(path)).unwrap();
        assert_eq!(disk("/srv/x/y"), "tmpfs on tmpfs");
        assert_eq!(disk("/srv/xy"), "xfs on /dev/b");
        assert_eq!(disk("/home"), "ext4 on /dev/a");
    }
}
