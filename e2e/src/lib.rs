//! The harness for end-to-end tests and benchmarks. `e2e/README.md` lists the test suites.
//!
//! - [`local`] runs zab-server and Apache ZooKeeper as processes on this machine.
//! - [`abuse`] runs misbehaving clients against a local ensemble.
//! - [`kubernetes`] runs the operator and its ensembles on the lab's Kubernetes cluster.
//!
//! The remaining modules are utilities that all three share.

pub mod http;
pub mod promtool;
pub mod scratch;

pub mod local;

pub mod kdc;
pub mod machine;
pub mod prometheus;

pub mod abuse;
pub mod kubernetes;

pub use testkit::wait;
pub use workload::{self, commands, trust_file};

/// Returns the root directory of the repository.
#[must_use]
pub fn repository() -> std::path::PathBuf {
    let own = std::path::Path::new(env!("CARGO_MANIFEST_DIR"));
    own.parent().unwrap_or(own).to_owned()
}
