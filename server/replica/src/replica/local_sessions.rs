//! Local sessions, which only the server that created them knows.
//!
//! Creating, resuming, closing and expiring one needs neither the leader nor a transaction. A local
//! session ends when its server closes all connections for an election. An upgrade makes it global
//! with a `createSession` for the same id, which precedes the request that needs it.

use jute::{ErrorCode, OpCode};
use tree::TxnResult;

use super::{Replica, Role, create_session_request};
use crate::config::LocalSessions;
use crate::io::{Now, Outcome, Output, PeerMessage, PeerTask, Report, ShardOutput};
use crate::request::{Client, Order, Origin, Request, SessionId};
use crate::roles::deferred::{Barrier, DeferredReply};
use crate::roles::proposal_queue::QueuedRequest;
use crate::sessions::forwarded::{Forwarded, Handling};
use crate::sessions::session_tracker::Owner;

impl Replica {
    /// Whether a session that is created now is local.
    pub(super) fn creates_local_sessions(&self) -> bool {
        match self.role {
            Role::Looking => self.is_read_only(),
            Role::Leader(_) | Role::Learner(_) => {
                self.config.features.local_sessions != LocalSessions::Disabled
            }
        }
    }

    pub(super) fn create_local_session(
        &mut self,
        now: Now,
        client: Client,
        timeout_ms: i32,
        outputs: &mut Vec<Output>,
    ) {
        if self.local_sessions.count() >= self.config.sessions_max {
            self.counters.sessions_refused += 1;
            return outputs.push(Output::Shard(ShardOutput::Refused { client }));
        }
        let session = self.next_session_id();
        self.local_sessions.add(now.monotonic, session, timeout_ms);
        self.attach_local_session(client, session, timeout_ms, outputs);
    }

    /// Makes `client` the connection of a local session, and completes its handshake.
    pub(super) fn attach_local_session(
        &mut self,
        client: Client,
        session: SessionId,
        timeout_ms: i32,
        outputs: &mut Vec<Output>,
    ) {
        self.local_sessions.set_owner(session, Owner::Client(client));
        if let Role::Learner(learner) = &mut self.role {
            learner.writes.bind(client, session, Some(self.zab.committed()));
        }
        outputs.push(Output::Shard(self.established(client, session, timeout_ms)));
    }

    /// Closes up to `count_max` local sessions whose deadline has passed.
    pub(super) fn expire_local_sessions(
        &mut self,
        now: Now,
        count_max: usize,
        outputs: &mut Vec<Output>,
    ) {
        for session in self.local_sessions.expire(now.monotonic, count_max) {
            self.counters.sessions_expired += 1;
            if let Role::Learner(learner) = &mut self.role {
                learner.writes.unbind(session);
            }
            outputs.push(Output::Report(Report::LocalSessionExpired { session }));
            outputs.push(Output::Shard(ShardOutput::SessionExpired { session }));
            outputs.push(Output::Shard(ShardOutput::SessionClosed { session }));
        }
    }

    fn needs_upgrade(&self, request: &Request) -> bool {
        self.config.features.local_sessions == LocalSessions::Upgradable
            && request.creates_ephemeral()
    }

    /// Returns how a learner handles a write of one of its local sessions. Forwards an upgrade
    /// first if the write needs one.
    pub(super) fn route_local_write(
        &mut self,
        client: Client,
        request: &Request,
        outputs: &mut Vec<Output>,
    ) -> Handling {
        let (session, needs_upgrade) = (request.session, self.needs_upgrade(request));
        let Role::Learner(learner) = &mut self.role else { return Handling::Leader };
        if request.op == OpCode::CloseSession {
            self.local_sessions.remove(session);
            learner.writes.unbind(session);
            return Handling::LocalClose;
        }
        if needs_upgrade && let Some(timeout_ms) = self.local_sessions.timeout_ms(session) {
            self.local_sessions.remove(session);
            learner.grant(session, timeout_ms);
            let upgrade = create_session_request(session, timeout_ms);
            let (xid, op, after) = (upgrade.xid, upgrade.op, self.zab.last_logged());
            let handling = Handling::Upgrade { timeout_ms };
            let forwarded =
                Forwarded { client, xid, op, reads: None, after, handling, audited: None };
            learner.writes.push(session, forwarded);
            let message = PeerMessage::Request(upgrade, Order::PerSession);
            outputs.push(PeerTask::Send { link: learner.link, message }.into());
        }
        Handling::Leader
    }

