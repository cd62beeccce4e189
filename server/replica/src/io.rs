//! The inputs and outputs of a [`Replica`](crate::Replica).
//!
//! The contract of [`zab::io`] also applies here. Outputs are executed in order, storage is a
//! single FIFO queue, and each link is FIFO. Work that depends on a disk write waits for the input
//! that reports it. This module adds clients (through shards), the state machine and snapshots.
//!
//! Many variants of [`Input`] mirror those of [`zab::Input`] on purpose. The `zab` crate knows
//! nothing about trees or sessions, and callers of the replica deal with one flat input type. A new
//! `zab` input therefore needs a variant here too.

mod budgets;
mod changes;
mod digests;
mod lease;
mod report;
mod revalidation;

mod peer_message;

use bytes::Bytes;
use jute::ErrorCode;
use tree::{DataTree, FrozenTree, TxnResult};
use zab::{AppendId, Configurations, Epochs, LinkId, Millis, Notification, ServerId, Zxid};

pub use self::budgets::Budgets;
pub use self::changes::Changes;
pub use self::digests::{
    Contradiction, Decision, DigestAnswer, DigestMessage, Standing, TreeTrust, Verdict,
};
pub use self::lease::{Lease, LeaseId, LeaseUpdate};
pub use self::peer_message::PeerMessage;
pub use self::report::{HoldFailure, KeeperStatus, Report};
pub use self::revalidation::Revalidation;
use crate::password::PasswordState;
use crate::reads::{PipelinedReads, ReadResponses};
use crate::request::{Client, Connect, Request, SessionId, ShardId};

/// The number of [`ShardOutput::Draining`] after which all connections are being drained.
pub const DRAIN_STEPS: usize = 50;

/// A reading of both clocks. Decisions use only `monotonic`. `wall_ms` is only stored as data
/// (ctime, mtime), so it may jump in either direction.
#[derive(Clone, Copy, Debug, Default)]
pub struct Now {
    /// The monotonic time.
    pub monotonic: Millis,
    /// The wall-clock time, in milliseconds since the Unix epoch.
    pub wall_ms: i64,
}

/// An event that a replica handles.
#[derive(Debug)]
pub enum Input {
    /// The deadline returned by `Replica::wake_at` has passed.
    Tick,
    /// The replica may do another chunk of work. See `Replica::wants_to_resume`.
    Resume,
    /// A shard has fallen behind with watch delivery, or has caught up.
    ShardLag {
        /// The reporting shard.
        shard: ShardId,
        /// The new state of the shard.
        lag: Lag,
    },
    /// A shard has resumed its held connections. Its unanswered requests follow again.
    ShardResumed {
        /// The reporting shard.
        shard: ShardId,
        /// The generation given in `ShardOutput::Serving`.
        generation: u64,
    },
    /// An election notification arrived.
    Notification {
        /// The sender of the notification.
        from: ServerId,
        /// The sender's vote and state.
        notification: Notification,
    },
    /// A lease update arrived on an election connection.
    LeaseUpdate(LeaseUpdate),
    /// A peer connected to the quorum port.
    LinkAccepted {
        /// The new link.
        link: LinkId,
    },
    /// The link requested by `PeerTask::Dial` is up.
    LinkDialed {
        /// The link.
        link: LinkId,
    },
    /// A link failed, could not be dialed, or was closed by the peer.
    LinkDown {
        /// The link.
        link: LinkId,
    },
    /// Part of a snapshot was sent or received on a link, or part of a large packet was received.
    /// The transfer blocks other packets, so this input shows that the peer is still alive.
    LinkProgress {
        /// The link.
        link: LinkId,
    },
    /// Everything queued on a link before `PeerTask::Flush` has been sent.
    Flushed {
        /// The link.
        link: LinkId,
    },
    /// The result of `LogTask::Read`.
    LogRead {
        /// The link given in `LogTask::Read`.
        link: LinkId,
        /// The entries that were read, or the error. See [`zab::Input::LogRead`].
        entries: Result<Vec<(Zxid, Bytes)>, zab::LogReadError>,
    },
    /// A packet arrived from a peer.
    Message {
        /// The link.
        link: LinkId,
        /// The packet.
        message: PeerMessage,
    },
    /// An append and all earlier ones are durable.
    Durable {
        /// The newest durable append.
        append: AppendId,
    },
    /// The epochs are durable.
    EpochsSaved {
        /// The epochs given in `LogTask::SaveEpochs`.
        epochs: Epochs,
    },
    /// The log has been durably truncated.
    Truncated {
        /// The zxid given in `LogTask::Truncate`, at which the log now ends.
        after: Zxid,
        /// The tree as of `after`, if `LogTask::Truncate` requested a rebuild.
        tree: Option<Box<DataTree>>,
    },
    /// A received snapshot is durable.
    SnapshotInstalled {
        /// The zxid given in `LogTask::InstallSnapshot`.
        zxid: Zxid,
    },
    /// A client sent its handshake.
    Connect {
        /// The client's connection.
        client: Client,
        /// The session to create or resume.
        connect: Connect,
    },
    /// A client sent a write or a `sync`.
    Request {
        /// The client's connection.
        client: Client,
        /// The request.
        request: Request,
        /// The unanswered reads that the session sent between its previous write and this one. See
        /// `ShardOutput::ReadResponses`.
        reads: Option<Box<PipelinedReads>>,
    },
    /// A shard reports which sessions were active since its last report.
    Touched {
        /// The active sessions.
        sessions: Vec<SessionId>,
        /// The sessions that were active on a connection that lacks a required login.
        without_login: Vec<SessionId>,
    },
    /// The server is about to stop, so it transfers leadership if it leads. `Report::HandedOff`
    /// signals completion.
    HandOff,
    /// The caller knows more about the data than it did at startup.
    SetVoteRight(zab::VoteRight),
    /// An administrator has given a [`zab::Permission`].
    PermitVote,
    /// The budgets for the current memory limit. Send this regularly, because a voter passes it on
    /// to its leader each time.
    Budgets(Budgets),
    /// The server is about to stop, so it closes a few more client connections, each after its last
    /// response. Send this [`DRAIN_STEPS`] times, after `HandOff`.
    Drain,
    /// An administrator asks for a snapshot. It is ignored unless the server leads or follows,
    /// because the tree may otherwise contain uncommitted transactions.
    TakeSnapshot,
    /// A `sync` without a session. `Report::Synced` follows, unless the server has no leader or
    /// loses it first.
    Sync {
        /// The id to report.
        id: u64,
    },
}

