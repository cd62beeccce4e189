//! The deadline and the next action of everything that the operator can wait for.
//!
//! Every wait has a [`Reason`], and [`Reason::rule`] matches all of them without a wildcard. So a
//! new reason does not compile until it has a deadline and a next action.

use std::time::Duration;

use crate::model::reasons::Reason;

/// When a wait sets `Stalled`, and what the user should do then. A next action is an instruction in
/// lower case, without a full stop.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Rule {
    /// The wait stalls immediately. Only an administrator can end it, and its message says how.
    NeedsAdministrator,
    /// The wait stalls after this time without progress. The string is the next action.
    After(Duration, &'static str),
    /// The wait stalls after this time plus the time that the spec allows for one server restart.
    /// The string is the next action.
    AfterRestart(Duration, &'static str),
    /// The spec asks for the wait, so it never stalls.
    Requested,
}

/// The deadline for failing requests, which are retried at least twice in this time.
pub const RETRIES: Duration = Duration::from_mins(1);
/// The time within which a volume is expected to be provisioned and attached.
const NEW_VOLUME: Duration = Duration::from_mins(2);
/// The deadline for short waits. An election takes seconds, and Kubernetes marks a dead node within
/// this time.
pub const SHORT: Duration = Duration::from_mins(5);
/// The time within which a node autoscaler is expected to add a node.
pub const NEW_NODE: Duration = Duration::from_mins(10);
/// The deadline for starting a pod. It covers a new node, the image pull and the volume attachment.
pub const START: Duration = Duration::from_mins(15);

/// The default next action for a step that keeps failing.
pub const CHECK_STEP: &str = "fix the error in this message; check the operator's RBAC rules, \
    admission webhooks, quotas, and other controllers that write the object";
/// The next action for a step that succeeds but keeps being undone.
pub const CHECK_WRITERS: &str = "find the controller or the webhook that keeps changing the \
    object";
/// The next action for a failed request or a stored object that cannot be parsed.
pub const CHECK_API_SERVER: &str = "fix the error in this message; if a request failed, check \
    the API server and the operator's RBAC rules";
const CHECK_POD: &str = "check the pod's events, its log (kubectl logs --previous) and its node";
const CHECK_SERVERS: &str = "check status.plan, status.members and the server logs";

impl Reason {
    /// Returns the rule for a wait with this reason.
    #[expect(clippy::too_many_lines, reason = "it is one table")]
    pub fn rule(self) -> Rule {
        use Rule::{After, AfterRestart, NeedsAdministrator, Requested};
        match self {
            // A preferred leader zone is retried on a schedule, and clients are served meanwhile.
            // Whatever blocks a replacement of volumes has a deadline of its own.
            Self::CaOverlap
            | Self::Fenced
            | Self::LeaderElsewhere
            | Self::Paused
            | Self::ReplacingVolumes
            | Self::RolloutPaused
            | Self::Standby
            | Self::Stopped
            | Self::WaitingForWindow => Requested,

            Self::CertificateInvalid
            | Self::CommittedWentBack
            | Self::DataLost
            | Self::ElectionStorm
            | Self::FenceInTheWay
            | Self::ForeignVoters
            | Self::MisplacedVolume
            | Self::NameTaken
            | Self::NodeGone
            | Self::NoEnsemble
            | Self::OtherEnsembleVolumes
            | Self::PoolMissing
            | Self::RecordDamaged
            | Self::RestoreBlocked
            | Self::RolloutHalted
            | Self::SiteRemoved
            | Self::StorageElsewhere
            | Self::UnmarkedVolumes
            | Self::Unreachable
            | Self::Unreadable
            | Self::UnsafeStep
            | Self::VolumeInOtherZone => NeedsAdministrator,
            // A wait gets this reason only after its own deadline: see `restarting::down_reason`.
            Self::CannotStart => After(Duration::ZERO, CHECK_POD),
            Self::InvalidSpec | Self::SizeUnknown => After(Duration::ZERO, "correct the spec"),
            Self::RecoveryRefused => {
                After(Duration::ZERO, "restore the missing servers, or change spec.recovery")
            }

            Self::ObjectsUnknown
            | Self::PodsUnknown
            | Self::ReconcileFailed
            | Self::RecordUnknown
            | Self::VolumesUnknown => After(RETRIES, CHECK_API_SERVER),
            Self::StepFailed => After(RETRIES, CHECK_STEP),
            Self::Applying => After(SHORT, CHECK_WRITERS),
            Self::CertificatePending => After(
                SHORT,
                "create the Secret; if cert-manager should, check that it is installed, and check \
                 its Certificate and its issuer",
            ),
            Self::CertificatesUpdating => After(
                SHORT,
                "check these servers' logs and nodes; replace a server that is permanently down",
            ),
            Self::TlsChanging => AfterRestart(START, "check the status of the observer pools"),
            Self::StorageClassChanging => AfterRestart(
                START,
                "check the events of the PVCs and pods, or revert the storage class in the spec",
            ),
            Self::StorageClassUnproven => After(
                NEW_VOLUME,
                "fix the cause, or correct or revert the storage class in the spec",
            ),
            // A node is also drained for a reboot, which needs no administrator.
            Self::NodeDrained => After(NEW_NODE, "uncordon the node, or replace the volume"),
            Self::NodeCordoned => After(START, "uncordon the node, or replace the volume"),
            Self::TemplatePending => After(SHORT, "check that kube-controller-manager is running"),
            Self::RestoreFailed => After(
                RETRIES,
                "correct spec.bootstrap.fromBackup, its Secrets or the store; the Job retries by \
                 itself, and deleting it retries at once",
            ),
            Self::RestoreRunning => {
                After(START, "check the events and the log of the restore Job's pod, and its PVCs")
            }
            Self::Restoring => {
                After(SHORT, "delete the pod, so that it starts with the current ConfigMap")
            }
            Self::NoLeader | Self::NoQuorum => After(
                SHORT,
                "restore a majority of the servers, and check that they can reach each other on \
                 ports 2888 and 3888; if a majority is permanently lost, use spec.recovery",
            ),
            // This is longer than the deadline of `Unreachable`, which names a more specific cause.
            Self::QuorumUnknown | Self::TooFewSeen => After(
                NEW_NODE,
                "check the servers' nodes, and that the operator can reach the pods on port 7000",
            ),
            Self::ResizeRefused | Self::Resizing => After(START, "check the events of the PVCs"),
            Self::Founding | Self::StandbySyncing | Self::Starting => After(START, CHECK_SERVERS),
            Self::SourceUnreachable => After(
                SHORT,
                "check spec.bootstrap.fromZooKeeper, and that the pods can reach the source's \
                 quorum and election ports; if the source is permanently lost, promote the standby",
            ),
            Self::SourceRefuses => After(
                SHORT,
                "check that the source has a leader, and read its log; if it uses TLS or SASL \
                 between its servers, check tls and sasl in spec.bootstrap.fromZooKeeper",
            ),
            Self::PromotionRefused => {
                After(START, "remove the obstacle, or unset spec.bootstrap.fromZooKeeper.promote")
            }
            Self::Promoting => After(
                RETRIES,
                "bring up the pod; if it is permanently lost, set \
                 spec.bootstrap.fromZooKeeper.force, or use spec.recovery if it is the first voter",
            ),
            Self::AddressUnreachable => {
                After(START, "check the server's Service, its DNS record and the firewalls")
            }
            Self::SecretMissing => After(SHORT, "give each site the same Secrets"),
            Self::SitesDiffer => After(START, "apply the same ZabCluster in all sites"),
            Self::WaitingForSite => AfterRestart(
                START,
                "check the status in the other sites, their Secrets, and the network between the \
                 sites; if a site is permanently gone, set its state to Lost",
            ),
            Self::Stopping => AfterRestart(SHORT, "check why the pods do not terminate"),
            Self::Confirming => AfterRestart(
                SHORT,
                "check the server logs for repeated elections and lost connections",
            ),
            Self::MemberDown | Self::MembersDown | Self::Settling => AfterRestart(START, CHECK_POD),
            Self::Fencing
            | Self::MajorityAtRisk
            | Self::MembersChange
            | Self::NoServerReady
            | Self::NotFounded
            | Self::RollingRestart
            | Self::RolloutInProgress => AfterRestart(START, CHECK_SERVERS),

            // These reasons describe states and are not used for waits. If one were, it would stall
            // too.
            Self::AllUp
            | Self::AlreadyBootstrapped
            | Self::AnyZoneMayFail
            | Self::AsSpecified
            | Self::CertificateExpiring
            | Self::Complete
            | Self::LikelyMistake
            | Self::ManualTls
            | Self::NoZones
            | Self::NotStalled
            | Self::OlderServer
            | Self::OtherDefault
            | Self::Plaintext
            | Self::QuorumServes
            | Self::Ready
            | Self::SeparateNodes
            | Self::Serving
            | Self::SharedNode
            | Self::SharedZone
            | Self::TlsRequired
            | Self::TreeFull
            | Self::TurnedOff
            | Self::UpToDate
            | Self::Valid
            | Self::ZoneTooBig => After(SHORT, CHECK_SERVERS),
        }
    }

    /// Whether a wait with this reason stalls immediately.
    pub fn needs_administrator(self) -> bool {
        matches!(self.rule(), Rule::NeedsAdministrator | Rule::After(Duration::ZERO, _))
    }
}

/// Builds the message of `Stalled` from the cause, the deadline that has passed, and the next
/// action.
pub fn message(cause: &str, deadline: Duration, next_action: &str) -> String {
    let cause = cause.trim_end_matches('.');
    match deadline.as_secs() / 60 {
        0 => format!("{cause}. Next: {next_action}."),
        minutes => format!("{cause}. No progress for {minutes} min. Next: {next_action}."),
    }
}
