//! Background work that runs on other threads than the log: writing snapshots, preallocating log
//! files, and purging old files.
//!
//! This work synchronizes with the owner of the store by the [`HistoryGeneration`] lock, which is
//! held while the set of snapshots changes, and while the tree is reloaded from them. A snapshot
//! that was started before a truncation must not be published after it, because it would restore
//! the truncated transactions (ZOOKEEPER-4837).

pub(crate) mod retention;
pub(crate) mod spool_file;

use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, TryLockError, Weak};

use tree::{FrozenTree, MemoryPressure};
use zab::{Epoch, Zxid};

use self::retention::SNAPSHOTS_MIN;
use crate::apache_files;
use crate::directories::placement::RESTORED;
use crate::disk::Dir;
use crate::error::Result;
use crate::files::Files;
use crate::log::log_cursors::LogCursors;
use crate::log::needed_files::NeededFiles;
use crate::log::reader::logs;
use crate::log::txn_log::ActiveFile;
use crate::log::{log_marker, segment, txn_log};
use crate::set_aside;
use crate::small_files::ensemble_file::{self, EnsembleId};
use crate::small_files::standby_file::{self, StandbyState};
use crate::snapshots::compression::Compression;
use crate::snapshots::snapshot_file::{
    self, CHUNK_BYTES, PendingSnapshot, SnapshotOrigin, TemporaryFile,
};
use crate::snapshots::snapshot_reader::SnapshotReader;

/// The snapshots that failed to load, each with the reason. They may look complete, but a purge
/// must keep an older one.
pub(crate) type Damaged = Vec<(PathBuf, String)>;

/// The number of times that the history was truncated or replaced, and a lock.
#[derive(Clone, Debug, Default)]
pub(crate) struct HistoryGeneration(Arc<(Mutex<Damaged>, AtomicU64)>);

impl HistoryGeneration {
    /// Takes the lock, which must be held while snapshots are published or removed.
    pub(crate) fn lock(&self) -> MutexGuard<'_, Damaged> {
        // The counter stays valid even if a holder of the lock panicked.
        self.0.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Takes the lock, unless another thread holds it.
    pub(crate) fn try_lock(&self) -> Option<MutexGuard<'_, Damaged>> {
        match self.0.0.try_lock() {
            Ok(guard) => Some(guard),
            Err(TryLockError::Poisoned(poisoned)) => Some(poisoned.into_inner()),
            Err(TryLockError::WouldBlock) => None,
        }
    }

    /// Takes the lock, and starts the next generation.
    pub(crate) fn advance(&self) -> MutexGuard<'_, Damaged> {
        let guard = self.lock();
        self.0.1.fetch_add(1, Ordering::SeqCst);
        guard
    }

    /// Returns the generation without waiting for the lock. It changes only under the lock.
    pub(crate) fn get(&self) -> u64 {
        self.0.1.load(Ordering::SeqCst)
    }
}

/// The zxid, the digest and the compression of a snapshot.
type Contents = (Zxid, i64, Compression);

type Offer = (Contents, Weak<TemporaryFile>);

/// The last snapshot that was written while it arrived, until the store installs one.
#[derive(Clone, Debug, Default)]
pub(crate) struct LastReceived(Arc<Mutex<Option<Offer>>>);

impl LastReceived {
    pub(crate) fn offer(&self, contents: Contents, file: &Arc<TemporaryFile>) {
        let offer = (contents, Arc::downgrade(file));
        *self.0.lock().unwrap_or_else(PoisonError::into_inner) = Some(offer);
    }

    /// Ends the offer. Returns its file, if that still exists and has these contents.
    pub(crate) fn take(&self, wanted: Contents) -> Option<Arc<TemporaryFile>> {
        let (contents, file) = self.0.lock().unwrap_or_else(PoisonError::into_inner).take()?;
        file.upgrade().filter(|_| contents == wanted)
    }
}

