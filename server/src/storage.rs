//! The threads that write the log and the snapshots, and that encode a tree for a slow reader.

pub(crate) mod deleted_files;
pub mod failure;
mod snapshot_pace;
pub(crate) mod snapshot_receiver;
pub(crate) mod spool;

pub mod housekeeping;

pub mod log_thread;
