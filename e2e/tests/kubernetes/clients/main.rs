//! Real client libraries on the lab, with the default timers of Kubernetes, its DNS, the operator
//! and the servers. The lab must have been started with `ZAB_LAB_NODE_TIMERS=default`.
//!
//! The tests share the operator and inject lab-wide faults, so they run one at a time.

#![allow(clippy::unwrap_used, reason = "a panic is how a test fails")]

mod ensemble;
mod libraries;

mod sessions;

mod table;

mod node_replacement;
mod ordinary_day;
mod tenants;
mod zone_loss;
