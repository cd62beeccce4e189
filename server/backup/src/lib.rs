//! backup: archives of snapshots and transactions, in a directory or an object store.

pub mod source;
