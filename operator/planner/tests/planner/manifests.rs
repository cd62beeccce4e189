//! Tests the CRDs and the Kubernetes objects that the planner generates.

pub(crate) mod connection;
mod crd;
mod drift;
mod objects;
mod policies;
