//! The state that all connections of a shard share.
//!
//! An operation on one connection is a method of [`ShardState`] that takes the connection as an
//! argument, so the connection is looked up only once per frame or response.
//!
//! Each submodule has one part of that state.

pub(super) mod core_view;
pub(super) mod long_xids;
mod outbox;
pub(super) mod proxies;
pub(super) mod samples;

pub(super) mod notices;

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use jute::request::RequestHeader;
use jute::{Encode as _, moves};
use tree::acl::Superuser;
use tree::{DataTree, WatchTable};

use self::core_view::CoreView;
use self::long_xids::LongXids;
use self::notices::Notices;
use self::outbox::Outbox;
use self::proxies::Proxies;
use self::samples::Sampler;
use super::auth::authenticator::Authenticator;
use super::connection::pending::{Pending, Responder};
use super::connection::{Connection, ConnectionState, buffer_bytes, watcher};
use super::io::{ConnectionStatus, Micros};
use super::limits::admission::Admission;
use super::limits::large_read_queue::LargeReads;
use super::limits::memory_growth::MemoryGrowth;
use super::limits::watch_delivery::WatchDelivery;
use super::limits::window::{RoundTrip, Window};
use super::limits::{Limits, SharedUsage};
use super::stats::latency::LatencyMeter;
use super::stats::tally::Activity;
use super::stats::{ClosedForMemory, Counters};
use crate::buffers::deferred_drop::DeferredDrop;
use crate::buffers::output_buffer::SpareBuffer;
use crate::io::Lease;
use crate::request::{Client, ConnectionId, ShardId};

/// The kind of work that a shard has just done, for `Shard::after_step`.
#[derive(Clone, Copy)]
pub(super) enum Step<'a> {
    /// A connection received input, was flushed or was closed.
    ///
    /// Output is not checked after such a step, because the connection is flushed next and most of
    /// its output leaves immediately. `Shard::receive` checks it before it produces more.
    Connection,
    /// The shard processed core output or ended a large read, with this tree. Such a step can
    /// produce output for many connections, and can allow the next large read to start.
    Shard(&'a DataTree),
}

/// The progress of closing the connections a few at a time.
#[derive(Debug, Default)]
pub(super) struct Drain {
    /// The connections with lower ids are closed after their last response.
    pub(super) next: ConnectionId,
    /// The number of connections in each step, or 0 before the first.
    pub(super) step_len: usize,
}

/// The server's lease, as the shard knows it.
#[derive(Debug, Default)]
pub(super) struct LeaseView {
    /// The newest lease, or `None` if the server needs none.
    pub(super) current: Option<Lease>,
    /// The number of timer calls since it arrived. A pause of the process counts as one.
    pub(super) timer_calls: u64,
    /// The connections whose output waits for the next lease.
    pub(super) waiting: BTreeSet<ConnectionId>,
}

/// The shared state of a shard. The state that enforces limits is grouped by resource.
#[derive(Debug)]
pub(super) struct ShardState {
    pub(super) id: ShardId,
    pub(super) auth: Authenticator,
    pub(super) watches: WatchTable,
    /// The time at which the current call started.
    pub(super) now: Micros,
    pub(super) spare_output: SpareBuffer,
    /// The state of the few connections with 64-bit xids.
    pub(super) long_xids: BTreeMap<ConnectionId, LongXids>,
    pub(super) proxies: Proxies,
    /// Since when each connect request has waited that was ahead of the tree.
    pub(super) ahead_since: BTreeMap<ConnectionId, Micros>,

    // The limits, and the usage of each limited resource.
    pub(super) limits: Limits,
    pub(super) admission: Admission,
    pub(super) round_trip: RoundTrip,
    pub(super) usage: SharedUsage,
    pub(super) memory_growth: MemoryGrowth,
    pub(super) watch_delivery: WatchDelivery,
    pub(super) large_reads: LargeReads,
    /// The cost of watch delivery and reads in the current time slice, in
    /// [cost units](crate::cost).
    pub(super) slice_cost: usize,

