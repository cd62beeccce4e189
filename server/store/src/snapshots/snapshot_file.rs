//! The format of a snapshot file: a header, the tree, and up to three *seals*. A seal is a checksum
//! of everything before it.
//!
//! ```text
//! "ZKSN"  i32 2  i64 -1                              header
//! sessions, ACLs, znodes                             the tree, see tree::snapshot
//! i64 adler32(all before)  string "/"                first seal
//! i64 zxid  i32 digest version  i64 digest           digest of the tree, as of that zxid
//! i64 adler32(all before)  string "/"                second seal
//! i64 zxid                                           last transaction in the tree
//! i64 adler32(all before)  string "/"                third seal
//! ```
//!
//! Apache ZooKeeper 3.9 writes all three seals. Older releases stop after the first or second. No
//! data from a snapshot is used until all of its seals have been verified.
//!
//! A compressed snapshot holds the same bytes, and its name has an extension.

use std::fmt;
use std::sync::atomic::{AtomicI64, Ordering};

use bytes::BytesMut;
use simd_adler32::Adler32;
use tree::snapshot::{Progress, TreeWriter};
use tree::{FrozenTree, MemoryPressure};
use zab::Zxid;

use crate::disk::Dir;
use crate::error::Result;
use crate::files::{Files, OpenFile};
use crate::snapshots::compression::{Compression, Encoder};

pub(crate) const MAGIC: &[u8; 4] = b"ZKSN";
pub(crate) const VERSION: i32 = 2;
const DBID: i64 = -1;

/// The last five bytes of a seal, which encode the string "/".
pub(crate) const SEAL_END: [u8; 5] = [0, 0, 0, 1, b'/'];
pub(crate) const DIGEST_BYTES: usize = 20;

/// The write size in bytes.
pub(crate) const CHUNK_BYTES: usize = 1024 * 1024;

/// The number of bytes written between two syncs. A sync of the log can wait for all of them, and
/// a disk that writes 125 MB/s takes 8 ms for this many.
const SYNC_BYTES: usize = 1024 * 1024;

/// The bytes between two syncs of a snapshot whose caller pauses between small steps. Each sync of
/// a growing file commits the file system's journal, which delays the log more than the data does.
const PAUSED_SYNC_BYTES: usize = 4 * 1024 * 1024;

/// The bytes between two syncs while the log waits for the whole snapshot anyway.
const UNPACED_SYNC_BYTES: usize = 64 * 1024 * 1024;

/// Returns the bytes before the tree.
pub(crate) fn header() -> Vec<u8> {
    [&MAGIC[..], &VERSION.to_be_bytes(), &DBID.to_be_bytes()].concat()
}

/// Returns the three seals and the two sections between them. `checksum` covers the header and
/// the tree.
pub(crate) fn pieces_after_tree(checksum: u32, zxid: Zxid, digest: i64) -> Vec<Vec<u8>> {
    let seal = |adler: &Adler32| [&i64::from(adler.finish()).to_be_bytes()[..], &SEAL_END].concat();
    let zxid = zxid.0.to_be_bytes();
    let digest = [&zxid[..], &tree::DIGEST_VERSION.to_be_bytes(), &digest.to_be_bytes()].concat();
    let mut adler = Adler32::from_checksum(checksum);
    let mut pieces = vec![seal(&adler)];
    for section in [digest, zxid.to_vec()] {
        adler.write(&seal(&adler));
        adler.write(&section);
        pieces.extend([section, seal(&adler)]);
    }
    pieces
}

/// Returns the file name of the snapshot as of `zxid`.
pub(crate) fn name(zxid: Zxid, compression: Compression) -> String {
    match compression {
        Compression::None => format!("snapshot.{:x}", zxid.0),
        _ => format!("snapshot.{:x}.{}", zxid.0, compression.name()),
    }
}

/// The parsed name of a snapshot file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct SnapshotName {
    pub(crate) zxid: Zxid,
    pub(crate) compression: Compression,
    pub(crate) name: String,
}

/// Returns the snapshot files, oldest first.
pub(crate) fn list(files: &Files) -> Result<Vec<SnapshotName>> {
    let names = files.list(Dir::Data)?;
    let mut found: Vec<SnapshotName> = names.into_iter().filter_map(parse_name).collect();
    found.sort_by(|a, b| (a.zxid, &a.name).cmp(&(b.zxid, &b.name)));
    Ok(found)
}

