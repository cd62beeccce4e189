//! [`Store`], the entry point for recovery and for all writes to the log and the epoch files.

mod opening;

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Instant;

use bytes::Bytes;
use secrecy::SecretString;
use tree::{DataTree, FrozenTree};
use zab::{Epoch, Epochs, SetAside, Zxid};

use self::opening::{
    check_not_interrupted, initialize, make_durable, mark_trusted, remove_leftovers, resolve_trust,
};
use crate::apache_files;
use crate::disk::{Dir, Disk};
use crate::error::{Error, Result};
use crate::files::Files;
use crate::log::log_cursors::{self, LogCursors};
use crate::log::reader::logs;
use crate::log::txn_log::TxnLog;
use crate::log::{log_marker, segment};
use crate::maintenance::{
    self, Damaged, HistoryGeneration, LastReceived, Maintenance, SnapshotWriter,
};
use crate::options::Options;
use crate::recovery::{self, LoadTimes, Report, log_repair, quarantine};
use crate::set_aside;
use crate::small_files::members_file::{self, SavedMembers};
use crate::small_files::{ensemble_file, epoch_file, passwords_file, start_stamp, trust_file};
use crate::snapshots::compression::Compression;
use crate::snapshots::snapshot_file;
use crate::snapshots::snapshot_file::{SnapshotOrigin, write_temporary};

/// The state that [`Store::open`] recovered from disk.
#[derive(Debug)]
pub struct Recovered {
    /// The tree after the last transaction in the log.
    pub tree: DataTree,
    /// The persisted epochs. `current` may be older than the epoch of `last`, because a history is
    /// made durable before its epoch.
    pub epochs: Epochs,
    /// The zxid of the last transaction in the snapshot or the log.
    pub last: Zxid,
    /// The newest transactions, oldest first. They are contiguous and end with `last`. May be
    /// empty.
    pub recent: Vec<(Zxid, Bytes)>,
    /// Whether the history is complete as far as the store knows. It is not after a quarantine, or
    /// after a start in a suspect directory, until the server has adopted a leader's.
    pub trusted: bool,
    /// The persisted membership, if it was ever saved.
    pub members: Option<SavedMembers>,
    /// The configuration before the last reconfiguration in the log. That reconfiguration may be
    /// uncommitted, but this configuration is committed, because changes are proposed one at a
    /// time.
    pub members_before: Option<Bytes>,
    /// The line from the last [`Store::save_passwords`], if there was one.
    pub passwords: Option<SecretString>,
    /// The line from the last [`Store::save_tree_trust`], if there was one.
    pub tree_trust: Option<String>,
    /// The timestamp of this startup, in milliseconds since the Unix epoch. It is greater than that
    /// of every earlier startup, even if the clock was set back.
    pub started_ms: i64,
    /// What recovery found and did.
    pub report: Report,
    /// How long recovery took.
    pub times: LoadTimes,
}

/// The log, snapshots and epochs of one server, owned by one thread.
///
/// All methods block. After the first failure, every further call fails, because the contents of
/// the disk are unknown until the next recovery.
#[derive(Debug)]
pub struct Store {
    files: Files,
    history_generation: HistoryGeneration,
    log: TxnLog,
    cursors: LogCursors,
    epochs: Epochs,
    trusted: bool,
    options: Options,
    compression: Compression,
    received: LastReceived,
    failed: Option<String>,
}

