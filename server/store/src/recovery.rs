//! Recovers the history from disk: loads the newest intact snapshot and replays the log after it.
//!
//! This module changes no files. The only defect that a crash can leave is a torn tail in the
//! newest log file, which is reported for repair. Any other defect is an error, because continuing
//! would drop transactions that may have been acknowledged.

pub(crate) mod log_repair;
pub(crate) mod quarantine;

use std::collections::VecDeque;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use bytes::Bytes;
use jute::OpCode;
use jute::txn::{TxnDigest, TxnHeader, decode_log_payload};
use tree::{ApplyMode, Change, DataTree};
use zab::Zxid;

use crate::disk::Dir;
use crate::empty_snapshot::may_start_history;
use crate::error::{Error, FORGET_COMMAND, OLDER_COPY, Result};
use crate::files::Files;
use crate::log::needed_files::first_needed;
use crate::log::reader::{Reader, Record, Tail, logs};
use crate::log::txn_log::may_follow;
use crate::log::{epoch_boundary, log_marker, segment};
use crate::snapshots::snapshot_file;
use crate::snapshots::snapshot_load::{Loaded, load};
use crate::snapshots::snapshot_reader::{ReadError, SnapshotDigest, SnapshotReader};

/// The log bytes that are replayed together, so that their lookups wait for memory at the same
/// time. The records and their znodes fit in the CPU's first-level cache.
const BATCH_BYTES: u64 = 8 * 1024;

/// What recovery found and did, for the server's log.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Report {
    /// Whether the directory was empty and has been initialized.
    pub initialized: bool,
    /// The zxid of the snapshot that was loaded.
    pub snapshot: Zxid,
    /// The newer snapshots that could not be loaded, each with the reason. Their transactions were
    /// replayed from the log.
    pub snapshots_skipped: Vec<(PathBuf, String)>,
    /// The number of transactions applied on top of the snapshot.
    pub transactions_replayed: u64,
    /// The total size of the replayed transactions in bytes.
    pub bytes_replayed: u64,
    /// Whether the tree's digest differs from the one that the leader logged with the last
    /// transaction. Either this server has diverged from that leader, or one of them computes
    /// digests incorrectly. As in Apache ZooKeeper, this is reported but does not stop the startup.
    pub digest_differs: bool,
    /// Whether the tree differs from the digest in its snapshot, and no later digest in the log
    /// shows it to be right. That snapshot is still used, because no older one need be better.
    pub contradicts_snapshot: bool,
    /// The torn tail that was truncated, if any.
    pub torn_tail: Option<TornTail>,
    /// Whether the log was removed because a snapshot from a leader had replaced it.
    pub log_replaced: bool,
    /// The number of Apache ZooKeeper's snapshots and logs that are kept from this startup on.
    pub apache_files: usize,
    /// Which files are quarantined and why. Set on every startup until the server has resynced from
    /// a leader.
    pub quarantined: Option<String>,
}

impl Report {
    /// Whether an administrator has quarantined the history and released the server from its
    /// ensemble. The server may then vote for the best history of all voters.
    #[must_use]
    pub fn has_forgotten_ensemble(&self) -> bool {
        let ending = format!("quarantined by {FORGET_COMMAND}");
        self.quarantined.as_ref().is_some_and(|note| note.ends_with(&ending))
    }
}

/// The durations of recovery and of its two phases, for metrics. No decision depends on them.
#[derive(Clone, Copy, Debug, Default)]
pub struct LoadTimes {
    /// The time to open the store.
    pub total: Duration,
    /// The time to load the snapshot.
    pub snapshot: Duration,
    /// The time to replay the log.
    pub replay: Duration,
}

/// The remains of a write that a crash interrupted, and that was never reported durable.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TornTail {
    /// The log file.
    pub path: PathBuf,
    /// The length of the file after truncation, in bytes.
    pub offset: u64,
    /// A description of the defect.
    pub what: String,
}

