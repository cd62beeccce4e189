//! The configuration of one server, parsed once from `zoo.cfg` and the environment.
//!
//! [`EnsembleConfig`] must be equal on all servers of an ensemble, [`ProcessConfig`] may differ. A
//! file is read as Apache ZooKeeper 3.9.5 reads it: `testdata/zoo_cfg` has what that does, and
//! `golden_tests` the few places where this server does something else, with the reasons.
//! `legacy` adds the forms that only the first release accepted.

mod error;

mod foreign;
pub(crate) mod keys;
mod manual;

mod settings;

mod legacy_syntax;

mod legacy_paths;

mod legacy;

mod ensemble;
mod orders;
mod process;

mod complete;

pub mod downgrade;
pub mod written;

mod known;

pub(crate) mod in_force;

mod restore;

pub mod identity;

#[cfg(test)]
mod golden_tests;
#[cfg(test)]
mod legacy_tests;
#[cfg(test)]
mod tests;

pub use complete::Config;
pub use ensemble::EnsembleConfig;
pub use error::Error;
pub use known::Known;
pub use manual::manual;
pub use membership::{Address, HostPort, Member};
pub use orders::Orders;
pub use process::{Demand, EmptyDatabase, FourLetterWords, PagesPort, ProcessConfig, QuorumListen};