/// Estimates the size of the next snapshot as that of the newest one plus a quarter for growth.
/// Returns 0 if there is no snapshot.
pub(crate) fn estimate_next_bytes(files: &Files) -> Result<u64> {
    let Some(last) = list(files)?.pop() else { return Ok(0) };
    let last = files.open(Dir::Data, &last.name)?.size()?;
    Ok(last + last / 4)
}

/// Returns the zxid in the name of a snapshot, or `None` for any other name.
pub(crate) fn zxid_of(name: &str) -> Option<Zxid> {
    parse_name(name.to_owned()).map(|named| named.zxid)
}

/// Whether this is the name of an uncompressed snapshot.
pub(crate) fn is_plain(name: &str) -> bool {
    parse_name(name.to_owned()).is_some_and(|named| named.compression == Compression::None)
}

pub(crate) fn parse_name(name: String) -> Option<SnapshotName> {
    let rest = name.strip_prefix("snapshot.")?;
    let (digits, compression) = match rest.split_once('.') {
        None => (rest, Compression::None),
        Some((digits, "gz")) => (digits, Compression::Gzip),
        Some((digits, "snappy")) => (digits, Compression::Snappy),
        Some(_) => return None,
    };
    let zxid = i64::from_str_radix(digits, 16)
        .ok()
        .filter(|zxid| *zxid >= 0 && !digits.starts_with('+'))?;
    Some(SnapshotName { zxid: Zxid(zxid), compression, name })
}

/// The origin of a snapshot's tree.
///
/// Each origin has its own temporary file name. A local and a received snapshot can be written at
/// the same time, even for the same zxid. With a shared name, both would write to the same file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SnapshotOrigin {
    /// This server's own tree.
    Own,
    /// A tree received from the leader.
    Leader,
}

impl SnapshotOrigin {
    /// The name must not start with `snapshot.`, or Apache ZooKeeper would load the file.
    pub(crate) fn temporary_name(self, zxid: Zxid) -> String {
        match self {
            Self::Own => format!("new-{}.tmp", name(zxid, Compression::None)),
            Self::Leader => format!("received-{}.tmp", name(zxid, Compression::None)),
        }
    }

    /// Returns a temporary name that no other file of this process has.
    pub(crate) fn unique_name(self) -> String {
        static CREATED: AtomicI64 = AtomicI64::new(0);
        // Every release removes a file with such a name at startup. No snapshot has such a zxid.
        self.temporary_name(Zxid(i64::MAX - CREATED.fetch_add(1, Ordering::Relaxed)))
    }
}

/// A file with a unique name. Dropping it removes the file, unless that has been renamed.
#[derive(Debug)]
pub(crate) struct TemporaryFile {
    pub(crate) files: Files,
    pub(crate) name: String,
}

impl Drop for TemporaryFile {
    fn drop(&mut self) {
        self.files.discard(Dir::Data, &self.name);
    }
}

/// Writes and syncs a snapshot under a temporary name, and returns that name.
pub(crate) fn write_temporary(
    files: &Files,
    origin: SnapshotOrigin,
    zxid: Zxid,
    tree: &FrozenTree,
    compression: Compression,
) -> Result<String> {
    let mut writing = PendingSnapshot::begin(files, origin, zxid, tree.clone(), compression)?;
    while writing.advance(CHUNK_BYTES)? == Progress::More {}
    Ok(writing.name)
}

/// A snapshot that is being written under a temporary name.
pub(crate) struct PendingSnapshot {
    pub(crate) name: String,
    zxid: Zxid,
    digest: i64,
    writer: TreeWriter,
    buffer: BytesMut,
    sink: ChecksumWriter,
    is_written: bool,
}

impl PendingSnapshot {
    pub(crate) fn begin(
        files: &Files,
        origin: SnapshotOrigin,
        zxid: Zxid,
        tree: FrozenTree,
        compression: Compression,
    ) -> Result<Self> {
        let name = origin.temporary_name(zxid);
        let file = files.create(Dir::Data, &name)?;
        let mut buffer = BytesMut::with_capacity(CHUNK_BYTES + 4096);
        buffer.extend_from_slice(&header());
        let (digest, writer) = (tree.digest(), TreeWriter::new(tree));
        let sink = ChecksumWriter::new(file, compression);
        Ok(Self { name, zxid, digest, writer, buffer, sink, is_written: false })
    }

    /// Returns the number of bytes written so far.
    pub(crate) fn offset(&self) -> u64 {
        self.sink.file.offset
    }