impl Store {
    /// Recovers the state on disk, truncates a torn log tail, and initializes an empty directory.
    ///
    /// # Errors
    /// `Corrupt` or `Refused` if a crash cannot explain the state of the files, in which case
    /// nothing is changed. `Io` if the disk fails.
    pub fn open(disk: Arc<dyn Disk>, options: Options) -> Result<(Self, Recovered)> {
        let (files, began) = (Files::new(disk), Instant::now());
        check_not_interrupted(&files)?;
        let quarantined = quarantine::finish(&files)?;
        let found = recovery::recover(&files, options.history_bytes, options.hash_seed)?;
        let history = match found {
            Some(history) => history,
            None => initialize(&files, &options)?,
        };
        let report = &history.report;
        log_marker::check(&files, report.snapshot, history.last, report.log_replaced)?;
        let epochs = epoch_file::read(&files, history.last.epoch())?;
        let members = members_file::read(&files)?;
        let passwords = passwords_file::read(&files)?;
        // Do this before any write, because the writes may need the space.
        remove_leftovers(&files)?;
        let history_generation = HistoryGeneration::default();
        history_generation.lock().clone_from(&report.snapshots_skipped);
        maintenance::purge_if_low_on_space(&files, &history_generation, None)?;
        // A server without a history may have lost it, and these files are then all that is left.
        if !options.keeps_apache_files && history.last > Zxid::ZERO {
            apache_files::purge(&files)?;
        }
        let keeps_apache_files = options.keeps_apache_files && !report.initialized;
        let apache_files = apache_files::protect(&files, keeps_apache_files)?;
        make_durable(&files)?;
        if history.report.log_replaced {
            log_marker::record_newest_up_to(&files, Zxid::ZERO)?;
        }
        log_repair::repair(&files, &history.repair)?;
        // The marker comes first, because an empty one is refused beside epochs with checksums.
        log_marker::initialize(&files, history.last)?;
        epoch_file::add_checksums(&files, epochs)?;
        let trusted = resolve_trust(&files, options.empty, history.last, epochs)?;
        let started_ms = start_stamp::stamp(&files, options.wall_ms)?;
        let store = Self {
            log: TxnLog::new(files.clone(), options.segment_bytes, history.last),
            files,
            cursors: LogCursors::default(),
            history_generation,
            epochs,
            trusted,
            options,
            compression: Compression::None,
            received: LastReceived::default(),
            failed: None,
        };
        store.track_needed_files(&history.report.snapshots_skipped)?;
        let recovered = Recovered {
            tree: history.tree,
            epochs,
            last: history.last,
            recent: history.recent.into_vec(),
            trusted,
            members,
            members_before: history.members_before,
            passwords,
            tree_trust: trust_file::read(&store.files)?,
            started_ms,
            report: Report {
                apache_files,
                quarantined: quarantined.filter(|_| !trusted),
                ..history.report
            },
            times: LoadTimes { total: began.elapsed(), ..history.times },
        };
        Ok((store, recovered))
    }

    /// Checks that a leader can accept this server's promise.
    ///
    /// # Errors
    /// `Refused` if the accepted epoch is implausibly high.
    pub fn check_promise(&self) -> Result<()> {
        epoch_file::check_promise(&self.files, self.epochs)
    }

    /// Sets the compression of the snapshots that are written from now on. Snapshots of every
    /// compression are always read.
    pub fn set_compression(&mut self, compression: Compression) {
        self.compression = compression;
    }

    /// Returns the zxid of the last appended transaction.
    #[must_use]
    pub fn last(&self) -> Zxid {
        self.log.last()
    }

    /// Returns the zxid of the last durable transaction.
    #[must_use]
    pub fn durable(&self) -> Zxid {
        self.log.durable()
    }

    /// Returns the persisted epochs.
    #[must_use]
    pub fn epochs(&self) -> Epochs {
        self.epochs
    }

    /// Returns the number of log files started. Call [`Maintenance::prepare_segment`] whenever it
    /// increases.
    #[must_use]
    pub fn rolls(&self) -> u64 {
        self.log.rolls()
    }

    /// Buffers a transaction. It is durable after the next `sync`.
    ///
    /// # Errors
    /// Only `Poisoned`.
    ///
    /// # Panics
    /// If `zxid` does not follow the last zxid, differs from the zxid in the payload, or belongs to
    /// an epoch that has not been accepted. The next startup would refuse such a log, and a gap
    /// stops every Apache ZooKeeper server that it is replicated to.
    pub fn append(&mut self, zxid: Zxid, payload: &Bytes) -> Result<()> {
        assert!(
            zxid.epoch() <= self.epochs.accepted,
            "{zxid} was appended before its epoch was accepted; the accepted epoch is {}",
            self.epochs.accepted
        );
        self.unless_poisoned(|store| {
            store.log.append(zxid, payload);
            Ok(())
        })
    }

    /// Makes everything appended durable, with one write and one sync per batch. Returns the last
    /// durable zxid.
    ///
    /// # Errors
    /// If the disk fails. The error is fatal.
    pub fn sync(&mut self) -> Result<Zxid> {
        self.unless_poisoned(|store| {
            if let Some(bytes) = store.log.bytes_to_allocate() {
                let Self { files, history_generation, cursors, .. } = store;
                // The write may still fit. The purge after the next snapshot reports a failure.
                let _ = maintenance::purge_for_log(files, history_generation, cursors, bytes);
            }
            let rolls = store.log.rolls();
            store.log.sync()?;
            if store.log.rolls() > rolls {
                let closed = (store.log.rolls() - rolls) as usize;
                store.log.needed.link_closed_logs(&store.files, closed);
            }
            Ok(store.log.durable())
        })
    }

