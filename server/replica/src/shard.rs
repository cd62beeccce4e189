//! The client side of a server, for a subset of its connections.
//!
//! A shard consumes and produces bytes; the driver owns the sockets. It answers reads from the tree
//! that it is given, in the order of each session, and collects all other requests for the core.
//! [`limits`] describes how it bounds memory and CPU time.
//!
//! The caller must:
//! - pass it all output of the core ([`Shard::on_core`]) before letting it read from a newer tree;
//! - not flush a connection for which [`Shard::withhold_output`] is true;
//! - call [`Shard::begin_batch`] before each batch of that output;
//! - call [`Shard::resume`] while [`Shard::wants_to_resume`] or [`Shard::has_freed_memory`];
//! - call [`Shard::run_read_chunk`] while [`Shard::has_active_read`] is true;
//! - call [`Shard::on_timer`] and [`Shard::send_heartbeats`] [`TIMER_CALLS_PER_TICK`] times per
//!   tick, and then forward [`Shard::take_touched`] to the core, or active sessions expire;
//! - drop the result of [`Shard::take_deferred_drop`] on a thread that is not latency-sensitive;
//! - after each call, forward [`Shard::take_for_core`] to the core and flush the connections in
//!   [`Shard::take_woken`].

mod io;

mod stats;

pub mod limits;

mod connection;

mod auth;

mod state;

mod diagnostics;
mod enforcement;
mod proxy;
mod requests;
mod sessions;

mod core_output;

use std::collections::{BTreeMap, VecDeque};
use std::net::IpAddr;

use bytes::{Buf, Bytes, BytesMut};
use jute::request::RequestHeader;
use jute::{Decode, OpCode, OpKind, Reader};
use tree::DataTree;
use tree::acl::Superuser;

use self::connection::pending::{Pending, Responder};
use self::connection::set_watches::large_set_watches_op;
use self::connection::{Connection, ConnectionState, buffer_bytes, watcher};
use self::io::{PREFIX_BYTES, REQUEST_HEADER_BYTES};
use self::limits::{RECEIVE_CHUNK, RECEIVE_CHUNK_COST};
use self::requests::prefetch::prefetch_reads;
use self::requests::responses::served_op;
use self::state::{ShardState, Step};
use crate::buffers::deferred_drop::DeferredDrop;
use crate::io::{Input, ShardOutput};
use crate::reads::PipelinedReads;
use crate::request::{ConnectionId, Request, SessionId, ShardId};

pub use self::auth::auth_settings::{AuthFailure, AuthSettings};
pub use self::auth::stored_users::lists_certificate;
pub use self::connection::pending::is_bulk_read;
pub use self::core_output::wake_filter::WakeFilter;
pub use self::diagnostics::survey_cursor::SurveyCursor;
pub use self::io::{ConnectionStatus, Micros, ProtocolError, Received};
pub use self::limits::{Limits, Load, SharedUsage, TIMER_CALLS_PER_TICK};
pub use self::state::notices::{LastContact, Notice};
pub use self::state::samples::{Caller, Exchange, Sample, Subject};
pub use self::stats::latency::{Histogram, Operation, OperationLatencies};
pub use self::stats::tally::{Activity, NamespaceTallies, Tally};
pub use self::stats::{
    ClosedForMemory, ConnectionCounters, ConnectionMemory, ConnectionTraffic, Counters,
    WatchCursor, WatchPage,
};
pub use crate::io::DRAIN_STEPS;
pub use crate::reads::read_budget::MultiReadLimits;

/// A set of client connections, with their watches and pending requests.
#[derive(Debug)]
pub struct Shard {
    state: ShardState,
    /// The values are boxed, because the nodes of the map are only half full.
    connections: BTreeMap<ConnectionId, Box<Connection>>,
    sessions: BTreeMap<SessionId, ConnectionId>,
    /// Core output that is not processed yet, starting at the first change whose watches have not
    /// fired.
    backlog: VecDeque<ShardOutput>,
}

impl Shard {
    /// Creates a shard without connections that is not serving yet. It has the budgets to itself.
    #[must_use]
    pub fn new(id: ShardId, limits: Limits, superuser: Option<Superuser>) -> Self {
        Self::sharing(id, limits, superuser, SharedUsage::new(1))
    }

