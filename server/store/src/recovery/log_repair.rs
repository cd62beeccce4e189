//! Removes transactions and torn writes from the end of the log.

use zab::Zxid;

use crate::disk::Dir;
use crate::error::Result;
use crate::files::{Files, OpenFile};
use crate::log::reader::{Reader, logs};
use crate::log::{log_marker, segment};
use crate::recovery::{MaybeUnsynced, Repair};

/// The number of bytes that are rewritten at a time.
const CHUNK_BYTES: usize = 1024 * 1024;

/// Applies the repairs that recovery found necessary after a crash. Otherwise, a later crash could
/// make the leftovers of this one look like damage.
pub(crate) fn repair(files: &Files, repair: &Repair) -> Result<()> {
    for name in &repair.empty {
        files.remove(Dir::Log, name)?;
    }
    if !repair.empty.is_empty() {
        files.sync_dir(Dir::Log)?;
    }
    if let Some((name, size)) = &repair.torn {
        let mut file = files.open(Dir::Log, name)?;
        file.truncate(*size)?;
        file.sync()?;
    }
    if let Some(range) = &repair.unsynced {
        rewrite(files, range)?;
    }
    if let Some((name, end)) = &repair.close {
        let mut file = files.open(Dir::Log, name)?;
        close(&mut file, *end)?;
        write_tail(&mut file, *end)?;
    }
    if let Some((name, end)) = &repair.trim {
        let mut file = files.open(Dir::Log, name)?;
        let size = segment::closed_bytes(*end, file.page_bytes());
        if file.size()? > size {
            file.truncate(size)?;
        }
    }
    Ok(())
}

/// Records in the header of a log file that it is closed and that its records end at `end`.
fn close(file: &mut OpenFile, end: u64) -> Result<()> {
    let (offset, dbid) = segment::closed(end);
    file.write_at(offset, &dbid)
}

/// Writes the watermarks that follow the records of a closed file, and syncs the file.
fn write_tail(file: &mut OpenFile, end: u64) -> Result<()> {
    let mut tail = Vec::new();
    segment::push_tail(&mut tail, end, end, file.page_bytes());
    file.write_at(end, &tail)?;
    file.sync()
}

/// Rewrites and syncs a byte range, even if the kernel considers it durable already.
fn rewrite(files: &Files, range: &MaybeUnsynced) -> Result<()> {
    let mut file = files.open(Dir::Log, &range.name)?;
    let mut chunk = file.chunk_buffer(CHUNK_BYTES)?;
    let mut offset = range.from;
    while offset < range.to {
        let length = (range.to - offset).min(chunk.len() as u64) as usize;
        let read = file.read_at(offset, &mut chunk[..length])?;
        if read == 0 {
            break;
        }
        file.write_at(offset, &chunk[..read])?;
        offset += read as u64;
    }
    file.sync()
}

/// Whether the log contains the transaction `zxid`.
pub(crate) fn log_contains(files: &Files, zxid: Zxid) -> Result<bool> {
    let logs = logs(files)?;
    let Some(first) = logs.iter().rev().find(|first| **first <= zxid) else {
        return Ok(false);
    };
    let mut reader = Reader::open(files, &segment::name(*first))?;
    while let Some(record) = reader.next()? {
        if record.zxid >= zxid {
            return Ok(record.zxid == zxid);
        }
    }
    Ok(false)
}

/// Removes every transaction after `after` from the log, newest first. Each step is durable before
/// the next starts, so a crash always leaves a prefix of the log.
pub(crate) fn truncate_log(files: &Files, after: Zxid) -> Result<()> {
    let logs = logs(files)?;
    if logs.last().is_some_and(|newest| *newest > after) {
        log_marker::record_newest_up_to(files, after)?;
    }
    for first in logs.into_iter().rev() {
        let name = segment::name(first);
        if first > after {
            files.remove(Dir::Log, &name)?;
            files.sync_dir(Dir::Log)?;
            continue;
        }
        let mut reader = Reader::open(files, &name)?;
        while let Some(record) = reader.next()? {
            if record.zxid > after {
                let mut file = files.open(Dir::Log, &name)?;
                if !reader.has_watermarks() {
                    file.truncate(record.offset)?;
                    file.sync()?;
                    break;
                }
                // Update the header before truncating, so that it never claims more records than
                // the file has.
                close(&mut file, record.offset)?;
                file.sync()?;
                file.truncate(record.offset)?;
                write_tail(&mut file, record.offset)?;
                break;
            }
        }
        return Ok(());
    }
    Ok(())
}
