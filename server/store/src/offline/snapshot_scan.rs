//! Reads the entries of a snapshot file without building the tree.

use std::ops::ControlFlow;
use std::path::Path;

use tree::snapshot::{EntryError, EntryReader, SnapshotEntry};

use crate::backup::snapshot_export::open_read_only;
use crate::error::Result;
use crate::snapshots::compression::Compression;
use crate::snapshots::snapshot_file;
use crate::snapshots::snapshot_reader::{ReadError, SnapshotReader};

/// Passes each entry of a snapshot to `visit`, until that breaks. Returns a description of the
/// damage, if there is any.
///
/// The checksums follow the last entry, so the entries of a damaged file may be wrong.
///
/// # Errors
/// `Io` if the file cannot be read.
pub fn scan_snapshot(
    path: &Path,
    mut visit: impl FnMut(SnapshotEntry<'_>) -> ControlFlow<()>,
) -> Result<Option<String>> {
    let (mut entries, mut is_stopped) = (EntryReader::default(), false);
    let parsed = open(path)?.parse(|chunk| {
        entries.feed(chunk, |entry| {
            is_stopped = visit(entry).is_break();
            if is_stopped { Err(EntryError::Content(String::new())) } else { Ok(()) }
        })
    });
    match parsed {
        Err(ReadError::Disk(error)) => Err(error),
        Err(ReadError::Damaged(what)) if !is_stopped => Ok(Some(what)),
        _ => Ok(None),
    }
}

/// Opens a snapshot. As in the server, a snapshot's name determines its compression. For any other
/// name, the first bytes do.
fn open(path: &Path) -> Result<SnapshotReader> {
    let (file, mut start) = (open_read_only(path)?, [0; 8]);
    file.read_at(0, &mut start)?;
    let name = path.file_name().unwrap_or_default().to_string_lossy().into_owned();
    let named = snapshot_file::parse_name(name).map(|it| it.compression);
    Ok(SnapshotReader { file, compression: named.unwrap_or(Compression::of_file_start(&start)) })
}
