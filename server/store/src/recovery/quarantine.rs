//! Quarantines a history whose log is damaged, so that the server can resync from a leader.
//!
//! The history's files stay in place and get a name prefix, which makes every server ignore them.
//! The server keeps its `acceptedEpoch`, ensemble id, membership and start time.
//!
//! A note file tracks the progress:
//! 1. `zab-setting-aside` is written first. While it exists, every startup resumes the renaming
//!    before it reads any history, because a partly renamed history would look complete.
//! 2. The note is then renamed to `zab-set-aside`. While that exists, the server does not vote. It
//!    is removed when the server has resynced from a leader.

use std::sync::Arc;

use zab::Epoch;

use crate::directories::placement::{INCARNATION, QUARANTINE_PENDING, QUARANTINED};
use crate::disk::{Dir, Disk};
use crate::error::{Error, Result};
use crate::files::Files;
use crate::log::epoch_boundary::EpochBoundary;
use crate::log::{log_marker, segment};
use crate::small_files::members_file::{self, SavedMembers};
use crate::small_files::{epoch_file, trust_file};
use crate::snapshots::snapshot_file;

/// The name prefixes, one per quarantined history. Quarantined files are never deleted
/// automatically, and a disk that fails a third time needs an administrator.
pub(crate) const PREFIXES: [&str; 2] = ["damaged-1.", "damaged-2."];

/// Makes the next [`Store::open`](crate::Store::open) quarantine the history, if `open_error` from
/// the last one reports a damaged log file. `can_resync` returns whether the other servers can
/// elect a leader without this one.
///
/// # Errors
/// `open_error` if the history must not be quarantined, in which case nothing is changed. `Io` if
/// the disk fails.
pub fn quarantine_history(
    disk: Arc<dyn Disk>,
    open_error: Error,
    can_resync: impl FnOnce(Option<&SavedMembers>) -> bool,
) -> Result<()> {
    let files = Files::new(disk);
    let Error::Corrupt { path, offset, what } = &open_error else { return Err(open_error) };
    let is_log_file = path.file_name().and_then(|it| segment::zxid_of(it.to_str()?)).is_some();
    // A log that this server has never used may be intact, and merely in the wrong directory.
    let is_own = files.exists(Dir::Data, log_marker::MARKER_REQUIRED)?
        && files.exists(Dir::Log, log_marker::MARKER)?;
    if !is_log_file || !is_own || !can_resync(members_file::read(&files)?.as_ref()) {
        return Err(open_error);
    }
    // Validate the epoch files now. Once `currentEpoch` is quarantined, a lost `acceptedEpoch` can
    // no longer be detected.
    epoch_file::read(&files, Epoch(0))?;
    let names = [files.list(Dir::Data)?, files.list(Dir::Log)?].concat();
    let is_free = |prefix: &&str| !names.iter().any(|name| name.starts_with(prefix));
    let Some(prefix) = PREFIXES.into_iter().find(is_free) else {
        let what = format!(
            "{what}. The history was not quarantined, because {} earlier histories are already in \
             quarantine. Replace the disk, or run `zab repair zoo.cfg --resync` so that the server \
             can resync from the leader",
            PREFIXES.len()
        );
        return Err(Error::Corrupt { path: path.clone(), offset: *offset, what });
    };
    // Every release reads the prefix from the start of the note.
    let path = path.display();
    let note = format!(
        "{prefix}* were quarantined because {path} is damaged at offset {offset}: {what}\n"
    );
    files.replace(Dir::Data, QUARANTINE_PENDING, note.as_bytes())
}

/// Completes a pending quarantine. Returns the note that says which files are quarantined and why,
/// or `None` if the server has resynced or was never quarantined.
pub(crate) fn finish(files: &Files) -> Result<Option<String>> {
    if let Some(note) = read_note_durably(files, QUARANTINE_PENDING)? {
        let Some(prefix) = PREFIXES.into_iter().find(|prefix| note.starts_with(prefix)) else {
            let what = format!(
                "the file contains {note:?}, expected it to start with one of {PREFIXES:?}"
            );
            return Err(Error::Corrupt {
                path: files.path(Dir::Data, QUARANTINE_PENDING),
                offset: 0,
                what,
            });
        };
        if files.real_log_directory().is_some() {
            files.remove(Dir::Log, log_marker::SECOND_MARKER)?;
        }
        for dir in [Dir::Log, Dir::Data] {
            for name in files.list(dir)?.iter().filter(|name| is_history_file(name)) {
                files.rename(dir, name, &format!("{prefix}{name}"))?;
            }
            files.sync_dir(dir)?;
        }
        files.rename(Dir::Data, QUARANTINE_PENDING, QUARANTINED)?;
    }
    read_note_durably(files, QUARANTINED)
}

/// Reads a note and syncs its directory, because the process that named the note may have crashed
/// before the name was durable.
fn read_note_durably(files: &Files, name: &str) -> Result<Option<String>> {
    let Some(note) = files.read_small(Dir::Data, name)? else { return Ok(None) };
    files.sync_dir(Dir::Data)?;
    Ok(Some(String::from_utf8_lossy(&note).trim_end().to_owned()))
}

/// Returns the rest of a name that starts with the prefix of a quarantine.
pub(crate) fn original_name(name: &str) -> Option<&str> {
    PREFIXES.iter().find_map(|prefix| name.strip_prefix(prefix))
}

/// Whether a quarantine renames the file.
pub(crate) fn is_history_file(name: &str) -> bool {
    segment::zxid_of(name).is_some()
        || EpochBoundary::parse(name).is_some()
        || snapshot_file::zxid_of(name).is_some()
        || name == trust_file::NAME
        || [epoch_file::CURRENT, log_marker::MARKER, log_marker::MARKER_REQUIRED, INCARNATION]
            .contains(&name)
}
