//! The invariants of Zab, with the names from its specifications.

use bytes::Bytes;
use zab::{Epoch, MemberStatus, Membership, Millis, Phase, Status, Zxid};

use super::ghosts::{Check, name};
use crate::coverage::{RunProperty, role};
use crate::history::{Digests, EMPTY, NodeId};

impl Check {
    /// Records that a process started with the recovered history `node`.
    pub(super) fn on_started(&mut self, host: usize, node: NodeId) {
        let chain = self.path(node);
        let server = &mut self.servers[host];
        server.applied = chain.len();
        server.chain = chain;
        server.restoring = 0;
    }

    /// Records that a process stopped.
    pub(crate) fn on_stopped(&mut self, host: usize) {
        self.drop_local_sessions(host);
        let server = &mut self.servers[host];
        server.member_status = MemberStatus::Looking;
        server.leads = None;
        server.links.clear();
        server.sessions_touched_at.clear();
        server.leads_since = Millis::default();
        server.closed_links.clear();
        server.lease_requests.clear();
        server.installing.clear();
        server.chain.clear();
        server.applied = 0;
        server.restoring = 0;
    }

    fn path(&self, mut node: NodeId) -> Vec<NodeId> {
        let mut path = Vec::with_capacity(self.histories.len(node));
        while node != EMPTY {
            path.push(node);
            node = self.histories.parent(node);
        }
        path.reverse();
        path
    }

    /// Checks a transaction that the core appends to its log, as leader or learner.
    pub(crate) fn on_append(&mut self, host: usize, zxid: Zxid, payload: &Bytes) {
        let before = self.servers[host].tip();
        if !zxid.follows(self.histories.zxid(before)) {
            let message =
                format!("{} appends {zxid} after {}", name(host), self.histories.zxid(before));
            self.fail("ProposalConsistent", message);
        }
        let node = self.histories.append(before, zxid, payload);
        self.servers[host].chain.push(node);
        self.on_change(zxid, payload, node);
        if let MemberStatus::Leading { epoch } = self.servers[host].member_status {
            self.on_prepared(host, zxid);
            self.on_broadcast(host, epoch, node);
        }
    }

    /// Records which states a leader may have seen while it prepared `zxid`. It started after its
    /// previous proposal, and it may have applied a part of the next transaction.
    fn on_prepared(&mut self, host: usize, zxid: Zxid) {
        let server = &mut self.servers[host];
        let applied = self.histories.zxid(server.in_tree());
        let from = std::mem::replace(&mut server.applied_at_proposal, applied);
        let to = server.chain.get(server.applied).map_or(zxid, |it| self.histories.zxid(*it));
        self.model.prepared_between.insert(zxid.0, (from.0, to.0));
    }

    /// PrimaryIntegrity: before a leader proposes, it has delivered everything that any server
    /// delivered in earlier epochs.
    fn on_broadcast(&mut self, host: usize, epoch: Epoch, node: NodeId) {
        let zxid = self.histories.zxid(node);
        if !self.is_standalone && zxid.epoch() != epoch {
            let message = format!("{} leads epoch {epoch} and proposes {zxid}", name(host));
            return self.fail("PrimaryIntegrity", message);
        }
        self.proposals.insert(node);
        let before = std::mem::replace(&mut self.servers[host].broadcast, zxid);
        if before.epoch() == zxid.epoch() {
            return;
        }
        let mut earlier = self.committed();
        while self.histories.zxid(earlier).epoch() >= zxid.epoch() {
            earlier = self.histories.parent(earlier);
        }
        if !self.histories.contains(self.servers[host].in_tree(), earlier) {
            let missing = self.histories.zxid(earlier);
            let message =
                format!("{} proposes {zxid} without having delivered {missing}", name(host));
            self.fail("PrimaryIntegrity", message);
        }
    }

    /// Checks a truncation that the core requests.
    pub(crate) fn on_truncate(&mut self, host: usize, after: Zxid) {
        let Self { histories, servers, .. } = self;
        let server = &mut servers[host];
        server.chain.truncate(server.chain.partition_point(|node| histories.zxid(*node) <= after));
        server.restoring += 1;
        server.applied = server.applied.min(server.chain.len());
        if histories.zxid(server.tip()) != after {
            let message =
                format!("{} truncates after {after}, which is not in its log", name(host));
            self.fail("HistoryConsistency", message);
        }
    }

