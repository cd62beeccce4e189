//! The measurements other than throughput. Each starts its own servers in a directory of its own.

pub mod tool;

pub mod fill;
mod standalone;
mod warm;

pub mod etcd;
pub mod fan_out;
pub mod find;
pub mod join;
pub mod keeper;
pub mod limit;
pub mod memory;
pub mod proxy;
pub mod real_clients;
pub mod reconnect;
pub mod restart;

pub mod failover;
pub mod java_client;
pub mod large_tree;

pub mod clickhouse;
pub mod zones;
