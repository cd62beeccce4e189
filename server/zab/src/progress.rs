//! The leader's view of one learner.

use crate::capabilities::Capabilities;
use crate::confirmation::ConfirmationRound;
use crate::ensemble::{Membership, ServerId};
use crate::io::LinkId;
use crate::zxid::{Epoch, Millis, Zxid};

/// The stage of a learner, as its leader sees it.
///
/// ```text
/// Informed → Promising → Promised ⇄ AwaitingLookup
///                         │    ↓         ↓
///                         │    CatchingUp (once per chunk)
///                         ↓    ↓
///                         Syncing → Synced → UpToDate
/// ```
///
/// The stage decides what the leader sends, and what the learner's packets count for:
/// - Before `Syncing`, the learner gets only the handshake and committed history. A new proposal
///   would leave a gap in its log.
/// - From `Syncing` on, it gets every new transaction, and pings.
/// - From `Synced` on, a voter's ACKs count toward commits, because it has the epoch on disk.
/// - In `UpToDate`, it serves clients, and may get confirmation rounds and send heartbeats.
///
/// A history that is in memory and fits into one chunk skips `CatchingUp`. A failed lookup returns
/// to `Promised`, and the learner then gets a snapshot. A learner that reconnects starts again at
/// `Informed`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Stage {
    /// The learner has identified itself and waits for LEADERINFO.
    Informed,
    /// LEADERINFO was sent.
    Promising,
    /// The learner acknowledged the epoch and waits for its history. Its log ends at `last`.
    /// `committed` is the highest zxid whose commit may rely on the learner's earlier link. It is
    /// above the leader's committed zxid if a follower may have committed early.
    Promised { last: Zxid, committed: Zxid },
    /// The learner is far behind, and the leader is looking its last zxid up on disk.
    /// `committed` is carried over from `Promised`. The read starts with `compared`, if the learner
    /// needs its own last transaction for a comparison.
    AwaitingLookup { committed: Zxid, compared: Option<Zxid> },
    /// The history is being sent in chunks, so far up to `sent`. No other packets are sent.
    CatchingUp { sent: Zxid },
    /// The history and NEWLEADER were sent. New proposals are forwarded.
    Syncing,
    /// The learner acknowledged NEWLEADER and can count toward quorums.
    Synced,
    /// UPTODATE was sent.
    UpToDate,
}

impl Stage {
    /// Whether a learner may go from `before` directly to this stage.
    fn follows(self, before: Self) -> bool {
        match before {
            Self::Informed => self == Self::Promising,
            Self::Promising => matches!(self, Self::Promised { .. }),
            Self::Promised { .. } => matches!(
                self,
                Self::AwaitingLookup { .. } | Self::CatchingUp { .. } | Self::Syncing
            ),
            Self::AwaitingLookup { .. } => {
                matches!(self, Self::Promised { .. } | Self::CatchingUp { .. })
            }
            Self::CatchingUp { .. } => matches!(self, Self::CatchingUp { .. } | Self::Syncing),
            Self::Syncing => self == Self::Synced,
            Self::Synced => self == Self::UpToDate,
            Self::UpToDate => false,
        }
    }
}

/// The state of one learner on one link.
#[derive(Clone, Debug, Hash)]
pub(crate) struct Progress {
    pub(crate) id: ServerId,
    pub(crate) link: LinkId,
    pub(crate) membership: Membership,
    /// The learner's accepted epoch when it connected.
    pub(crate) accepted: Epoch,
    /// The version of the learner's configuration when it connected.
    pub(crate) config_version: i64,
    /// The capabilities that both ends of the link have.
    pub(crate) capabilities: Capabilities,
    pub(crate) stage: Stage,
    /// The last zxid on the learner's disk: first the synchronization target, then its last ACK. It
    /// is set from `Syncing` on, and counts toward quorums from `Synced` on.
    pub(crate) acked: Zxid,
    /// The zxid of the last EARLYCOMMIT on this link.
    pub(crate) announced: Zxid,
    /// When the current stage started.
    pub(crate) since: Millis,
    /// When the last packet from the learner arrived, other than a heartbeat.
    pub(crate) last_received_at: Millis,
    /// The number of heartbeat intervals that have ended since any data arrived. It stays 0 for a
    /// learner that sends no heartbeats.
    pub(crate) silent_intervals: u64,
    /// Whether the learner was probed and has sent nothing since.
    pub(crate) probe_pending: bool,
    /// Whether the learner was sent a snapshot, which it writes to disk before it responds.
    pub(crate) was_sent_snapshot: bool,
    /// The last leadership confirmation round that was sent on this link.
    pub(crate) round_sent: ConfirmationRound,
    /// The last leadership confirmation round to which the learner responded.
    pub(crate) round_answered: ConfirmationRound,
}