/// The outcome of writing a snapshot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SnapshotOutcome {
    /// The snapshot is published and durable.
    Durable,
    /// The snapshot was discarded, because the history was truncated or replaced in the meantime,
    /// by a leader or by an administrator.
    Outdated,
}

/// Writes one snapshot. It can run on any thread while the store keeps appending.
#[derive(Debug)]
pub struct SnapshotWriter {
    pub(crate) files: Files,
    pub(crate) history_generation: HistoryGeneration,
    pub(crate) needed: NeededFiles,
    pub(crate) generation: u64,
    pub(crate) zxid: Zxid,
    /// The tree, until `writing` takes it. A second reference would retain what is written.
    pub(crate) tree: Option<Box<FrozenTree>>,
    pub(crate) compression: Compression,
    pub(crate) writing: Option<Box<PendingSnapshot>>,
    /// Whether a step has purged. No further file becomes obsolete until this snapshot is complete.
    pub(crate) has_purged: bool,
    /// The zxid after which a learner still needs the log.
    pub retain_after: Option<Zxid>,
}

/// The result of one [`SnapshotWriter::step`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SnapshotProgress {
    /// More steps are needed.
    More {
        /// The number of bytes that this step wrote.
        bytes: usize,
    },
    /// The snapshot is finished, with this outcome.
    Done(SnapshotOutcome),
}

impl SnapshotWriter {
    /// Returns the zxid of the last transaction in the snapshot.
    #[must_use]
    pub fn zxid(&self) -> Zxid {
        self.zxid
    }

    /// Returns the path that the snapshot has once it is published.
    #[must_use]
    pub fn path(&self) -> PathBuf {
        self.files.path(Dir::Data, &self.name())
    }

    /// Returns [`FrozenTree::memory_pressure`] of the tree, or `Low` before the first step.
    #[must_use]
    pub fn memory_pressure(&self) -> MemoryPressure {
        self.writing.as_ref().map_or(MemoryPressure::Low, |writing| writing.memory_pressure())
    }

    fn name(&self) -> String {
        snapshot_file::name(self.zxid(), self.compression)
    }

    /// Writes and publishes the whole snapshot. Calls `throttle` after about every MiB with the
    /// number of bytes written since the last call. `throttle` may sleep.
    ///
    /// # Errors
    /// The same as [`SnapshotWriter::step`].
    pub fn write(mut self, throttle: &mut dyn FnMut(usize)) -> Result<SnapshotOutcome> {
        loop {
            match self.step(CHUNK_BYTES)? {
                SnapshotProgress::More { bytes } => throttle(bytes),
                SnapshotProgress::Done(written) => return Ok(written),
            }
        }
    }

    /// Writes about `bytes` more bytes of the snapshot. A separate last step publishes it. Must not
    /// be called again after `Done` or an error.
    ///
    /// # Errors
    /// If the snapshot cannot be written. The partial file is removed, and the existing history
    /// stays usable.
    pub fn step(&mut self, bytes: usize) -> Result<SnapshotProgress> {
        let step = self.try_step(bytes);
        if let (Err(_), Some(writing)) = (&step, &self.writing) {
            self.files.discard(Dir::Data, &writing.name);
        }
        step
    }

