//! Ghost state: facts about each server that the simulator tracks and the server cannot see.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::Bound::{Excluded, Unbounded};

use replica::{PasswordState, SessionId};
use zab::{Epoch, Epochs, LinkId, MemberStatus, Millis, Phase, Zxid};

use crate::coverage::{Coverage, Role};
use crate::history::{EMPTY, Histories, NodeId};
use crate::members::ModelMembers;
use crate::model::Model;
use crate::trace::{Time, Violation};

/// The last handshake packet in one direction of a quorum link.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum HandshakeStage {
    #[default]
    Nothing,
    /// LEADERINFO from a leader; FOLLOWERINFO or OBSERVERINFO from a learner.
    Epoch,
    /// DIFF, TRUNC or SNAP from a leader; ACKEPOCH from a learner.
    Plan,
    /// NEWLEADER from a leader; its ACK from a learner.
    NewLeader,
    /// UPTODATE from a leader; its ACK from a learner.
    UpToDate,
}

/// The ghost state of one end of a link.
#[derive(Debug, Default)]
pub(super) struct LinkGhost {
    pub(super) sent: HandshakeStage,
    pub(super) received: HandshakeStage,
    /// The last proposal sent, or the target of TRUNC or SNAP.
    pub(super) proposed: Option<Zxid>,
    /// The proposals that were sent and not committed yet.
    pub(super) uncommitted: VecDeque<Zxid>,
    /// The last proposal acknowledged.
    pub(super) acked: Option<Zxid>,
}

/// The ghost state of one server's disk.
#[derive(Clone, Debug, Default)]
pub(crate) struct DiskGhost {
    /// The history that was submitted to the store.
    pub(crate) written: NodeId,
    /// The history that the store reported as durable.
    pub(crate) floor: NodeId,
    /// The history that the durability watermarks cover even if one place on the disk is damaged.
    /// It excludes the newest write.
    pub(super) watermarked: NodeId,
    /// The history of a snapshot that is being installed, which a recovery may find instead.
    pub(super) alternative: Option<NodeId>,
    pub(crate) epochs: Epochs,
    /// The version of the current configuration that is saved on the disk.
    pub(super) configured: Zxid,
    /// The epoch saves in flight, each with the history that must be durable before it.
    pub(super) pending_epochs: VecDeque<(Epochs, NodeId)>,
}

/// The ghost state of one server.
#[derive(Debug)]
pub(crate) struct ServerGhost {
    /// The log as the core sees it. Index *i* holds the history of the first *i* + 1 transactions.
    pub(super) chain: Vec<NodeId>,
    /// The number of logged transactions that are applied to the tree.
    pub(super) applied: usize,
    /// The number of truncations and snapshot installations in progress.
    pub(super) restoring: usize,
    /// The history of the last snapshot received by SNAP.
    pub(crate) incoming: NodeId,
    /// The histories of the snapshots that the log thread has yet to install.
    pub(super) installing: VecDeque<NodeId>,
    pub(crate) disk: DiskGhost,
    /// Whether the server has an empty or replaced disk and has not adopted a leader's history
    /// since.
    pub(crate) is_untrusted: bool,
    /// Whether that replaced disk is an old copy.
    pub(crate) is_copy: bool,
    /// The highest epoch that the server ever saved as current.
    pub(super) adopted: Epoch,
    /// The version of the server's current configuration.
    pub(super) configured: Zxid,
    pub(super) member_status: MemberStatus,
    /// The last zxid that the server proposed.
    pub(super) broadcast: Zxid,
    /// The number of transactions that the server had delivered at its last check as leader.
    pub(super) delivered_as_leader: usize,
    /// The epoch that the server leads, in phase 2 or 3.
    pub(super) leads: Option<Epoch>,
    pub(super) links: BTreeMap<LinkId, LinkGhost>,
    /// The role and phase in the server's last status.
    pub(super) role_and_phase: (Role, Phase),
    /// When the process last saw activity of each session, on its own clock.
    pub(super) sessions_touched_at: BTreeMap<SessionId, Millis>,
    /// The links that the process has closed. It ignores any further packets on them.
    pub(super) closed_links: BTreeSet<LinkId>,
    /// For each link name, the link and the number of its newest request for a lease.
    pub(super) lease_requests: BTreeMap<i64, (LinkId, u64)>,
    /// When the server started to lead.
    pub(super) leads_since: Millis,
    /// The last zxid that the server had applied when it last proposed or changed its role.
    pub(super) applied_at_proposal: Zxid,
    /// The server's clock at its last input.
    pub(super) clock: Millis,
    /// The process's password state. That of an earlier release has no key.
    pub(super) passwords: PasswordState,
}

