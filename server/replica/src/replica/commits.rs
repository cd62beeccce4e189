//! Translates Zab's outputs into the replica's, and does the work around each applied transaction:
//! responses, session tracking and periodic snapshots.

use bytes::Bytes;
use jute::txn::TxnHeader;
use jute::{ErrorCode, OpCode};
use tree::TxnResult;
use zab::{AppendId, Configurations, LinkId, MemberStatus, Message, RunKind, Zxid};

use super::local_sessions::correct_local_error;
use super::{Replica, Role};
use crate::audit::AuditEvent;
use crate::config::LocalSessions;
use crate::config::Mode;
use crate::io::{
    Changes, LogTask, Now, Outcome, Output, PeerMessage, PeerTask, Report, ShardOutput,
};
use crate::request::{Client, Origin, SessionId, is_move_xid};
use crate::roles::leader_state::{InFlightProposal, LeaderState};
use crate::roles::learner_state::LearnerState;
use crate::roles::reaper::Reaper;
use crate::sessions::forwarded::{Forwarded, ForwardedWrites, Handling};
use crate::sessions::lease;
use crate::sessions::recent_writes::RecentWrites;
use crate::sessions::session_tracker::SessionTracker;

impl Replica {
    /// Processes all pending Zab outputs, in order.
    pub(super) fn process_zab_outputs(&mut self, now: Now, outputs: &mut Vec<Output>) {
        if self.config.features.read_only_mode {
            self.follow_election(now, outputs);
        }
        let mut from_zab = std::mem::take(&mut self.from_zab);
        for output in from_zab.drain(..) {
            if needs_applied_tree(&output) {
                // Clients are about to be disconnected. Do that first, because delivering watch
                // events for the whole backlog could take long.
                if matches!(output, zab::Output::StatusChanged(MemberStatus::Looking))
                    && !self.can_hold(now)
                    && (self.backlog.is_behind(&self.config) || self.is_mid_transaction())
                {
                    outputs.push(Output::Shard(ShardOutput::Halted));
                }
                self.apply_backlog(now, outputs);
            }
            self.process_zab_output(now, output, outputs);
        }
        self.from_zab = from_zab;
    }

    fn process_zab_output(&mut self, now: Now, output: zab::Output, outputs: &mut Vec<Output>) {
        let output = match output {
            zab::Output::Deliver { zxid, payload } => {
                return self.deliver(now, zxid, payload, outputs);
            }
            zab::Output::Append { append, zxid, payload } => {
                return self.append(append, zxid, payload, outputs);
            }
            zab::Output::Send { link, message } => return self.send(link, message, outputs),
            zab::Output::Notify { to, notification } => {
                PeerTask::Notify { to, notification }.into()
            }
            zab::Output::Dial { link, leader, address } => {
                self.dialed = Some(link);
                PeerTask::Dial { link, leader, address }.into()
            }
            zab::Output::Flush { link } => PeerTask::Flush { link }.into(),
            zab::Output::ReadLog { link, after, purpose } => {
                let snapshot_bytes = self.tree.read().snapshot_bytes();
                let diff_bytes_max = self.config.diff_bytes_max(purpose, snapshot_bytes);
                LogTask::Read { link, after, diff_bytes_max }.into()
            }
            zab::Output::Close { link, reason } => {
                self.forget_link(link);
                self.decide_passwords_for_members(now, outputs);
                PeerTask::Close { link, reason }.into()
            }
            zab::Output::SaveEpochs { epochs } => {
                if self.zab.has_promised_quorum() {
                    self.decide_passwords_for_epoch(now, outputs);
                }
                LogTask::SaveEpochs { epochs }.into()
            }
            zab::Output::SaveConfigurations { configurations } => {
                self.apply_configurations(&configurations, outputs);
                self.digests.leading.on_servers_changed();
                return self.decide_passwords_for_members(now, outputs);
            }
            zab::Output::SetAside(part) => LogTask::SetAside(part).into(),
            zab::Output::Truncate { after } => {
                self.recent_writes.truncate(after);
                let rebuild = self.prepare_truncation(after, outputs);
                LogTask::Truncate { after, rebuild }.into()
            }
            zab::Output::InstallSnapshot { zxid } => {
                self.recent_writes = RecentWrites::after(zxid);
                self.digests.mark_as_copy(outputs);
                let tree = Box::new(self.incoming.start_installing().freeze());
                LogTask::InstallSnapshot { zxid, tree }.into()
            }
            zab::Output::StatusChanged(member_status) => {
                self.change_role(now, member_status, outputs);
                Output::Report(Report::StatusChanged(member_status))
            }
            zab::Output::ElectionBackoffStarted { for_ms } => {
                Output::Report(Report::ElectionBackoffStarted { for_ms })
            }
            zab::Output::DiscardsCommitted { after, committed } => {
                Output::Report(Report::DiscardsCommitted { after, committed })
            }
            // A standby shows the reason in its status, and has other remedies.
            zab::Output::LeaderRefused { .. } if self.source.is_some() => return,
            zab::Output::LeaderRefused { leader, reason, obstacle } => {
                let is_voter = self.zab.configurations().is_voter(self.config.zab.id);
                Output::Report(Report::LeaderRefused { leader, reason, obstacle, is_voter })
            }
            zab::Output::Failover(event) => Output::Report(Report::Failover(event)),
            zab::Output::HandedOff => Output::Report(Report::HandedOff),
        };
        outputs.push(output);
    }