    fn try_step(&mut self, bytes: usize) -> Result<SnapshotProgress> {
        let (zxid, name) = (self.zxid(), self.name());
        let writing = match &mut self.writing {
            Some(writing) => writing,
            None => {
                purge_if_low_on_space(&self.files, &self.history_generation, self.retain_after)?;
                let tree = *self.tree.take().expect("no step follows a failed one");
                let writing = PendingSnapshot::begin(
                    &self.files,
                    SnapshotOrigin::Own,
                    zxid,
                    tree,
                    self.compression,
                )?;
                self.writing.insert(Box::new(writing))
            }
        };
        // The snapshot that replaces the history may need the space of this one.
        if !writing.is_written() && self.history_generation.get() == self.generation {
            // A tree that grows quickly exceeds the estimate of the first step.
            if !self.has_purged && is_nearly_full(&self.files, Dir::Data, 0)? {
                self.has_purged = true;
                self.files.note_full(Dir::Data);
                purge_all_but_newest(&self.files, &self.history_generation.lock(), None)?;
            }
            if self.has_purged {
                purge_set_aside(&self.files, 0)?;
            }
            let before = writing.offset();
            writing.step(bytes)?;
            return Ok(SnapshotProgress::More { bytes: (writing.offset() - before) as usize });
        }
        let _guard = writing.is_written().then(|| self.history_generation.lock());
        if self.history_generation.get() != self.generation || self.needed.is_emptied(&self.files) {
            self.files.remove(Dir::Data, &writing.name)?;
            return Ok(SnapshotProgress::Done(SnapshotOutcome::Outdated));
        }
        assert!(writing.is_written(), "a snapshot is complete and synced before it is published");
        snapshot_file::publish(&self.files, &writing.name, &name)?;
        self.needed.add_snapshot(&self.files, zxid, &name);
        Ok(SnapshotProgress::Done(SnapshotOutcome::Durable))
    }
}

/// The number of files that a purge deleted.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Removed {
    /// The number of snapshots deleted.
    pub snapshots: usize,
    /// The number of log files deleted.
    pub logs: usize,
}

/// A handle for the store's background work. It can be used on any thread.
#[derive(Clone, Debug)]
pub struct Maintenance {
    pub(crate) files: Files,
    pub(crate) history_generation: HistoryGeneration,
    pub(crate) segment_bytes: u64,
    pub(crate) compression: Compression,
    pub(crate) received: LastReceived,
    pub(crate) needed: NeededFiles,
    pub(crate) active: ActiveFile,
    pub(crate) has_large_writes: Arc<AtomicBool>,
}

impl Maintenance {
    /// Preallocates the next log file, unless one is ready. Call it at startup and whenever
    /// `Store::rolls` increases. The log also works without preallocation, but its syncs are
    /// slower.
    ///
    /// # Errors
    /// If the file cannot be written.
    pub fn prepare_segment(&self) -> Result<()> {
        let has_large_writes = self.has_large_writes.load(Ordering::Relaxed);
        txn_log::prepare(&self.files, self.segment_bytes, has_large_writes)?;
        if self.files.real_log_directory().is_some() {
            // The previous file was closed so recently that its time may equal theirs.
            log_marker::touch_newest(&self.files);
        }
        Ok(())
    }

    /// Returns a directory whose volume was so full that old files were purged early, if that has
    /// happened since the last call.
    #[must_use]
    pub fn take_full_directory(&self) -> Option<PathBuf> {
        self.files.take_full().map(|dir| self.files.path(dir, ""))
    }

    /// Returns the id of the ensemble that the data belongs to, if it is known.
    ///
    /// # Errors
    /// `Corrupt` if the id file is damaged. The file can safely be removed in that case.
    pub fn ensemble_id(&self) -> Result<Option<EnsembleId>> {
        ensemble_file::read(&self.files)
    }

    /// Durably records the id of the ensemble that the data belongs to.
    ///
    /// # Errors
    /// If the file cannot be written.
    pub fn save_ensemble_id(&self, id: EnsembleId) -> Result<()> {
        ensemble_file::write(&self.files, id)
    }

    /// Durably records that the data comes from a restore into `epoch`, or with `None`, that it no
    /// longer counts as restored.
    ///
    /// # Errors
    /// If the file cannot be written or removed.
    pub fn save_restored_epoch(&self, epoch: Option<Epoch>) -> Result<()> {
        if let Some(epoch) = epoch {
            return self.files.replace(Dir::Data, RESTORED, format!("{epoch}\n").as_bytes());
        }
        self.files.remove(Dir::Data, RESTORED)?;
        self.files.sync_dir(Dir::Data)
    }

