//! HTTP on the client ports. Its routes send backups to the superuser, describe the server's
//! clients to the `zab` command, and send the server's report to the operators of other sites.
//!
//! The client ports already have TLS, connection limits and network policies, and they exist on
//! every server. A connection serves one request. No write pays for these routes: a stream reads
//! the log files, and a snapshot is a frozen tree. [`store::formats::stream`] has their formats.

mod request;
mod response;

mod access;
mod history;

mod backup_snapshot;
mod backup_transactions;
mod clients;

mod routes;

pub(crate) use routes::{ClientPortHttp, REQUEST_START};
