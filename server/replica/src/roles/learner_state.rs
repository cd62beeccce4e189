//! A learner's state above Zab: forwarded requests, pending session revalidations, and the sessions
//! to report as active.

use std::collections::{BTreeMap, VecDeque};

use bytes::{Bytes, BytesMut};
use jute::Encode as _;
use jute::quorum::SessionTouch;
use tree::DataTree;
use zab::{LinkId, Zxid};

use crate::io::Revalidation;
use crate::request::{Client, Connect, SessionId};
use crate::sessions::forwarded::ForwardedWrites;
use crate::sessions::lease::LeaseRequest;
use crate::sessions::login::Login;

/// A learner's state under one leader. It is dropped with the link to that leader.
#[derive(Debug)]
pub struct LearnerState {
    /// The link to the leader.
    pub link: LinkId,
    /// The forwarded writes, and the connection of each session.
    pub writes: ForwardedWrites,
    /// The pending request for a lease. There is always one if the leader grants leases.
    pub(crate) lease_request: Option<LeaseRequest>,
    /// The forwarded `sync`s. The leader answers them in order.
    syncs: VecDeque<(Client, i32)>,
    /// The `sync`s that the leader has answered, each with the zxid that must be applied before the
    /// client gets its response.
    syncs_due: VecDeque<(Zxid, Client, i32)>,
    /// The pending revalidations. The leader answers them in order.
    pub(crate) revalidations: VecDeque<(Client, Connect)>,
    /// The leader's responses to those, each with the zxid that must be applied first.
    pub(crate) revalidations_due: VecDeque<(Zxid, Revalidation)>,
    /// The sessions that were active since the last report.
    touched: BTreeMap<SessionId, Login>,
    /// The timeouts, in milliseconds, that this server has negotiated and that the tree lacks. An
    /// Apache ZooKeeper leader adopts the timeout of every report.
    granted: BTreeMap<SessionId, i32>,
}

impl LearnerState {
    /// Creates the state for following the leader on `link`.
    #[must_use]
    pub fn new(link: LinkId) -> Self {
        Self {
            link,
            writes: ForwardedWrites::default(),
            lease_request: None,
            syncs: VecDeque::new(),
            syncs_due: VecDeque::new(),
            revalidations: VecDeque::new(),
            revalidations_due: VecDeque::new(),
            touched: BTreeMap::new(),
            granted: BTreeMap::new(),
        }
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

    /// Records a revalidation request, and binds the session to `client`.
    pub fn revalidate(&mut self, client: Client, connect: Connect) {
        self.writes.bind(client, connect.session, None);
        self.revalidations.push_back((client, connect));
    }

    /// Removes and returns the oldest pending revalidation of `session`. It may not be the first in
    /// the queue, because a leader delays some of them during a leadership transfer.
    pub fn take_revalidation(&mut self, session: SessionId) -> Option<(Client, Connect)> {
        let is_for_session = |(_, connect): &(Client, Connect)| connect.session == session;
        let oldest = self.revalidations.iter().position(is_for_session)?;
        self.revalidations.remove(oldest)
    }

    /// Marks a session as active for the next report.
    pub fn touch(&mut self, session: SessionId, login: Login) {
        let reported = self.touched.entry(session).or_insert(login);
        *reported = login.max(*reported);
    }

    /// Records the timeout of a session that is served here, if the tree lacks that timeout.
    pub fn grant(&mut self, session: SessionId, timeout_ms: i32) {
        self.granted.insert(session, timeout_ms);
    }

    /// Drops the recorded timeout of a session.
    pub fn forget_grant(&mut self, session: SessionId) {
        self.granted.remove(&session);
    }

    /// Returns the payload of a PING: the sessions that were active since the last report.
    ///
    /// A request for a lease may overtake a PING, so it must not rely on that PING's sessions. With
    /// leases, a PING therefore only repeats the sessions that wait for a request.
    pub(crate) fn sessions_for_ping(&mut self, tree: &DataTree, has_lease: bool) -> Bytes {
        let mut sessions = BytesMut::new();
        if self.lease_request.is_none() || !has_lease {
            self.encode_touched(tree, self.lease_request.is_some(), &mut sessions);
        }
        if self.lease_request.is_none() {
            self.touched.clear();
        }
        sessions.freeze()
    }

    /// Returns the payload of a request for a lease: the sessions that were active since the last
    /// one, and those of unanswered handshakes. The leader's answer to a handshake waits behind
    /// data, and the session must not expire before that answer arrives.
    pub(crate) fn sessions_for_lease(&mut self, tree: &DataTree) -> Bytes {
        let mut sessions = BytesMut::new();
        self.encode_touched(tree, true, &mut sessions);
        self.touched.clear();
        let resuming = self.revalidations.iter().map(|(_, connect)| connect.session);
        for session in resuming.chain(self.writes.sessions_being_created()) {
            let timeout_ms = Login::Unknown.reported_timeout(0);
            SessionTouch { session_id: session.0, timeout_ms }.encode(&mut sessions);
        }
        sessions.freeze()
    }

    /// Only a leader that `grants_leases` learns of missing logins. Others may adopt the timeout.
    fn encode_touched(&self, tree: &DataTree, grants_leases: bool, out: &mut BytesMut) {
        for (session, login) in &self.touched {
            let granted = self.granted.get(session).copied();
            if let Some(timeout_ms) = granted.or_else(|| tree.session_timeout_ms(session.0)) {
                let login = if grants_leases { *login } else { Login::Accepted };
                let timeout_ms = login.reported_timeout(timeout_ms);
                SessionTouch { session_id: session.0, timeout_ms }.encode(out);
            }
        }
    }
}
