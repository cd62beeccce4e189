//! Reads one log file record by record, and classifies the bytes after the last valid record.

use bytes::Bytes;
use zab::Zxid;

use crate::disk::Dir;
use crate::error::{Defect, Error, Result};
use crate::files::{Files, OpenFile};
use crate::log::segment::{
    self, HEADER_BYTES, Origin, RECORD_HEAD_BYTES, RecordHead, WATERMARK_BYTES,
};

/// The read size in bytes. It is large enough that the system call is cheap compared with the
/// checksum.
const CHUNK_BYTES: usize = 256 * 1024;

/// The maximum size of one write to the log. A single larger record is an exception, but it always
/// starts a new file. Damage that extends further than this cannot come from a crash during one
/// write.
pub(crate) const BATCH_BYTES_MAX: u64 = 8 * 1024 * 1024;

/// An upper bound on the number of epochs that start within one log file.
const EPOCHS_MAX: u32 = 1 << 16;

/// An upper bound on the page size. The guard is less than one page after the end of the records.
const PAGE_BYTES_MAX: u64 = 64 * 1024;

/// The unit that a disk writes atomically. In a preallocated file, a lost sector reads as zeros.
const SECTOR_BYTES: u64 = 512;

/// Returns the first zxid of each log file, oldest first.
pub(crate) fn logs(files: &Files) -> Result<Vec<Zxid>> {
    let names = files.list(Dir::Log)?;
    let mut logs: Vec<_> = names.iter().filter_map(|n| segment::zxid_of(n)).collect();
    logs.sort_unstable();
    Ok(logs)
}

/// One transaction in a log file.
#[derive(Debug)]
pub(crate) struct Record {
    pub(crate) offset: u64,
    pub(crate) zxid: Zxid,
    pub(crate) payload: Bytes,
}

/// The state of a log file after its last valid record.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Tail {
    /// The file ends normally.
    Clean,
    /// A crash interrupted a write that was never reported durable.
    Torn {
        /// A description of the defect.
        what: String,
    },
    /// The file has damage that a crash cannot explain.
    Damaged {
        /// A description of what was found and what was expected.
        what: String,
    },
}

/// A sequential reader of one log file.
#[derive(Debug)]
pub(crate) struct Reader {
    name: String,
    file: OpenFile,
    size: u64,
    /// The writer of the file, or the header's defect. A file with an invalid header has no
    /// records.
    origin: std::result::Result<Origin, Defect>,
    /// The offset of the next record.
    offset: u64,
    /// The zxid of the last record that was read.
    last: Option<Zxid>,
    /// The reason why there is no valid record at `offset`, once reading has stopped.
    stop: Option<String>,
    /// The result of [`Self::data_end`], which may take a scan of all preallocated space.
    data_end: Option<u64>,
    chunk: Vec<u8>,
    chunk_offset: u64,
}

impl Reader {
    /// Opens a log file and reads its header.
    pub(crate) fn open(files: &Files, name: &str) -> Result<Self> {
        Self::new(files.open(Dir::Log, name)?, name)
    }

    /// Reads the header of an open log file.
    pub(crate) fn new(file: OpenFile, name: &str) -> Result<Self> {
        let size = file.size()?;
        let mut header = [0; HEADER_BYTES as usize];
        let read = file.read_at(0, &mut header)?;
        let origin = if read < header.len() {
            Err(Defect(format!("the header has only {read} bytes, expected 16")))
        } else {
            segment::parse_header(&header)
        };
        Ok(Self {
            name: name.to_owned(),
            offset: if origin.is_ok() { HEADER_BYTES } else { 0 },
            file,
            size,
            origin,
            last: None,
            stop: None,
            data_end: None,
            chunk: Vec::new(),
            chunk_offset: 0,
        })
    }

    pub(crate) fn name(&self) -> &str {
        &self.name
    }

    pub(crate) fn path(&self) -> &std::path::Path {
        self.file.path()
    }

    /// Returns the offset where the valid records end. Call it after `next` has returned `None`.
    pub(crate) fn offset(&self) -> u64 {
        self.offset
    }

    /// Returns the next record, or `None` from the first offset that has no valid record.
    pub(crate) fn next(&mut self) -> Result<Option<Record>> {
        if self.origin.is_err() || self.stop.is_some() {
            return Ok(None);
        }
        match self.record_at(self.offset)? {
            Ok(record) => {
                self.offset += segment::record_bytes(record.payload.len());
                self.last = Some(record.zxid);
                Ok(Some(record))
            }
            Err(Defect(why)) => {
                self.stop = Some(why);
                Ok(None)
            }
        }
    }

