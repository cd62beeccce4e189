//! Encodes a frozen tree for a reader that may be slow, such as a backup or a learner.
//!
//! The tree is encoded only as fast as the reader takes it. When memory is short, the rest goes to
//! a file instead, so the tree is kept only for as long as the local disk needs.

use std::io;
use std::thread::{self, Thread};
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use driver::TreeStream;
use store::formats::SnapshotChunks;
use store::{Maintenance, SpoolFile, SpoolReader};
use tokio::sync::mpsc::error::TrySendError;
use tokio::sync::mpsc::{self, Receiver, Sender};
use tree::MemoryPressure;
use tree::snapshot::Progress;

/// The size of a chunk. A learner decodes one in well under a millisecond.
const CHUNK_BYTES: usize = 128 * 1024;

/// The chunks that wait for the reader in memory.
const CHUNKS_AHEAD: usize = 4;

/// How often the memory is checked while the reader takes nothing.
const CHECK_INTERVAL: Duration = Duration::from_millis(10);

/// The encoder of a frozen tree.
pub(crate) trait Encoder: Send + 'static {
    /// Returns the next chunk, or `None` after the last.
    fn next_chunk(&mut self) -> Option<Bytes>;

    fn memory_pressure(&self) -> MemoryPressure;
}

impl Encoder for SnapshotChunks {
    fn next_chunk(&mut self) -> Option<Bytes> {
        self.next()
    }

    fn memory_pressure(&self) -> MemoryPressure {
        self.memory_pressure()
    }
}

/// The tree without the header and the checksums of a file, as a learner receives it.
impl Encoder for Option<Box<TreeStream>> {
    fn next_chunk(&mut self) -> Option<Bytes> {
        let mut chunk = BytesMut::new();
        if self.as_mut()?.next_chunk(CHUNK_BYTES, &mut chunk) == Progress::Done {
            *self = None;
        }
        Some(chunk.freeze())
    }

    fn memory_pressure(&self) -> MemoryPressure {
        self.as_ref().map_or(MemoryPressure::Low, |writer| writer.memory_pressure())
    }
}

/// A chunk, or `None` at the end.
type Next = io::Result<Option<Bytes>>;

/// The reader's end. Dropping it releases the tree and the file.
pub(crate) struct Spool {
    chunks: Receiver<Next>,
    thread: Thread,
}

impl Spool {
    /// Starts a thread that encodes at the priority of the calling thread.
    pub(crate) fn start(
        encoder: impl Encoder,
        files: Maintenance,
        reader: SpoolReader,
    ) -> io::Result<Self> {
        let (sender, chunks) = mpsc::channel(CHUNKS_AHEAD);
        let thread = thread::Builder::new().name("spool".to_owned()).spawn(move || {
            if let Err(error) = encode(encoder, || SpoolFile::create(&files, reader), &sender) {
                drop(sender.blocking_send(Err(error)));
            }
        })?;
        Ok(Self { chunks, thread: thread.thread().clone() })
    }

    pub(crate) async fn next(&mut self) -> Next {
        let next = self.chunks.recv().await;
        self.thread.unpark();
        next.unwrap_or_else(|| Err(io::Error::other("the thread that encodes the tree has failed")))
    }
}

/// Returns when the reader has been sent the end, or is gone.
fn encode(
    mut encoder: impl Encoder,
    create_file: impl Fn() -> store::Result<SpoolFile>,
    sender: &Sender<Next>,
) -> io::Result<()> {
    let mut file: Option<SpoolFile> = None;
    loop {
        if file.as_ref().map_or(Ok(false), SpoolFile::must_be_freed).map_err(io::Error::other)? {
            return Err(io::Error::other(
                "the snapshot is read too slowly, and the log needs its space on the data volume; \
                 enlarge the volume",
            ));
        }
        let pressure = encoder.memory_pressure();
        match sender.try_reserve() {
            Ok(permit) => {
                let spooled = file.as_mut().map(|file| file.read(CHUNK_BYTES)).transpose();
                let spooled = spooled.map_err(io::Error::other)?.filter(|it| !it.is_empty());
                let Some(chunk) = spooled.map(Bytes::from).or_else(|| encoder.next_chunk()) else {
                    permit.send(Ok(None));
                    return Ok(());
                };
                permit.send(Ok(Some(chunk)));
            }
            Err(TrySendError::Closed(())) => return Ok(()),
            Err(TrySendError::Full(())) if pressure == MemoryPressure::Low => {
                thread::park_timeout(CHECK_INTERVAL);
            }
            Err(TrySendError::Full(())) => {
                if spool_chunk(&mut encoder, &create_file, &mut file).map_err(io::Error::other)? {
                    continue;
                }
                if pressure == MemoryPressure::WritesWait {
                    return Err(io::Error::other(
                        "the snapshot is read too slowly to stay in memory, and the data volume \
                         has no space for it; enlarge the volume or the memory",
                    ));
                }
                thread::park_timeout(CHECK_INTERVAL);
            }
        }
        // A thread that serves clients would otherwise wait for the end of this time slice.
        thread::yield_now();
    }
}