/// An action that a replica requests, grouped by the component that executes it. Each component
/// must execute its outputs in order. No order is needed between components, because work that
/// depends on a disk write waits for an input.
#[derive(Debug)]
pub enum Output {
    /// A task for the store.
    Log(LogTask),
    /// A task for the links to other servers.
    Peer(PeerTask),
    /// A message for the shards.
    Shard(ShardOutput),
    /// An event for the process that runs the replica.
    Report(Report),
}

/// A storage task. One thread executes these in order.
#[derive(Debug)]
pub enum LogTask {
    /// Appends a transaction to the log. `Input::Durable` signals completion.
    Append {
        /// The id to report when the transaction is durable.
        append: AppendId,
        /// The zxid of the transaction.
        zxid: Zxid,
        /// The encoded transaction.
        payload: Bytes,
    },
    /// Writes both epoch files. `Input::EpochsSaved` signals completion.
    SaveEpochs {
        /// The epochs to write.
        epochs: Epochs,
    },
    /// Saves the membership of the ensemble.
    SaveConfigurations {
        /// The current and the proposed configuration.
        configurations: Box<Configurations>,
    },
    /// Saves the key and the mode of session passwords.
    SavePasswords {
        /// The state to write.
        state: Box<PasswordState>,
    },
    /// Saves what is known about the tree.
    SaveTrust(TreeTrust),
    /// Keeps a copy of what the following `Truncate` or `InstallSnapshot` removes.
    SetAside(zab::SetAside),
    /// Removes all log entries and snapshots after `after`. `Input::Truncated` signals completion.
    Truncate {
        /// The last zxid to keep.
        after: Zxid,
        /// Whether the tree must be reloaded from disk and returned with `Input::Truncated`.
        rebuild: Rebuild,
    },
    /// Replaces the whole history with a snapshot received from the leader.
    /// `Input::SnapshotInstalled` signals completion.
    InstallSnapshot {
        /// The zxid of the snapshot.
        zxid: Zxid,
        /// The tree to write.
        tree: Box<FrozenTree>,
    },
    /// Reads log entries for a learner that is catching up. `Input::LogRead` returns the result.
    Read {
        /// The link to the learner.
        link: LinkId,
        /// The zxid after which to start reading.
        after: Zxid,
        /// The read must fail if the whole log after `after` is larger than this.
        diff_bytes_max: Option<u64>,
    },
    /// Starts a snapshot in the background. Everything in the tree is committed, and
    /// nothing waits for the snapshot.
    TakeSnapshot {
        /// The tree to write.
        tree: Box<FrozenTree>,
        /// The zxid after which a learner still needs the log. Those entries must not be purged.
        retain_after: Option<Zxid>,
    },
}