    /// Durably removes the ensemble id, so that the server adopts or generates another.
    ///
    /// # Errors
    /// If the file cannot be removed.
    pub fn remove_ensemble_id(&self) -> Result<()> {
        self.files.remove(Dir::Data, ensemble_file::NAME)?;
        self.files.sync_dir(Dir::Data)
    }

    /// Returns the state of a standby's data, or `None` if the server was never a standby.
    ///
    /// # Errors
    /// If the file is damaged or cannot be read.
    pub fn standby_state(&self) -> Result<Option<StandbyState>> {
        let state = standby_file::read(&self.files)?;
        // The process that wrote the file may have crashed before its name was durable.
        state.map(|state| self.files.sync_dir(Dir::Data).map(|()| state)).transpose()
    }

    /// Durably records the state of a standby's data.
    ///
    /// # Errors
    /// If the file cannot be written.
    pub fn save_standby_state(&self, state: StandbyState) -> Result<()> {
        standby_file::write(&self.files, state)
    }

    /// Purges the files that recovery no longer needs: all but the newest `keep` snapshots (at
    /// least 3), and the log files before the oldest snapshot that is kept.
    ///
    /// The log after `retain_after` is also kept, for a learner, as long as the volume has space
    /// for the log to double. This keeps a slow learner from filling the volume.
    ///
    /// # Errors
    /// If a file cannot be read or deleted.
    pub fn remove_old(&self, keep: usize, retain_after: Option<Zxid>) -> Result<Removed> {
        let damaged = self.history_generation.lock();
        let retain_after = retain_after.filter(|_| may_log_double(&self.files).unwrap_or(false));
        remove_old(&self.files, &damaged, keep.max(SNAPSHOTS_MIN), retain_after)
    }
}

fn may_log_double(files: &Files) -> Result<bool> {
    let bytes = log_bytes_after(files, Zxid::ZERO)?;
    Ok(files.free_bytes(Dir::Log)?.is_none_or(|free| free >= bytes))
}

/// Returns the size of the log files that start after `zxid`.
fn log_bytes_after(files: &Files, zxid: Zxid) -> Result<u64> {
    let mut bytes = 0;
    for first in logs(files)?.into_iter().filter(|first| *first > zxid) {
        bytes += files.open(Dir::Log, &segment::name(first))?.size()?;
    }
    Ok(bytes)
}

/// The space to keep free for the log, in addition to the space for the next snapshot.
const LOG_HEADROOM_BYTES: u64 = 16 * 1024 * 1024;

/// Whether writing `bytes` more would leave no more than the space that is kept free for the log.
pub(crate) fn is_nearly_full(files: &Files, dir: Dir, bytes: u64) -> Result<bool> {
    cannot_free(files, dir, bytes + LOG_HEADROOM_BYTES + 1)
}

/// Whether a volume has less than `bytes` free, even after Apache ZooKeeper's files are given up.
fn cannot_free(files: &Files, dir: Dir, bytes: u64) -> Result<bool> {
    let is_short = || Ok(files.free_bytes(dir)?.is_some_and(|free| free < bytes));
    if !is_short()? {
        return Ok(false);
    }
    apache_files::give_up(files, dir)?;
    is_short()
}

/// Purges all but the newest complete snapshot and its log, if the log is about to grow by `bytes`
/// on a nearly full volume. The regular purge follows a snapshot, which can take any time.
pub(crate) fn purge_for_log(
    files: &Files,
    history: &HistoryGeneration,
    cursors: &mut LogCursors,
    bytes: u64,
) -> Result<()> {
    if is_nearly_full(files, Dir::Log, bytes)? {
        files.note_full(Dir::Log);
        cursors.clear();
        let damaged = history.lock();
        remove_old(files, &damaged, 1, None)?;
        purge_set_aside(files, bytes)?;
    }
    Ok(())
}