/// The changes that the newest log files need before anything is appended.
#[derive(Debug, Default)]
pub(crate) struct Repair {
    /// A file to truncate to the given length and sync.
    pub(crate) torn: Option<(String, u64)>,
    /// A file to mark as closed, with the offset where its records end.
    pub(crate) close: Option<(String, u64)>,
    /// A file whose preallocated space is to be released, with the offset where its records end.
    pub(crate) trim: Option<(String, u64)>,
    /// The files to remove, because they hold no records or belong to a replaced history.
    pub(crate) empty: Vec<String>,
    /// A byte range to rewrite and sync.
    pub(crate) unsynced: Option<MaybeUnsynced>,
}

/// A range of a log file that was read but may exist only in the page cache. After a failed sync,
/// the kernel may keep the unwritten pages and mark them clean, as ext4 does. No later sync writes
/// them.
#[derive(Debug)]
pub(crate) struct MaybeUnsynced {
    pub(crate) name: String,
    pub(crate) from: u64,
    pub(crate) to: u64,
}

/// The result of recovery.
#[derive(Debug)]
pub(crate) struct RecoveredHistory {
    pub(crate) tree: DataTree,
    pub(crate) last: Zxid,
    pub(crate) recent: RecentTxns,
    /// The configuration in the tree before the last replayed reconfiguration.
    pub(crate) members_before: Option<Bytes>,
    pub(crate) report: Report,
    pub(crate) repair: Repair,
    pub(crate) times: LoadTimes,
}

/// Loads the newest intact snapshot and replays the log. Returns `None` if there is neither a
/// snapshot nor a log.
pub(crate) fn recover(
    files: &Files,
    history_bytes: usize,
    hash_seed: u64,
) -> Result<Option<RecoveredHistory>> {
    let (logs, began) = (logs(files)?, Instant::now());
    let Some((loaded, base, snapshots_skipped)) = newest_snapshot(files, hash_seed)? else {
        return logs.first().map_or(Ok(None), |first| Err(log_without_snapshot(files, *first)?));
    };
    let newest_seen = snapshots_skipped.first().cloned();
    let skipped = snapshots_skipped.iter().map(|(zxid, ..)| *zxid).collect();
    let unreadable = snapshots_skipped.into_iter().map(|(_, path, what)| (path, what)).collect();
    let mut replay = Replay {
        files,
        base,
        history: RecoveredHistory {
            tree: loaded.tree,
            last: base,
            recent: RecentTxns::new(history_bytes),
            members_before: None,
            report: Report { snapshot: base, snapshots_skipped: unreadable, ..Report::default() },
            repair: Repair::default(),
            times: LoadTimes { snapshot: began.elapsed(), ..LoadTimes::default() },
        },
        skipped,
        previous: None,
        digest: None,
        snapshot_digest: loaded.digest,
        changes: Vec::new(),
        torn: None,
    };
    replay.check_snapshot_digest();
    let start = first_needed(&logs, base);
    for first in &logs[start..] {
        replay.file(&segment::name(*first))?;
    }
    let last_logged = match replay.previous {
        None => last_record(files, &logs[..start])?,
        some => some,
    };
    let mut history = replay.finish();
    history.times.replay = began.elapsed().saturating_sub(history.times.snapshot);
    if let Some((zxid, path, what)) = newest_seen
        && history.last < zxid
    {
        return Err(Error::NeedsRepair {
            path,
            what: format!(
                "failed to read this snapshot ({what}), and the log after the older snapshot of \
                 {base} ends with {}, so the transactions in between are lost",
                history.last
            ),
        });
    }
    if last_logged.is_some_and(|last| last < base) {
        // The server crashed after it stored a received snapshot and before it removed the replaced
        // log. Remove that log now, or the next transaction would make it look contiguous with the
        // snapshot.
        let empty = logs.iter().map(|first| segment::name(*first)).collect();
        history.repair = Repair { empty, ..Repair::default() };
        history.report.torn_tail = None;
        history.report.log_replaced = true;
        return Ok(Some(history));
    }
    extend_recent(files, &logs[..start], base, &mut history.recent)?;
    Ok(Some(history))
}