/// A task for the connections to other servers.
#[derive(Debug)]
pub enum PeerTask {
    /// Sends an election notification. It replaces any unsent notification to the same server.
    Notify {
        /// The recipient.
        to: ServerId,
        /// This server's vote and state.
        notification: Box<Notification>,
    },
    /// Sends a lease update on the election connection, if there is one.
    UpdateLease {
        /// The recipient.
        to: ServerId,
        /// The update.
        update: LeaseUpdate,
    },
    /// Connects to the quorum port of `leader`. The result is `Input::LinkDialed` or
    /// `Input::LinkDown`.
    Dial {
        /// The id for the new link.
        link: LinkId,
        /// The server to connect to.
        leader: ServerId,
        /// The leader's quorum address, used if no known configuration lists the leader.
        address: Option<Bytes>,
    },
    /// Replaces the set of peers with the members of these configurations.
    SetMembers {
        /// The current and the proposed configuration.
        configurations: Box<Configurations>,
    },
    /// Sends a packet.
    Send {
        /// The link.
        link: LinkId,
        /// The packet. Never `PeerMessage::Snapshot`.
        message: PeerMessage,
    },
    /// Sends SNAP followed by the tree. Later packets on this link follow the complete tree.
    SendSnapshot {
        /// The link.
        link: LinkId,
        /// The zxid of the snapshot.
        to: Zxid,
        /// The tree to send.
        tree: Box<FrozenTree>,
        /// Whether the link has [`zab::Capabilities::COMPRESSED_SNAP`].
        is_compressed: bool,
    },
    /// Requests `Input::Flushed` once everything queued on the link so far has been sent. No input
    /// follows if the link goes down first.
    Flush {
        /// The link.
        link: LinkId,
    },
    /// Closes a link after its queued packets have been sent.
    Close {
        /// The link.
        link: LinkId,
        /// The reason, for the log.
        reason: String,
    },
}

impl From<LogTask> for Output {
    fn from(task: LogTask) -> Self {
        Self::Log(task)
    }
}

impl From<PeerTask> for Output {
    fn from(task: PeerTask) -> Self {
        Self::Peer(task)
    }
}

/// Whether a truncation requires the tree to be rebuilt.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Rebuild {
    /// The tree contains no truncated transaction and stays as it is.
    Keep,
    /// The tree contains truncated transactions and must be reloaded from disk.
    FromDisk,
}

/// Whether a shard keeps up with the core's output.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Lag {
    /// There is no significant backlog.
    #[default]
    CaughtUp,
    /// There is a backlog. The core pauses while a shard is behind.
    Behind,
}

