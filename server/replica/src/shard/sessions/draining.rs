//! Closes the connections of a server that shuts down or has a stalled disk. It closes a few at a
//! time, so that their clients do not all reach the other servers at once.

use crate::io::DRAIN_STEPS;
use crate::request::ConnectionId;
use crate::shard::Shard;

/// The fewest connections in one step. It spares a server with few clients most of the steps.
const STEP_LEN_MIN: usize = 8;

impl Shard {
    /// Stops reading the next connections, and closes each of them after its last response.
    pub(in crate::shard) fn drain_next_connections(&mut self) {
        let Self { state, connections, .. } = self;
        let drain = &mut state.drain;
        drain.step_len =
            drain.step_len.max(connections.len().div_ceil(DRAIN_STEPS)).max(STEP_LEN_MIN);
        let (first, step_len) = (drain.next, drain.step_len);
        let after_step = connections.range(first..).nth(step_len);
        drain.next = after_step.map_or(ConnectionId(u64::MAX), |(id, _)| *id);
        for (_, connection) in connections.range_mut(first..).take(step_len) {
            connection.pending.block_until_empty();
            state.close_if_drained(connection);
        }
    }
}
