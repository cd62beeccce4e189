//! Tests of `make demo`: how it finds out what the host can do, the demo with local servers, and
//! the demo on a cluster that the user names.

#![allow(clippy::unwrap_used, reason = "a panic is how a test fails")]

mod common;

mod cluster;
mod download;
mod local;
mod probe;