/// Appends the next chunk to `file`. Returns false if the volume has no space.
fn spool_chunk(
    encoder: &mut impl Encoder,
    create_file: impl Fn() -> store::Result<SpoolFile>,
    file: &mut Option<SpoolFile>,
) -> store::Result<bool> {
    let file = match file {
        Some(file) => file,
        None => {
            tracing::info!("memory is short, so the unsent part of a snapshot moves to the disk");
            file.insert(create_file()?)
        }
    };
    if !file.has_space()? {
        return Ok(false);
    }
    file.append(&encoder.next_chunk().unwrap_or_default())?;
    Ok(true)
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use store::{Dir, Disk as _, Options, Store};
    use testkit::CrashDisk;
    use tokio::time::{sleep, timeout};
    use tree::DataTree;
    use zab::Zxid;

    use super::*;

    /// Returns a tree of many chunks, its snapshot, and a spool that has sent nothing of it.
    fn start(disk: &CrashDisk) -> (DataTree, Vec<u8>, Spool) {
        let options = Options { segment_bytes: 4096, ..Options::default() };
        let (store, _) = Store::open(Arc::new(disk.clone()), options).unwrap();
        let mut tree = DataTree::new(1);
        (1..=200).for_each(|zxid| drop(testkit::txns::create(&mut tree, Zxid(zxid), 10_000)));
        let chunks = || SnapshotChunks::new(tree.freeze(), Zxid(tree.last_zxid()));
        let whole = chunks().flatten().collect();
        let spool = Spool::start(chunks(), store.maintenance(), SpoolReader::Other).unwrap();
        (tree, whole, spool)
    }

    async fn read(mut spool: Spool) -> io::Result<Vec<u8>> {
        let mut bytes = Vec::new();
        while let Some(chunk) = spool.next().await? {
            bytes.extend_from_slice(&chunk);
        }
        Ok(bytes)
    }

    async fn wait_until_released(tree: &DataTree) {
        let released = async {
            while tree.frozen_count() > 0 {
                sleep(CHECK_INTERVAL).await;
            }
        };
        timeout(Duration::from_secs(60), released).await.unwrap();
    }

    #[tokio::test]
    async fn tree_is_released_under_pressure_although_nothing_is_read() {
        let disk = CrashDisk::default();
        let (tree, whole, spool) = start(&disk);
        let names = disk.list(Dir::Data).unwrap();
        tree.set_memory_pressure(MemoryPressure::High);
        wait_until_released(&tree).await;
        assert_eq!(disk.list(Dir::Data).unwrap(), names);
        assert!(read(spool).await.unwrap() == whole);
    }

    #[tokio::test]
    async fn file_is_freed_when_the_log_needs_its_space() {
        let disk = CrashDisk::default();
        let (tree, _, spool) = start(&disk);
        tree.set_memory_pressure(MemoryPressure::High);
        wait_until_released(&tree).await;
        disk.set_free_bytes(Some(1 << 20));
        let error = read(spool).await.unwrap_err().to_string();
        assert!(error.contains("the log needs its space"), "{error}");
    }

    #[tokio::test]
    async fn tree_is_released_when_the_reader_is_gone() {
        let (tree, _, spool) = start(&CrashDisk::default());
        drop(spool);
        wait_until_released(&tree).await;
    }

    #[tokio::test]
    async fn full_volume_fails_the_snapshot_only_when_writes_wait() {
        for pressure in [MemoryPressure::High, MemoryPressure::WritesWait] {
            let disk = CrashDisk::default();
            let (tree, whole, spool) = start(&disk);
            // The snapshot would fit, but this space is reserved for the log.
            disk.set_free_bytes(Some(16 << 20));
            let operations = disk.operations();
            tree.set_memory_pressure(pressure);
            if pressure == MemoryPressure::High {
                let _limit = testkit::wait::limit("the spool to write to the disk");
                while disk.operations() == operations {
                    sleep(CHECK_INTERVAL).await;
                }
                assert!(read(spool).await.unwrap() == whole);
            } else {
                wait_until_released(&tree).await;
                let error = read(spool).await.unwrap_err().to_string();
                assert!(error.contains("the data volume has no space"), "{error}");
            }
        }
    }
}
