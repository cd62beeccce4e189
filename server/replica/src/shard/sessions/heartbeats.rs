//! Answers the pings of clients that the server keeps waiting.
//!
//! Such a client's pings are behind its other requests, where the server cannot see or answer them.
//! The client would disconnect after two thirds of its session timeout, and its session could
//! expire. The shard therefore sends a ping response unasked, which clients treat as a sign of life
//! only. While the pings stay unread, writing it keeps the session alive.
//!
//! A server whose core makes no progress or has no leader sends none, so that its clients move to
//! another server.

use jute::request::xid;
use tree::DataTree;

use crate::request::ConnectionId;
use crate::shard::Shard;
use crate::shard::connection::ConnectionState;
use crate::shard::connection::pending::{Pending, Responder};
use crate::shard::limits::TIMER_CALLS_PER_TICK;

/// A heartbeat is due after the session timeout divided by this. A client may already have heard
/// nothing for a third of the timeout when it starts to wait.
const TIMEOUT_DIVISOR: u64 = 6;

/// The fewest timer calls that must see a connection waiting. One call can see a very short wait.
const TIMER_CALLS_MIN: u16 = 2;

/// The zxid of a heartbeat. Clients remember only positive zxids.
const HEARTBEAT_ZXID: i64 = -1;

impl Shard {
    /// Sends the heartbeats that are due. Call it with each [`on_timer`](Self::on_timer).
    /// `is_lagging` tells whether a connection waits until the tree is readable.
    pub fn send_heartbeats(&mut self, tree: &DataTree, is_lagging: impl Fn(ConnectionId) -> bool) {
        let Self { state, connections, .. } = self;
        let has_core_progressed = state.core.take_progress();
        for connection in connections.values_mut() {
            let is_waiting = match connection.pending.first() {
                _ if connection.state != ConnectionState::Ready => false,
                _ if !state.core.is_current(tree) => false,
                _ if is_lagging(connection.id) => true,
                Some(Pending::Read { responder: Responder::Incremental, .. }) => true,
                Some(_) => has_core_progressed,
                // Uploads finish without the core, but complete requests wait for it.
                None if connection.permits.is_queued => {
                    has_core_progressed || state.admission.processing.is_unused()
                }
                None => false,
            };
            connection.waiting_calls =
                if is_waiting { connection.waiting_calls.saturating_add(1) } else { 0 };
            connection.gets_heartbeats &= is_waiting;
            let waited_ms = u64::from(connection.waiting_calls) * state.limits.tick_ms
                / TIMER_CALLS_PER_TICK as u64;
            if connection.waiting_calls >= TIMER_CALLS_MIN
                && waited_ms >= connection.session_timeout_ms() / TIMEOUT_DIVISOR
                && connection.output.is_empty()
            {
                connection.output.response(xid::PING, HEARTBEAT_ZXID, |_| Ok(()));
                connection.gets_heartbeats = true;
                state.count_unrequested(connection, 1);
                state.wake(connection);
            }
        }
    }
}