    fn append(&mut self, append: AppendId, zxid: Zxid, payload: Bytes, outputs: &mut Vec<Output>) {
        if let Some(source) = &mut self.source {
            source.check.on_appended(zxid, &payload);
        }
        if self.config.mode == Mode::Ensemble {
            self.recent_writes.push(&payload);
            self.before_appending(outputs);
        }
        outputs.push(LogTask::Append { append, zxid, payload }.into());
    }

    fn send(&mut self, link: LinkId, message: Message, outputs: &mut Vec<Output>) {
        self.assert_may_send(&message);
        match message {
            // The most frequent packet needs none of the additions of `send_task`.
            Message::Propose { .. } => {
                outputs.push(PeerTask::Send { link, message: PeerMessage::Zab(message) }.into());
            }
            Message::Snap { to, .. } => outputs.push(self.snapshot_task(link, to).into()),
            Message::Commit { zxid }
            | Message::CommitAndActivate { zxid, .. }
            | Message::Inform { zxid, .. }
            | Message::InformAndActivate { zxid, .. } => {
                self.send_commit(link, zxid, message, outputs);
            }
            // A deferred message may belong between two of the COMMITs.
            Message::Run(run) if run.kind() == RunKind::Commit && self.has_deferred() => {
                for zxid in run.zxids() {
                    self.send_commit(link, zxid, Message::Commit { zxid }, outputs);
                }
            }
            Message::EarlyCommit { zxid } if self.has_deferred() => {
                self.release_messages_before(link, zxid, outputs);
                outputs.push(self.send_task(link, message).into());
            }
            Message::UpToDate => {
                self.before_up_to_date(link, outputs);
                outputs.push(self.send_task(link, message).into());
            }
            _ => outputs.push(self.send_task(link, message).into()),
        }
    }

    fn snapshot_task(&mut self, link: LinkId, to: Zxid) -> PeerTask {
        assert!(self.backlog.is_empty(), "a learner gets a tree with every delivered transaction");
        let tree = Box::new(self.tree.read().freeze());
        let is_next_epoch = to.counter() == 0 && tree.last_zxid() < to.0;
        assert!(tree.last_zxid() == to.0 || is_next_epoch, "the tree is at the zxid of SNAP");
        self.counters.snapshots_sent += 1;
        let is_compressed =
            self.zab.link_capabilities(link).contains(zab::Capabilities::COMPRESSED_SNAP);
        PeerTask::SendSnapshot { link, to, tree, is_compressed }
    }

