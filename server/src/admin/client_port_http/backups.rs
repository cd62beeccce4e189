//! The source of backups: a snapshot, or the committed transactions. [`store::formats::stream`] has
//! the routes and formats.

pub(super) mod snapshot;
pub(super) mod transactions;
