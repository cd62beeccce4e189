//! Where an ensemble is, and how to log in to it.

use secrecy::SecretString;

/// A user name and its password.
#[derive(Clone, Debug)]
pub(crate) struct Login {
    pub(crate) user: String,
    pub(crate) password: SecretString,
}

/// Everything that is needed to open a session.
#[derive(Clone, Debug, Default)]
pub(crate) struct Endpoint {
    /// The servers, as `host:port`.
    pub(crate) servers: Vec<String>,
    /// The znode that paths are relative to, or an empty string for the root.
    pub(crate) chroot: String,
    pub(crate) tls: Option<client::Tls>,
    /// The login for SASL DIGEST-MD5.
    pub(crate) sasl: Option<Login>,
    /// The login for the `digest` scheme.
    pub(crate) digest: Option<Login>,
    /// A second password for that login, which servers accept until they have restarted.
    pub(crate) previous_password: Option<SecretString>,
}
