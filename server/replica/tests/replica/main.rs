//! Tests of one server without I/O, and of ensembles of such servers.

#![allow(clippy::unwrap_used, reason = "a panic fails the test")]

mod replica_fixture;
mod shard_fixture;

mod costly_writes;
mod large_reads;
mod large_requests;
mod learner_links;
mod long_link;
mod old_versions;
mod paused_server;
mod protocol_conformance;
mod read_order;
mod scripts;
mod shard;
mod shard_authentication;
mod shard_memory;
mod shard_moves;
mod unloading;

mod fuzzy_snapshots;