    fn send_task(&mut self, link: LinkId, message: Message) -> PeerTask {
        self.counters.diffs_sent += u64::from(matches!(message, Message::Diff { .. }));
        let message = match (message, &mut self.source) {
            (Message::AckEpoch { last, .. }, Some(source)) => source.check.start(last),
            (message, _) => self.with_touched(message),
        };
        PeerTask::Send { link, message: self.with_password_state(message) }
    }

    /// Adds the recently active sessions to a learner's PING.
    fn with_touched(&mut self, message: Message) -> Message {
        match (message, &mut self.role) {
            (Message::Ping { zxid, .. }, Role::Learner(learner)) => {
                let has_lease = self.lease.expires_at.is_some();
                Message::Ping {
                    zxid,
                    sessions: learner.sessions_for_ping(&self.tree.read(), has_lease),
                }
            }
            (message, _) => message,
        }
    }

    fn change_role(&mut self, now: Now, member_status: MemberStatus, outputs: &mut Vec<Output>) {
        assert!(self.backlog.is_empty(), "a role ends after its transactions are applied");
        let ended = std::mem::replace(&mut self.role, Role::Looking);
        self.stop_serving(now, ended, outputs);
        self.prep.clear();
        self.start_generation();
        self.role = match member_status {
            MemberStatus::Looking => Role::Looking,
            MemberStatus::Leading { .. } => {
                let mut tracker = SessionTracker::new(self.config.zab.tick_ms);
                let start = self.zab.session_timeouts_start(now.monotonic);
                for (session, timeout_ms) in self.tree.read().sessions() {
                    // Other servers may still hold leases of the previous leader.
                    let margin_ms = match self.config.has_leases() {
                        true => lease::margin_ms(timeout_ms.unsigned_abs().into()),
                        false => 0,
                    };
                    let start = start.max(now.monotonic.plus(margin_ms));
                    tracker.add(start, SessionId(session), timeout_ms);
                }
                let proposed_bytes_max = self.config.proposed_bytes_max;
                let mut leader = LeaderState::new(tracker, proposed_bytes_max);
                leader.reaper =
                    self.config.features.reaper.map(|it| Reaper::new(it, now.monotonic));
                Role::Leader(Box::new(leader))
            }
            MemberStatus::Following { .. } => {
                if let Some(source) = &mut self.source {
                    source.on_serving(now.monotonic);
                }
                let link = self.dialed.expect("a learner has dialed its leader");
                Role::Learner(Box::new(LearnerState::new(link)))
            }
        };
        if self.config.mode == Mode::Ensemble && member_status != MemberStatus::Looking {
            // Each server writes the current configuration to its own `/zookeeper/config`. That
            // znode is excluded from the digest.
            let current = &self.zab.configurations().current;
            self.tree.write().set_config(&current.text, current.version.0, now.wall_ms);
        }
        self.start_digest_checks(now, outputs);
        if let MemberStatus::Leading { epoch } | MemberStatus::Following { epoch, .. } =
            member_status
        {
            self.start_serving(now, epoch, outputs);
            self.bound_replay(outputs);
        }
        if self.config.features.snapshot_on_leading
            && matches!(self.role, Role::Leader(_))
            && self.snapshots.allows_extra()
        {
            self.request_snapshot(now, outputs);
        }
    }

    /// Finishes an applied transaction: fires watches, responds to its request, and answers the
    /// `sync`s and refusals that waited for it.
    pub(super) fn after_applying(
        &mut self,
        now: Now,
        header: &TxnHeader,
        result: TxnResult,
        outputs: &mut Vec<Output>,
    ) {
        let zxid = Zxid(header.zxid);
        debug_assert!(self.tree.read().is_consistent(), "a response follows the whole transaction");
        self.audit_ephemerals(header, outputs);
        let changes = Changes::take(&mut self.changes);
        self.prep.applied(zxid.0);
        outputs.push(Output::Shard(ShardOutput::Applied { zxid, changes }));
        self.update_session_state(now, header, outputs);
        self.answer(now, header, result, outputs);
        if header.op == OpCode::CloseSession {
            let session = SessionId(header.client_id);
            if header.is_expiry() {
                outputs.push(Output::Shard(ShardOutput::SessionExpired { session }));
            }
            outputs.push(Output::Shard(ShardOutput::SessionClosed { session }));
        }
        self.release_replies(outputs);
        self.finish_due_handshakes(zxid, outputs);
        self.finish_due_revalidations(zxid, outputs);
        self.answer_learner_syncs(outputs);
        self.counters.applied += 1;
        if let (Some(source), Role::Learner(_)) = (&mut self.source, &self.role) {
            source.on_applied(now.wall_ms.saturating_sub(header.time_ms));
        }
        self.snapshots.count_transaction();
        self.take_snapshot_if_due(now, outputs);
    }

