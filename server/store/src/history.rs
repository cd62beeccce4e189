//! Reading the log while it is written: what a learner lacks and the leader's memory has forgotten.

use bytes::Bytes;
use zab::Zxid;

use crate::error::{Error, Result};
use crate::files::Files;
use crate::reader::{Reader, Tail, logs};
use crate::txn_log::may_follow;
use crate::{seams, segment};

/// Readings that go on where they stopped, more than an ensemble has learners that lag at a time.
/// Any other one looks for its place from the beginning of a file.
const PLACES_MAX: usize = 8;

/// Where readings of the log have stopped. Their files stay open: see [`Places::forget`].
#[derive(Debug, Default)]
pub(crate) struct Places(Vec<Place>);

#[derive(Debug)]
struct Place {
    /// The last transaction that was read.
    last: Zxid,
    reader: Reader,
}

impl Places {
    /// The transactions behind `after`, oldest first and without a gap: about `bytes_max` of them,
    /// as far as they are written, and at least one.
    pub(crate) fn read_after(
        &mut self,
        files: &Files,
        after: Zxid,
        bytes_max: usize,
    ) -> Result<Vec<(Zxid, Bytes)>> {
        let mut place = match self.0.iter().position(|place| place.last == after) {
            Some(index) => self.0.remove(index),
            None => find(files, after)?,
        };
        let (mut entries, mut bytes) = (Vec::new(), 0);
        while bytes < bytes_max {
            if let Some(record) = place.reader.next()? {
                check_order(files, &place, record.zxid)?;
                place.last = record.zxid;
                bytes += record.payload.len();
                entries.push((record.zxid, record.payload));
            } else if let Some(next) = file_after(files, &mut place.reader)? {
                place.reader = next;
            } else if entries.is_empty() {
                return refuse(&place.reader, format!("the log ends with {after}"));
            } else {
                // The end of what is written. A reader does not go on there.
                return Ok(entries);
            }
        }
        self.0.truncate(PLACES_MAX - 1);
        self.0.insert(0, place);
        Ok(entries)
    }

    /// Closes the files: one that is deleted keeps its space until then.
    pub(crate) fn forget(&mut self) {
        self.0.clear();
    }
}

/// The log file behind that of `reader`, which has no more to read. It may be one that nothing was
/// ever written to. Behind a file that is damaged since, nothing is known to follow.
fn file_after(files: &Files, reader: &mut Reader) -> Result<Option<Reader>> {
    let current = segment::zxid_of(reader.name());
    let next = logs(files)?.into_iter().find(|first| Some(*first) > current);
    let Some(first) = next else { return Ok(None) };
    match reader.tail()? {
        Tail::Clean => Reader::open(files, &segment::name(first)).map(Some),
        Tail::Torn { what } | Tail::Damaged { what } => refuse(reader, what),
    }
}

fn check_order(files: &Files, place: &Place, next: Zxid) -> Result<()> {
    match may_follow(place.last, next) && seams::other_than(files, place.last, next)?.is_none() {
        true => Ok(()),
        false => refuse(&place.reader, format!("{next} comes after {}: a gap", place.last)),
    }
}

fn refuse<T>(reader: &Reader, what: String) -> Result<T> {
    Err(Error::Refused { path: reader.path().to_owned(), what })
}

/// Looks for a transaction: what follows it is known only where it is in the log itself, or where
/// the log begins right behind it.
fn find(files: &Files, after: Zxid) -> Result<Place> {
    let logs = logs(files)?;
    let holding = logs.iter().rfind(|first| **first <= after);
    let behind = logs.first().filter(|first| **first == after.next() && first.counter() > 1);
    let Some(first) = holding.or(behind) else {
        let path = files.path(crate::disk::Dir::Log, "");
        return Err(Error::Refused { path, what: format!("the log has no {after} any more") });
    };
    let mut reader = Reader::open(files, &segment::name(*first))?;
    if *first > after {
        return Ok(Place { last: after, reader });
    }
    while let Some(record) = reader.next()? {
        if record.zxid == after {
            return Ok(Place { last: after, reader });
        }
    }
    refuse(&reader, format!("the log has no {after}"))
}
