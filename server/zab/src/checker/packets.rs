//! Numbers the distinct packets and queues of packets, so that a queue in a state is one number.

use super::fingerprint::Map;
use super::history::History;
use crate::{Message, Notification};

pub(super) type PacketId = u32;
pub(super) type QueueId = u32;

/// The queue without packets.
pub(super) const EMPTY: QueueId = 0;

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) enum Packet {
    /// A message. The history is the leader's state machine for SNAP, and otherwise empty.
    Message(Message, History),
    Vote(Notification),
    /// The end of a link.
    Down,
}

/// A queue that is not empty.
#[derive(Clone, Copy)]
struct Queue {
    first: PacketId,
    rest: QueueId,
}

#[derive(Default)]
pub(super) struct Packets {
    packets: Vec<Packet>,
    ids: Map<Packet, PacketId>,
    /// The queues, starting with queue 1.
    queues: Vec<Queue>,
    /// The result of each [`Self::push`] so far, by its arguments.
    pushed: Map<(QueueId, PacketId), QueueId>,
}

impl Packets {
    pub(super) fn id(&mut self, packet: Packet) -> PacketId {
        *self.ids.entry(packet).or_insert_with_key(|packet| {
            self.packets.push(packet.clone());
            self.packets.len() as PacketId - 1
        })
    }

    pub(super) fn get(&self, id: PacketId) -> &Packet {
        &self.packets[id as usize]
    }

    /// Removes the first packet of a queue that is not empty.
    pub(super) fn pop(&self, queue: &mut QueueId) -> PacketId {
        let Queue { first, rest } = self.queues[*queue as usize - 1];
        *queue = rest;
        first
    }

    /// Returns the queue that has `packet` after the packets of `queue`.
    pub(super) fn push(&mut self, queue: QueueId, packet: PacketId) -> QueueId {
        if let Some(known) = self.pushed.get(&(queue, packet)) {
            return *known;
        }
        let longer = if queue == EMPTY {
            Queue { first: packet, rest: EMPTY }
        } else {
            let mut rest = queue;
            let first = self.pop(&mut rest);
            Queue { first, rest: self.push(rest, packet) }
        };
        self.queues.push(longer);
        self.pushed.insert((queue, packet), self.queues.len() as QueueId);
        self.queues.len() as QueueId
    }
}
