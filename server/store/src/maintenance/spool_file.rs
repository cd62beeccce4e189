//! A file without a name on the data volume. It holds the unsent part of a snapshot.

use crate::disk::Dir;
use crate::error::Result;
use crate::files::Files;
use crate::maintenance::{LOG_HEADROOM_BYTES, Maintenance};
use crate::snapshots::snapshot_file::{self, PacedFile, SnapshotOrigin};

/// A queue of bytes on disk. Dropping it frees its space, and so does a crash.
pub struct SpoolFile {
    files: Files,
    file: PacedFile,
    /// The space that must stay free, because the server stops if its log cannot grow.
    reserved_bytes: u64,
    is_empty: bool,
    read_bytes: u64,
}

impl SpoolFile {
    /// Creates an empty file.
    ///
    /// # Errors
    /// If the file cannot be created.
    pub fn create(maintenance: &Maintenance) -> Result<Self> {
        let files = maintenance.files.clone();
        // A purge may remove the snapshot that is being measured.
        let guard = maintenance.history_generation.lock();
        let reserved_bytes = snapshot_file::estimate_next_bytes(&files)? + LOG_HEADROOM_BYTES;
        drop(guard);
        let name = SnapshotOrigin::Own.unique_name();
        let file = PacedFile::new(files.create(Dir::Data, &name)?);
        files.remove(Dir::Data, &name)?;
        Ok(Self { files, file, reserved_bytes, is_empty: true, read_bytes: 0 })
    }

    /// Whether the volume has more free space than the log and the next snapshot need.
    ///
    /// # Errors
    /// If the disk fails.
    pub fn has_space(&self) -> Result<bool> {
        Ok(self.files.free_bytes(Dir::Data)?.is_none_or(|free| free > self.reserved_bytes))
    }

    /// Whether the file holds space that the log needs soon, because half of the reserve is used.
    ///
    /// # Errors
    /// If the disk fails.
    pub fn must_be_freed(&self) -> Result<bool> {
        let is_short = |free| free < self.reserved_bytes / 2;
        Ok(!self.is_empty && self.files.free_bytes(Dir::Data)?.is_some_and(is_short))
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
