//! Abuse tests: how one misbehaving client affects an ensemble and its other clients.
//!
//! Each [`scenario`] runs against three real servers while a [`control_client`] reads and writes at
//! a modest rate. The [`checker`] fails a scenario only for outcomes that a slow machine cannot
//! explain: an election, a lost write or session, excessive memory use, or a server that stops
//! serving. Latencies are reported but not checked.
//!
//! `make abuse` runs all scenarios, and `make abuse ACT=big-read` runs one. Debug builds are
//! quicker to iterate with:
//!
//! ```sh
//! cargo build --workspace --bin zab-server --bin zab-hostile
//! target/debug/zab-hostile --list
//! ZAB_SERVER=target/debug/zab-server target/debug/zab-hostile big-read
//! ```

pub mod tally;

pub mod abusive_client;

pub mod scenario;

mod scenarios;

pub mod control_client;
pub mod memory;

pub mod checker;

pub mod report;

pub use scenarios::SCENARIOS;
