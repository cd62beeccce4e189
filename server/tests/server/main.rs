//! Tests that run zab-server as a process.

#![allow(clippy::unwrap_used, reason = "a panic fails the test")]

mod server;

mod development;
mod security;
mod service;
mod start;

mod keeper;
