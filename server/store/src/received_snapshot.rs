//! Writes a leader's snapshot while it arrives, so that installing it takes only a rename.
//!
//! The file has a temporary name until `Store::install_snapshot` publishes it. Without a complete
//! file, that call writes the tree itself. A failure here therefore costs only time.

use std::fmt;
use std::sync::Arc;

use zab::Zxid;

use crate::disk::Dir;
use crate::error::Result;
use crate::maintenance::{
    Maintenance, is_nearly_full, purge_all_but_newest, purge_if_low_on_space,
};
use crate::snapshots::snapshot_file::{
    CHUNK_BYTES, ChecksumWriter, SnapshotOrigin, TemporaryFile, header,
};

/// The file of a snapshot that is arriving. Dropping it removes the file, unless it is installed.
pub struct ReceivedSnapshot {
    maintenance: Maintenance,
    zxid: Zxid,
    file: Arc<TemporaryFile>,
    sink: ChecksumWriter,
    buffer: Vec<u8>,
}

impl fmt::Debug for ReceivedSnapshot {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("ReceivedSnapshot").field(&self.zxid).finish()
    }
}

impl ReceivedSnapshot {
    /// Starts the snapshot as of `zxid`. Older files are purged as for a snapshot of the own tree.
    ///
    /// # Errors
    /// If the file cannot be created.
    pub fn create(maintenance: Maintenance, zxid: Zxid) -> Result<Self> {
        purge_if_low_on_space(&maintenance.files, &maintenance.history_generation, None)?;
        // The writer of a broken link may still have a file for the same zxid.
        let name = SnapshotOrigin::Leader.unique_name();
        let files = maintenance.files.clone();
        let sink = ChecksumWriter::new(files.create(Dir::Data, &name)?, maintenance.compression);
        let file = Arc::new(TemporaryFile { files, name });
        Ok(Self { maintenance, zxid, file, sink, buffer: header() })
    }

    /// Appends the next bytes of the serialized tree. Returns `None` if the volume is too full.
    ///
    /// # Errors
    /// If the disk fails.
    pub fn append(mut self, bytes: &[u8]) -> Result<Option<Self>> {
        self.buffer.extend_from_slice(bytes);
        if self.buffer.len() >= CHUNK_BYTES {
            let Maintenance { files, history_generation, .. } = &self.maintenance;
            if is_nearly_full(files, Dir::Data, 0)? {
                // The leader's tree may be much larger than this server's last snapshot.
                purge_all_but_newest(files, &history_generation.lock(), None)?;
                if is_nearly_full(files, Dir::Data, 0)? {
                    return Ok(None);
                }
            }
            self.sink.put(&self.buffer)?;
            self.buffer.clear();
        }
        Ok(Some(self))
    }

    /// Syncs the file, and offers it to the store for the tree with this `digest`.
    ///
    /// # Errors
    /// If the disk fails.
    pub fn finish(mut self, digest: i64) -> Result<OfferedSnapshot> {
        self.sink.put(&self.buffer)?;
        self.sink.finish(self.zxid, digest)?;
        let contents = (self.zxid, digest, self.maintenance.compression);
        self.maintenance.received.offer(contents, &self.file);
        Ok(OfferedSnapshot(self.file))
    }
}

/// A complete file. Dropping it removes the file, unless the store has taken it.
#[derive(Debug)]
pub struct OfferedSnapshot(Arc<TemporaryFile>);

impl OfferedSnapshot {
    /// Whether the store may still take the file.
    #[must_use]
    pub fn is_pending(&self) -> bool {
        Arc::weak_count(&self.0) > 0
    }
}
