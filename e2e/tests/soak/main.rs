//! Runs the servers and the operator for a long time, and fails if their use of a resource grows.
//! `make soak` runs these tests. `SOAK_MINUTES` sets the duration, and `SOAK_SEED` the faults.

#![allow(clippy::unwrap_used, reason = "a panic is how a test fails")]

mod memory;

mod trend;

mod testbed;

mod archive;
mod churn;
mod faults;

mod operator;
mod servers;
