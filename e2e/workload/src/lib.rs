//! A write workload that verifies every acknowledged write, and the restarts that it runs through.
//!
//! The end-to-end tests and `make demo` share this crate. It is separate from the tests' harness,
//! so that the demo compiles quickly, and on every host.

pub mod commands;
pub mod proxied;
pub mod trust_file;
mod writes;

pub mod report;
pub mod writer_pod;

pub mod local;
pub mod rolling;

pub use writes::{Outcome, Plan, run, run_trusting};
