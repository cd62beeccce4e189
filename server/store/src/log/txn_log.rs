//! The log writer, which does group commit into preallocated files.
//!
//! - A log file is named after its first record. It is filled with zeros and synced before it gets
//!   that name. A later `sync` therefore changes no size and allocates no block, and the file
//!   system has no metadata to commit. Under large writes, the blocks are only reserved, because
//!   the zeros would take half of the disk's throughput.
//! - Everything appended since the last `sync` is written with one write and one `fdatasync` per
//!   batch.
//! - Files that exist at startup are never appended to. The first append starts a new file.

use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Instant;

use bytes::Bytes;
use zab::Zxid;

use crate::disk::Dir;
use crate::error::Result;
use crate::files::{Files, OpenFile};
use crate::log::fill_rate::FillRate;
use crate::log::needed_files::NeededFiles;
use crate::log::reader::BATCH_BYTES_MAX;
use crate::log::segment::{self, HEADER_BYTES};
use crate::log::{epoch_boundary, log_marker};
use crate::snapshots::snapshot_file;

/// The preallocated file that becomes the next log file. Its name must not start with `log.`, or
/// Apache ZooKeeper would read it.
pub(crate) const PREPARED: &str = "prepared-log";
const PREPARED_TEMPORARY: &str = "prepared-log.tmp";
/// The temporary name of a fallback file, which the log creates itself if no preallocated file is
/// ready. It differs from [`PREPARED_TEMPORARY`], because both files can be written at the same
/// time.
const FALLBACK_TEMPORARY: &str = "prepared-log.hurried.tmp";
/// The name of a fallback file without the temporary suffix.
pub(crate) const FALLBACK: &str = "prepared-log.hurried";

/// The size of a fallback file. It is created during a sync, so it must take only a few
/// milliseconds to fill.
const FALLBACK_BYTES: u64 = 1024 * 1024;

/// Whether `next` may follow `last` in a log.
///
/// Zxids are contiguous within an epoch. A new epoch starts at counter 1, and epochs may be
/// skipped. A standalone Apache ZooKeeper has no epochs and simply increments the zxid, so 1:0
/// follows 0:4294967295.
#[must_use]
pub fn may_follow(last: Zxid, next: Zxid) -> bool {
    next == last.next() || (next.epoch() > last.epoch() && next.counter() == 1)
}

/// Preallocation uses at most one part in this many of the free space. The rest is left for
/// snapshots and for other users of the volume.
const PREPARED_SHARE: u64 = 4;

/// Returns the most space that a preallocated file may take.
fn spare_bytes(files: &Files) -> Result<u64> {
    let free = files.free_bytes(Dir::Log)?;
    // If the log shares a volume with the snapshots, reserve space for the next snapshot first.
    let taken =
        if files.has_one_volume()? { snapshot_file::estimate_next_bytes(files)? } else { 0 };
    Ok(free.map_or(u64::MAX, |free| free.saturating_sub(taken) / PREPARED_SHARE))
}

/// Preallocates the next log file, unless one is ready. The file is smaller than `bytes` if space
/// is low, and is not created if there is none to spare. This is slow, so it must not run on the
/// thread that syncs the log.
pub(crate) fn prepare(files: &Files, bytes: u64, has_large_writes: bool) -> Result<()> {
    if files.exists(Dir::Log, PREPARED)? {
        return Ok(());
    }
    let share = spare_bytes(files)?;
    if share < bytes.min(FALLBACK_BYTES) {
        return Ok(());
    }
    let bytes = if share < bytes { share / FALLBACK_BYTES * FALLBACK_BYTES } else { bytes };
    let header = segment::header();
    let create = if has_large_writes { Files::create_reserved } else { Files::create_zeroed };
    let prepared = create(files, Dir::Log, PREPARED_TEMPORARY, &header, bytes)
        .and_then(|()| files.rename(Dir::Log, PREPARED_TEMPORARY, PREPARED));
    if prepared.is_err() {
        files.discard(Dir::Log, PREPARED_TEMPORARY);
    }
    prepared?;
    files.sync_dir(Dir::Log)
}

/// Removes the preallocated file to free its space. The next log file is then a small fallback
/// file.
pub(crate) fn remove_prepared(files: &Files) -> Result<()> {
    files.remove(Dir::Log, PREPARED)
}

/// The log file that records are appended to.
#[derive(Debug)]
struct ActiveSegment {
    file: OpenFile,
    /// The size at which the file is full.
    size: u64,
    /// The preallocated part of `size`. It is smaller only if the volume was full.
    allocated: u64,
    /// The offset of the next record. Everything before it is durable.
    end: u64,
    /// The offset up to which whole pages have been written, and are therefore in the page cache.
    cached_end: u64,
}

impl ActiveSegment {
    /// Returns the size that the file needs for `bytes` more of records.
    fn size_with(&self, bytes: u64) -> u64 {
        let page_bytes = self.file.page_bytes();
        segment::guard_offset(self.end + bytes, page_bytes) + page_bytes
    }

