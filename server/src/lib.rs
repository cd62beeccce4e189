//! The I/O layer of zab-server: sockets, disks, clocks, threads, configuration and monitoring.

pub mod config;
pub mod logging;

pub mod network;
pub mod runtime;

pub mod monitoring;

pub mod security;
pub mod storage;

pub mod clients;
pub mod peers;

pub mod core_loop;

pub mod admin;

pub mod development;
pub mod server;