    /// Syncs the log and then saves the epochs. In this order, a persisted epoch never claims
    /// history that a crash could still lose (ZOOKEEPER-4643).
    ///
    /// # Errors
    /// If the disk fails. The error is fatal.
    ///
    /// # Panics
    /// If an epoch would decrease, or the current epoch would exceed the accepted one.
    pub fn save_epochs(&mut self, epochs: Epochs) -> Result<()> {
        self.unless_poisoned(|store| {
            store.log.sync()?;
            assert_eq!(store.durable(), store.last(), "a history is durable before its epoch");
            store.save_small(|files| epoch_file::save(files, store.epochs, epochs))?;
            store.epochs = epochs;
            if !store.trusted && epochs.current > Epoch(0) {
                mark_trusted(&store.files)?;
                store.trusted = true;
            }
            Ok(())
        })
    }

    /// Durably saves the ensemble's membership.
    ///
    /// # Errors
    /// If the disk fails. The error is fatal.
    pub fn save_members(&mut self, members: &SavedMembers) -> Result<()> {
        self.unless_poisoned(|store| store.save_small(|files| members_file::write(files, members)))
    }

    /// Durably removes the ensemble id and the key of the session passwords.
    ///
    /// # Errors
    /// If the disk fails. The error is fatal.
    pub fn forget_identity(&mut self) -> Result<()> {
        let names = [ensemble_file::NAME, passwords_file::NAME];
        self.unless_poisoned(|store| {
            set_aside::remove_in(&store.files, Dir::Data, |name| names.contains(&name))?;
            store.files.sync_dir(Dir::Data)
        })
    }

    /// Durably saves one line with the key of the session passwords.
    ///
    /// # Errors
    /// If the disk fails. The error is fatal.
    pub fn save_passwords(&mut self, line: &SecretString) -> Result<()> {
        self.unless_poisoned(|store| store.save_small(|files| passwords_file::write(files, line)))
    }

    /// Durably saves one line that says how far the tree is trusted.
    ///
    /// # Errors
    /// If the disk fails. The error is fatal.
    pub fn save_tree_trust(&mut self, line: &str) -> Result<()> {
        self.unless_poisoned(|store| store.save_small(|files| trust_file::write(files, line)))
    }

    /// Returns the transactions after `after`, oldest first and without gaps. Returns at least one,
    /// and stops after about `bytes_max` bytes.
    ///
    /// # Errors
    /// If the transactions cannot be read, or the log does not contain `after`. The store stays
    /// usable.
    pub fn read_after(&mut self, after: Zxid, bytes_max: usize) -> Result<Vec<(Zxid, Bytes)>> {
        self.cursors.read_after(&self.files, after, bytes_max)
    }

    /// Returns the transaction before `zxid`, if an intact log continues from it without `zxid`.
    #[must_use]
    pub fn preceding(&self, zxid: Zxid) -> Option<Zxid> {
        log_cursors::preceding(&self.files, zxid)
    }

    /// Checks that the log after `after` has at most `bytes_max` bytes, without reading all of it.
    ///
    /// # Errors
    /// `Refused` if it is larger, and otherwise the same as [`Store::read_after`].
    pub fn check_size_after(&mut self, after: Zxid, bytes_max: u64) -> Result<()> {
        self.cursors.check_size_after(&self.files, &self.log, after, bytes_max)
    }

    /// Durably copies the part of the history that is about to be removed. Returns the pattern of
    /// the copy's names, or `None` if the volume has no space for it.
    ///
    /// # Errors
    /// If the disk fails. The error is fatal.
    pub fn set_aside(&mut self, part: SetAside) -> Result<Option<PathBuf>> {
        self.unless_poisoned(|store| {
            store.log.sync()?;
            let damaged = store.history_generation.advance();
            if !matches!(part, SetAside::After(_)) {
                maintenance::purge_all_but_newest(&store.files, &damaged, None)?;
            }
            set_aside::keep(&store.files, part, store.log.last())
        })
    }

