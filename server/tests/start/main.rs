//! Tests that run the `zab-server` binary as a process.

#![allow(clippy::unwrap_used)]

mod harness;

mod releases;

mod admin_server;
mod damage;
mod dns;
mod joining;
mod legacy_config;
mod limits;
mod ports;
mod regenerated_config;
mod released_data;
mod released_interfaces;
mod restore;
