//! TLS for all ports: key stores, certificate checks and streams.
//!
//! [`Settings`] names the files and the options. [`Context`] loads them, reloads them, and accepts
//! and makes connections. rustls does the protocol and the cryptography. This crate adds what
//! Apache ZooKeeper's users rely on: Java's store formats, its rules for trust and host names, and
//! its spelling of subjects.

mod error;

pub mod redact;
pub mod small_file;

mod settings;

mod der;

mod pem_text;

mod subject;

mod host_name;

mod algorithms;

mod certificate;

mod stores;

mod identity;

mod policies;

mod chain;

mod trust;

mod user_certificate;

mod verifiers;

mod suites;

mod bundle_trust;

mod bundle;

mod files;

mod material;

mod stream;

mod context;

pub use algorithms::ring_provider;
pub use bundle::client_trusting;
pub use certificate::{Certificate, peer_certificate};
pub use context::Context;
pub use error::{Error, describe};
pub use host_name::server_name;
pub use material::check_store;
pub use rustls;
pub use settings::{ClientAuth, Password, Prefix, Settings, Store};
pub use stream::{Stream, Transport, detect, peek_transport};
pub use user_certificate::{USER_ISSUER, UserCertificate};
