//! The client side of a server, for one share of its connections.
//!
//! A shard takes bytes in and puts bytes out; sockets are the shell's. It answers reads itself from
//! the tree it is handed, in the order of each session, and collects everything else for the core.
//! The caller's part:
//! - hand it all that the core said ([`Shard::on_core`]) before it lets it answer reads from a
//!   newer tree;
//! - give it further turns for that while it [`wants_to_go_on`](Shard::wants_to_go_on);
//! - and for long answers while it [`is_making`](Shard::is_making) one;
//! - drop what [`Shard::take_litter`] gives, where that holds nobody up;
//! - pass [`Shard::take_for_core`] on after each call, and write out the output of
//!   [`Shard::take_woken`] connections.

mod figures;

mod rearming;

mod pending;

mod spell;

mod address_line;

mod tickets;

mod connection;

mod long_line;

mod books;

mod unread;

mod watching;

mod long_frames;

mod long_reads;

mod replies;

mod handshake;

mod hearing;

use std::collections::{BTreeMap, VecDeque};
use std::net::IpAddr;

use bytes::{Buf, Bytes, BytesMut};
use jute::request::RequestHeader;
use jute::{Decode, OpCode, OpKind, Reader};
use tree::DataTree;
use tree::acl::Superuser;

use self::books::Books;
use self::connection::{Connection, State, watcher};
use self::figures::{PIECE, PIECE_EFFORT, REQUEST_HEADER_BYTES};
use self::pending::{Answerer, Pending};
use self::rearming::takes_turns;
use self::tickets::Ticket;
use crate::io::{Input, ShardOutput};
use crate::litter::Litter;
use crate::reads::Reads;
use crate::request::{ConnectionId, Request, SessionId, ShardId};

pub use self::figures::{
    ConnectionCounters, Counters, Fault, Limits, Load, Micros, Received, Standing,
};
pub use self::pending::stands_for_many;

/// The client side of a server.
#[derive(Debug)]
pub struct Shard {
    books: Books,
    connections: BTreeMap<ConnectionId, Connection>,
    sessions: BTreeMap<SessionId, ConnectionId>,
    /// What the core has said, from the first change on that watchers have not been told.
    unheard: VecDeque<ShardOutput>,
}

impl Shard {
    /// A shard without connections, of a server that does not serve yet.
    #[must_use]
    pub fn new(id: ShardId, limits: Limits, superuser: Option<Superuser>) -> Self {
        Self {
            books: Books::new(id, limits, superuser),
            connections: BTreeMap::new(),
            sessions: BTreeMap::new(),
            unheard: VecDeque::new(),
        }
    }

    /// A client connected.
    pub fn open(&mut self, connection: ConnectionId, address: IpAddr) {
        let it = self.connections.entry(connection).or_insert(Connection::new(connection, address));
        if self.books.superuser == Some(Superuser::Everybody) {
            it.granted = Some([Superuser::id()].into());
        }
        self.books.close_if_leaving(it);
    }

    /// A connection is gone, whoever ended it. Its session lives on.
    pub fn closed(&mut self, connection: ConnectionId) {
        let Some(mut gone) = self.connections.remove(&connection) else {
            return;
        };
        self.books.abandon(&mut gone);
        self.books.return_ticket(&mut gone);
        self.hand_out_tickets();
        self.books.long_line.leave(connection);
        gone.output.discard(&mut self.books.litter);
        self.books.watches.remove_watcher(watcher(connection));
        if let Some(session) = gone.session
            && self.sessions.get(&session) == Some(&connection)
        {
            self.sessions.remove(&session);
        }
    }

    /// Goes on with what waits for room, then takes the whole frames at the beginning of `input`,
    /// as far as the connection may go on now.
    ///
    /// # Errors
    /// A [`Fault`] when the stream cannot be read any further: the caller logs it once and closes
    /// the connection.
    pub fn receive(
        &mut self,
        now: Micros,
        tree: &DataTree,
        connection: ConnectionId,
        input: &mut BytesMut,
    ) -> Result<Received, Fault> {
        self.limit_unread(tree);
        let Self { books, connections, .. } = self;
        let Some(it) = connections.get_mut(&connection) else {
            return Ok(Received::Held);
        };
        books.now = now;
        if it.has_more_to_say() {
            books.turn_effort = 0;
            books.advance(tree, it);
            books.close_if_leaving(it);
        }
        let received = books.frames(tree, it, input);
        self.hand_out_tickets();
        received
    }

