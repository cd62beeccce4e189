//! TLS, SASL, ACL schemes and session passwords, with real clients and in mixed ensembles.

mod auth_providers;
mod client_tls;
pub(crate) mod quorum_tls;
mod session_passwords;

mod acl_schemes;
pub(crate) mod quorum_sasl;
mod sasl_clients;

mod kerberos;
mod sasl_digest;
