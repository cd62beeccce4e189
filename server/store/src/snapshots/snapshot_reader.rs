//! Reads and verifies snapshot files. [`snapshot_file`](super::snapshot_file) describes the format.
//!
//! Offsets in messages count uncompressed bytes.

use std::io::{self, Read};

use simd_adler32::Adler32;
use tree::DataTree;
use tree::snapshot::{FeedStatus, SnapshotError, TreeReader};
use zab::Zxid;

use crate::disk::Dir;
use crate::error::{Defect, Error};
use crate::files::{Files, OpenFile};
use crate::snapshots::compression::{self, Compression};
use crate::snapshots::snapshot_file::{DIGEST_BYTES, MAGIC, SEAL_END, SnapshotName, VERSION};

pub(crate) const HEADER_BYTES: usize = 16;
const SEAL_BYTES: usize = 13;
const LAST_ZXID_BYTES: usize = 8;
/// The maximum size of the data after the tree.
pub(crate) const SEALS_BYTES_MAX: usize = SEAL_BYTES * 3 + DIGEST_BYTES + LAST_ZXID_BYTES;

/// The read size in bytes. A chunk stays in the CPU's cache from the read until its checksum.
const CHUNK_BYTES: usize = 128 * 1024;

/// The reason why a snapshot cannot be read.
#[derive(Debug)]
pub(crate) enum ReadError {
    /// The file is damaged. The text describes the damage and its location.
    Damaged(String),
    /// The disk failed.
    Disk(Error),
}

impl From<Defect> for ReadError {
    fn from(Defect(what): Defect) -> Self {
        Self::Damaged(what)
    }
}

impl From<SnapshotError> for ReadError {
    fn from(SnapshotError { offset, what }: SnapshotError) -> Self {
        Self::Damaged(format!("at offset {}: {what}", offset + HEADER_BYTES as u64))
    }
}

impl From<Error> for ReadError {
    fn from(error: Error) -> Self {
        Self::Disk(error)
    }
}

/// The digest that a snapshot records. Apache ZooKeeper writes a snapshot while its tree changes,
/// so the tree has this digest only after the log is replayed up to `zxid`.
#[derive(Clone, Copy, Debug)]
pub(crate) struct SnapshotDigest {
    pub(crate) zxid: Zxid,
    pub(crate) value: i64,
}

/// A snapshot file and its compression.
pub(crate) struct SnapshotReader {
    pub(crate) file: OpenFile,
    pub(crate) compression: Compression,
}

impl SnapshotReader {
    pub(crate) fn open(files: &Files, snapshot: &SnapshotName) -> Result<Self, Error> {
        Ok(Self { file: files.open(Dir::Data, &snapshot.name)?, compression: snapshot.compression })
    }

    /// Whether the snapshot ends like a seal. This verifies no checksum. It is cheap, except for a
    /// compressed file that Apache ZooKeeper wrote.
    pub(crate) fn looks_complete(&self) -> Result<bool, ReadError> {
        let mut end = [0; 16];
        let offset = self.file.size()?.saturating_sub(end.len() as u64);
        let read = self.file.read_at(offset, &mut end)?;
        let has_own_end = match self.compression {
            Compression::Gzip => compression::is_own_gzip_end(&end[..read]),
            Compression::None | Compression::Snappy => end[..read].ends_with(&SEAL_END),
        };
        if has_own_end || self.compression == Compression::None {
            return Ok(has_own_end);
        }
        Ok(self.scan(|_| Ok(()))?.ends_with(&SEAL_END))
    }

    /// Verifies the last seal, which covers the whole file, and passes the uncompressed contents to
    /// `sink` on the way.
    pub(crate) fn verify(
        &self,
        mut sink: impl FnMut(&[u8]) -> Result<(), Error>,
    ) -> Result<(), ReadError> {
        let mut adler = Adler32::new();
        let seal = self.scan(|bytes| {
            adler.write(bytes);
            sink(bytes)
        })?;
        check_seal(&seal, &mut adler, "last")?;
        Ok(sink(&seal)?)
    }

    /// Returns the digest of the tree, or `None` if the snapshot does not end with a digest of this
    /// server's version and a zxid. This verifies no checksum.
    pub(crate) fn digest(&self) -> Result<Option<i64>, ReadError> {
        const END_BYTES: usize = DIGEST_BYTES + SEAL_BYTES + LAST_ZXID_BYTES;
        let mut end = Vec::new();
        self.scan(|bytes| {
            end.extend(&bytes[bytes.len().saturating_sub(END_BYTES)..]);
            end.drain(..end.len().saturating_sub(END_BYTES));
            Ok(())
        })?;
        let last_zxid = end.get(END_BYTES - LAST_ZXID_BYTES..END_BYTES);
        let is_of_last_zxid = last_zxid.is_some_and(|zxid| end.starts_with(zxid));
        Ok(parse_digest(&end).filter(|_| is_of_last_zxid).map(|digest| digest.value))
    }