    /// Whether [`receive`](Self::receive) would have anything to do with the tree.
    #[must_use]
    pub fn has_work(&self, connection: ConnectionId, input: &[u8]) -> bool {
        let frame = jute::frame::peek(input, self.books.limits.frame_bytes_max);
        let Standing { has_more_to_say, may_receive, .. } = self.standing(connection);
        has_more_to_say || (may_receive && matches!(frame, Ok(Some(_))))
    }

    /// The connections that are not read until the core has answered some of what they asked.
    pub fn held_back(&self) -> impl Iterator<Item = ConnectionId> {
        let Books { limits, load, .. } = &self.books;
        self.connections.iter().filter(|(_, it)| it.is_held_back(limits, *load)).map(|(id, _)| *id)
    }

    /// Offers `write` the output of a connection, piece after piece, until all is taken or it takes
    /// nothing; it says how many bytes it has taken. The rest stays here, where it is counted. How
    /// the connection stands then.
    ///
    /// # Errors
    /// Those of `write`.
    pub fn give_out<E>(
        &mut self,
        connection: ConnectionId,
        write: impl FnMut(&[u8]) -> Result<usize, E>,
    ) -> Result<Standing, E> {
        let Some(it) = self.connections.get_mut(&connection) else {
            return Ok(Standing::GONE);
        };
        it.give_out(&mut self.books.litter, write)?;
        self.books.return_used_ticket(it);
        let standing = it.standing(&self.books.limits, self.books.load);
        self.hand_out_tickets();
        Ok(standing)
    }

    /// How a connection stands.
    #[must_use]
    pub fn standing(&self, connection: ConnectionId) -> Standing {
        let Books { limits, load, .. } = &self.books;
        let standing = |it: &Connection| it.standing(limits, *load);
        self.connections.get(&connection).map_or(Standing::GONE, standing)
    }

    /// The client has taken bytes that it had left lying: its session lives.
    pub fn touch(&mut self, connection: ConnectionId) {
        if let Some(it) = self.connections.get_mut(&connection) {
            self.books.touch(it);
        }
    }

    /// Whether the connection is to be closed as soon as its output is written.
    #[must_use]
    pub fn is_closing(&self, connection: ConnectionId) -> bool {
        self.standing(connection).is_closing
    }

    /// Connections that got output, are to be closed or may go on, by something else than their own
    /// `receive`.
    pub fn take_woken(&mut self) -> Vec<ConnectionId> {
        let woken = std::mem::take(&mut self.books.woken);
        for connection in &woken {
            if let Some(it) = self.connections.get_mut(connection) {
                it.woken = false;
            }
        }
        woken
    }

    /// What the core must be told, in order.
    pub fn take_for_core(&mut self) -> Vec<Input> {
        if self.books.for_core.is_empty() {
            return Vec::new();
        }
        // The next batch has room for as many: most are alike.
        let next = Vec::with_capacity(self.books.for_core.len());
        std::mem::replace(&mut self.books.for_core, next)
    }

    /// What is to be freed, when that is worth it.
    #[inline]
    pub fn take_litter(&mut self) -> Option<Litter> {
        self.books.litter.take()
    }

    /// The sessions heard since the last call. The caller asks a few times per tick.
    pub fn take_touched(&mut self) -> Option<Input> {
        let mut sessions = Vec::with_capacity(self.books.touched.len());
        for connection in self.books.touched.drain(..) {
            if let Some(it) = self.connections.get_mut(&connection) {
                it.touched = false;
                sessions.extend(it.session);
            }
        }
        (!sessions.is_empty()).then_some(Input::Touched { sessions })
    }

    /// Whether it may read this tree: it has heard of every change in it that it owes somebody an
    /// event for, and the tree holds neither a part of a transaction nor what is not committed, by
    /// a server that serves no more, of which it has not heard yet.
    #[must_use]
    pub fn may_read(&self, tree: &DataTree) -> bool {
        self.books.may_read(tree)
    }

    /// How long each write took that was answered since the last call, in microseconds.
    pub fn take_waits_us(&mut self) -> impl Iterator<Item = u64> + '_ {
        self.books.waits_us.drain(..)
    }

    /// Frames sent so far.
    #[must_use]
    pub fn sent(&self) -> u64 {
        self.books.counters.sent
    }

    /// Numbers for status pages. Looks at every connection.
    #[must_use]
    pub fn counters(&self) -> Counters {
        Counters {
            connections: self.connections.len() as u64,
            watches: self.books.watches.watch_count() as u64,
            outstanding: self.books.load.requests as u64,
            outstanding_bytes: self.books.load.bytes as u64,
            ..self.books.counters
        }
    }

    /// Numbers of every connection, in the order in which they were opened.
    pub fn connections(&self) -> impl Iterator<Item = ConnectionCounters> + '_ {
        self.connections.values().map(|it| ConnectionCounters {
            connection: it.id,
            received: it.received,
            sent: it.sent,
            outstanding: it.pending.load().requests as u64,
        })
    }

    fn close(&mut self, connection: ConnectionId) {
        if let Some(it) = self.connections.get_mut(&connection) {
            self.books.close(it);
        }
    }
}

