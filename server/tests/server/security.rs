//! Tests who gets in and what is revealed, against the `zab-server` binary.
//!
//! A test whose name ends in a CVE number covers the class of that Apache ZooKeeper vulnerability.

pub(crate) mod session;

mod acls;
mod administration;
mod backup_source;

mod backup_access;
mod multi_read;
mod revoked_sessions;
mod scopes;
mod secrets;
mod users;