    /// Checks a snapshot installation that the core requests.
    pub(crate) fn on_install(&mut self, host: usize, zxid: Zxid) {
        let node = self.servers[host].incoming;
        let chain = self.path(node);
        let server = &mut self.servers[host];
        server.installing.push_back(node);
        server.chain = chain;
        server.applied = 0;
        server.restoring += 1;
        if self.histories.zxid(node) != zxid {
            let message = format!(
                "{} installs a snapshot as {zxid}, but the snapshot has a different zxid",
                name(host)
            );
            self.fail("HistoryConsistency", message);
        }
    }

    /// Checks a tree that was rebuilt up to `last`.
    pub(crate) fn on_restored(&mut self, host: usize, last: Zxid) {
        let Self { histories, servers, .. } = self;
        let server = &mut servers[host];
        server.restoring = server.restoring.saturating_sub(1);
        if server.restoring > 0 {
            return;
        }
        server.applied = server.chain.partition_point(|node| histories.zxid(*node) <= last);
        if histories.zxid(server.in_tree()) != last {
            let message =
                format!("{} rebuilt its tree as of {last}, which is not in its log", name(host));
            self.fail("HistoryConsistency", message);
        }
    }

    /// Checks a transaction that was applied to the tree.
    pub(crate) fn on_applied(&mut self, host: usize, zxid: Zxid) {
        let server = &mut self.servers[host];
        let next = server.chain.get(server.applied).copied();
        let Some(node) = next.filter(|node| self.histories.zxid(*node) == zxid) else {
            let message = format!("{} applies {zxid}, which is not next in its log", name(host));
            return self.fail("TotalOrder", message);
        };
        server.applied += 1;
        let (floor, is_serving) = (server.disk.floor, server.is_serving());
        // Only a server that serves knows that the transaction is committed.
        let bytes_max = if is_serving { self.model.features.unsynced_bytes_max } else { 0 };
        let (mut unsynced, mut bytes) = (node, 0);
        while !self.histories.contains(floor, unsynced) {
            self.coverage.on_run(RunProperty::AppliedBeforeSync);
            bytes += self.histories.payload(unsynced).len();
            unsynced = self.histories.parent(unsynced);
        }
        if bytes > bytes_max {
            let durable = self.histories.zxid(floor);
            let message =
                format!("{} applies {zxid}, but its log is durable only to {durable}", name(host));
            self.fail("AppliedIsDurable", message);
        }
        if is_serving {
            self.commit(host, node);
        }
    }

    /// Checks a partly applied transaction. It already triggers watches, so it must be committed.
    pub(crate) fn on_applying(&mut self, host: usize) {
        self.coverage.on_run(RunProperty::ChunkedApply);
        let server = &self.servers[host];
        match server.chain.get(server.applied).copied() {
            Some(node) => self.commit(host, node),
            None => self
                .fail("TotalOrder", format!("{} applies a transaction beyond its log", name(host))),
        }
    }

    /// Checks a delivered history against the global committed log, and extends that log if the
    /// history is longer.
    fn commit(&mut self, host: usize, node: NodeId) {
        let len = self.histories.len(node);
        if let Some(known) = len.checked_sub(1).and_then(|position| self.committed.get(position)) {
            if *known != node {
                self.fail_delivery(host, len, node, *known);
            }
            return;
        }
        if host < self.source_hosts {
            return;
        }
        if len > self.committed.len() + 1 {
            self.commit(host, self.histories.parent(node));
        }
        if node == EMPTY || self.violation().is_some() {
            return;
        }
        if self.histories.parent(node) != self.committed() {
            let message = format!("{} extends a history other than the committed one", name(host));
            return self.fail("PrefixConsistency", message);
        }
        self.check_order(host, node);
        self.committed.push(node);
        self.check_quorum("AckedIsDurableOnQuorum", || format!("{} applies it", name(host)));
        if let Some(change) = self.changes.get(&self.histories.zxid(node)) {
            self.coverage.on_run(RunProperty::Reconfigured);
            if self.members.voters().ne(change.after.voters()) {
                self.coverage.on_run(RunProperty::OtherVoters);
            }
            if change.after.has_groups() {
                self.coverage.on_run(RunProperty::Groups);
            }
            // A reconfiguration must also be durable on a majority of the new members.
            self.members = change.after.clone();
            self.check_quorum("AckedIsDurableOnQuorum", || format!("{} activates it", name(host)));
        }
        let (zxid, payload) = (self.histories.zxid(node), self.histories.payload(node).clone());
        self.on_committing(&payload);
        match self.model.apply(zxid, &payload) {
            Ok(digests) => self.check_digests(host, node, digests),
            Err((check, message)) => self.fail(check, message),
        }
        if let Some(property) = self.model.covered {
            self.coverage.on_run(property);
        }
    }

