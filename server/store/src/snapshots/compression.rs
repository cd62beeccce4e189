//! The compressed forms of a snapshot file, as Apache ZooKeeper reads and writes them.
//!
//! A gzip snapshot is an ordinary gzip file. A Snappy snapshot uses the framing of the snappy-java
//! library, which differs from Snappy's own frame format:
//!
//! ```text
//! 0x82 "SNAPPY" 0x00   i32 version   i32 oldest compatible version
//! i32 length   one raw Snappy block of that length                      repeated
//! ```

use std::io::{self, Read, Write as _};

use flate2::read::MultiGzDecoder;
use flate2::write::GzEncoder;

const GZIP_MAGIC: [u8; 2] = [0x1f, 0x8b];
const SNAPPY_MAGIC: &[u8; 8] = b"\x82SNAPPY\0";
const SNAPPY_VERSION: i32 = 1;

/// The uncompressed size of a written Snappy block. It is the default of snappy-java.
const SNAPPY_BLOCK_BYTES: usize = 32 * 1024;

/// The largest Snappy block that is read. It keeps a damaged length from exhausting memory.
const SNAPPY_BLOCK_BYTES_MAX: usize = 4 * 1024 * 1024;

/// The end of the deflate stream that [`Encoder`] writes: a flush marker and an empty last block.
const DEFLATE_END: [u8; 6] = [0, 0, 0xff, 0xff, 3, 0];

/// The size of the checksum and the length at the end of a gzip file.
const GZIP_TRAILER_BYTES: usize = 8;

/// The compression of a snapshot file, which `snapshot.compression.method` selects.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Compression {
    /// No compression.
    #[default]
    None,
    /// Gzip, in a file named `snapshot.<zxid>.gz`.
    Gzip,
    /// Snappy, in a file named `snapshot.<zxid>.snappy`.
    Snappy,
}

impl Compression {
    /// Returns the value of `snapshot.compression.method`, which is also the file name extension.
    /// It is empty for no compression.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::None => "",
            Self::Gzip => "gz",
            Self::Snappy => "snappy",
        }
    }

    /// Returns the compression with this name. Case is ignored, as in Apache ZooKeeper.
    #[must_use]
    pub fn from_name(name: &str) -> Option<Self> {
        let all = [Self::None, Self::Gzip, Self::Snappy];
        all.into_iter().find(|it| it.name().eq_ignore_ascii_case(name))
    }

    /// Recognizes the compression of a file by its first eight bytes.
    #[must_use]
    pub fn of_file_start(start: &[u8]) -> Self {
        if start.starts_with(&GZIP_MAGIC) {
            Self::Gzip
        } else if start.starts_with(SNAPPY_MAGIC) {
            Self::Snappy
        } else {
            Self::None
        }
    }

    /// Returns a reader of the uncompressed contents of `file`.
    pub fn decoder<'a>(self, file: impl Read + 'a) -> Box<dyn Read + 'a> {
        match self {
            Self::None => Box::new(file),
            Self::Gzip => Box::new(MultiGzDecoder::new(file)),
            Self::Snappy => Box::new(SnappyDecoder {
                file,
                is_header_read: false,
                compressed: Vec::new(),
                block: io::Cursor::default(),
            }),
        }
    }
}

/// Whether `end`, the end of a gzip file, is the one that [`Encoder::finish`] writes.
pub(crate) fn is_own_gzip_end(end: &[u8]) -> bool {
    end[..end.len().saturating_sub(GZIP_TRAILER_BYTES)].ends_with(&DEFLATE_END)
}

/// Compresses a stream in memory, one piece at a time.
pub(crate) enum Encoder {
    None,
    Gzip(Box<GzEncoder<Vec<u8>>>),
    Snappy { encoder: Box<snap::raw::Encoder>, is_header_written: bool },
}

impl Encoder {
    pub(crate) fn new(compression: Compression) -> Self {
        match compression {
            Compression::None => Self::None,
            // The frozen tree uses more memory the longer a snapshot takes, so prefer speed.
            Compression::Gzip => {
                Self::Gzip(Box::new(GzEncoder::new(Vec::new(), flate2::Compression::new(3))))
            }
            Compression::Snappy => Self::Snappy {
                encoder: Box::new(snap::raw::Encoder::new()),
                is_header_written: false,
            },
        }
    }

    /// Returns the next bytes of the file, which are `bytes` itself or are stored in `buffer`.
    ///
    /// Snappy ends a block with each call, and stores a block of up to 16 bytes unchanged.
    pub(crate) fn encode<'a>(&mut self, bytes: &'a [u8], buffer: &'a mut Vec<u8>) -> &'a [u8] {
        buffer.clear();
        match self {
            Self::None => return bytes,
            Self::Gzip(encoder) => {
                encoder.write_all(bytes).expect("writing to memory cannot fail");
                std::mem::swap(encoder.get_mut(), buffer);
            }
            Self::Snappy { encoder, is_header_written } => {
                if !std::mem::replace(is_header_written, true) {
                    buffer.extend(SNAPPY_MAGIC);
                    buffer.extend([SNAPPY_VERSION.to_be_bytes(); 2].concat());
                }
                for block in bytes.chunks(SNAPPY_BLOCK_BYTES) {
                    let block = encoder.compress_vec(block).expect("a block is far below 4 GiB");
                    buffer.extend((block.len() as u32).to_be_bytes());
                    buffer.extend(block);
                }
            }
        }
        buffer
    }

