//! What Zab decides: translated into outputs, and its deliveries applied to the tree.

use jute::OpCode;
use jute::txn::TxnHeader;
use tree::TxnResult;
use zab::{Configurations, LinkId, Message, Standing, Zxid};

use super::{Replica, Role, snapshot_interval};
use crate::config::Mode;
use crate::io::{
    Changes, LogTask, Now, Outcome, Output, PeerMessage, PeerTask, Rebuild, Report, ShardOutput,
};
use crate::leading::{Leading, Proposed};
use crate::learning::Learning;
use crate::request::{Client, Origin, SessionId};
use crate::session_tracker::SessionTracker;

impl Replica {
    /// Carries out what Zab wants done, in order.
    pub(super) fn carry_out(&mut self, now: Now, outputs: &mut Vec<Output>) {
        let mut from_zab = std::mem::take(&mut self.from_zab);
        for output in from_zab.drain(..) {
            if is_behind_deliveries(&output) {
                // Clients are about to be sent away. To tell them of all that waits may take long.
                if matches!(output, zab::Output::Became(Standing::Looking))
                    && (self.is_behind() || self.is_amid_transaction())
                {
                    outputs.push(Output::Shard(ShardOutput::Halted));
                }
                self.catch_up(now, outputs);
            }
            self.carry_out_one(now, output, outputs);
        }
        self.from_zab = from_zab;
    }

    fn carry_out_one(&mut self, now: Now, output: zab::Output, outputs: &mut Vec<Output>) {
        let output = match output {
            zab::Output::Deliver { zxid, payload } => {
                self.deliver(now, zxid, payload, outputs);
                return;
            }
            zab::Output::Append { append, zxid, payload } => {
                LogTask::Append { append, zxid, payload }.into()
            }
            zab::Output::Send { link, message: Message::Snap { to, .. } } => {
                let tree = Box::new(self.tree.read().freeze());
                assert_eq!(tree.last_zxid(), to.0, "SNAP stands for what was delivered");
                self.counters.snapshots_sent += 1;
                PeerTask::SendSnapshot { link, to, tree }.into()
            }
            zab::Output::Send {
                link,
                message:
                    message @ (Message::Commit { zxid }
                    | Message::CommitAndActivate { zxid, .. }
                    | Message::Inform { zxid, .. }
                    | Message::InformAndActivate { zxid, .. }),
            } => {
                outputs.push(PeerTask::Send { link, message: PeerMessage::Zab(message) }.into());
                self.send_owed(link, zxid, outputs);
                return;
            }
            zab::Output::Send { link, message } => {
                self.counters.diffs_sent += u64::from(matches!(message, Message::Diff { .. }));
                let message = PeerMessage::Zab(self.with_touched(message));
                PeerTask::Send { link, message }.into()
            }
            zab::Output::Notify { to, notification } => {
                PeerTask::Notify { to, notification }.into()
            }
            zab::Output::Dial { link, leader, place } => {
                self.dialed = Some(link);
                PeerTask::Dial { link, leader, place }.into()
            }
            zab::Output::Flush { link } => PeerTask::Flush { link }.into(),
            zab::Output::ReadLog { link, after } => LogTask::Read { link, after }.into(),
            zab::Output::Close { link, why } => {
                self.forget_link(link);
                PeerTask::Close { link, why }.into()
            }
            zab::Output::SaveEpochs { epochs } => LogTask::SaveEpochs { epochs }.into(),
            zab::Output::SaveConfigurations { configurations } => {
                return self.configured(&configurations, outputs);
            }
            zab::Output::Truncate { after } => {
                let rebuild =
                    if self.applied() > after { Rebuild::FromDisk } else { Rebuild::Keep };
                LogTask::Truncate { after, rebuild }.into()
            }
            zab::Output::InstallSnapshot { zxid } => {
                let received = self.received.take().expect("a snapshot came in just now");
                let tree = Box::new(received.freeze());
                self.installing.push_back(received);
                LogTask::InstallSnapshot { zxid, tree }.into()
            }
            zab::Output::Became(standing) => {
                self.became(now, standing, outputs);
                Output::Report(Report::Became(standing))
            }
            zab::Output::Abstains { for_ms } => Output::Report(Report::Abstains { for_ms }),
            zab::Output::DiscardsCommitted { after, committed } => {
                Output::Report(Report::DiscardsCommitted { after, committed })
            }
            zab::Output::HandedOff => Output::Report(Report::HandedOff),
        };
        outputs.push(output);
    }

