//! A writer of the compressed forms that Apache ZooKeeper reads.

use std::io::{self, Write};

use crate::snapshots::compression::{Compression, Encoder};

/// The bytes that are compressed together. Snappy would make a block of every small write.
const PIECE_BYTES: usize = 64 * 1024;

/// Compresses what is written to it. The output is complete only after [`Compressor::finish`].
pub struct Compressor<W> {
    output: W,
    encoder: Encoder,
    pending: Vec<u8>,
    encoded: Vec<u8>,
}

impl<W: Write> Compressor<W> {
    /// Creates a compressor that writes to `output`.
    pub fn new(compression: Compression, output: W) -> Self {
        let encoder = Encoder::new(compression);
        Self { output, encoder, pending: Vec::new(), encoded: Vec::new() }
    }

    /// Returns the output, for example to take the bytes that it has collected.
    pub fn get_mut(&mut self) -> &mut W {
        &mut self.output
    }

    /// Writes the end of the compressed data, and returns the output.
    ///
    /// # Errors
    /// Those of the output.
    pub fn finish(mut self) -> io::Result<W> {
        self.encode_pending()?;
        self.output.write_all(&self.encoder.finish())?;
        self.output.flush()?;
        Ok(self.output)
    }

    fn encode_pending(&mut self) -> io::Result<()> {
        self.output.write_all(self.encoder.encode(&self.pending, &mut self.encoded))?;
        self.pending.clear();
        Ok(())
    }
}

impl<W: Write> Write for Compressor<W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if self.pending.len() == PIECE_BYTES {
            self.encode_pending()?;
        }
        let taken = bytes.len().min(PIECE_BYTES - self.pending.len());
        self.pending.extend_from_slice(&bytes[..taken]);
        Ok(taken)
    }

    /// Flushes the output. Gzip keeps its last block until [`Compressor::finish`].
    fn flush(&mut self) -> io::Result<()> {
        self.encode_pending()?;
        self.output.flush()
    }
}