fn log_without_snapshot(files: &Files, first: Zxid) -> Result<Error> {
    let is_own_log = files.exists(Dir::Log, log_marker::MARKER)?
        || !files.exists(Dir::Data, log_marker::MARKER_REQUIRED)?;
    let advice = if is_own_log && may_start_history(files, first)? {
        "If this log has the whole history, as after light use of Apache ZooKeeper 3.4, set \
         snapshot.trust.empty=true"
    } else {
        "The log alone is not enough, because it may lack the start of the history"
    };
    Ok(Error::NeedsRepair {
        path: files.path(Dir::Log, &segment::name(first)),
        what: format!(
            "found a log, but no snapshot in {} to replay it on. Either dataDir is wrong or the \
             snapshots were lost. Check dataDir. {advice}",
            files.path(Dir::Data, "").display()
        ),
    })
}

/// Returns the zxid of the last record in the given log files.
fn last_record(files: &Files, logs: &[Zxid]) -> Result<Option<Zxid>> {
    for first in logs.iter().rev() {
        let mut reader = Reader::open(files, &segment::name(*first))?;
        let mut last = None;
        while let Some(record) = reader.next()? {
            last = Some(record.zxid);
        }
        if last.is_some() {
            return Ok(last);
        }
    }
    Ok(None)
}

/// The tree and zxid of the newest intact snapshot, and the unreadable newer ones, newest first.
pub(crate) type NewestSnapshot = (Loaded, Zxid, Vec<(Zxid, PathBuf, String)>);

pub(crate) fn newest_snapshot(files: &Files, hash_seed: u64) -> Result<Option<NewestSnapshot>> {
    let mut snapshots = snapshot_file::list(files)?;
    snapshots.reverse();
    let mut skipped: Vec<(Zxid, PathBuf, String)> = Vec::new();
    for snapshot in snapshots {
        let path = files.path(Dir::Data, &snapshot.name);
        match load(&SnapshotReader::open(files, &snapshot)?, Some(snapshot.zxid), hash_seed) {
            Ok(loaded) => return Ok(Some((loaded, snapshot.zxid, skipped))),
            Err(ReadError::Damaged(what)) => skipped.push((snapshot.zxid, path, what)),
            Err(ReadError::Disk(error)) => return Err(error),
        }
    }
    match skipped.into_iter().next() {
        None => Ok(None),
        Some((_, path, what)) => Err(Error::NeedsRepair {
            path,
            what: format!("failed to read any snapshot. This is the newest one: {what}"),
        }),
    }
}

/// The state of a replay across log files.
struct Replay<'a> {
    files: &'a Files,
    base: Zxid,
    history: RecoveredHistory,
    /// The zxids of the unreadable snapshots that are newer than `base`.
    skipped: Vec<Zxid>,
    /// The zxid of the previous record, whether or not it was applied.
    previous: Option<Zxid>,
    /// The digest that the leader logged with the last applied transaction.
    digest: Option<TxnDigest>,
    snapshot_digest: Option<SnapshotDigest>,
    /// A scratch buffer for `DataTree::apply`. No watches exist during recovery.
    changes: Vec<Change>,
    /// The first torn tail, with its file name and the last valid zxid before it. No record may
    /// follow it, except as [`Replay::begin`] allows.
    torn: Option<(TornTail, String, Zxid)>,
}

