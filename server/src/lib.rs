//! The I/O layer of zab-server: sockets, disks, clocks, threads, configuration and monitoring.

pub mod config;
pub mod log_limit;
pub mod shutdown;
pub mod telemetry;

mod audit_log;

pub mod authentication;
pub mod handshake_slots;
pub mod handshake_thread;
pub mod resolver;

pub mod listening;

mod cost;
pub mod descriptors;
pub mod disk_space;
pub mod liveness;
pub mod process_stats;
mod random;
mod tcp_timeout;
pub mod timing;

mod limits;
pub mod status;

pub mod certificates;

pub mod client_scheduler;

pub mod client_share;
pub mod stall_meter;

pub mod event_loop;
pub mod reclaimer;

pub mod metrics;

mod status_page;

pub mod http;

pub mod core_sink;

mod spool;

pub mod peers;

mod thread_priority;

pub mod housekeeping;
pub mod log_thread;

pub mod clients;
mod report_log;

pub mod core_loop;

pub mod monitor;
pub mod reconfigured;

mod admin;

mod backup_source;
mod four_letter;
mod recovery;

mod endpoints;
mod replica_setup;
mod shards;
mod standby;

pub mod server;
