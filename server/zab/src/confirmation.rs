//! The rounds in which a leader confirms that a quorum still follows it.
//!
//! A round is a PING with the round's number in the zxid field. Every learner copies that field
//! into its response, including Apache ZooKeeper and all earlier releases. Counting responses would
//! not work, because a learner ignores the pings that arrive during its synchronization.

use crate::zxid::Zxid;

/// The number of a leadership confirmation round. A leader counts from 1 in each epoch.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ConfirmationRound(pub u64);

impl ConfirmationRound {
    /// Stands for the round of a request that needs no pings. It is always confirmed.
    pub const UNNEEDED: Self = Self(0);

    pub(crate) fn next(self) -> Self {
        Self(self.0 + 1)
    }

    /// Returns the zxid field of this round's PING. It is negative, so the response to a periodic
    /// PING cannot be mistaken for it.
    pub(crate) fn ping_zxid(self) -> Zxid {
        Zxid(i64::MIN.wrapping_add_unsigned(self.0))
    }
}

/// The newest round in each state. `confirmed <= started <= requested` always holds.
#[derive(Clone, Debug, Default, Hash)]
pub(crate) struct Rounds {
    pub(crate) requested: ConfirmationRound,
    pub(crate) started: ConfirmationRound,
    pub(crate) confirmed: ConfirmationRound,
}