    /// A learner answers PING with the sessions its clients touched.
    fn with_touched(&mut self, message: Message) -> Message {
        match (message, &self.role) {
            (Message::Ping { zxid, .. }, Role::Learning(_)) => {
                Message::Ping { zxid, sessions: self.take_touched() }
            }
            (message, _) => message,
        }
    }

    fn became(&mut self, now: Now, standing: Standing, outputs: &mut Vec<Output>) {
        let was_serving = !matches!(self.role, Role::Looking);
        self.prep.clear();
        // From now on no shard reads the tree that has not heard of this.
        self.mark += 1;
        self.tree.write().set_mark(self.mark);
        self.role = match standing {
            Standing::Looking => Role::Looking,
            Standing::Leading { .. } => {
                let mut tracker = SessionTracker::new(self.config.zab.tick_ms);
                for (session, timeout_ms) in self.tree.read().sessions() {
                    tracker.add(now.monotonic, SessionId(session), timeout_ms);
                }
                let proposed_bytes_max = self.config.proposed_bytes_max;
                Role::Leading(Box::new(Leading::new(tracker, proposed_bytes_max)))
            }
            Standing::Following { .. } => {
                let link = self.dialed.expect("a learner has dialed its leader");
                let is_member = self.zab.configurations().is_member(self.config.zab.id);
                Role::Learning(Box::new(Learning::new(link, is_member)))
            }
        };
        if self.config.mode == Mode::Ensemble && standing != Standing::Looking {
            // Every server writes the configuration it works under into its own tree, outside the
            // digest.
            let in_force = &self.zab.configurations().in_force;
            self.tree.write().set_config(&in_force.text, in_force.version.0, now.wall_ms);
        }
        match standing {
            Standing::Looking if was_serving => outputs.push(Output::Shard(ShardOutput::Halted)),
            Standing::Looking => {}
            Standing::Leading { .. } | Standing::Following { .. } => {
                outputs.push(Output::Shard(ShardOutput::Serving { mark: self.mark }));
            }
        }
    }

    /// Tells whom a transaction concerns: watchers, the one who asked, `sync`s behind it.
    pub(super) fn after_applying(
        &mut self,
        now: Now,
        header: &TxnHeader,
        result: TxnResult,
        outputs: &mut Vec<Output>,
    ) {
        let zxid = Zxid(header.zxid);
        let changes = Changes::take(&mut self.changes);
        self.prep.applied(zxid.0);
        outputs.push(Output::Shard(ShardOutput::Applied { zxid, changes }));
        self.session_effects(now, header);
        self.answer(header, zxid, result, outputs);
        if header.op == OpCode::CloseSession {
            let session = SessionId(header.client_id);
            outputs.push(Output::Shard(ShardOutput::SessionClosed { session }));
        }
        self.answer_syncs(zxid, outputs);
        self.refuse_clients(zxid, outputs);
        self.answer_learner_syncs(outputs);
        self.count_for_snapshot(now, zxid, outputs);
    }

    /// Answers what a session has read before its write, which is applied next.
    pub(super) fn before_applying(
        &mut self,
        header: &TxnHeader,
        zxid: Zxid,
        outputs: &mut Vec<Output>,
    ) {
        assert_eq!(header.zxid, zxid.0, "a transaction carries its own zxid");
        let taken = match &mut self.role {
            Role::Looking => None,
            Role::Leading(leading) => leading.take_reads(zxid),
            Role::Learning(learning) => {
                learning.take_reads(SessionId(header.client_id), header.cxid, zxid)
            }
        };
        if let Some((client, reads)) = taken {
            self.answer_reads(client, &reads, outputs);
        }
    }

    fn session_effects(&mut self, now: Now, header: &TxnHeader) {
        let session = SessionId(header.client_id);
        match (header.op, &mut self.role) {
            // Alive since it was proposed; its client waits for the answer since then.
            (OpCode::CreateSession, Role::Leading(leading)) => {
                leading.tracker.touch(now.monotonic, session);
            }
            (OpCode::CloseSession, Role::Leading(leading)) => {
                leading.tracker.remove(session);
            }
            (OpCode::CloseSession, Role::Learning(learning)) => {
                learning.forget_session(session);
            }
            // The tree knows it from now on.
            (OpCode::CreateSession, Role::Learning(learning)) => {
                learning.forget_grant(session);
            }
            _ => {}
        }
    }

