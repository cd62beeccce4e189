//! Reads the committed part of the log while it is being written, for backups.
//!
//! The writer does not know about a follower, so it pays nothing and purges as usual. A follower
//! keeps one file open.

use zab::Zxid;

use crate::backup::fingerprint::Fingerprint;
use crate::error::{Error, Result};
use crate::files::Files;
use crate::log::reader::{Reader, Record, logs};
use crate::log::txn_log::may_follow;
use crate::log::{epoch_boundary, segment};
use crate::maintenance::Maintenance;
use crate::snapshots::snapshot_file;
use crate::snapshots::snapshot_reader::{ReadError, SnapshotReader};

/// The reason why the log cannot be followed. The texts speak of "this server".
#[derive(Debug, thiserror::Error)]
pub enum FollowError {
    /// The files no longer have the needed transactions, or never had them.
    #[error("{0}")]
    Purged(String),
    /// The position belongs to another history.
    #[error("{0}")]
    Diverged(String),
    /// A file cannot be read.
    #[error(transparent)]
    Disk(#[from] Error),
}

/// A position in the log of a running server.
///
/// A truncation or a snapshot from a leader makes it invalid. The caller must discard what it has
/// read if the server has lost its leader since the follower was opened.
#[derive(Debug)]
pub struct LogFollower {
    files: Files,
    /// The last transaction that was returned, or the starting position.
    last: Zxid,
    reader: Option<Reader>,
    /// A record that was read and not returned yet.
    next: Option<Record>,
}

impl LogFollower {
    /// Starts after `after`, if this server's history has `expected` there. `applied` is the zxid
    /// and the digest of a tree that has all committed transactions.
    ///
    /// # Errors
    /// `Purged` if the files cannot show whether the history is the same.
    pub fn open(
        store: &Maintenance,
        after: Zxid,
        expected: Fingerprint,
        applied: (Zxid, i64),
    ) -> std::result::Result<Self, FollowError> {
        let (last, digest) = applied;
        // Apache ZooKeeper names a snapshot after the start of an epoch that has no transactions.
        let starts_epoch = after.counter() == 0 && after != Zxid::ZERO;
        if after > last && !starts_epoch {
            return Err(FollowError::Diverged(format!(
                "the history of this server ends with {last}, which is before {after}"
            )));
        }
        let (follower, previous) = Self::seek(&store.files, after)?;
        let logged = previous.as_ref().filter(|it| it.zxid == after || starts_epoch);
        let logged = logged.map(|record| Fingerprint::of_transaction(&record.payload));
        let in_memory = (last <= after).then(|| Fingerprint::of_tree(digest));
        let mut is_same = [logged, in_memory].into_iter().find_map(|it| it?.matches(expected));
        if is_same.is_none() {
            is_same =
                snapshot_fingerprint(&store.files, after)?.and_then(|it| it.matches(expected));
        }
        match (is_same, previous) {
            (Some(true), _) => Ok(follower),
            (Some(false), _) => Err(FollowError::Diverged(format!(
                "the history of this server differs at {after} from the fingerprint {expected}"
            ))),
            (None, Some(previous)) if logged.is_none() => Err(FollowError::Diverged(format!(
                "the history of this server has {}, but not {after}",
                previous.zxid
            ))),
            (None, _) => Err(FollowError::Purged(format!(
                "the files of this server no longer show its history at {after}"
            ))),
        }
    }

    /// Returns the fingerprint of the committed transaction `zxid`, if the log has it.
    ///
    /// # Errors
    /// `Io` if a file cannot be read.
    pub fn fingerprint(store: &Maintenance, zxid: Zxid) -> Result<Option<Fingerprint>> {
        let record = Self::seek(&store.files, zxid)?.1.filter(|record| record.zxid == zxid);
        Ok(record.map(|record| Fingerprint::of_transaction(&record.payload)))
    }

