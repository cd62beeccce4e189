//! Splits work on the tree into chunks, so that no client request can keep the core from handling
//! peer messages. This covers applying committed transactions and, on the leader, preparing
//! requests.
//!
//! Most work is done immediately. When the chunk budget is spent, the rest is queued until the
//! caller sends [`Input::Resume`](crate::Input::Resume). To other components, a transaction that is
//! delivered but not applied looks like one that is committed but not yet delivered.

use bytes::Bytes;
use jute::txn::{Txn, decode_log_payload, op_of};
use jute::{DecodeError, ErrorCode, OpCode};
use tree::{ApplyMode, Budget, IncrementalApply};
use zab::Zxid;

use super::{Replica, Role};
use crate::applying::apply_backlog::Next;
use crate::io::{Changes, Now, Output, ShardOutput};
use crate::other_servers::digest_check::comparable;

impl Replica {
    /// Whether work may be waiting for [`Input::Resume`](crate::Input::Resume). Returns false while
    /// a shard is behind with watch delivery or memory is short, which applies backpressure to
    /// writes.
    #[must_use]
    pub fn wants_to_resume(&self) -> bool {
        self.pacer.wants_to_resume()
    }

    /// Whether a transaction is partly applied. Shards do not read the tree until it is complete.
    #[must_use]
    pub fn is_mid_transaction(&self) -> bool {
        self.backlog.is_mid_transaction()
    }

    /// Returns a full chunk budget. Each transaction starts with its own, so a small transaction is
    /// never split.
    pub(super) fn chunk_budget(&self) -> Budget {
        Budget::new(self.config.chunk_operations)
    }

    /// Renews the budgets and works on the backlog for one chunk.
    pub(super) fn resume(&mut self, now: Now, outputs: &mut Vec<Output>) {
        self.check_old_versions(now, outputs);
        if !self.pacer.start_chunk(self.chunk_budget()) {
            return;
        }
        self.prefetch_unapplied();
        while !self.pacer.is_spent() && self.apply_next(now, outputs) {}
        self.prep.prune(self.pacer.budget());
    }

    /// Applies a committed transaction, or queues it if the budget is spent.
    pub(super) fn deliver(
        &mut self,
        now: Now,
        zxid: Zxid,
        payload: Bytes,
        outputs: &mut Vec<Output>,
    ) {
        // A server that is not serving yet has nothing to do but catch up.
        if !self.pacer.is_spent() || matches!(self.role, Role::Looking) {
            assert!(self.backlog.is_empty(), "no transaction overtakes the backlog");
            return self.apply(now, zxid, payload, outputs);
        }
        self.backlog.push(zxid, payload);
    }

    /// Reports durable appends to Zab, unless the apply backlog is too large.
    ///
    /// A server that applies slowly keeps handling peer messages, but it acknowledges later.
    /// `limit_delivery` makes Zab deliver nothing more in the meantime.
    pub(super) fn report_durable(&mut self, now: Now, outputs: &mut Vec<Output>) {
        // The leader never waits for an observer. Disconnect, or its clients would read an
        // increasingly stale tree.
        if let Role::Learner(learner) = &self.role
            && self.backlog.withheld_ms(now.monotonic) > Some(self.config.zab.sync_limit_ms())
        {
            let reason =
                "this server is more than syncLimit behind in applying transactions".to_owned();
            self.step_zab(now, zab::Input::Refuse { link: learner.link, reason }, outputs);
        }
        while let Some(append) = self.backlog.pop_durable(&self.config, now.monotonic) {
            self.step_zab(now, zab::Input::Durable { append }, outputs);
        }
    }

    /// Applies all delivered transactions, ignoring the budget.
    pub(super) fn apply_backlog(&mut self, now: Now, outputs: &mut Vec<Output>) {
        while self.apply_next(now, outputs) {}
    }

    /// Applies the next chunk or transaction. Returns false if the backlog is empty.
    fn apply_next(&mut self, now: Now, outputs: &mut Vec<Output>) -> bool {
        match self.backlog.pop() {
            Some(Next::Chunk(applying)) => {
                self.apply_chunk(now, applying, outputs);
                // Yield even after the last chunk, because reads have been waiting for it.
                self.pacer.budget().exhaust();
            }
            Some(Next::Transaction(zxid, payload)) => self.apply(now, zxid, payload, outputs),
            None => return false,
        }
        true
    }

