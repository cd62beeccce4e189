//! Tracks the snapshot and the log files that the next startup needs, and keeps them open.
//!
//! An open file stays readable after another program has deleted it, so a running server can write
//! it again.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use rustix::process::{Resource, getrlimit};
use zab::Zxid;

use crate::disk::Dir;
use crate::error::{Error, Result};
use crate::files::{Files, OpenFile};
use crate::log::links::Links;
use crate::log::log_marker::MARKER;
use crate::log::reader::logs;
use crate::log::segment;

/// Returns the most log files that are kept open, given the limit on file descriptors. Only a link
/// or a new snapshot can replace an older file. A small `preAllocSize` leaves many files.
#[must_use]
pub fn open_logs_max(open_files_max: Option<u64>) -> u64 {
    open_files_max.map_or(u64::MAX, |it| it / 64).clamp(OPEN_LOGS_MIN, 4096)
}

/// The log files that are kept open with any limit.
pub const OPEN_LOGS_MIN: u64 = 32;

/// A file that the next startup needs.
#[derive(Debug)]
pub(crate) struct NeededFile {
    pub(crate) name: String,
    pub(crate) open: Option<OpenFile>,
}

/// The newest snapshot, with the key `(Dir::Data, zxid)`, and then the log files after it.
pub(crate) type Needed = BTreeMap<(Dir, Zxid), NeededFile>;

/// The needed files of one store, shared by its threads. No thread waits for the disk while it
/// holds the lock.
#[derive(Clone, Debug, Default)]
pub(crate) struct NeededFiles(Arc<Mutex<Needed>>);

impl NeededFiles {
    pub(crate) fn lock(&self) -> MutexGuard<'_, Needed> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Starts again from the log files that exist, and this snapshot. The log must not be written
    /// meanwhile.
    pub(crate) fn reset(&self, files: &Files, snapshot: Option<(Zxid, &str)>) -> Result<()> {
        let mut logs = logs(files)?;
        if let Some(links) = Links::of(files) {
            // A script may have deleted files since the history was read.
            logs.extend(links.deleted().keys().filter_map(|name| segment::zxid_of(name)));
            logs.sort_unstable();
        }
        let logs = &logs[first_needed(&logs, snapshot.map_or(Zxid::ZERO, |it| it.0))..];
        drop(std::mem::take(&mut *self.lock()));
        for first in logs {
            self.add(files, (Dir::Log, *first), &segment::name(*first));
        }
        if let Some((zxid, name)) = snapshot {
            self.add(files, (Dir::Data, zxid), name);
        }
        let Some(links) = Links::of(files) else { return Ok(()) };
        let names = Vec::from_iter(logs.iter().map(|it| segment::name(*it)).chain([MARKER.into()]));
        // Remove first. Beside a new link, those of another history would look valid after a crash.
        let removed = links.retain(|name| names.iter().any(|it| it == name));
        removed.map_err(Error::io("remove the links of", links.0))?;
        for name in &names {
            // The periodic check reports a file system without links.
            let _ = links.add(name);
        }
        // These cost only space if they stay.
        let _ = links.former(&files.path(Dir::Data, "")).map(|it| it.retain(|_| false));
        Ok(())
    }

    /// Adds a file that has just got its name.
    pub(crate) fn add(&self, files: &Files, key: (Dir, Zxid), name: &str) {
        let file = NeededFile { name: name.to_owned(), open: files.open(key.0, name).ok() };
        let open_max = open_logs_max(getrlimit(Resource::Nofile).current) as usize;
        let mut needed = self.lock();
        let replaced = needed.insert(key, file);
        let logs = needed.range_mut((Dir::Log, Zxid::ZERO)..);
        let oldest = logs.rev().nth(open_max).and_then(|(_, it)| it.open.take());
        // Closing a deleted file frees its blocks, which can take long.
        drop((needed, replaced, oldest));
    }

    /// Adds a snapshot that was just published, and releases the files that it makes obsolete.
    pub(crate) fn add_snapshot(&self, files: &Files, zxid: Zxid, name: &str) {
        self.add(files, (Dir::Data, zxid), name);
        let mut needed = self.lock();
        let logs = Vec::from_iter(needed.keys().filter(|it| it.0 == Dir::Log).map(|it| it.1));
        let old_logs = &logs[..first_needed(&logs, zxid)];
        let is_obsolete = |(dir, first): &(Dir, Zxid), _: &mut NeededFile| match dir {
            Dir::Log => old_logs.contains(first),
            _ => *first < zxid,
        };
        let obsolete = Vec::from_iter(needed.extract_if(.., is_obsolete));
        drop(needed);
        for (_, file) in obsolete {
            // A link that stays costs only space, and the next startup removes it.
            let _ = Links::of(files).map(|links| links.remove(&file.name));
        }
    }
}

/// Returns the index of the log file that may have the first transaction after `snapshot`.
pub(crate) fn first_needed(logs: &[Zxid], snapshot: Zxid) -> usize {
    logs.iter().rposition(|first| *first <= snapshot.next()).unwrap_or(0)
}