    /// Returns a follower after `after`, and the last record up to `after`.
    fn seek(files: &Files, after: Zxid) -> Result<(Self, Option<Record>)> {
        let first = logs(files)?.into_iter().rfind(|first| *first <= after);
        let mut reader = first.map(|it| Reader::open(files, &segment::name(it))).transpose()?;
        let mut previous: Option<Record> = None;
        let next = loop {
            if previous.as_ref().is_some_and(|record| record.zxid == after) {
                break None;
            }
            match reader.as_mut().map_or(Ok(None), Reader::next)? {
                Some(record) if record.zxid <= after => previous = Some(record),
                next => break next,
            }
        };
        Ok((Self { files: files.clone(), last: after, reader, next }, previous))
    }

    /// Returns the last transaction that was read, or the starting position.
    #[must_use]
    pub fn last(&self) -> Zxid {
        self.last
    }

    /// Returns the next log records, without gaps. Stops after about `bytes_max` bytes, or after
    /// `until`, which must be committed and durable.
    ///
    /// # Errors
    /// If the very next transaction cannot be read. A later failure ends the result early.
    pub fn read(
        &mut self,
        until: Zxid,
        bytes_max: usize,
    ) -> std::result::Result<Vec<u8>, FollowError> {
        let mut records = Vec::new();
        while self.last < until && records.len() < bytes_max {
            match self.next_transaction() {
                Ok(record) => segment::push_record(&mut records, &record.payload),
                Err(error) if records.is_empty() => return Err(error),
                Err(_) => break,
            }
        }
        Ok(records)
    }

    fn next_transaction(&mut self) -> std::result::Result<Record, FollowError> {
        if self.next.is_none() {
            self.next = self.next_record()?;
        }
        let follows = self.next.as_ref().map_or(Ok(false), |next| self.is_next(next.zxid))?;
        let Some(record) = self.next.take_if(|_| follows) else {
            return Err(FollowError::Purged(format!(
                "the log of this server no longer has the transaction after {}",
                self.last
            )));
        };
        self.last = record.zxid;
        Ok(record)
    }

    /// Whether nothing is missing before `zxid`. At the start of an epoch, the zxids alone do not
    /// show that. Apache ZooKeeper keeps its old log when it receives a snapshot.
    fn is_next(&self, zxid: Zxid) -> Result<bool> {
        let (files, last) = (&self.files, self.last);
        Ok(zxid == last.next()
            || (may_follow(last, zxid)
                && epoch_boundary::find_mismatch(files, last, zxid)?.is_none()
                && !snapshot_file::list(files)?.iter().any(|it| last < it.zxid && it.zxid < zxid)))
    }

    /// Reads a record that is known to be written, from the open file or from a later one.
    fn next_record(&mut self) -> Result<Option<Record>> {
        loop {
            let mut current = self.last;
            if let Some(reader) = &mut self.reader {
                if let Some(record) = reader.next()? {
                    return Ok(Some(record));
                }
                reader.refresh()?;
                if let Some(record) = reader.next()? {
                    return Ok(Some(record));
                }
                current = segment::zxid_of(reader.name()).unwrap_or(current);
            }
            let Some(first) = logs(&self.files)?.into_iter().find(|first| *first > current) else {
                return Ok(None);
            };
            self.reader = Some(Reader::open(&self.files, &segment::name(first))?);
        }
    }
}

/// Returns the fingerprint of the snapshot as of `zxid`, if there is one with a digest.
fn snapshot_fingerprint(files: &Files, zxid: Zxid) -> Result<Option<Fingerprint>> {
    let Some(snapshot) = snapshot_file::list(files)?.into_iter().find(|it| it.zxid == zxid) else {
        return Ok(None);
    };
    match SnapshotReader::open(files, &snapshot)?.digest() {
        Ok(digest) => Ok(digest.map(Fingerprint::of_tree)),
        Err(ReadError::Damaged(_)) => Ok(None),
        Err(ReadError::Disk(error)) => Err(error),
    }
}
