//! A learner's state above Zab: forwarded requests, pending session revalidations, and the sessions
//! to report as active.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use jute::{ErrorCode, OpCode};
use zab::{LinkId, Zxid};

use crate::reads::PipelinedReads;
use crate::request::{Client, Connect, Request, SessionId};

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
    /// Whether the session's committed transaction `zxid` is the result of this request.
    ///
    /// The xid alone is not enough. A client that moved here may restart its xids while a request
    /// with the same xid is still in flight through its previous server. A transaction that was
    /// logged before this request was forwarded cannot be its result.
    fn is_answered_by(&self, xid: i32, zxid: Zxid) -> bool {
        !self.handling.is_local() && self.xid == xid && self.after < zxid
    }
}

/// A learner's state under one leader. It is dropped with the link to that leader.
#[derive(Debug)]
pub struct LearnerState {
    /// The link to the leader.
    pub link: LinkId,
    /// The forwarded writes of each session, in order. A write is answered by the committed
    /// transaction with the same session and xid.
    forwarded: BTreeMap<SessionId, VecDeque<Forwarded>>,
    /// The forwarded `sync`s. The leader answers them in order.
    syncs: VecDeque<(Client, i32)>,
    /// The `sync`s that the leader has answered, each with the zxid that must be applied before the
    /// client gets its response.
    syncs_due: VecDeque<(Zxid, Client, i32)>,
    /// The pending revalidations. The leader answers them in order.
    revalidations: VecDeque<(Client, Connect)>,
    /// The newest local connection of each session under this leader. A busy shard may still
    /// deliver a request from an older connection. That request is refused, because it would be
    /// ordered after the client's newer writes.
    session_connections: BTreeMap<SessionId, Client>,
    /// The sessions that were active since the last PING.
    touched: BTreeSet<SessionId>,
    /// The timeouts, in milliseconds, of sessions that were resumed here before the transaction
    /// that created them was applied.
    granted: BTreeMap<SessionId, i32>,
}

impl LearnerState {
    /// Creates the state for following the leader on `link`.
    #[must_use]
    pub fn new(link: LinkId) -> Self {
        Self {
            link,
            forwarded: BTreeMap::new(),
            syncs: VecDeque::new(),
            syncs_due: VecDeque::new(),
            revalidations: VecDeque::new(),
            session_connections: BTreeMap::new(),
            touched: BTreeSet::new(),
            granted: BTreeMap::new(),
        }
    }

    /// Records a forwarded write.
    pub fn forward(&mut self, session: SessionId, forwarded: Forwarded) {
        self.forwarded.entry(session).or_default().push_back(forwarded);
    }

    /// Removes and returns the reads attached to the request that the given transaction answers,
    /// with their client. Call this before applying the transaction.
    pub fn take_reads(
        &mut self,
        session: SessionId,
        xid: i32,
        zxid: Zxid,
    ) -> Option<(Client, Box<PipelinedReads>)> {
        let first = self.forwarded.get_mut(&session)?.front_mut()?;
        let reads = if first.is_answered_by(xid, zxid) { first.reads.take() } else { None };
        reads.map(|reads| (first.client, reads))
    }

    /// Removes and returns the local request that a committed transaction answers, if there is one.
    ///
    /// Only the session's oldest request can match, and only if the xid is equal. The xid also
    /// distinguishes the client's own `closeSession` from an expiry by the leader, which has xid 0.
    pub fn take_answered(&mut self, session: SessionId, xid: i32, zxid: Zxid) -> Option<Forwarded> {
        let waiting = self.forwarded.get_mut(&session)?;
        let answered = waiting.pop_front_if(|first| first.is_answered_by(xid, zxid));
        if waiting.is_empty() {
            self.forwarded.remove(&session);
        }
        answered
    }

    /// Removes and returns the oldest request of a session if it needs no transaction.
    pub fn take_local(&mut self, session: SessionId) -> Option<Forwarded> {
        let waiting = self.forwarded.get_mut(&session)?;
        let local = waiting.pop_front_if(|first| first.handling.is_local());
        if waiting.is_empty() {
            self.forwarded.remove(&session);
        }
        local
    }

    /// Records a forwarded `sync`.
    pub fn forward_sync(&mut self, client: Client, xid: i32) {
        self.syncs.push_back((client, xid));
    }

    /// Records the leader's response to the oldest `sync`. The client gets its response once
    /// `after` is applied.
    pub fn schedule_sync_response(&mut self, after: Zxid) {
        if let Some((client, xid)) = self.syncs.pop_front() {
            self.syncs_due.push_back((after, client, xid));
        }
    }

    /// Whether a client has an unanswered `sync`.
    #[must_use]
    pub fn awaits_sync(&self, client: Client) -> bool {
        self.syncs.iter().any(|(other, _)| *other == client)
            || self.syncs_due.iter().any(|(_, other, _)| *other == client)
    }

