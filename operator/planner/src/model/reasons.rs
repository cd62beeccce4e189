//! Condition types, condition reasons and event reasons.
//!
//! These strings are a public interface. Each is defined once here, and a test checks that the
//! reference manual lists them all.

use std::fmt;

/// Declares an enum whose variants convert to their own names as strings.
macro_rules! string_enum {
    ($(#[$doc:meta])* $name:ident { $($(#[$about:meta])* $variant:ident,)* }) => {
        $(#[$doc])*
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub enum $name { $($(#[$about])* $variant,)* }

        impl $name {
            /// All variants, in declaration order.
            pub const ALL: &[Self] = &[$(Self::$variant),*];

            /// Returns the name of the variant.
            pub fn as_str(self) -> &'static str {
                match self { $(Self::$variant => stringify!($variant),)* }
            }
        }

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str(self.as_str())
            }
        }
    };
}

pub(crate) use string_enum;

string_enum! {
    /// The type of a condition.
    ConditionType {
        /// Whether there is a quorum, all servers are up, and the whole spec is applied.
        Ready,
        /// Whether clients are being served.
        Available,
        /// Whether a change is in progress.
        Progressing,
        /// Whether a server is down, a step failed, a rollout is halted or the tree is full.
        Degraded,
        /// Whether a majority follows one leader.
        QuorumHealthy,
        /// Whether the quorum would survive the loss of any one zone.
        ZoneFailureTolerant,
        /// Whether the membership matches the spec.
        MembershipInSync,
        /// Whether all volumes have at least the size in the spec.
        StorageResized,
        /// Whether this operator's default image differs from the one in use.
        UpdateAvailable,
        /// Whether a wait or an error has made no progress past its deadline.
        Stalled,
        /// Whether a majority is lost and will not return without a recovery.
        RecoveryRequired,
        /// Whether each voter runs on a different node.
        VotersOnSeparateNodes,
        /// Whether all servers accept only TLS, from clients and from each other.
        Encrypted,
        /// Whether the servers' certificate, and the one that the spec asks for, are usable.
        CertificatesValid,
        /// Whether `spec.bootstrap.fromZooKeeper` has no effect because the ensemble has data.
        BootstrapIgnored,
        /// Whether the applied spec has settings that are probably mistakes.
        SpecWarning,
        /// Whether a silent leader is replaced only after `syncLimit`.
        FastFailoverOff,
    }
}

string_enum! {
    /// The status of a condition.
    ConditionStatus {
        /// The condition holds.
        True,
        /// The condition does not hold.
        False,
        /// The operator cannot determine whether the condition holds.
        Unknown,
    }
}

impl From<bool> for ConditionStatus {
    fn from(yes: bool) -> Self {
        if yes { Self::True } else { Self::False }
    }
}

string_enum! {
    /// The reason of a condition or of a wait.
    Reason {
        /// The operator has not reached the outside address of a server yet.
        AddressUnreachable,
        /// All servers are up.
        AllUp,
        /// The ensemble or its PVCs existed before the spec named a source.
        AlreadyBootstrapped,
        /// The quorum would survive the loss of any one zone.
        AnyZoneMayFail,
        /// Objects are being updated to match the spec.
        Applying,
        /// The state matches the spec.
        AsSpecified,
        /// Applications have time to load a new CA.
        CaOverlap,
        /// A persistent problem keeps a server from starting or serving.
        CannotStart,
        /// The servers' certificate is about to expire, and its source has no newer one.
        CertificateExpiring,
        /// A certificate is expired, or servers could not use it.
        CertificateInvalid,
        /// A Secret with certificates does not exist yet.
        CertificatePending,
        /// Servers have not loaded the latest certificates yet.
        CertificatesUpdating,
        /// The ensemble lost committed transactions.
        CommittedWentBack,
        /// All servers match the spec.
        Complete,
        /// The operator is waiting for consecutive observations to agree.
        Confirming,
        /// So many servers are empty that no majority has the acknowledged writes.
        DataLost,
        /// The leader keeps changing.
        ElectionStorm,
        /// A fence prevents a quorum, or has not taken effect.
        FenceInTheWay,
        /// A server is fenced, as the spec requests.
        Fenced,
        /// A fence is requested, but the server may still participate.
        Fencing,
        /// The committed voters differ from the members that the operator knows.
        ForeignVoters,
        /// The ensemble is bootstrapping.
        Founding,
        /// The spec is invalid.
        InvalidSpec,
        /// The leader is not in a preferred zone.
        LeaderElsewhere,
        /// A setting is probably not what the user meant.
        LikelyMistake,
        /// Restarting the next server would leave no majority in sync.
        MajorityAtRisk,
        /// `spec.config` has TLS keys.
        ManualTls,
        /// A server is not up.
        MemberDown,
        /// The pool refers to a `ZabCluster` that does not exist.
        NoEnsemble,
        /// Members are joining or leaving, as the spec requests.
        MembersChange,
        /// Servers are not up.
        MembersDown,
        /// A server has another server's volume, and it is not safe to resync it.
        MisplacedVolume,
        /// An object with another owner has a name that the operator needs.
        NameTaken,
        /// No majority follows a leader.
        NoLeader,
        /// There is no quorum, so only servers that are not running are replaced.
        NoQuorum,
        /// A quorum exists, but no server is ready for clients.
        NoServerReady,
        /// The spec has no zones.
        NoZones,
        /// A restart waits, because the server could not return to the cordoned node of its volume.
        NodeCordoned,
        /// The volume of a server is on a node that is drained.
        NodeDrained,
        /// The volume of a server is on a node that is gone.
        NodeGone,
        /// The ensemble has not bootstrapped yet.
        NotFounded,
        /// No manual intervention is needed.
        NotStalled,
        /// The objects could not be read.
        ObjectsUnknown,
        /// A voter runs a release that lacks a feature.
        OlderServer,
        /// This operator's default image differs from the one in use.
        OtherDefault,
        /// Volumes hold the data of another ensemble, or of this ensemble with other members.
        OtherEnsembleVolumes,
        /// `spec.maintenance.paused` is set.
        Paused,
        /// Servers accept plaintext.
        Plaintext,
        /// The pods could not be listed.
        PodsUnknown,
        /// Observers still exist although their pool was deleted.
        PoolMissing,
        /// A standby is taking over from its source.
        Promoting,
        /// A promotion is requested, but could lose writes or leave two ensembles.
        PromotionRefused,
        /// A majority follows one leader.
        QuorumServes,
        /// Too few servers are observable to determine whether there is a quorum.
        QuorumUnknown,
        /// The ensemble is healthy and matches the spec.
        Ready,
        /// Reconciles fail before they can write the status.
        ReconcileFailed,
        /// The members ConfigMap is damaged.
        RecordDamaged,
        /// The bootstrap ConfigMap or the members ConfigMap could not be read or rebuilt.
        RecordUnknown,
        /// The requested recovery would lose more data than necessary.
        RecoveryRefused,
        /// A server is about to get empty volumes.
        ReplacingVolumes,
        /// The API server rejected a volume expansion.
        ResizeRefused,
        /// Volumes are being expanded.
        Resizing,
        /// Existing objects, or the removal of its source, keep a restore from running.
        RestoreBlocked,
        /// The last attempt to restore a backup failed.
        RestoreFailed,
        /// A backup is being restored.
        RestoreRunning,
        /// A server on restored data is about to start with a new ensemble id.
        Restoring,
        /// A rolling restart is in progress.
        RollingRestart,
        /// A restarted server did not become ready.
        RolloutHalted,
        /// A rolling restart temporarily reduces the fault tolerance.
        RolloutInProgress,
        /// The spec has paused restarts.
        RolloutPaused,
        /// A Secret that all sites share does not exist yet.
        SecretMissing,
        /// No two voters share a node.
        SeparateNodes,
        /// Clients are being served.
        Serving,
        /// A restarted server must stay up for a while before the next restart.
        Settling,
        /// Voters share a node.
        SharedNode,
        /// The ensemble has no zones, and so many voters run in one that its loss breaks the
        /// quorum.
        SharedZone,
        /// The other sites have removed the voters of this site.
        SiteRemoved,
        /// The spec of another site differs from this one.
        SitesDiffer,
        /// The size in the spec is not a valid quantity.
        SizeUnknown,
        /// The source of a standby is running, but no leader accepts the standby.
        SourceRefuses,
        /// A standby reaches no majority of its source.
        SourceUnreachable,
        /// The ensemble is a standby of another ensemble.
        Standby,
        /// The servers of a standby do not follow the source yet.
        StandbySyncing,
        /// The servers are starting.
        Starting,
        /// A step was rejected, or keeps failing.
        StepFailed,
        /// All servers are stopped, as the spec requests.
        Stopped,
        /// A stop is requested, but some servers may still be running.
        Stopping,
        /// Volumes are being replaced by those of another storage class.
        StorageClassChanging,
        /// A server keeps its volumes until a test shows that the new storage class works.
        StorageClassUnproven,
        /// The spec asks for volumes that the operator cannot give the ensemble.
        StorageElsewhere,
        /// The StatefulSet controller has not observed a new pod template yet.
        TemplatePending,
        /// The next TLS stage cannot start yet.
        TlsChanging,
        /// Servers accept only TLS.
        TlsRequired,
        /// Too few servers are observable.
        TooFewSeen,
        /// The leader refuses writes because the tree has reached its memory budget.
        TreeFull,
        /// The spec turns a feature off.
        TurnedOff,
        /// Claims without the operator's annotations may hold data.
        UnmarkedVolumes,
        /// A ready server does not respond to the operator.
        Unreachable,
        /// The resource cannot be parsed.
        Unreadable,
        /// The operator has dropped a step of its own that would have put the majority at risk.
        UnsafeStep,
        /// The image matches the spec and the operator's defaults.
        UpToDate,
        /// All servers have a valid certificate.
        Valid,
        /// A new volume was bound outside the zone of its server.
        VolumeInOtherZone,
        /// The PVCs could not be listed.
        VolumesUnknown,
        /// This site waits for the servers or the operator of another site.
        WaitingForSite,
        /// A planned change waits for a maintenance window.
        WaitingForWindow,
        /// A zone has too many voters.
        ZoneTooBig,
    }
}

impl Reason {
    /// The reasons for which servers are down intentionally.
    pub const STOP: [Self; 2] = [Self::Stopping, Self::Stopped];
    /// The reasons for which the operator does not apply the rest of the spec.
    pub const SUSPENDED: [Self; 3] = [Self::Paused, Self::Stopping, Self::Stopped];
}

/// The reason of an event.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EventReason {
    /// The spec names a source for an ensemble that existed before.
    BootstrapIgnored,
    /// A certificate was issued, or the servers' certificates were changed.
    CertificatesChanged,
    /// The ensemble lost committed transactions.
    CommittedWentBack,
    /// A condition changed to this status.
    Condition(ConditionType, ConditionStatus),
    /// The ensemble has bootstrapped.
    EnsembleFormed,
    /// The ensemble has started to bootstrap.
    EnsembleFounding,
    /// A leader was elected or re-elected.
    LeaderElected,
    /// Leadership is being transferred, on request or to a preferred zone.
    LeaderMoved,
    /// The voting configuration changed.
    MembersChanged,
    /// New servers are starting, and will vote once they are in sync.
    MembersJoining,
    /// Servers that were removed from the voting configuration are being stopped.
    MembersRemoved,
    /// The NetworkPolicy cannot be read or written.
    NetworkPolicyFailed,
    /// All servers run the target revision.
    RolloutComplete,
    /// Another operator manages the resource.
    OtherOperator,
    /// The superuser's Secret was missing or had no password, and got a new one.
    PasswordReplaced,
    /// A server of a standby becomes the first voter.
    Promoted,
    /// The servers of a standby follow the source again.
    PromotionCanceled,
    /// A requested promotion cannot proceed yet.
    PromotionRefused,
    /// The servers of a standby detach from the source.
    PromotionStarted,
    /// The ensemble starts as a standby.
    StandbyStarted,
    /// Reconciles fail before they can write the status.
    ReconcileFailed,
    /// A wait or an error has passed its deadline.
    Stalled,
    /// A majority is permanently lost.
    RecoveryRequired,
    /// The ensemble is being recovered from one survivor.
    RecoveryStarted,
    /// A restore has failed, or cannot continue.
    RestoreFailed,
    /// The ensemble already has data, so no backup is restored.
    RestoreSkipped,
    /// A restore has started.
    RestoreStarted,
    /// A backup was restored.
    RestoreSucceeded,
    /// A rollout was halted.
    RolloutHalted,
    /// The spec has paused a rollout.
    RolloutPaused,
    /// A rolling restart has started.
    RolloutStarted,
    /// A StatefulSet was scaled directly, and the operator has restored its replica count.
    ScaleReverted,
    /// A server is being restarted.
    ServerRestart,
    /// A step failed with an error.
    StepFailed,
    /// The resource cannot be parsed.
    Unreadable,
    /// A server restarted with an empty data directory.
    VolumeReplaced,
}

impl EventReason {
    /// The conditions whose changes produce events, each with the status that makes the event a
    /// warning.
    pub const REPORTED_CONDITIONS: [(ConditionType, Option<ConditionStatus>); 6] = [
        (ConditionType::CertificatesValid, Some(ConditionStatus::False)),
        (ConditionType::Ready, None),
        (ConditionType::Degraded, Some(ConditionStatus::True)),
        (ConditionType::QuorumHealthy, Some(ConditionStatus::False)),
        (ConditionType::ZoneFailureTolerant, None),
        (ConditionType::MembershipInSync, Some(ConditionStatus::False)),
    ];

    /// Returns all event reasons.
    pub fn all() -> Vec<Self> {
        let mut all = vec![
            Self::BootstrapIgnored,
            Self::CertificatesChanged,
            Self::CommittedWentBack,
            Self::EnsembleFormed,
            Self::EnsembleFounding,
            Self::LeaderElected,
            Self::LeaderMoved,
            Self::MembersChanged,
            Self::MembersJoining,
            Self::MembersRemoved,
            Self::NetworkPolicyFailed,
            Self::OtherOperator,
            Self::PasswordReplaced,
            Self::Promoted,
            Self::PromotionCanceled,
            Self::PromotionRefused,
            Self::PromotionStarted,
            Self::ReconcileFailed,
            Self::RecoveryRequired,
            Self::RecoveryStarted,
            Self::RestoreFailed,
            Self::RestoreSkipped,
            Self::RestoreStarted,
            Self::RestoreSucceeded,
            Self::Stalled,
            Self::StandbyStarted,
            Self::RolloutComplete,
            Self::RolloutHalted,
            Self::RolloutPaused,
            Self::RolloutStarted,
            Self::ScaleReverted,
            Self::ServerRestart,
            Self::StepFailed,
            Self::Unreadable,
            Self::VolumeReplaced,
        ];
        for (type_, _) in Self::REPORTED_CONDITIONS {
            all.extend(ConditionStatus::ALL.iter().map(|status| Self::Condition(type_, *status)));
        }
        all
    }
}

impl fmt::Display for EventReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Condition(type_, status) => write!(f, "{type_}{status}"),
            plain => write!(f, "{plain:?}"),
        }
    }
}
