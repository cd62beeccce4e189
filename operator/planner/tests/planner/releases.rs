//! Runs the planner on Kubernetes objects that earlier releases wrote in a real cluster.
//!
//! `make operator-fixtures RELEASE=commit` records them in `testdata/releases`.

mod fixture;

mod adoption;
mod restore;
