//! The bounded send queue of a link between a leader and a learner.
//!
//! A peer that falls too far behind is disconnected, because its queue would otherwise exhaust the
//! sender's memory. Snapshots do not count toward the limit: they are encoded chunk by chunk as
//! they are sent.

use std::collections::VecDeque;

use bytes::{Buf, BytesMut};
use jute::Encode;
use jute::quorum::{PacketType, QuorumPacket};
use replica::PeerMessage;
use store::EnsembleId;
use tree::FrozenTree;
use zab::Zxid;

use crate::tree_stream::TreeStream;
use crate::wire::{self, COMPRESSED_SNAPSHOT, RemoteRole, SNAPSHOT_END};

/// The capacity above which a sent buffer is freed instead of reused.
const SPARE_BYTES_MAX: usize = 1024 * 1024;

/// The size at which a buffer takes no more packets. Growing a buffer copies it, which would stall
/// the core for a second if a learner is far behind.
const BUFFER_BYTES: usize = SPARE_BYTES_MAX / 2;

/// The number of log bytes read at a time for a learner. Reading them takes about as long as one
/// sync.
const READ_BYTES: usize = 1024 * 1024;

/// Returns the size of the proposal window: `configured`, but at most half of `queue_bytes_max`.
/// The link to a follower that keeps up with the quorum then never overflows.
#[must_use]
pub fn proposed_bytes_max(configured: usize, queue_bytes_max: usize) -> usize {
    configured.min(queue_bytes_max / 2)
}

/// Returns the size of the in-memory history: `configured`, but at most `queue_bytes_max`.
///
/// A learner is sent one eighth of the history at a time, and its link queue must hold that plus
/// the proposal window. Otherwise a learner that is far behind could never catch up.
#[must_use]
pub fn history_bytes_max(configured: usize, queue_bytes_max: usize) -> usize {
    configured.min(queue_bytes_max)
}

/// Returns the number of log bytes to read for a learner at a time. They must fit into its link
/// queue together with the proposal window.
pub(crate) fn read_bytes_max(queue_bytes_max: usize) -> usize {
    READ_BYTES.min(queue_bytes_max / 8)
}

/// The packets, snapshots and flush requests that wait to be sent on one link, in order.
#[derive(Debug)]
pub struct LinkQueue {
    remote: RemoteRole,
    items: VecDeque<Item>,
    /// The number of unsent packet bytes, including those that `take_next` has already returned.
    bytes: usize,
    /// The size of the largest packet queued since the queue was last empty.
    largest_packet: usize,
    bytes_max: usize,
    /// The number of packets that `take_next` has returned.
    packets_taken: u64,
    spare: BytesMut,
}

#[derive(Debug)]
enum Item {
    /// Encoded packets, and their number.
    Packets(BytesMut, u64),
    Tree(Box<TreeStream>),
    Flush,
}

/// The next item to send.
#[derive(Debug)]
pub enum Outgoing {
    /// Encoded packets. Call [`LinkQueue::mark_sent`] as they are written.
    Packets(BytesMut),
    /// A snapshot, which the caller encodes as it sends it.
    Tree(Box<TreeStream>),
    /// Everything before this point has been sent. Report `Input::Flushed` to the core.
    Flushed,
}

impl LinkQueue {
    /// Creates an empty queue for a link to `remote`, limited to `bytes_max` bytes.
    #[must_use]
    pub fn new(remote: RemoteRole, bytes_max: usize) -> Self {
        let (items, spare) = (VecDeque::new(), BytesMut::new());
        Self { remote, items, bytes: 0, largest_packet: 0, bytes_max, packets_taken: 0, spare }
    }

