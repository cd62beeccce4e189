//! Log files without watermarks or preallocated space.

use std::io::{self, Read, Write};

use bytes::Bytes;
use zab::Zxid;

use crate::log::segment::{self, HEADER_BYTES, RECORD_HEAD_BYTES, RecordHead};

/// Writes a log file as Apache ZooKeeper does. The file is complete after each record.
#[derive(Debug)]
pub struct LogWriter<W> {
    output: W,
    record: Vec<u8>,
}

impl<W: Write> LogWriter<W> {
    /// Writes the file header.
    ///
    /// # Errors
    /// Those of the output.
    pub fn new(mut output: W) -> io::Result<Self> {
        output.write_all(&segment::frame(0, false).0)?;
        Ok(Self { output, record: Vec::new() })
    }

    /// Writes the record of one transaction.
    ///
    /// # Errors
    /// Those of the output.
    ///
    /// # Panics
    /// If `payload` is shorter than a transaction header.
    pub fn append(&mut self, payload: &[u8]) -> io::Result<()> {
        self.record.clear();
        segment::push_record(&mut self.record, payload);
        self.output.write_all(&self.record)
    }

    /// Returns the output, for example to take the bytes that it has collected.
    pub fn get_mut(&mut self) -> &mut W {
        &mut self.output
    }

    /// Returns the output.
    pub fn into_inner(self) -> W {
        self.output
    }
}

/// Iterates over the zxids and payloads of an uncompressed log file, and verifies each checksum.
/// It ends after an error. It cannot detect a file that was cut between two records.
#[derive(Debug)]
pub struct LogReader<R> {
    input: R,
    offset: u64,
    has_ended: bool,
}

impl<R: Read> LogReader<R> {
    /// Reads the file header. `input` should be buffered.
    ///
    /// # Errors
    /// Those of the input, and `InvalidData` if this is not a log file.
    pub fn new(input: R) -> io::Result<Self> {
        let mut reader = Self { input, offset: 0, has_ended: false };
        let header = reader.read_up_to(HEADER_BYTES as usize)?;
        let header = header.first_chunk().ok_or_else(|| reader.ends_inside("its header"))?;
        segment::parse_header(header).map_err(|defect| reader.damaged(&defect.0))?;
        reader.offset = HEADER_BYTES;
        Ok(reader)
    }

    fn read_record(&mut self) -> io::Result<Option<(Zxid, Bytes)>> {
        let head = self.read_up_to(RECORD_HEAD_BYTES as usize)?;
        if head.is_empty() {
            return Ok(None);
        }
        let head = head.first_chunk().ok_or_else(|| self.ends_inside("a record header"))?;
        let length = match segment::parse_head(head) {
            RecordHead::Length(length) => length,
            RecordHead::Zero => return Ok(None),
            RecordHead::Invalid(length) => {
                return Err(self.damaged(&format!(
                    "the record length is {length}, which is too small for a transaction header"
                )));
            }
        };
        let mut payload = self.read_up_to(length + 1)?;
        let Some(trailer) = payload.pop().filter(|_| payload.len() == length) else {
            return Err(self.ends_inside(&format!("a record of {length} bytes")));
        };
        let zxid = segment::check_record(head, &payload, trailer);
        let zxid = zxid.map_err(|defect| self.damaged(&defect.0))?;
        self.offset += segment::record_bytes(length);
        Ok(Some((zxid, payload.into())))
    }

    fn read_up_to(&mut self, length: usize) -> io::Result<Vec<u8>> {
        // A damaged length must not allocate more than the file holds.
        let mut bytes = Vec::with_capacity(length.min(1024 * 1024));
        self.input.by_ref().take(length as u64).read_to_end(&mut bytes)?;
        Ok(bytes)
    }

    fn ends_inside(&self, part: &str) -> io::Error {
        self.damaged(&format!("the file ends inside {part}"))
    }

    fn damaged(&self, what: &str) -> io::Error {
        io::Error::new(io::ErrorKind::InvalidData, format!("at offset {}: {what}", self.offset))
    }
}

impl<R: Read> Iterator for LogReader<R> {
    type Item = io::Result<(Zxid, Bytes)>;

    fn next(&mut self) -> Option<Self::Item> {
        if self.has_ended {
            return None;
        }
        let record = self.read_record().transpose();
        self.has_ended = !matches!(record, Some(Ok(_)));
        record
    }
}
