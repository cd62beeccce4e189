//! Permits that bound the memory of large requests by backpressure.
//!
//! Every connection may always have one request in flight and part of another in its buffer. At
//! 1 MB each, a thousand connections would use 1 GB, which is also more than the link to the leader
//! holds. A large request therefore needs two permits in turn: one to arrive, and one to be
//! processed. They come from separate pools, so slow uploads do not delay complete requests.

use super::per_ip_queue::{PerIpQueue, Waiter};
use super::usage::Total;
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
    bytes: Total,
    bytes_max: usize,
    /// The queued connections, each with the size of its request.
    waiting: PerIpQueue<usize>,
}

impl Pool {
    pub(crate) fn new(bytes: Total, bytes_max: usize) -> Self {
        Self { bytes, bytes_max, waiting: PerIpQueue::default() }
    }

    /// Returns the bytes that this shard has taken.
    pub(crate) fn own_bytes(&self) -> usize {
        self.bytes.own()
    }

    /// A shard may always take one permit, because another shard's release does not wake it.
    fn has_capacity(&self) -> bool {
        self.bytes.own() == 0 || self.bytes.own() + self.bytes.others() < self.bytes_max
    }

    /// Takes `bytes` even if the pool is full.
    pub(crate) fn take(&mut self, bytes: usize) {
        self.bytes.publish(self.bytes.own() + bytes);
    }

    pub(crate) fn release(&mut self, bytes: usize) {
        self.bytes.publish(self.bytes.own() - bytes);
    }

    /// Takes `bytes` and returns true if the pool has capacity and no queue. Otherwise queues the
    /// connection.
    pub(crate) fn take_or_queue(&mut self, waiter: Waiter, bytes: usize) -> bool {
        let is_free = self.waiting.is_empty() && self.has_capacity();
        match is_free {
            true => self.take(bytes),
            false => self.waiting.push(waiter, bytes),
        }
        is_free
    }

    /// Removes a connection from the queue.
    pub(crate) fn cancel(&mut self, connection: ConnectionId) {
        self.waiting.remove(connection);
    }

    /// Takes the bytes for the next queued connection if the pool has capacity, and returns both.
    #[inline]
    pub(crate) fn grant_next(&mut self) -> Option<(ConnectionId, usize)> {
        if self.waiting.is_empty() || !self.has_capacity() {
            return None;
        }
        let ((connection, _), bytes) = self.waiting.pop()?;
        self.take(bytes);
        Some((connection, bytes))
    }
}