impl Replay<'_> {
    fn file(&mut self, name: &str) -> Result<()> {
        let mut reader = Reader::open(self.files, name)?;
        let (mut records, mut batch) = (0_u64, Vec::new());
        while self.read_batch(&mut reader, &mut batch)? {
            for record in batch.drain(..) {
                if records == 0 {
                    self.begin(&reader, record.zxid)?;
                    self.check_epoch_boundary(&reader, &record)?;
                }
                records += 1;
                self.record(&reader, record.offset, record.zxid, record.payload)?;
            }
        }
        if records > 0 {
            let (from, to) = (reader.durable()?, reader.offset());
            self.history.repair.unsynced =
                (from < to).then(|| MaybeUnsynced { name: name.to_owned(), from, to });
            let is_open = reader.has_watermarks() && reader.closed_at() != Some(to);
            self.history.repair.close = is_open.then(|| (name.to_owned(), to));
        }
        match reader.tail()? {
            Tail::Clean if records == 0 => self.history.repair.empty.push(name.to_owned()),
            Tail::Clean => {
                let end = reader.offset();
                self.history.repair.trim = Some((name.to_owned(), end));
            }
            Tail::Torn { what } => {
                let cut =
                    TornTail { path: reader.path().to_owned(), offset: reader.offset(), what };
                // Report only the first torn file. The torn files after it hold no records.
                let last = self.previous.unwrap_or(self.base);
                if self.torn.is_some() || records == 0 {
                    self.history.repair.empty.push(name.to_owned());
                }
                self.torn.get_or_insert((cut, name.to_owned(), last));
            }
            Tail::Damaged { what } => {
                return Err(Error::Corrupt {
                    path: reader.path().to_owned(),
                    offset: reader.offset(),
                    what,
                });
            }
        }
        Ok(())
    }

    /// Reads the next records into `batch`, and loads their znodes into the CPU's cache. Returns
    /// whether there were any.
    fn read_batch(&self, reader: &mut Reader, batch: &mut Vec<Record>) -> Result<bool> {
        let end = reader.offset() + BATCH_BYTES;
        while reader.offset() < end
            && let Some(record) = reader.next()?
        {
            batch.push(record);
        }
        // Most transactions start with a path. Prefetching any other bytes is harmless.
        let paths = batch.iter().filter(|record| record.zxid > self.base).filter_map(|record| {
            jute::Reader::new(record.payload.get(TxnHeader::SIZE..)?).buffer().ok()?
        });
        self.history.tree.prefetch(paths);
        Ok(!batch.is_empty())
    }

    /// Checks that no transaction was lost in an earlier file, given the first record of this one.
    fn begin(&mut self, reader: &Reader, first: Zxid) -> Result<()> {
        self.history.repair = Repair::default();
        let Some((cut, _, last)) = self.torn.take() else {
            return Ok(());
        };
        // Apache ZooKeeper never truncates a torn tail. It starts a new file at startup, often
        // after a snapshot. Nothing was lost if the snapshot covers the torn file, or if this file
        // starts with the very next transaction.
        if last <= self.base || first == last.next() {
            return Ok(());
        }
        Err(Error::Corrupt {
            path: cut.path,
            offset: cut.offset,
            what: format!(
                "{}, but the log continues in {}, and a crash can only tear the newest log file",
                cut.what,
                reader.name()
            ),
        })
    }

    /// Checks that the first record of a file follows the transaction that its epoch boundary file
    /// names.
    fn check_epoch_boundary(&self, reader: &Reader, first: &Record) -> Result<()> {
        let (last, zxid) = (self.history.last, first.zxid);
        let Some(boundary) = epoch_boundary::find_mismatch(self.files, last, zxid)? else {
            return Ok(());
        };
        let what = format!(
            "transaction {zxid} follows {last}, but it was logged after {} according to {}. The \
             previous log file is missing or has been replaced. {OLDER_COPY}",
            boundary.after,
            boundary.name()
        );
        Err(Error::Corrupt { path: reader.path().to_owned(), offset: first.offset, what })
    }

    fn record(&mut self, reader: &Reader, offset: u64, zxid: Zxid, payload: Bytes) -> Result<()> {
        let corrupt = |what| Err(Error::Corrupt { path: reader.path().to_owned(), offset, what });
        if let Some(previous) = self.previous
            && zxid <= previous
        {
            return corrupt(format!(
                "transaction {zxid} is out of order: it comes after {previous}"
            ));
        }
        self.previous = Some(zxid);
        if zxid > self.base {
            let last = self.history.last;
            let is_missed = |snapshot: &Zxid| last < *snapshot && *snapshot < zxid;
            if !may_follow(last, zxid) || self.skipped.iter().any(is_missed) {
                return corrupt(format!(
                    "transaction {zxid} follows {last}, expected {} or the first transaction of a \
                     later epoch. The transactions in between are lost, unless this is a copy \
                     that lacks its directory zab-links. {OLDER_COPY}",
                    last.next()
                ));
            }
            if let Err(what) = self.apply(&payload) {
                // The checksum is valid, so this is not damage. This release does not support the
                // transaction.
                let what = format!(
                    "failed to decode transaction {zxid} at offset {offset}: {what}. Its checksum \
                     is valid, so a newer release may have written it"
                );
                return Err(Error::Refused { path: reader.path().to_owned(), what });
            }
            self.history.last = zxid;
            self.check_snapshot_digest();
            self.history.report.transactions_replayed += 1;
            self.history.report.bytes_replayed += payload.len() as u64;
            self.history.recent.clear_unless_ends_at(last);
        }
        self.history.recent.push(zxid, payload);
        Ok(())
    }

    fn apply(&mut self, payload: &[u8]) -> std::result::Result<(), jute::DecodeError> {
        let payload = decode_log_payload(payload)?;
        self.changes.clear();
        let tree = &mut self.history.tree;
        if payload.header.op == OpCode::Reconfig {
            self.history.members_before = tree.config().map(Bytes::copy_from_slice);
        }
        tree.apply(&payload.header, &payload.txn, ApplyMode::Replay, &mut self.changes);
        // A failed transaction has no digest, and changes none.
        if payload.header.op != OpCode::Error {
            self.digest = payload.digest.filter(|digest| digest.version == tree::DIGEST_VERSION);
        }
        Ok(())
    }

    /// Compares the tree with the snapshot's digest, if the replay is at the zxid of that digest.
    fn check_snapshot_digest(&mut self) {
        let RecoveredHistory { tree, last, report, .. } = &mut self.history;
        // Apache ZooKeeper records a digest of 0 for zxid 0 until it has applied a transaction.
        if let Some(digest) = self.snapshot_digest.filter(|it| it.zxid == *last && it.value != 0) {
            // A match here says nothing about a leader's digests, but `check_digest` would note it.
            let is_equal = digest.value == tree.digest() || tree.check_digest(digest.value);
            report.contradicts_snapshot = !is_equal;
        }
    }

    fn finish(mut self) -> RecoveredHistory {
        if let Some(digest) = self.digest {
            let report = &mut self.history.report;
            report.digest_differs = !self.history.tree.check_digest(digest.digest);
            // A fuzzy snapshot can have a part of the transaction after its digest.
            report.contradicts_snapshot &= report.digest_differs;
        }
        self.history.recent.clear_unless_ends_at(self.history.last);
        if let Some((cut, name, _)) = self.torn {
            if !self.history.repair.empty.contains(&name) {
                self.history.repair.torn = Some((name, cut.offset));
            }
            self.history.report.torn_tail = Some(cut);
        }
        self.history
    }
}