/// A message from the core to the shards. Shards process these in order. [`ShardOutput::shard`]
/// gives the recipient.
#[derive(Clone, Debug)]
pub enum ShardOutput {
    /// A chunk of a transaction was applied, and more chunks follow. The shard fires watches.
    Applying {
        /// The changes made by this chunk.
        changes: Changes,
    },
    /// A transaction was applied, and the shard fires watches. Precedes the `Reply` to the
    /// transaction's request.
    Applied {
        /// The zxid of the transaction. After processing this output, a shard may serve reads from
        /// a tree at this zxid.
        zxid: Zxid,
        /// The changes made. Empty for a failed transaction.
        changes: Changes,
    },
    /// A handshake succeeded. Sent to all shards, so that any older connection of the session is
    /// closed.
    Established {
        /// The connection to respond on.
        client: Client,
        /// The created or resumed session.
        session: SessionId,
        /// The negotiated timeout in milliseconds.
        timeout_ms: i32,
        /// The session password.
        password: [u8; 16],
    },
    /// A handshake failed: the session does not exist or could not be created, or the password is
    /// wrong.
    Refused {
        /// The connection to respond on.
        client: Client,
    },
    /// A handshake failed because of its condition. The session is unaffected.
    Outdated {
        /// The connection to respond on.
        client: Client,
        /// Whether the leader has said that it has proposed a later write of the session.
        is_executed: bool,
    },
    /// This server cannot tell whether a session is alive, or whether it has moved. The shard
    /// closes the connection without a response, so that the client tries another server.
    Undecided {
        /// The connection to close.
        client: Client,
    },
    /// The response to a write or a `sync`.
    Reply {
        /// The connection to respond on.
        client: Client,
        /// The xid of the request.
        xid: i32,
        /// The zxid for the response header.
        zxid: Zxid,
        /// The result of the request.
        outcome: Outcome,
    },
    /// The responses to reads that were attached to a write. That write is applied next.
    ReadResponses {
        /// The connection to respond on.
        client: Client,
        /// The zxid of the tree that was read.
        zxid: Zxid,
        /// The responses to all attached reads, in order.
        responses: Vec<ReadResponses>,
    },
    /// Returns attached reads to the shard, which answers them in order itself. This happens when
    /// their write was refused while an earlier `sync` is still unanswered.
    ReadsReturned {
        /// The connection that sent the reads.
        client: Client,
        /// The number of reads.
        count: usize,
    },
    /// A session expired. `SessionClosed` follows.
    SessionExpired {
        /// The expired session.
        session: SessionId,
    },
    /// A session ended, or its client must reconnect. The shard closes its connection after sending
    /// the earlier responses.
    SessionClosed {
        /// The closed session.
        session: SessionId,
    },
    /// Another connection has taken a session. The shard closes the earlier one if it is from a
    /// proxy, which would otherwise take the session back. Precedes the `Applied` that shows this.
    SessionMoved {
        /// The session.
        session: SessionId,
    },
    /// A local session may have become global, so that a proxy can move it from now on.
    SessionUpgraded {
        /// The session.
        session: SessionId,
    },
    /// The server starts serving clients. The shard resumes the connections that it holds.
    Serving {
        /// The generation of the tree that shards may read. See [`DataTree::generation`].
        generation: u64,
    },
    /// The server has no leader and starts serving clients that allow read-only mode.
    ServingReadOnly {
        /// The generation of the tree that shards may read. See [`DataTree::generation`].
        generation: u64,
    },
    /// The server has lost its leader. The shard keeps its connections, but sends them nothing
    /// until `Serving` or `Halted`.
    Holding,
    /// The server is cut off from a quorum or from its disk, or its tree is wrong. The shard closes
    /// all client connections.
    CutOff,
    /// The server stops serving, usually because it has no leader. The shard closes all client
    /// connections.
    Halted,
    /// The server is about to stop, or its disk has stalled. The shard closes a few more
    /// connections, each after its last response.
    Draining,
    /// The disk responds again. The shard keeps the remaining connections, and accepts new ones.
    DrainEnded,
    /// The server has a new lease, or answers without one. This output may overtake earlier ones.
    Lease(Option<Lease>),
    /// The memory limit has changed.
    Budgets(Budgets),
}

/// Each write response is moved through several vectors. Values up to this size are copied inline,
/// without a call to `memcpy`.
const _: () = assert!(size_of::<Output>() <= 128);

impl ShardOutput {
    /// Returns the shard that this output is for, or `None` if it is for all shards.
    #[must_use]
    pub fn shard(&self) -> Option<ShardId> {
        match self {
            Self::Refused { client }
            | Self::Outdated { client, .. }
            | Self::Undecided { client }
            | Self::Reply { client, .. }
            | Self::ReadResponses { client, .. }
            | Self::ReadsReturned { client, .. } => Some(client.shard),
            Self::Applying { .. }
            | Self::Applied { .. }
            | Self::Established { .. }
            | Self::SessionExpired { .. }
            | Self::SessionClosed { .. }
            | Self::SessionMoved { .. }
            | Self::SessionUpgraded { .. }
            | Self::Serving { .. }
            | Self::ServingReadOnly { .. }
            | Self::Holding
            | Self::CutOff
            | Self::Halted
            | Self::Draining
            | Self::DrainEnded
            | Self::Lease(_)
            | Self::Budgets(_) => None,
        }
    }
}

/// The result of a write or a `sync`.
#[derive(Clone, Debug)]
pub enum Outcome {
    /// A transaction was applied. It may be an error transaction.
    Txn(TxnResult),
    /// The `sync` is complete.
    Synced,
    /// The request was refused without a transaction.
    Error(ErrorCode),
}
