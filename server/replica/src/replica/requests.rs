//! Requests of clients, here or behind a learner: handshakes, writes, `sync`.

use std::sync::Arc;

use bytes::Bytes;
use jute::{Decode, ErrorCode, OpCode, Reader};
use tree::acl::Superuser;
use zab::{ServerId, Zxid};

use super::reconfig::{self, Decision, Requester};
use super::{Replica, Role, end_of, established};
use crate::io::{Input, Now, Outcome, Output, PeerMessage, PeerTask, Report, ShardOutput};
use crate::leading::{Leading, Preparing, Proposed, Weight};
use crate::learning::Forwarded;
use crate::reads::Reads;
use crate::request::{Client, Connect, Order, Origin, Request, SessionId};
use crate::session_tracker::{Owner, SessionTracker};
use crate::turns::Waiting;

/// Requests of clients, here or behind a learner.
impl Replica {
    pub(super) fn connect(
        &mut self,
        now: Now,
        client: Client,
        connect: Connect,
        outputs: &mut Vec<Output>,
    ) {
        if connect.session == SessionId(0) {
            let timeout_ms = self.config.session_timeout_ms(connect.timeout_ms);
            let request = Request {
                session: self.session_ids.next_id(),
                xid: 0,
                op: OpCode::CreateSession,
                body: Bytes::copy_from_slice(&timeout_ms.to_be_bytes()),
                auth: Arc::from([]),
            };
            self.submit(now, Origin::Client(client), None, request, outputs);
            return;
        }
        // The password is checked before anything is done: a wrong one must not cut a living
        // connection.
        let session = connect.session;
        if !same(&connect.password, &jute::password::session_password(session.0)) {
            outputs.push(Output::Shard(ShardOutput::Refused { client }));
            return;
        }
        let timeout_ms = self.config.session_timeout_ms(connect.timeout_ms);
        if let Role::Leading(leading) = &mut self.role {
            // So what waits is refused, which takes a few bytes. A handshake here waits for no
            // commit: who comes back again and again would pass the limit of what is proposed.
            leading.tracker.set_owner(session, Owner::Client(client));
        }
        self.lead_what_waits(now, session, outputs);
        match &mut self.role {
            Role::Looking => {}
            Role::Leading(leading) if leading.preparing.is_some() => {
                leading.handshakes.push_back(Input::Connect { client, connect });
            }
            Role::Leading(leading) => {
                if leading.tracker.resume(now.monotonic, session, timeout_ms) {
                    outputs.push(Output::Shard(established(client, session, timeout_ms)));
                } else if let Some(leading) = self.end_unknown(now, session, outputs) {
                    leading.refuse(client);
                }
            }
            Role::Learning(learning) => {
                learning.revalidate(client, connect);
                let message = PeerMessage::Revalidate { session, timeout_ms };
                outputs.push(PeerTask::Send { link: learning.link, message }.into());
            }
        }
    }

    /// Does as a leader what a session has asked over an earlier connection and what still waits
    /// for its turn. Later it would come behind what the client asks next, and be taken for that:
    /// some number their requests anew.
    pub(super) fn lead_what_waits(
        &mut self,
        now: Now,
        session: SessionId,
        outputs: &mut Vec<Output>,
    ) {
        let Role::Leading(leading) = &mut self.role else { return };
        if leading.preparing.is_some() {
            return;
        }
        let mut waiting = leading.take_waiting_of(session);
        // While leadership is given away nothing is proposed, and that may begin with one of these.
        while self.zab.next_zxid().is_some()
            && !matches!(&self.role, Role::Leading(leading) if leading.preparing.is_some())
            && let Some(mut next) = waiting.pop_front()
        {
            // It can wait neither for a roll call nor for room any more. What a Java learner has
            // forwarded for other sessions is done without room: they have not moved.
            let is_full = matches!(&self.role, Role::Leading(leading) if !leading.has_room());
            let is_given_up = next.request.session == session
                && !matches!(
                    next.request.op,
                    OpCode::Sync | OpCode::CreateSession | OpCode::CloseSession
                );
            if is_full && is_given_up || self.needs_roll(&next.request) {
                next.request.send_away();
            }
            self.lead(now, next, outputs);
        }
        if let Role::Leading(leading) = &mut self.role {
            waiting.into_iter().rev().for_each(|next| leading.put_back(next));
        }
    }

