//! What other servers say above Zab: forwarded requests, questions about sessions, trees.

use bytes::{Bytes, BytesMut};
use jute::quorum::{SessionTouch, decode_touches};
use jute::{DecodeError, Encode, OpCode};
use zab::{LinkId, Message};

use super::reconfig::overlooked;
use super::{Replica, Role, established};
use crate::io::{Input, Now, Outcome, Output, PeerMessage, PeerTask, Report, ShardOutput};
use crate::request::{Order, Origin, Request, SessionId};
use crate::session_tracker::Owner;

/// Messages of peers.
impl Replica {
    pub(super) fn message(
        &mut self,
        now: Now,
        link: LinkId,
        message: PeerMessage,
        outputs: &mut Vec<Output>,
    ) {
        if let Some(why) = self.refusal(link, &message) {
            return self.tell_zab(now, zab::Input::Refuse { link, why }, outputs);
        }
        match message {
            PeerMessage::Zab(message) => {
                if let Message::Ping { sessions, .. } = &message
                    && self.zab.has_served_learner(link)
                    && let Err(error) = self.learner_touched(now, sessions)
                {
                    let why = format!("PING: {error}");
                    return self.tell_zab(now, zab::Input::Refuse { link, why }, outputs);
                }
                self.hear(now, link, message, outputs);
            }
            PeerMessage::Snapshot { to, tree } => {
                let configuration = tree.config().map(Bytes::copy_from_slice).unwrap_or_default();
                let message = Message::Snap { to, configuration };
                self.received = Some(tree);
                self.hear(now, link, message, outputs);
                self.received = None;
            }
            PeerMessage::Request(request, order) => {
                self.forwarded(now, link, order, request, outputs)
            }
            PeerMessage::Revalidate { session, timeout_ms } => {
                self.revalidate(now, link, session, timeout_ms, outputs);
            }
            PeerMessage::Revalidated { session, valid } => {
                let Role::Learning(learning) = &mut self.role else {
                    return;
                };
                let Some((client, connect)) = learning.revalidated(session) else {
                    return;
                };
                let timeout_ms = self.config.session_timeout_ms(connect.timeout_ms);
                if !valid {
                    learning.forget_session(session);
                } else if self.tree.read().session_timeout_ms(session.0).is_none() {
                    learning.grant(session, timeout_ms);
                }
                outputs.push(Output::Shard(if valid {
                    established(client, session, timeout_ms)
                } else {
                    ShardOutput::Refused { client }
                }));
            }
            PeerMessage::Sync => {
                let Role::Learning(learning) = &mut self.role else {
                    return;
                };
                // What was committed before this was said may still wait for our own disk.
                learning.sync_is_due_after(self.zab.committed());
                self.answer_learner_syncs(outputs);
            }
        }
    }

    /// A session has come back at a learner.
    fn revalidate(
        &mut self,
        now: Now,
        link: LinkId,
        session: SessionId,
        timeout_ms: i32,
        outputs: &mut Vec<Output>,
    ) {
        self.lead_what_waits(now, session, outputs);
        let (committed, is_known) = (self.zab.committed(), self.zab.is_of_member(link));
        let Role::Leading(leading) = &mut self.role else { return };
        if leading.preparing.is_some() {
            let message = PeerMessage::Revalidate { session, timeout_ms };
            return leading.handshakes.push_back(Input::Message { link, message });
        }
        let valid = if is_known {
            leading.tracker.set_owner(session, Owner::Learner(link));
            leading.tracker.resume(now.monotonic, session, timeout_ms)
        } else {
            leading.tracker.touch(now.monotonic, session)
        };
        let leading =
            if valid { Some(&mut **leading) } else { self.end_unknown(now, session, outputs) };
        let message = PeerMessage::Revalidated { session, valid };
        let due = leading.and_then(|leading| leading.owe(link, committed, message));
        outputs.extend(due.map(|message| PeerTask::Send { link, message }.into()));
    }