    /// Creates a shard that shares its budgets with all that were given a clone of `usage`.
    #[must_use]
    pub fn sharing(
        id: ShardId,
        limits: Limits,
        superuser: Option<Superuser>,
        usage: SharedUsage,
    ) -> Self {
        Self {
            state: ShardState::new(id, limits, superuser, usage),
            connections: BTreeMap::new(),
            sessions: BTreeMap::new(),
            backlog: VecDeque::new(),
        }
    }

    /// Registers a new client connection.
    pub fn open(&mut self, id: ConnectionId, address: IpAddr) {
        // The clients of one host, or behind one proxy, often connect one after another.
        let previous = self.connections.last_key_value().map(|(_, previous)| &**previous);
        let connection = Box::new(Connection::new(id, address, previous));
        let connection = self.connections.entry(id).or_insert(connection);
        self.state.auth.on_opened(connection);
        self.state.close_if_drained(connection);
    }

    /// Removes a connection, whichever side closed it. Its session stays alive.
    pub fn closed(&mut self, id: ConnectionId) {
        let Some(mut removed) = self.connections.remove(&id) else {
            return;
        };
        self.state.abandon(&mut removed);
        self.state.release_permits(&mut removed);
        self.state.large_reads.queue().remove(id);
        self.state.stop_reports(id);
        self.state.watches.remove_watcher(watcher(id));
        self.state.long_xids.remove(&id);
        self.state.ahead_since.remove(&id);
        self.state.proxies.remove(id);
        if let Some(session) = removed.session
            && self.sessions.get(&session) == Some(&id)
        {
            self.sessions.remove(&session);
            if !removed.has_closed_session() {
                self.state.notices.on_disconnected(LastContact::of(&removed));
            }
        }
        removed.output.discard(&mut self.state.deferred_drop);
        self.after_step(Step::Connection);
    }

    /// Runs the connection's queued reads, then consumes complete frames from the start of `input`,
    /// up to one chunk and as far as the limits allow.
    ///
    /// # Errors
    /// Returns a [`ProtocolError`] if the stream cannot be read any further. The caller logs it and
    /// closes the connection.
    pub fn receive(
        &mut self,
        now: Micros,
        tree: &DataTree,
        id: ConnectionId,
        input: &mut BytesMut,
    ) -> Result<Received, ProtocolError> {
        // A shard that was idle has an old view of the others.
        self.state.admission.exchange();
        self.check_memory_if_due(tree);
        let Self { state, connections, .. } = self;
        let Some(connection) = connections.get_mut(&id) else {
            return Ok(Received::Blocked);
        };
        state.now = now;
        connection.output.borrow(&mut state.spare_output);
        if connection.has_runnable_reads() {
            state.slice_cost = 0;
            state.advance(tree, connection);
            state.close_if_drained(connection);
        }
        let received = state.receive_frames(tree, connection, input);
        connection.input_bytes = buffer_bytes(input.len());
        state.report_watches(connection);
        self.after_step(Step::Connection);
        received
    }

    /// Whether [`receive`](Self::receive) would need to read the tree.
    #[must_use]
    pub fn has_work(&self, id: ConnectionId, input: &[u8]) -> bool {
        let Some(connection) = self.connections.get(&id) else { return false };
        let frame = jute::frame::peek(input, self.state.frame_bytes_max(connection));
        let ConnectionStatus { has_runnable_reads, may_receive, timeout_ms, .. } = self.status(id);
        // A handshake is refused during a hold, whatever the tree contains.
        let may_receive = may_receive && (timeout_ms.is_some() || !self.state.core.is_holding());
        has_runnable_reads || (may_receive && matches!(frame, Ok(Some(_))))
    }

    /// Returns the connections that are not read until the core answers some of their requests.
    pub fn throttled(&self) -> impl Iterator<Item = ConnectionId> {
        let (limits, load) = (&self.state.limits, self.state.admission.load());
        self.connections
            .iter()
            .filter(move |(_, connection)| connection.is_throttled(limits, load))
            .map(|(id, _)| *id)
    }