    /// Proposes the end of a session that a client came back to and this leader does not know.
    /// Whoever asks for it is answered behind that: a leader that others have left, and that does
    /// not know it yet, would tell the client of a session of theirs that it is over. `None` when
    /// nothing can be proposed: we are about to leave, and the client loses its connection.
    pub(super) fn end_unknown(
        &mut self,
        now: Now,
        session: SessionId,
        outputs: &mut Vec<Output>,
    ) -> Option<&mut Leading> {
        self.zab.next_zxid()?;
        let Role::Leading(leading) = &mut self.role else { return None };
        let end = Waiting { origin: Origin::Server, reads: None, request: end_of(session) };
        // Before others that wait: else there might be no proposal to answer behind.
        if leading.has_room() {
            self.lead(now, end, outputs)
        } else {
            leading.wait(end)
        }
        match &mut self.role {
            Role::Leading(leading) => Some(leading),
            Role::Looking | Role::Learning(_) => None,
        }
    }

    pub(super) fn submit(
        &mut self,
        now: Now,
        origin: Origin,
        reads: Option<Box<Reads>>,
        mut request: Request,
        outputs: &mut Vec<Output>,
    ) {
        match &mut self.role {
            // The connection is being closed; nobody waits for an answer.
            Role::Looking => {}
            Role::Learning(learning) => {
                let Origin::Client(client) = origin else {
                    return;
                };
                let Request { session, xid, op, .. } = request;
                if op == OpCode::CreateSession {
                    learning.hear(client, session);
                }
                if op == OpCode::Sync {
                    learning.sync(client, xid);
                } else {
                    let refusal = match request.is_readable() {
                        false => Some(ErrorCode::MarshallingError),
                        // Also by a server that is still to join.
                        true if op == OpCode::CreateSession => None,
                        true if learning.is_member() && learning.is_heard(client, session) => None,
                        true => Some(ErrorCode::SessionMoved),
                    };
                    let after = self.zab.last_logged();
                    let forwarded = Forwarded { client, xid, op, reads, after, refusal };
                    learning.forward(session, forwarded);
                    if refusal.is_some() {
                        return self.answer_refused(session, outputs);
                    }
                }
                let message = PeerMessage::Request(request, Order::OfSession);
                outputs.push(PeerTask::Send { link: learning.link, message }.into());
            }
            Role::Leading(leading) => {
                if self.config.superuser == Some(Superuser::Everybody) {
                    request.auth = request.auth.iter().cloned().chain([Superuser::id()]).collect();
                }
                let next = Waiting { origin, reads, request };
                // A `sync` waits for nobody, unless its learner asks for that. What its session has
                // asked before is answered first all the same.
                let op = next.request.op;
                let may_pass = op == OpCode::Sync && !leading.has_forwarded_waiting(origin);
                let is_free = leading.is_free() && !self.preparing_budget.is_spent();
                if may_pass || (is_free && op != OpCode::Reconfig) {
                    self.lead(now, next, outputs);
                } else {
                    leading.wait(next);
                }
            }
        }
    }

    /// Does what waits, as far as deliveries have made room. While leadership is given away,
    /// requests wait for the case that nobody takes it.
    pub(super) fn lead_in_turn(&mut self, now: Now, outputs: &mut Vec<Output>) {
        while let Role::Leading(leading) = &mut self.role
            && !self.budget.is_spent()
            && self.zab.next_zxid().is_some()
        {
            if let Some(preparing) = leading.preparing.take() {
                self.prepare(now, preparing, outputs);
                self.take_handshakes(now, outputs);
                continue;
            }
            let is_calling = leading.is_any_held();
            if is_calling
                && !self.zab.awaits_roll(now.monotonic)
                && let Some(next) = leading.release()
            {
                self.lead(now, next, outputs);
                continue;
            }
            let Some(next) = leading.take_next() else { return };
            self.budget.spend(next.request.body.len());
            if !self.needs_roll(&next.request) {
                self.lead(now, next, outputs);
                continue;
            }
            let Role::Leading(leading) = &mut self.role else { return };
            leading.hold(next);
            if !is_calling {
                self.zab.call_roll(&mut self.from_zab);
                self.carry_out(now, outputs);
            }
        }
    }

    /// Takes those that have waited for a proposal to be prepared, if it is. They keep their order
    /// when one of them begins another.
    fn take_handshakes(&mut self, now: Now, outputs: &mut Vec<Output>) {
        if let Role::Leading(leading) = &mut self.role
            && leading.preparing.is_none()
        {
            for handshake in std::mem::take(&mut leading.handshakes) {
                self.take(now, handshake, outputs);
            }
        }
    }

    /// A change of members is judged by who lives now, unless it is refused anyway.
    fn needs_roll(&self, request: &Request) -> bool {
        request.op == OpCode::Reconfig
            && self.config.reconfig.is_some()
            && self.zab.configurations().next.is_none()
            && Requester::of(request, &self.prep, &self.tree.read()) == Requester::Permitted
    }

