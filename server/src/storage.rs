//! The threads that write the log and the snapshots, and that encode a tree for a slow reader.

pub mod failure;
pub mod housekeeping;
pub(crate) mod spool;

pub mod log_thread;
