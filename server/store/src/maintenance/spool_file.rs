//! A file without a name on the data volume. It holds the unsent part of a snapshot.

use std::cell::Cell;

use zab::Zxid;

use crate::disk::Dir;
use crate::error::Result;
use crate::maintenance::{LOG_HEADROOM_BYTES, Maintenance, cannot_free, purge_all_but_newest};
use crate::snapshots::snapshot_file::{self, PacedFile, SnapshotOrigin};

/// Who reads a spool.
#[derive(Clone, Copy, Debug)]
pub enum SpoolReader {
    /// A backup, an observer or a standby. It gets only the space that the log and the next
    /// snapshot do not need.
    Other,
    /// A voter that gets the tree as of this zxid. The ensemble may depend on it, so it also gets
    /// the space of old snapshots, and that of the next one until it is written.
    Voter(Zxid),
}

/// A queue of bytes on disk. Dropping it frees its space, and so does a crash.
pub struct SpoolFile {
    maintenance: Maintenance,
    reader: SpoolReader,
    file: PacedFile,
    /// The space that must stay free, because the server stops if its log cannot grow.
    reserved_bytes: u64,
    /// The number of snapshots that the last purge has left. Another would free nothing.
    kept_snapshots: Cell<usize>,
    is_empty: bool,
    read_bytes: u64,
}

impl SpoolFile {
    /// Creates an empty file.
    ///
    /// # Errors
    /// If the file cannot be created.
    pub fn create(maintenance: &Maintenance, reader: SpoolReader) -> Result<Self> {
        let files = &maintenance.files;
        // A purge may remove the snapshot that is being measured.
        let guard = maintenance.history_generation.lock();
        let mut reserved_bytes = snapshot_file::estimate_next_bytes(files)? + LOG_HEADROOM_BYTES;
        drop(guard);
        if let SpoolReader::Voter(_) = reader {
            // Half of this still holds the next log file.
            reserved_bytes =
                reserved_bytes.min(2 * (maintenance.segment_bytes + LOG_HEADROOM_BYTES));
        }
        let name = SnapshotOrigin::Own.unique_name();
        let file = PacedFile::new(files.create(Dir::Data, &name)?);
        files.remove(Dir::Data, &name)?;
        let maintenance = maintenance.clone();
        Ok(Self {
            maintenance,
            reader,
            file,
            reserved_bytes,
            kept_snapshots: Cell::new(1),
            is_empty: true,
            read_bytes: 0,
        })
    }

    /// Whether the volume has more free space than is reserved.
    ///
    /// # Errors
    /// If the disk fails.
    pub fn has_space(&self) -> Result<bool> {
        Ok(!self.lacks(self.reserved_bytes + 1)?)
    }

    /// Whether the file holds space that the log needs soon, because half of the reserve is used.
    ///
    /// # Errors
    /// If the disk fails.
    pub fn must_be_freed(&self) -> Result<bool> {
        Ok(!self.is_empty && self.lacks(self.reserved_bytes / 2)?)
    }

    /// Whether the volume has less than `bytes` free, even after the purge that the reader merits.
    fn lacks(&self, bytes: u64) -> Result<bool> {
        let Maintenance { files, history_generation, .. } = &self.maintenance;
        let SpoolReader::Voter(zxid) = self.reader else {
            return Ok(files.free_bytes(Dir::Data)?.is_some_and(|free| free < bytes));
        };
        if !cannot_free(files, Dir::Data, bytes)? {
            return Ok(false);
        }
        if snapshot_file::list(files)?.len() > self.kept_snapshots.get() {
            files.note_full(Dir::Data);
            purge_all_but_newest(files, &history_generation.lock(), Some(zxid))?;
            self.kept_snapshots.set(snapshot_file::list(files)?.len());
        }
        cannot_free(files, Dir::Data, bytes)
    }

    /// Appends `bytes`.
    ///
    /// # Errors
    /// If the disk fails. The contents of the file are then unknown.
    pub fn append(&mut self, bytes: &[u8]) -> Result<()> {
        self.is_empty = false;
        self.file.append(bytes)
    }

    /// Returns up to `bytes_max` of the bytes that were appended and not read yet.
    ///
    /// # Errors
    /// If the disk fails.
    pub fn read(&mut self, bytes_max: usize) -> Result<Vec<u8>> {
        let mut bytes = vec![0; bytes_max];
        let count = self.file.file.read_at(self.read_bytes, &mut bytes)?;
        self.read_bytes += count as u64;
        bytes.truncate(count);
        Ok(bytes)
    }
}
