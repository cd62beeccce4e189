//! The client of the API server, and the checks of what is installed there: the CRDs and the policy
//! for deletion protection.

pub mod api_server;

pub mod definition;
pub mod deletion_policy;
