//! The optional features of a client.

use sasl::Login;

use crate::transport::Tls;

/// The optional features of [`Client::connect_with`](crate::Client::connect_with). The default is
/// a plaintext connection without authentication.
#[derive(Clone, Debug, Default)]
pub struct Options {
    pub(crate) tls: Option<Tls>,
    pub(crate) login: Option<Login>,
    pub(crate) allows_read_only: bool,
    pub(crate) leaves_hung_servers: bool,
    pub(crate) response_bytes_max: Option<usize>,
}

impl Options {
    /// Returns the default options.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Uses TLS on every connection. The client sends nothing before it has verified the server.
    #[must_use]
    pub fn tls(self, tls: Tls) -> Self {
        Self { tls: Some(tls), ..self }
    }

    /// Authenticates with SASL DIGEST-MD5 on every connection, before any request. The server must
    /// prove that it knows the password too.
    #[must_use]
    pub fn sasl_digest(self, user: &str, password: &str) -> Self {
        Self { login: Some(Login::new(user, password)), ..self }
    }

    /// Also accepts a server in read-only mode, like
    /// [`Client::connect_allowing_read_only`](crate::Client::connect_allowing_read_only).
    #[must_use]
    pub fn allow_read_only(self) -> Self {
        Self { allows_read_only: true, ..self }
    }

    /// Leaves a hung server within seconds if another one answers, however long the session timeout
    /// is. The client then pings every second, and sends `srvr` to the servers when one is silent.
    #[must_use]
    pub fn leave_hung_servers(self) -> Self {
        Self { leaves_hung_servers: true, ..self }
    }

    /// Accepts responses of up to `bytes`, instead of 4 MiB. A larger one ends the connection.
    #[must_use]
    pub fn max_response_bytes(self, bytes: usize) -> Self {
        Self { response_bytes_max: Some(bytes), ..self }
    }
}
