//! What administrators and their tools ask a server: the AdminServer, the four-letter words, the
//! status behind the HTTP endpoints, and HTTP on the client ports.
//!
//! All commands run as tasks on the core thread. They read files on other threads, and produce long
//! responses in chunks, so that the core keeps answering its peers.

pub mod monitor;
pub(crate) mod output;

mod json;

pub(crate) mod auth;
mod catalog;
mod client_journal;
pub(crate) mod environment;
pub(crate) mod staged_restore;

pub(crate) mod sources;

pub(crate) mod connections;
pub(crate) mod sessions;
pub(crate) mod watches;

mod ensemble_reports;
mod reports;

mod reply;

mod rate_limit;
mod restore;
mod snapshot;

pub(crate) mod server;

mod client_port_http;
mod four_letter;

mod start_lines;

pub(crate) mod endpoints;