    /// Classifies the bytes after the last valid record. Call it after `next` has returned `None`.
    pub(crate) fn tail(&mut self) -> Result<Tail> {
        let data_end = self.data_end()?;
        match self.origin.clone() {
            Err(Defect(what)) if data_end < HEADER_BYTES => {
                Ok(if self.size == 0 { Tail::Clean } else { Tail::Torn { what } })
            }
            Err(Defect(what)) => Ok(Tail::Damaged { what }),
            Ok(Origin::ZabServer { closed_at: Some(end) }) if self.offset < end => {
                let stop = self.stop.clone().unwrap_or_default();
                Ok(Tail::Damaged {
                    what: format!(
                        "{stop}, and this is not a torn write because the header marks the file as \
                         complete with records up to offset {end}"
                    ),
                })
            }
            // Nothing is appended to a closed file, so the bytes after its records are irrelevant.
            Ok(Origin::ZabServer { closed_at: Some(end) }) if self.offset == end => Ok(Tail::Clean),
            Ok(_) if data_end <= self.offset => Ok(Tail::Clean),
            Ok(Origin::ZabServer { .. }) => self.tail_with_watermarks(data_end),
            Ok(Origin::ApacheZooKeeper) => self.tail_without_watermarks(data_end),
        }
    }

    /// Forgets all bytes that were read, so that `next` sees what a running server has written
    /// since.
    pub(crate) fn refresh(&mut self) -> Result<()> {
        (self.size, self.stop, self.data_end) = (self.file.size()?, None, None);
        self.chunk.clear();
        Ok(())
    }

    /// Moves to the next valid record after damage, and returns its offset. Call it after `next`
    /// has returned `None`.
    pub(crate) fn skip_damage(&mut self) -> Result<Option<u64>> {
        let data_end = self.data_end()?;
        let Some(next) = self.record_after(self.offset, data_end)? else { return Ok(None) };
        if self.origin.is_err() {
            // Without a header, only a watermark shows which server wrote the file.
            self.origin = Ok(match self.watermark_at(data_end - WATERMARK_BYTES)? {
                Some(_) => Origin::ZabServer { closed_at: None },
                None => Origin::ApacheZooKeeper,
            });
        }
        (self.offset, self.stop) = (next, None);
        Ok(Some(next))
    }

    /// Returns the end offset of the records according to the header, or `None` if the file is not
    /// marked as closed.
    pub(crate) fn closed_at(&self) -> Option<u64> {
        match self.origin {
            Ok(Origin::ZabServer { closed_at }) => closed_at,
            _ => None,
        }
    }

    /// Whether the file has watermarks, which means that zab-server wrote it.
    pub(crate) fn has_watermarks(&self) -> bool {
        matches!(self.origin, Ok(Origin::ZabServer { .. }))
    }

    /// Returns the offset up to which the records are known to be durable. Call it after `next` has
    /// returned `None`. Only a watermark or a closed header proves durability.
    pub(crate) fn durable(&mut self) -> Result<u64> {
        let closed_at = self.closed_at().unwrap_or(HEADER_BYTES);
        let Some(watermark_offset) = self.data_end()?.checked_sub(WATERMARK_BYTES) else {
            return Ok(0);
        };
        if !self.has_watermarks() || watermark_offset < self.offset {
            return Ok(closed_at.min(self.offset));
        }
        let durable = self.watermark_at(watermark_offset)?.unwrap_or(HEADER_BYTES);
        Ok(durable.max(closed_at).min(self.offset))
    }

    /// Returns the durable offset stored in the watermark at `offset`, if there is a valid one.
    fn watermark_at(&mut self, offset: u64) -> Result<Option<u64>> {
        let mut watermark = [0; WATERMARK_BYTES as usize];
        self.read_exact(offset, &mut watermark)?;
        Ok(segment::parse_watermark(offset, &watermark))
    }

    /// Classifies the tail of a zab-server file, using the durable offset in its last watermark.
    fn tail_with_watermarks(&mut self, data_end: u64) -> Result<Tail> {
        let stop = self.stop.clone().unwrap_or_default();
        let reach = data_end - self.offset;
        let watermark_offset = data_end.saturating_sub(WATERMARK_BYTES);
        let last =
            if reach < WATERMARK_BYTES { None } else { self.watermark_at(watermark_offset)? };
        let durable = match last {
            Some(durable) => durable,
            // Too few bytes for a record: this is a watermark that spanned two sectors, one of
            // which was lost.
            None if reach <= WATERMARK_BYTES => return Ok(Tail::Clean),
            // The newest write was lost together with its watermarks. Those of the previous write
            // may have survived.
            None if reach <= BATCH_BYTES_MAX + segment::END_BYTES
                || self.offset == HEADER_BYTES =>
            {
                self.highest_watermark(data_end)?
            }
            None => {
                let what = format!(
                    "{stop}, and the {reach} bytes that follow are more than one torn write \
                         can leave"
                );
                return Ok(Tail::Damaged { what });
            }
        };
        Ok(if self.offset < durable {
            Tail::Damaged {
                what: format!(
                    "{stop}, and this is not a torn write because the file was durable up to \
                     offset {durable}"
                ),
            }
        } else if last.is_some() && self.has_clean_end(watermark_offset)? {
            Tail::Clean
        } else {
            Tail::Torn { what: stop }
        })
    }