    /// Whether the whole snapshot is written and synced.
    pub(crate) fn is_written(&self) -> bool {
        self.is_written
    }

    /// Returns [`FrozenTree::memory_pressure`] of the tree.
    pub(crate) fn memory_pressure(&self) -> MemoryPressure {
        self.writer.memory_pressure()
    }

    /// Like [`advance`](Self::advance), beside a log that is in use.
    pub(crate) fn step(&mut self, bytes: usize) -> Result<Progress> {
        self.sink.file.sync_bytes = if bytes < SYNC_BYTES { PAUSED_SYNC_BYTES } else { SYNC_BYTES };
        self.advance(bytes)
    }

    /// Writes about `bytes` more bytes. The whole file is durable when this returns `Done`.
    fn advance(&mut self, bytes: usize) -> Result<Progress> {
        let progress = self.writer.next_chunk(bytes, &mut self.buffer);
        self.sink.put(&self.buffer)?;
        self.buffer.clear();
        if progress == Progress::Done {
            self.sink.finish(self.zxid, self.digest)?;
            self.is_written = true;
        }
        Ok(progress)
    }
}

impl fmt::Debug for PendingSnapshot {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("PendingSnapshot").field("name", &self.name).finish_non_exhaustive()
    }
}

/// Durably renames a fully written snapshot to its final name.
pub(crate) fn publish(files: &Files, temporary: &str, name: &str) -> Result<()> {
    files.rename(Dir::Data, temporary, name)?;
    files.sync_dir(Dir::Data)
}

/// A file that is written from start to end, and synced every `sync_bytes`.
pub(crate) struct PacedFile {
    pub(crate) file: OpenFile,
    offset: u64,
    unsynced: usize,
    sync_bytes: usize,
}

impl PacedFile {
    pub(crate) fn new(file: OpenFile) -> Self {
        Self { file, offset: 0, unsynced: 0, sync_bytes: SYNC_BYTES }
    }

    pub(crate) fn append(&mut self, bytes: &[u8]) -> Result<()> {
        if bytes.is_empty() {
            return Ok(());
        }
        self.file.write_at(self.offset, bytes)?;
        if self.sync_bytes > SYNC_BYTES {
            self.file.start_writeback(self.offset, bytes.len() as u64);
        }
        self.offset += bytes.len() as u64;
        self.unsynced += bytes.len();
        if self.unsynced >= self.sync_bytes { self.sync() } else { Ok(()) }
    }

    pub(crate) fn sync(&mut self) -> Result<()> {
        self.unsynced = 0;
        self.file.sync()
    }
}

/// A compressing file writer that keeps a running checksum of the uncompressed bytes.
pub(crate) struct ChecksumWriter {
    file: PacedFile,
    encoder: Encoder,
    encoded: Vec<u8>,
    adler: Adler32,
}

impl ChecksumWriter {
    pub(crate) fn new(file: OpenFile, compression: Compression) -> Self {
        let file = PacedFile { sync_bytes: UNPACED_SYNC_BYTES, ..PacedFile::new(file) };
        Self {
            file,
            encoder: Encoder::new(compression),
            encoded: Vec::new(),
            adler: Adler32::new(),
        }
    }

    /// Writes what follows the tree, and syncs the file.
    pub(crate) fn finish(&mut self, zxid: Zxid, digest: i64) -> Result<()> {
        // The last seal is a piece of its own, so that Snappy stores it unchanged.
        for piece in pieces_after_tree(self.adler.finish(), zxid, digest) {
            self.put(&piece)?;
        }
        self.file.append(&self.encoder.finish())?;
        self.file.sync()
    }

    pub(crate) fn put(&mut self, bytes: &[u8]) -> Result<()> {
        self.adler.write(bytes);
        self.file.append(self.encoder.encode(bytes, &mut self.encoded))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn snapshot_names_are_recognized() {
        let parse =
            |name: &str| parse_name(name.into()).map(|named| (named.zxid.0, named.compression));
        assert_eq!(parse("snapshot.1f"), Some((0x1f, Compression::None)));
        assert_eq!(parse("snapshot.1f.gz"), Some((0x1f, Compression::Gzip)));
        assert_eq!(parse("snapshot.1f.snappy"), Some((0x1f, Compression::Snappy)));
        for other in ["snapshot.1f.tmp", "snapshot.", "snapshot.-1", "new-snapshot.1f.tmp"] {
            assert_eq!(parse(other), None, "{other}");
        }
    }
}
