//! Decides whether a server, or its leadership, may be taken away now.
//!
//! A module proposes a [`Disruption`], and [`Gate::permit`] applies the pause, the fence, the
//! maintenance windows, the priority, the settling time and the majority. The steps that restart a
//! server or transfer leadership need the resulting [`Permit`], which no other module can create.
//!
//! The rules use these states of a server:
//!
//! - *Up*: it serves clients and is in sync with the leader.
//! - *Stopped*: it has a pod, and the kubelet reports that its container is not running. A server
//!   that is not up need not be stopped. It may be loading its data, or be cut off.
//! - *Settled*: it has been up for `spec.rollout.minReadySeconds`. In a rollout, and before a move
//!   to another storage class, a server that keeps crashing must be up for longer: see
//!   [`settling_seconds`].
//! - *Fenced*: it reports that it is fenced, or a directive fences it at its next start. It then
//!   neither votes nor touches its volume.
//!
//! [`OlderServer`] is the one check for servers that the operator no longer supports.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::time::Duration;

use super::majority::{self, Shortfall};
use super::window::{self, Closed};
use crate::model::desired::Desired;
use crate::model::ensemble::{Member, ZoneName};
use crate::model::quorum::ServerId;
use crate::model::reasons::{Reason, string_enum};
use crate::model::release::Release;
use crate::model::revision::Revision;
use crate::observed::memory::Age;
use crate::observed::quorum_view::QuorumView;
use crate::observed::server::Server;
use crate::observed::wrong_data::is_out_of_service;

/// How long a crash-looping server must stay ready to count as healthy. The kubelet resets its
/// backoff after the same time.
const CRASHED_READY_SECONDS: i64 = 600;

string_enum! {
    /// The changes that exclude each other, in order of priority. A reconcile plans only the first
    /// that has work, and new volumes also wait for an earlier change that is in progress.
    Change {
        /// The restart of a server whose startup directives have changed.
        Directives,
        /// The addition or removal of voters.
        Members,
        /// A restart on another revision.
        Rollout,
        /// A restart with the new password.
        Password,
        /// `kubectl rollout restart`.
        RolloutRestart,
        /// The write of the members ConfigMap, with the outcome of the changes above.
        MemberTable,
        /// New volumes for a server whose own are lost, or on request.
        LostVolumes,
        /// A move to another storage class.
        StorageClass,
    }
}

/// What a restart or a transfer of leadership is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Disruption {
    /// A restart on a new revision.
    Revision,
    /// `kubectl rollout restart`.
    RolloutRestart,
    /// A move to another storage class.
    StorageClass,
    /// A transfer to one of `spec.preferredLeaderZones`, or without any to a larger zone.
    PreferredZone,
    /// A restart with the new password.
    Password,
    /// A transfer that `spec.leaderTransfer` requests.
    RequestedTransfer,
    /// New volumes for a server whose own are lost, or on request.
    Replacement,
    /// A restart that fences a server, resyncs it, or tells it the current voters.
    Directive,
    /// The restart that ends a fence.
    Unfence,
    /// The rest of a move to another storage class, after a PVC of the server was deleted.
    BegunMove,
    /// A restart that brings a server back to the last good revision.
    Revert,
    /// The restart of a server that is stuck on its revision while there is no quorum.
    WithoutQuorum,
    /// The restart of the survivor of a recovery.
    Recovery,
    /// A transfer away from a tie-breaker.
    TieBreaker,
    /// The deletion of a pod that belongs to no member, or that has never run.
    Unneeded,
    /// A resize in place. It takes no server away, and so waits for no maintenance window.
    Resize,
}

/// Why a disruption happens, which decides whether it waits for a maintenance window.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// It follows from the spec, and can wait. The update of a server that stays down is a repair.
    Planned,
    /// A user has asked for it now.
    Requested,
    /// It brings back what is broken.
    Repair,
}

impl Disruption {
    /// Returns the kind of the disruption.
    pub fn kind(self) -> Kind {
        match self {
            Self::Revision | Self::RolloutRestart => Kind::Planned,
            Self::StorageClass | Self::PreferredZone => Kind::Planned,
            Self::Password | Self::RequestedTransfer | Self::Replacement => Kind::Requested,
            Self::Directive | Self::Unfence | Self::Resize => Kind::Requested,
            Self::BegunMove | Self::Revert | Self::WithoutQuorum => Kind::Repair,
            Self::Recovery | Self::TieBreaker | Self::Unneeded => Kind::Repair,
        }
    }