    fn close(mut self) -> Result<()> {
        let (offset, dbid) = segment::closed(self.end);
        self.file.write_at(offset, &dbid)?;
        let size = segment::closed_bytes(self.end, self.file.page_bytes());
        assert!(size > self.end, "closing a log file keeps all its records");
        self.file.truncate(size)?;
        self.file.sync()
    }
}

/// The active file, if there is one. Another thread closes it if it has been deleted.
#[derive(Clone, Debug, Default)]
pub(crate) struct ActiveFile(Arc<Mutex<Option<ActiveSegment>>>);

impl ActiveFile {
    fn lock(&self) -> MutexGuard<'_, Option<ActiveSegment>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the end of the records in the file `path`, if records are appended to it.
    pub(crate) fn end_of(&self, path: &Path) -> Option<u64> {
        self.lock().as_ref().filter(|it| it.file.path() == path).map(|it| it.end)
    }

    /// Closes the file if `selects` its path, so that the next append starts a new one.
    pub(crate) fn close_if(&self, selects: impl Fn(&Path) -> bool) -> Result<()> {
        let mut active = self.lock();
        active.take_if(|it| selects(it.file.path())).map_or(Ok(()), ActiveSegment::close)
    }
}

/// Encoded records that have not been written yet.
#[derive(Debug)]
struct Batch {
    first: Zxid,
    last: Zxid,
    records: u64,
    bytes: Vec<u8>,
}

/// The writer of the transaction log.
#[derive(Debug)]
pub(crate) struct TxnLog {
    files: Files,
    pub(crate) active: ActiveFile,
    pub(crate) needed: NeededFiles,
    /// Whether the last log file was filled by large writes.
    pub(crate) has_large_writes: Arc<AtomicBool>,
    /// The writes since the last file was started.
    fill_rate: FillRate,
    batches: Vec<Batch>,
    /// An empty buffer whose allocation is reused for the next batch.
    spare: Vec<u8>,
    segment_bytes: u64,
    last: Zxid,
    durable: Zxid,
    rolls: u64,
}

impl TxnLog {
    /// Creates the writer for a log whose last durable transaction is `last`.
    pub(crate) fn new(files: Files, segment_bytes: u64, last: Zxid) -> Self {
        Self {
            files,
            active: ActiveFile::default(),
            needed: NeededFiles::default(),
            has_large_writes: Arc::default(),
            fill_rate: FillRate::new(Instant::now()),
            batches: Vec::new(),
            spare: Vec::new(),
            segment_bytes,
            last,
            durable: last,
            rolls: 0,
        }
    }

    /// Returns the zxid of the last appended transaction.
    pub(crate) fn last(&self) -> Zxid {
        self.last
    }

    /// Returns the zxid of the last durable transaction.
    pub(crate) fn durable(&self) -> Zxid {
        self.durable
    }

    /// Returns the number of log files started.
    pub(crate) fn rolls(&self) -> u64 {
        self.rolls
    }

    /// Adds a transaction to the next batch.
    pub(crate) fn append(&mut self, zxid: Zxid, payload: &Bytes) {
        assert!(
            may_follow(self.last, zxid),
            "{zxid} cannot follow {} in the log: zxids are contiguous in an epoch, \
             and a new epoch starts at counter 1",
            self.last
        );
        assert_eq!(
            segment::zxid(payload),
            zxid,
            "the payload must contain the zxid it is logged under"
        );
        let fits = |batch: &Batch| {
            batch.bytes.len() as u64 + segment::record_bytes(payload.len()) <= BATCH_BYTES_MAX
        };
        if !self.batches.last().is_some_and(fits) {
            self.batches.push(Batch {
                first: zxid,
                last: zxid,
                records: 0,
                bytes: std::mem::take(&mut self.spare),
            });
        }
        let batch = self.batches.last_mut().expect("a batch was pushed above if needed");
        segment::push_record(&mut batch.bytes, payload);
        batch.last = zxid;
        batch.records += 1;
        self.last = zxid;
    }

    /// Returns the bytes that the next sync writes, unless the active file surely has that space.
    pub(crate) fn bytes_to_allocate(&self) -> Option<u64> {
        let bytes: u64 = self.batches.iter().map(|batch| batch.bytes.len() as u64).sum();
        let fits =
            |it: &ActiveSegment| bytes <= BATCH_BYTES_MAX && it.size_with(bytes) <= it.allocated;
        (bytes > 0 && !self.active.lock().as_ref().is_some_and(fits)).then_some(bytes)
    }

    /// Makes everything appended durable.
    pub(crate) fn sync(&mut self) -> Result<()> {
        for batch in std::mem::take(&mut self.batches) {
            self.write(batch)?;
        }
        assert_eq!(self.durable, self.last, "a sync makes every appended transaction durable");
        Ok(())
    }

    /// Closes the active file, so that the next append starts a new one.
    pub(crate) fn roll(&mut self) -> Result<()> {
        self.active.close_if(|_| true)
    }