    /// Serves the reads attached to the write that is about to be applied.
    pub(super) fn before_applying(
        &mut self,
        header: &TxnHeader,
        zxid: Zxid,
        outputs: &mut Vec<Output>,
    ) {
        assert_eq!(header.zxid, zxid.0, "the transaction header has the delivered zxid");
        self.release_replies_before(zxid, outputs);
        let taken = match &mut self.role {
            Role::Leader(leader) => leader.take_reads(zxid),
            _ => self.forwarded().and_then(|it| it.take_reads(header)),
        };
        if let Some((client, reads)) = taken {
            self.answer_reads(client, &reads, outputs);
        }
    }

    /// Closes the connection whose reads would be served before a `SessionMoved`. The refused write
    /// may be one of an earlier connection with the same xid, so this may be too early for them.
    pub(super) fn before_refusal(&mut self, header: &TxnHeader, outputs: &mut Vec<Output>) {
        if let Some((client, _)) = self.forwarded().and_then(|it| it.take_reads(header)) {
            outputs.push(Output::Shard(ShardOutput::Undecided { client }));
        }
    }

    /// Returns the writes of local clients that a transaction from another server may answer.
    fn forwarded(&mut self) -> Option<&mut ForwardedWrites> {
        match &mut self.role {
            Role::Looking => self.holding.current.as_mut().map(|hold| &mut hold.writes),
            Role::Leader(_) => None,
            Role::Learner(learner) => Some(&mut learner.writes),
        }
    }

    /// Removes and returns the forwarded write that a transaction answers. A transaction without
    /// one shows that its session has moved, unless it only refuses a write from an earlier server.
    fn take_forwarded(
        &mut self,
        header: &TxnHeader,
        result: &TxnResult,
        outputs: &mut Vec<Output>,
    ) -> Option<Forwarded> {
        let writes = self.forwarded()?;
        let answered = writes.take_answered(header);
        let is_refusal =
            result.err() == ErrorCode::SessionMoved.code() && !is_move_xid(header.cxid);
        if answered.is_none() && !is_refusal && writes.on_foreign_transaction(header) {
            report_move(header, outputs);
        }
        answered
    }

    fn update_session_state(&mut self, now: Now, header: &TxnHeader, outputs: &mut Vec<Output>) {
        let session = SessionId(header.client_id);
        // The leader closes a local session when its client tries to resume it on another server.
        if header.op == OpCode::CloseSession {
            self.local_sessions.remove(session);
        }
        match (header.op, &mut self.role) {
            (OpCode::CreateSession, role) => {
                match role {
                    // The session has been tracked since it was proposed. Restart its timeout,
                    // because its client has been waiting for the response.
                    Role::Leader(leader) => {
                        leader.tracker.touch(now.monotonic, session);
                    }
                    // The session's timeout is now in the tree.
                    Role::Learner(learner) => learner.forget_grant(session),
                    Role::Looking => {}
                }
                if self.config.features.local_sessions == LocalSessions::Upgradable {
                    insert_before_applied(ShardOutput::SessionUpgraded { session }, outputs);
                }
            }
            // An upgrade of a local session may follow the close, and that session must expire too.
            (OpCode::CloseSession, Role::Leader(leader))
                if !self.prep.is_alive(&self.tree.read(), session.0) =>
            {
                leader.tracker.remove(session);
            }
            (OpCode::CloseSession, Role::Learner(learner)) => {
                learner.writes.unbind(session);
                learner.forget_grant(session);
            }
            _ => {}
        }
    }