    /// Whether the disruption of `server` waits while `spec.rollout.paused` is true.
    fn obeys_pause(self, server: Option<&Server>) -> bool {
        match self {
            Self::Revision | Self::RolloutRestart | Self::StorageClass => true,
            Self::BegunMove | Self::Password | Self::Revert => true,
            Self::PreferredZone | Self::TieBreaker | Self::Resize => true,
            Self::Replacement => !server.is_some_and(Server::is_stopped),
            Self::RequestedTransfer | Self::Directive | Self::Unfence => false,
            Self::WithoutQuorum | Self::Recovery | Self::Unneeded => false,
        }
    }

    /// Whether the disruption waits while a server of the same group is fenced.
    fn obeys_fence(self) -> bool {
        match self {
            Self::Revision | Self::RolloutRestart | Self::StorageClass => true,
            Self::BegunMove | Self::Password | Self::Revert | Self::Replacement => true,
            Self::PreferredZone | Self::TieBreaker | Self::Resize => false,
            Self::RequestedTransfer | Self::Directive | Self::Unfence => false,
            Self::WithoutQuorum | Self::Recovery | Self::Unneeded => false,
        }
    }
}

/// Shows that the gate has allowed one disruption of one server. Its step uses it up.
#[derive(Debug)]
pub struct Permit {
    disruption: Disruption,
    member: Member,
}

impl Permit {
    /// Deleting the pod of a non-member, or one that has never run, takes nothing away.
    pub fn unneeded_pod(member: &Member) -> Self {
        Self { disruption: Disruption::Unneeded, member: member.clone() }
    }

    /// Returns what the gate has allowed, and for which server.
    pub fn into_parts(self) -> (Disruption, Member) {
        (self.disruption, self.member)
    }
}

/// Why a disruption waits. It is displayed as a clause.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Blocker {
    /// The spec pauses restarts.
    #[error("spec.rollout.paused is true")]
    Paused,
    /// A voter is fenced.
    #[error("spec.maintenance.fenced is set")]
    Fenced,
    /// No maintenance window is open.
    #[error("{0}")]
    Window(Closed),
    /// The ensemble cannot do without the server.
    #[error("waiting because {0}")]
    Majority(#[from] Shortfall),
    /// A voter has only just come up, and may fail again.
    #[error("waiting until all voters have been up for {seconds} s")]
    Settling {
        /// The voter that has been up for the shortest time.
        server: ServerId,
        /// The time for which it must be up.
        seconds: i64,
        /// The rest of that time.
        left: Duration,
    },
    /// Any other cause.
    #[error("{0}")]
    Other(String),
}

impl Blocker {
    /// Returns [`Self::Other`].
    pub fn new(detail: impl Into<String>) -> Self {
        Self::Other(detail.into())
    }

    /// Returns the shortest time for which this lasts, or `Duration::MAX` if that is unknown.
    pub fn left(&self) -> Duration {
        if let Self::Settling { left, .. } = self { *left } else { Duration::MAX }
    }

    /// Returns the reason of the wait, if the spec asks for that wait.
    pub fn wait_reason(&self) -> Option<Reason> {
        match self {
            Self::Paused | Self::Fenced => Some(Reason::RolloutPaused),
            Self::Window(_) => Some(Reason::WaitingForWindow),
            Self::Majority(_) | Self::Settling { .. } | Self::Other(_) => None,
        }
    }
}

/// What the spec postpones. A rollout asks before it changes a template, because Kubernetes may
/// create a pod from that template at any time.
#[derive(Clone, Copy)]
pub struct Restrictions<'a> {
    /// The desired state of the ensemble.
    pub desired: &'a Desired,
    /// The state of the quorum.
    pub view: &'a QuorumView,
    /// How long each server has been in its state.
    pub ages: &'a BTreeMap<ServerId, Age>,
    /// Whether a server of the same group, the voters or a pool, is fenced.
    pub is_fenced: bool,
    /// The closed maintenance windows, unless the user has skipped them.
    pub closed: Option<Closed>,
    /// The revision whose Secrets and ConfigMaps an updated server needs, if it is known.
    pub revision: Option<&'a Revision>,
}

impl Restrictions<'_> {
    /// Checks that the spec allows `disruption` now, for `server` or else for a healthy server.
    ///
    /// # Errors
    /// Fails during a pause or a fence, and outside the windows, unless the disruption is exempt.
    pub fn check(&self, disruption: Disruption, server: Option<&Server>) -> Result<(), Blocker> {
        if disruption.obeys_pause(server) && self.desired.rollout.paused {
            return Err(Blocker::Paused);
        }
        if disruption.obeys_fence() && self.is_fenced {
            return Err(Blocker::Fenced);
        }
        let has_quorum = self.view.leader_view().is_some();
        let needs_repair = |server: &Server| {
            window::needs_repair(server, self.revision, self.age(server), has_quorum)
        };
        // A new storage class is no repair, because it deletes the server's data.
        let is_repair = disruption != Disruption::StorageClass && server.is_some_and(needs_repair);
        let needs_window = disruption.kind() == Kind::Planned && !is_repair;
        if needs_window && let Some(closed) = self.closed {
            return Err(Blocker::Window(closed));
        }
        Ok(())
    }

    fn age(&self, server: &Server) -> Duration {
        self.ages.get(&server.member.id).map(|age| age.stage).unwrap_or_default()
    }

    /// Returns the seconds until `server` has been in its state for `seconds`.
    fn seconds_left(&self, server: &Server, seconds: i64) -> u64 {
        seconds.unsigned_abs().saturating_sub(self.age(server).as_secs())
    }
}