    /// Answers the requests of a client of this learner that were not forwarded and whose turn has
    /// come.
    pub(super) fn answer_refused(&mut self, session: SessionId, outputs: &mut Vec<Output>) {
        if self.is_amid_transaction() {
            self.refused_meanwhile.insert(session);
            return;
        }
        while let Role::Learning(learning) = &mut self.role
            && let Some((Forwarded { client, xid, reads, .. }, code)) = learning.refused(session)
        {
            match reads {
                Some(reads) if learning.awaits_sync(client) => {
                    let count = reads.frames.len();
                    outputs.push(Output::Shard(ShardOutput::ReadsLeft { client, count }));
                }
                Some(reads) => self.answer_reads(client, &reads, outputs),
                None => {}
            }
            let zxid = self.applied();
            self.reply(client, xid, zxid, Outcome::Error(code), outputs);
        }
    }

    /// Answers what a session has read before its write, which is next.
    pub(super) fn answer_reads(
        &mut self,
        client: Client,
        reads: &Reads,
        outputs: &mut Vec<Output>,
    ) {
        let tree = self.tree.read();
        let (zxid, answers) = (Zxid(tree.last_zxid()), reads.answer(&tree));
        reads.frames.iter().for_each(|frame| self.budget.spend(frame.len()));
        answers.iter().for_each(|some| self.budget.spend(some.output.made_bytes()));
        outputs.push(Output::Shard(ShardOutput::Reads { client, zxid, answers }));
    }

    /// Does as a leader what is asked, when its turn has come.
    pub(super) fn lead(&mut self, now: Now, next: Waiting, outputs: &mut Vec<Output>) {
        let request = &next.request;
        match (&mut self.role, next.origin) {
            (Role::Leading(leading), Origin::Client(client)) if request.op == OpCode::Sync => {
                if leading.client_sync(client, request.xid) {
                    self.synced(client, request.xid, outputs);
                }
            }
            (Role::Leading(leading), Origin::Learner(link, _)) if request.op == OpCode::Sync => {
                let due = leading.owe(link, self.zab.committed(), PeerMessage::Sync);
                outputs.extend(due.map(|message| PeerTask::Send { link, message }.into()));
            }
            _ => self.judge(now, next, outputs),
        }
    }

    /// Turns a write into a proposal. Every write gets a zxid, those that fail too.
    fn judge(&mut self, now: Now, asked: Waiting, outputs: &mut Vec<Output>) {
        let Role::Leading(leading) = &mut self.role else {
            return;
        };
        // A leader that is about to leave takes no more. Whoever asks learns that by losing its
        // link or connection, unless nobody can take over and it stays.
        let Some(zxid) = self.zab.next_zxid() else {
            return leading.put_back(asked);
        };
        let preparing = Preparing { asked, zxid, time_ms: now.wall_ms };
        let (origin, request) = (preparing.asked.origin, &preparing.asked.request);
        // Clients of a server that is about to join are sent elsewhere: nobody knows it yet, so
        // what it says of their sessions and identities counts for nothing.
        let is_known = match origin {
            Origin::Learner(link, _) => self.zab.is_of_member(link),
            Origin::Client(_) | Origin::Server => true,
        };
        let may_ask = if request.body.len() > self.config.request_bytes_max {
            Err(ErrorCode::MarshallingError)
        } else if request.op == OpCode::CreateSession {
            let has_room = leading.tracker.count() < self.config.sessions_max;
            self.counters.sessions_refused += u64::from(!has_room);
            if has_room { Ok(()) } else { Err(ErrorCode::QuotaExceeded) }
        } else if is_known && request.op != OpCode::Error {
            check_owner(&mut leading.tracker, origin, request.session)
        } else {
            Err(ErrorCode::SessionMoved)
        };
        match (may_ask, request.op) {
            // A session that moved lives on, and must still expire.
            (Err(code), _) => {
                let payload = self.prep.refuse(&preparing.request(), code);
                return self.propose(now, preparing, payload, None, outputs);
            }
            (Ok(()), OpCode::Reconfig) => return self.reconfigure(now, preparing, outputs),
            (Ok(()), OpCode::CreateSession) => open(&mut leading.tracker, now, origin, request),
            (Ok(()), OpCode::CloseSession) => leading.tracker.remove(request.session),
            (Ok(()), _) => {}
        }
        self.prepare(now, preparing, outputs);
    }

