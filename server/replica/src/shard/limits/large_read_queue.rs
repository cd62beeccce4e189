//! Decides which large read a shard runs next.
//!
//! The size of a response is unknown until it is built. Each read therefore gets a few trial chunks
//! first, and moves to a second queue if it needs more. Each queue gets half of all chunks (a
//! two-class deficit scheduler), so a read of a thousand results does not wait for all earlier
//! reads of many megabytes. Both queues are served round-robin by client IP.
//!
//! Only one shard at a time builds a response that is large compared with the memory. On the other
//! shards, such a read goes back into the second queue until it is their turn.

use super::per_ip_queue::{PerIpQueue, Waiter};
use super::shared_budget::SharedBudget;
use crate::reads::incremental_read::IncrementalRead;
use crate::request::ConnectionId;

/// The number of trial chunks. They cover a larger response than the Java client accepts by
/// default.
const TRIAL_CHUNKS: usize = 8;

/// What is known about the size of a response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Class {
    /// The read has used this many of its trial chunks.
    Unknown { chunks: usize },
    /// The read needs more than the trial chunks.
    Large,
}

impl Class {
    pub(crate) const NEW: Self = Self::Unknown { chunks: 0 };
}

/// What happens to a read that is not finished after a chunk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Decision {
    Continue,
    /// The read goes back into the queue and later restarts from the beginning.
    Requeue,
}

/// The connections that wait to start a large read.
#[derive(Debug)]
pub(crate) struct LargeReadQueue {
    unknown: PerIpQueue<()>,
    large: PerIpQueue<()>,
    /// The number of chunks by which `unknown` is ahead of `large`.
    lead: isize,
    /// The one turn that the shards share.
    turn: SharedBudget,
}

impl LargeReadQueue {
    pub(crate) fn is_empty(&self) -> bool {
        self.unknown.is_empty() && self.large.is_empty()
    }

    pub(crate) fn push(&mut self, waiter: Waiter) {
        self.unknown.push(waiter, ());
    }

    pub(crate) fn remove(&mut self, connection: ConnectionId) {
        self.unknown.remove(connection);
        self.large.remove(connection);
        if self.large.is_empty() {
            self.turn.stop_waiting();
        }
    }

    /// Removes and returns the connection whose read starts next.
    pub(crate) fn pop(&mut self) -> Option<(ConnectionId, Class)> {
        // An empty queue accumulates no credit.
        if self.unknown.is_empty() {
            self.lead = self.lead.max(0);
        }
        if self.large.is_empty() {
            self.lead = self.lead.min(0);
        }
        if self.lead <= 0
            && let Some(((first, _), ())) = self.unknown.pop()
        {
            return Some((first, Class::NEW));
        }
        if self.turn.is_waiting() && !self.turn.try_take(1, 1) {
            self.lead = 0;
            return self.unknown.pop().map(|((first, _), ())| (first, Class::NEW));
        }
        self.large.pop().map(|((first, _), ())| (first, Class::Large))
    }

    /// Lets the next shard build its response, if this one had the turn.
    pub(crate) fn end_turn(&mut self) {
        self.turn.release(self.turn.own());
    }

    /// Charges one chunk to the queue of `class`.
    pub(crate) fn charge_chunk(&mut self, class: &mut Class) {
        match class {
            Class::Unknown { chunks } => (*chunks, self.lead) = (*chunks + 1, self.lead + 1),
            Class::Large => self.lead -= 1,
        }
    }

    /// Decides whether an unfinished read continues. It is requeued if it has just used up its
    /// trial chunks and other reads are waiting, or if it `needs_turn` and another shard has that.
    pub(crate) fn decide(
        &mut self,
        waiter: Waiter,
        class: &mut Class,
        needs_turn: bool,
    ) -> Decision {
        // A turn for which the shard already waits belongs to an earlier read.
        if needs_turn
            && self.turn.own() == 0
            && (self.turn.is_waiting() || !self.turn.take_or_wait(1, 1))
        {
            self.large.push(waiter, ());
            return Decision::Requeue;
        }
        if *class != (Class::Unknown { chunks: TRIAL_CHUNKS }) {
            return Decision::Continue;
        }
        *class = Class::Large;
        if self.is_empty() {
            return Decision::Continue;
        }
        self.large.push(waiter, ());
        Decision::Requeue
    }
}

/// The large read that is currently running.
#[derive(Debug)]
pub(crate) struct ActiveRead {
    pub(crate) connection: ConnectionId,
    pub(crate) xid: i32,
    pub(crate) zxid: i64,
    pub(crate) read: IncrementalRead,
    pub(crate) class: Class,
}

/// The large reads of a shard: at most one that is active, and a queue of the others.
#[derive(Debug)]
pub(crate) struct LargeReads {
    active: Option<Box<ActiveRead>>,
    queue: LargeReadQueue,
}

impl LargeReads {
    pub(crate) fn new(turn: SharedBudget) -> Self {
        let (unknown, large) = Default::default();
        Self { active: None, queue: LargeReadQueue { unknown, large, lead: 0, turn } }
    }

    /// Returns the active read.
    pub(crate) fn active(&self) -> Option<&ActiveRead> {
        self.active.as_deref()
    }

    /// Whether no read is active, and any queued ones wait for another shard.
    pub(crate) fn is_idle(&self) -> bool {
        let LargeReadQueue { unknown, large, turn, .. } = &self.queue;
        self.active.is_none() && unknown.is_empty() && (large.is_empty() || turn.is_waiting())
    }

    /// Whether a read is queued and none is active.
    #[inline]
    pub(crate) fn can_start_next(&self) -> bool {
        !self.queue.is_empty() && self.active.is_none()
    }

    /// Makes `read` the active read. No other read may be active.
    pub(crate) fn set_active(&mut self, read: Box<ActiveRead>) {
        self.active = Some(read);
    }

    /// Removes and returns the active read.
    pub(crate) fn take_active(&mut self) -> Option<Box<ActiveRead>> {
        self.active.take()
    }

    /// Returns the queue of reads that wait to start.
    pub(crate) fn queue(&mut self) -> &mut LargeReadQueue {
        &mut self.queue
    }
}