/// Prepends transactions from older log files to `recent` while they fit. This is best effort: the
/// files are read only so that lagging learners can sync without a snapshot.
fn extend_recent(files: &Files, older: &[Zxid], base: Zxid, recent: &mut RecentTxns) -> Result<()> {
    let snapshots = snapshot_file::list(files)?;
    for first in older.iter().rev() {
        // A file must be read from its start, which is too slow for a small part of the history.
        if recent.free_bytes() <= recent.bytes_max / 4 {
            return Ok(());
        }
        let mut reader = match Reader::open(files, &segment::name(*first)) {
            // A cleanup script may be running.
            Err(error) if error.is_not_found() => return Ok(()),
            reader => reader?,
        };
        let mut earlier = RecentTxns::new(recent.free_bytes());
        while let Some(record) = reader.next()? {
            earlier.push(record.zxid, record.payload);
        }
        // The log before the snapshot is known to belong to the same history only if it contains
        // the snapshot's own transaction.
        let at_snapshot = recent.first().is_none_or(|oldest| oldest > base);
        if at_snapshot && earlier.last() != Some(base) {
            return Ok(());
        }
        // Stop at the start of an epoch if a snapshot or an epoch boundary file shows that
        // transactions are missing before it.
        if let (Some(last), Some(oldest)) = (earlier.last(), recent.first())
            && (snapshots.iter().any(|it| last < it.zxid && it.zxid < oldest)
                || epoch_boundary::find_mismatch(files, last, oldest)?.is_some())
        {
            return Ok(());
        }
        if reader.tail()? != Tail::Clean || !recent.prepend(earlier) {
            return Ok(());
        }
    }
    Ok(())
}

