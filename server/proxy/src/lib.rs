//! The sockets and the clock of `zab proxy`. The `relay` crate makes its decisions.
//!
//! The `zab` command adds the options and the HTTP endpoints. The local demo and the tests use this
//! crate directly, because the command links the Kubernetes libraries.

mod socket;
mod stats;

mod state;

mod connection;
mod probes;

mod listener;

pub use relay::{Credentials, Reason, Settings};
pub use state::{Proxy, Upstream};
pub use stats::Stats;
