//! Runs a shard against the tree that it shares with the core, and decides when it may read that
//! tree.
//!
//! The core changes the tree first and notifies the shard afterwards, possibly with a delay. So
//! [`Shard::may_read`] is checked under the same lock as the read itself. It forbids reads while
//! watch events are undelivered or the tree has another generation than the shard expects.
//!
//! A connection whose request arrives at such a moment *lags*. Its input is not consumed until the
//! shard has caught up with the tree, and then the connection is woken. A connect request that is
//! slightly ahead of the tree lags too.

use std::collections::BTreeSet;
use std::net::IpAddr;

use bytes::BytesMut;
use replica::shard::{
    Activity, AuthFailure, AuthSettings, ClosedForMemory, ConnectionCounters, ConnectionStatus,
    Counters, Limits, Micros, OperationLatencies, ProtocolError, Received, SharedUsage,
    TIMER_CALLS_PER_TICK, WakeFilter,
};
use replica::{ConnectionId, DeferredDrop, Input, Shard, ShardId, ShardOutput};
use tree::acl::Superuser;
use tree::{DataTree, SharedTree};

use crate::core_backpressure::CoreBackpressure;

/// Returns the interval of [`ShardDriver::on_timer`] for a tick of `tick_ms` milliseconds. Session
/// activity is therefore reported at most a quarter of a tick late.
#[must_use]
pub fn shard_timer_interval_ms(tick_ms: u64) -> u64 {
    (tick_ms / TIMER_CALLS_PER_TICK as u64).max(1)
}

/// A [`Shard`] together with the shared tree.
///
/// After each call that passes input, the caller must forward [`ShardDriver::take_for_core`] to the
/// core. After that, and after each flush, it must run the [`Stream`](crate::Stream) of each
/// connection in [`ShardDriver::take_woken`].
#[derive(Debug)]
pub struct ShardDriver {
    shard: Shard,
    tree: SharedTree,
    connections: u64,
    /// The connections that wait for the shard to catch up with the tree.
    lagging: BTreeSet<ConnectionId>,
    /// The connections that the caller woke, or that started or stopped lagging outside their own
    /// time slice.
    woken: Vec<ConnectionId>,
    backpressure: CoreBackpressure,
}

impl ShardDriver {
    /// Creates a shard without connections, which has the budgets to itself.
    #[must_use]
    pub fn new(
        id: ShardId,
        limits: Limits,
        superuser: Option<Superuser>,
        tree: SharedTree,
    ) -> Self {
        Self::sharing(id, limits, superuser, tree, SharedUsage::new(1))
    }

    /// Creates a shard that shares its budgets with all that were given a clone of `usage`.
    #[must_use]
    pub fn sharing(
        id: ShardId,
        limits: Limits,
        superuser: Option<Superuser>,
        tree: SharedTree,
        usage: SharedUsage,
    ) -> Self {
        Self {
            shard: Shard::sharing(id, limits, superuser, usage),
            tree,
            connections: 0,
            lagging: BTreeSet::new(),
            woken: Vec::new(),
            backpressure: CoreBackpressure::default(),
        }
    }

    /// Calls [`Shard::set_auth`].
    pub fn set_auth(&mut self, settings: AuthSettings) {
        self.shard.set_auth(settings);
    }

    /// Calls [`Shard::start_wake_filter`].
    pub fn start_wake_filter(&mut self) -> WakeFilter {
        self.shard.start_wake_filter()
    }

    /// Whether the shard needs the next output of the core at once, even if it is not
    /// [urgent](WakeFilter::is_urgent).
    #[must_use]
    pub fn waits_for_core(&self) -> bool {
        !self.lagging.is_empty()
            || self.backpressure.is_core_paused()
            || self.shard.waits_for_core()
    }

    /// Registers a new client connection.
    pub fn open(&mut self, address: IpAddr) -> ConnectionId {
        let connection = ConnectionId(self.connections);
        self.connections += 1;
        self.shard.open(connection, address);
        connection
    }

    /// Calls [`Shard::add_certificate`]. Call it before the connection's first input.
    pub fn add_certificate(&mut self, connection: ConnectionId, subject: &str) {
        self.shard.add_certificate(connection, subject);
    }

    /// Calls [`Shard::add_user_certificate`]. Call it before the connection's first input.
    pub fn add_user_certificate(&mut self, connection: ConnectionId, name: &str, sha256: &str) {
        self.shard.add_user_certificate(&self.tree.read_after_batch(), connection, name, sha256);
    }

    /// Calls [`Shard::set_transport_bytes`].
    pub fn set_transport_bytes(&mut self, connection: ConnectionId, bytes: usize) {
        self.shard.set_transport_bytes(connection, bytes);
    }