    pub(super) core: CoreView,
    pub(super) drain: Drain,
    pub(super) lease: LeaseView,
    /// Connections whose next request is a read that waits until the tree is readable.
    pub(super) blocked_readers: Vec<ConnectionId>,

    // Results that the caller collects.
    pub(super) outbox: Outbox,
    pub(super) deferred_drop: DeferredDrop,
    pub(super) closed_for_memory: Vec<ClosedForMemory>,
    pub(super) counters: Counters,
    pub(super) activity: Activity,
    pub(super) latency: LatencyMeter,
    pub(super) sampler: Sampler,
    pub(super) notices: Notices,
}

impl ShardState {
    pub(super) fn new(
        id: ShardId,
        limits: Limits,
        superuser: Option<Superuser>,
        usage: SharedUsage,
    ) -> Self {
        Self {
            id,
            auth: Authenticator::new(superuser),
            watches: WatchTable::new(limits.hash_seed),
            now: Micros::default(),
            spare_output: SpareBuffer::default(),
            long_xids: BTreeMap::new(),
            ahead_since: BTreeMap::new(),
            proxies: Proxies { recent: usage.recent_changes.clone(), ..Proxies::default() },
            limits,
            admission: Admission::new(&limits, &usage, id.0.into()),
            round_trip: RoundTrip::default(),
            memory_growth: MemoryGrowth::new(limits.connection_bytes, &usage, 0),
            watch_delivery: WatchDelivery::default(),
            large_reads: LargeReads::new(usage.large_responses.for_shard(id.0.into())),
            slice_cost: 0,
            core: CoreView::default(),
            drain: Drain::default(),
            lease: LeaseView::default(),
            blocked_readers: Vec::new(),
            outbox: Outbox::default(),
            deferred_drop: DeferredDrop::default(),
            closed_for_memory: Vec::new(),
            counters: Counters::default(),
            activity: Activity::default(),
            latency: LatencyMeter::default(),
            sampler: Sampler::new(&usage),
            notices: Notices::new(&usage),
            usage,
        }
    }

    /// Returns the name under which the core knows a connection.
    pub(super) fn client(&self, connection: &Connection) -> Client {
        Client { shard: self.id, connection: connection.id }
    }

    /// Implements [`Shard::status`](super::Shard::status).
    #[inline]
    pub(super) fn status(&self, connection: &Connection) -> ConnectionStatus {
        let is_proxy = self.proxies.connections.contains(&connection.id);
        connection.status(&self.limits, self.admission.load(), is_proxy)
    }

    /// Implements [`Shard::may_read`](super::Shard::may_read).
    pub(super) fn may_read(&self, tree: &DataTree) -> bool {
        self.core.may_read(tree, self.watches.path_count() > 0)
    }

    /// Whether the current time slice has budget for another change or another queued read.
    pub(super) fn has_slice_budget(&self) -> bool {
        self.slice_cost < self.limits.slice_cost_max
    }

    /// Counts responses that were added to the connection's output.
    pub(super) fn count_sent(&mut self, connection: &mut Connection, frames: usize) {
        connection.response_bytes = buffer_bytes(connection.output.len());
        self.count_unrequested(connection, frames);
    }

    /// Counts events or heartbeats that were added to the connection's output.
    pub(super) fn count_unrequested(&mut self, connection: &mut Connection, frames: usize) {
        let frames = frames as u64;
        self.counters.sent += frames;
        connection.traffic.sent += frames;
        connection.waiting_calls = 0;
    }

    /// Appends a message for a proxy, and returns the memory that it has allocated.
    pub(super) fn write_message(
        &mut self,
        to: &mut Connection,
        message: &moves::Message<'_>,
    ) -> usize {
        let may_return =
            matches!(message, moves::Message::GoAway(_)) && !self.proxies.shed.contains(&to.id);
        let zxid = if may_return { moves::MAY_RETURN_ZXID } else { 0 };
        let before = to.output.allocated_bytes();
        to.output.response(moves::XID, zxid, |body| {
            message.encode(body.out);
            Ok(())
        });
        let allocated = to.output.allocated_bytes() - before;
        self.memory_growth.add(allocated);
        allocated
    }

