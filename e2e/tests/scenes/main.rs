//! Lives of ensembles on the lab's Kubernetes, each with operators of its own. They mostly wait,
//! and do not get into each other's way, so several are told at once.
//!
//! `e2e/check stories` runs the short ones, `make e2e-faults` the others.

#![allow(clippy::unwrap_used, reason = "a test stops where it fails")]

mod ensemble;

mod disturbed;
mod eviction;
mod faults;
mod founding;
mod leading;
mod maintenance;
mod observers;
mod other_namespace;
mod password;
mod recovery;
mod restored;
mod scaling;
mod spread;
mod stalled;
mod superuser;
