//! What the connections of a shard share: watches, limits, numbers, and what is to be passed on.
//!
//! Everything that concerns one connection is a method here that is handed the connection, found
//! once per frame or answer.

use std::collections::BTreeMap;

use tree::acl::Superuser;
use tree::{Audience, DataTree, WatchTable};
use zab::Zxid;

use super::connection::{Connection, State};
use super::figures::{Counters, Limits, Load, Micros};
use super::long_line::{Length, LongLine};
use super::pending::Pending;
use super::spell::Spell;
use super::tickets::{Ticket, Tickets};
use crate::io::Input;
use crate::litter::Litter;
use crate::long_read::LongRead;
use crate::request::{Client, ConnectionId, ShardId};

/// An answer that is being made in pieces.
#[derive(Debug)]
pub(super) struct Making {
    pub(super) connection: ConnectionId,
    pub(super) xid: i32,
    pub(super) zxid: i64,
    pub(super) read: LongRead,
    pub(super) length: Length,
}

#[derive(Debug)]
pub(super) struct Books {
    pub(super) id: ShardId,
    pub(super) limits: Limits,
    /// Who may do everything.
    pub(super) superuser: Option<Superuser>,
    pub(super) watches: WatchTable,
    /// Who of them may be told of the events of this batch.
    pub(super) audience: Audience,
    /// What they have cost while others waited.
    pub(super) spell: Spell,
    /// What they, and reads that have waited, have cost in this turn.
    pub(super) turn_effort: usize,
    /// Bytes of output made since it was last looked at how much all connections have unread.
    pub(super) unseen_bytes: usize,
    /// Counts the batches of what the core says.
    pub(super) batch: u64,
    /// Whether the last turn has left some of the core's word.
    pub(super) has_unheard: bool,
    /// Whether there are events that their connections were not woken for.
    pub(super) has_events_put_off: bool,
    /// Whether the core has told of a part of a transaction.
    pub(super) is_amid_transaction: bool,
    /// The newest transaction the core has told of.
    pub(super) seen: Zxid,
    pub(super) serving: bool,
    /// The server is about to stop.
    pub(super) leaving: bool,
    /// The mark of the trees that may be read while it serves.
    pub(super) mark: u64,
    /// Connections whose next request is a read that has to wait until the shard has heard of all
    /// the tree shows.
    pub(super) stuck: Vec<ConnectionId>,
    pub(super) making: Option<Box<Making>>,
    /// Connections whose long reads wait for that.
    pub(super) long_line: LongLine,
    pub(super) tickets: Tickets,
    pub(super) litter: Litter,
    /// Connections heard of since that was last reported.
    pub(super) touched: Vec<ConnectionId>,
    /// What all connections have waiting, with what the core still has of those that are gone: a
    /// client that comes and goes gets no more room by it.
    pub(super) load: Load,
    /// The latter, by connection.
    abandoned: BTreeMap<ConnectionId, Load>,
    pub(super) for_core: Vec<Input>,
    pub(super) woken: Vec<ConnectionId>,
    pub(super) counters: Counters,
    /// When the current call began.
    pub(super) now: Micros,
    /// How long the answered writes took, in microseconds, since that was last asked for.
    pub(super) waits_us: Vec<u64>,
}

impl Books {
    pub(super) fn new(id: ShardId, limits: Limits, superuser: Option<Superuser>) -> Self {
        Self {
            id,
            limits,
            superuser,
            watches: WatchTable::new(limits.hash_seed),
            audience: Audience::default(),
            spell: Spell::default(),
            turn_effort: 0,
            unseen_bytes: 0,
            batch: 0,
            has_unheard: false,
            has_events_put_off: false,
            is_amid_transaction: false,
            seen: Zxid::ZERO,
            serving: false,
            leaving: false,
            mark: 0,
            stuck: Vec::new(),
            making: None,
            long_line: LongLine::default(),
            tickets: Tickets::default(),
            litter: Litter::default(),
            touched: Vec::new(),
            load: Load::default(),
            abandoned: BTreeMap::new(),
            for_core: Vec::new(),
            woken: Vec::new(),
            counters: Counters::default(),
            now: Micros::default(),
            waits_us: Vec::new(),
        }
    }

