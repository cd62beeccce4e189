//! The state of the key stores and trust stores.

use serde::{Deserialize, Serialize};

/// The stores that the server uses. It is the `tls` field of `/status`.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct TlsStatus {
    /// The `ssl.` stores.
    pub client: Option<StoreStatus>,
    /// The `ssl.quorum.` stores.
    pub quorum: Option<StoreStatus>,
    /// The `metricsProvider.ssl.` stores.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub metrics: Option<StoreStatus>,
}

impl TlsStatus {
    /// Returns each store that is in use, with its name.
    pub fn stores(&self) -> impl Iterator<Item = (&'static str, &StoreStatus)> {
        let all = [("client", &self.client), ("quorum", &self.quorum), ("metrics", &self.metrics)];
        all.into_iter().filter_map(|(name, store)| Some((name, store.as_ref()?)))
    }
}

/// The material that new connections get from one key store and its trust store.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct StoreStatus {
    /// The digest of the server's certificate.
    pub certificate_sha256: String,
    /// The expiry of that certificate, as Unix time.
    pub not_after: i64,
    /// The digests of the trusted certificates.
    pub trusted_sha256: Vec<String>,
    /// Why the files cannot replace this material, or why it is no longer valid.
    pub error: Option<String>,
    /// The number of unusable updates since startup. Only the metrics have it.
    #[serde(skip)]
    pub reload_failures: u64,
}
