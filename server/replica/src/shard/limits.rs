//! The limits that keep one client from exhausting a server's memory or causing an election.
//!
//! # The model
//!
//! At a limit, the server slows the client down and keeps its session alive (`heartbeats`).
//! Only when the connections together exceed their memory budget does it close the one that holds
//! the most. Closing a connection does not end its session. Long work is split into chunks.
//!
//! All shards share the budgets of the server through one [`SharedUsage`].
//!
//! # Memory
//!
//! | Resource | Limit | At the limit | Module |
//! |---|---|---|---|
//! | All requests | `pending_per_connection`, `pending_per_server` | stop reading | `admission` |
//! | Requests on a long link | twice the rate times the round trip | stop reading | `window` |
//! | Large requests | `upload_bytes`, `pending_per_server` | stop reading | `permits` |
//! | Responses of a connection | `output_bytes_max` | stop reading | `shard::connection` |
//! | Watches, output and input | `connection_bytes` | close the largest | `shard::enforcement` |
//! | Identities | 16 KiB per connection | reject and close | `shard::sessions::handshake` |
//!
//! # CPU time
//!
//! Work is measured in *cost units* of about a third of a microsecond, which the `cost` module
//! defines.
//!
//! | Work | Limit | At the limit | Module |
//! |---|---|---|---|
//! | Input | 64 requests, 64 KiB or 0.5 ms per call | yield | `shard` |
//! | Watch delivery | `slice_cost_max` | yield and pause the core | `shard::core_output` |
//! | Large reads | one at a time, half a slice per chunk | queue | `large_read_queue` |
//! | `setWatches` | 16 KiB of paths per slice | yield | `shard::connection::set_watches` |
//! | Removing watches | 2,000 paths per slice | yield | `shard::requests::watches` |
//!
//! # The core
//!
//! The core's limits are fields of [`Config`](crate::Config). The proposal window (`leader_state`)
//! queues writes on the leader, and the apply backlog (`apply_backlog`) delays acknowledgements.
//! Both leave requests pending in the shards, which then stop reading from clients.
//!
//! # Fairness
//!
//! Most budgets are shared between connections. Permits and large reads are scarce enough for one
//! host to take them all, so they are shared between client IPs. The leader's
//! [`proposal_queue`](crate::roles::proposal_queue) is fair between sessions, because a session
//! is the unit whose order it must preserve.
//!
//! The limits of one connection are checked where the resource is used. `shard::enforcement` has
//! the two entry points for the shared ones. Limits that need a clock or a socket are in the
//! `zab-server` crate, whose `limits` module also adds up the memory limits.

pub(super) mod per_ip_queue;
pub(super) mod shared_budget;

pub(super) mod usage;

pub(super) mod permits;

pub(super) mod admission;

pub(super) mod window;

pub(super) mod memory_growth;

pub(super) mod watch_delivery;

pub(super) mod large_read_queue;

use tree::DataTree;

pub use self::usage::SharedUsage;
use crate::cost::COST_UNITS_PER_MS;
use crate::reads::read_budget::MultiReadLimits;

/// How often per tick the caller must call [`Shard::on_timer`](super::Shard::on_timer).
pub const TIMER_CALLS_PER_TICK: usize = 4;

/// The most input that one `receive` call consumes. Size is only a rough guide to the cost of a
/// request, so the caller checks its clock between calls and yields to other connections.
pub(super) const RECEIVE_CHUNK: Load = Load { requests: 64, bytes: 64 << 10 };

/// The read cost at which a `receive` call stops, in cost units. The last read may exceed it.
pub(super) const RECEIVE_CHUNK_COST: usize = COST_UNITS_PER_MS / 2;

/// The maximum encoded size of one connection's identities (a few hundred digests). They are sent
/// with each of its writes.
pub(super) const IDENTITY_BYTES_MAX: usize = 16 << 10;

