//! The reasons for which a server rejects a packet and closes its link. Their text becomes the
//! `reason` of `Output::Close`.

use std::fmt;

use crate::ensemble::ServerId;
use crate::zxid::{Epoch, Zxid};

/// Why a learner rejects a packet from its leader. `packet` is the packet's name on the wire.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum LeaderViolation {
    /// The packet is not valid in the learner's stage.
    OutOfOrder { packet: &'static str },
    /// Only learners send this type of packet.
    LearnerPacket,
    /// HEARTBEAT arrived on a link without that capability.
    UnexpectedHeartbeat,
    /// A new configuration was activated, but the learner's membership is fixed.
    ReconfigDisabled,
    /// The learner has promised to a later epoch than the one in LEADERINFO.
    StaleEpoch { epoch: Epoch, accepted: Epoch },
    /// The leader is in an earlier epoch than this history, and will not step down for it.
    EarlierEpoch { epoch: Epoch, current: Epoch },
    /// The quorum port belongs to another server than the election connection.
    OtherServer,
    /// Both logs have `zxid`, with different transactions.
    OtherTransaction { zxid: Zxid },
    /// The snapshot is not a later state of the learner's data.
    UnrelatedSnapshot,
    /// The epoch in LEADERINFO would use up too many of the remaining epochs.
    ImplausibleEpoch { epoch: Epoch, accepted: Epoch },
    /// NEWLEADER and LEADERINFO have different epochs.
    EpochMismatch { epoch: Epoch, promised: Epoch },
    /// DIFF or TRUNC arrived after the learner reconnected to request a snapshot.
    NeedsSnapshot { packet: &'static str },
    /// The zxid in TRUNC is negative or beyond the end of the log.
    TruncOutOfRange { to: Zxid, committed: Zxid, last: Zxid },
    /// The zxid in SNAP is negative or beyond the leader's epoch.
    SnapOutOfRange { to: Zxid, committed: Zxid },
    /// The snapshot ends before the target of the TRUNC that it replaces.
    SnapTooOld { to: Zxid, required: Zxid },
    /// TRUNC or SNAP would remove the committed transactions after `after`.
    LosesCommitted { after: Zxid, committed: Zxid },
    /// The log already reaches the proposed zxid.
    DuplicateProposal { zxid: Zxid },
    /// The proposal cannot follow `end`, the last zxid that the learner received.
    ProposalGap { zxid: Zxid, end: Zxid },
    /// More proposals arrived during synchronization than the learner may buffer.
    BufferOverflow,
    /// A COMMIT during synchronization does not name the oldest pending proposal.
    CommitNotOldest { zxid: Zxid },
    /// A COMMIT in the broadcast phase does not name the first uncommitted entry of the log.
    CommitNotNext { zxid: Zxid, committed: Zxid },
}

impl fmt::Display for LeaderViolation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match *self {
            Self::OutOfOrder { packet } => write!(f, "{packet} out of order"),
            Self::LearnerPacket => f.write_str("the leader sent a packet that only learners send"),
            Self::UnexpectedHeartbeat => {
                f.write_str("the leader sent HEARTBEAT without negotiating it")
            }
            Self::ReconfigDisabled => f.write_str(
                "the leader changed the membership, but this server does not have reconfigEnabled",
            ),
            Self::StaleEpoch { epoch, accepted } => write!(
                f,
                "the leader's epoch {epoch} is below this server's accepted epoch {accepted}"
            ),
            Self::ImplausibleEpoch { epoch, accepted } => write!(
                f,
                "the leader's epoch {epoch} is implausibly far above this server's accepted epoch \
                 {accepted}"
            ),
            Self::EpochMismatch { epoch, promised } => {
                write!(f, "NEWLEADER has epoch {epoch}, but LEADERINFO had epoch {promised}")
            }
            Self::NeedsSnapshot { packet } => {
                write!(f, "received {packet}, but this server needs a snapshot")
            }
            Self::TruncOutOfRange { to, committed, last } => write!(
                f,
                "TRUNC to {to} is out of range: the log is committed to {committed} and ends at \
                 {last}"
            ),
            Self::SnapOutOfRange { to, committed } => {
                write!(f, "SNAP of {to} is out of range: the log is committed to {committed}")
            }
            Self::SnapTooOld { to, required } => {
                write!(f, "SNAP of {to} is too old: the log must be kept up to {required}")
            }
            Self::LosesCommitted { after, committed } => write!(
                f,
                "the leader lacks the transactions after {after}, which are committed up to \
                 {committed}"
            ),
            Self::EarlierEpoch { epoch, current } => write!(
                f,
                "the leader is in epoch {epoch}, but this server's data is from epoch {current}"
            ),
            Self::OtherServer => f.write_str(
                "the server at the leader's address lacks the leader's ensemble id; the address \
                 may be outdated",
            ),
            Self::OtherTransaction { zxid } => {
                write!(f, "the leader's transaction {zxid} differs from this server's")
            }
            Self::UnrelatedSnapshot => {
                f.write_str("the leader's snapshot has none of this server's znodes and sessions")
            }
            Self::DuplicateProposal { zxid } => write!(f, "PROPOSAL {zxid} is a duplicate"),
            Self::ProposalGap { zxid, end } => {
                write!(f, "PROPOSAL {zxid} leaves a gap after {end}")
            }
            Self::BufferOverflow => {
                f.write_str("the proposal buffer overflowed during synchronization")
            }
            Self::CommitNotOldest { zxid } => {
                write!(f, "COMMIT {zxid} does not match the oldest pending proposal")
            }
            Self::CommitNotNext { zxid, committed } => {
                write!(f, "COMMIT {zxid} does not match the next proposal after {committed}")
            }
        }
    }
}

