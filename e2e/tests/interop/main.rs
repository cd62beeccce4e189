//! Tests of zab-server as a local process: against Apache ZooKeeper, kazoo, Curator, promtool and
//! Chromium, and under network faults and abusive clients.
//!
//! The tests can run concurrently. Each has its own ports and scratch directory, and downloads are
//! locked. Select a group or a module with a filter such as `security::` or `reconfig::`.

#![allow(clippy::unwrap_used, reason = "a panic is how a test fails")]

mod apache;
mod security;

mod administration;
mod clients;
mod faults;
mod moving;
mod proxies;
mod storage;
