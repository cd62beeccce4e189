//! The shard's part of holding connections through an election. `replica::holding` has the rules.

use tree::DataTree;

use crate::io::{Input, ShardOutput};
use crate::reads::PipelinedReads;
use crate::request::ConnectionId;
use crate::shard::Shard;
use crate::shard::connection::{Connection, ConnectionState};
use crate::shard::limits::TIMER_CALLS_PER_TICK;
use crate::shard::state::ShardState;
use crate::shard::state::core_view::HoldState;

/// A connection is held for at most its session timeout divided by this. Its client needs the rest
/// to find another server.
const TIMEOUT_DIVISOR: u64 = 3;

impl Shard {
    /// Starts to hold the established connections, and closes the others.
    pub(in crate::shard) fn start_holding(&mut self) {
        debug_assert!(
            matches!(self.state.core.hold, HoldState::Off),
            "the previous hold has ended"
        );
        let mut count = 0;
        for connection in self.connections.values_mut() {
            match connection.state {
                ConnectionState::Ready => count += 1,
                ConnectionState::Handshaking(..) => self.state.close(connection),
                ConnectionState::New | ConnectionState::Closing => {}
            }
        }
        self.state.counters.held += count;
        self.state.core.hold = HoldState::Holding { outputs: Vec::new(), timer_calls: 0 };
    }

    /// Keeps `output` back if the connections are held. Returns it if it must be processed now.
    ///
    /// `Serving` moves the kept outputs to the backlog, and is processed again after them.
    pub(in crate::shard) fn keep_back(&mut self, output: ShardOutput) -> Option<ShardOutput> {
        let HoldState::Holding { outputs, .. } = &mut self.state.core.hold else {
            return Some(output);
        };
        match output {
            ShardOutput::Halted | ShardOutput::Draining | ShardOutput::DrainEnded => {
                return Some(output);
            }
            ShardOutput::Serving { .. } => {
                self.backlog.push_front(output);
                outputs.drain(..).rev().for_each(|kept| self.backlog.push_front(kept));
                self.state.core.hold = HoldState::Resuming;
            }
            _ => outputs.push(output),
        }
        None
    }

    /// Records that the client has shut down its side, even if requests before that are unread.
    pub fn on_input_ended(&mut self, id: ConnectionId) {
        if let Some(connection) = self.connections.get_mut(&id) {
            connection.may_be_left = true;
        }
    }

    /// Sends the unanswered requests to the core again, which has forgotten them. The new leader
    /// would also execute those of a client that has moved, so its connection is closed.
    pub(in crate::shard) fn resume_connections(&mut self, tree: &DataTree, generation: u64) {
        let Self { state, connections, .. } = self;
        state.core.resume(generation);
        state.admission.clear_abandoned();
        state.outbox.send(Input::ShardResumed { shard: state.id, generation });
        for connection in connections.values_mut().filter(|it| it.state == ConnectionState::Ready) {
            // A client that waits for a response times out even though it sends pings.
            let arrived = connection.pending.first().map(|oldest| oldest.summary().2);
            let is_overdue = arrived.is_some_and(|it| connection.exceeds(it, state.now, 2, 3));
            let is_left = connection.may_be_left || connection.has_timed_out(state.now);
            if is_left || is_overdue || has_unlogged_timeout(connection, tree) {
                state.close(connection);
            } else {
                state.counters.resumed += 1;
                state.send_again(connection);
            }
        }
        state.count_closed_in_hold();
    }

    /// Closes the held connections whose time would be over at the next timer call.
    pub(in crate::shard) fn close_overdue_held(&mut self) {
        let Self { state, connections, .. } = self;
        let HoldState::Holding { timer_calls, .. } = &mut state.core.hold else { return };
        *timer_calls += 1;
        let next_call_ms = (*timer_calls + 1) * state.limits.tick_ms / TIMER_CALLS_PER_TICK as u64;
        for connection in connections.values_mut() {
            if connection.state == ConnectionState::Ready
                && next_call_ms > connection.session_timeout_ms() / TIMEOUT_DIVISOR
            {
                // The client needs the rest of its timeout to reconnect, so no move may follow.
                state.close(connection);
            }
        }
    }
}

/// Whether the connection has another timeout than the new leader gives its session. Only a new
/// handshake corrects that. An Apache ZooKeeper leader does not log a new timeout.
fn has_unlogged_timeout(connection: &Connection, tree: &DataTree) -> bool {
    let logged_ms = connection.session.and_then(|session| tree.session_timeout_ms(session.0));
    logged_ms.is_some_and(|it| u64::try_from(it) != Ok(connection.session_timeout_ms()))
}

impl ShardState {
    /// Counts the held connections that were not resumed. Call it at the end of a hold.
    pub(in crate::shard) fn count_closed_in_hold(&mut self) {
        self.counters.closed_in_hold = self.counters.held - self.counters.resumed;
    }

    fn send_again(&mut self, connection: &Connection) {
        let client = self.client(connection);
        debug_assert!(!connection.may_be_left, "the write of a client that moved is not repeated");
        for (request, frames, breaks) in connection.pending.at_core() {
            let reads = (!frames.is_empty()).then(|| {
                let (auth, granted) = (request.auth.clone(), connection.skip_acl_ids.clone());
                Box::new(PipelinedReads { auth, granted, frames, breaks })
            });
            self.outbox.send(Input::Request { client, request, reads });
        }
    }
}
