//! Decides when the current chunk of tree work ends, and when the next one may start.

use std::collections::BTreeSet;

use tree::Budget;
use zab::Millis;

use crate::io::Lag;
use crate::request::ShardId;

/// While writes wait, the limit grows by the whole memory in this time. Sessions and locks then
/// keep working during a long snapshot, and a hung disk does not stop the ensemble permanently.
const GROWTH_MS: u64 = 1_000_000;

/// How often waiting writes check the memory.
const CHECK_INTERVAL_MS: u64 = 5;

/// The budgets of the current chunk, and what the next chunk waits for.
#[derive(Debug)]
pub(crate) struct ChunkPacer {
    /// The tree work left in the chunk. It is always spent while transactions wait to be applied.
    budget: Budget,
    /// A second budget that is charged only for preparing.
    preparing: Budget,
    /// The shards that reported being behind with watch delivery.
    shards_behind: BTreeSet<ShardId>,
    /// When the current frozen trees first retained more than their limit.
    short_of_memory_since: Option<Millis>,
    memory_check_at: Option<Millis>,
}

impl ChunkPacer {
    pub(crate) fn new(budget: Budget) -> Self {
        Self {
            budget,
            preparing: budget,
            shards_behind: BTreeSet::new(),
            short_of_memory_since: None,
            memory_check_at: None,
        }
    }

    /// Starts the next chunk with `budget`. Returns false if writes wait for memory instead.
    pub(crate) fn start_chunk(&mut self, budget: Budget) -> bool {
        if self.memory_check_at.is_none() {
            (self.budget, self.preparing) = (budget, budget);
        }
        self.memory_check_at.is_none()
    }

    /// Returns the budget to which all tree work other than preparing is charged.
    pub(crate) fn budget(&mut self) -> &mut Budget {
        &mut self.budget
    }

    pub(crate) fn charge_preparing(&mut self, spent: Budget) {
        self.budget.add(spent);
        self.preparing.add(spent);
    }

    pub(crate) fn is_spent(&self) -> bool {
        self.budget.is_spent()
    }

    /// Whether a request that finds the queue empty may be proposed directly, which is faster.
    pub(crate) fn may_prepare_directly(&self) -> bool {
        !self.preparing.is_spent()
    }

    pub(crate) fn wants_to_resume(&self) -> bool {
        self.is_spent() && self.shards_behind.is_empty() && self.memory_check_at.is_none()
    }

    /// Records whether a shard is behind with watch delivery. If it is, the current chunk ends.
    pub(crate) fn set_shard_lag(&mut self, shard: ShardId, lag: Lag) {
        if lag == Lag::Behind {
            self.shards_behind.insert(shard);
            self.budget.exhaust();
        } else {
            self.shards_behind.remove(&shard);
        }
    }

    /// Returns the time of the next check, while writes wait for frozen trees to release memory.
    pub(crate) fn memory_check_at(&self) -> Option<Millis> {
        self.memory_check_at
    }

    /// Lets writes continue, unless [`on_memory_short`](Self::on_memory_short) follows.
    pub(crate) fn start_memory_check(&mut self) {
        self.memory_check_at = None;
    }

    /// Makes writes wait until the limit has grown by the `excess` bytes that frozen trees retain.
    /// Returns true if the shortage is new.
    pub(crate) fn on_memory_short(&mut self, now: Millis, excess: u64, memory: u64) -> bool {
        let is_new = self.short_of_memory_since.is_none();
        let since = *self.short_of_memory_since.get_or_insert(now);
        if excess > memory.saturating_mul(now.since(since)) / GROWTH_MS {
            self.memory_check_at = Some(now.plus(CHECK_INTERVAL_MS));
        }
        is_new
    }

    pub(crate) fn end_memory_shortage(&mut self) {
        self.short_of_memory_since = None;
    }
}