/// Frames of clients.
impl Books {
    /// Takes a piece.
    fn frames(
        &mut self,
        tree: &DataTree,
        it: &mut Connection,
        input: &mut BytesMut,
    ) -> Result<Received, Fault> {
        let mut taken = Load::default();
        self.turn_effort = 0;
        while taken.is_below(PIECE) && self.turn_effort < PIECE_EFFORT {
            if !it.may_receive(&self.limits, self.load) {
                self.counters.held_back += u64::from(!input.is_empty());
                return Ok(Received::Held);
            }
            let Some(bytes) = jute::frame::length(input, self.limits.frame_bytes_max)? else {
                return Ok(Received::All);
            };
            let is_long = bytes.min(input.len()) > self.limits.short_frame_bytes;
            if is_long && !self.admit(it, bytes, input.len())? {
                self.counters.held_back += 1;
                return Ok(Received::Held);
            }
            let Some(frame) = jute::frame::take(input, bytes)? else {
                return Ok(Received::All);
            };
            self.counters.received += 1;
            it.received += 1;
            taken.add(frame.len());
            self.frame(tree, it, frame)?;
            if is_long && it.state != State::Closing {
                it.ticket = Ticket::Used { requests: it.pending.load().requests, deaf_looks: 0 };
            }
        }
        Ok(Received::Some)
    }

    fn frame(&mut self, tree: &DataTree, it: &mut Connection, frame: Bytes) -> Result<(), Fault> {
        let session = match (it.state, it.session) {
            (State::Fresh, _) => return self.handshake(tree, it, &frame),
            (State::Ready, Some(session)) => session,
            _ => return Ok(()),
        };
        self.touch(it);
        let header = RequestHeader::decode(&mut Reader::new(&frame))?;
        match OpCode::from_code(header.op) {
            Some(OpCode::Auth) => return self.authenticate(it, header.xid, &frame),
            Some(OpCode::Sasl) => return self.decline_sasl(it, header.xid, &frame),
            Some(op) if matches!(op.kind(), OpKind::Write | OpKind::Sync) => {
                let (bytes, mut body) = (frame.len(), frame);
                body.advance(REQUEST_HEADER_BYTES);
                let reads = if op == OpCode::Sync { None } else { self.reads_before(it) };
                let (xid, auth) = (header.xid, it.auth.clone());
                let waiting = Pending::Write {
                    xid,
                    op,
                    arrived: self.now,
                    body: if op == OpCode::Sync { body.clone() } else { Bytes::new() },
                    answer: None,
                };
                self.wait(it, bytes + it.auth_bytes, waiting);
                let request = Request { session, xid, op, body, auth };
                // A learner leaves these reads to the shard while a `sync` is on its way, were it a
                // later one: no later write may be applied first.
                if reads.is_some() && !request.is_readable() {
                    it.pending.hold_back();
                }
                self.for_core.push(Input::Request { client: self.client(it), request, reads });
            }
            _ if it.pending.is_empty() && takes_turns(&frame).is_none() => {
                self.read(tree, it, &frame, header, tree.last_zxid());
            }
            _ => {
                let bytes = frame.len();
                self.wait(it, bytes, Pending::Read { frame, answerer: Answerer::Shard });
            }
        }
        Ok(())
    }

    /// The reads that a write takes along.
    fn reads_before(&self, it: &mut Connection) -> Option<Box<Reads>> {
        let (frames, breaks) = it.pending.send_reads();
        if frames.is_empty() {
            return None;
        }
        let (auth, answer_bytes_max) = (it.auth.clone(), self.limits.answer_bytes_max());
        let granted = it.granted.clone();
        Some(Box::new(Reads { auth, granted, answer_bytes_max, frames, breaks }))
    }

    fn touch(&mut self, it: &mut Connection) {
        if it.session.is_some() && !std::mem::replace(&mut it.touched, true) {
            self.touched.push(it.id);
        }
    }
}
