//! Permits that bound the memory of large requests by backpressure.
//!
//! Every connection may always have one request in flight and part of another in its buffer. At
//! 1 MB each, a thousand connections would use 1 GB, which is also more than the link to the leader
//! holds. A large request therefore needs two permits in turn: one to arrive, and one to be
//! processed. They come from separate pools, so slow uploads do not delay complete requests.

use super::per_ip_queue::{PerIpQueue, Waiter};
use super::shared_budget::SharedBudget;
use crate::request::ConnectionId;

/// The permits of one connection for its next request, each as the size of that request or 0.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Permits {
    pub(crate) to_arrive: usize,
    pub(crate) to_process: usize,
    /// Whether the connection is not read until it gets a permit.
    pub(crate) is_queued: bool,
}

/// A number of bytes that all shards share, and the connections of this shard that wait for some.
/// They are served round-robin by client IP.
#[derive(Debug)]
pub(crate) struct Pool {
    bytes: SharedBudget,
    bytes_max: usize,
    /// A shard without a permit may exceed `bytes_max` by one request of up to this size.
    unshared_bytes: usize,
    /// The queued connections, each with the size of its request.
    waiting: PerIpQueue<usize>,
}

impl Pool {
    pub(crate) fn new(bytes: SharedBudget, bytes_max: usize, unshared_bytes: usize) -> Self {
        Self { bytes, bytes_max: bytes_max.max(1), unshared_bytes, waiting: PerIpQueue::default() }
    }

    /// Returns the bytes that this shard has taken.
    pub(crate) fn own_bytes(&self) -> usize {
        self.bytes.own()
    }

    /// Whether this shard neither has a permit nor waits for one of another shard.
    pub(crate) fn is_unused(&self) -> bool {
        self.bytes.own() == 0 && !self.bytes.is_waiting()
    }

    fn try_take(&mut self, bytes: usize) -> bool {
        let is_small = bytes <= self.unshared_bytes;
        let has_permit = self.bytes.own() > 0;
        let limit = if is_small && !has_permit { usize::MAX } else { self.bytes_max };
        // Such a request needs no ticket, because it can follow this shard's own permits.
        if is_small && has_permit && self.bytes.first_waiting().is_none() {
            return self.bytes.try_take(bytes, limit);
        }
        self.bytes.try_take(bytes, limit) || self.bytes.take_or_wait(bytes, limit)
    }

    /// Takes `bytes` even if the pool is full.
    pub(crate) fn take(&mut self, bytes: usize) {
        self.bytes.take(bytes);
    }

    pub(crate) fn release(&mut self, bytes: usize) {
        self.bytes.release(bytes);
    }

    /// Takes `bytes` and returns true if the pool has capacity and no queue. Otherwise queues the
    /// connection.
    pub(crate) fn take_or_queue(&mut self, waiter: Waiter, bytes: usize) -> bool {
        let is_free = self.waiting.is_empty() && self.try_take(bytes);
        if !is_free {
            self.waiting.push(waiter, bytes);
        }
        is_free
    }

    /// Removes a connection from the queue.
    pub(crate) fn cancel(&mut self, connection: ConnectionId) {
        self.waiting.remove(connection);
        if self.waiting.is_empty() {
            self.bytes.stop_waiting();
        }
    }

    /// Takes the bytes for the next queued connection if the pool has capacity, and returns both.
    #[inline]
    pub(crate) fn grant_next(&mut self) -> Option<(ConnectionId, usize)> {
        if self.waiting.is_empty() || !self.try_take(*self.waiting.peek()?) {
            return None;
        }
        let ((connection, _), bytes) = self.waiting.pop()?;
        Some((connection, bytes))
    }
}
