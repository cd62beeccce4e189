//! Background disk work: writing snapshots, purging obsolete files, and preallocating the next log
//! file.

use std::sync::{Arc, Weak};

use store::{
    Error, Maintenance, Removed, SnapshotOutcome, SnapshotProgress, SnapshotWriter, Store,
};
use zab::Zxid;

/// A snapshot to write on another thread. No other snapshot starts until this job is dropped,
/// whether or not it succeeded.
#[derive(Debug)]
pub struct SnapshotJob {
    writer: SnapshotWriter,
    // Keeps `SnapshotTracker::is_running` true until the job is dropped.
    _running: Arc<()>,
}

impl SnapshotJob {
    /// Returns the zxid of the snapshot.
    #[must_use]
    pub fn zxid(&self) -> Zxid {
        self.writer.zxid()
    }

    /// Returns the writer, which knows the path of the snapshot.
    #[must_use]
    pub fn writer(&self) -> &SnapshotWriter {
        &self.writer
    }
}

/// Tracks whether a [`SnapshotJob`] exists.
#[derive(Debug, Default)]
pub(crate) struct SnapshotTracker(Weak<()>);

impl SnapshotTracker {
    pub(crate) fn is_running(&self) -> bool {
        self.0.strong_count() > 0
    }

    pub(crate) fn begin(
        &mut self,
        mut writer: SnapshotWriter,
        retain_after: Option<Zxid>,
    ) -> SnapshotJob {
        let running = Arc::new(());
        self.0 = Arc::downgrade(&running);
        writer.retain_after = retain_after;
        SnapshotJob { writer, _running: running }
    }
}

/// The result of a snapshot job. Neither failure loses data: the log still has every transaction,
/// and the purge is repeated after the next snapshot.
#[derive(Debug)]
pub struct SnapshotResult {
    /// The result of writing the snapshot.
    pub written: Result<SnapshotOutcome, Error>,
    /// The result of purging old snapshots and log files.
    pub removed: Result<Removed, Error>,
}

/// The state of a snapshot job after one step.
#[derive(Debug)]
pub enum SnapshotStep {
    /// There is more to write.
    More(SnapshotJob),
    /// The job is finished.
    Done(SnapshotResult),
}

/// The number of snapshot bytes written in one step.
const STEP_BYTES: usize = 1024 * 1024;

/// Does the background disk work. Cheap to clone, so each kind of work can have its own thread.
#[derive(Clone, Debug)]
pub struct Housekeeper {
    maintenance: Maintenance,
    snapshots_max: usize,
}

impl Housekeeper {
    /// Creates a housekeeper for `store` that retains `snapshots_max` snapshots, at least 3.
    #[must_use]
    pub fn new(store: &Store, snapshots_max: usize) -> Self {
        Self { maintenance: store.maintenance(), snapshots_max }
    }

    /// Returns the handle to the store's files.
    #[must_use]
    pub fn maintenance(&self) -> &Maintenance {
        &self.maintenance
    }

    /// Writes a whole snapshot and then purges obsolete files.
    #[must_use]
    pub fn write(&self, mut job: SnapshotJob) -> SnapshotResult {
        loop {
            match self.step(job, STEP_BYTES) {
                SnapshotStep::More(rest) => job = rest,
                SnapshotStep::Done(result) => return result,
            }
        }
    }

    /// Writes about `bytes` bytes of a snapshot. The last step gives the file its final name and
    /// purges obsolete files.
    #[must_use]
    pub fn step(&self, mut job: SnapshotJob, bytes: usize) -> SnapshotStep {
        let written = match job.writer.step(bytes) {
            Ok(SnapshotProgress::More { .. }) => return SnapshotStep::More(job),
            Ok(SnapshotProgress::Done(written)) => Ok(written),
            Err(error) => Err(error),
        };
        // Purge even after a failed write, because an earlier purge may have failed and left old
        // files.
        let removed = self.maintenance.remove_old(self.snapshots_max, job.writer.retain_after);
        drop(job);
        SnapshotStep::Done(SnapshotResult { written, removed })
    }

    /// Preallocates the next log file. The log works without this, but its syncs are slower.
    ///
    /// # Errors
    /// If the file cannot be written.
    pub fn prepare_segment(&self) -> Result<(), Error> {
        self.maintenance.prepare_segment()
    }
}