    /// Passes the connection's output to `write` in chunks, until all is written or `write`
    /// returns 0. `write` returns the number of bytes that it accepted. Unwritten output stays in
    /// the shard, where it counts against the limits. Returns the resulting status of the
    /// connection.
    ///
    /// # Errors
    /// Returns the error of `write`.
    pub fn flush<E>(
        &mut self,
        id: ConnectionId,
        mut write: impl FnMut(&[u8]) -> Result<usize, E>,
    ) -> Result<ConnectionStatus, E> {
        let Some(connection) = self.connections.get_mut(&id) else {
            return Ok(ConnectionStatus::CLOSED);
        };
        self.state.report_progress(connection);
        let ShardState { spare_output, deferred_drop, long_xids, .. } = &mut self.state;
        let before = connection.output.len();
        let mut long_xids = connection.has_long_xids.then(|| long_xids.entry(id).or_default());
        connection.output.flush(spare_output, deferred_drop, |output| match &mut long_xids {
            None => write(output),
            Some(long_xids) => long_xids.write(output, &mut write),
        })?;
        let written = buffer_bytes(before.saturating_sub(connection.output.len()));
        connection.response_bytes = connection.response_bytes.saturating_sub(written);
        self.state.memory_growth.free(written as usize);
        let status = self.state.status(connection);
        self.after_step(Step::Connection);
        Ok(status)
    }

    /// Returns the status of a connection. An unknown connection is reported as closing.
    #[must_use]
    pub fn status(&self, id: ConnectionId) -> ConnectionStatus {
        self.connections.get(&id).map_or(ConnectionStatus::CLOSED, |it| self.state.status(it))
    }

    /// Marks the connection's session as active, so that it does not expire.
    pub fn touch(&mut self, id: ConnectionId) {
        if let Some(connection) = self.connections.get_mut(&id) {
            self.state.touch(connection);
        }
    }

    /// Whether the connection must be closed once its output is written.
    #[must_use]
    pub fn is_closing(&self, id: ConnectionId) -> bool {
        self.status(id).is_closing
    }

    /// Returns the connections that have new output, must be closed or can make progress, for a
    /// reason other than their own `receive` call.
    pub fn take_woken(&mut self) -> Vec<ConnectionId> {
        self.state.outbox.take_woken(&mut self.connections)
    }

    /// Whether [`take_woken`](Self::take_woken) would return a connection.
    #[must_use]
    pub fn has_woken(&self) -> bool {
        self.state.outbox.has_woken()
    }

    /// Returns the pending inputs for the core, in order.
    pub fn take_for_core(&mut self) -> Vec<Input> {
        self.state.admission.exchange();
        self.state.outbox.take_for_core()
    }

    /// Returns the values that are slow to free, once enough of them have accumulated.
    #[inline]
    pub fn take_deferred_drop(&mut self) -> Option<DeferredDrop> {
        self.state.deferred_drop.take()
    }

    /// Returns the sessions that were active since the last call, as an input for the core. Call it
    /// a few times per tick.
    pub fn take_touched(&mut self) -> Option<Input> {
        self.state.outbox.take_touched(&mut self.connections)
    }

    /// Whether reads may be answered from `tree`. That requires all of the following:
    /// - The shard has fired the watches for every change in the tree.
    /// - The tree contains no partly applied transaction.
    /// - The tree has the generation that the shard is serving. Otherwise the server has stopped
    ///   serving without the shard knowing yet, and the tree may contain uncommitted changes.
    #[must_use]
    pub fn may_read(&self, tree: &DataTree) -> bool {
        self.state.may_read(tree)
    }

    /// Returns the latencies of the writes that were answered since the last call, in microseconds.
    /// Each comes with its number of writes.
    pub fn take_write_latencies_us(&mut self) -> impl Iterator<Item = (u64, u64)> + '_ {
        self.state.latency.take_writes_us()
    }

    /// Records `took_us` as the latency of the reads that were answered on arrival since the last
    /// call.
    #[inline]
    pub fn end_read_batch(&mut self, took_us: u64) {
        self.state.latency.end_batch(took_us);
    }

    /// Returns the latencies of all requests so far.
    #[must_use]
    pub fn operation_latencies(&self) -> &OperationLatencies {
        &self.state.latency.totals
    }

    /// Returns the number of frames sent so far.
    #[must_use]
    pub fn sent(&self) -> u64 {
        self.state.counters.sent
    }

    /// Returns a snapshot of the shard's statistics.
    #[must_use]
    pub fn counters(&self) -> Counters {
        Counters {
            connections: self.connections.len() as u64,
            watches: self.state.watches.watch_count() as u64,
            watch_bytes: self.state.watches.bytes() as u64,
            outstanding: self.state.admission.own_load().requests as u64,
            outstanding_bytes: self.state.admission.own_load().bytes as u64,
            upload_bytes: self.state.admission.arriving.own_bytes() as u64,
            ..self.state.counters
        }
    }

    /// Returns the statistics of each connection, oldest connection first.
    pub fn connections(&self) -> impl Iterator<Item = ConnectionCounters> + '_ {
        self.connections.values().map(|connection| ConnectionCounters {
            connection: connection.id,
            session: connection.session,
            outstanding: connection.pending.load().requests as u64,
            last_zxid: connection.last_sent_zxid,
            last_active: connection.last_active,
            traffic: connection.traffic,
        })
    }

    /// Resets the [`ConnectionTraffic`] of every connection.
    pub fn reset_connection_traffic(&mut self) {
        for connection in self.connections.values_mut() {
            connection.traffic = ConnectionTraffic::default();
        }
    }

    /// Returns what the clients did since the last call.
    pub fn take_activity(&mut self) -> Activity {
        std::mem::take(&mut self.state.activity)
    }

    fn close(&mut self, id: ConnectionId) {
        if let Some(connection) = self.connections.get_mut(&id) {
            self.state.close(connection);
        }
    }
}

