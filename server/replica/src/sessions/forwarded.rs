//! The writes of local clients that wait for a transaction from another server, and the connection
//! that may write for each session.

use std::collections::{BTreeMap, VecDeque};

use jute::moves::Condition;
use jute::txn::TxnHeader;
use jute::{ErrorCode, OpCode};
use zab::Zxid;

use crate::reads::PipelinedReads;
use crate::request::{Client, Request, SessionId};

/// A write that waits for its result, normally from the leader.
#[derive(Debug)]
pub struct Forwarded {
    /// The connection that sent the request.
    pub client: Client,
    /// The xid of the request.
    pub xid: i32,
    /// The operation of the request.
    pub op: OpCode,
    /// The reads to answer immediately before the transaction is applied.
    pub reads: Option<Box<PipelinedReads>>,
    /// The last logged zxid when the request was forwarded. The request's transaction has a higher
    /// zxid.
    pub after: Zxid,
    /// Where the result comes from.
    pub handling: Handling,
    /// The request, if the audit log is enabled.
    pub audited: Option<Box<Request>>,
}

/// How a learner gets the result of a write. A result that needs no leader is sent after the
/// responses to the session's earlier requests.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Handling {
    /// The write was forwarded to the leader.
    Leader,
    /// The learner forwarded a `createSession` to make a local session global. No client waits for
    /// the result.
    Upgrade {
        /// The session's timeout, in milliseconds.
        timeout_ms: i32,
    },
    /// The learner refused the write.
    Refused(ErrorCode),
    /// The learner closed a local session.
    LocalClose,
}

impl Handling {
    /// Whether the learner answers the write without a transaction.
    #[must_use]
    pub fn is_local(self) -> bool {
        matches!(self, Self::Refused(_) | Self::LocalClose)
    }
}

impl Forwarded {
    /// Whether the session's committed transaction is the result of this request.
    ///
    /// The xid alone is not enough. A client that moved here may restart its xids while a request
    /// with the same xid is still in flight through its previous server. A transaction that was
    /// logged before this request was forwarded cannot be its result. Neither can an expiry, which
    /// has xid 0 as a client's request may.
    fn is_answered_by(&self, header: &TxnHeader) -> bool {
        !self.handling.is_local()
            && self.xid == header.cxid
            && self.after < Zxid(header.zxid)
            && (header.op != OpCode::CloseSession || self.op == OpCode::CloseSession)
    }
}

/// The newest local connection of a session.
#[derive(Clone, Copy, Debug)]
struct Binding {
    client: Client,
    /// The zxid after which only this server may cause transactions of the session. `None` until
    /// the leader has revalidated the session.
    owned_after: Option<Zxid>,
    /// Whether a later transaction shows that the client has moved to another server.
    has_moved: bool,
    /// Whether a proxy has moved the session, and repeats the unanswered writes on another server.
    is_repeated: bool,
}

/// The unanswered writes and the connection of each session.
#[derive(Debug, Default)]
pub struct ForwardedWrites {
    /// A write is answered by the committed transaction with the same session and xid.
    writes: BTreeMap<SessionId, VecDeque<Forwarded>>,
    /// A busy shard may still deliver a request from an older connection. That request is refused,
    /// because it would be ordered after the client's newer writes.
    bindings: BTreeMap<SessionId, Binding>,
}

impl ForwardedWrites {
    /// Records a forwarded write.
    pub fn push(&mut self, session: SessionId, forwarded: Forwarded) {
        debug_assert_ne!(forwarded.op, OpCode::Sync, "no transaction answers a sync");
        let waiting = self.writes.entry(session).or_default();
        debug_assert!(
            waiting.back().is_none_or(|last| last.after <= forwarded.after),
            "the writes of a session are recorded in order"
        );
        waiting.push_back(forwarded);
    }

