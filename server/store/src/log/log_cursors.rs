//! Reads the log while it is being written. A leader uses this to send a learner the transactions
//! that are no longer in its in-memory history.

use std::path::Path;

use bytes::Bytes;
use zab::Zxid;

use crate::error::{Error, Result};
use crate::files::Files;
use crate::log::reader::{Reader, Tail, logs};
use crate::log::txn_log::{TxnLog, may_follow};
use crate::log::{epoch_boundary, segment};

/// The number of cursors to cache, which is more than the number of learners that normally lag at
/// once. A read without a cached cursor scans from the start of a log file.
const CURSORS_MAX: usize = 8;

/// The positions where recent log reads stopped, newest first. Each cursor keeps its file open
/// until it is dropped.
#[derive(Debug, Default)]
pub(crate) struct LogCursors(Vec<LogCursor>);

#[derive(Debug)]
struct LogCursor {
    /// The last transaction that was read.
    last: Zxid,
    reader: Reader,
}

impl LogCursors {
    /// Returns the transactions after `after`, oldest first and without gaps. Returns at least one,
    /// and stops after about `bytes_max` bytes or at the end of the written log.
    pub(crate) fn read_after(
        &mut self,
        files: &Files,
        after: Zxid,
        bytes_max: usize,
    ) -> Result<Vec<(Zxid, Bytes)>> {
        let mut cursor = self.take(files, after)?;
        let (mut entries, mut bytes) = (Vec::new(), 0);
        while bytes < bytes_max {
            if let Some(record) = cursor.reader.next()? {
                check_order(files, &cursor, record.zxid)?;
                cursor.last = record.zxid;
                bytes += record.payload.len();
                entries.push((record.zxid, record.payload));
            } else if let Some(next) = file_after(files, &mut cursor.reader)? {
                cursor.reader = next;
            } else if entries.is_empty() {
                return refuse(&cursor.reader, format!("the log ends with transaction {after}"));
            } else {
                // This is the end of the written log. Drop the cursor, because a `Reader` cannot
                // resume from there.
                return Ok(entries);
            }
        }
        self.keep(cursor);
        Ok(entries)
    }

    /// Fails if the records after `after` take more than `bytes_max`. Preallocated space does not
    /// count.
    pub(crate) fn check_size_after(
        &mut self,
        files: &Files,
        log: &TxnLog,
        after: Zxid,
        bytes_max: u64,
    ) -> Result<()> {
        let cursor = self.take(files, after)?;
        let current = segment::zxid_of(cursor.reader.name());
        let mut bytes = 0_u64;
        for first in logs(files)?.into_iter().filter(|first| Some(*first) >= current) {
            let mut file = Reader::open(files, &segment::name(first))?;
            let start = if Some(first) == current { cursor.reader.offset() } else { file.offset() };
            let known_end = file.closed_at().or(log.end_of(file.path()));
            bytes += known_end.map_or_else(|| file.data_end(), Ok)?.saturating_sub(start);
            if bytes > bytes_max {
                let what =
                    format!("the log after {after} exceeds the DIFF limit of {bytes_max} bytes");
                return refuse(&cursor.reader, what);
            }
        }
        self.keep(cursor);
        Ok(())
    }

    fn take(&mut self, files: &Files, after: Zxid) -> Result<LogCursor> {
        match self.0.iter().position(|cursor| cursor.last == after) {
            Some(index) => Ok(self.0.remove(index)),
            None => seek(files, after),
        }
    }

    fn keep(&mut self, cursor: LogCursor) {
        self.0.truncate(CURSORS_MAX - 1);
        self.0.insert(0, cursor);
    }

    /// Drops the cursors in all other files than `path`.
    pub(crate) fn keep_only(&mut self, path: Option<&Path>) {
        self.0.retain(|cursor| Some(cursor.reader.path()) == path);
    }

    /// Drops all cursors and closes their files. A deleted file keeps its space while it is open.
    pub(crate) fn clear(&mut self) {
        self.0.clear();
    }
}

/// Opens the log file that follows the one that `reader` has exhausted. The next file may have no
/// records. Fails if the exhausted file is damaged, because transactions may then be missing
/// between the two.
fn file_after(files: &Files, reader: &mut Reader) -> Result<Option<Reader>> {
    let current = segment::zxid_of(reader.name());
    let next = logs(files)?.into_iter().find(|first| Some(*first) > current);
    let Some(first) = next else { return Ok(None) };
    match reader.tail()? {
        Tail::Clean => Reader::open(files, &segment::name(first)).map(Some),
        Tail::Torn { what } | Tail::Damaged { what } => refuse(reader, what),
    }
}

fn check_order(files: &Files, cursor: &LogCursor, next: Zxid) -> Result<()> {
    match may_follow(cursor.last, next)
        && epoch_boundary::find_mismatch(files, cursor.last, next)?.is_none()
    {
        true => Ok(()),
        false => refuse(
            &cursor.reader,
            format!("the log has a gap: transaction {next} follows {}", cursor.last),
        ),
    }
}

fn refuse<T>(reader: &Reader, what: String) -> Result<T> {
    Err(Error::Refused { path: reader.path().to_owned(), what })
}

/// See [`Store::preceding`](crate::Store::preceding).
pub(crate) fn preceding(files: &Files, zxid: Zxid) -> Option<Zxid> {
    let mut last = logs(files).ok()?.into_iter().rfind(|first| *first <= zxid)?;
    let mut cursors = LogCursors::default();
    while last < zxid {
        let (next, _) = *cursors.read_after(files, last, 1).ok()?.first()?;
        if next > zxid {
            return Some(last);
        }
        last = next;
    }
    None
}

/// Returns a cursor positioned after the transaction `after`. The log must contain that transaction
/// or start immediately after it. Otherwise its successor is unknown.
fn seek(files: &Files, after: Zxid) -> Result<LogCursor> {
    let logs = logs(files)?;
    let containing = logs.iter().rfind(|first| **first <= after);
    let following = logs.first().filter(|first| **first == after.next() && first.counter() > 1);
    let Some(first) = containing.or(following) else {
        let path = files.path(crate::disk::Dir::Log, "");
        return Err(Error::Refused {
            path,
            what: format!("the log no longer contains transaction {after}"),
        });
    };
    let mut reader = Reader::open(files, &segment::name(*first))?;
    if *first > after {
        return Ok(LogCursor { last: after, reader });
    }
    while let Some(record) = reader.next()? {
        if record.zxid == after {
            return Ok(LogCursor { last: after, reader });
        }
    }
    refuse(&reader, format!("the log does not contain transaction {after}"))
}