    /// Answers the client of this server that asked for the transaction, if it was one.
    fn answer(
        &mut self,
        header: &TxnHeader,
        zxid: Zxid,
        result: TxnResult,
        outputs: &mut Vec<Output>,
    ) {
        let session = SessionId(header.client_id);
        let waiting = match &mut self.role {
            Role::Looking => None,
            Role::Leading(leading) => match leading.delivered(zxid) {
                Some(Proposed { origin: Origin::Client(client), xid, op, .. }) => {
                    Some((client, xid, op))
                }
                _ => None,
            },
            Role::Learning(learning) => learning
                .answered(session, header.cxid, zxid)
                .map(|forwarded| (forwarded.client, forwarded.xid, forwarded.op)),
        };
        let Some((client, xid, op)) = waiting else {
            return;
        };
        if op == OpCode::CreateSession {
            self.answer_handshake(client, session, &result, outputs);
        } else {
            self.reply(client, xid, zxid, Outcome::Txn(result), outputs);
            self.answer_refused(session, outputs);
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
            Some(timeout_ms) => super::established(client, session, timeout_ms),
            None => {
                debug_assert!(
                    !matches!(result, TxnResult::CreateSession),
                    "created and yet not there"
                );
                if let Role::Learning(learning) = &mut self.role {
                    learning.forget_session(session);
                }
                ShardOutput::Refused { client }
            }
        }));
    }

    fn send_owed(&mut self, link: LinkId, zxid: Zxid, outputs: &mut Vec<Output>) {
        while let Role::Leading(leading) = &mut self.role
            && let Some(message) = leading.due_to_learner(link, zxid)
        {
            outputs.push(PeerTask::Send { link, message }.into());
        }
    }

    fn answer_syncs(&mut self, zxid: Zxid, outputs: &mut Vec<Output>) {
        loop {
            let Role::Leading(leading) = &mut self.role else {
                return;
            };
            let Some((client, xid)) = leading.due_client_sync(zxid) else {
                return;
            };
            self.synced(client, xid, outputs);
        }
    }

    /// Tells clients that their session is over, now that a majority says so.
    fn refuse_clients(&mut self, zxid: Zxid, outputs: &mut Vec<Output>) {
        while let Role::Leading(leading) = &mut self.role
            && let Some(client) = leading.due_refusal(zxid)
        {
            outputs.push(Output::Shard(ShardOutput::Refused { client }));
        }
    }

    /// Takes a snapshot when enough was applied; only while serving, when all that is applied is
    /// committed for good.
    fn count_for_snapshot(&mut self, now: Now, zxid: Zxid, outputs: &mut Vec<Output>) {
        self.counters.applied += 1;
        self.applied_since_snapshot = self.applied_since_snapshot.saturating_add(1);
        let is_due = self.applied_since_snapshot >= self.snapshot_due
            && now.monotonic.since(self.last_snapshot) >= self.config.snapshot_gap_ms_min;
        let is_pressing = self.logged_since_snapshot >= self.config.snapshot_bytes;
        if matches!(self.role, Role::Looking) || !is_due && !is_pressing {
            return;
        }
        self.applied_since_snapshot = 0;
        self.logged_since_snapshot = 0;
        self.last_snapshot = now.monotonic;
        // Spread by zxid as well, so that the servers' rhythms do not fall into step.
        let salt = self.config.zab.id.0 ^ zxid.0.unsigned_abs();
        self.snapshot_due = snapshot_interval(self.config.snapshot_txns, salt);
        let tree = Box::new(self.tree.read().freeze());
        let wanted_after = self.zab.oldest_on_its_way();
        outputs.push(LogTask::TakeSnapshot { tree, wanted_after }.into());
    }

    /// Has everybody follow who belongs to the ensemble.
    fn configured(&mut self, configurations: &Configurations, outputs: &mut Vec<Output>) {
        let copy = || Box::new(configurations.clone());
        outputs.push(LogTask::SaveConfigurations { configurations: copy() }.into());
        outputs.push(PeerTask::Reach { configurations: copy() }.into());
        outputs.push(Output::Report(Report::Configured { configurations: copy() }));
        let is_member = configurations.is_member(self.config.zab.id);
        if let Role::Learning(learning) = &mut self.role
            && learning.has_joined(is_member)
        {
            // The sessions of its clients are still those of other servers. They come back, and are
            // its own then.
            outputs.push(Output::Shard(ShardOutput::Halted));
            outputs.push(Output::Shard(ShardOutput::Serving { mark: self.mark }));
        }
    }
}

/// Whether it counts on a tree that has all that was delivered. No client without the right to
/// change members brings one of these about.
fn is_behind_deliveries(output: &zab::Output) -> bool {
    match output {
        zab::Output::Send { message, .. } => matches!(message, Message::Snap { .. }),
        zab::Output::SaveConfigurations { .. }
        | zab::Output::Truncate { .. }
        | zab::Output::InstallSnapshot { .. }
        | zab::Output::Became(_)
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
        | zab::Output::Abstains { .. } => false,
    }
}
