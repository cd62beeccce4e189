//! Reads snapshots and committed transactions from the servers of a running ensemble.
//!
//! A server answers HTTP on its client port. [`store::formats::stream`] has the routes and formats.

mod types;

mod request;

mod snapshot;
mod transactions;

mod servers;

pub(crate) use servers::PATIENCE;
pub use servers::SourceServers;
pub use snapshot::Snapshot;
pub use transactions::{Event, Transaction, Transactions};
pub(crate) use types::transaction_time_ms;
pub use types::{Error, Login, Position, ServerInfo, Settings};