/// The state that the gate judges, for the voters or for one pool.
pub struct Gate<'a> {
    /// What the spec postpones.
    pub restrictions: Restrictions<'a>,
    /// The servers of the group.
    pub servers: &'a [Server],
    /// Whether those are observers, which count towards no majority.
    pub is_pool: bool,
    /// The voters of all sites.
    pub voters: Vec<&'a Server>,
    /// The changes that are in progress, even if this reconcile has no step for them.
    pub in_progress: BTreeSet<Change>,
    /// Whether acknowledged writes may have been lost.
    pub suspects_write_loss: bool,
    /// The zones whose StatefulSet would create a pod from an outdated template.
    pub outdated_zones: BTreeSet<&'a ZoneName>,
}

impl Gate<'_> {
    /// Allows `disruption` for `server`, which for a transfer is the next leader.
    ///
    /// # Errors
    /// Fails with the first rule that the disruption must wait for.
    pub fn permit(&self, disruption: Disruption, server: &Server) -> Result<Permit, Blocker> {
        use Disruption as D;
        self.restrictions.check(disruption, Some(server))?;
        self.check_priority(disruption, server)?;
        let view = self.restrictions.view;
        let id = server.member.id;
        match disruption {
            D::Resize => {}
            D::PreferredZone | D::RequestedTransfer | D::TieBreaker => self.check_quorum()?,
            D::Unfence | D::WithoutQuorum | D::Recovery | D::Unneeded => {
                self.check_template(server)?;
            }
            D::Directive => {
                self.check_quorum()?;
                majority::check_stop(view, &[id])?;
                self.check_template(server)?;
            }
            // A quorum that serves without a stopped server does not need it. The kubelet's report
            // alone is no proof, because the server may have started since.
            D::RolloutRestart
                if server.is_stopped() && majority::check_restart(view, id).is_ok() =>
            {
                self.check_template(server)?;
            }
            // The new revision may be what brings the servers that are down back.
            D::Revision | D::Revert if !server.is_up() => self.check_restart(server)?,
            D::Revision | D::Revert | D::RolloutRestart | D::Password => {
                self.check_only_one(server)?
            }
            D::Replacement => {
                self.check_deletion(&[id])?;
                self.check_template(server)?;
                if !server.is_stopped() {
                    self.check_only_one(server)?;
                }
            }
            D::StorageClass | D::BegunMove => {
                self.check_only_one(server)?;
                self.check_all_settled(server)?;
            }
        }
        Ok(Permit { disruption, member: server.member.clone() })
    }

    /// Checks that a majority keeps every acknowledged write without the volumes of `leaving`.
    ///
    /// # Errors
    /// Fails as [`majority::check_deletion`] does.
    pub fn check_deletion(&self, leaving: &[ServerId]) -> Result<(), Shortfall> {
        let voters = self.voters.iter().copied();
        majority::check_deletion(self.restrictions.view, self.suspects_write_loss, voters, leaving)
    }

    /// Checks that no change with a higher priority is in progress. Only new volumes wait for one.
    fn check_priority(&self, disruption: Disruption, server: &Server) -> Result<(), Blocker> {
        let own = match disruption {
            Disruption::Replacement if server.is_up() => Change::LostVolumes,
            // With one of its two volumes the server cannot start, and the rollout waits for it.
            Disruption::BegunMove if server.is_stopped() => Change::Rollout,
            Disruption::StorageClass | Disruption::BegunMove => Change::StorageClass,
            _ => return Ok(()),
        };
        match self.in_progress.range(..own).next_back() {
            Some(Change::Members) => Err(Blocker::new("waiting for the membership change")),
            Some(_) => Err(Blocker::new("waiting for the rollout")),
            None => Ok(()),
        }
    }

    /// Checks that `server` would be the only voter that is down, and that it may restart.
    fn check_only_one(&self, server: &Server) -> Result<(), Blocker> {
        // Two servers with wrong data would wait for each other, and neither comes up by itself.
        let are_both_wrong = |other| is_out_of_service(other) && is_out_of_service(server);
        let mut voters = self.others(server).filter(|other| other.has_vote);
        if let Some(down) = voters.find(|voter| !voter.is_up() && !are_both_wrong(voter)) {
            return Err(Blocker::new(format!("waiting for server {} to come up", down.member.id)));
        }
        if self.is_pool {
            return Ok(());
        }
        self.check_restart(server)
    }

    /// Checks that a stable majority remains without `server`, that its next pod gets the right
    /// template, and that none of the other voters has only just come up.
    fn check_restart(&self, server: &Server) -> Result<(), Blocker> {
        self.check_quorum()?;
        majority::check_restart(self.restrictions.view, server.member.id)?;
        self.check_template(server)?;
        let seconds = self.restrictions.desired.rollout.min_ready_seconds;
        let seconds_left = |voter: &Server| self.restrictions.seconds_left(voter, seconds);
        let up = self.others(server).filter(|other| other.has_vote && other.is_up());
        let newest = up.max_by_key(|voter| (seconds_left(voter), voter.member.id));
        if let Some(newest) = newest
            && seconds_left(newest) > 0
        {
            let left = Duration::from_secs(seconds_left(newest));
            return Err(Blocker::Settling { server: newest.member.id, seconds, left });
        }
        Ok(())
    }

    /// New volumes take long to fill, so all other servers must be healthy, also those that crash.
    fn check_all_settled(&self, server: &Server) -> Result<(), Blocker> {
        for other in self.others(server) {
            let id = other.member.id;
            let seconds = settling_seconds(self.restrictions.desired, other);
            if !other.is_up() || self.restrictions.seconds_left(other, seconds) > 0 {
                let detail = format!("waiting until server {id} has been up for {seconds} s");
                return Err(Blocker::new(detail));
            }
        }
        Ok(())
    }

    fn check_quorum(&self) -> Result<(), Blocker> {
        match self.restrictions.view {
            QuorumView::Healthy(_) => Ok(()),
            _ => Err(Blocker::new("waiting for the quorum to be confirmed")),
        }
    }

    /// Checks that the next pod of `server` would not be created from an outdated template.
    fn check_template(&self, server: &Server) -> Result<(), Blocker> {
        if self.outdated_zones.contains(&server.member.zone) {
            let detail = "waiting for Kubernetes to observe the template of its StatefulSet";
            return Err(Blocker::new(detail));
        }
        Ok(())
    }

    fn others(&self, server: &Server) -> impl Iterator<Item = &Server> {
        self.servers.iter().filter(move |other| other.member != server.member)
    }
}