    /// Ends the reports for a connection. Returns whether they included its progress.
    pub(super) fn stop_reports(&mut self, id: ConnectionId) -> bool {
        self.watches.stop_journal(watcher(id));
        self.proxies.reported.remove(&id).is_some_and(|it| it.is_movable)
    }

    /// Schedules the connection to be flushed by the driver.
    pub(super) fn wake(&mut self, connection: &mut Connection) {
        self.outbox.wake(connection);
    }

    /// Closes the connection if it is being drained and all its requests are answered. A proxy
    /// gets a `GoAway` first, which waits for a readable tree.
    pub(super) fn close_if_drained(&mut self, connection: &mut Connection) {
        let id = connection.id;
        if (id < self.drain.next || self.proxies.shed.contains(&id))
            && connection.pending.is_empty()
        {
            match connection.state {
                ConnectionState::Handshaking(..) => {}
                ConnectionState::Ready if self.proxies.connections.contains(&id) => {
                    let header = RequestHeader { xid: moves::XID, op: moves::OP };
                    self.enqueue_alone(connection, header.to_bytes());
                    self.wake(connection);
                }
                _ => self.close(connection),
            }
        }
    }

    /// Queues a request for the shard itself, and reads no other until it is answered.
    pub(super) fn enqueue_alone(&mut self, connection: &mut Connection, frame: Bytes) {
        let (bytes, arrived) = (frame.len(), self.now);
        let request = Pending::Read { frame, arrived, responder: Responder::Shard };
        self.enqueue(connection, bytes, request);
        connection.pending.block_until_empty();
    }

    /// Appends a request of size `bytes` to the connection's queue and charges it to the shard.
    pub(super) fn enqueue(&mut self, connection: &mut Connection, bytes: usize, request: Pending) {
        debug_assert!(connection.session.is_some(), "a request belongs to a session");
        self.admission.add(connection.pending.push(bytes, request));
    }

    /// Removes the connection's oldest request so that it can be answered.
    pub(super) fn dequeue(&mut self, connection: &mut Connection) -> Option<Pending> {
        let is_full = connection.pending.load().bytes >= self.limits.pending_per_connection.bytes;
        let (bytes, request) = connection.pending.pop()?;
        self.admission.remove(bytes);
        if (is_full || connection.window.is_some())
            && let Some(round_trip_us) = self.round_trip.shortest_us
        {
            let window = connection.window.get_or_insert_with(|| Box::new(Window::new(self.now)));
            window.on_answered(self.now, bytes, round_trip_us);
        }
        let (op, xid, arrived) = request.summary();
        connection.traffic.record(op, xid, arrived, self.now);
        self.sampler.latency_us = connection.traffic.latency_us.last;
        // A read that the shard has yet to run may be queued again, so the caller records it.
        if !matches!(request, Pending::Read { responder: Responder::Shard, .. }) {
            self.latency.record(op, self.now.0.saturating_sub(arrived.0));
        }
        Some(request)
    }

    /// Drops the pending requests of a connection that will get no more responses.
    pub(super) fn abandon(&mut self, connection: &mut Connection) {
        for (bytes, request) in connection.pending.take_all() {
            match request.is_at_core() {
                true => self.admission.abandon(connection.id, bytes),
                false => self.admission.remove(bytes),
            }
        }
    }

    /// Releases the connection's permits and its place in a queue.
    pub(super) fn release_permits(&mut self, connection: &mut Connection) {
        self.admission.release_permits(connection.id, std::mem::take(&mut connection.permits));
    }

    /// Marks the connection to be closed once its output is written, and abandons its requests.
    pub(super) fn close(&mut self, connection: &mut Connection) {
        connection.state = ConnectionState::Closing;
        if self.stop_reports(connection.id) {
            self.write_message(connection, &moves::Message::Closing);
        }
        self.abandon(connection);
        self.release_permits(connection);
        self.wake(connection);
    }
}
