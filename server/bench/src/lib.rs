//! A load generator for the ZooKeeper protocol that measures throughput, latency and CPU time per
//! operation.
//!
//! One thread drives all sessions with its own epoll loop. Requests are encoded once and then
//! patched, and replies are parsed only as far as verification needs. This keeps the generator
//! cheaper than any server. Acknowledged writes are recorded and read back afterwards.
//!
//! - [`load`] runs one [`workload::Workload`] and returns a [`report::Outcome`].
//! - [`stub`] is a server that does no work, for measuring the limit of the machine.
//! - [`watchers`] holds many sessions with watches through restarts.
//! - [`clickhouse_tree`] generates a large tree with the shape of ClickHouse's.
//! - [`delay`] delays the traffic between servers, as a link between zones does.
//! - [`compare`] compares the throughput of zab-server and Apache ZooKeeper.
//! - [`parts`] has the other measurements, such as failover, memory and restart.
//! - [`suite`] runs them all, and [`page`] renders their [`results`] as `docs/benchmarks.md`.
//! - [`backup`] measures backup and restore, and writes their section of that page.
//! - [`profile`] counts the instructions of a request.
//! - [`smoke`] runs several short loads against zab-server.

#![cfg(target_os = "linux")]

pub mod clickhouse_tree;
pub mod cpu;
pub mod statistics;

pub mod latency;

pub mod workload;

pub mod ledger;
pub mod namespace;
pub mod requests;
pub mod secure;

pub mod prepare;

pub mod report;

mod session;

pub mod load;
pub mod stub;
pub mod watchers;

pub mod delay;

pub mod process;

pub mod smoke;

pub mod compare;

pub mod parts;

pub mod profile;

pub mod results;

pub mod page;
pub mod suite;

pub mod backup;
