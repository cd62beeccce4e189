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

pub mod build_info;
pub mod kubernetes;

pub mod error;
pub mod events;
pub mod lease;

pub mod pki;
pub mod runtime;
pub mod servers;

pub mod collect;
pub mod metrics;

pub mod execute;

pub mod connection;
pub mod lost_servers;
pub mod network_policies;
pub mod nodes;

pub mod backups;
pub mod pools;
pub mod users;

pub mod reconcile;

pub mod http;
pub mod selftest;

pub mod controller;