    /// Handles the result of a learner's upgrade. The session stays local if the leader refused it.
    pub(super) fn finish_upgrade(
        &mut self,
        now: Now,
        session: SessionId,
        timeout_ms: i32,
        result: &TxnResult,
    ) {
        if let Role::Learner(learner) = &mut self.role {
            learner.forget_grant(session);
        }
        if matches!(result, TxnResult::Error { .. }) {
            self.local_sessions.add(now.monotonic, session, timeout_ms);
        }
    }

    /// Whether the leader treats a request as that of a live local session.
    pub(super) fn is_from_local_session(&self, queued: &QueuedRequest) -> bool {
        let Role::Leader(leader) = &self.role else { return false };
        let session = queued.request.session;
        match queued.origin {
            Origin::Client(_) => self.local_sessions.contains(session),
            // A learner does not say which of its sessions are local.
            Origin::Learner(..) => {
                self.config.features.local_sessions != LocalSessions::Disabled
                    && !leader.recently_closed.contains(session)
                    && !self.prep.is_alive(&self.tree.read(), session.0)
            }
            Origin::Server => false,
        }
    }

    /// Processes a write on a leader that allows local sessions.
    pub(super) fn process_with_local_sessions(
        &mut self,
        now: Now,
        mut next: QueuedRequest,
        outputs: &mut Vec<Output>,
    ) {
        let Role::Leader(leader) = &mut self.role else { return };
        let session = next.request.session;
        if let Origin::Client(client) = next.origin
            && self.local_sessions.contains(session)
        {
            if self.local_sessions.check_owner(session, Owner::Client(client)).is_err() {
                next.request.mark_session_moved();
            } else if next.request.op == OpCode::CloseSession {
                self.local_sessions.remove(session);
                let (xid, outcome) = (next.request.xid, Outcome::Txn(TxnResult::CloseSession));
                let barrier = Barrier { after: self.zab.last_logged(), round: None };
                let reply = DeferredReply { client, xid, reads: next.reads, outcome };
                leader.deferred.push_reply(barrier, reply);
                return self.release_replies(outputs);
            } else if self.needs_upgrade(&next.request) && self.zab.next_zxid().is_some() {
                self.upgrade_as_leader(now, client, session, outputs);
            }
        }
        let is_local = self.is_from_local_session(&next);
        if let Role::Leader(leader) = &mut self.role
            && next.request.op == OpCode::CloseSession
        {
            let kept_ms = CLOSED_SESSION_SYNC_LIMITS * self.config.zab.sync_limit_ms();
            leader.recently_closed.add(
                now.monotonic,
                session,
                i32::try_from(kept_ms).unwrap_or(i32::MAX),
            );
        }
        self.prep.set_local_session(is_local);
        self.validate_and_prepare(now, next, outputs);
    }

    /// Proposes to make a local session of the leader global. It stays local if that is refused.
    fn upgrade_as_leader(
        &mut self,
        now: Now,
        client: Client,
        session: SessionId,
        outputs: &mut Vec<Output>,
    ) {
        let Some(timeout_ms) = self.local_sessions.timeout_ms(session) else { return };
        let request = create_session_request(session, timeout_ms);
        self.validate_and_prepare(
            now,
            QueuedRequest { origin: Origin::Server, reads: None, request },
            outputs,
        );
        if let Role::Leader(leader) = &mut self.role
            && leader.tracker.contains(session)
        {
            leader.tracker.set_owner(session, Owner::Client(client));
            self.local_sessions.remove(session);
        }
    }
}

/// How long the leader remembers a closed session, as a multiple of `syncLimit`. Until a learner
/// has applied the close, it still forwards the session's writes, which must not pass for those of
/// a local session. A learner that is `syncLimit` behind is disconnected.
const CLOSED_SESSION_SYNC_LIMITS: u64 = 4;

/// Corrects the error for an ephemeral create of a local session. An Apache ZooKeeper leader
/// reports `SessionExpired`, because it does not know the session.
pub(super) fn correct_local_error(result: &mut TxnResult) {
    match result {
        TxnResult::Error { code } if *code == ErrorCode::SessionExpired.code() => {
            *code = ErrorCode::EphemeralOnLocalSession.code();
        }
        TxnResult::Multi(members) => members.iter_mut().for_each(correct_local_error),
        _ => {}
    }
}