impl ServerGhost {
    fn new(is_untrusted: bool) -> Self {
        Self {
            chain: Vec::new(),
            applied: 0,
            restoring: 0,
            incoming: EMPTY,
            installing: VecDeque::new(),
            disk: DiskGhost::default(),
            is_untrusted,
            is_copy: false,
            adopted: Epoch(0),
            configured: Zxid::ZERO,
            member_status: MemberStatus::Looking,
            broadcast: Zxid::ZERO,
            delivered_as_leader: 0,
            leads: None,
            links: BTreeMap::new(),
            role_and_phase: (Role::Looking, Phase::Election),
            sessions_touched_at: BTreeMap::new(),
            closed_links: BTreeSet::new(),
            lease_requests: BTreeMap::new(),
            leads_since: Millis::default(),
            applied_at_proposal: Zxid::ZERO,
            clock: Millis::default(),
            passwords: PasswordState::default(),
        }
    }

    pub(crate) fn is_serving(&self) -> bool {
        self.member_status != MemberStatus::Looking
    }

    /// Returns the epoch in which the server serves, as leader or learner.
    pub(super) fn epoch(&self) -> Option<Epoch> {
        match self.member_status {
            MemberStatus::Looking => None,
            MemberStatus::Leading { epoch } | MemberStatus::Following { epoch, .. } => Some(epoch),
        }
    }

    /// Returns the history of the server's log.
    pub(super) fn tip(&self) -> NodeId {
        self.chain.last().copied().unwrap_or(EMPTY)
    }

    /// Returns the history that is applied to the server's tree.
    pub(crate) fn in_tree(&self) -> NodeId {
        self.applied.checked_sub(1).map_or(EMPTY, |position| self.chain[position])
    }
}

/// A proposed reconfiguration.
#[derive(Debug)]
pub(crate) struct ProposedChange {
    pub(super) before: ModelMembers,
    pub(crate) after: ModelMembers,
    /// The history that ends with this change.
    pub(super) node: NodeId,
}

