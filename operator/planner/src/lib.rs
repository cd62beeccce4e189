//! The operator's decision logic, without I/O. It takes the desired and the observed state, and
//! returns the next safe steps, the status and the events.
//!
//! [`model`] reads the custom resource, [`observed`] holds the observed state, [`plan`] decides,
//! and [`status`] and [`events`] report the result. The crate has no runtime, client, clock or
//! state of its own, so every situation can be written as a test.
//!
//! Modules are declared bottom-up: each uses only those above it.

pub use crd::{self, names};

pub mod error;

pub mod model;

pub mod stored;

pub mod observed;

pub mod objects;

pub mod plan;

pub mod outcome;

pub mod status;

pub mod events;

pub mod backups;
pub mod connect;
pub mod lost_servers;
pub mod observers;
pub mod unreadable;
pub mod users;
