//! Estimates of the time that socket I/O takes, in nanoseconds. They are charged to the clients'
//! share of an event-loop iteration, which is cheaper than reading the clock for each operation.

/// The time to encode and write one byte, or to read one into new memory, as measured.
pub(crate) const BYTE_NS: u64 = 2;

/// The fixed time of one socket write. One change can make thousands of watchers write a few bytes
/// each.
pub(crate) const WRITE_NS: u64 = 10_000;

/// The fixed time of one socket read. Thousands of sockets can be readable at once.
pub(crate) const READ_NS: u64 = 2_000;

/// The fixed time to decrypt one TLS record. One read can hold thousands of them.
pub(crate) const RECORD_NS: u64 = 500;
