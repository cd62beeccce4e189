//! The TLS settings of one group of ports, as plain data.

use crate::error::Error;
use secrecy::{ExposeSecret, SecretString};
use std::fmt;
use std::path::PathBuf;
use std::str::FromStr;

/// The values of the keys below one [`Prefix`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Settings {
    /// The prefix of the keys that messages name.
    pub prefix: Prefix,
    /// This side's private key and certificate. Only a side that never accepts may have none.
    pub key_store: Option<Store>,
    /// The certificates that this side trusts. Without a trust store it trusts none.
    pub trust_store: Option<Store>,
    /// Replaces `key_store` when this side connects.
    pub client_key_store: Option<Store>,
    /// Replaces `trust_store` when this side accepts a connection.
    pub server_trust_store: Option<Store>,
    /// Whether a connecting peer must present a certificate.
    pub client_auth: ClientAuth,
    /// Whether a server's certificate must name the host that this side connects to.
    pub hostname_verification: bool,
    /// Whether a connecting peer's certificate must name its host. The handshake cannot know that
    /// host, so the code that accepts the connection makes this check.
    pub client_hostname_verification: bool,
    /// The enabled protocols by their Java names. An empty list enables TLS 1.2 and 1.3.
    pub protocols: Vec<String>,
    /// The enabled cipher suites by their Java names. An empty list enables all supported ones.
    pub cipher_suites: Vec<String>,
}

impl Default for Settings {
    fn default() -> Self {
        Self {
            prefix: Prefix::Client,
            key_store: None,
            trust_store: None,
            client_key_store: None,
            server_trust_store: None,
            client_auth: ClientAuth::Need,
            hostname_verification: true,
            client_hostname_verification: false,
            protocols: Vec::new(),
            cipher_suites: Vec::new(),
        }
    }
}

/// The group of configuration keys that [`Settings`] come from.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Prefix {
    /// `ssl.`
    #[default]
    Client,
    /// `ssl.quorum.`
    Quorum,
    /// `metricsProvider.ssl.`
    Metrics,
}

impl Prefix {
    /// Returns the prefix, with its final dot.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Client => "ssl.",
            Self::Quorum => "ssl.quorum.",
            Self::Metrics => "metricsProvider.ssl.",
        }
    }
}

/// A key store or a trust store.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Store {
    /// The file.
    pub path: PathBuf,
    /// The configured type. The file's content decides how it is read.
    pub kind: Option<String>,
    /// The password of the store and of its private key.
    pub password: Option<Password>,
    /// A PEM file with the private key, if `path` has only the certificates.
    pub private_key: Option<PathBuf>,
}

impl Store {
    /// Returns a store without a type or a password.
    pub fn new(path: impl Into<PathBuf>) -> Self {
        Self { path: path.into(), kind: None, password: None, private_key: None }
    }
}

/// The password of a store.
#[derive(Clone, Debug)]
pub enum Password {
    /// The password itself.
    Text(SecretString),
    /// A file that holds the password. It is read again at each reload.
    File(PathBuf),
}

impl Password {
    /// Returns a password that is given directly.
    #[must_use]
    pub fn text(password: &str) -> Self {
        Self::Text(password.into())
    }
}

/// Compares two configurations. No peer's input reaches this comparison.
impl PartialEq for Password {
    fn eq(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::Text(one), Self::Text(other)) => one.expose_secret() == other.expose_secret(),
            (Self::File(one), Self::File(other)) => one == other,
            _ => false,
        }
    }
}

impl Eq for Password {}

/// Whether a connecting peer must present a certificate.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ClientAuth {
    /// It must present a trusted certificate.
    #[default]
    Need,
    /// It may present none. A certificate that it presents must be trusted.
    Want,
    /// It is not asked for one.
    None,
}

impl FromStr for ClientAuth {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self, Error> {
        match text.to_ascii_lowercase().as_str() {
            "need" | "" => Ok(Self::Need),
            "want" => Ok(Self::Want),
            "none" => Ok(Self::None),
            _ => Err(Error::new("expected need, want or none")),
        }
    }
}

impl fmt::Display for ClientAuth {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(match self {
            Self::Need => "need",
            Self::Want => "want",
            Self::None => "none",
        })
    }
}
