//! Tests of stores, certificate checks and reloading, through real handshakes in memory.
//!
//! `testdata/generate` made the stores with keytool and openssl.

#![allow(clippy::unwrap_used)]

mod fixture;

mod bundle;
mod names;
mod options;
mod reload;
mod stores;
mod trust;
