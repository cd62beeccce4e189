//! Work on the tree is done in pieces, so that peers are heard in between, whatever clients ask:
//! to apply what is committed, and at a leader to prepare what is asked.
//!
//! Most of it is done as it comes. When the budget is spent the rest waits, and the replica asks
//! for [`Input::GoOn`](crate::Input::GoOn). To everybody else, what is delivered and not applied
//! yet is like what is committed and not on the own disk yet.

use bytes::Bytes;
use jute::DecodeError;
use jute::txn::{decode_log_payload, op_of};
use tree::{ApplyMode, Applying, Budget};
use zab::Zxid;

use super::{Replica, Role};
use crate::io::{Changes, Now, Output, Pace, ShardOutput};
use crate::request::ShardId;

/// What may wait to be applied while more is acknowledged: some thousands of operations.
const UNAPPLIED_BYTES_MAX: usize = 128 << 10;

impl Replica {
    /// Whether work may be waiting for [`Input::GoOn`](crate::Input::GoOn). Not while a shard has
    /// watchers to tell of what was done before: so writers wait for watchers.
    #[must_use]
    pub fn wants_to_go_on(&self) -> bool {
        self.budget.is_spent() && self.shards_behind.is_empty()
    }

    /// Takes what a shard says of itself.
    pub(super) fn shard_has(&mut self, shard: ShardId, pace: Pace) {
        if pace == Pace::Behind {
            self.shards_behind.insert(shard);
            self.budget.give_up();
        } else {
            self.shards_behind.remove(&shard);
        }
    }

    /// Whether a transaction is applied in part. No shard reads the tree until all of it is.
    #[must_use]
    pub fn is_amid_transaction(&self) -> bool {
        self.applying.is_some()
    }

    /// What one piece may take. Each transaction gets one of its own, so a small one is not cut.
    pub(super) fn piece(&self) -> Budget {
        Budget::new(self.config.piece_operations)
    }

    /// Does what waits for a new budget.
    pub(super) fn go_on(&mut self, now: Now, outputs: &mut Vec<Output>) {
        (self.budget, self.preparing_budget) = (self.piece(), self.piece());
        while !self.budget.is_spent() && self.apply_next(now, outputs) {}
        self.prep.tidy(&mut self.budget);
    }

    /// Takes a committed transaction.
    pub(super) fn deliver(
        &mut self,
        now: Now,
        zxid: Zxid,
        payload: Bytes,
        outputs: &mut Vec<Output>,
    ) {
        // Who does not serve yet has nothing to do but catch up.
        if !self.budget.is_spent() || matches!(self.role, Role::Looking) {
            return self.apply(now, zxid, payload, outputs);
        }
        self.unapplied_bytes += payload.len();
        self.unapplied.push_back((zxid, payload, now.monotonic));
    }

    /// Tells Zab what is durable, unless much waits to be applied. So a server that is slow at that
    /// is like one with a slow disk: it hears its peers, acknowledges later, and is delivered no
    /// more meanwhile.
    pub(super) fn tell_durable(&mut self, now: Now, outputs: &mut Vec<Output>) {
        // No leader waits for an observer, whose clients would read an ever older tree.
        if let Role::Learning(learning) = &self.role
            && self.untold_ms(now) > self.config.zab.sync_limit_ms()
        {
            let why = "this server is more than syncLimit behind with applying".to_owned();
            self.tell_zab(now, zab::Input::Refuse { link: learning.link, why }, outputs);
        }
        while !self.is_behind()
            && let Some((append, _)) = self.untold.pop_front()
        {
            self.tell_zab(now, zab::Input::Durable { append }, outputs);
        }
    }

    /// Tells the shards when anything has waited for a tick, and when no longer: their watchers may
    /// be the cause, and neither clients nor a leader wait for many.
    pub(super) fn tell_pace(&mut self, now: Now, outputs: &mut Vec<Output>) {
        let unapplied_ms = self.unapplied.front().map_or(0, |(.., at)| now.monotonic.since(*at));
        let is_late = unapplied_ms.max(self.untold_ms(now)) > self.config.zab.tick_ms;
        let pace = if is_late { Pace::Behind } else { Pace::KeepsUp };
        if std::mem::replace(&mut self.pace, pace) != pace {
            outputs.push(Output::Shard(ShardOutput::Pace(pace)));
        }
    }

    /// How long the oldest acknowledgement has been held back.
    fn untold_ms(&self, now: Now) -> u64 {
        self.untold.front().map_or(0, |(_, since)| now.monotonic.since(*since))
    }

    /// Whether much waits to be applied.
    pub(super) fn is_behind(&self) -> bool {
        self.unapplied_bytes > UNAPPLIED_BYTES_MAX.min(self.config.proposed_bytes_max)
    }

    /// Applies all that was delivered, however long it takes.
    pub(super) fn catch_up(&mut self, now: Now, outputs: &mut Vec<Output>) {
        while self.apply_next(now, outputs) {}
    }

    /// False when nothing waits.
    fn apply_next(&mut self, now: Now, outputs: &mut Vec<Output>) -> bool {
        if let Some(applying) = self.applying.take() {
            self.apply_piece(now, applying, outputs);
            // Also after the last piece: reads have waited for it.
            self.budget.give_up();
        } else if let Some((zxid, payload, _)) = self.unapplied.pop_front() {
            self.unapplied_bytes -= payload.len();
            self.apply(now, zxid, payload, outputs);
        } else {
            return false;
        }
        true
    }

    /// Applies a transaction, or its first piece.
    fn apply(&mut self, now: Now, zxid: Zxid, payload: Bytes, outputs: &mut Vec<Output>) {
        self.logged_since_snapshot += payload.len() as u64;
        self.budget.spend(payload.len());
        // Before it serves, a server may be handed transactions that a fuzzy snapshot already
        // holds.
        let mode = match self.role {
            Role::Looking => ApplyMode::Replay,
            Role::Leading(_) | Role::Learning(_) => ApplyMode::Live,
        };
        if mode == ApplyMode::Live && op_of(&payload).is_some_and(Applying::is_for) {
            let applying = committed(zxid, Applying::new(payload));
            self.before_applying(&applying.header(), zxid, outputs);
            return self.apply_piece(now, applying, outputs);
        }
        let decoded = committed(zxid, decode_log_payload(&payload));
        self.before_applying(&decoded.header, zxid, outputs);
        let result =
            self.tree.write().apply(&decoded.header, &decoded.txn, mode, &mut self.changes);
        self.after_applying(now, &decoded.header, result, outputs);
    }

    fn apply_piece(&mut self, now: Now, mut applying: Applying, outputs: &mut Vec<Output>) {
        let (header, mut piece) = (applying.header(), self.piece());
        let result = applying.go_on(&mut self.tree.write(), &mut piece, &mut self.changes);
        self.budget.add(piece);
        let Some(result) = committed(Zxid(header.zxid), result) else {
            self.applying = Some(applying);
            let changes = Changes::take(&mut self.changes);
            return outputs.push(Output::Shard(ShardOutput::Applying { changes }));
        };
        self.after_applying(now, &header, result, outputs);
        while let Some(session) = self.refused_meanwhile.pop_first() {
            self.answer_refused(session, outputs);
        }
    }
}

fn committed<T>(zxid: Zxid, read: Result<T, DecodeError>) -> T {
    read.unwrap_or_else(|error| {
        panic!("transaction {zxid} was committed and cannot be read: {error}")
    })
}