    /// Removes and returns the reads attached to the request that the given transaction answers,
    /// with their client. Call this before applying the transaction.
    pub fn take_reads(&mut self, header: &TxnHeader) -> Option<(Client, Box<PipelinedReads>)> {
        let first = self.writes.get_mut(&SessionId(header.client_id))?.front_mut()?;
        let reads = if first.is_answered_by(header) { first.reads.take() } else { None };
        reads.map(|reads| (first.client, reads))
    }

    /// Removes and returns the local request that a committed transaction answers, if there is one.
    /// Only the session's oldest request can match.
    pub fn take_answered(&mut self, header: &TxnHeader) -> Option<Forwarded> {
        let session = SessionId(header.client_id);
        let waiting = self.writes.get_mut(&session)?;
        let mut answered = waiting.pop_front_if(|first| first.is_answered_by(header));
        if waiting.is_empty() {
            self.writes.remove(&session);
        }
        // The transaction may be that of the repeated write, which its own server audits.
        if let Some(Forwarded { audited: audited @ Some(_), .. }) = &mut answered
            && self.bindings.get(&session).is_some_and(|it| it.is_repeated)
        {
            *audited = None;
        }
        answered
    }

    /// Removes and returns the oldest request of a session if it needs no transaction.
    pub fn take_local(&mut self, session: SessionId) -> Option<Forwarded> {
        let waiting = self.writes.get_mut(&session)?;
        let local = waiting.pop_front_if(|first| first.handling.is_local());
        if waiting.is_empty() {
            self.writes.remove(&session);
        }
        local
    }

    /// Makes `client` the only local connection that may write for `session`. `owned_after` is
    /// `None` if the leader has yet to revalidate the session.
    pub fn bind(&mut self, client: Client, session: SessionId, owned_after: Option<Zxid>) {
        self.bindings
            .insert(session, Binding { client, owned_after, has_moved: false, is_repeated: false });
    }

    /// Records that the leader revalidated the session of `client` after it committed `committed`.
    pub fn on_revalidated(&mut self, client: Client, session: SessionId, committed: Zxid) {
        if self.is_bound(client, session) {
            self.bind(client, session, Some(committed));
        }
    }

    /// Records a transaction that another server caused. Returns whether it newly
    /// shows that an established connection of this server has lost the session.
    pub fn on_foreign_transaction(&mut self, header: &TxnHeader) -> bool {
        let (session, zxid) = (SessionId(header.client_id), Zxid(header.zxid));
        let Some(binding) = self.bindings.get_mut(&session) else { return false };
        // A newer connection of this server is taking the session.
        let Some(after) = binding.owned_after else { return true };
        binding.is_repeated |= after < zxid && Condition::attempt_of(header.cxid).is_some();
        after < zxid && !std::mem::replace(&mut binding.has_moved, true)
    }

    /// Whether this server has the session, as far as its transactions show.
    #[must_use]
    pub fn owns(&self, session: SessionId) -> bool {
        self.bindings.get(&session).is_some_and(|it| !it.has_moved)
    }

    /// Whether the leader has yet to revalidate the session.
    #[must_use]
    pub fn is_revalidating(&self, session: SessionId) -> bool {
        self.bindings.get(&session).is_some_and(|it| it.owned_after.is_none())
    }

    /// Whether `session` is bound to `client`.
    #[must_use]
    pub fn is_bound(&self, client: Client, session: SessionId) -> bool {
        self.bindings.get(&session).is_some_and(|it| it.client == client)
    }

    /// Returns each bound session with its connection.
    pub fn bindings(&self) -> impl ExactSizeIterator<Item = (SessionId, Client)> {
        self.bindings.iter().map(|(session, binding)| (*session, binding.client))
    }

    /// Drops the binding of a session that has ended.
    pub fn unbind(&mut self, session: SessionId) {
        self.bindings.remove(&session);
    }