/// Handling of client frames.
impl ShardState {
    /// Consumes up to one chunk of frames from `input`.
    fn receive_frames(
        &mut self,
        tree: &DataTree,
        connection: &mut Connection,
        input: &mut BytesMut,
    ) -> Result<Received, ProtocolError> {
        // Behind a pending request, reads run much later, and backpressure may take few of them.
        if connection.pending.is_empty() {
            prefetch_reads(tree, input);
        }
        let mut taken = Load::default();
        (self.slice_cost, self.sampler.latency_us) = (0, 0);
        while taken.is_below(RECEIVE_CHUNK) && self.slice_cost < RECEIVE_CHUNK_COST {
            if !connection.may_receive(&self.limits, self.admission.load()) {
                self.counters.throttled += u64::from(!input.is_empty());
                return Ok(Received::Blocked);
            }
            let Some(mut bytes) = jute::frame::length(input, self.frame_bytes_max(connection))?
            else {
                return Ok(Received::All);
            };
            let is_large = bytes.min(input.len()) > self.limits.small_frame_bytes_max;
            if is_large && !self.admit(connection, bytes, input.len())? {
                self.counters.throttled += 1;
                return Ok(Received::Blocked);
            }
            if input.len() < PREFIX_BYTES + bytes {
                return Ok(Received::All);
            }
            if connection.state == ConnectionState::New {
                if tree.keeper().is_some() && !connection.has_long_xids {
                    match state::long_xids::read_handshake(input, bytes)? {
                        Some(has_long_xids) => connection.has_long_xids = has_long_xids,
                        None => return Ok(Received::All),
                    }
                }
                if self.awaits_transaction(tree, connection.id, &input[PREFIX_BYTES..][..bytes]) {
                    return Ok(Received::AheadOfTree);
                }
            } else if connection.has_long_xids {
                bytes = self.long_xids.entry(connection.id).or_default().shorten(input, bytes)?;
            }
            let frame = &input[PREFIX_BYTES..][..bytes];
            self.counters.received += 1;
            connection.traffic.received += 1;
            taken.add(bytes);
            if bytes > self.limits.frame_bytes_max {
                input.advance(PREFIX_BYTES);
                let frame = self.check_oversized(input.split_to(bytes).freeze())?;
                self.handle_frame(tree, connection, frame)?;
            } else if self.answer_in_place(tree, connection, frame) {
                input.advance(PREFIX_BYTES + bytes);
            } else {
                input.advance(PREFIX_BYTES);
                self.handle_frame(tree, connection, input.split_to(bytes).freeze())?;
            }
            if is_large {
                // The request now counts as pending. Another shard must not see a gap before that.
                self.release_permits(connection);
                self.memory_growth.free(bytes);
            }
        }
        Ok(Received::Partial)
    }

    /// Answers a simple read that waits for nothing, without taking a share of the input buffer.
    /// Returns false and does nothing for any other frame.
    #[inline]
    fn answer_in_place(
        &mut self,
        tree: &DataTree,
        connection: &mut Connection,
        frame: &[u8],
    ) -> bool {
        if connection.state == ConnectionState::Ready
            && connection.is_admitted
            && connection.pending.is_empty()
            && let Ok(header) = RequestHeader::decode(&mut Reader::new(frame))
            && self.read_simple(tree, connection, frame, header, tree.last_zxid())
        {
            self.touch_by_request(connection, header);
            self.record_immediate_read(connection, header);
            return true;
        }
        false
    }

