//! Runs of ACK or COMMIT packets with consecutive zxids.
//!
//! The wire protocol needs one ACK and one COMMIT per transaction, but one sync makes hundreds of
//! transactions durable. A run carries their packets through a server as one message. It exists
//! only in memory: the wire has the single packets, so a run needs no support from the peer.

use crate::zxid::Zxid;

/// The type of the packets in a [`Run`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum RunKind {
    /// ACK packets.
    Ack,
    /// COMMIT packets.
    Commit,
}

/// Packets of one type whose zxids are consecutive and belong to one epoch.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Run {
    kind: RunKind,
    first: Zxid,
    last: Zxid,
}

impl Run {
    /// Creates a run of one packet.
    pub(crate) fn new(kind: RunKind, zxid: Zxid) -> Self {
        Self { kind, first: zxid, last: zxid }
    }

    /// Returns this run with one more packet, or `None` if the packet does not continue it. A zxid
    /// with counter 0 belongs to the handshake and is never joined with another.
    #[inline]
    pub(crate) fn extended(self, kind: RunKind, zxid: Zxid) -> Option<Self> {
        let continues = kind == self.kind
            && self.last.counter() != 0
            && zxid.epoch() == self.last.epoch()
            && zxid.counter().checked_sub(1) == Some(self.last.counter());
        continues.then_some(Self { last: zxid, ..self })
    }

    /// Returns the type of the packets.
    #[must_use]
    pub fn kind(self) -> RunKind {
        self.kind
    }

    /// Returns the zxid of the first packet.
    #[must_use]
    pub fn first(self) -> Zxid {
        self.first
    }

    /// Returns the zxid of the last packet.
    #[must_use]
    pub fn last(self) -> Zxid {
        self.last
    }

    /// Returns the number of packets.
    #[must_use]
    pub fn count(self) -> u64 {
        self.last.0.abs_diff(self.first.0) + 1
    }

    /// Iterates over the zxids of the packets, in order.
    pub fn zxids(self) -> impl Iterator<Item = Zxid> {
        (self.first.0..=self.last.0).map(Zxid)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::zxid::Epoch;

    fn zxid(epoch: u32, counter: u32) -> Zxid {
        Zxid::new(Epoch(epoch), counter)
    }

    #[test]
    fn run_takes_only_the_next_packet_of_its_kind() {
        let run = Run::new(RunKind::Ack, zxid(1, 5));
        let longer = run.extended(RunKind::Ack, zxid(1, 6)).unwrap();
        assert_eq!(Vec::from_iter(longer.zxids()), [zxid(1, 5), zxid(1, 6)]);
        assert_eq!(longer.count(), 2);
        assert_eq!(run.extended(RunKind::Commit, zxid(1, 6)), None);
        for other in [zxid(1, 5), zxid(1, 7), zxid(2, 1), zxid(2, 6)] {
            assert_eq!(run.extended(RunKind::Ack, other), None, "{other}");
        }
    }

    #[test]
    fn run_never_includes_the_start_of_an_epoch() {
        let extended = |last, next| Run::new(RunKind::Ack, last).extended(RunKind::Ack, next);
        assert_eq!(extended(zxid(1, 0), zxid(1, 1)), None);
        assert_eq!(extended(zxid(1, u32::MAX), zxid(2, 0)), None);
        assert_eq!(extended(Zxid(i64::MAX), Zxid(i64::MIN)), None);
    }
}
