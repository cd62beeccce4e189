//! Estimates the progress of loading the data at startup.
//!
//! The process reads little else during that time. So the kernel's count of bytes read is compared
//! with the size of the newest snapshot and the log after it. This is only an estimate: the last
//! log file ends in zeros that are not read, and some of the log before the snapshot is read.

use std::fs;
use std::path::Path;

use crate::config::ProcessConfig;
use crate::runtime::process_stats;

/// The estimate stays below 1, which means that loading is complete.
const RATIO_MAX: f64 = 0.99;

/// The progress of loading the data.
#[derive(Clone, Copy, Debug)]
pub(super) struct RecoveryProgress {
    bytes: u64,
    read_before: Option<u64>,
}

impl RecoveryProgress {
    /// Measures the files to load. Call it before loading starts.
    pub(super) fn start(process: &ProcessConfig) -> Self {
        let snapshots = files(&process.data_dir, "snapshot.");
        let logs = files(&process.data_log_dir, "log.");
        Self { bytes: bytes_to_read(&snapshots, &logs), read_before: process_stats::bytes_read() }
    }

    /// Returns a value from 0 to just below 1, or 0 if the kernel does not report bytes read.
    pub(super) fn ratio(&self) -> f64 {
        let read = process_stats::bytes_read().zip(self.read_before);
        match read {
            Some((now, before)) if self.bytes > 0 => {
                (now.saturating_sub(before) as f64 / self.bytes as f64).min(RATIO_MAX)
            }
            _ => 0.0,
        }
    }
}

/// A snapshot or log file: the zxid in its name, and its size.
type ZxidFile = (u64, u64);

/// Lists the files in a `dataDir` or `dataLogDir` whose names are `prefix` followed by a zxid.
fn files(directory: &Path, prefix: &str) -> Vec<ZxidFile> {
    let entries = fs::read_dir(directory.join("version-2")).into_iter().flatten().flatten();
    let file = |entry: fs::DirEntry| {
        let name = entry.file_name().into_string().ok()?;
        let zxid = u64::from_str_radix(name.strip_prefix(prefix)?, 16).ok()?;
        Some((zxid, entry.metadata().ok()?.len()))
    };
    entries.filter_map(file).collect()
}

/// Returns the size of the newest snapshot and of the log files from the one with the next
/// transaction.
fn bytes_to_read(snapshots: &[ZxidFile], logs: &[ZxidFile]) -> u64 {
    let (base, snapshot_bytes) = snapshots.iter().max().copied().unwrap_or_default();
    let first = logs.iter().map(|(zxid, _)| *zxid).filter(|zxid| *zxid <= base + 1).max();
    let after = logs.iter().filter(|(zxid, _)| *zxid >= first.unwrap_or(0));
    snapshot_bytes + after.map(|(_, bytes)| bytes).sum::<u64>()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn estimate_covers_the_newest_snapshot_and_the_log_after_it() {
        let logs = [(1, 1), (5, 10), (9, 100)];
        assert_eq!(bytes_to_read(&[(2, 1000), (7, 2000)], &logs), 2110);
        // The last log file starts right after the snapshot.
        assert_eq!(bytes_to_read(&[(8, 2000)], &logs), 2100);
        assert_eq!(bytes_to_read(&[], &[]), 0);
    }

    #[test]
    #[cfg_attr(not(target_os = "linux"), ignore = "needs /proc")]
    fn ratio_grows_and_stays_below_one() {
        let directory = tempfile::tempdir().unwrap();
        let files_of = directory.path().join("version-2");
        fs::create_dir(&files_of).unwrap();
        for (name, bytes) in [("snapshot.7", 300_000), ("log.8", 200_000), ("log.1", 9_000_000)] {
            fs::write(files_of.join(name), vec![0; bytes]).unwrap();
        }
        let found = [files(directory.path(), "snapshot."), files(directory.path(), "log.")];
        let bytes = bytes_to_read(&found[0], &found[1]);
        assert_eq!(bytes, 500_000);
        let recovery = RecoveryProgress { bytes, read_before: process_stats::bytes_read() };
        fs::read(files_of.join("snapshot.7")).unwrap();
        let first = recovery.ratio();
        assert!(first >= 0.6, "{first}");
        fs::read(files_of.join("log.8")).unwrap();
        assert_eq!(recovery.ratio(), RATIO_MAX);
        let nothing = RecoveryProgress { bytes: 0, read_before: process_stats::bytes_read() };
        assert_eq!(nothing.ratio(), 0.0);
    }
}