    /// Durably removes every transaction and snapshot after `after`. Call `reload` to get the
    /// resulting tree.
    ///
    /// # Errors
    /// `Refused` if `after` is neither in the log nor the zxid of a snapshot, or if there is no
    /// snapshot at or before it. `Io` if the disk fails.
    pub fn truncate(&mut self, after: Zxid) -> Result<()> {
        self.unless_poisoned(|store| {
            store.log.sync()?;
            if after >= store.log.last() {
                return Ok(());
            }
            let history_generation = store.history_generation.clone();
            let damaged = history_generation.advance();
            store.cursors.clear();
            // The truncation or the reload after it reports a file that is still missing.
            let _ = store.maintenance().restore_with_lock(&damaged, Instant::now());
            if store.log.needed.is_emptied(&store.files) {
                let what = "failed to truncate the log, because its files were deleted or replaced";
                return Err(Error::Refused {
                    path: store.files.path(Dir::Log, ""),
                    what: what.into(),
                });
            }
            store.check_can_truncate_to(after)?;
            // Remove the snapshots before the log records, so that the remaining log always covers
            // the remaining snapshots.
            for snapshot in snapshot_file::list(&store.files)?.iter().rev() {
                if snapshot.zxid > after {
                    store.files.remove(Dir::Data, &snapshot.name)?;
                }
            }
            store.files.sync_dir(Dir::Data)?;
            log_repair::truncate_log(&store.files, after)?;
            store.log.reset(after);
            store.track_needed_files(&damaged)
        })
    }

    /// Rebuilds the tree from the disk.
    ///
    /// # Errors
    /// The same as [`Store::open`].
    pub fn reload(&mut self) -> Result<DataTree> {
        self.unless_poisoned(|store| {
            store.log.sync()?;
            let mut damaged = store.history_generation.lock();
            let history = recovery::recover(&store.files, 0, store.options.hash_seed)?;
            damaged.extend(history.iter().flat_map(|it| it.report.snapshots_skipped.clone()));
            let last = history.as_ref().map(|history| history.last);
            match history {
                Some(history) if history.last == store.log.last() => Ok(history.tree),
                _ => Err(Error::Refused {
                    path: store.files.path(Dir::Log, ""),
                    what: format!(
                        "the history on disk ends with {last:?} after a reload, expected {}",
                        store.log.last()
                    ),
                }),
            }
        })
    }

    /// Durably replaces the whole history with a snapshot as of `zxid` that a leader sent.
    ///
    /// # Errors
    /// If the disk fails. The error is fatal.
    ///
    /// # Panics
    /// If the tree is newer than `zxid`, or the epoch of `zxid` has not been accepted.
    pub fn install_snapshot(&mut self, zxid: Zxid, tree: &FrozenTree) -> Result<()> {
        assert!(
            tree.last_zxid() <= zxid.0,
            "the snapshot is installed as of {zxid}, but its tree is at {}",
            Zxid(tree.last_zxid())
        );
        assert!(
            zxid.epoch() <= self.epochs.accepted,
            "the snapshot of {zxid} was installed before its epoch was accepted; the accepted \
             epoch is {}",
            self.epochs.accepted
        );
        let received = self.received.take((zxid, tree.digest(), self.compression));
        self.unless_poisoned(|store| {
            let history_generation = store.history_generation.clone();
            let guard = history_generation.advance();
            // A copy of deleted files may have writes that the leader lacks, so it stays.
            store.log.needed.deletions().copy = None;
            store.cursors.clear();
            store.log.reset(store.log.durable());
            // Remove the records after `zxid` first, or recovery would replay them on top of the
            // new snapshot.
            log_repair::truncate_log(&store.files, zxid)?;
            // The old files are removed below anyway, and the new snapshot may need their space.
            maintenance::purge_all_but_newest(&store.files, &guard, None)?;
            let (files, compression) = (&store.files, store.compression);
            let write = || write_temporary(files, SnapshotOrigin::Leader, zxid, tree, compression);
            let temporary = match &received {
                Some(file) => file.name.clone(),
                None => apache_files::make_room_for(files, write).or_else(|error| {
                    if !error.is_storage_full() {
                        return Err(error);
                    }
                    set_aside::remove(files, set_aside::is_set_aside)?;
                    write()
                })?,
            };
            let name = snapshot_file::name(zxid, compression);
            // Clear the marker before the snapshot is published. Recovery accepts a snapshot that
            // is newer than the log only if the marker names no file.
            log_marker::record_newest_up_to(&store.files, Zxid::ZERO)?;
            snapshot_file::publish(&store.files, &temporary, &name)?;
            // Remove the old history, because it may hold transactions that the leader's history
            // lacks.
            for snapshot in snapshot_file::list(&store.files)?.iter().rev() {
                if snapshot.name != name {
                    store.files.remove(Dir::Data, &snapshot.name)?;
                }
            }
            store.files.sync_dir(Dir::Data)?;
            // Remove the oldest first and sync each removal, so that a power cut leaves no gap in
            // the log.
            for first in logs(&store.files)? {
                store.files.remove(Dir::Log, &segment::name(first))?;
                store.files.sync_dir(Dir::Log)?;
            }
            store.log.reset(zxid);
            store.track_needed_files(&Damaged::new())
        })
    }