/// The result of checking the ACK of a proposal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum AckVerdict {
    /// The ACK is the next expected one.
    Advanced,
    /// The zxid was already acknowledged or never proposed. Apache ZooKeeper leaders ignore both.
    Ignored,
    /// An earlier proposal was skipped.
    Skipped { expected: Zxid },
}

impl Progress {
    pub(crate) fn new(
        id: ServerId,
        link: LinkId,
        membership: Membership,
        accepted: Epoch,
        config_version: i64,
        capabilities: Capabilities,
        now: Millis,
    ) -> Self {
        Self {
            id,
            link,
            membership,
            accepted,
            config_version,
            capabilities,
            stage: Stage::Informed,
            acked: Zxid::ZERO,
            announced: Zxid::ZERO,
            since: now,
            last_received_at: now,
            silent_intervals: 0,
            probe_pending: false,
            was_sent_snapshot: false,
            round_sent: ConfirmationRound::default(),
            round_answered: ConfirmationRound::default(),
        }
    }

    pub(crate) fn enter(&mut self, stage: Stage, now: Millis) {
        assert!(stage.follows(self.stage), "a learner passes through its stages in order");
        self.stage = stage;
        self.since = now;
    }

    /// Checks that the fields agree with the stage. It does nothing in a release build.
    pub(crate) fn assert_invariants(&self) {
        debug_assert!(
            self.is_forwarding() || self.acked == Zxid::ZERO,
            "a learner acknowledges nothing before it has the history"
        );
        debug_assert!(
            self.round_answered <= self.round_sent,
            "a learner answers only a round that it was sent"
        );
        debug_assert!(
            self.stage == Stage::UpToDate || self.round_sent == ConfirmationRound::default(),
            "a learner is sent no confirmation round before UPTODATE"
        );
        debug_assert!(
            self.silent_intervals == 0 || self.sends_heartbeats(),
            "silence is counted only for a learner that sends heartbeats"
        );
        debug_assert!(
            !self.probe_pending || self.is_synced_follower(),
            "only a synced follower is probed"
        );
    }

    /// Whether the learner receives new proposals and pings.
    pub(crate) fn is_forwarding(&self) -> bool {
        matches!(self.stage, Stage::Syncing | Stage::Synced | Stage::UpToDate)
    }

    /// Whether the learner is exempt from timeouts, because it waits for the leader or is writing a
    /// snapshot. That time is unbounded, and the operating system detects a dead host.
    pub(crate) fn may_be_silent(&self) -> bool {
        match self.stage {
            Stage::Informed | Stage::Promised { .. } | Stage::AwaitingLookup { .. } => true,
            Stage::Syncing => self.was_sent_snapshot,
            _ => false,
        }
    }

    /// Whether the learner has acknowledged NEWLEADER.
    pub(crate) fn is_synced(&self) -> bool {
        matches!(self.stage, Stage::Synced | Stage::UpToDate)
    }

    /// Whether the learner is synced and acknowledges proposals. It need not count toward quorums.
    pub(crate) fn is_synced_follower(&self) -> bool {
        self.is_synced() && self.membership == Membership::Voter
    }

    /// Whether the learner has negotiated heartbeats and may send them by now.
    pub(crate) fn sends_heartbeats(&self) -> bool {
        self.stage == Stage::UpToDate && self.capabilities.contains(Capabilities::HEARTBEATS)
    }

    /// Whether the learner is a follower that has negotiated early commits and may get them by now.
    pub(crate) fn commits_early(&self) -> bool {
        self.stage == Stage::UpToDate
            && self.membership == Membership::Voter
            && self.capabilities.contains(Capabilities::EARLY_COMMIT)
    }

    /// Whether the learner may get its history only after the leader's commits have passed
    /// `committed`.
    pub(crate) fn awaits_commit_after(&self, committed: Zxid) -> bool {
        matches!(self.stage, Stage::Promised { committed: required, .. } if committed < required)
    }

    /// Whether the learner has sent nothing for longer than `limit_ms`.
    pub(crate) fn is_silent(&self, now: Millis, limit_ms: u64) -> bool {
        now.since(self.last_received_at) > limit_ms
    }

    /// Handles the ACK of proposal `zxid` for a leader of `epoch` whose log ends at `last`. ACKs
    /// must arrive one per proposal, in order.
    pub(crate) fn on_ack(&mut self, zxid: Zxid, epoch: Epoch, last: Zxid) -> AckVerdict {
        assert!(self.is_forwarding(), "an ACK counts only after the learner was sent its history");
        let expected =
            if self.acked.epoch() == epoch { self.acked.next() } else { Zxid::new(epoch, 1) };
        if zxid <= self.acked || zxid > last {
            AckVerdict::Ignored
        } else if zxid == expected {
            self.acked = zxid;
            AckVerdict::Advanced
        } else {
            AckVerdict::Skipped { expected }
        }
    }
}