    /// Whether `take_next` has returned all queued items.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.items.is_empty()
    }

    /// Returns the number of unsent bytes, excluding snapshots.
    #[must_use]
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// Returns the number of packets that `take_next` has not returned yet.
    #[must_use]
    pub fn packets(&self) -> u64 {
        let count = |item: &Item| if let Item::Packets(_, count) = item { *count } else { 0 };
        self.items.iter().map(count).sum()
    }

    /// Returns the number of packets that `take_next` has returned.
    #[must_use]
    pub fn packets_taken(&self) -> u64 {
        self.packets_taken
    }

    /// Whether the queue exceeds its limit. The link must then be closed, and further messages are
    /// dropped.
    ///
    /// The largest packet is not counted. An oversized packet would otherwise overflow every new
    /// link too.
    #[must_use]
    pub fn has_overflowed(&self) -> bool {
        self.bytes.saturating_sub(self.largest_packet) > self.bytes_max
    }

    /// Encodes `packets` packets of equal size into the last buffer, so that one write sends many.
    fn push(&mut self, packets: u64, encode: impl FnOnce(&mut BytesMut)) {
        if !matches!(self.items.back(), Some(Item::Packets(it, _)) if it.len() < BUFFER_BYTES) {
            let spare = std::mem::take(&mut self.spare);
            self.items.push_back(Item::Packets(spare, 0));
        }
        if let Some(Item::Packets(buffer, count)) = self.items.back_mut() {
            *count += packets;
            let before = buffer.len();
            encode(buffer);
            let length = buffer.len() - before;
            let each = if packets == 1 { length } else { length / packets as usize };
            self.largest_packet =
                if self.bytes == 0 { each } else { self.largest_packet.max(each) };
            self.bytes += length;
        }
    }

    /// Queues a message. Adds the `ensemble` id if this kind of packet carries one.
    pub fn push_message(&mut self, message: &PeerMessage, ensemble: Option<EnsembleId>) {
        if self.has_overflowed() {
            return;
        }
        let remote = self.remote;
        self.push(message.packet_count(), |out| {
            wire::encode(message, remote, out);
            if let Some(ensemble) = ensemble {
                wire::add_ensemble(message, remote, ensemble, out);
            }
        });
    }

    /// Queues SNAP, the tree and the end marker.
    pub fn push_snapshot(&mut self, to: Zxid, tree: FrozenTree, is_compressed: bool) {
        let data = is_compressed.then_some(COMPRESSED_SNAPSHOT);
        let packet = QuorumPacket { data, ..QuorumPacket::bare(PacketType::Snap, to.0) };
        self.push(1, |out| packet.encode(out));
        self.items.push_back(Item::Tree(Box::new(TreeStream::new(tree, is_compressed))));
        self.push(1, |out| SNAPSHOT_END.encode(out));
    }

    /// Queues a flush request, which `take_next` returns as [`Outgoing::Flushed`].
    pub fn push_flush(&mut self) {
        self.items.push_back(Item::Flush);
    }

    /// Removes and returns the next item. The caller must send all of it before it calls this
    /// again.
    pub fn take_next(&mut self) -> Option<Outgoing> {
        Some(match self.items.pop_front()? {
            Item::Packets(packets, count) => {
                self.packets_taken += count;
                Outgoing::Packets(packets)
            }
            Item::Flush => Outgoing::Flushed,
            Item::Tree(tree) => Outgoing::Tree(tree),
        })
    }

    /// Records that `bytes` packet bytes have been sent.
    pub fn mark_sent(&mut self, bytes: usize) {
        self.bytes -= bytes;
    }

    /// Takes back a completely sent buffer for reuse.
    pub fn recycle(&mut self, mut buffer: BytesMut) {
        debug_assert!(!buffer.has_remaining(), "the buffer still has unsent bytes");
        if buffer.try_reclaim(1) && buffer.capacity() <= SPARE_BYTES_MAX {
            self.spare = buffer;
        }
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use zab::Message;

    use super::*;

    /// An oversized packet would overflow every new link too, so the leader could never send it.
    #[test]
    fn single_packet_of_any_size_does_not_overflow_the_queue() {
        let mut queue = LinkQueue::new(RemoteRole::Learner, 1024);
        let mut propose = |counter, bytes| {
            let (zxid, payload) = (Zxid(counter), Bytes::from(vec![0; bytes]));
            queue.push_message(&PeerMessage::Zab(Message::Propose { zxid, payload }), None);
            queue.has_overflowed()
        };
        assert!(!propose(1, 100));
        assert!(!propose(2, 5000));
        assert!(!propose(3, 100));
        assert!(propose(4, 5000));
    }

    #[test]
    fn run_counts_as_its_single_packets() {
        let mut run = Message::Commit { zxid: Zxid(1) };
        assert!((2..=60).all(|zxid| run.extend_run(zab::RunKind::Commit, Zxid(zxid))));
        let queue = |messages: Vec<Message>| {
            let mut queue = LinkQueue::new(RemoteRole::Learner, 1170);
            messages.into_iter().for_each(|it| queue.push_message(&PeerMessage::Zab(it), None));
            let counts = (queue.packets(), queue.bytes(), queue.has_overflowed());
            (counts, format!("{:?}", queue.take_next()))
        };
        let single = queue(run.clone().into_packets().collect());
        assert_eq!(single.0, (60, 1200, true));
        assert_eq!(queue(vec![run]), single);
    }

    #[test]
    fn large_backlog_is_split_into_several_buffers() {
        let mut queue = LinkQueue::new(RemoteRole::Learner, usize::MAX);
        for zxid in (1..=6).map(Zxid) {
            let payload = Bytes::from(vec![0; BUFFER_BYTES / 2]);
            queue.push_message(&PeerMessage::Zab(Message::Propose { zxid, payload }), None);
        }
        assert_eq!((queue.packets(), queue.packets_taken()), (6, 0));
        assert_eq!(std::iter::from_fn(|| queue.take_next()).count(), 3);
        assert_eq!((queue.packets(), queue.packets_taken()), (0, 6));
    }

    #[test]
    fn catch_up_batch_does_not_overflow_the_queue() {
        for bytes_max in [1024, 1 << 16, 1 << 20] {
            let mut queue = LinkQueue::new(RemoteRole::Learner, bytes_max);
            let mut send = |bytes: usize| {
                for counter in 1..=(bytes / 60) as i64 {
                    let payload = Bytes::from_static(&[0; 60]);
                    for message in [
                        Message::Propose { zxid: Zxid(counter), payload },
                        Message::Commit { zxid: Zxid(counter) },
                    ] {
                        queue.push_message(&PeerMessage::Zab(message), None);
                    }
                }
            };
            send(history_bytes_max(usize::MAX, bytes_max) / 8);
            send(read_bytes_max(bytes_max));
            assert!(
                !queue.has_overflowed(),
                "{} bytes are queued, and the limit is {bytes_max}",
                queue.bytes()
            );
        }
    }
}