    /// Removes and returns the sessions with a write that the leader's history cannot answer.
    pub fn take_untraceable(&mut self) -> Vec<SessionId> {
        let is_untraceable = |write: &Forwarded| {
            write.handling != Handling::Leader || write.op == OpCode::CreateSession
        };
        let taken = self.writes.extract_if(.., |_, writes| writes.iter().any(is_untraceable));
        let sessions: Vec<_> = taken.map(|(session, _)| session).collect();
        sessions.iter().for_each(|session| self.unbind(*session));
        sessions
    }

    /// Forgets all writes. Removes and returns the sessions that this server may not own, or for
    /// which `is_alive` is false.
    pub fn keep_owned(&mut self, is_alive: impl Fn(SessionId) -> bool) -> Vec<SessionId> {
        self.writes.clear();
        let lost = self.bindings.extract_if(.., |session, binding| {
            binding.has_moved || binding.owned_after.is_none() || !is_alive(*session)
        });
        lost.map(|(session, _)| session).collect()
    }

    /// Returns the sessions whose `createSession` is unanswered.
    pub fn sessions_being_created(&self) -> impl Iterator<Item = SessionId> {
        self.writes.iter().filter_map(|(session, writes)| {
            (writes.front()?.op == OpCode::CreateSession).then_some(*session)
        })
    }

    /// Returns the number of unanswered writes.
    #[must_use]
    pub fn unanswered(&self) -> usize {
        self.writes.values().map(VecDeque::len).sum()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::request::{ConnectionId, ShardId};

    fn forwarded(xid: i32, handling: Handling) -> Forwarded {
        let client = Client { shard: ShardId(0), connection: ConnectionId(1) };
        let (op, reads, after) = (OpCode::SetData, None, Zxid(7));
        Forwarded { client, xid, op, reads, after, handling, audited: None }
    }

    fn header(cxid: i32, zxid: i64) -> TxnHeader {
        TxnHeader { client_id: 1, cxid, zxid, time_ms: 0, op: OpCode::SetData }
    }

    #[test]
    fn expiry_does_not_answer_a_write_with_xid_0() {
        let mut writes = ForwardedWrites::default();
        writes.push(SessionId(1), forwarded(0, Handling::Leader));
        let expiry = TxnHeader { op: OpCode::CloseSession, ..header(0, 8) };
        assert!(writes.take_answered(&expiry).is_none());
        assert!(writes.take_answered(&header(0, 9)).is_some());
    }

    #[test]
    fn write_that_a_proxy_repeats_elsewhere_is_not_audited_here() {
        let (session, mut writes) = (SessionId(1), ForwardedWrites::default());
        writes.bind(forwarded(0, Handling::Leader).client, session, Some(Zxid(7)));
        for xid in [1, 2] {
            let audited = Some(Box::new(Request::move_of(session)));
            writes.push(session, Forwarded { audited, ..forwarded(xid, Handling::Leader) });
        }
        assert!(writes.take_answered(&header(1, 8)).unwrap().audited.is_some());
        assert!(writes.on_foreign_transaction(&header(jute::moves::XID, 9)));
        assert!(writes.take_answered(&header(2, 10)).unwrap().audited.is_none());
    }

    /// A locally refused request is answered after earlier forwarded requests of its session.
    #[test]
    fn refused_request_is_answered_after_earlier_requests() {
        let (session, mut writes) = (SessionId(1), ForwardedWrites::default());
        writes.push(session, forwarded(1, Handling::Leader));
        writes.push(session, forwarded(2, Handling::Refused(ErrorCode::MarshallingError)));
        writes.push(session, forwarded(2, Handling::Leader));
        assert!(writes.take_local(session).is_none());
        assert!(writes.take_answered(&header(1, 8)).is_some());
        assert!(
            writes.take_answered(&header(2, 9)).is_none(),
            "the transaction belongs to a later request"
        );
        assert!(writes.take_local(session).is_some());
        assert!(writes.take_answered(&header(2, 9)).is_some());
        assert_eq!(writes.unanswered(), 0);
    }
}