/// The session, the operation, the znode and the success of an audit event.
pub(super) type AuditKey = (i64, &'static str, Option<String>, bool);

/// How often an audit event was logged, and how often a client got the response that belongs to it.
#[derive(Debug, Default)]
pub(super) struct AuditCounts {
    pub(super) logged: i64,
    pub(super) answered: i64,
}

/// All ghost state, and the first violation.
#[derive(Debug)]
pub(crate) struct Check {
    pub(crate) histories: Histories,
    pub(crate) servers: Vec<ServerGhost>,
    /// All transactions that any serving server applied, in order.
    pub(super) committed: Vec<NodeId>,
    /// The committed membership.
    pub(crate) members: ModelMembers,
    /// The membership at the start of the run.
    pub(super) initial_members: ModelMembers,
    /// The reconfigurations that leaders have proposed, by zxid.
    pub(super) changes: BTreeMap<Zxid, ProposedChange>,
    pub(super) leaders: BTreeMap<Epoch, usize>,
    /// The epochs whose leaders got as far as to propose transactions.
    pub(super) broadcast_epochs: BTreeSet<Epoch>,
    /// The histories that leaders created by proposing in their own epochs.
    pub(super) proposals: BTreeSet<NodeId>,
    /// Whether the server is standalone and therefore has no leader epochs.
    pub(super) is_standalone: bool,
    /// The number of hosts whose commits do not count, because a standby serves the clients.
    pub(crate) source_hosts: usize,
    /// Whether that standby is promoted. The source's membership changes then no longer apply.
    pub(super) is_promoted: bool,
    pub(crate) model: Model,
    /// The hosts that were asked for a session that they cannot know in read-only mode, or whose
    /// key they lack.
    pub(super) may_refuse: BTreeSet<(usize, i64)>,
    /// The password state under which each session began.
    pub(super) session_keys: BTreeMap<i64, PasswordState>,
    /// The sessions whose client has been given the derived password.
    pub(super) given_derived: BTreeSet<i64>,
    /// The sessions whose expiry was committed in the current step.
    pub(super) unchecked_expiries: Vec<i64>,
    /// Whether a server without leases has ever run.
    pub(crate) has_lacked_leases: bool,
    /// Whether a server that needs derived passwords has ever run.
    pub(crate) has_needed_derived: bool,
    pub(super) audited: BTreeMap<AuditKey, AuditCounts>,
    pub(crate) coverage: Coverage,
    /// The maximum size of a client frame that servers accept.
    pub(super) frame_bytes_max: usize,
    pub(crate) now: Time,
    violation: Option<Violation>,
}

impl Check {
    /// Creates the ghost state for `servers` servers. Those outside `members` may join later.
    pub(crate) fn new(
        servers: usize,
        members: ModelMembers,
        is_standalone: bool,
        frame_bytes_max: usize,
    ) -> Self {
        let servers = (0..servers).map(|host| ServerGhost::new(members.member(host).is_none()));
        Self {
            histories: Histories::new(),
            servers: servers.collect(),
            committed: Vec::new(),
            leaders: BTreeMap::new(),
            broadcast_epochs: BTreeSet::new(),
            proposals: BTreeSet::new(),
            is_standalone,
            source_hosts: 0,
            is_promoted: false,
            model: Model::new(&members),
            initial_members: members.clone(),
            members,
            changes: BTreeMap::new(),
            may_refuse: BTreeSet::new(),
            session_keys: BTreeMap::new(),
            given_derived: BTreeSet::new(),
            unchecked_expiries: Vec::new(),
            has_lacked_leases: false,
            has_needed_derived: false,
            audited: BTreeMap::new(),
            coverage: Coverage::default(),
            frame_bytes_max,
            now: 0,
            violation: None,
        }
    }

    /// Records a violation. Only the first one is kept, since later ones may be its consequences.
    pub(crate) fn fail(&mut self, check: &'static str, message: impl Into<String>) {
        if self.violation.is_none() {
            let message = message.into();
            self.violation = Some(Violation { check, message, at_us: self.now });
        }
    }

    pub(crate) fn violation(&self) -> Option<&Violation> {
        self.violation.as_ref()
    }

    /// Whether a server still serves in an epoch although a later one has committed a write.
    pub(crate) fn is_deposed(&self, host: usize) -> bool {
        let newest = self.histories.zxid(self.committed()).epoch();
        self.servers[host].epoch().is_some_and(|epoch| epoch < newest)
    }

    /// Ends the local sessions of a server that stops or closes all its connections.
    pub(crate) fn drop_local_sessions(&mut self, host: usize) {
        let own = self.model.local.values_mut().filter(|it| it.host == host);
        own.for_each(|it| it.is_dropped = true);
    }

    /// Returns the committed history.
    pub(crate) fn committed(&self) -> NodeId {
        self.committed.last().copied().unwrap_or(EMPTY)
    }

    /// Returns the memberships of the proposed but uncommitted changes. Some of those changes may
    /// already be lost.
    pub(crate) fn proposed(&self) -> impl Iterator<Item = &ModelMembers> {
        let committed = self.histories.zxid(self.committed());
        self.changes.range((Excluded(committed), Unbounded)).map(|(_, change)| &change.after)
    }

    pub(crate) fn committed_len(&self) -> usize {
        self.committed.len()
    }
}

/// Returns the name of a server in traces and violations.
pub(crate) fn name(host: usize) -> String {
    format!("s{}", host + 1)
}
