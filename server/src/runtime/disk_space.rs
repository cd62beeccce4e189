//! Measures the free space of the volumes that hold the data and the log.
//!
//! A thread of its own measures, because the call blocks while a network file system hangs. On the
//! core thread, a scrape could then cause an election.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::thread;
use std::time::Duration;

use parking_lot::Mutex;

/// The time between two measurements. It is shorter than any usual scrape interval.
const MEASURE_EVERY: Duration = Duration::from_secs(2);

/// The space of the volume that holds a directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DiskSpace {
    /// `data` for `dataDir`, or `log` for `dataLogDir`.
    pub directory: &'static str,
    /// The bytes that an unprivileged process can still write.
    pub free_bytes: u64,
    /// The size of the volume.
    pub size_bytes: u64,
}

impl DiskSpace {
    /// Returns `None` if the directory is missing or its volume has no size. Zeros would look like
    /// a full disk.
    fn measure(directory: &'static str, path: &Path) -> Option<Self> {
        let volume = rustix::fs::statvfs(path).ok().filter(|volume| volume.f_blocks > 0)?;
        Some(Self {
            directory,
            free_bytes: volume.f_bavail.saturating_mul(volume.f_frsize),
            size_bytes: volume.f_blocks.saturating_mul(volume.f_frsize),
        })
    }
}

/// The latest measurements. The thread ends after this is dropped.
#[derive(Debug)]
pub(crate) struct DiskMeter(Arc<Mutex<Vec<DiskSpace>>>);

impl DiskMeter {
    /// Starts the thread.
    pub(crate) fn start(data_dir: PathBuf, log_dir: PathBuf) -> Self {
        let latest = Arc::new(Mutex::new(Vec::new()));
        let shared = Arc::downgrade(&latest);
        let measure = move || {
            loop {
                let found =
                    [DiskSpace::measure("data", &data_dir), DiskSpace::measure("log", &log_dir)];
                match shared.upgrade() {
                    Some(latest) => *latest.lock() = found.into_iter().flatten().collect(),
                    None => return,
                }
                thread::sleep(MEASURE_EVERY);
            }
        };
        if let Err(error) = thread::Builder::new().name("disk-space".to_owned()).spawn(measure) {
            tracing::warn!(%error, "failed to start a thread, so the disk metrics are missing");
        }
        Self(latest)
    }

    /// Returns the directories that could be measured.
    pub(crate) fn latest(&self) -> Vec<DiskSpace> {
        self.0.lock().clone()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn directory_without_a_volume_size_is_not_reported_as_full() {
        let home = tempfile::tempdir().unwrap();
        assert!(DiskSpace::measure("data", home.path()).is_some());
        assert_eq!(DiskSpace::measure("data", &home.path().join("missing")), None);
        assert_eq!(DiskSpace::measure("data", Path::new("/proc")), None);
    }
}
