//! Creates and resumes sessions for the handshakes of local clients.

use jute::OpCode;

use super::{Replica, Role, close_session_request, create_session_request, established};
use crate::io::{Input, Now, Output, PeerMessage, PeerTask, ShardOutput};
use crate::leader_state::LeaderState;
use crate::proposal_queue::QueuedRequest;
use crate::request::{Client, Connect, Origin, SessionId};
use crate::session_tracker::Owner;

impl Replica {
    /// Handles a client's handshake. A new global session is a write like any other. An existing
    /// one is revalidated by the leader, which needs no transaction if it knows the session.
    pub(super) fn connect(
        &mut self,
        now: Now,
        client: Client,
        connect: Connect,
        outputs: &mut Vec<Output>,
    ) {
        let timeout_ms = self.config.session_timeout_ms(connect.timeout_ms);
        if connect.session == SessionId(0) {
            if self.creates_local_sessions() {
                return self.create_local_session(now, client, timeout_ms, outputs);
            }
            let request = create_session_request(self.session_ids.next_id(), timeout_ms);
            return self.submit(now, Origin::Client(client), None, request, outputs);
        }
        // Check the password first: a wrong password must not displace the session's live
        // connection.
        let session = connect.session;
        if !constant_time_eq(&connect.password, &jute::password::session_password(session.0)) {
            outputs.push(Output::Shard(ShardOutput::Refused { client }));
            return;
        }
        if self.local_sessions.resume(now.monotonic, session, timeout_ms) {
            return self.attach_local_session(client, session, timeout_ms, outputs);
        }
        if self.is_read_only() {
            return outputs.push(Output::Shard(self.resume_read_only(client, session)));
        }
        if let Role::Leader(leader) = &mut self.role {
            // Change the owner first, so that the session's queued writes become small error
            // transactions. A local handshake waits for no commit, so a client could otherwise
            // exceed the proposal window by reconnecting repeatedly.
            leader.tracker.set_owner(session, Owner::Client(client));
        }
        self.flush_session_queue(now, session, outputs);
        match &mut self.role {
            Role::Looking => {}
            Role::Leader(leader) if leader.preparing.is_some() => {
                leader.handshakes.push_back(Input::Connect { client, connect });
            }
            Role::Leader(leader) => {
                if leader.tracker.resume(now.monotonic, session, timeout_ms) {
                    outputs.push(Output::Shard(established(client, session, timeout_ms)));
                } else if let Some(leader) = self.close_unknown_session(now, session, outputs) {
                    leader.defer_refusal(client);
                }
            }
            Role::Learner(learner) => {
                learner.revalidate(client, connect);
                let message = PeerMessage::Revalidate { session, timeout_ms };
                outputs.push(PeerTask::Send { link: learner.link, message }.into());
            }
        }
    }

    /// Processes, on the leader, the requests that a resuming session still has queued from an
    /// earlier connection.
    ///
    /// If they stayed queued, they could be ordered after the client's next requests. Their results
    /// could also be mistaken for those of the new requests, because some clients restart their
    /// xids.
    pub(super) fn flush_session_queue(
        &mut self,
        now: Now,
        session: SessionId,
        outputs: &mut Vec<Output>,
    ) {
        let Role::Leader(leader) = &mut self.role else { return };
        if leader.preparing.is_some() {
            return;
        }
        let mut waiting = leader.take_waiting_of(session);
        // Nothing can be proposed during a leadership transfer, and one of these requests may start
        // one.
        while self.zab.next_zxid().is_some()
            && !matches!(&self.role, Role::Leader(leader) if leader.preparing.is_some())
            && let Some(mut next) = waiting.pop_front()
        {
            // The request can no longer wait for a liveness probe or for window capacity, so refuse
            // it if it needs either. Requests that an Apache ZooKeeper learner forwarded for other
            // sessions may exceed the window, because those sessions have not moved.
            let is_full = matches!(&self.role, Role::Leader(leader) if !leader.has_capacity());
            let is_abandoned = next.request.session == session
                && !matches!(
                    next.request.op,
                    OpCode::Sync | OpCode::CreateSession | OpCode::CloseSession
                );
            if is_full && is_abandoned || self.needs_liveness_probe(&next) {
                next.request.mark_session_moved();
            }
            self.process_as_leader(now, next, outputs);
        }
        if let Role::Leader(leader) = &mut self.role {
            waiting.into_iter().rev().for_each(|next| leader.put_back(next));
        }
    }

    /// Proposes to close a session that a client wants to resume but this leader does not know.
    ///
    /// The caller defers the refusal until that proposal is committed. Otherwise a deposed leader
    /// could report a session as expired that the new leader has created. Returns `None` during a
    /// leadership transfer, when nothing can be proposed and the client is about to be
    /// disconnected.
    pub(super) fn close_unknown_session(
        &mut self,
        now: Now,
        session: SessionId,
        outputs: &mut Vec<Output>,
    ) -> Option<&mut LeaderState> {
        self.zab.next_zxid()?;
        let Role::Leader(leader) = &mut self.role else { return None };
        let end = QueuedRequest {
            origin: Origin::Server,
            reads: None,
            request: close_session_request(session),
        };
        // Skip the queue. Otherwise there might be no proposal in flight for the refusal to wait
        // for.
        if leader.has_capacity() {
            self.process_as_leader(now, end, outputs)
        } else {
            leader.enqueue(end)
        }
        match &mut self.role {
            Role::Leader(leader) => Some(leader),
            Role::Looking | Role::Learner(_) => None,
        }
    }
}

/// Compares two byte strings in a time that does not depend on where they differ.
fn constant_time_eq(given: &[u8], expected: &[u8]) -> bool {
    given.len() == expected.len()
        && given.iter().zip(expected).fold(0, |difference, (a, b)| difference | (a ^ b)) == 0
}