    /// Reports that two servers delivered different transactions at position `len`.
    fn fail_delivery(&mut self, host: usize, len: usize, node: NodeId, known: NodeId) {
        let same = |one: NodeId| {
            self.histories.zxid(one) == self.histories.zxid(node)
                && self.histories.payload(one) == self.histories.payload(node)
        };
        let (zxid, other) = (self.histories.zxid(node), self.histories.zxid(known));
        let check = match zxid == other {
            // The same zxid has different contents.
            true => "PrefixConsistency",
            // The same transaction is at different positions.
            false if self.committed.iter().any(|it| same(*it)) => "TotalOrder",
            // Each server has a transaction that the other lacks.
            false => "Agreement",
        };
        let message = format!(
            "transaction number {len} is {zxid} on {}, but {other} on another server",
            name(host)
        );
        self.fail(check, message);
    }

    /// Checks that a delivered transaction was proposed by a leader, and that it follows the order
    /// of proposals and of epochs.
    fn check_order(&mut self, host: usize, node: NodeId) {
        let (before, zxid) = (self.histories.zxid(self.committed()), self.histories.zxid(node));
        if !self.proposals.contains(&node) {
            let message = format!(
                "{} delivers {zxid}, which no leader proposed with this history",
                name(host)
            );
            self.fail("Integrity", message);
        }
        let message = || format!("{} delivers {zxid} after {before}", name(host));
        if zxid.epoch() < before.epoch() {
            self.fail("GlobalPrimaryOrder", message());
        } else if !zxid.follows(before) {
            self.fail("LocalPrimaryOrder", message());
        }
    }

    /// EqualDigests: servers with the same history have the same znode and session digests.
    fn check_digests(&mut self, host: usize, node: NodeId, digests: Digests) {
        if let Err(known) = self.histories.check_digests(node, digests) {
            let zxid = self.histories.zxid(node);
            let message =
                format!("at {zxid}, {} has digests {digests:x?}, expected {known:x?}", name(host));
            self.fail("EqualDigests", message);
        }
    }

    /// Checks a server's tree after a batch of inputs.
    pub(crate) fn on_tree(&mut self, host: usize, last: Zxid, digests: impl FnOnce() -> Digests) {
        let server = &self.servers[host];
        if server.restoring > 0 {
            return;
        }
        let node = server.in_tree();
        if self.histories.zxid(node) == last {
            self.check_digests(host, node, digests());
        } else {
            let zxid = self.histories.zxid(node);
            let message = format!("the tree of {} is at {last}, expected {zxid}", name(host));
            self.fail("TotalOrder", message);
        }
    }

    /// Checks a change of a server's member status.
    pub(crate) fn on_member_status(&mut self, host: usize, member_status: MemberStatus) {
        self.servers[host].member_status = member_status;
        if member_status == MemberStatus::Looking {
            return;
        }
        if let MemberStatus::Leading { epoch } = member_status
            && !self.is_standalone
        {
            self.check_adopted(host, epoch);
        }
        self.servers[host].delivered_as_leader = 0;
        let node = self.servers[host].in_tree();
        self.servers[host].applied_at_proposal = self.histories.zxid(node);
        self.commit(host, node);
        if let MemberStatus::Following { leader, epoch, .. } = member_status {
            let leader = &self.servers[leader.0 as usize - 1];
            let (theirs, own) = (leader.tip(), self.servers[host].tip());
            if leader.leads == Some(epoch) && !self.histories.contains(theirs, own) {
                let message = format!(
                    "{} follows with a log that is not a prefix of its leader's",
                    name(host)
                );
                self.fail("ProcessConsistency", message);
            }
        }
    }