    /// Returns the highest durable offset in any watermark after the last valid record.
    fn highest_watermark(&mut self, data_end: u64) -> Result<u64> {
        let (mut at, mut durable) = (self.offset, 0);
        while at + WATERMARK_BYTES <= data_end {
            let length = (data_end - at).min(CHUNK_BYTES as u64) as usize;
            let windows = self.bytes(at, length)?.array_windows().zip(at..);
            let watermarks =
                windows.filter_map(|(watermark, at)| segment::parse_watermark(at, watermark));
            durable = watermarks.fold(durable, u64::max);
            at += length as u64 - (WATERMARK_BYTES - 1);
        }
        Ok(durable)
    }

    /// Whether only the end record and zero padding are between the records and the last watermark.
    fn has_clean_end(&mut self, watermark_offset: u64) -> Result<bool> {
        let rest_offset = self.offset + segment::END_BYTES;
        if watermark_offset <= self.offset || watermark_offset < rest_offset {
            return Ok(watermark_offset == self.offset);
        }
        if self.watermark_at(self.offset)?.is_none()
            || watermark_offset - rest_offset >= PAGE_BYTES_MAX
        {
            return Ok(false);
        }
        let length_offset = self.offset + WATERMARK_BYTES;
        let rest = self.bytes(length_offset, (watermark_offset - length_offset) as usize)?;
        Ok(is_zero(rest))
    }

    /// Classifies the tail of an Apache ZooKeeper file. It has no watermarks, so only the pattern
    /// of the bytes can distinguish a torn write from damage.
    fn tail_without_watermarks(&mut self, data_end: u64) -> Result<Tail> {
        let stop = self.stop.clone().unwrap_or_default();
        let torn = Tail::Torn { what: stop.clone() };
        let at = self.offset;
        if data_end <= at + RECORD_HEAD_BYTES {
            return Ok(torn);
        }
        if let Some(next) = self.record_after(at, data_end)? {
            return Ok(Tail::Damaged {
                what: format!(
                    "{stop}, and this is not a torn write because a valid record follows at offset \
                     {next}"
                ),
            });
        }
        let mut head = [0; RECORD_HEAD_BYTES as usize];
        self.read_exact(at, &mut head)?;
        let declared = match segment::parse_head(&head) {
            RecordHead::Length(length) => length as u64,
            RecordHead::Zero => {
                return Ok(Tail::Damaged {
                    what: format!(
                        "{stop}, and this is not a torn write because data follows up to offset \
                         {data_end}"
                    ),
                });
            }
            RecordHead::Invalid(_) => return Ok(Tail::Damaged { what: stop }),
        };
        let record_end = at + segment::record_bytes(declared as usize);
        // The write did not finish if the data ends inside the record, or a sector of the record
        // was never written.
        if data_end < record_end || self.has_lost_sector(at, record_end)? {
            return Ok(torn);
        }
        Ok(Tail::Damaged { what: stop })
    }

    /// Returns the record at `offset`, or the reason why there is no valid record.
    fn record_at(&mut self, offset: u64) -> Result<std::result::Result<Record, Defect>> {
        let mut head = [0; RECORD_HEAD_BYTES as usize];
        if self.size <= offset {
            return Ok(Err(Defect("the file ends here".into())));
        }
        if self.size - offset < RECORD_HEAD_BYTES {
            return Ok(Err(Defect("the file ends inside a record header".into())));
        }
        self.read_exact(offset, &mut head)?;
        let length = match segment::parse_head(&head) {
            RecordHead::Length(length) => length,
            RecordHead::Zero => return Ok(Err(Defect("no record starts here".into()))),
            RecordHead::Invalid(length) => {
                return Ok(Err(Defect(format!(
                    "the record length is {length}, which is too small for a transaction header"
                ))));
            }
        };
        if self.size - offset < segment::record_bytes(length) {
            return Ok(Err(Defect(format!(
                "the record length is {length}, but the file ends after {} more bytes",
                self.size - offset - RECORD_HEAD_BYTES
            ))));
        }
        let body = self.bytes(offset + RECORD_HEAD_BYTES, length + 1)?;
        let (payload, trailer) = (&body[..length], body[length]);
        Ok(match segment::check_record(&head, payload, trailer) {
            Ok(zxid) => Ok(Record { offset, zxid, payload: Bytes::copy_from_slice(payload) }),
            Err(defect) => Err(defect),
        })
    }