    /// A connection as the core names it.
    pub(super) fn client(&self, it: &Connection) -> Client {
        Client { shard: self.id, connection: it.id }
    }

    /// See [`Shard::may_read`](super::Shard::may_read).
    pub(super) fn may_read(&self, tree: &DataTree) -> bool {
        let is_told = self.watches.path_count() == 0 || self.seen >= Zxid(tree.last_zxid());
        // While it does not serve, no connection has a session to read for.
        !self.serving || (tree.mark() == self.mark && tree.is_whole() && is_told)
    }

    /// Whether watchers may be told of another change in this turn, or another read be made.
    pub(super) fn has_time(&self) -> bool {
        self.turn_effort < self.limits.turn_effort
    }

    /// Whether more changes are sure to follow at once. Events are gathered then: to write a few to
    /// a socket takes as long as to make a hundred.
    pub(super) fn gathers_events(&self) -> bool {
        self.is_amid_transaction || self.has_unheard
    }

    /// So many answers were added to the output of a connection.
    pub(super) fn count_sent(&mut self, it: &mut Connection, answers: usize) {
        let answers = answers as u64;
        self.counters.sent += answers;
        it.sent += answers;
    }

    /// Lets the shell look at the output of a connection.
    pub(super) fn wake(&mut self, it: &mut Connection) {
        it.wake(&mut self.woken);
    }

    /// Sends a client away that has all its answers, when the server is about to stop.
    pub(super) fn close_if_leaving(&mut self, it: &mut Connection) {
        if self.leaving && it.pending.is_empty() && !matches!(it.state, State::Handshaking(..)) {
            self.close(it);
        }
    }

    /// Lets a request wait that has so many bytes.
    pub(super) fn wait(&mut self, it: &mut Connection, bytes: usize, request: Pending) {
        let bytes = bytes + std::mem::take(&mut it.overtaking_bytes);
        self.load.add(bytes);
        it.pending.push(bytes, request);
    }

    /// Takes out the oldest request of a connection, to be answered.
    pub(super) fn next(&mut self, it: &mut Connection) -> Option<Pending> {
        let (bytes, request) = it.pending.pop()?;
        self.load.take(bytes);
        if let Ticket::Used { requests: left @ 1.., .. } = &mut it.ticket {
            *left -= 1;
        }
        Some(request)
    }

    /// Nobody waits any more for what a connection has asked.
    pub(super) fn abandon(&mut self, it: &mut Connection) {
        let before = it.pending.load();
        if before.requests == 0 {
            return;
        }
        let at_core = it.pending.abandon();
        self.load.requests -= before.requests - at_core.requests;
        self.load.bytes -= before.bytes - at_core.bytes;
        if at_core.requests > 0 {
            self.abandoned.insert(it.id, at_core);
        }
    }

    /// Whether an answer of the core is to a connection that has abandoned its requests. The last
    /// one gives their room free.
    pub(super) fn is_abandoned(&mut self, connection: ConnectionId) -> bool {
        let Some(rest) = self.abandoned.get_mut(&connection) else { return false };
        rest.requests -= 1;
        self.load.requests -= 1;
        if rest.requests == 0 {
            self.load.bytes -= rest.bytes;
            self.abandoned.remove(&connection);
            self.tickets.give_back(connection);
        }
        true
    }

    /// The core answers nothing any more that it was asked so far.
    pub(super) fn forget_abandoned(&mut self) {
        for connection in std::mem::take(&mut self.abandoned).into_keys() {
            self.tickets.give_back(connection);
        }
        self.load = Load::default();
    }

    /// A connection needs no ticket any more. One for what the core still has goes back with that.
    pub(super) fn return_ticket(&mut self, it: &mut Connection) {
        match std::mem::take(&mut it.ticket) {
            Ticket::None => {}
            Ticket::Awaited => self.tickets.leave(it.id),
            _ if self.abandoned.contains_key(&it.id) => {}
            Ticket::Held(_) | Ticket::Used { .. } => self.tickets.give_back(it.id),
        }
    }

    /// Ends a connection once its output is written.
    pub(super) fn close(&mut self, it: &mut Connection) {
        it.state = State::Closing;
        self.abandon(it);
        self.return_ticket(it);
        self.wake(it);
    }
}
