//! The shard's part of leases. [`crate::sessions::lease`] has the rules.

use zab::Millis;

use crate::io::Lease;
use crate::request::ConnectionId;
use crate::sessions::lease::{LEASE_MS_MIN, keep_open_ms, lease_ms};
use crate::shard::Shard;
use crate::shard::connection::ConnectionState;
use crate::shard::io::Micros;
use crate::shard::limits::TIMER_CALLS_PER_TICK;

impl Shard {
    /// Whether writing to a connection could make its client count itself connected for longer than
    /// its session lasts. The connection is woken with the next lease or its next input. One that
    /// is closing loses its output instead, because the FIN could be lost.
    #[inline]
    pub fn withhold_output(&mut self, now: Micros, id: ConnectionId) -> bool {
        self.state.now = now;
        let Some(Lease { since, .. }) = self.state.lease.current else { return false };
        let Some(connection) = self.connections.get_mut(&id) else { return false };
        // Events wait for a ping that is overdue, because they do not renew the session.
        if connection.pings_in_time
            && connection.state == ConnectionState::Ready
            && (connection.response_bytes, connection.input_bytes) == (0, 0)
            && connection.pending.is_empty()
            && connection.exceeds(connection.last_active, now, 1, 3)
        {
            return true;
        }
        let age_ms = Millis(now.0 / 1000).since(since);
        if connection.timeout_ms.is_none() || age_ms < lease_ms(connection.session_timeout_ms()) {
            return false;
        }
        if connection.state == ConnectionState::Closing {
            std::mem::take(&mut connection.output).discard(&mut self.state.deferred_drop);
            return false;
        }
        self.state.lease.waiting.insert(id);
        true
    }

    pub(in crate::shard) fn on_lease(&mut self, new: Option<Lease>) {
        let lease = &mut self.state.lease;
        if std::mem::replace(&mut lease.current, new) != new {
            lease.timer_calls = 0;
        }
        for id in std::mem::take(&mut lease.waiting) {
            if let Some(connection) = self.connections.get_mut(&id) {
                self.state.wake(connection);
            }
        }
    }

    /// Closes the connections that have waited too long for a lease, so that their clients move.
    pub(in crate::shard) fn close_without_lease(&mut self) {
        let Self { state, connections, .. } = self;
        let Some(Lease { tolerated_silence_ms, .. }) = state.lease.current else { return };
        let waited_ms =
            state.lease.timer_calls * state.limits.tick_ms / TIMER_CALLS_PER_TICK as u64;
        state.lease.timer_calls += 1;
        if waited_ms < LEASE_MS_MIN {
            return;
        }
        for connection in connections.values_mut() {
            if connection.state == ConnectionState::Ready
                && waited_ms >= keep_open_ms(connection.session_timeout_ms(), tolerated_silence_ms)
            {
                state.counters.closed_without_lease += 1;
                state.give_up(connection);
            }
        }
    }
}
