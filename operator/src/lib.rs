//! The controller that runs ZooKeeper-compatible ensembles on Kubernetes.
//!
//! A reconcile has five stages:
//! 1. `Desired::read` reads the custom resource.
//! 2. [`collect`] reads the current state into an `Inventory`.
//! 3. `plan` decides on the next safe steps and the reasons for waiting.
//! 4. [`execute`] runs the steps.
//! 5. `status` reports the result.
//!
//! All decisions are made in the `planner` crate, which has no I/O. This crate provides the
//! clients, clocks and loops around it.
//!
//! Modules are declared bottom-up: each uses only those above it.

mod compressed;

pub mod api_server;
pub mod authority;
pub mod build_info;
pub mod definition;
pub mod deletion_policy;
pub mod events;
pub mod inventory_cache;
pub mod metrics;
pub mod password;
pub mod reconcile_limiter;
pub mod trust_store;

pub mod certificate_check;
pub mod error;
pub mod scrape;
pub mod session;

pub mod certificates;
pub mod members;

pub mod collect;
pub mod lease;

pub mod watches;
pub mod write_window;

pub mod execute;

pub mod connection;
pub mod lost_servers;
pub mod network_policies;
pub mod nodes;
pub mod secondary;

pub mod backups;
pub mod pools;
pub mod users;

pub mod reconcile;

pub mod http;
pub mod selftest;

pub mod controller;
