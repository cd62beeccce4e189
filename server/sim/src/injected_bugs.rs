//! Injected bugs, which show that the checks can fail. This is mutation testing of the simulator.
//!
//! Each bug alters an input or an output at the boundary between the production code and the
//! simulated world. The table below describes each bug, the checks that must catch it, and the
//! feature or fault that it needs.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use replica::{Input, SessionId};
use zab::{AppendId, Message, Zxid};

use crate::feature::Feature;
use crate::profile::{Fault, Profile, SECOND};

/// What a run needs in order to expose an injected bug.
#[derive(Clone, Copy, Debug)]
pub enum Needs {
    /// No particular feature or fault is needed.
    Nothing,
    /// This feature must be enabled.
    Feature(Feature),
    /// One of these faults must occur.
    Faults(&'static [Fault]),
}

/// The checks that can detect a log that lost its tail.
const LOST_TAIL_CHECKS: [&str; 5] = [
    "RecoveredHistory",
    "RecoveredState",
    "CommittedLogDurability",
    "LeaderLogCompleteness",
    "EqualDigests",
];

/// The table entry of an injected bug.
#[derive(Clone, Debug)]
pub struct BugSpec {
    /// The bug.
    pub bug: InjectedBug,
    /// A one-sentence description of the bug.
    pub description: &'static str,
    /// The checks that are accepted as catching the bug.
    pub caught_by: &'static [&'static str],
    /// The feature or fault without which the bug stays hidden.
    pub needs: Needs,
}

macro_rules! injected_bugs {
    ($($name:ident: $description:literal, $checks:expr $(, $of:ident $needs:tt)?;)*) => {
        /// A bug that the simulator can inject. The names are the values of `--planted`.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum InjectedBug {
            $(#[doc = $description] $name,)*
        }

        /// All injected bugs, in the order of [`InjectedBug`].
        pub const INJECTED_BUGS: &[BugSpec] = &[
            $(BugSpec {
                bug: InjectedBug::$name,
                description: $description,
                caught_by: &$checks,
                needs: injected_bugs!(@needs $($of $needs)?),
            },)*
        ];
    };
    (@needs) => { Needs::Nothing };
    (@needs Feature $needs:ident) => { Needs::Feature(Feature::$needs) };
    (@needs Faults $needs:tt) => { Needs::Faults(&$needs) };
}