    /// Gives Zab its packet, unless this server would then look well and count on an old list.
    fn hear(&mut self, now: Now, link: LinkId, message: Message, outputs: &mut Vec<Output>) {
        if let Some(version) = overlooked(&self.config, &message)
            && self.zab.shun_leader(link)
        {
            outputs.push(Output::Report(Report::CannotFollowChange { version }));
            let why = "its members were changed, and reconfigEnabled is not true here".to_owned();
            return self.tell_zab(now, zab::Input::Refuse { link, why }, outputs);
        }
        self.tell_zab(now, zab::Input::Message { link, message }, outputs);
    }

    /// Takes in what a learner has been asked.
    fn forwarded(
        &mut self,
        now: Now,
        link: LinkId,
        order: Order,
        mut request: Request,
        outputs: &mut Vec<Output>,
    ) {
        if let Role::Leading(leading) = &mut self.role
            && !self.zab.is_of_member(link)
        {
            if !leading.admit_of_stranger(link) {
                let why = "it forwards more requests than a server may that no configuration names";
                let refused = zab::Input::Refuse { link, why: why.to_owned() };
                return self.tell_zab(now, refused, outputs);
            }
            match request.op {
                OpCode::CreateSession => {}
                OpCode::Sync => request.body = Bytes::new(),
                // Refused whatever it asks, also if the server has joined when its turn comes.
                _ => request.send_away(),
            }
        }
        self.submit(now, Origin::Learner(link, order), None, request, outputs);
    }

    /// Why this may not come on this link. Zab sees to its own packets; what is above them is for a
    /// leader and learners that are in step with it, and nobody else is believed.
    fn refusal(&self, link: LinkId, message: &PeerMessage) -> Option<String> {
        let (name, is_in_place) = match message {
            PeerMessage::Zab(_) | PeerMessage::Snapshot { .. } => return None,
            PeerMessage::Request(..) => ("REQUEST", self.zab.has_served_learner(link)),
            PeerMessage::Revalidate { .. } => ("REVALIDATE", self.zab.has_served_learner(link)),
            PeerMessage::Revalidated { .. } => ("REVALIDATE", self.is_our_leader(link)),
            PeerMessage::Sync => ("SYNC", self.is_our_leader(link)),
        };
        (!is_in_place).then(|| format!("{name} on a link that is not synchronized"))
    }

    /// Whether the leader that we serve under is behind `link`.
    fn is_our_leader(&self, link: LinkId) -> bool {
        matches!(&self.role, Role::Learning(learning) if learning.link == link)
    }

    /// Answers the `sync`s of our clients whose time has come.
    pub(super) fn answer_learner_syncs(&mut self, outputs: &mut Vec<Output>) {
        if !matches!(&self.role, Role::Learning(learning) if learning.has_syncs_due()) {
            return;
        }
        let applied = self.applied();
        while let Role::Learning(learning) = &mut self.role
            && let Some((after, client, xid)) = learning.synced(applied)
        {
            // Not what is applied: that may hold what the session has written behind it.
            self.reply(client, xid, after, Outcome::Synced, outputs);
        }
    }

    /// The sessions in a learner's PING are alive.
    fn learner_touched(&mut self, now: Now, sessions: &Bytes) -> Result<(), DecodeError> {
        if let Role::Leading(leading) = &mut self.role {
            for SessionTouch { session_id, .. } in decode_touches(sessions)? {
                leading.tracker.touch(now.monotonic, SessionId(session_id));
            }
        }
        Ok(())
    }

    /// What a learner answers to a PING: the sessions its clients touched.
    pub(super) fn take_touched(&mut self) -> Bytes {
        let Role::Learning(learning) = &mut self.role else {
            return Bytes::new();
        };
        let tree = self.tree.read();
        let touched = learning.take_touched(|session| tree.session_timeout_ms(session.0));
        let mut sessions = BytesMut::with_capacity(touched.len() * 12);
        for (session, timeout_ms) in touched {
            SessionTouch { session_id: session.0, timeout_ms }.encode(&mut sessions);
        }
        sessions.freeze()
    }
}
