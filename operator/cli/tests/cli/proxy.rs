//! `zab proxy` between real clients and real servers.

#![allow(clippy::unwrap_used, reason = "a panic fails the test")]

mod fixture;

mod connections;
mod moves;