    /// Starts a snapshot of `tree`, whose last transaction must have been appended. Syncs the log,
    /// and returns the writer for the snapshot. The log may continue in the same file.
    ///
    /// # Errors
    /// If the disk fails. The error is fatal.
    ///
    /// # Panics
    /// If the tree is newer than the log.
    pub fn begin_snapshot(&mut self, tree: FrozenTree) -> Result<SnapshotWriter> {
        assert!(
            tree.last_zxid() <= self.log.last().0,
            "the tree is at {}, but the log ends with {}",
            Zxid(tree.last_zxid()),
            self.log.last()
        );
        self.unless_poisoned(|store| {
            store.log.sync()?;
            assert!(tree.last_zxid() <= store.durable().0, "a snapshot has only durable writes");
            store.log.roll_for_snapshot()?;
            // Old log files are purged after a snapshot, and open cursors would keep their space in
            // use.
            store.cursors.keep_only(store.log.active_path().as_deref());
            Ok(SnapshotWriter {
                files: store.files.clone(),
                history_generation: store.history_generation.clone(),
                needed: store.log.needed.clone(),
                generation: store.history_generation.get(),
                zxid: Zxid(tree.last_zxid()),
                tree: Some(Box::new(tree)),
                compression: store.compression,
                writing: None,
                has_purged: false,
                retain_after: None,
            })
        })
    }

    /// Syncs the log and marks its last file as closed. The next startup then detects any records
    /// that were lost while the server was stopped.
    ///
    /// # Errors
    /// If the disk fails.
    pub fn close(mut self) -> Result<()> {
        self.roll()
    }

    /// Syncs the log and closes its file, so that the next append starts a new one.
    ///
    /// # Errors
    /// If the disk fails. The error is fatal.
    pub fn roll(&mut self) -> Result<()> {
        self.unless_poisoned(|store| {
            store.log.sync()?;
            store.log.roll()
        })
    }

    /// Returns a handle for background work on another thread.
    #[must_use]
    pub fn maintenance(&self) -> Maintenance {
        Maintenance {
            files: self.files.clone(),
            history_generation: self.history_generation.clone(),
            segment_bytes: self.options.segment_bytes,
            compression: self.compression,
            received: self.received.clone(),
            needed: self.log.needed.clone(),
            active: self.log.active.clone(),
            has_large_writes: self.log.has_large_writes.clone(),
        }
    }

    /// Lets `save` replace small files. In an emptied directory they change only in memory, until
    /// the other files are restored. The election that a restart causes must not put them there.
    fn save_small(&self, save: impl FnOnce(&Files) -> Result<()>) -> Result<()> {
        if self.log.needed.is_emptied(&self.files) {
            // Restoring the files takes this lock too.
            let _lock = self.history_generation.lock();
            if self.log.needed.is_emptied(&self.files) {
                return save(&self.files.in_memory());
            }
        }
        save(&self.files)
    }

    /// Protects the files of a history that was just recovered, truncated or replaced.
    fn track_needed_files(&self, damaged: &Damaged) -> Result<()> {
        let is_intact = |name: &str| damaged.iter().all(|(path, _)| !path.ends_with(name));
        let snapshots = snapshot_file::list(&self.files)?;
        let newest = snapshots.iter().rfind(|it| is_intact(&it.name));
        log_marker::touch_newest(&self.files);
        self.log.needed.reset(&self.files, newest.map(|it| (it.zxid, it.name.as_str())))
    }

    /// Runs `operation` unless an earlier one has failed. A failure poisons the store.
    fn unless_poisoned<T>(&mut self, operation: impl FnOnce(&mut Self) -> Result<T>) -> Result<T> {
        if let Some(first) = &self.failed {
            return Err(Error::Poisoned { first: first.clone() });
        }
        let result = operation(self);
        if let Err(error) = &result {
            self.failed = Some(error.to_string());
        }
        result
    }

    /// Checks that the files can reproduce a history that ends exactly with `after`.
    fn check_can_truncate_to(&self, after: Zxid) -> Result<()> {
        let snapshots = snapshot_file::list(&self.files)?;
        let refuse = |what| Err(Error::Refused { path: self.files.path(Dir::Log, ""), what });
        if snapshots.iter().all(|snapshot| snapshot.zxid > after) {
            return refuse(format!(
                "failed to truncate the history after {after}: all snapshots are newer"
            ));
        }
        if snapshots.iter().any(|snapshot| snapshot.zxid == after)
            || log_repair::log_contains(&self.files, after)?
        {
            return Ok(());
        }
        refuse(format!("failed to truncate the history after {after}: no such transaction"))
    }
}