injected_bugs! {
    AckBeforeFsync: "A transaction is reported as durable when it is submitted to the log (ZOOKEEPER-4646).",
        ["AckConsistent", "AckedIsDurableOnQuorum", "AppliedIsDurable", "BackupIsDurable"];
    CommitWithoutMajority: "A leader counts a proposal as acknowledged by every learner that it was sent to.",
        ["AckedIsDurableOnQuorum"];
    EpochBeforeHistory: "The current epoch is saved before its history (ZOOKEEPER-4643).",
        ["HistoryBeforeEpoch"];
    TruncSkipped: "A learner does not truncate its log on TRUNC (ZOOKEEPER-3701).",
        ["Assertion", "AckConsistent", "AckedIsDurableOnQuorum", "AppliedIsDurable", "HistoryBeforeEpoch",
            "HistoryConsistency", "LogWithoutGaps"];
    ForgottenPromise: "A server forgets its accepted epoch on restart, so an old leader is not fenced.",
        ["Leadership1", "Leadership2"];
    EpochReportedEarly: "Epochs are reported as saved when they are submitted to the log.",
        ["AckConsistent", "Leadership1", "Leadership2", "EpochsOnDisk", "EpochOnQuorum"];
    SnapshotNotPersisted: "A leader's snapshot is installed only in memory (ZOOKEEPER-3642).",
        ["Assertion", "HistoryBeforeEpoch", "AckConsistent", "AppliedIsDurable", "LogWithoutGaps"];
    TreeNotRebuilt: "The tree is not rebuilt after a truncation (ZOOKEEPER-2845, 5094).",
        ["HistoryConsistency", "TotalOrder", "EqualDigests"];
    CopyVotes: "A server votes on an old copy of its disk as on the original.",
        ["Leadership2", "LeaderLogCompleteness"];
    WipedVotes: "A server that lost its disk votes like a new server.",
        ["VoteWithoutDisk"];
    SessionsUnheard: "The leader receives no session activity.",
        ["SessionExpiry"];
    SessionsImmortal: "The leader sees every session as always active.",
        ["SessionExpiry", "Liveness"];
    ReadsLeftToShard: "Reads that were sent to the core with a later write are executed late, by their shard.",
        ["NoReadAhead", "ReadState", "StatConsistent"], Feature LaggingShards;
    ChangesToldLate: "A shard on another thread receives an applied zxid before its changes.",
        ["EventBeforeData"], Feature LaggingShards;
    QueueLimitIgnored: "A shard ignores the limit on a client's pending requests.",
        ["QueueLimit"], Feature QueueLimits;

    DamageCut: "A log is truncated at a corrupt byte, and the server keeps voting.",
        LOST_TAIL_CHECKS, Faults [Fault::BitRot];
    UnreadableCut: "A log is truncated at an unreadable sector, and the server keeps voting.",
        LOST_TAIL_CHECKS, Faults [Fault::ReadError];
    MarksIgnored: "Recovery ignores the durability watermarks after a misdirected write.",
        LOST_TAIL_CHECKS, Faults [Fault::MisdirectedWrite];
    MyidIgnored: "A server starts with another server's snapshots and epochs.",
        ["EpochsOnDisk", "RecoveredHistory"], Faults [Fault::SwappedVolumes];
    LogOwnerIgnored: "A server starts with another server's log if it matches the snapshots.",
        LOST_TAIL_CHECKS, Faults [Fault::SwappedVolumes];
    SlowSyncNotAwaited: "A write to a slow disk is reported as durable too early.",
        ["AckConsistent", "AckedIsDurableOnQuorum", "AppliedIsDurable", "BackupIsDurable"],
        Faults [Fault::SlowDisk];
    AckWhenApplied: "A transaction is acknowledged when it is applied, although the disk has stalled.",
        ["AckConsistent", "AckedIsDurableOnQuorum", "BackupIsDurable"], Faults [Fault::StalledDisk];
    SnapshotBeforeLog: "A snapshot is written before the log has its last transaction.",
        ["SnapshotIsDurable"];
    BackupBeforeLog: "A backup reads the log up to the last applied transaction.",
        ["BackupIsDurable"];
    OldLogGoesEarly: "Old logs and snapshots are deleted when a snapshot starts, not when it completes.",
        ["Storage", "RecoveredHistory", "DurableImage"], Feature SlowSnapshots;
    NoRoomUnnoticed: "A write to a full disk is reported as successful.",
        ["RecoveredHistory", "DurableImage", "CommittedLogDurability", "Storage", "EpochsOnDisk"],
        Faults [Fault::FullDisk];

    SessionIdsRepeat: "Session ids are derived only from the wall clock at startup.",
        ["Integrity"], Faults [Fault::ClockSet];

    SilenceUnnoticed: "A learner does not time out when its leader is gone.",
        ["Liveness", "Availability", "Convergence"], Faults [Fault::HalfOpenLink];
    ConnectionIsLife: "A session never expires while one of its connections is open.",
        ["SessionExpiry"], Faults [Fault::LostClient];
    AnswersWithoutLease: "A server that is cut off answers its clients until `syncLimit`.",
        ["ExpiredWhileConnected"];
    TreeMustHurry: "A learner disconnects if a snapshot transfer exceeds a fixed timeout.",
        ["Liveness", "Availability"], Feature Bandwidth;
    AllMustAcknowledge: "A leader waits for all voters instead of a majority.",
        ["Availability"], Feature MinorityFaults;
    ElectedForEver: "A server that was elected and cannot lead forgets its election backoff.",
        ["Availability"], Feature MinorityFaults;
    FrameLimitIgnored: "A server ignores its limit on the frame size.",
        ["FrameLimit"], Feature LargeValues;

    VersionOfMembersIgnored: "A reconfig ignores its expected version.",
        ["RequestOutcome"], Feature Reconfigure;
    ProposedMembersObeyed: "A starting server treats a proposed configuration as committed, as 3.9.5 does at UPTODATE.",
        ["ConfigurationCommitted"], Feature Reconfigure;
    NewMembersDecideAlone: "A reconfiguration needs only a majority of the new members.",
        ["AckedIsDurableOnQuorum", "ConfigurationCommitted"], Feature Reconfigure;
    OldMembersDecideAlone: "A reconfiguration needs only a majority of the old members.",
        ["AckedIsDurableOnQuorum", "ConfigurationCommitted"], Feature Reconfigure;
    JoinerVotes: "A joiner with an empty disk votes before it is synchronized.",
        ["VoteWithoutDisk"], Feature Reconfigure;
    GroupsIgnored: "After a change to groups, a plain majority of the voters is still a quorum.",
        ["AckedIsDurableOnQuorum", "ConfigurationCommitted", "EpochOnQuorum"], Feature Groups;
    WeightsIgnored: "After a change to groups, all voters have the same weight.",
        ["AckedIsDurableOnQuorum", "ConfigurationCommitted", "EpochOnQuorum"], Feature Groups;
    CountedBeforeNewLeader: "A learner counts toward the quorum once NEWLEADER is sent to it.",
        ["EpochOnQuorum", "AckedIsDurableOnQuorum"];

    InformSkipped: "A leader drops every twentieth INFORM.",
        ["ProposalConsistent"], Feature Observers;
    ProposalSkipped: "A leader drops every twentieth PROPOSAL.",
        ["ProposalConsistent", "CommitConsistent"];
    ProposalAltered: "A leader sends a proposal with a different timestamp than it logs.",
        ["AckedIsDurableOnQuorum", "PrefixConsistency", "Integrity", "ProcessConsistency"];
    CommitOutOfOrder: "Every twentieth COMMIT names the second oldest proposal.",
        ["CommitConsistent"];
    AckSkipped: "A learner acknowledges only every second proposal, as if ACKs were cumulative.",
        ["AckConsistent"];
    UpToDateEarly: "A leader sends UPTODATE directly after NEWLEADER (ZOOKEEPER-3911).",
        ["StateConsistent"];
    DiffLacksLast: "A DIFF lacks its last transaction (ZOOKEEPER-2846, 4785, 4925).",
        ["AckedIsDurableOnQuorum", "ProposalConsistent", "CommitConsistent", "PrimaryIntegrity",
            "LeaderLogCompleteness", "TotalOrder"];
    SessionUnknownUntilDurable: "A leader revalidates only the sessions that are on its own disk.",
        ["FalseExpiry"], Feature MoveSessions;

    RequestTwice: "Every twentieth forwarded request reaches the leader twice.",
        ["Integrity"];
    RequestsSwapped: "Every twentieth forwarded request reaches the leader after the next one.",
        ["SessionOrder"];
    AclNotChecked: "Every request runs as `super`.",
        ["AclEnforced", "RequestOutcome", "MultiAtomic"], Feature Acls;
    MultiHalfDone: "Only the first half of a multi is executed (ZOOKEEPER-3127).",
        ["MultiAtomic"], Feature Multi;
    SequenceForgotten: "A sequential znode gets no sequence number.",
        ["SequenceNumbers", "RequestOutcome", "MultiAtomic"], Feature Sequences;
    EphemeralMadePersistent: "An ephemeral znode is created as persistent.",
        ["EphemeralsFollowSessions", "RequestOutcome", "MultiAtomic"], Feature Ephemerals;
    ContainerMadePersistent: "A container znode is created as persistent.",
        ["RequestOutcome"], Feature Containers;
    CheckIgnored: "A `check` ignores its expected version.",
        ["MultiAtomic", "RequestOutcome"], Feature Checks;
    VersionIgnored: "A `setData` ignores its expected version.",
        ["RequestOutcome"], Feature Versions;
    LargeValueCut: "A value is truncated to 4 KiB.",
        ["RequestOutcome"], Feature LargeValues;
    AskedBehindClose: "A request after `closeSession` is executed for another session.",
        ["Integrity"], Feature CloseInPipeline;
    AnsweredByOlder: "A request gets the result of an older request with the same xid.",
        ["LinearizableWrites", "NoReadAhead", "AcknowledgedWrite", "MonotonicSession",
            "FifoReplies"], Feature XidReset;
    SyncAnsweredAtOnce: "A learner responds to `sync` without asking its leader.",
        ["LinearizableSync"], Feature Sync;
    SyncWithoutQuorum: "A leader responds to `sync` without asking its followers.",
        ["LinearizableSync"];

    AnnouncedBeforeFsync: "A leader sends EARLYCOMMIT with each proposal, before its own sync.",
        ["AckedIsDurableOnQuorum"];
    CommittedBeforeOwnFsync: "A follower commits what EARLYCOMMIT names without waiting for its own sync.",
        ["AckedIsDurableOnQuorum"];
    EarlyCommitPassesChange: "A follower commits a reconfiguration early, as if it were the proposal before it.",
        ["AckedIsDurableOnQuorum", "ConfigurationCommitted"], Feature Reconfigure;
    SyncBeforeOwnFsync: "A follower answers `sync` at once, before it has synced the proposals that SYNC follows.",
        ["LinearizableSync"];
    ObserverConfirmsSync: "A leader counts an observer's `sync` as a voter's confirmation.",
        ["LinearizableSync"], Feature Observers;

    UnusedContainerReaped: "The reaper deletes a container that never had a child.",
        ["ReapedWhenDue"];
    ReaperStopped: "No container and no TTL znode is ever deleted.",
        ["ReaperLiveness"];
    QuotaNotEnforced: "A leader accepts writes that exceed a hard quota.",
        ["QuotaEnforced"];
    SessionNotUpgraded: "A local session stays local when it creates an ephemeral znode.",
        ["LocalSessions"];
    ReadOnlyForEveryone: "A read-only server accepts clients that do not allow read-only mode.",
        ["ReadOnlyMode"];
    AuditLogEmpty: "No server writes audit events.",
        ["AuditComplete"];
    PasswordsDerived: "Every session password is derived from the session id.",
        ["SecretPassword"];
    SessionKeyForgotten: "A server does not load the key of the session passwords.",
        ["FalseExpiry"];
    LaggingServerPromoted: "The operator promotes the least advanced server of a standby.",
        ["StandbyDurability"];

    WatchForgotten: "`getData` and `exists` set no watch.",
        ["EventBeforeData", "EventLost", "EventOrder", "WatchesKnown"], Feature OneShotWatches;
    RecursiveTakenForPersistent: "A recursive watch is set as a plain persistent watch.",
        ["EventBeforeData", "EventLost", "EventOrder", "EventUncalledFor", "WatchesKnown"],
        Feature RecursiveWatches;
    PersistentTakenForRecursive: "A plain persistent watch is set as a recursive watch.",
        ["EventBeforeData", "EventLost", "EventOrder", "EventUncalledFor", "WatchesKnown"],
        Feature PersistentWatches;
    RemoveWatchesIgnored: "`removeWatches` removes nothing.",
        ["EventUncalledFor", "EventOrder", "WatchesKnown"], Feature RemoveWatches;
    RearmedSilently: "A reconnected client does not receive the events that it missed.",
        ["WatchesSurviveReconnect"], Feature OneShotWatches;
    EventsLost: "Deletions trigger no watches.",
        ["EventBeforeData", "EventLost", "EventOrder"];
    EarlyPiecesUntold: "Only the last chunk of a large transaction triggers watches.",
        ["EventBeforeData", "EventLost", "EventOrder"], Feature Chunking;
    EventsLeak: "Watch events are sent without a READ permission check (CVE-2024-23944).",
        ["EventUncalledFor", "EventOrder"], Feature Acls;

    LastZxidForgotten: "A server accepts a client that has seen a newer zxid than its own.",
        ["MonotonicSession"];
    TimeoutIgnored: "A session gets a different timeout than it requested.",
        ["SessionTimeout"];
    AnswersSwapped: "Every fiftieth response is swapped with the next one.",
        ["FifoReplies", "MonotonicSession"];
    MultiReadShort: "A `multiRead` response lacks its last result.",
        ["ReadState"], Feature MultiRead;
    GrandchildrenUncounted: "`getAllChildrenNumber` counts only the direct children.",
        ["ReadState"], Feature Depth;
    StatOfChildrenStale: "`exists` returns a stale `pzxid`.",
        ["StatConsistent"];

    CommittedWriteSentAgain: "A write that was committed during a hold is sent again.",
        ["Integrity", "RequestOutcome", "MultiAtomic", "SequenceNumbers"];
    HeldWritesReordered: "The unanswered writes are sent again in reverse order after a hold.",
        ["SessionOrder", "NoReadAhead", "ReadYourWrites"];
    MissedEventsLost: "The transactions that a server applies during a hold trigger no watches.",
        ["EventBeforeData", "EventLost", "EventOrder"];
    AnswersWithoutLeader: "A server answers reads and pings during a hold.",
        ["SilentWithoutLeader"];
    HeldWithoutBound: "A connection is held for more than a third of its session timeout.",
        ["HoldBound"];

    WriteRepeatedAfterCrash: "A session moves after a crash although its unanswered write was executed.",
        ["Integrity", "RequestOutcome", "MultiAtomic", "SequenceNumbers"];
    EventMissedAfterCrash: "A session moves after a crash without its watches.",
        ["EventBeforeData", "EventLost", "EventOrder"];

    AclLostOnRestart: "A restart loses the ACLs of znodes (ZOOKEEPER-4846).",
        ["RecoveredState", "AclEnforced"], Feature Acls;
    EphemeralKept: "A restart restores an ephemeral znode of a closed session (ZOOKEEPER-2355, 4837).",
        ["RecoveredState", "EqualDigests"];
}