    /// Returns the last bytes of the file.
    pub(crate) fn finish(&mut self) -> Vec<u8> {
        let Self::Gzip(encoder) = self else { return Vec::new() };
        // The flush gives the file a fixed end, so a purge can tell that it is complete without
        // decompressing it.
        encoder.flush().and_then(|()| encoder.try_finish()).expect("writing to memory cannot fail");
        std::mem::take(encoder.get_mut())
    }
}

struct SnappyDecoder<R> {
    file: R,
    is_header_read: bool,
    compressed: Vec<u8>,
    block: io::Cursor<Vec<u8>>,
}

impl<R: Read> SnappyDecoder<R> {
    /// Reads up to `length` bytes into `compressed`. It is shorter only at the end of the file.
    fn read_up_to(&mut self, length: usize) -> io::Result<()> {
        self.compressed.clear();
        self.compressed.reserve(length);
        self.file.by_ref().take(length as u64).read_to_end(&mut self.compressed).map(drop)
    }

    /// Decompresses the next block. Returns false at the end of the file.
    fn next_block(&mut self) -> io::Result<bool> {
        if !std::mem::replace(&mut self.is_header_read, true) {
            self.read_up_to(SNAPPY_MAGIC.len() + 8)?;
            if !self.compressed.starts_with(SNAPPY_MAGIC) {
                let start = &self.compressed[..self.compressed.len().min(SNAPPY_MAGIC.len())];
                return Err(invalid(format!(
                    "the file starts with {start:02x?}, expected the header of snappy-java"
                )));
            }
        }
        self.read_up_to(4)?;
        let length = match <[u8; 4]>::try_from(&self.compressed[..]) {
            Ok(length) => check_block_bytes(u32::from_be_bytes(length) as usize)?,
            Err(_) if self.compressed.is_empty() => return Ok(false),
            Err(_) => return Err(invalid("the file ends inside the length of a block")),
        };
        self.read_up_to(length)?;
        if self.compressed.len() < length {
            return Err(invalid(format!("the file ends inside a block of {length} bytes")));
        }
        let length = snap::raw::decompress_len(&self.compressed).map_err(invalid)?;
        self.block.set_position(0);
        let block = self.block.get_mut();
        block.resize(check_block_bytes(length)?, 0);
        snap::raw::Decoder::new().decompress(&self.compressed, block).map_err(invalid)?;
        Ok(true)
    }
}

impl<R: Read> Read for SnappyDecoder<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        loop {
            let read = self.block.read(buffer)?;
            if read > 0 || buffer.is_empty() || !self.next_block()? {
                return Ok(read);
            }
        }
    }
}

fn check_block_bytes(length: usize) -> io::Result<usize> {
    if length > SNAPPY_BLOCK_BYTES_MAX {
        return Err(invalid(format!(
            "a block has {length} bytes, expected at most {SNAPPY_BLOCK_BYTES_MAX}"
        )));
    }
    Ok(length)
}

fn invalid(what: impl ToString) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, what.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn encode(compression: Compression, pieces: &[&[u8]]) -> Vec<u8> {
        let (mut encoder, mut file) = (Encoder::new(compression), Vec::new());
        for piece in pieces {
            file.extend(encoder.encode(piece, &mut Vec::new()));
        }
        file.extend(encoder.finish());
        file
    }

    #[test]
    fn streams_of_several_blocks_are_decoded_unchanged() {
        let large: Vec<u8> = (0..100_000_u32).map(|it| (it / 7) as u8).collect();
        let pieces: [&[u8]; 4] = [b"start", b"", &large, b"end"];
        for compression in [Compression::None, Compression::Gzip, Compression::Snappy] {
            let (file, mut decoded) = (encode(compression, &pieces), Vec::new());
            assert_eq!(Compression::of_file_start(&file), compression);
            compression.decoder(&file[..]).read_to_end(&mut decoded).unwrap();
            assert_eq!(decoded, pieces.concat());
        }
    }

    /// Without these ends, every purge would decompress the snapshots that it keeps.
    #[test]
    fn written_files_have_a_recognizable_end() {
        let pieces: [&[u8]; 2] = [&[7; 1000], &[0; 13]];
        assert!(encode(Compression::Snappy, &pieces).ends_with(&[0; 13]));
        let file = encode(Compression::Gzip, &pieces);
        assert!(is_own_gzip_end(&file), "{file:02x?}");
        assert!((0..file.len()).all(|length| !is_own_gzip_end(&file[..length])));
    }

    #[test]
    fn oversized_snappy_block_is_refused_before_it_is_allocated() {
        let header = encode(Compression::Snappy, &[b""]);
        for block in [&[0x7f, 0xff, 0xff, 0xff][..], &[0, 0, 0, 5, 0xff, 0xff, 0xff, 0xff, 7]] {
            let file = [&header, block].concat();
            let error = Compression::Snappy.decoder(&file[..]).read(&mut [0]).unwrap_err();
            assert_eq!(error.to_string(), "a block has 2147483647 bytes, expected at most 4194304");
        }
    }
}
