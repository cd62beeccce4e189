//! The tree that follows SNAP on a link.
//!
//! Apache ZooKeeper gets the bytes of a [`TreeWriter`]. A learner that has offered it gets them in
//! compressed blocks:
//!
//! ```text
//! { i32 length, one raw Snappy block of that length }*      until the tree is complete
//! ```

use bytes::BytesMut;
use jute::frame;
use tree::snapshot::{Progress, TreeWriter};
use tree::{FrozenTree, MemoryPressure};
use zab::Zxid;

/// The most bytes in a block before its compression. Snappy finds no repetition beyond that.
const BLOCK_BYTES: usize = 64 << 10;

/// Encodes a frozen tree for a learner.
#[derive(Debug)]
pub struct TreeStream {
    zxid: Zxid,
    writer: TreeWriter,
    compressor: Option<snap::raw::Encoder>,
}

impl TreeStream {
    pub(crate) fn new(tree: FrozenTree, is_compressed: bool) -> Self {
        Self {
            zxid: Zxid(tree.last_zxid()),
            writer: TreeWriter::new(tree),
            compressor: is_compressed.then(snap::raw::Encoder::new),
        }
    }

    /// Returns the zxid of the tree. The learner needs the log after it.
    #[must_use]
    pub const fn zxid(&self) -> Zxid {
        self.zxid
    }

    /// Returns [`FrozenTree::memory_pressure`] of the tree.
    #[must_use]
    pub fn memory_pressure(&self) -> MemoryPressure {
        self.writer.memory_pressure()
    }

    /// Appends the encoding of about `length` more bytes of the tree to `out`, which is empty.
    pub fn next_chunk(&mut self, length: usize, out: &mut BytesMut) -> Progress {
        let Some(compressor) = &mut self.compressor else {
            return self.writer.next_chunk(length, out);
        };
        let mut plain = BytesMut::new();
        let progress = self.writer.next_chunk(length, &mut plain);
        for block in plain.chunks(BLOCK_BYTES) {
            let block = compressor.compress_vec(block).expect("a block is far below 4 GiB");
            frame::write(out, |out| out.extend_from_slice(&block));
        }
        progress
    }
}

/// A compressed block that is invalid.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("a compressed block of the snapshot is invalid: {0}")]
pub struct BlockError(String);

/// Removes the first block from `buffer` and decompresses it. Returns `None` if it is incomplete.
pub(crate) fn take_block(buffer: &mut BytesMut) -> Result<Option<BytesMut>, BlockError> {
    let taken = frame::take(buffer, snap::raw::max_compress_len(BLOCK_BYTES));
    let Some(block) = taken.map_err(|error| BlockError(error.to_string()))? else {
        return Ok(None);
    };
    let invalid = |error: snap::Error| BlockError(error.to_string());
    let length = snap::raw::decompress_len(&block).map_err(invalid)?;
    let mut plain = BytesMut::zeroed(length.min(BLOCK_BYTES));
    snap::raw::Decoder::new().decompress(&block, &mut plain).map_err(invalid)?;
    Ok(Some(plain))
}