    /// TypeOK: the epochs and zxids in a server's status are ordered correctly. StateConsistent:
    /// its phase, leader and epoch match its member status.
    fn check_status(&mut self, host: usize, status: &Status) {
        let is_ok = status.epochs.current <= status.epochs.accepted
            && status.last_delivered <= status.last_logged
            && status.last_durable <= status.last_logged;
        if !is_ok {
            self.fail("TypeOK", format!("{}: {status:?}", name(host)));
        }
        let fits = match status.member_status {
            // The followers may form a majority before the leader's own disk has saved the epoch as
            // current.
            MemberStatus::Leading { epoch } => {
                status.leader == Some(status.id)
                    && status.phase == Phase::Broadcast
                    && epoch == status.epochs.accepted
            }
            MemberStatus::Following { leader, epoch, .. } => {
                status.leader == Some(leader)
                    && status.phase == Phase::Broadcast
                    && epoch == status.epochs.current
            }
            MemberStatus::Looking => status.leader.is_some() != (status.phase == Phase::Election),
        };
        if !fits {
            self.fail("StateConsistent", format!("{}: {status:?}", name(host)));
        }
    }

    /// CommittedLogMonotonicity: the history that a leader has delivered only grows, and is a
    /// prefix of the committed log.
    fn check_leader_delivery(&mut self, host: usize) {
        let server = &mut self.servers[host];
        let (len, node) = (server.applied, server.in_tree());
        let before = std::mem::replace(&mut server.delivered_as_leader, len);
        let known = len.checked_sub(1).and_then(|position| self.committed.get(position));
        if len < before || known.is_some_and(|known| *known != node) {
            let zxid = self.histories.zxid(node);
            let message = format!(
                "leader {} has delivered {len} transactions up to {zxid}, after {before} \
                     earlier",
                name(host)
            );
            self.fail("CommittedLogMonotonicity", message);
        }
    }

    /// Checks a server's status, including Leadership1, Leadership2 and LeaderLogCompleteness.
    pub(crate) fn on_status(&mut self, host: usize, status: &Status, membership: Membership) {
        self.check_status(host, status);
        self.servers[host].role_and_phase = (role(status, membership), status.phase);
        if matches!(status.member_status, MemberStatus::Leading { .. }) {
            self.check_leader_delivery(host);
        }
        let established = matches!(status.phase, Phase::Synchronization | Phase::Broadcast);
        let leads =
            (status.leader == Some(status.id) && established).then_some(status.epochs.accepted);
        self.broadcast_epochs.extend(leads.filter(|_| status.phase == Phase::Broadcast));
        let before = std::mem::replace(&mut self.servers[host].leads, leads);
        let Some(epoch) = leads.filter(|_| leads != before) else {
            return;
        };
        let others = self.servers.iter().enumerate().filter(|(other, _)| *other != host);
        if let Some((other, _)) = others.into_iter().find(|(_, it)| it.leads == Some(epoch)) {
            let message = format!("{} and {} both lead epoch {epoch}", name(host), name(other));
            self.fail("Leadership1", message);
        }
        let first = *self.leaders.entry(epoch).or_insert(host);
        if first != host {
            let message = format!("{} and {} have both led epoch {epoch}", name(first), name(host));
            self.fail("Leadership2", message);
        }
        // A leader whose voters have since promised to a later epoch can commit nothing, so it is
        // exempt.
        let is_overtaken = self.leaders.last_key_value().is_some_and(|(last, _)| *last > epoch);
        if !is_overtaken && !self.histories.contains(self.servers[host].tip(), self.committed()) {
            let missing = self.histories.zxid(self.committed());
            let message =
                format!("{} leads epoch {epoch} and lacks committed {missing}", name(host));
            self.fail("LeaderLogCompleteness", message);
        }
    }

    /// Returns the epoch that a server leads in phase 2 or 3.
    pub(crate) fn leads(&self, host: usize) -> Option<Epoch> {
        self.servers[host].leads
    }
}