    /// Closes the active file if little of it is left, or if the volume needs its space.
    ///
    /// Releasing the rest of a file and preallocating another delays the log's syncs. At an
    /// ordinary load, doing that at every snapshot would write many more zeros than records.
    pub(crate) fn roll_for_snapshot(&mut self) -> Result<()> {
        let left = self.active.lock().as_ref().map_or(0, |it| it.size.saturating_sub(it.end));
        // A fault of the data directory must fail only the snapshot.
        let has_space = || spare_bytes(&self.files).is_ok_and(|it| it >= self.segment_bytes);
        if left > FALLBACK_BYTES.min(self.segment_bytes / 4) && has_space() {
            return Ok(());
        }
        self.roll()
    }

    /// Returns the path of the file that records are appended to, if one is open.
    pub(crate) fn active_path(&self) -> Option<PathBuf> {
        self.active.lock().as_ref().map(|active| active.file.path().to_owned())
    }

    /// Returns the end of the records in the file `path`, if records are appended to it.
    pub(crate) fn end_of(&self, path: &Path) -> Option<u64> {
        self.active.end_of(path)
    }

    /// Discards the unwritten records and continues after `last`, which must be the last durable
    /// transaction on disk.
    pub(crate) fn reset(&mut self, last: Zxid) {
        *self.active.lock() = None;
        self.batches.clear();
        self.last = last;
        self.durable = last;
    }

    fn write(&mut self, mut batch: Batch) -> Result<()> {
        assert!(may_follow(self.durable, batch.first), "a batch continues the durable log");
        let length = batch.bytes.len() as u64;
        let fits = |active: &ActiveSegment| {
            length <= BATCH_BYTES_MAX && active.size_with(length) <= active.size
        };
        let mut active = self.active.lock();
        if !active.as_ref().is_some_and(fits) {
            active.take().map_or(Ok(()), ActiveSegment::close)?;
            *active = Some(self.start(batch.first)?);
            self.rolls += 1;
            let now = Instant::now();
            self.has_large_writes.store(self.fill_rate.has_large_writes(now), Ordering::Relaxed);
            self.fill_rate = FillRate::new(now);
        }
        self.fill_rate.add_batch(batch.records, length);
        let active = active.as_mut().expect("a file was started above if needed");
        let (end, page_bytes) = (active.end + length, active.file.page_bytes());
        let guard_at = segment::guard_offset(end, page_bytes);
        if guard_at < active.cached_end {
            // The guard in this page is already up to date, because it was written after the last
            // sync.
            batch.bytes.extend_from_slice(&segment::end(end, active.end));
        } else {
            segment::push_tail(&mut batch.bytes, end, active.end, page_bytes);
            // Pad with zeros to the end of the guard's page. A preallocated file is not in the page
            // cache, and overwriting a whole page avoids reading it first.
            active.cached_end = guard_at + page_bytes;
            batch.bytes.resize((active.cached_end - active.end) as usize, 0);
        }
        assert!(batch.bytes.len() as u64 > length, "a write has all its records and a watermark");
        active.file.write_at(active.end, &batch.bytes)?;
        active.file.sync()?;
        if active.end == HEADER_BYTES {
            log_marker::record_newest(&self.files, batch.first)?;
        }
        active.end = end;
        // Advance the watermarks without a sync. This costs one system call, and they reach the
        // disk with the next batch or through writeback.
        batch.bytes.clear();
        segment::push_tail(&mut batch.bytes, end, end, page_bytes);
        active.file.write_at(end, &batch.bytes)?;
        self.durable = batch.last;
        batch.bytes.clear();
        self.spare = batch.bytes;
        Ok(())
    }

    /// Starts the log file for `first` by renaming the preallocated file, or by creating a fallback
    /// file.
    fn start(&self, first: Zxid) -> Result<ActiveSegment> {
        epoch_boundary::record(&self.files, self.durable, first)?;
        let name = segment::name(first);
        match self.files.rename(Dir::Log, PREPARED, &name) {
            Err(error) if error.is_not_found() => self.create_fallback(&name)?,
            other => other?,
        }
        let file = self.files.open(Dir::Log, &name)?;
        self.needed.add(&self.files, (Dir::Log, first), &name);
        self.files.sync_dir(Dir::Log)?;
        let allocated = file.size()?;
        let size = allocated.max(self.fallback_bytes());
        Ok(ActiveSegment { size, allocated, file, end: HEADER_BYTES, cached_end: 0 })
    }

    fn fallback_bytes(&self) -> u64 {
        self.segment_bytes.min(FALLBACK_BYTES)
    }

    /// Creates a small zero-filled log file. If the volume is too full even for that, creates a
    /// file with only a header, which grows with each write.
    fn create_fallback(&self, name: &str) -> Result<()> {
        let (files, header) = (&self.files, segment::header());
        let fill = |bytes| files.create_zeroed(Dir::Log, FALLBACK_TEMPORARY, &header, bytes);
        match fill(self.fallback_bytes()) {
            Err(error) if error.is_storage_full() => fill(HEADER_BYTES)?,
            other => other?,
        }
        files.rename(Dir::Log, FALLBACK_TEMPORARY, name)
    }
}