/// The configurable limits, which are the same for all shards. The [module documentation](self)
/// explains how they are enforced.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// The seed for hashing watched paths, as in [`DataTree::new`](tree::DataTree::new).
    pub hash_seed: u64,
    /// The length of a tick in milliseconds.
    pub tick_ms: u64,
    /// Whether the server belongs to no ensemble.
    pub is_standalone: bool,
    /// Whether the server holds its connections during an election (`zab.holdConnectionsMs`).
    pub holds_connections: bool,
    /// The maximum size of a frame (`jute.maxbuffer`).
    pub frame_bytes_max: usize,
    /// The maximum size of a frame that needs no permit. A connection may always have one such
    /// request in flight.
    pub small_frame_bytes_max: usize,
    /// The limits of one `multiRead`.
    pub multi_read: MultiReadLimits,
    /// The limit on one connection's pending requests. At the limit, the connection is not read.
    /// Its bytes grow with the round trip between the servers.
    pub pending_per_connection: Load,
    /// The limit on the pending requests of the whole server. At the limit, each connection may
    /// still have one, so that none starves.
    pub pending_per_server: Load,
    /// The unsent output of one connection, in bytes, at which the connection is no longer read.
    pub output_bytes_max: usize,
    /// The total size of the large requests that may be arriving at the server. Further ones wait.
    pub upload_bytes: usize,
    /// The memory that the watches, unsent output and unprocessed input of the whole server may
    /// always hold.
    pub connection_bytes: usize,
    /// The memory that is set aside for the tree. Connections may borrow half of what the tree does
    /// not use.
    pub tree_bytes: usize,
    /// The cost budget of one time slice, in cost units; at least 1. One triggered watch costs one
    /// unit, or more with a long ACL or path. The last change of a slice may exceed the budget.
    /// Reads that were queued behind a write use the same budget; those that do not fit run in
    /// their connections' own time slices.
    pub slice_cost_max: usize,
}

/// The per-connection byte limit lets the next large request arrive while one is written, and is
/// small enough that other clients barely wait. The per-connection count equals the limit that
/// Apache ZooKeeper has for all clients together.
impl Default for Limits {
    fn default() -> Self {
        Self {
            hash_seed: 0,
            tick_ms: 2000,
            is_standalone: false,
            holds_connections: true,
            frame_bytes_max: 0xf_ffff,
            small_frame_bytes_max: 16 << 10,
            multi_read: MultiReadLimits::default(),
            pending_per_connection: Load { requests: 1000, bytes: 1 << 20 },
            pending_per_server: Load { requests: 10_000, bytes: 32 << 20 },
            output_bytes_max: 4 << 20,
            upload_bytes: 128 << 20,
            connection_bytes: 512 << 20,
            tree_bytes: 0,
            slice_cost_max: 2 * COST_UNITS_PER_MS,
        }
    }
}

/// An amount of pending requests, which are received but not answered yet.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Load {
    /// The number of requests, including reads that are queued behind a write.
    pub requests: usize,
    /// The size of the requests, including the identities that are sent with them.
    pub bytes: usize,
}

impl Load {
    /// Whether one more request may be admitted under `limit`. That request may exceed the byte
    /// limit.
    pub(super) fn is_below(self, limit: Self) -> bool {
        self.requests < limit.requests && self.bytes < limit.bytes
    }

    pub(super) fn add(&mut self, bytes: usize) {
        self.requests += 1;
        self.bytes += bytes;
    }

    pub(super) fn remove(&mut self, bytes: usize) {
        self.requests -= 1;
        self.bytes -= bytes;
    }
}

impl Limits {
    /// Returns the cost budget of one chunk of a large read: half a time slice.
    pub(super) fn read_chunk_cost(&self) -> usize {
        self.slice_cost_max.div_ceil(2)
    }

    /// Returns the memory that all connections may hold beside `tree`. The other half of the tree's
    /// spare memory covers the allocator, which returns freed buffers only after a while.
    pub(super) fn connection_budget_bytes(&self, tree: &DataTree) -> usize {
        let used_bytes = usize::try_from(tree.memory_bytes()).unwrap_or(usize::MAX);
        self.connection_bytes.saturating_add(self.tree_bytes.saturating_sub(used_bytes) / 2)
    }
}
