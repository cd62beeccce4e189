//! The transactions of a log or a state machine, in one word.

use std::fmt;

use bytes::Bytes;

use crate::{Epoch, Zxid};

/// The payload of every transaction. A zxid identifies a transaction while an epoch has one leader.
pub(super) const PAYLOAD: Bytes = Bytes::from_static(b"x");

/// A history has room for 16 epochs of this many transactions.
const EPOCH_LENGTH: u32 = 4;

/// A set of zxids. A higher zxid has a higher bit.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) struct History(pub(super) u64);

impl History {
    pub(super) fn push(&mut self, zxid: Zxid) {
        assert!(zxid.follows(self.last()), "{zxid} does not continue the history {self:?}");
        assert!(zxid.epoch().0 < 16 && zxid.counter() <= EPOCH_LENGTH, "the bounds are too large");
        self.0 |= 1 << (zxid.epoch().0 * EPOCH_LENGTH + zxid.counter() - 1);
    }

    pub(super) fn last(self) -> Zxid {
        let zxid = |bit| Zxid::new(Epoch(bit / EPOCH_LENGTH), bit % EPOCH_LENGTH + 1);
        self.0.checked_ilog2().map_or(Zxid::ZERO, zxid)
    }

    pub(super) fn up_to(mut self, end: Zxid) -> Self {
        while self.last() > end {
            self.0 ^= 1 << self.0.ilog2();
        }
        self
    }

    pub(super) fn starts_with(self, prefix: Self) -> bool {
        self.up_to(prefix.last()) == prefix
    }

    /// Returns the transactions after `after`, oldest first.
    pub(super) fn entries_after(self, after: Zxid) -> Vec<(Zxid, Bytes)> {
        let zxids = (0..u64::BITS).map(|bit| Self(self.0 & 1 << bit).last());
        zxids.filter(|zxid| *zxid > after).map(|zxid| (zxid, PAYLOAD)).collect()
    }
}

impl fmt::Debug for History {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let entries = self.entries_after(Zxid::ZERO);
        let zxids: Vec<_> = entries.iter().map(|(zxid, _)| zxid.to_string()).collect();
        write!(f, "[{}]", zxids.join(" "))
    }
}