impl InjectedBug {
    /// Returns how many of five clients mostly send `sync` and reads. Writes would delay those.
    pub(crate) fn syncing_clients_of_five(self) -> u64 {
        match self {
            Self::SyncWithoutQuorum => 1,
            Self::ObserverConfirmsSync | Self::SyncBeforeOwnFsync => 3,
            _ => 0,
        }
    }

    /// Biases `profile` toward runs that expose this bug. Unrelated faults tend to erase its
    /// effects.
    pub(crate) fn favor(self, profile: &mut Profile) {
        match INJECTED_BUGS[self as usize].needs {
            // The leader must stay unaware of its successor for a long time.
            _ if self == Self::SyncWithoutQuorum => {
                (profile.faults, profile.clients) = (vec![Fault::Pause, Fault::Isolate], 5);
            }
            // The voters must replace a leader that the observer still hears.
            _ if self == Self::ObserverConfirmsSync && !profile.is_standalone => {
                profile.faults = vec![Fault::Cut];
                (profile.voters, profile.observers, profile.clients) = (3, 2, 8);
                (profile.joiners, profile.administrators) = (0, 0);
                (profile.session_timeout_ms, profile.outage_us) = (10_000, (SECOND, 2 * SECOND));
                profile.failure_timeout_ms = 150;
                profile.tick_ms = 500;
                profile.sync_limit_ticks = 5;
            }
            // One follower must sync long before the other, and its ACK must be slow.
            _ if self == Self::SyncBeforeOwnFsync => {
                (profile.faults, profile.clients) = (vec![Fault::OneWayCut], 5);
                (profile.delay_us, profile.sync_us) = ((50, 200), (100, 100_000));
                profile.think_us = (1_000, 20_000);
                (profile.fault_every_us, profile.outage_us) = (100_000, (20_000, 60_000));
            }
            // A server must stay cut off for longer than a session lasts.
            _ if self == Self::AnswersWithoutLease => {
                profile.faults = vec![Fault::Cut, Fault::OneWayCut];
                (profile.tick_ms, profile.sync_limit_ticks) = (500, 5);
                (profile.session_timeout_ms, profile.outage_us) = (2_000, (2 * SECOND, 4 * SECOND));
            }
            // Only a restart reads the damaged data.
            Needs::Faults(
                &[media_fault @ (Fault::BitRot | Fault::ReadError | Fault::MisdirectedWrite)],
            ) => {
                profile.faults = vec![media_fault, Fault::Kill, Fault::Kill];
            }
            Needs::Faults(&[Fault::HalfOpenLink]) => profile.faults = vec![Fault::HalfOpenLink],
            Needs::Faults(faults) => profile.faults.extend(faults),
            Needs::Feature(Feature::MinorityFaults) => profile.has_minority_faults = true,
            Needs::Feature(_) | Needs::Nothing => {}
        }
    }
}

