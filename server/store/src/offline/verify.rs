//! Checks single files, and predicts what a server would do at startup.

use std::ops::ControlFlow;
use std::sync::Arc;

use zab::{Epoch, Epochs, Zxid};

use super::directories::{Directories, FileKind};
use super::draft::Draft;
use super::log_scan::{LogItem, LogScan};
use super::snapshot_scan::scan_snapshot;
use crate::disk::{Dir, Disk};
use crate::error::{Error, Result};
use crate::files::Files;
use crate::log::log_marker;
use crate::options::Options;
use crate::recovery::Report;
use crate::recovery::quarantine::quarantine_history;
use crate::small_files::{ensemble_file, epoch_file, members_file, passwords_file, start_stamp};
use crate::store::Store;

/// A defect in a file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Damage {
    /// The offset where the defect starts. A snapshot's checksums do not show that.
    pub offset: Option<u64>,
    /// What was found and what was expected.
    pub what: String,
}

/// The result of reading one snapshot or log file to its end.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct FileCheck {
    /// The number of readable transactions in a log file, or of znodes in a snapshot.
    pub count: u64,
    /// The zxids of the first and the last readable transaction in a log file.
    pub zxids: Option<(Zxid, Zxid)>,
    /// The defects that a crash cannot explain.
    pub damage: Vec<Damage>,
    /// The remains of an interrupted write, which are normal after a crash.
    pub torn: Option<Damage>,
}

/// Reads a file and verifies its checksums, with little memory.
///
/// # Errors
/// `Io` if the file cannot be read.
pub fn check_file(path: &std::path::Path, kind: FileKind) -> Result<FileCheck> {
    let mut check = FileCheck::default();
    if kind == FileKind::Snapshot {
        let damage = scan_snapshot(path, |entry| {
            check.count += u64::from(matches!(entry, tree::snapshot::SnapshotEntry::Znode { .. }));
            ControlFlow::Continue(())
        })?;
        check.damage.extend(damage.map(|what| Damage { offset: None, what }));
        return Ok(check);
    }
    for item in LogScan::open(path)? {
        match item? {
            LogItem::Record { zxid, .. } => {
                check.count += 1;
                check.zxids = Some((check.zxids.map_or(zxid, |(first, _)| first), zxid));
            }
            LogItem::Damage { offset, what, .. } => {
                check.damage.push(Damage { offset: Some(offset), what });
            }
            LogItem::Torn { offset, what } => {
                check.torn = Some(Damage { offset: Some(offset), what });
            }
        }
    }
    Ok(check)
}

/// Returns the errors of the small files that a server can do without, with their names.
pub(super) fn check_replaceable(files: &Files) -> Vec<(&'static str, Error)> {
    let errors = [
        (ensemble_file::NAME, ensemble_file::read(files).err()),
        (members_file::NAME, members_file::read(files).err()),
        (passwords_file::NAME, passwords_file::read(files).err()),
        (start_stamp::NAME, start_stamp::read(files).err()),
    ];
    errors.into_iter().filter_map(|(name, error)| Some((name, error?))).collect()
}

/// Reads the files that are neither snapshots nor logs, and returns their errors.
///
/// # Errors
/// `Io` if a directory cannot be read.
pub fn check_metadata(directories: &Directories) -> Result<Vec<Error>> {
    let files = Draft::new(directories)?.files();
    let essential = [
        epoch_file::read_one(&files, epoch_file::ACCEPTED).err(),
        epoch_file::read_one(&files, epoch_file::CURRENT).err(),
        log_marker::recorded_newest(&files).err(),
    ];
    let replaceable = check_replaceable(&files).into_iter().map(|(_, error)| error);
    Ok(essential.into_iter().flatten().chain(replaceable).collect())
}

/// Whether the files show that their server has been a member of an ensemble.
///
/// # Errors
/// `Io` if a directory cannot be read.
pub fn is_member(directories: &Directories) -> Result<bool> {
    let draft = Draft::new(directories)?;
    let files = draft.files();
    let has_epoch = |name| matches!(epoch_file::read_one(&files, name), Ok(Some(Epoch(1..))));
    Ok([epoch_file::ACCEPTED, epoch_file::CURRENT].into_iter().any(has_epoch)
        || [ensemble_file::NAME, members_file::NAME].iter().any(|it| draft.has(Dir::Data, it))
        || draft.history().iter().any(|(_, file)| file.zxid.epoch() > Epoch(0)))
}

/// The state in which a server would start.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Loaded {
    /// The zxid of the last transaction.
    pub last: Zxid,
    /// The persisted epochs.
    pub epochs: Epochs,
    /// The number of znodes.
    pub znodes: usize,
    /// What recovery would find and do.
    pub report: Report,
}

/// What a server would do at startup.
#[derive(Debug)]
pub enum Startup {
    /// The server loads its data. See [`Report::quarantined`] for whether it may vote.
    Loads(Loaded),
    /// The server quarantines its history and resyncs if the other voters are a quorum. Otherwise
    /// it refuses to start.
    Quarantines(Error),
    /// The server refuses to start.
    Refuses(Error),
}

/// Runs the server's recovery without changing a file. It needs as much memory as the server.
///
/// # Errors
/// `Io` if a directory cannot be read.
pub fn predict_startup(directories: &Directories) -> Result<Startup> {
    if let Err(error) = directories.check_placement() {
        return Ok(Startup::Refuses(error));
    }
    let draft = Draft::new(directories)?;
    let disk = draft.disk();
    let error = match load(disk.clone()) {
        Ok(loaded) => return Ok(Startup::Loads(loaded)),
        Err(error) => error,
    };
    let Error::Corrupt { path, offset, what } = &error else { return Ok(Startup::Refuses(error)) };
    let copy = Error::Corrupt { path: path.clone(), offset: *offset, what: what.clone() };
    let is_member = is_member(directories)?;
    Ok(match quarantine_history(disk, copy, |_| is_member) {
        Ok(()) => Startup::Quarantines(error),
        Err(error) => Startup::Refuses(error),
    })
}

/// Opens the store as a server does.
pub(super) fn load(disk: Arc<dyn Disk>) -> Result<Loaded> {
    let (store, found) = Store::open(disk, Options { history_bytes: 0, ..Options::default() })?;
    if found.report.quarantined.is_none() {
        store.check_promise()?;
    }
    let znodes = found.tree.node_count();
    Ok(Loaded { last: found.last, epochs: found.epochs, znodes, report: found.report })
}