    #[inline]
    fn record_immediate_read(&mut self, connection: &mut Connection, header: RequestHeader) {
        let op = OpCode::from_code(header.op);
        connection.traffic.record(op, header.xid, self.now, self.now);
        self.latency.add_to_batch(op);
    }

    fn handle_frame(
        &mut self,
        tree: &DataTree,
        connection: &mut Connection,
        frame: Bytes,
    ) -> Result<(), ProtocolError> {
        let session = match (connection.state, connection.session) {
            (ConnectionState::New, _) => return self.handshake(tree, connection, &frame),
            (ConnectionState::Ready, Some(session)) => session,
            _ => return Ok(()),
        };
        let header = RequestHeader::decode(&mut Reader::new(&frame))?;
        self.touch_by_request(connection, header);
        match served_op(tree, header) {
            Some(op @ (OpCode::Auth | OpCode::Sasl)) => {
                match op {
                    OpCode::Auth => self.authenticate(tree, connection, header.xid, &frame)?,
                    _ => self.receive_sasl(tree, connection, header.xid, frame.clone())?,
                }
                let is_refused = connection.state == ConnectionState::Closing;
                self.sample_read(connection, &frame, 0, is_refused);
            }
            _ if !connection.is_admitted => {
                self.refuse_unauthenticated(connection, header.xid);
                self.sample_read(connection, &frame, 0, true);
            }
            Some(op) if matches!(op.kind(), OpKind::Write | OpKind::Sync) => {
                let (bytes, mut body) = (frame.len(), frame);
                body.advance(REQUEST_HEADER_BYTES);
                let reads =
                    if op == OpCode::Sync { None } else { self.preceding_reads(connection) };
                if !matches!(op, OpCode::Sync | OpCode::CloseSession) {
                    self.note_writer(tree, connection);
                }
                let (xid, auth) = (header.xid, connection.auth.clone());
                let request = Request { session, xid, op, body, auth };
                let waiting =
                    Pending::Write { request: request.clone(), arrived: self.now, response: None };
                self.enqueue(connection, bytes + usize::from(connection.auth_bytes), waiting);
                // While any `sync` is in flight, even a later one, a learner returns the reads of a
                // malformed write to the shard. Block the connection so that no later write is
                // applied before them.
                if reads.is_some()
                    && !request.is_decodable()
                    && !(tree.is_keeper_enabled() && request.is_keeper_write())
                {
                    connection.pending.block_until_empty();
                }
                self.outbox.send(Input::Request {
                    client: self.client(connection),
                    request,
                    reads,
                });
            }
            None if self.is_move(connection, header) => {
                self.receive_move(tree, connection, frame)?
            }
            _ if connection.pending.is_empty() && large_set_watches_op(&frame).is_none() => {
                self.read(tree, connection, &frame, header, tree.last_zxid());
                if connection.pending.is_empty() {
                    self.record_immediate_read(connection, header);
                }
            }
            _ => {
                let bytes = frame.len();
                self.enqueue(
                    connection,
                    bytes,
                    Pending::Read { frame, arrived: self.now, responder: Responder::Shard },
                );
            }
        }
        Ok(())
    }

    /// Returns the queued reads that must travel to the core with the next write.
    fn preceding_reads(&self, connection: &mut Connection) -> Option<Box<PipelinedReads>> {
        let (frames, breaks) = connection.pending.delegate_reads()?;
        let (auth, granted) = (connection.auth.clone(), connection.skip_acl_ids.clone());
        Some(Box::new(PipelinedReads { auth, granted, frames, breaks }))
    }

    fn touch_by_request(&mut self, connection: &mut Connection, header: RequestHeader) {
        if header.op == OpCode::Ping.code() && connection.is_admitted {
            connection.pings_in_time = !connection.exceeds(connection.last_active, self.now, 2, 5);
        }
        self.touch(connection);
    }

    fn touch(&mut self, connection: &mut Connection) {
        if !connection.is_admitted && connection.session.is_some() {
            return self.touch_without_login(connection);
        }
        connection.may_be_left |= connection.has_timed_out(self.now);
        connection.last_active = self.now;
        self.outbox.touch(connection);
    }
}
