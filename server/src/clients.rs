//! Client connections: the listener, TLS, and the tasks of the shards.

pub mod accept_counters;
pub mod connection_slots;
mod cost;
pub mod inspector;
pub mod tls_records;

pub mod output_queue;
pub mod shard_loop;
pub mod socket;

pub mod polled_socket;
pub mod tls_handshakes;

pub mod stream;

pub mod teardown;

pub mod socket_loop;

pub mod transport;

pub mod listener;

pub mod ports;
pub mod shard_thread;
