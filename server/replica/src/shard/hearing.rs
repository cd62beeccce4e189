//! What the core says, taken in order and in turns.
//!
//! A piece of the core's work is short, but to tell thousands of watchers of it is not. So a shard
//! stops between two changes when its turn is over. Then it is behind the tree, like one on another
//! thread; the core is told so, and begins no other piece until the shard has caught up.

use tree::DataTree;
use zab::Zxid;

use super::Shard;
use super::figures::{Load, Micros};
use crate::io::{Input, Pace, ShardOutput};
use crate::request::SessionId;

impl Shard {
    /// What the core says from now on comes at once, up to the next call: nobody reads in between.
    /// The pieces of a transaction are one batch, and so is all that waits for further turns.
    pub fn begin_batch(&mut self) {
        self.books.turn_effort = 0;
        if !self.books.is_amid_transaction && !self.wants_to_go_on() {
            self.books.batch += 1;
            self.books.audience.forget();
        }
    }

    /// Takes what the core says, or keeps it for a later turn. It may have something to say in
    /// return: see [`Shard::take_for_core`].
    pub fn on_core(&mut self, now: Micros, tree: &DataTree, output: ShardOutput) {
        if self.wants_to_go_on() {
            return self.unheard.push_back(output);
        }
        self.hear(now, tree, output);
        self.end_turn(tree);
    }

    /// Whether something of the core's waits for [`go_on`](Self::go_on).
    #[must_use]
    pub fn wants_to_go_on(&self) -> bool {
        !self.unheard.is_empty()
    }

    /// Another turn for what waits.
    pub fn go_on(&mut self, now: Micros, tree: &DataTree) {
        self.books.turn_effort = 0;
        while self.books.has_time()
            && let Some(output) = self.unheard.pop_front()
        {
            self.hear(now, tree, output);
        }
        self.end_turn(tree);
    }

    /// Whether watchers keep it behind the tree: by what it has left for another turn, or by a
    /// turn's work behind a core on another thread. Nobody catches up with half a transaction.
    #[must_use]
    pub fn pace(&self, tree: &DataTree) -> Pace {
        let has_worked = self.books.spell.effort() >= self.books.limits.turn_effort;
        match self.wants_to_go_on() || (has_worked && tree.is_whole() && !self.may_read(tree)) {
            true => Pace::Behind,
            false => Pace::KeepsUp,
        }
    }

    /// Has the core wait, or go on: see [`Shard::take_for_core`].
    pub fn tell_core(&mut self, pace: Pace) {
        self.books.for_core.push(Input::ShardPace { shard: self.books.id, pace });
    }

    /// Wakes those whose events were gathered, unless more are to come.
    fn end_turn(&mut self, tree: &DataTree) {
        self.limit_unread(tree);
        self.begin_long_read(tree);
        self.hand_out_tickets();
        self.books.has_unheard = self.wants_to_go_on();
        if self.books.has_events_put_off && !self.books.gathers_events() {
            self.books.has_events_put_off = false;
            for it in self.connections.values_mut().filter(|it| !it.output.is_empty()) {
                self.books.wake(it);
            }
        }
    }

    /// Changes that there is no time for are left first in line.
    fn hear(&mut self, now: Micros, tree: &DataTree, output: ShardOutput) {
        self.books.now = now;
        match output {
            ShardOutput::Applying { changes } => {
                self.books.is_amid_transaction = true;
                if let Some(changes) = self.fire(changes) {
                    return self.unheard.push_front(ShardOutput::Applying { changes });
                }
            }
            ShardOutput::Applied { zxid, changes } => {
                if let Some(changes) = self.fire(changes) {
                    return self.unheard.push_front(ShardOutput::Applied { zxid, changes });
                }
                self.books.is_amid_transaction = false;
                self.books.seen = self.books.seen.max(zxid);
            }
            ShardOutput::Established { client, session, .. } if client.shard != self.books.id => {
                self.give_up(session);
            }
            ShardOutput::Established { client, session, timeout_ms, password } => {
                self.established(client.connection, session, timeout_ms, &password);
            }
            ShardOutput::Refused { client } => self.refused(client.connection),
            ShardOutput::Reply { client, xid, zxid, outcome } => {
                if !self.books.is_abandoned(client.connection)
                    && let Some(it) = self.connections.get_mut(&client.connection)
                {
                    self.books.reply(tree, it, xid, zxid, outcome);
                    self.books.close_if_leaving(it);
                }
            }
            ShardOutput::Reads { client, zxid, answers } => {
                if let Some(it) = self.connections.get_mut(&client.connection) {
                    self.books.take_answers(tree, it, zxid, answers);
                }
            }
            ShardOutput::ReadsLeft { client, count } => {
                if let Some(it) = self.connections.get_mut(&client.connection) {
                    it.pending.take_back_reads(count);
                    self.books.advance(tree, it);
                }
            }
            ShardOutput::SessionClosed { session } => self.give_up(session),
            ShardOutput::Serving { mark } => {
                self.books.serving = true;
                self.books.mark = mark;
                self.books.seen = Zxid(tree.last_zxid());
            }
            ShardOutput::Pace(pace) => self.books.spell.core = pace,
            ShardOutput::Halted => self.halt(),
            ShardOutput::Leaving => self.leave(),
        }
        if self.books.spell.may_end() && self.may_read(tree) {
            self.books.spell.end();
        }
        if !self.books.stuck.is_empty() && self.may_read(tree) {
            for connection in std::mem::take(&mut self.books.stuck) {
                if let Some(it) = self.connections.get_mut(&connection) {
                    self.books.advance(tree, it);
                    self.books.close_if_leaving(it);
                }
            }
        }
    }

    /// Every connection is closed: its client looks for a server that has a leader.
    fn halt(&mut self) {
        self.books.serving = false;
        self.books.touched.clear();
        for it in self.connections.values_mut() {
            self.books.close(it);
        }
        self.books.forget_abandoned();
    }

    /// Nothing more is taken in, and whoever waits for nothing is closed.
    fn leave(&mut self) {
        self.books.leaving = true;
        self.books.limits.pending = Load::default();
        for it in self.connections.values_mut() {
            self.books.close_if_leaving(it);
        }
    }

    /// A session ended, or goes on at another shard.
    fn give_up(&mut self, session: SessionId) {
        if let Some(connection) = self.sessions.remove(&session) {
            self.close(connection);
        }
    }
}