/// Purges all but the newest complete snapshot and its log if the next snapshot may not fit. A
/// volume of three times the data size is then sufficient. The log after `retain_after` is kept for
/// a learner, until the volume is nearly full.
pub(crate) fn purge_if_low_on_space(
    files: &Files,
    history: &HistoryGeneration,
    retain_after: Option<Zxid>,
) -> Result<()> {
    // A reload holds the lock for seconds, so check without it first. That check fails if another
    // thread removes a file.
    if is_low_on_space(files).unwrap_or(true) {
        let damaged = history.lock();
        if is_low_on_space(files)? {
            let is_log_full = is_nearly_full(files, Dir::Log, 0)?;
            files.note_full(if is_log_full { Dir::Log } else { Dir::Data });
            purge_all_but_newest(files, &damaged, retain_after)?;
        }
    }
    Ok(())
}

/// Deletes the history that was set aside, if `bytes` more would nearly fill its volume. It may be
/// the last copy of its data, so everything else must have been purged.
fn purge_set_aside(files: &Files, bytes: u64) -> Result<()> {
    for dir in [Dir::Log, Dir::Data] {
        if is_nearly_full(files, dir, bytes)? {
            set_aside::remove_in(files, dir, set_aside::is_set_aside)?;
        }
    }
    Ok(())
}

fn is_low_on_space(files: &Files) -> Result<bool> {
    let lacks = |dir, bytes| cannot_free(files, dir, bytes);
    let next = snapshot_file::estimate_next_bytes(files)?;
    // The log of a large tree grows by up to three quarters of a snapshot before the next check.
    let mut log = LOG_HEADROOM_BYTES;
    if next > LOG_HEADROOM_BYTES
        && let Some(last) = snapshot_file::list(files)?.pop()
    {
        log = log.max(log_bytes_after(files, last.zxid)?.min(next / 5 * 3));
    }
    Ok(next > 0 && (lacks(Dir::Data, next + log)? || lacks(Dir::Log, log)?))
}

/// Deletes all snapshots except the newest complete one, the log files before that snapshot, and
/// the preallocated log file. It keeps the log after `retain_after`.
pub(crate) fn purge_all_but_newest(
    files: &Files,
    damaged: &Damaged,
    retain_after: Option<Zxid>,
) -> Result<()> {
    txn_log::remove_prepared(files)?;
    remove_old(files, damaged, 1, retain_after).map(drop)
}

fn remove_old(
    files: &Files,
    damaged: &Damaged,
    keep: usize,
    retain_after: Option<Zxid>,
) -> Result<Removed> {
    let snapshots = snapshot_file::list(files)?;
    let mut all = Vec::new();
    let mut complete = Vec::new();
    for snapshot in &snapshots {
        all.push(snapshot.zxid);
        if damaged.iter().any(|(path, _)| *path == files.path(Dir::Data, &snapshot.name)) {
            continue;
        }
        // Treat an unreadable snapshot as damaged, so that it does not block the purge.
        let reader = SnapshotReader::open(files, snapshot);
        if reader.is_ok_and(|reader| reader.looks_complete().unwrap_or(false)) {
            complete.push(snapshot.zxid);
        }
    }
    // Files of one zxid with different compressions count as one snapshot.
    complete.dedup();
    let logs = logs(files)?;
    let purge = retention::choose(&all, &complete, &logs, keep, retain_after);
    purge.assert_keeps_history(&complete, &logs);
    for snapshot in snapshots {
        if purge.snapshots.contains(&snapshot.zxid) {
            files.remove(Dir::Data, &snapshot.name)?;
        }
    }
    // Make the snapshot removals durable first, so that no snapshot outlives the log it needs.
    files.sync_dir(Dir::Data)?;
    // Remove the oldest first and sync each removal, so that a power cut leaves no gap in the log.
    for first in &purge.logs {
        files.remove(Dir::Log, &segment::name(*first))?;
        files.sync_dir(Dir::Log)?;
    }
    Ok(Removed { snapshots: purge.snapshots.len(), logs: purge.logs.len() })
}
