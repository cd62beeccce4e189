//! The operator's decision logic, without I/O. It takes the desired and the observed state, and
//! returns the next safe steps, the status and the events.
//!
//! [`desired`] reads the custom resource, [`inventory`] holds the observed state, [`plan`] decides,
//! and [`status`] and [`events`] report the result. The crate has no runtime, client, clock or
//! state of its own, so every situation can be written as a test.
//!
//! Modules are declared bottom-up: each uses only those above it.

pub mod names;
pub mod ownership;

pub mod drift;
pub mod quorum;
pub mod reasons;
pub mod server_keys;

pub mod deadlines;
pub mod timers;

pub mod crd;

pub mod ensemble;
pub mod from_backup_json;
pub mod standby_json;

pub mod members_json;
pub mod tls;

pub mod revision;
pub mod standby_report;
pub mod standby_request;

pub mod desired;
pub mod server_report;

pub mod certificates;
pub mod format1;
pub mod mistakes;
pub mod pool;

pub mod inventory;

pub mod ids;

pub mod backup_pods;
pub mod objects;
pub mod server;

pub mod full_tree;
pub mod network_policy;
pub mod pod_problems;
pub mod quorum_view;
pub mod source_view;

pub mod memory;

pub mod plan;

pub mod outcome;
pub mod secret_owners;

pub mod stalls;

pub mod status;

pub mod events;

pub mod connection;
pub mod observers;

pub mod backups;
pub mod users;

pub mod unreadable;
