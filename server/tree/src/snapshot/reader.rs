//! Deserializes a tree from chunks of any size.

use super::builder::Builder;
use super::entries::{EntryReader, FeedStatus, SnapshotError};
use crate::tree::DataTree;
use crate::znodes::digest::Checksums;
use crate::znodes::sequence::SEQUENCE_END;

/// One znode, or all sessions and ACLs, rarely take more than this. It is twice the default
/// `jute.maxbuffer`.
const USUAL_BYTES_MAX: usize = 2 << 20;

/// The index grows by at most this factor at once, because later znodes may be far larger than
/// those that the estimate is based on.
const RESERVE_FACTOR_MAX: u64 = 4;

/// Builds a [`DataTree`] from the chunks of a stream.
#[derive(Debug)]
pub struct TreeReader {
    builder: Builder,
    entries: EntryReader,
    fed_bytes: u64,
    expected_bytes: u64,
    /// The number of znodes for which the index has room.
    reserved: u64,
}

impl TreeReader {
    /// Creates a reader. See [`DataTree::new`] for `hash_seed`.
    #[must_use]
    pub fn new(hash_seed: u64) -> Self {
        Self {
            builder: Builder::new(hash_seed),
            entries: EntryReader::default(),
            fed_bytes: 0,
            expected_bytes: 0,
            reserved: 0,
        }
    }

    /// Announces the approximate size of the stream, so that the index can grow in a few steps.
    pub const fn expect_bytes(&mut self, bytes: u64) {
        self.expected_bytes = bytes;
    }

    /// Consumes the next chunk. Call [`finish`](Self::finish) after [`FeedStatus::Done`].
    ///
    /// # Errors
    /// If the stream is invalid. The reader is unusable after an error.
    pub fn feed(&mut self, chunk: &[u8]) -> Result<FeedStatus, SnapshotError> {
        self.feed_hashed(chunk, &[])
    }

    /// Like [`feed`](Self::feed), with the checksums of the znodes that end in this chunk. Another
    /// thread can compute them, with an [`EntryReader`] that gets the same chunks.
    ///
    /// # Errors
    /// If the stream is invalid. The reader is unusable after an error.
    pub fn feed_hashed(
        &mut self,
        chunk: &[u8],
        checksums: &[Checksums],
    ) -> Result<FeedStatus, SnapshotError> {
        self.reserve();
        self.fed_bytes += chunk.len() as u64;
        let mut checksums = checksums.iter().copied();
        self.entries.feed(chunk, |entry| self.builder.add(entry, &mut checksums))
    }

    /// Whether the stream so far is rare but valid in a way that damage can also cause: with a long
    /// entry, many sessions or an unknown ACL. Reading on could then take far more memory than the
    /// intact stream.
    #[must_use]
    pub fn is_unusual(&self) -> bool {
        let tree = &self.builder.tree;
        self.entries.partial_bytes() > USUAL_BYTES_MAX
            || tree.node_count() == 0 && self.fed_bytes > USUAL_BYTES_MAX as u64
            || tree.unknown_acls.is_some()
    }

    /// Enlarges a full index for the znodes that the rest of the stream probably has.
    fn reserve(&mut self) {
        let nodes = &mut self.builder.tree.nodes;
        let len = nodes.len() as u64;
        let bytes = self.expected_bytes.min(self.fed_bytes * RESERVE_FACTOR_MAX);
        // A small step would cost more than it saves.
        if len > self.reserved && bytes > self.fed_bytes / 2 * 3 {
            self.reserved = bytes / (self.fed_bytes / len).max(1);
            nodes.reserve(self.reserved as usize);
        }
    }

    /// Returns the tree, with `last_zxid` as its last transaction.
    ///
    /// # Errors
    /// If the stream is incomplete.
    pub fn finish(self, last_zxid: i64) -> Result<DataTree, SnapshotError> {
        self.entries.finish()?;
        let mut tree = self.builder.tree;
        tree.acls.drop_unused();
        tree.ensure_config_node();
        tree.recount_quotas();
        tree.last_zxid = last_zxid;
        // A snapshot does not show whether the leader has wrapped an ended counter.
        let has_ended = tree.highest_sequence_counter().1 == SEQUENCE_END;
        tree.wrapped_zxid = has_ended.then_some(last_zxid);
        Ok(tree)
    }
}