    /// Applies a transaction, or its first chunk.
    fn apply(&mut self, now: Now, zxid: Zxid, payload: Bytes, outputs: &mut Vec<Output>) {
        assert!(
            !self.is_mid_transaction(),
            "a transaction starts after the previous one has ended"
        );
        assert!(!self.is_tree_unloaded, "a transaction is applied to the real tree");
        assert!(
            matches!(self.role, Role::Looking) || zxid <= self.zab.committed(),
            "a server that serves applies only committed transactions"
        );
        self.snapshots.count_bytes(payload.len());
        self.count_missed(payload.len(), outputs);
        self.pacer.budget().spend(payload.len());
        // Before it serves, a server may receive transactions that a fuzzy snapshot already
        // contains. A wrong server must keep its vote, even if a transaction does not fit its tree.
        let is_synchronizing = matches!(self.role, Role::Looking);
        let fuzzy_until = self.incoming.fuzzy_until();
        let is_lenient = is_synchronizing || zxid <= fuzzy_until || self.is_out_of_service();
        let mode = if is_lenient { ApplyMode::Replay } else { ApplyMode::Live };
        if mode == ApplyMode::Live && op_of(&payload).is_some_and(IncrementalApply::is_for) {
            let applying = expect_decoded(zxid, IncrementalApply::new(payload));
            self.before_applying(&applying.header(), zxid, outputs);
            return self.apply_chunk(now, applying, outputs);
        }
        let decoded = expect_decoded(zxid, decode_log_payload(&payload));
        if decoded.txn == (Txn::Error { code: ErrorCode::SessionMoved.code() }) {
            self.before_refusal(&decoded.header, outputs);
        }
        self.before_applying(&decoded.header, zxid, outputs);
        let mut tree = self.tree.write();
        let result = tree.apply(&decoded.header, &decoded.txn, mode, &mut self.changes);
        // A tree from a fuzzy snapshot is ahead of the transactions that are replayed.
        let logged = comparable(decoded.digest);
        let is_equal = logged.filter(|_| !is_synchronizing).map(|digest| tree.check_digest(digest));
        if let Some(source) = &mut self.source
            && decoded.header.op == OpCode::Reconfig
        {
            // Clients that track this znode would otherwise move to the source's servers.
            source.on_members(tree.config().unwrap_or_default());
            let own = &self.zab.configurations().current;
            tree.set_config(&own.text, own.version.0, now.wall_ms);
        }
        drop(tree);
        if !is_synchronizing {
            self.after_comparing(now, &decoded.header, is_equal, outputs);
        } else if let Some(digest) = logged {
            self.digests.expect(zxid, digest);
        }
        self.after_applying(now, &decoded.header, result, outputs);
        if zxid == fuzzy_until && !is_synchronizing {
            self.finish_replay(outputs);
        }
    }

    fn apply_chunk(&mut self, now: Now, mut applying: IncrementalApply, outputs: &mut Vec<Output>) {
        let (header, mut chunk) = (applying.header(), self.chunk_budget());
        debug_assert!(!matches!(self.role, Role::Looking), "a replay is not split into chunks");
        let result = applying.resume(&mut self.tree.write(), &mut chunk, &mut self.changes);
        self.pacer.budget().add(chunk);
        let Some(result) = expect_decoded(Zxid(header.zxid), result) else {
            self.backlog.suspend(applying);
            self.audit_ephemerals(&header, outputs);
            let changes = Changes::take(&mut self.changes);
            return outputs.push(Output::Shard(ShardOutput::Applying { changes }));
        };
        let logged = comparable(applying.logged_digest());
        let is_equal = logged.map(|digest| self.tree.write().check_digest(digest));
        self.after_comparing(now, &header, is_equal, outputs);
        self.after_applying(now, &header, result, outputs);
        while let Some(session) = self.backlog.pop_deferred() {
            self.answer_locally(session, outputs);
        }
    }
}

fn expect_decoded<T>(zxid: Zxid, read: Result<T, DecodeError>) -> T {
    read.unwrap_or_else(|error| panic!("failed to decode committed transaction {zxid}: {error}"))
}
