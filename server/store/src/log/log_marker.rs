//! Detects a missing newest log file, and a log directory that is not the one this server wrote.
//!
//! A log that has lost its newest file looks like a complete, shorter history. The same is true of
//! the snapshots of a server that has lost its whole log, which may be on another disk. A server
//! that voted with such a history could help elect a leader that lacks transactions which this
//! server acknowledged.
//!
//! The log directory therefore has a *marker* file that names the newest log file. The data
//! directory has an empty file that records that the marker must exist.
//!
//! The marker is set to a log file after the file's first records are durable, and before they are
//! acknowledged. It is changed before that file is removed. A crash therefore never leaves the
//! marker naming a file without records.

use zab::Zxid;

use crate::disk::Dir;
use crate::error::{Error, OLDER_COPY, Result};
use crate::files::Files;
use crate::log::reader::{Reader, logs};
use crate::log::{epoch_boundary, segment};
use crate::small_files::{epoch_file, slot_file};

/// The name of the marker file, in the log directory.
pub(crate) const MARKER: &str = "zab-log";
/// The marker's value when there is no log file.
const NO_FILE: &str = "none";
/// The name of the file in the data directory that records that the marker must exist.
pub(crate) const MARKER_REQUIRED: &str = "zab-log-exists";

/// Checks that the log has not lost its newest file or all of its files, and is not a stale copy.
/// Changes nothing.
///
/// The recovered history starts at the snapshot `base` and ends with `last`. `is_replaced` is true
/// if the log ends before that snapshot.
///
/// # Errors
/// `Corrupt` if the newest log file is lost, and `Refused` if the directory may be the wrong one.
pub(crate) fn check(files: &Files, base: Zxid, last: Zxid, is_replaced: bool) -> Result<()> {
    if files.exists(Dir::Data, MARKER_REQUIRED)? && !files.exists(Dir::Log, MARKER)? {
        return Err(wrong_directory_error(files, last));
    }
    let Some(newest) = recorded_newest(files)? else { return Ok(()) };
    // The marker names no file when a leader's snapshot replaces the log, and a local snapshot is
    // never ahead of the log. So this log is stale.
    if is_replaced && has_record(files, newest)? && epoch_file::have_checksums(files)? {
        return Err(stale_log_error(files, newest, base));
    }
    // The named file is not needed if a later file starts at or before the first transaction after
    // the snapshot.
    let is_covered = |first: &Zxid| newest < *first && *first <= base.next();
    if logs(files)?.iter().any(is_covered)
        || has_record(files, newest)?
        // Apache ZooKeeper truncates and purges the log without updating the marker.
        || !epoch_file::have_checksums(files)?
    {
        return Ok(());
    }
    Err(Error::Corrupt {
        path: files.path(Dir::Log, &segment::name(newest)),
        offset: 0,
        what: format!(
            "the file is missing or has no records, but {MARKER} names it as the newest log file. \
             The history would end with {last}, and all later transactions would be lost. \
             {OLDER_COPY}"
        ),
    })
}

fn wrong_directory_error(files: &Files, last: Zxid) -> Error {
    Error::NeedsRepair {
        path: files.path(Dir::Log, ""),
        what: format!(
            "this is not the log directory that this server wrote to, because it has no {MARKER} \
             file. The history would end with {last}, and all later transactions would be lost. \
             Set dataLogDir to the correct directory. If you moved the log, also move {MARKER} \
             and {}. If the log is lost, the server needs a repair",
            epoch_boundary::NAME_PATTERN
        ),
    }
}

fn stale_log_error(files: &Files, newest: Zxid, base: Zxid) -> Error {
    Error::NeedsRepair {
        path: files.path(Dir::Log, &segment::name(newest)),
        what: format!(
            "the log ends before the snapshot of {base}, so it is an older copy or belongs to \
             another server, and the transactions after the snapshot are missing. Restore the \
             correct log, or repair the server"
        ),
    }
}

/// Returns the first zxid of the log file that the marker names, if any.
pub(crate) fn recorded_newest(files: &Files) -> Result<Option<Zxid>> {
    Ok(slot_file::read(files, Dir::Log, MARKER)?.as_deref().and_then(segment::zxid_of))
}

fn has_record(files: &Files, first: Zxid) -> Result<bool> {
    let name = segment::name(first);
    Ok(files.exists(Dir::Log, &name)? && Reader::open(files, &name)?.next()?.is_some())
}

/// Durably sets the marker to the log file that starts with `first`. The file's first records must
/// be durable.
pub(crate) fn record_newest(files: &Files, first: Zxid) -> Result<()> {
    slot_file::write(files, Dir::Log, MARKER, &segment::name(first))
}

/// Durably sets the marker to the newest non-empty log file that starts at or before `last`. Later
/// files are ignored.
pub(crate) fn record_newest_up_to(files: &Files, last: Zxid) -> Result<()> {
    let mut newest = None;
    for first in logs(files)?.into_iter().rev().filter(|first| *first <= last) {
        if has_record(files, first)? {
            newest = Some(first);
            break;
        }
    }
    match newest {
        Some(newest) => record_newest(files, newest),
        None => slot_file::write(files, Dir::Log, MARKER, NO_FILE),
    }
}

/// Makes the newest log file newer than the markers. `ls -t | grep log | tail -n +4` would select
/// it if both markers and the preallocated file were newer.
pub(crate) fn touch_newest(files: &Files) {
    let newest = logs(files).ok().and_then(|mut logs| logs.pop());
    if let Some(Ok(file)) = newest.map(|first| files.open(Dir::Log, &segment::name(first))) {
        file.touch();
    }
}

/// Writes the marker for a log that ends with `last`, and then the [`MARKER_REQUIRED`] file.
pub(crate) fn initialize(files: &Files, last: Zxid) -> Result<()> {
    record_newest_up_to(files, last)?;
    if !files.exists(Dir::Data, MARKER_REQUIRED)? {
        files.create(Dir::Data, MARKER_REQUIRED)?.sync()?;
        files.sync_dir(Dir::Data)?;
    }
    Ok(())
}
