//! The links between the servers, and the votes in flight.
//!
//! Server `s` dials the links `2s` and `2s + 1`, so that the leader can still have its old link
//! when the new one arrives. Link `l` has the end `2l` at its dialer, and `2l + 1` at its acceptor.

use super::bounds::SERVERS;
use super::member::Link;
use super::packets::{EMPTY, Packet, PacketId, Packets, QueueId};

pub(super) const LINKS: u8 = 2 * SERVERS;
pub(super) const ENDS: u8 = 2 * LINKS;

#[derive(Clone, Copy, Default, Hash)]
pub(super) struct Network {
    acceptors: [u8; LINKS as usize],
    /// One bit for each link that still carries new packets.
    up: u8,
    /// The packets in flight to each end. An end of a link that is not up stays open until it has
    /// received [`Packet::Down`].
    pub(super) inboxes: [QueueId; ENDS as usize],
    /// The newest vote in flight, at the index `SERVERS * receiver + sender`.
    pub(super) votes: [QueueId; (SERVERS * SERVERS) as usize],
}

impl Network {
    pub(super) fn is_up(&self, link: u8) -> bool {
        self.up & 1 << link != 0
    }

    fn is_open(&self, end: u8) -> bool {
        self.is_up(end / 2) || self.inboxes[end as usize] != EMPTY
    }

    pub(super) fn is_unused(&self, link: u8) -> bool {
        !self.is_open(2 * link) && !self.is_open(2 * link + 1)
    }

    /// Returns the server at an end, and its name for the link.
    pub(super) fn owner(&self, end: u8) -> (u8, Link) {
        let link = end / 2;
        match end % 2 {
            0 => (link / 2, Link::Dialed),
            _ => (self.acceptors[link as usize], Link::Accepted(link)),
        }
    }

    /// Returns a server's end of a link, if it is open.
    fn end(&self, server: u8, link: Link) -> Option<u8> {
        let candidates = match link {
            Link::Dialed => [4 * server, 4 * server + 2],
            Link::Accepted(link) => [2 * link + 1; 2],
        };
        candidates.into_iter().find(|end| self.is_open(*end) && self.owner(*end).0 == server)
    }

    pub(super) fn connect(&mut self, link: u8, acceptor: u8) {
        self.acceptors[link as usize] = acceptor;
        self.up |= 1 << link;
    }

    pub(super) fn send(&mut self, from: u8, link: Link, packet: PacketId, packets: &mut Packets) {
        if let Some(end) = self.end(from, link).filter(|end| self.is_up(end / 2)) {
            let inbox = &mut self.inboxes[end as usize ^ 1];
            *inbox = packets.push(*inbox, packet);
        }
    }

    pub(super) fn receive(&mut self, end: u8, packets: &Packets) -> PacketId {
        let packet = packets.pop(&mut self.inboxes[end as usize]);
        self.forget_if_unused(end / 2);
        packet
    }

    /// Closes one end. The other end notices it after the packets in flight.
    pub(super) fn close(&mut self, server: u8, link: Link, packets: &mut Packets) {
        let Some(end) = self.end(server, link) else { return };
        self.send(server, link, packets.id(Packet::Down), packets);
        self.up &= !(1 << (end / 2));
        self.inboxes[end as usize] = EMPTY;
        self.forget_if_unused(end / 2);
    }

    /// Breaks a link and loses its packets. Each open end notices it in a step of its own.
    pub(super) fn cut(&mut self, link: u8, packets: &mut Packets) {
        let down = packets.id(Packet::Down);
        for end in [2 * link, 2 * link + 1] {
            if self.is_open(end) {
                self.inboxes[end as usize] = packets.push(EMPTY, down);
            }
        }
        self.up &= !(1 << link);
    }

    /// Breaks the links of a server that has crashed, and loses the votes that were sent to it.
    pub(super) fn disconnect(&mut self, server: u8, packets: &mut Packets) {
        for end in 0..ENDS {
            if self.is_open(end) && self.owner(end).0 == server {
                self.cut(end / 2, packets);
                self.close(server, self.owner(end).1, packets);
            }
        }
        self.votes[(SERVERS * server) as usize..][..SERVERS as usize].fill(EMPTY);
    }

    /// Keeps states equal that differ only in the last use of a link.
    fn forget_if_unused(&mut self, link: u8) {
        if self.is_unused(link) {
            self.acceptors[link as usize] = 0;
        }
    }
}