/// A contiguous run of the newest transactions, limited in total size.
#[derive(Debug)]
pub(crate) struct RecentTxns {
    entries: VecDeque<(Zxid, Bytes)>,
    bytes: usize,
    bytes_max: usize,
    /// Whether older transactions were evicted. Nothing can be prepended after that.
    has_dropped: bool,
}

impl RecentTxns {
    fn new(bytes_max: usize) -> Self {
        Self { entries: VecDeque::new(), bytes: 0, bytes_max, has_dropped: false }
    }

    fn first(&self) -> Option<Zxid> {
        self.entries.front().map(|(zxid, _)| *zxid)
    }

    /// Returns how many bytes of older transactions can still be prepended.
    fn free_bytes(&self) -> usize {
        if self.has_dropped { 0 } else { self.bytes_max - self.bytes }
    }

    fn last(&self) -> Option<Zxid> {
        self.entries.back().map(|(zxid, _)| *zxid)
    }

    /// Discards all entries unless they end exactly with `last`. Smaller zxids alone do not prove
    /// that the entries belong to the same history, because a leader's snapshot may have replaced
    /// it.
    fn clear_unless_ends_at(&mut self, last: Zxid) {
        if self.entries.back().is_some_and(|(zxid, _)| *zxid != last) {
            self.entries.clear();
            self.bytes = 0;
        }
    }

    fn push(&mut self, zxid: Zxid, payload: Bytes) {
        if let Some((last, _)) = self.entries.back()
            && !may_follow(*last, zxid)
        {
            self.entries.clear();
            self.bytes = 0;
        }
        self.bytes += payload.len();
        self.entries.push_back((zxid, payload));
        while self.bytes > self.bytes_max {
            let (_, dropped) =
                self.entries.pop_front().expect("`bytes` is the total size of `entries`");
            self.bytes -= dropped.len();
            self.has_dropped = true;
        }
    }

    /// Prepends `earlier` if it is contiguous with the current entries. Returns whether it was
    /// prepended.
    fn prepend(&mut self, mut earlier: Self) -> bool {
        let joins = match (earlier.entries.back(), self.first()) {
            (Some((last, _)), Some(first)) => may_follow(*last, first),
            (last, None) => last.is_some(),
            (None, Some(_)) => false,
        };
        if joins {
            self.bytes += earlier.bytes;
            self.has_dropped = earlier.has_dropped;
            earlier.entries.append(&mut self.entries);
            self.entries = earlier.entries;
        }
        joins
    }

    pub(crate) fn into_vec(self) -> Vec<(Zxid, Bytes)> {
        self.entries.into()
    }
}
