//! The configuration of one server, parsed from `zoo.cfg` and the environment at startup.
//!
//! [`EnsembleConfig`] must be the same on all servers of an ensemble, while [`ProcessConfig`] may
//! differ. Files are read as Apache ZooKeeper 3.9.5 reads them. `testdata/zoo_cfg` records its
//! behavior, and `golden_tests` lists the few deliberate differences with their reasons. `legacy`
//! adds the forms that only the first release accepted.

mod encoding;
mod error;
mod host;
mod key;
mod secret;
mod source;

mod security_keys;

pub(crate) mod keys;
mod unsupported_keys;

mod key_docs;
mod known_keys;

mod settings;

mod legacy_syntax;

mod legacy_paths;

mod legacy;

mod jvm_flags;
mod tls;

mod admin_server;
mod auth;
mod directives;
mod ensemble;
mod features;
mod memory;

mod process;

mod load;

pub mod downgrade;
pub mod dynamic_file;
pub mod image;

pub mod unread;

mod side_effects;

pub mod running_jvm;

mod startup_members;

pub(crate) mod unrelated_members;

pub(crate) mod effective;

pub(crate) mod restore;

pub mod identity;

#[cfg(test)]
mod golden_tests;
#[cfg(test)]
mod legacy_tests;
#[cfg(test)]
mod security_tests;
#[cfg(test)]
mod tests;
#[cfg(test)]
mod tolerance_tests;

pub use self::tls::{TlsConfig, TlsMode};
pub use admin_server::AdminServer;
pub use auth::{AuthConfig, QuorumSasl};
pub use directives::StartupDirectives;
pub use ensemble::EnsembleConfig;
pub use error::Error;
pub(crate) use error::Location;
pub use features::Features;
pub use host::{MemoryLimit, MemorySource};
pub use key_docs::key_table;
pub use load::Config;
pub use membership::{Address, HostPort, Member};
pub use memory::MemoryBudgets;
pub use process::{
    EmptyDatabase, FourLetterWords, HttpPort, PortSource, ProcessConfig, QuorumListen,
};
pub use secret::Secret;
pub use source::{SourceCredentials, SourceSecurity};
pub use startup_members::StartupMembers;