    /// Prepares a piece, and proposes after the last one.
    fn prepare(&mut self, now: Now, preparing: Preparing, outputs: &mut Vec<Output>) {
        let mut piece = self.piece();
        let payload = self.prep.prepare_some(&self.tree.read(), &preparing.request(), &mut piece);
        self.budget.add(piece);
        self.preparing_budget.add(piece);
        if let Some(payload) = payload {
            self.propose(now, preparing, payload, None, outputs);
        } else if let Role::Leading(leading) = &mut self.role {
            leading.preparing = Some(preparing);
        }
    }

    fn reconfigure(&mut self, now: Now, preparing: Preparing, outputs: &mut Vec<Output>) {
        let (request, zxid) = (&preparing.asked.request, preparing.zxid);
        let tree = self.tree.read();
        let who = Requester::of(request, &self.prep, &tree);
        let decided =
            reconfig::decide(&self.config, &self.zab, now.monotonic, who, &request.body, zxid);
        let (payload, successor) = match decided {
            Ok(Decision { text, leader }) => {
                (self.prep.reconfigure(&tree, &preparing.request(), text.as_bytes()), leader)
            }
            Err(refusal) => {
                let (session, why) = (request.session, refusal.why);
                outputs.push(Output::Report(Report::ReconfigRefused { session, why }));
                (self.prep.refuse(&preparing.request(), refusal.code), None)
            }
        };
        drop(tree);
        self.propose(now, preparing, payload, successor, outputs);
    }

    fn propose(
        &mut self,
        now: Now,
        prepared: Preparing,
        payload: Bytes,
        successor: Option<ServerId>,
        outputs: &mut Vec<Output>,
    ) {
        let Preparing { asked: Waiting { origin, reads, request }, zxid, .. } = prepared;
        let Role::Leading(leading) = &mut self.role else { return };
        self.counters.proposed += 1;
        let (xid, op, mut weight) = (request.xid, request.op, Weight::of(&payload));
        weight.operations += reconfig::operations(&request, &self.zab);
        weight.operations += self.prep.take_path_operations();
        leading.propose(Proposed { zxid, origin, xid, op, reads, weight });
        self.zab.propose(now.monotonic, payload, &mut self.from_zab);
        // Unless the requester had no right to it.
        let proposed = self.zab.configurations().next.as_ref().map(|it| it.version);
        if let Some(successor) = successor.filter(|_| proposed == Some(zxid)) {
            self.zab.name_successor(now.monotonic, successor);
        }
        self.carry_out(now, outputs);
    }

    pub(super) fn touched(&mut self, now: Now, sessions: &[SessionId]) {
        match &mut self.role {
            Role::Looking => {}
            Role::Leading(leading) => {
                for session in sessions {
                    leading.tracker.touch(now.monotonic, *session);
                }
            }
            Role::Learning(learning) => {
                for session in sessions {
                    learning.touch(*session);
                }
            }
        }
    }

    pub(super) fn synced(&mut self, client: Client, xid: i32, outputs: &mut Vec<Output>) {
        let zxid = self.applied();
        self.reply(client, xid, zxid, Outcome::Synced, outputs);
    }

    pub(super) fn reply(
        &mut self,
        client: Client,
        xid: i32,
        zxid: Zxid,
        outcome: Outcome,
        outputs: &mut Vec<Output>,
    ) {
        outputs.push(Output::Shard(ShardOutput::Reply { client, xid, zxid, outcome }));
    }
}

/// Refuses requests that come over another server, or connection, than the one that owns the
/// session.
fn check_owner(
    tracker: &mut SessionTracker,
    origin: Origin,
    session: SessionId,
) -> Result<(), ErrorCode> {
    let Some(owner) = owner(origin) else {
        return Ok(());
    };
    tracker.check_owner(session, owner).map_err(|_moved| ErrorCode::SessionMoved)
}

/// For whom is asked; `None` when it is nobody.
fn owner(origin: Origin) -> Option<Owner> {
    match origin {
        Origin::Client(client) => Some(Owner::Client(client)),
        Origin::Learner(link, _) => Some(Owner::Learner(link)),
        Origin::Server => None,
    }
}

/// A new session is alive as soon as it is proposed: learners may commit it, and its client move,
/// before our own disk has it.
fn open(tracker: &mut SessionTracker, now: Now, origin: Origin, request: &Request) {
    let Ok(timeout_ms) = i32::decode(&mut Reader::new(&request.body)) else {
        return;
    };
    tracker.add(now.monotonic, request.session, timeout_ms);
    if let Some(owner) = owner(origin) {
        tracker.set_owner(request.session, owner);
    }
}

/// Compares without telling by the time it takes how much was right.
fn same(given: &[u8], expected: &[u8]) -> bool {
    given.len() == expected.len()
        && given.iter().zip(expected).fold(0, |difference, (a, b)| difference | (a ^ b)) == 0
}
