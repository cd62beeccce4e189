//! The `zab` command: reads and changes znodes, takes and restores backups, inspects a server's
//! files, and operates ensembles on Kubernetes.

mod escape;
mod exit;
mod names;
mod quantity;

mod console;
mod endpoint;
mod input;
mod point;
mod request_error;
mod request_limit;
mod result_file;
mod service;

mod completion;
mod connection;

mod session;

mod data;
mod files;
mod kubernetes;

mod invocation;
mod shell;

mod backup;

mod clients;

mod diff;
mod hosts;
mod proxy;
mod restore;
mod tenants;
mod ui;

mod standby;

mod arguments;
mod run;

pub use run::main;
