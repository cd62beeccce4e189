//! Adopts a complete log that has no snapshot, as Apache ZooKeeper 3.4 leaves it.

use std::sync::Arc;

use tree::DataTree;
use zab::{Epoch, Zxid};

use crate::disk::{Dir, Disk};
use crate::error::Result;
use crate::files::Files;
use crate::log::epoch_boundary::find_mismatch;
use crate::log::log_marker::{MARKER, MARKER_REQUIRED};
use crate::log::reader::logs;
use crate::small_files::epoch_file;
use crate::snapshots::compression::Compression;
use crate::snapshots::snapshot_file::{self, SnapshotOrigin, write_temporary};

/// Implements `snapshot.trust.empty`: adds a snapshot of the empty tree to data that has none.
/// Returns whether it did.
///
/// The setting tends to stay in `zoo.cfg`, so data is left alone if its log shows that a lost
/// snapshot had transactions.
///
/// # Errors
/// If the disk fails, or an epoch file is damaged.
pub fn trust_empty_snapshot(disk: Arc<dyn Disk>) -> Result<bool> {
    let files = Files::new(disk);
    let has_marker = files.exists(Dir::Log, MARKER)?;
    // Without its marker, the log directory is lost or wrong.
    let lacks_log = files.exists(Dir::Data, MARKER_REQUIRED)? && !has_marker;
    if lacks_log || !snapshot_file::list(&files)?.is_empty() {
        return Ok(false);
    }
    let is_complete = match logs(&files)?.first() {
        Some(first) => may_start_history(&files, *first)?,
        // A member that no client has used has only epochs.
        None => !has_marker && epoch_file::read(&files, Epoch(0))?.accepted > Epoch(0),
    };
    if is_complete {
        write(&files, 0)?;
    }
    Ok(is_complete)
}

/// Whether the oldest log file, which starts with `first`, may follow the empty tree.
pub(crate) fn may_start_history(files: &Files, first: Zxid) -> Result<bool> {
    // zab-server always has a snapshot, so only the very start of a history proves it empty.
    let is_start = first.epoch() <= Epoch(1) && find_mismatch(files, Zxid::ZERO, first)?.is_none();
    Ok(first.counter() == 1 && (is_start || !files.exists(Dir::Log, MARKER)?))
}

/// Publishes a snapshot of the empty tree.
pub(crate) fn write(files: &Files, hash_seed: u64) -> Result<()> {
    let (tree, plain) = (DataTree::new(hash_seed).freeze(), Compression::None);
    let temporary = write_temporary(files, SnapshotOrigin::Own, Zxid::ZERO, &tree, plain)?;
    snapshot_file::publish(files, &temporary, &snapshot_file::name(Zxid::ZERO, plain))
}
