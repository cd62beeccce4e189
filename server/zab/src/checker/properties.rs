//! The properties that must hold in every state. A transaction counts as committed once a server
//! has it in the state machine while it serves clients. That includes a follower's early commit.

use super::disk::Disk;
use super::history::History;
use crate::Epoch;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Violation {
    /// Two servers have served histories of which neither is a prefix of the other.
    CommittedPrefixesDiffer,
    /// A new leader lacks a transaction that was committed in an earlier epoch.
    LeaderLacksCommit,
    /// An epoch was established twice.
    SecondLeaderInEpoch,
    /// A committed transaction is on fewer than two disks.
    CommitNotOnQuorum,
    /// A leader serves while fewer than two disks have its epoch, or a later one, as current.
    EpochNotOnQuorum,
    /// An assertion failed with this message.
    Assertion(String),
}

/// What the servers have shown to clients so far.
#[derive(Clone, Copy, Default, Hash)]
pub(super) struct Observed {
    pub(super) committed: History,
    /// One bit for each established epoch.
    pub(super) epochs: u64,
}

impl Observed {
    pub(super) fn on_served(&mut self, history: History) -> Result<(), Violation> {
        if history.starts_with(self.committed) {
            self.committed = history;
        }
        require(self.committed.starts_with(history), Violation::CommittedPrefixesDiffer)
    }

    pub(super) fn on_established(
        &mut self,
        epoch: Epoch,
        history: History,
        disks: [&Disk; 3],
    ) -> Result<(), Violation> {
        require(self.epochs & 1 << epoch.0 == 0, Violation::SecondLeaderInEpoch)?;
        self.epochs |= 1 << epoch.0;
        // A slow leader may establish its epoch after a later one has committed transactions.
        let earlier = self.committed.up_to(epoch.start());
        require(history.starts_with(earlier), Violation::LeaderLacksCommit)?;
        let adopted = disks.iter().filter(|disk| disk.is_lost || disk.current >= epoch).count();
        require(adopted >= 2, Violation::EpochNotOnQuorum)
    }

    pub(super) fn check_disks(&self, disks: [&Disk; 3]) -> Result<(), Violation> {
        // A lost disk has no vote, so each quorum of the others must include a real copy.
        let [first, second, third] =
            disks.map(|disk| if disk.is_lost { u64::MAX } else { disk.history.0 });
        let on_quorum = first & second | first & third | second & third;
        require(self.committed.0 & !on_quorum == 0, Violation::CommitNotOnQuorum)
    }
}

fn require(is_true: bool, violation: Violation) -> Result<(), Violation> {
    if is_true { Ok(()) } else { Err(violation) }
}