    /// Reports the ephemeral znodes that the latest chunk of a session close has deleted.
    pub(super) fn audit_ephemerals(&self, header: &TxnHeader, outputs: &mut Vec<Output>) {
        if self.config.features.audit && header.op == OpCode::CloseSession {
            let session = SessionId(header.client_id);
            let events = self.changes.iter().map(|it| AuditEvent::of_ephemeral(session, &it.path));
            outputs.extend(events.map(|event| Output::Report(Report::Audit(Box::new(event)))));
        }
    }

    /// Responds to the request behind a transaction, if a client of this server sent it.
    fn answer(
        &mut self,
        now: Now,
        header: &TxnHeader,
        mut result: TxnResult,
        outputs: &mut Vec<Output>,
    ) {
        let (session, zxid) = (SessionId(header.client_id), Zxid(header.zxid));
        let (client, xid, op, audited) = match &mut self.role {
            Role::Leader(leader) => match leader.take_delivered(zxid) {
                Some(InFlightProposal {
                    origin: Origin::Client(client),
                    xid,
                    op,
                    audited,
                    session: sender,
                    ..
                }) => {
                    assert_eq!(
                        (sender, xid),
                        (session, header.cxid),
                        "a result goes to its request"
                    );
                    (client, xid, op, audited)
                }
                _ if is_move_xid(header.cxid) => return report_move(header, outputs),
                _ => return,
            },
            Role::Looking | Role::Learner(_) => match self.take_forwarded(header, &result, outputs)
            {
                None => return,
                Some(Forwarded { handling: Handling::Upgrade { timeout_ms }, .. }) => {
                    return self.finish_upgrade(now, session, timeout_ms, &result);
                }
                Some(Forwarded { client, xid, op, audited, .. }) => {
                    if self.local_sessions.contains(session)
                        && matches!(
                            op,
                            OpCode::Create
                                | OpCode::Create2
                                | OpCode::CreateIfNotExists
                                | OpCode::Multi
                        )
                    {
                        correct_local_error(&mut result);
                    }
                    (client, xid, op, audited)
                }
            },
        };
        if let Some(request) = audited {
            let events = AuditEvent::of_write(&request, &result).into_iter();
            match &mut self.holding.current {
                Some(hold) => hold.audit_events.extend(events),
                None => {
                    outputs.extend(events.map(|it| Output::Report(Report::Audit(Box::new(it)))))
                }
            }
        }
        if op == OpCode::CreateSession {
            self.answer_handshake(client, session, &result, outputs);
        } else {
            self.reply(client, xid, zxid, Outcome::Txn(result), outputs);
            self.answer_locally(session, outputs);
        }
    }

    fn answer_handshake(
        &mut self,
        client: Client,
        session: SessionId,
        result: &TxnResult,
        outputs: &mut Vec<Output>,
    ) {
        let timeout_ms = self.tree.read().session_timeout_ms(session.0);
        outputs.push(Output::Shard(match timeout_ms {
            Some(timeout_ms) => self.established(client, session, timeout_ms),
            None => {
                debug_assert!(
                    !matches!(result, TxnResult::CreateSession),
                    "a created session is missing from the tree"
                );
                if let Role::Learner(learner) = &mut self.role {
                    learner.writes.unbind(session);
                }
                ShardOutput::Refused { client }
            }
        }));
    }

    fn has_deferred(&self) -> bool {
        matches!(&self.role, Role::Leader(leader) if !leader.deferred.is_empty())
    }

    /// Sends the commit of `zxid` to a learner, with the deferred messages that belong around it.
    fn send_commit(
        &mut self,
        link: LinkId,
        zxid: Zxid,
        commit: Message,
        outputs: &mut Vec<Output>,
    ) {
        let commit = PeerTask::Send { link, message: PeerMessage::Zab(commit) }.into();
        if !self.has_deferred() {
            return outputs.push(commit);
        }
        self.release_messages_before(link, zxid, outputs);
        outputs.push(commit);
        self.release_messages(link, zxid, outputs);
    }