    /// Returns the offset of the first valid record after `offset`, by trying every byte position.
    fn record_after(&mut self, offset: u64, data_end: u64) -> Result<Option<u64>> {
        for candidate in offset + 1..data_end.saturating_sub(RECORD_HEAD_BYTES) {
            if self.may_be_record(candidate, data_end)? && self.record_at(candidate)?.is_ok() {
                return Ok(Some(candidate));
            }
        }
        Ok(None)
    }

    /// A cheap filter for whether a record may start at `offset`. A file has millions of positions,
    /// and most random lengths span megabytes, so verifying a checksum at each would be too slow.
    fn may_be_record(&mut self, offset: u64, data_end: u64) -> Result<bool> {
        const START_BYTES: usize = RECORD_HEAD_BYTES as usize + segment::ZXID_END;
        if data_end - offset < START_BYTES as u64 {
            return Ok(false);
        }
        let last = self.last.unwrap_or(Zxid::ZERO);
        let start = self.bytes(offset, START_BYTES)?;
        let (head, payload) = start.split_at(RECORD_HEAD_BYTES as usize);
        let Some(head) = head.first_chunk() else { return Ok(false) };
        let RecordHead::Length(length) = segment::parse_head(head) else { return Ok(false) };
        let zxid = segment::zxid(payload);
        if zxid <= last || zxid.epoch().0 > last.epoch().0.saturating_add(EPOCHS_MAX) {
            return Ok(false);
        }
        let mut trailer = [0];
        let trailer_offset = offset + segment::record_bytes(length) - 1;
        Ok(trailer_offset < data_end
            && self.file.read_at(trailer_offset, &mut trailer)? == 1
            && trailer[0] == segment::TRAILER)
    }

    /// Whether any whole sector between the two offsets is all zeros.
    fn has_lost_sector(&mut self, from: u64, to: u64) -> Result<bool> {
        let mut sector = from.next_multiple_of(SECTOR_BYTES);
        while sector + SECTOR_BYTES <= to {
            let bytes = self.bytes(sector, SECTOR_BYTES as usize)?;
            if is_zero(bytes) {
                return Ok(true);
            }
            sector += SECTOR_BYTES;
        }
        Ok(false)
    }

    /// Returns the offset just after the last non-zero byte of the file.
    pub(crate) fn data_end(&mut self) -> Result<u64> {
        let end = self.data_end.map_or_else(|| self.find_data_end(), Ok)?;
        self.data_end = Some(end);
        Ok(end)
    }

    fn find_data_end(&mut self) -> Result<u64> {
        let mut end = self.size;
        while end > 0 {
            let start = end.saturating_sub(CHUNK_BYTES as u64);
            // Another thread may be releasing the unused space at the end of the file.
            let bytes = self.read_chunk(start, (end - start) as usize)?;
            if !is_zero(bytes)
                && let Some(last) = bytes.iter().rposition(|byte| *byte != 0)
            {
                return Ok(start + last as u64 + 1);
            }
            end = start;
        }
        Ok(0)
    }

    fn read_exact(&mut self, offset: u64, buffer: &mut [u8]) -> Result<()> {
        let bytes = self.bytes(offset, buffer.len())?;
        buffer.copy_from_slice(bytes);
        Ok(())
    }

    /// Returns exactly `length` bytes at `offset`. Fails if the file is shorter.
    fn bytes(&mut self, offset: u64, length: usize) -> Result<&[u8]> {
        let cached = self.chunk_offset..self.chunk_offset + self.chunk.len() as u64;
        if !(cached.start <= offset && offset + length as u64 <= cached.end) {
            let ahead = self.size.saturating_sub(offset).min(CHUNK_BYTES as u64) as usize;
            if self.read_chunk(offset, length.max(ahead))?.len() < length {
                return Err(Error::Io {
                    op: "read",
                    path: self.file.path().to_owned(),
                    source: std::io::ErrorKind::UnexpectedEof.into(),
                });
            }
        }
        let start = (offset - self.chunk_offset) as usize;
        Ok(&self.chunk[start..start + length])
    }

    /// Reads `length` bytes at `offset` into the buffer, or fewer if the file ends before.
    fn read_chunk(&mut self, offset: u64, length: usize) -> Result<&[u8]> {
        self.chunk.resize(length, 0);
        let read = self.file.read_at(offset, &mut self.chunk)?;
        self.chunk.truncate(read);
        self.chunk_offset = offset;
        Ok(&self.chunk)
    }
}

/// Whether all bytes are 0. Comparing slices is many times faster than testing each byte.
fn is_zero(bytes: &[u8]) -> bool {
    const ZEROS: &[u8] = &[0; 4096];
    bytes.chunks(ZEROS.len()).all(|chunk| ZEROS.starts_with(chunk))
}