    /// Whether the leader has answered a `sync` whose client has no response yet.
    #[must_use]
    pub fn has_syncs_due(&self) -> bool {
        !self.syncs_due.is_empty()
    }

    /// Removes and returns the oldest answered `sync` whose required zxid is at most `applied`,
    /// with that zxid.
    pub fn take_due_sync(&mut self, applied: Zxid) -> Option<(Zxid, Client, i32)> {
        self.syncs_due.pop_front_if(|(after, ..)| *after <= applied)
    }

    /// Makes `client` the only local connection that may write for `session`.
    pub fn bind_session(&mut self, client: Client, session: SessionId) {
        self.session_connections.insert(session, client);
    }

    /// Records a revalidation request, and binds the session to `client`.
    pub fn revalidate(&mut self, client: Client, connect: Connect) {
        self.bind_session(client, connect.session);
        self.revalidations.push_back((client, connect));
    }

    /// Removes and returns the oldest pending revalidation of `session`. It may not be the first in
    /// the queue: a leader that started a leadership transfer and then stayed may have left others
    /// unanswered.
    pub fn take_revalidation(&mut self, session: SessionId) -> Option<(Client, Connect)> {
        let is_for_session = |(_, connect): &(Client, Connect)| connect.session == session;
        let oldest = self.revalidations.iter().position(is_for_session)?;
        self.revalidations.remove(oldest)
    }

    /// Whether `session` is bound to `client`.
    #[must_use]
    pub fn is_bound(&self, client: Client, session: SessionId) -> bool {
        self.session_connections.get(&session) == Some(&client)
    }

    /// Returns the number of sessions that are bound to a connection.
    #[must_use]
    pub fn session_connections(&self) -> usize {
        self.session_connections.len()
    }

    /// Drops the connection binding of a session that has ended.
    pub fn forget_session(&mut self, session: SessionId) {
        self.session_connections.remove(&session);
    }

    /// Marks a session as active for the next PING.
    pub fn touch(&mut self, session: SessionId) {
        self.touched.insert(session);
    }

    /// Records the timeout of a session that is served here but is not in the tree yet.
    pub fn grant(&mut self, session: SessionId, timeout_ms: i32) {
        self.granted.insert(session, timeout_ms);
    }

    /// Drops the recorded timeout of a session that is now in the tree.
    pub fn forget_grant(&mut self, session: SessionId) {
        self.granted.remove(&session);
    }

    /// Removes and returns the sessions that were active since the last call, with their timeouts
    /// in milliseconds. `timeout_ms` looks a session up in the tree. Sessions that are not there
    /// yet use the timeout recorded by [`Self::grant`].
    pub fn take_touched(
        &mut self,
        timeout_ms: impl Fn(SessionId) -> Option<i32>,
    ) -> Vec<(SessionId, i32)> {
        let touched = std::mem::take(&mut self.touched);
        let with_timeout = |session| match timeout_ms(session) {
            Some(known) => Some((session, known)),
            None => self.granted.get(&session).map(|granted| (session, *granted)),
        };
        touched.into_iter().filter_map(with_timeout).collect()
    }

    /// Returns the number of unanswered writes.
    #[must_use]
    pub fn forwarded_len(&self) -> usize {
        self.forwarded.values().map(VecDeque::len).sum()
    }
}

#[cfg(test)]
mod tests {
    use zab::LinkId;

    use super::*;
    use crate::request::{ConnectionId, ShardId};

    /// A locally refused request is answered after earlier forwarded requests of its session.
    #[test]
    fn refused_request_is_answered_after_earlier_requests() {
        let client = Client { shard: ShardId(0), connection: ConnectionId(1) };
        let forwarded = |xid, handling| {
            let (op, reads, after) = (OpCode::SetData, None, Zxid(7));
            Forwarded { client, xid, op, reads, after, handling, audited: None }
        };
        let (session, mut learning) = (SessionId(1), LearnerState::new(LinkId(1)));
        learning.forward(session, forwarded(1, Handling::Leader));
        learning.forward(session, forwarded(2, Handling::Refused(ErrorCode::MarshallingError)));
        learning.forward(session, forwarded(2, Handling::Leader));
        assert!(learning.take_local(session).is_none());
        assert!(learning.take_answered(session, 1, Zxid(8)).is_some());
        assert!(
            learning.take_answered(session, 2, Zxid(9)).is_none(),
            "the transaction belongs to a later request"
        );
        assert!(learning.take_local(session).is_some());
        assert!(learning.take_answered(session, 2, Zxid(9)).is_some());
        assert_eq!(learning.forwarded_len(), 0);
    }
}
