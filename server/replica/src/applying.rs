//! What paces the changes to the tree: the backlog of transactions, chunks, the local disk, and
//! snapshots.

pub(crate) mod apply_backlog;
pub(crate) mod chunk_pacer;
pub(crate) mod disk_wait;
pub(crate) mod incoming_trees;
pub(crate) mod snapshot_schedule;
