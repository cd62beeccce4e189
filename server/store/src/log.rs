//! The transaction log: its format, its readers, its writer, and the markers that reveal a missing
//! file.

pub(crate) mod segment;

pub(crate) mod reader;

pub(crate) mod epoch_boundary;

pub(crate) mod log_marker;

pub(crate) mod txn_log;

pub(crate) mod log_cursors;
pub(crate) mod stray_logs;
