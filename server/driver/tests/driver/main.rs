//! Tests of the drivers that execute the outputs of a replica.

#![allow(clippy::unwrap_used, reason = "a panic fails the test")]

mod fixture;
mod handshake;

mod costly_watchers;
mod ensemble_id_check;
mod known_members;
mod log_worker;
mod routing;
mod shard_driver;
mod stream;
mod volume_check;
mod vote_right;
