//! The cost model by which a shard divides its work into time slices.
//!
//! A shard counts its work and does not time it, which keeps it deterministic for the simulator.
//! One *cost unit* is the work of delivering one watch event, including the socket write: about a
//! third of a microsecond. The constants below convert other work into that unit.
//!
//! The core budgets its own work in tree operations, and the `tree` crate prices ACL checks and
//! triggered watches.

/// The cost units that take about one millisecond.
pub(crate) const COST_UNITS_PER_MS: usize = 3000;

/// The fixed cost of one read in cost units. It assumes an ACL of a few thousand entries.
pub(crate) const READ_COST: usize = 12;

/// The fixed cost of one operation of a `multiRead` in cost units. It covers finding a znode that
/// is not in the CPU cache, and taking a reference to its large parts.
pub(crate) const MULTI_READ_OP_COST: usize = 2;

/// The fixed cost of one path in a `getEphemerals` response, in cost units.
pub(crate) const EPHEMERAL_PATH_COST: usize = 1;

/// The bytes of a request, or bytes copied into a response, that cost one unit.
pub(crate) const BYTES_PER_COST_UNIT: usize = 64;

/// The bytes of a connection's identities that cost one unit per read, which looks them up in the
/// ACL.
pub(crate) const IDENTITY_BYTES_PER_COST_UNIT: usize = 128;

/// The ACL entries that cost one unit when a `multiRead` examines them.
pub(crate) const ACL_ENTRIES_PER_COST_UNIT: usize = 64;

/// The bytes of an event's path that cost one unit, as much as the rest of the event.
pub(crate) const EVENT_PATH_BYTES_PER_COST_UNIT: usize = 256;
