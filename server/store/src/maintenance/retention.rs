//! Chooses the snapshots and log files to purge.

use zab::Zxid;

use crate::log::needed_files::first_needed;

/// The minimum number of snapshots that a regular purge keeps. A snapshot may turn out to be
/// damaged, and a truncation may need an older one.
pub const SNAPSHOTS_MIN: usize = 3;

/// The snapshots and log files that can be deleted.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct PurgeSet {
    pub(crate) snapshots: Vec<Zxid>,
    pub(crate) logs: Vec<Zxid>,
}

impl PurgeSet {
    /// Checks that the remaining files still have the newest complete snapshot and the log after
    /// it. It compares only names, so it holds for any files.
    pub(crate) fn assert_keeps_history(&self, complete: &[Zxid], logs: &[Zxid]) {
        let Some(newest) = complete.iter().max() else {
            return assert_eq!(*self, Self::default(), "a purge needs a complete snapshot");
        };
        assert!(!self.snapshots.contains(newest), "a purge keeps the newest complete snapshot");
        assert!(logs.starts_with(&self.logs), "a purge leaves no gap in the log");
        let first_kept = logs.get(self.logs.len());
        assert!(
            self.logs.is_empty() || first_kept.is_some_and(|first| first.0 - 1 <= newest.0),
            "a purge keeps the log after the newest complete snapshot"
        );
    }
}

/// Returns the files to purge. `complete` and `logs` must be sorted in ascending order.
///
/// The newest `keep` complete snapshots are kept. So is every log file that may hold a transaction
/// after the oldest of them, or after `retain_after`, which a learner still needs. A damaged
/// snapshot is in `snapshots` but not in `complete`, and is purged once it is older than all kept
/// snapshots.
pub(crate) fn choose(
    snapshots: &[Zxid],
    complete: &[Zxid],
    logs: &[Zxid],
    keep: usize,
    retain_after: Option<Zxid>,
) -> PurgeSet {
    let Some(oldest_kept) = complete.len().checked_sub(keep).map(|index| complete[index]) else {
        return PurgeSet::default();
    };
    let after = retain_after.map_or(oldest_kept, |wanted| wanted.min(oldest_kept));
    PurgeSet {
        snapshots: snapshots.iter().copied().filter(|zxid| *zxid < oldest_kept).collect(),
        logs: logs[..first_needed(logs, after)].to_vec(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn zxids(counters: &[i64]) -> Vec<Zxid> {
        counters.iter().copied().map(Zxid).collect()
    }

    #[test]
    fn logs_needed_by_the_oldest_kept_snapshot_are_kept() {
        let snapshots = zxids(&[10, 20, 30, 40]);
        let purge = choose(&snapshots, &snapshots, &zxids(&[1, 8, 15, 25]), 3, None);
        assert_eq!(purge.snapshots, zxids(&[10]));
        // Snapshot 20 is the oldest one kept, and transaction 21 is in the file that starts
        // with 15.
        assert_eq!(purge.logs, zxids(&[1, 8]));
        let purge = choose(&snapshots, &snapshots, &zxids(&[1, 11, 21, 31]), 3, None);
        assert_eq!(purge.logs, zxids(&[1, 11]));
        // Transaction 21 is in the file before the one that starts with 22.
        let purge = choose(&snapshots, &snapshots, &zxids(&[1, 15, 22]), 3, None);
        assert_eq!(purge.logs, zxids(&[1]));
        // A learner still needs the transactions after 9.
        let logs = zxids(&[1, 8, 15, 25]);
        let purge = choose(&snapshots, &snapshots, &logs, 3, Some(Zxid(9)));
        assert_eq!(purge.logs, zxids(&[1]));
    }

    #[test]
    fn damaged_snapshots_are_not_counted() {
        let snapshots = zxids(&[10, 20, 30, 40]);
        let complete = zxids(&[10, 30, 40]);
        assert_eq!(choose(&snapshots, &complete, &[], 3, None), PurgeSet::default());
    }
}