    /// Answers the handshakes that waited for `zxid`. Its commit proves that this server still
    /// leads a quorum.
    fn finish_due_handshakes(&mut self, zxid: Zxid, outputs: &mut Vec<Output>) {
        while let Role::Leader(leader) = &mut self.role
            && let Some((client, result)) = leader.take_due_handshake(zxid)
        {
            self.finish_handshake(client, result, outputs);
        }
    }

    /// Whether the size of the tree decides when the next snapshot is due.
    #[must_use]
    pub fn has_proportional_snapshots(&self) -> bool {
        self.snapshots.is_proportional()
    }

    /// Takes a snapshot now, or after the transaction that is partly applied.
    pub(super) fn request_snapshot(&mut self, now: Now, outputs: &mut Vec<Output>) {
        if !matches!(self.role, Role::Looking) {
            self.snapshots.request();
            if !self.is_mid_transaction() {
                self.take_snapshot_if_due(now, outputs);
            }
        }
    }

    /// Starts a snapshot if one is due. Snapshots are taken only while the server leads or follows,
    /// because only then is everything in the tree known to be committed.
    fn take_snapshot_if_due(&mut self, now: Now, outputs: &mut Vec<Output>) {
        if !self.snapshots.is_due(&self.config, now.monotonic) || matches!(self.role, Role::Looking)
        {
            return;
        }
        assert!(!self.is_mid_transaction(), "a snapshot has no partly applied transaction");
        let tree = Box::new(self.tree.read().freeze());
        let members = self.zab.configurations();
        self.snapshots.restart(&self.config, members, now.monotonic, &self.tree.read());
        let retain_after = self.zab.oldest_catch_up_zxid();
        outputs.push(LogTask::TakeSnapshot { tree, retain_after }.into());
    }

    /// Passes a membership change to the store, the peer links and the process.
    fn apply_configurations(&self, configurations: &Configurations, outputs: &mut Vec<Output>) {
        let copy = || Box::new(configurations.clone());
        outputs.push(LogTask::SaveConfigurations { configurations: copy() }.into());
        outputs.push(PeerTask::SetMembers { configurations: copy() }.into());
        outputs.push(Output::Report(Report::ConfigurationsChanged { configurations: copy() }));
    }
}

/// Tells the shards that the session of a transaction has moved, unless it has ended. They must
/// learn that before the transaction's `Applied`.
fn report_move(header: &TxnHeader, outputs: &mut Vec<Output>) {
    if header.op != OpCode::CloseSession {
        let moved = ShardOutput::SessionMoved { session: SessionId(header.client_id) };
        insert_before_applied(moved, outputs);
    }
}

/// Adds an output before the `Applied` of the current transaction, which stays the last one.
fn insert_before_applied(output: ShardOutput, outputs: &mut Vec<Output>) {
    debug_assert!(matches!(outputs.last(), Some(Output::Shard(ShardOutput::Applied { .. }))));
    outputs.insert(outputs.len() - 1, Output::Shard(output));
}

/// Whether an output requires all delivered transactions to be applied first. That can stall the
/// core, but only a client with permission to reconfigure can trigger such an output.
fn needs_applied_tree(output: &zab::Output) -> bool {
    match output {
        zab::Output::Send { message, .. } => matches!(message, Message::Snap { .. }),
        zab::Output::SaveConfigurations { .. }
        | zab::Output::Truncate { .. }
        | zab::Output::InstallSnapshot { .. }
        | zab::Output::StatusChanged(_)
        | zab::Output::HandedOff => true,
        zab::Output::Deliver { .. }
        | zab::Output::Append { .. }
        | zab::Output::Notify { .. }
        | zab::Output::Dial { .. }
        | zab::Output::Flush { .. }
        | zab::Output::ReadLog { .. }
        | zab::Output::Close { .. }
        | zab::Output::SaveEpochs { .. }
        | zab::Output::DiscardsCommitted { .. }
        | zab::Output::SetAside(_)
        | zab::Output::LeaderRefused { .. }
        | zab::Output::Failover(_)
        | zab::Output::ElectionBackoffStarted { .. } => false,
    }
}