    /// Calls [`Shard::unwatch_chunk`]. One chunk counts as the connection's time slice, so the core
    /// does not wait for the whole teardown.
    pub fn unwatch_chunk(&mut self, connection: ConnectionId) -> bool {
        self.backpressure.mark_served(connection);
        self.shard.unwatch_chunk(connection)
    }

    /// Removes a connection, whichever side closed it.
    pub fn closed(&mut self, connection: ConnectionId) {
        self.lagging.remove(&connection);
        self.backpressure.mark_served(connection);
        self.shard.closed(connection);
    }

    /// Consumes complete frames from the start of `input` if the tree is readable. Otherwise the
    /// connection starts to lag.
    ///
    /// # Errors
    /// Fails like [`Shard::receive`].
    pub fn receive(
        &mut self,
        now: Micros,
        connection: ConnectionId,
        input: &mut BytesMut,
    ) -> Result<Received, ProtocolError> {
        let tree = self.tree.read_after_batch();
        if self.shard.may_read(&tree) || !self.shard.has_work(connection, input) {
            let received = self.shard.receive(now, &tree, connection, input)?;
            if received != Received::AheadOfTree {
                return Ok(received);
            }
        }
        self.lagging.insert(connection);
        Ok(Received::Blocked)
    }

    /// Processes a batch of core output under one read lock.
    pub fn on_core(&mut self, now: Micros, outputs: impl IntoIterator<Item = ShardOutput>) {
        self.with_tree(now, |shard, tree| {
            shard.begin_batch();
            shard.on_core_batch(now, tree, outputs);
        });
    }

    /// Whether any work is waiting for [`resume`](Self::resume), which the caller runs after
    /// yielding to other tasks. Check it after core output, after a connection's time slice or
    /// close, and after [`on_timer`](Self::on_timer).
    #[must_use]
    pub fn wants_to_resume(&self) -> bool {
        self.shard.wants_to_resume()
            || self.shard.has_active_read()
            || self.shard.has_freed_memory()
            || self.backpressure.has_served_all()
    }

    /// Runs one time slice of the backlog of core output, and one chunk of the active large read.
    pub fn resume(&mut self, now: Micros) {
        self.with_tree(now, |shard, tree| {
            shard.resume(now, tree);
            shard.run_read_chunk(tree);
        });
    }

    /// Whether a large read is active. The caller, which has a clock, decides how many chunks to
    /// run in a row.
    #[must_use]
    pub fn has_active_read(&self) -> bool {
        self.shard.has_active_read()
    }

    /// Calls [`Shard::take_deferred_drop`]. Call it wherever
    /// [`wants_to_resume`](Self::wants_to_resume) is checked.
    #[inline]
    pub fn take_deferred_drop(&mut self) -> Option<DeferredDrop> {
        self.shard.take_deferred_drop()
    }

    fn with_tree(&mut self, now: Micros, step: impl FnOnce(&mut Shard, &DataTree)) {
        let tree = self.tree.read_after_batch();
        step(&mut self.shard, &tree);
        if !self.lagging.is_empty() && self.shard.may_read(&tree) {
            self.backpressure.wait_for_readers(now, &self.lagging);
            self.woken.extend(std::mem::take(&mut self.lagging));
        }
        if let Some(lag) = self.backpressure.lag_to_report(now, self.shard.lag(&tree)) {
            self.shard.report_lag(lag);
        }
    }

    /// Records that a connection has had the chance to process its input.
    pub(crate) fn mark_served(&mut self, connection: ConnectionId) {
        self.backpressure.mark_served(connection);
    }

    /// Returns the pending inputs for the core, in order.
    #[must_use]
    pub fn take_for_core(&mut self) -> Vec<Input> {
        self.shard.take_for_core()
    }

    /// Returns the connections that have new output, must be closed or can make progress, for a
    /// reason other than their own input.
    #[must_use]
    pub fn take_woken(&mut self) -> Vec<ConnectionId> {
        let mut woken = self.shard.take_woken();
        woken.append(&mut self.woken);
        woken
    }

    /// Whether [`take_woken`](Self::take_woken) would return a connection.
    #[must_use]
    pub fn has_woken(&self) -> bool {
        self.shard.has_woken() || !self.woken.is_empty()
    }

    /// Wakes a connection for a reason that only the caller knows.
    pub fn wake(&mut self, connection: ConnectionId) {
        self.woken.push(connection);
    }

    /// Returns the status of a connection.
    #[must_use]
    pub fn status(&self, connection: ConnectionId) -> ConnectionStatus {
        self.mask_if_lagging(connection, self.shard.status(connection))
    }