/// Why a leader rejects a packet from a learner. `id` is the id that the learner claims.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum LearnerViolation {
    /// The packet, named as on the wire, is not valid in the learner's stage.
    OutOfOrder { packet: &'static str },
    /// The first packet on the link does not identify the learner.
    Unidentified,
    /// The learner identified itself a second time.
    IdentifiedTwice { id: ServerId },
    /// Only leaders send this type of packet.
    LeaderPacket { id: ServerId },
    /// HEARTBEAT arrived before UPTODATE, without a time, or on a link without that capability.
    UnexpectedHeartbeat { id: ServerId },
    /// The learner claims the leader's id.
    OwnId { id: ServerId },
    /// The learner is not a member, and membership is fixed.
    NotMember { id: ServerId },
    /// The learner's accepted epoch is further above the leader's than a correct server's can be.
    ImplausibleEpoch { id: ServerId, accepted: Epoch, known: Epoch },
    /// The learner has promised to a later epoch than the leader's.
    LaterPromise { id: ServerId, accepted: Epoch },
    /// The learner's configuration is newer than the leader's.
    NewerConfiguration { id: ServerId, version: i64, own: i64 },
    /// The learner's log has transactions of a later epoch than the leader's.
    LogBeyondEpoch { id: ServerId, last: Zxid, epoch: Epoch },
    /// The learner has a better history than the leader.
    Ahead { id: ServerId, current: Epoch, last: Zxid, own_current: Epoch, own_last: Zxid },
    /// The learner has heard of a better history than the leader's, which ends at `last`.
    RequiresMore { id: ServerId, last: Zxid },
    /// The ACK of NEWLEADER names another epoch.
    WrongEpochAck { zxid: Zxid, epoch: Epoch },
    /// An ACK skips an earlier proposal.
    SkippedAck { zxid: Zxid, expected: Zxid },
}

impl fmt::Display for LearnerViolation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match *self {
            Self::OutOfOrder { packet } => write!(f, "{packet} out of order"),
            Self::Unidentified => {
                f.write_str("the first packet must be FOLLOWERINFO or OBSERVERINFO")
            }
            Self::IdentifiedTwice { id } => {
                write!(f, "learner {id} sent FOLLOWERINFO or OBSERVERINFO twice")
            }
            Self::LeaderPacket { id } => {
                write!(f, "learner {id} sent a packet that only leaders send")
            }
            Self::UnexpectedHeartbeat { id } => {
                write!(f, "learner {id} sent HEARTBEAT out of order")
            }
            Self::OwnId { id } => write!(f, "the learner claims this server's own id {id}"),
            Self::NotMember { id } => write!(f, "server {id} is not in the configuration"),
            Self::ImplausibleEpoch { id, accepted, known } => write!(
                f,
                "learner {id} reports accepted epoch {accepted}, which is implausibly far above \
                 this server's epoch {known}; if the report is genuine, repair the learner's \
                 acceptedEpoch file"
            ),
            Self::LaterPromise { id, accepted } => write!(
                f,
                "learner {id} has accepted epoch {accepted}, which is above this leader's epoch"
            ),
            Self::NewerConfiguration { id, version, own } => write!(
                f,
                "learner {id} has configuration version {version:x}, newer than this server's \
                 {own:x}"
            ),
            Self::LogBeyondEpoch { id, last, epoch } => {
                write!(f, "the log of learner {id} ends at {last}, beyond epoch {epoch}")
            }
            Self::Ahead { id, current, last, own_current, own_last } => write!(
                f,
                "learner {id} (epoch {current}, last zxid {last}) is ahead of this leader \
                 (epoch {own_current}, last zxid {own_last})"
            ),
            Self::RequiresMore { id, last } => {
                write!(f, "learner {id} has voted for a better history, which ends at {last}")
            }
            Self::WrongEpochAck { zxid, epoch } => {
                write!(f, "ACK of NEWLEADER has zxid {zxid}, expected the start of epoch {epoch}")
            }
            Self::SkippedAck { zxid, expected } => write!(f, "ACK of {zxid} skips {expected}"),
        }
    }
}
