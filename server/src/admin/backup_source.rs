//! The source of backups: HTTP routes on the client ports that send a snapshot or the committed
//! transactions to the superuser. [`store::formats::stream`] has the routes and formats. Other
//! routes send the server's report to the operators of other sites, and describe its clients.
//!
//! The client ports already have TLS, connection limits and network policies, and they exist on
//! every server. A connection serves one request. No write pays for these routes: a stream reads
//! the log files, and a snapshot is a frozen tree.

mod request;
mod response;

mod access;
mod history;
mod visibility;

mod changes;
mod snapshot;
mod top;
mod transactions;

mod routes;

pub(crate) use routes::{BackupSource, REQUEST_START};
