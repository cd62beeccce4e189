//! Accounts for the requests that a shard has admitted and not answered yet.
//!
//! The requests of a closed connection still count until the core has answered them. Otherwise a
//! client could exceed the limits by reconnecting.

use std::collections::{BTreeMap, VecDeque};

use super::permits::{Permits, Pool};
use super::usage::{SharedUsage, Total};
use super::{Limits, Load};
use crate::request::ConnectionId;

/// The pending requests and large-request permits of all connections of a shard.
#[derive(Debug)]
pub(crate) struct Admission {
    /// The pending requests of this shard, including those in `abandoned`.
    own: Load,
    /// The pending requests of the other shards at the last [`exchange`](Self::exchange).
    others: Load,
    total_requests: Total,
    total_bytes: Total,
    /// For each closed connection, the sizes of the requests that the core still has to answer.
    abandoned: BTreeMap<ConnectionId, VecDeque<usize>>,
    small_bytes_max: usize,
    /// The large requests that are arriving.
    pub(crate) arriving: Pool,
    /// The large requests that are pending or may become so.
    pub(crate) processing: Pool,
}

impl Admission {
    pub(crate) fn new(limits: &Limits, usage: &SharedUsage, shard: usize) -> Self {
        let pool = |bytes, bytes_max| Pool::new(bytes, bytes_max, usage.unshared_bytes());
        Self {
            own: Load::default(),
            others: Load::default(),
            total_requests: usage.pending_requests.clone(),
            total_bytes: usage.pending_bytes.clone(),
            abandoned: BTreeMap::new(),
            small_bytes_max: limits.small_frame_bytes_max,
            arriving: pool(usage.upload_bytes.for_shard(shard), limits.upload_bytes),
            processing: pool(usage.large_bytes.for_shard(shard), limits.pending_per_server.bytes),
        }
    }

    /// Returns the pending requests of the whole server.
    #[inline]
    pub(crate) fn load(&self) -> Load {
        let Self { own, others, .. } = self;
        Load { requests: own.requests + others.requests, bytes: own.bytes + others.bytes }
    }

    /// Returns the pending requests of this shard.
    pub(crate) fn own_load(&self) -> Load {
        self.own
    }

    /// Publishes this shard's load if it has changed, and then reads that of the other shards.
    #[inline]
    pub(crate) fn exchange(&mut self) {
        let Self { own, total_requests: requests, total_bytes: bytes, .. } = self;
        if *own != (Load { requests: requests.own(), bytes: bytes.own() }) {
            requests.publish(own.requests);
            bytes.publish(own.bytes);
        }
        self.others = Load { requests: requests.others(), bytes: bytes.others() };
    }

    /// Counts a new pending request of size `bytes`.
    #[inline]
    pub(crate) fn add(&mut self, bytes: usize) {
        self.own.add(bytes);
        if bytes > self.small_bytes_max {
            self.processing.take(bytes);
        }
    }

    /// Removes an answered request of size `bytes`.
    #[inline]
    pub(crate) fn remove(&mut self, bytes: usize) {
        self.own.remove(bytes);
        if bytes > self.small_bytes_max {
            self.processing.release(bytes);
        }
    }

    /// Keeps counting a request of a closing connection until the core answers it.
    pub(crate) fn abandon(&mut self, id: ConnectionId, bytes: usize) {
        self.abandoned.entry(id).or_default().push_back(bytes);
    }

    /// Counts a reply of the core and returns true if its request was abandoned.
    #[inline]
    pub(crate) fn discard_if_abandoned(&mut self, id: ConnectionId) -> bool {
        let Some(sizes) = self.abandoned.get_mut(&id) else { return false };
        let bytes = sizes.pop_front().expect("an entry is removed with its last request");
        if sizes.is_empty() {
            self.abandoned.remove(&id);
        }
        self.remove(bytes);
        true
    }

    /// Frees all abandoned requests. Call it when the server has stopped serving, because the core
    /// will not answer them.
    pub(crate) fn clear_abandoned(&mut self) {
        for bytes in std::mem::take(&mut self.abandoned).into_values().flatten() {
            self.remove(bytes);
        }
    }

    /// Releases a connection's permits and its place in a queue.
    pub(crate) fn release_permits(&mut self, id: ConnectionId, permits: Permits) {
        self.arriving.release(permits.to_arrive);
        self.processing.release(permits.to_process);
        if permits.is_queued {
            self.arriving.cancel(id);
            self.processing.cancel(id);
        }
    }
}
