//! Builds the tree of a snapshot file in one pass. The tree is used only if the checksums match.
//!
//! For a large file, a second thread reads, decompresses and hashes while this one inserts.

use std::sync::mpsc::{SyncSender, sync_channel};
use std::{mem, thread};

use tree::snapshot::{EntryReader, FeedStatus, SnapshotEntry, SnapshotError, TreeReader};
use tree::{Checksums, DataTree};
use zab::Zxid;

use super::snapshot_reader::{ReadError, Recorded, SnapshotDigest, SnapshotReader, finish_tree};

/// A smaller file loads in a few milliseconds.
const THREADED_BYTES_MIN: u64 = 1 << 20;

/// The threads hand over this fraction of the file at once, within the bounds below. Waking a
/// thread can take 100 µs in a virtual machine.
const CHUNKS_PER_FILE: u64 = 100;
const CHUNK_BYTES_MIN: u64 = 256 << 10;
const CHUNK_BYTES_MAX: u64 = 8 << 20;

/// The chunks that are read ahead. They last while the reading thread waits for a CPU.
const CHUNKS_AHEAD: usize = 2;

/// The contents of a snapshot.
pub(crate) struct Loaded {
    pub(crate) tree: DataTree,
    pub(crate) digest: Option<SnapshotDigest>,
}

/// A part of the serialized tree, with the checksums of the znodes that end in it.
type Chunk = (Vec<u8>, Vec<Checksums>);

/// Loads the tree as of `zxid`. With `None`, the snapshot itself must record its last zxid.
pub(crate) fn load(
    file: &SnapshotReader,
    zxid: Option<Zxid>,
    hash_seed: u64,
) -> Result<Loaded, ReadError> {
    let file_bytes = file.file.size()?;
    let mut loader =
        Loader { file, reader: TreeReader::new(hash_seed), is_verified: false, failure: None };
    loader.reader.expect_bytes(file_bytes);
    let parsed = if file_bytes < THREADED_BYTES_MIN {
        file.parse(|chunk| loader.feed(chunk, &[]))
    } else {
        loader.read_on_another_thread()
    };
    if let Some(failure) = loader.failure {
        return Err(failure);
    }
    if let Err(ReadError::Damaged(_)) = parsed {
        // A wrong checksum is the cause of whatever the parser has found.
        file.check_header()?;
        file.verify(|_| Ok(()))?;
    }
    let recorded = parsed?;
    Ok(Loaded {
        tree: finish_tree(loader.reader, zxid.or(recorded.zxid))?,
        digest: recorded.digest,
    })
}

struct Loader<'a> {
    file: &'a SnapshotReader,
    reader: TreeReader,
    is_verified: bool,
    /// The result of a verification that has stopped the load.
    failure: Option<ReadError>,
}

impl Loader<'_> {
    /// A damaged count or length could exhaust the memory at every start, and recovery would never
    /// try an older snapshot. So the whole file is verified before anything unusual is read on.
    fn feed(&mut self, chunk: &[u8], checksums: &[Checksums]) -> Result<FeedStatus, SnapshotError> {
        if !self.is_verified && self.reader.is_unusual() {
            self.failure = self.file.verify(|_| Ok(())).err();
            self.is_verified = true;
        }
        if self.failure.is_some() {
            return Err(stopped());
        }
        self.reader.feed_hashed(chunk, checksums)
    }

    fn read_on_another_thread(&mut self) -> Result<Recorded, ReadError> {
        let (sender, chunks) = sync_channel(CHUNKS_AHEAD);
        let file = self.file;
        thread::scope(|scope| {
            let builder = thread::Builder::new().name("snapshot-read".to_owned());
            let Ok(reading) = builder.spawn_scoped(scope, move || hash(file, &sender)) else {
                return file.parse(|chunk| self.feed(chunk, &[]));
            };
            // Dropping the receiver after an error stops the thread.
            let fed = chunks
                .into_iter()
                .try_for_each(|(chunk, checksums): Chunk| self.feed(&chunk, &checksums).map(drop));
            let recorded = reading.join().expect("reading a snapshot does not panic");
            fed?;
            recorded
        })
    }
}

/// Sends the chunks of the tree, and verifies the seals.
fn hash(file: &SnapshotReader, sender: &SyncSender<Chunk>) -> Result<Recorded, ReadError> {
    let chunk_bytes = (file.file.size()? / CHUNKS_PER_FILE).clamp(CHUNK_BYTES_MIN, CHUNK_BYTES_MAX);
    let chunk_bytes = chunk_bytes.next_power_of_two() as usize;
    let mut entries = EntryReader::default();
    let (mut bytes, mut checksums) = Chunk::default();
    file.parse(|chunk| {
        let status = entries.feed(chunk, |entry| {
            if let SnapshotEntry::Znode { path, data, stat, .. } = entry {
                checksums.push(Checksums::of(path, data, &stat));
            }
            Ok(())
        })?;
        bytes.reserve(chunk_bytes.saturating_sub(bytes.len()));
        bytes.extend_from_slice(chunk);
        if bytes.len() >= chunk_bytes || status != FeedStatus::NeedMore {
            let chunk = (mem::take(&mut bytes), mem::take(&mut checksums));
            sender.send(chunk).map_err(|_| stopped())?;
        }
        Ok(status)
    })
}

/// Returns the error that ends a parse whose failure is reported elsewhere.
fn stopped() -> SnapshotError {
    SnapshotError { offset: 0, what: "the load has stopped".to_owned() }
}
