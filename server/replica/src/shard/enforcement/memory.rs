//! Bounds the memory that the connections of all shards hold: watches, unsent output and input that
//! is not processed yet.
//!
//! Backpressure cannot bound all of it, because a watch stays until it fires, and events arrive
//! whether or not the client reads. When the total exceeds the budget, the connections that hold
//! the most are closed. Their sessions survive.

use std::cmp::Reverse;

use tree::DataTree;

use crate::request::ConnectionId;
use crate::shard::Shard;
use crate::shard::connection::{Connection, ConnectionState, buffer_bytes, watcher};
use crate::shard::limits::memory_growth::MemoryGrowth;
use crate::shard::state::ShardState;
use crate::shard::stats::{ClosedForMemory, ConnectionMemory};

impl Shard {
    /// Returns the connections that were closed for their memory since the last call, for the log.
    pub fn take_closed_for_memory(&mut self) -> Vec<ClosedForMemory> {
        std::mem::take(&mut self.state.closed_for_memory)
    }

    /// Records the size of the buffers that the caller keeps for a connection's TLS records. They
    /// count as its input.
    pub fn set_transport_bytes(&mut self, id: ConnectionId, bytes: usize) {
        if let Some(connection) = self.connections.get_mut(&id) {
            connection.transport_bytes = buffer_bytes(bytes);
        }
    }

    /// Whether [`resume`](Self::resume) must measure the memory again. Other shards would otherwise
    /// close connections because of buffers that this one no longer has.
    #[must_use]
    pub fn has_freed_memory(&self) -> bool {
        self.state.memory_growth.has_freed_much()
    }

    /// Runs the memory check if enough was allocated since the last one.
    #[inline]
    pub(in crate::shard) fn check_memory_if_due(&mut self, tree: &DataTree) {
        if self.state.memory_growth.is_check_due() {
            self.check_memory(tree);
        }
    }

    /// Closes the connections that hold the most memory, until the total is within the budget.
    ///
    /// This scans every connection. It runs after enough was allocated, and also on the timer,
    /// because an overwritten value starts to count without any new output. Between two timer
    /// calls, clients cannot overwrite more than the disk can write.
    pub(in crate::shard) fn check_memory(&mut self, tree: &DataTree) {
        let budget_bytes = self.state.limits.connection_budget_bytes(tree);
        self.state.deferred_drop.request_flush();
        let (mut sizes, mut total) = self.measure(tree);
        let shard = usize::from(self.state.id.0);
        if total + self.state.usage.memory_besides(shard, usize::MAX) > budget_bytes {
            sizes.sort_by_key(|(_, memory)| Reverse(memory.total()));
        }
        let mut closed = 0;
        while let Some(&(id, memory)) = sizes.get(closed)
            && total + self.state.usage.memory_besides(shard, memory.total()) > budget_bytes
            && let Some(connection) = self.connections.get_mut(&id)
        {
            self.state.close_for_memory(connection, memory, budget_bytes);
            total = total.saturating_sub(memory.total());
            closed += 1;
        }
        let kept = sizes[closed..].iter().map(|(_, memory)| memory);
        let largest = kept.clone().map(ConnectionMemory::total).max().unwrap_or(0);
        self.state.usage.publish_memory(shard, [total, largest]);
        let buffered = kept.clone().map(|memory| memory.input_bytes + memory.output_bytes).sum();
        self.state.memory_growth = MemoryGrowth::new(budget_bytes, &self.state.usage, buffered);
        self.state.counters.unsent_bytes = kept.map(|memory| memory.output_bytes as u64).sum();
    }

    /// Returns the connections that hold any memory, and the total. Watchers share the text of a
    /// path, so the total can be less than the sum.
    fn measure(&self, tree: &DataTree) -> (Vec<(ConnectionId, ConnectionMemory)>, usize) {
        let ShardState { watches, large_reads, proxies, .. } = &self.state;
        let (mut sizes, mut watch_bytes, mut other_bytes) = (Vec::new(), watches.bytes(), 0);
        for (id, connection) in &self.connections {
            let mut memory = ConnectionMemory {
                watch_bytes: watches.bytes_of(watcher(*id)),
                output_bytes: connection.output.retained_bytes(tree),
                input_bytes: connection.input_bytes as usize
                    + connection.transport_bytes as usize
                    + proxies.bytes_of(*id),
            };
            if connection.state == ConnectionState::Closing {
                // The watches are about to be removed, so no other connection must close for them.
                watch_bytes = watch_bytes.saturating_sub(memory.watch_bytes);
                (memory.watch_bytes, memory.input_bytes) = (0, 0);
            } else if let Some(active) = large_reads.active().filter(|it| it.connection == *id) {
                memory.output_bytes += active.read.response().retained_bytes(tree);
            }
            other_bytes += memory.output_bytes + memory.input_bytes;
            if memory.total() > 0 {
                sizes.push((*id, memory));
            }
        }
        (sizes, watch_bytes + other_bytes)
    }
}

impl ShardState {
    fn close_for_memory(
        &mut self,
        connection: &mut Connection,
        memory: ConnectionMemory,
        budget_bytes: usize,
    ) {
        // The socket may have got part of a frame, so no message can follow.
        self.stop_reports(connection.id);
        std::mem::take(&mut connection.output).discard(&mut self.deferred_drop);
        if connection.state != ConnectionState::Closing {
            let (address, session) = (connection.address, connection.session.unwrap_or_default());
            self.closed_for_memory.push(ClosedForMemory { address, session, memory, budget_bytes });
            self.counters.closed_for_memory += 1;
        }
        self.close(connection);
    }
}
