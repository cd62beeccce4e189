//! The metrics of `/metrics` and `mntr`: those of Apache ZooKeeper, so that existing dashboards
//! work, and the `zab_*` metrics.
//!
//! Each metric is one row of a table that reads a [`ServerStatus`](super::status::ServerStatus).
//! Nothing is counted here.

mod series;

mod digests;
mod own;
mod zookeeper_clients;
mod zookeeper_operations;
mod zookeeper_replication;

mod table;

mod exposition;
mod monitor_values;

pub use self::exposition::{CONTENT_TYPE, render};
pub use self::monitor_values::{MntrValue, mntr};
pub(crate) use self::own::{voter_is_synced, voter_lag};

#[cfg(test)]
mod tests;
