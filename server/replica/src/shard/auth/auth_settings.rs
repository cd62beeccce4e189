//! How a shard authenticates its clients, and how it reports their failures.

use std::fmt;
use std::net::IpAddr;
use std::sync::Arc;

use jute::OwnedId;
use tree::acl::{DigestAlgorithm, is_superuser};

use crate::request::SessionId;

/// The authentication settings of a shard. The default offers no SASL and requires nothing.
#[derive(Clone, Debug, Default)]
pub struct AuthSettings {
    /// The SASL mechanisms, which all shards share. Stored users need them even without a JAAS
    /// file.
    pub sasl: Option<Arc<sasl::Server>>,
    /// The `sasl` ids that bypass all ACLs (`superUser`).
    pub sasl_superusers: Vec<String>,
    /// The certificate subject that bypasses all ACLs (`X509AuthenticationProvider.superUser`).
    pub x509_superuser: Option<String>,
    /// A connection needs an identity with one of these schemes before its first request
    /// (`enforce.auth.schemes`). An empty list requires nothing.
    pub required_schemes: Vec<String>,
    /// Whether a connection stays open after it fails SASL (`allowSaslFailedClients`).
    pub allow_sasl_failed_clients: bool,
    /// The hash function of the `digest` scheme (`DigestAuthenticationProvider.digestAlg`).
    pub digest_algorithm: DigestAlgorithm,
    /// Whether the `digest` scheme is turned off (`DigestAuthenticationProvider.enabled`).
    pub refuses_digest: bool,
    /// The names that a client may expect with the `ensemble` scheme (`ensembleAuthName`). An empty
    /// list allows any name. Without a list, the scheme is unknown.
    pub ensemble_names: Option<Vec<String>>,
}

impl AuthSettings {
    /// Whether a connection with these identities may send requests.
    pub(crate) fn admits(&self, ids: &[OwnedId]) -> bool {
        self.required_schemes.is_empty()
            || is_superuser(ids)
            || ids.iter().any(|id| self.required_schemes.contains(&id.scheme))
    }

    pub(crate) fn requires_sasl(&self) -> bool {
        self.required_schemes.iter().any(|scheme| scheme == "sasl")
    }
}

/// A failed authentication, for the log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AuthFailure {
    /// The client's address.
    pub address: IpAddr,
    /// The session, or 0 before the handshake.
    pub session: SessionId,
    /// What was wrong. It holds no secret, and text from the client is escaped.
    pub reason: String,
}

impl fmt::Display for AuthFailure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { address, session, reason } = self;
        write!(f, "authentication failed for client {address} with session {session}: {reason}")
    }
}
