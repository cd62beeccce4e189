//! The planner on Kubernetes objects that earlier releases wrote on a real cluster.
//!
//! `make operator-fixtures RELEASE=commit` records them in `testdata/releases`.

#![allow(clippy::unwrap_used, reason = "a test stops where it fails")]

mod fixture;

mod adoption;
mod restore;