/// The state that an injected bug keeps for one process.
#[derive(Debug, Default)]
pub(crate) struct BugState {
    /// The number of times that the bug could have triggered.
    pub(crate) opportunities: u64,
    /// The sessions that have sent `closeSession`.
    pub(crate) closing: BTreeSet<SessionId>,
    /// The packets of the latest transaction of a DIFF, which are delayed.
    pub(crate) delayed: Vec<Message>,
    /// The appends that have not been reported early.
    pub(crate) appends: BTreeMap<Zxid, AppendId>,
    /// A request that is delayed until after the next one.
    late: Option<Input>,
    /// The client, attempt and session of each connection whose client vanished without closing it.
    pub(crate) lost_clients: Vec<(usize, u32, SessionId)>,
    /// The replacement for each packet that the core has emitted and not sent yet. `None` keeps the
    /// packet.
    pub(crate) sends: VecDeque<Option<Vec<Message>>>,
}

impl BugState {
    pub(crate) fn is_due(&mut self, one_in: u64) -> bool {
        self.opportunities += 1;
        self.opportunities.is_multiple_of(one_in)
    }

    /// Delays every twentieth request until after the next one. Returns the requests to deliver
    /// now.
    pub(crate) fn swap(&mut self, request: Input) -> Vec<Input> {
        if self.late.is_none() && self.is_due(20) {
            self.late = Some(request);
            return Vec::new();
        }
        [request].into_iter().chain(self.late.take()).collect()
    }
}