    /// Marks the connection's session as active, because bytes have moved without a request.
    pub fn touch(&mut self, connection: ConnectionId) {
        self.shard.touch(connection);
    }

    /// Calls [`Shard::on_input_ended`].
    pub fn on_input_ended(&mut self, connection: ConnectionId) {
        self.shard.on_input_ended(connection);
    }

    /// Calls [`Shard::flush`], unless the output waits for a lease. The connection then seems to
    /// have none, so that its pings are still received.
    ///
    /// # Errors
    /// Returns the error of `write`.
    pub fn flush<E>(
        &mut self,
        now: Micros,
        connection: ConnectionId,
        write: impl FnMut(&[u8]) -> Result<usize, E>,
    ) -> Result<ConnectionStatus, E> {
        if self.shard.withhold_output(now, connection) {
            let status = self.status(connection);
            return Ok(ConnectionStatus { has_output: false, has_runnable_reads: false, ..status });
        }
        let status = self.shard.flush(connection, write)?;
        Ok(self.mask_if_lagging(connection, status))
    }

    /// Whether a connection waits for the shard to catch up. Such a connection must not be closed
    /// as idle.
    #[must_use]
    pub fn is_lagging(&self, connection: ConnectionId) -> bool {
        self.lagging.contains(&connection)
    }

    /// Reports a lagging connection as unable to run reads or accept input.
    fn mask_if_lagging(
        &self,
        connection: ConnectionId,
        status: ConnectionStatus,
    ) -> ConnectionStatus {
        match self.is_lagging(connection) {
            true => ConnectionStatus { has_runnable_reads: false, may_receive: false, ..status },
            false => status,
        }
    }

    /// Does the periodic work of a shard. Call it every [`shard_timer_interval_ms`].
    ///
    /// It ends the core's wait for readers and enforces the limits ([`Shard::on_timer`]), which may
    /// close connections. Returns the sessions that were active since the last call, as an input
    /// for the core.
    pub fn on_timer(&mut self) -> Option<Input> {
        self.backpressure.release();
        let tree = self.tree.read_after_batch();
        self.shard.on_timer(&tree);
        // Keep throttled sessions alive only while the tree is unreadable. Otherwise dead clients
        // would keep their locks forever behind a stuck disk.
        if !self.shard.may_read(&tree) {
            self.woken.extend(self.shard.throttled().filter(|it| self.lagging.insert(*it)));
        }
        // Lagging clients have sent input that the server is not reading, so they count as active.
        self.lagging.iter().for_each(|connection| self.shard.touch(*connection));
        self.shard.send_heartbeats(&tree, |connection| self.lagging.contains(&connection));
        self.shard.take_touched()
    }

    /// Returns the latencies of the writes that were answered since the last call, in microseconds.
    /// Each comes with its number of writes.
    pub fn take_write_latencies_us(&mut self) -> impl Iterator<Item = (u64, u64)> + '_ {
        self.shard.take_write_latencies_us()
    }

    /// Calls [`Shard::end_read_batch`].
    #[inline]
    pub fn end_read_batch(&mut self, took_us: u64) {
        self.shard.end_read_batch(took_us);
    }

    /// Calls [`Shard::operation_latencies`].
    #[must_use]
    pub fn operation_latencies(&self) -> &OperationLatencies {
        self.shard.operation_latencies()
    }

    /// Returns the number of frames sent so far.
    #[must_use]
    pub fn sent(&self) -> u64 {
        self.shard.sent()
    }

    /// Returns a snapshot of the shard's statistics.
    #[must_use]
    pub fn counters(&self) -> Counters {
        self.shard.counters()
    }

    /// Returns the statistics of each connection, oldest connection first.
    pub fn connections(&self) -> impl Iterator<Item = ConnectionCounters> + '_ {
        self.shard.connections()
    }

    /// Calls [`Shard::take_closed_for_memory`]. Call it after [`on_timer`](Self::on_timer).
    pub fn take_closed_for_memory(&mut self) -> Vec<ClosedForMemory> {
        self.shard.take_closed_for_memory()
    }

    /// Calls [`Shard::take_auth_failures`]. Call it after [`on_timer`](Self::on_timer).
    pub fn take_auth_failures(&mut self) -> Vec<AuthFailure> {
        self.shard.take_auth_failures()
    }

    /// Calls [`Shard::take_activity`].
    pub fn take_activity(&mut self) -> Activity {
        self.shard.take_activity()
    }

    /// Lends the shard to an administrative command, which must not serve reads from the tree.
    pub fn inspect<T>(&mut self, command: impl FnOnce(&mut Shard, &SharedTree) -> T) -> T {
        command(&mut self.shard, &self.tree)
    }
}