    /// Checks that the file starts like a snapshot.
    pub(crate) fn check_header(&self) -> Result<(), ReadError> {
        self.contents().header().map(drop)
    }

    /// Passes the serialized tree to `feed` in chunks, and then verifies the seals.
    pub(crate) fn parse(
        &self,
        feed: impl FnMut(&[u8]) -> Result<FeedStatus, SnapshotError>,
    ) -> Result<Recorded, ReadError> {
        self.contents().parse(self.chunk_buffer()?, feed)
    }

    /// Passes the uncompressed contents to `sink`, except for the last `SEAL_BYTES`, which it
    /// returns.
    fn scan(&self, mut sink: impl FnMut(&[u8]) -> Result<(), Error>) -> Result<Vec<u8>, ReadError> {
        let (mut contents, mut chunk) = (self.contents(), self.chunk_buffer()?);
        let mut kept = 0;
        loop {
            let end = kept + contents.fill(&mut chunk[kept..])?;
            if end == kept {
                return Ok(chunk[..kept].to_vec());
            }
            kept = end.min(SEAL_BYTES);
            sink(&chunk[..end - kept])?;
            chunk.copy_within(end - kept..end, 0);
        }
    }

    /// Returns a read buffer that is larger than a seal.
    fn chunk_buffer(&self) -> Result<Vec<u8>, Error> {
        Ok(vec![0; self.file.size()?.clamp(4096, CHUNK_BYTES as u64) as usize])
    }

    fn contents(&self) -> Contents<'_> {
        Contents::new(self.compression.decoder(FileStream { file: &self.file, offset: 0 }))
    }
}

/// Returns the tree that `reader` was fed, as of `zxid`.
pub(crate) fn finish_tree(reader: TreeReader, zxid: Option<Zxid>) -> Result<DataTree, Defect> {
    let zxid = zxid.ok_or_else(|| {
        let what = "the snapshot does not record its last zxid, expected one from Apache ZooKeeper \
                    3.9 with serializeLastProcessedZxid.enabled";
        Defect(what.to_owned())
    })?;
    reader.finish(zxid.0).map_err(|it| Defect(format!("at offset {}: {}", it.offset, it.what)))
}

/// The bytes of a file, in order. Its errors wrap an [`Error`].
struct FileStream<'a> {
    file: &'a OpenFile,
    offset: u64,
}

impl Read for FileStream<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let read = self.file.read_at(self.offset, buffer).map_err(io::Error::other)?;
        self.offset += read as u64;
        Ok(read)
    }
}

/// The uncompressed bytes of a snapshot, in order.
pub(crate) struct Contents<'a> {
    decoder: Box<dyn Read + 'a>,
    offset: u64,
}

impl<'a> Contents<'a> {
    pub(crate) fn new(decoder: Box<dyn Read + 'a>) -> Self {
        Self { decoder, offset: 0 }
    }

    /// Does the work of [`SnapshotReader::parse`], with `chunk` as the read buffer.
    pub(crate) fn parse(
        mut self,
        mut chunk: Vec<u8>,
        mut feed: impl FnMut(&[u8]) -> Result<FeedStatus, SnapshotError>,
    ) -> Result<Recorded, ReadError> {
        let mut adler = Adler32::new();
        adler.write(&self.header()?);
        let mut seals = loop {
            let read = self.fill(&mut chunk)?;
            if read == 0 {
                let what = format!("the file ends at offset {}, inside the tree", self.offset);
                return Err(ReadError::Damaged(what));
            }
            match feed(&chunk[..read])? {
                FeedStatus::NeedMore => adler.write(&chunk[..read]),
                FeedStatus::Done { consumed } => {
                    adler.write(&chunk[..consumed]);
                    break chunk[consumed..read].to_vec();
                }
            }
        };
        let tree_end = self.offset - seals.len() as u64;
        let mut rest = [0; SEALS_BYTES_MAX + 1];
        let read = self.fill(&mut rest)?;
        seals.extend(&rest[..read]);
        check_seals(&seals, &mut adler)
            .map_err(|it| ReadError::Damaged(format!("after the tree, at offset {tree_end}: {it}")))
    }