/// Returns how many seconds the server must be ready before another server is restarted.
pub fn settling_seconds(desired: &Desired, server: &Server) -> i64 {
    let minimum = desired.rollout.min_ready_seconds;
    if server.is_flapping() { minimum.max(CRASHED_READY_SECONDS) } else { minimum }
}

/// Why an ensemble counts as older than [`Release::OLDEST_SUPPORTED`]. An upgrade of the operator
/// changes no image, so this is an ordinary state. Whatever the ensemble uses keeps working, and
/// so does every disruption. Only the first use of a feature that such a server may lack waits.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum OlderServer {
    /// A server reports an older version.
    Reported {
        /// The name of its pod.
        pod: String,
        /// The version.
        version: String,
    },
    /// The pods have the fixed member list of the first release. This also shows while they are
    /// stopped.
    FixedMembers,
}

impl OlderServer {
    /// Checks the `version` that the server in `pod` reports.
    pub fn check(pod: &str, version: &str) -> Option<Self> {
        let is_older = Release::parse(version)? < Release::OLDEST_SUPPORTED;
        is_older.then(|| Self::Reported { pod: pod.to_owned(), version: version.to_owned() })
    }

    /// Checks `servers` and their last good revision. A server that does not respond has no
    /// version, and is therefore not older.
    pub fn find(servers: &[Server], last_good: Option<&Revision>) -> Option<Self> {
        let reported = servers.iter().find_map(|server| {
            Self::check(&server.member.pod, server.report.as_ref()?.version.as_deref()?)
        });
        let has_fixed_members = last_good.is_some_and(Revision::has_fixed_members);
        reported.or(has_fixed_members.then_some(Self::FixedMembers))
    }
}

impl fmt::Display for OlderServer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Reported { pod, version } => write!(f, "Pod {pod} runs release {version}.")?,
            Self::FixedMembers => f.write_str("The pods were created by release 0.1.0.")?,
        }
        f.write_str(
            " Upgrade to 0.10.0 first, by way of 0.9.0 if the servers are older: set \
             spec.version or spec.image of the ZabCluster.",
        )
    }
}
