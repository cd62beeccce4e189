//! Certificates: the operator's CA, the Secrets that hold them, their checks, and trust stores.

pub mod authority;
pub mod trust_store;

pub mod certificate_check;

pub mod certificates;