    /// Reads and checks the file header.
    fn header(&mut self) -> Result<[u8; HEADER_BYTES], ReadError> {
        let mut header = [0; HEADER_BYTES];
        let read = self.fill(&mut header)?;
        check_header(&header[..read])?;
        Ok(header)
    }

    /// Reads until `buffer` is full or the contents end. Returns the number of bytes read.
    fn fill(&mut self, buffer: &mut [u8]) -> Result<usize, ReadError> {
        let mut filled = 0;
        while filled < buffer.len() {
            let read = match self.decoder.read(&mut buffer[filled..]).map_err(io::Error::downcast) {
                Ok(0) => break,
                Ok(read) => read,
                Err(Ok(error)) => return Err(ReadError::Disk(error)),
                Err(Err(error)) => {
                    let offset = self.offset;
                    let what = format!("the compressed data fails after {offset} bytes: {error}");
                    return Err(ReadError::Damaged(what));
                }
            };
            filled += read;
            self.offset += read as u64;
        }
        Ok(filled)
    }
}

/// What a snapshot records after its tree.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Recorded {
    /// The last zxid.
    pub(crate) zxid: Option<Zxid>,
    pub(crate) digest: Option<SnapshotDigest>,
}

/// Checks the first [`HEADER_BYTES`] of a file, or all bytes of a shorter one.
pub(crate) fn check_header(header: &[u8]) -> Result<(), Defect> {
    if header.len() < HEADER_BYTES || header[..4] != *MAGIC || header[4..8] != VERSION.to_be_bytes()
    {
        let start = &header[..header.len().min(8)];
        let what = format!("the file starts with {start:02x?}, expected \"ZKSN\" and version 2");
        return Err(Defect(what));
    }
    Ok(())
}

/// Verifies the one to three seals that follow the tree.
pub(crate) fn check_seals(bytes: &[u8], adler: &mut Adler32) -> Result<Recorded, Defect> {
    let (mut rest, mut digest) = (check_seal(bytes, adler, "first")?, [0; DIGEST_BYTES]);
    // Apache ZooKeeper omits the digest with `digest.enabled=false`.
    if !rest.is_empty() && rest.len() != LAST_ZXID_BYTES + SEAL_BYTES {
        (digest, rest) = check_section::<DIGEST_BYTES>(rest, adler, "second")?;
    }
    let digest = parse_digest(&digest);
    if rest.is_empty() {
        return Ok(Recorded { zxid: None, digest });
    }
    match check_section::<LAST_ZXID_BYTES>(rest, adler, "third")? {
        (zxid, []) => Ok(Recorded {
            zxid: Some(Zxid(i64::from_be_bytes(zxid))).filter(|it| *it >= Zxid::ZERO),
            digest,
        }),
        _ => Err(Defect("data follows the third checksum, expected the end of the file".into())),
    }
}

/// Returns the digest in `section`, if it has this server's version.
fn parse_digest(section: &[u8]) -> Option<SnapshotDigest> {
    let (zxid, rest) = section.split_first_chunk()?;
    let value = rest.strip_prefix(&tree::DIGEST_VERSION.to_be_bytes())?.first_chunk()?;
    Some(SnapshotDigest {
        zxid: Zxid(i64::from_be_bytes(*zxid)),
        value: i64::from_be_bytes(*value),
    })
}

/// Verifies `N` bytes and the seal after them. Returns those bytes, and the bytes after the seal.
fn check_section<'a, const N: usize>(
    bytes: &'a [u8],
    adler: &mut Adler32,
    which: &str,
) -> Result<([u8; N], &'a [u8]), Defect> {
    let Some((section, seal)) = bytes.split_first_chunk::<N>() else {
        return Err(Defect(format!("the file ends before its {which} checksum")));
    };
    adler.write(section);
    Ok((*section, check_seal(seal, adler, which)?))
}

fn check_seal<'a>(bytes: &'a [u8], adler: &mut Adler32, which: &str) -> Result<&'a [u8], Defect> {
    let Some((seal, rest)) = bytes.split_at_checked(SEAL_BYTES) else {
        return Err(Defect(format!("the file ends inside its {which} checksum")));
    };
    let computed = i64::from(adler.finish());
    let (stored, end) = seal.split_at(8);
    if stored != computed.to_be_bytes() {
        return Err(Defect(format!(
            "the {which} checksum is {stored:02x?}, but the contents have checksum {computed:#x}"
        )));
    }
    if end != SEAL_END {
        let what = format!("the {which} checksum is followed by {end:02x?}, expected \"/\"");
        return Err(Defect(what));
    }
    adler.write(seal);
    Ok(rest)
}
