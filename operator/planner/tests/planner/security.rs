//! Tests of TLS and of NetworkPolicies.

mod network_policy;
mod tls;
mod tls_spec;
