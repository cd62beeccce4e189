//! Opens the socket of a connection, in plaintext or with TLS.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::{fmt, io};

use rustls::client::{ResolvesClientCert, Resumption};
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName};
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::{ClientConfig, RootCertStore};
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio::net::{TcpStream, lookup_host};
use tokio_rustls::TlsConnector;

/// The TLS settings of a client. Cheap to clone.
#[derive(Clone)]
pub struct Tls {
    config: Arc<ClientConfig>,
    server_name: Option<ServerName<'static>>,
}

/// The reason why TLS settings are unusable. It never quotes a key.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct TlsError(String);

impl Tls {
    /// Returns settings that trust the CA certificates in `ca_pem`, and no others.
    ///
    /// # Errors
    /// If `ca_pem` holds no certificate, or a malformed one.
    pub fn trusting(ca_pem: &[u8]) -> Result<Self, TlsError> {
        let mut roots = RootCertStore::empty();
        for certificate in certificates(ca_pem, "CA bundle")? {
            roots.add(certificate).map_err(|error| {
                TlsError(format!("the CA bundle holds an unusable certificate: {error}"))
            })?;
        }
        let mut config = ClientConfig::builder_with_provider(Arc::new(tls::ring_provider()))
            .with_safe_default_protocol_versions()
            .expect("ring supports the default TLS versions")
            .with_root_certificates(roots)
            .with_no_client_auth();
        // A resumed session would skip the check of the server's certificate.
        config.resumption = Resumption::disabled();
        Ok(Self::from_rustls(Arc::new(config)))
    }

    /// Returns settings that use `config` as it is.
    #[must_use]
    pub fn from_rustls(config: Arc<ClientConfig>) -> Self {
        Self { config, server_name: None }
    }

    /// Presents a client certificate. `chain_pem` starts with that certificate.
    ///
    /// # Errors
    /// If the chain or the key is malformed, or if they do not belong together.
    pub fn with_certificate(self, chain_pem: &[u8], key_pem: &[u8]) -> Result<Self, TlsError> {
        let chain = certificates(chain_pem, "client certificate")?;
        let key = PrivateKeyDer::from_pem_slice(key_pem).map_err(|_| {
            TlsError("the client key is not an unencrypted private key in PEM format".into())
        })?;
        let key = CertifiedKey::from_der(chain, key, self.config.crypto_provider());
        let key = key.map_err(|error| {
            TlsError(format!("the client key cannot be used with its certificate: {error}"))
        })?;
        Ok(self.with_certificate_resolver(Arc::new(SingleCertAndKey::from(key))))
    }

    /// Presents the client certificate that `resolver` chooses.
    #[must_use]
    pub fn with_certificate_resolver(mut self, resolver: Arc<dyn ResolvesClientCert>) -> Self {
        Arc::make_mut(&mut self.config).client_auth_cert_resolver = resolver;
        self
    }

    /// Whether the client presents a certificate.
    #[must_use]
    pub fn has_certificate(&self) -> bool {
        self.config.client_auth_cert_resolver.has_certs()
    }

    /// Expects `name` in the certificate of every server. Without this, the client expects the host
    /// that it connects to.
    ///
    /// # Errors
    /// If `name` is neither a DNS name nor an IP address.
    pub fn with_server_name(self, name: &str) -> Result<Self, TlsError> {
        Ok(Self { server_name: Some(server_name(name)?), ..self })
    }

    /// Returns the name that the certificate of `server`, given as `host:port`, must hold.
    fn expected_name(&self, server: &str) -> Result<ServerName<'static>, TlsError> {
        let host = server.rsplit_once(':').map_or(server, |(host, _)| host);
        self.server_name.clone().map_or_else(|| server_name(host.trim_matches(['[', ']'])), Ok)
    }
}

impl fmt::Debug for Tls {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter
            .debug_struct("Tls")
            .field("server_name", &self.server_name)
            .finish_non_exhaustive()
    }
}

fn server_name(name: &str) -> Result<ServerName<'static>, TlsError> {
    ServerName::try_from(name.to_owned()).map_err(|_| {
        TlsError(format!("the server name {name:?} is neither a DNS name nor an IP address"))
    })
}

fn certificates(pem: &[u8], what: &str) -> Result<Vec<CertificateDer<'static>>, TlsError> {
    // The parser's errors quote the input, which may also hold a key.
    let parsed: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(pem).collect();
    parsed
        .ok()
        .filter(|certificates| !certificates.is_empty())
        .ok_or_else(|| TlsError(format!("the {what} is not a list of certificates in PEM format")))
}

/// A plaintext or TLS stream.
pub trait Duplex: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Duplex for T {}

pub(crate) type Socket = Box<dyn Duplex>;

/// Returns the addresses of `server`. Each call starts with another one of the preferred family,
/// because a hung server still accepts connections.
pub(crate) async fn resolve(server: &str) -> io::Result<Vec<SocketAddr>> {
    static CALLS: AtomicUsize = AtomicUsize::new(0);
    let mut addresses = Vec::from_iter(lookup_host(server).await?);
    let preferred = addresses.iter().take_while(|it| it.is_ipv4() == addresses[0].is_ipv4());
    if let count @ 2.. = preferred.count() {
        addresses[..count].rotate_left(CALLS.fetch_add(1, Ordering::Relaxed) % count);
    }
    Ok(addresses)
}

/// Connects to `server`. With `tls`, it returns only after the server has been verified.
pub(crate) async fn open(server: &str, tls: Option<&Tls>) -> io::Result<Socket> {
    open_at(&resolve(server).await?, server, tls).await
}

/// Like [`open`], with the `addresses` of `server`.
pub(crate) async fn open_at(
    addresses: &[SocketAddr],
    server: &str,
    tls: Option<&Tls>,
) -> io::Result<Socket> {
    let socket = TcpStream::connect(addresses).await?;
    socket.set_nodelay(true)?;
    let Some(tls) = tls else { return Ok(Box::new(socket)) };
    let name = tls.expected_name(server).map_err(io::Error::other)?;
    match TlsConnector::from(tls.config.clone()).connect(name, socket).await {
        Ok(stream) => Ok(Box::new(stream)),
        Err(error) if is_tls_error(&error) => Err(error),
        Err(error) => Err(io::Error::other(format!(
            "TLS handshake failed: {error}; check that the port serves TLS"
        ))),
    }
}

/// Connects to `server`, given as `host:port`, without starting a session. This is for four-letter
/// words and HTTP on the client port. With `tls`, it returns after the server has been verified.
///
/// # Errors
/// If the connection or the TLS handshake fails.
pub async fn open_socket(server: &str, tls: Option<&Tls>) -> io::Result<Box<dyn Duplex>> {
    open(server, tls).await.map_err(|error| io::Error::new(error.kind(), describe(&error)))
}

/// Returns the response of `server` to `srvr`, the four-letter word that is allowed by default.
///
/// # Errors
/// If the connection or the TLS handshake fails.
pub async fn server_summary(server: &str, tls: Option<&Tls>) -> io::Result<String> {
    /// More than the response.
    const BYTES_MAX: u64 = 4096;
    let mut socket = open_socket(server, tls).await?;
    socket.write_all(b"srvr").await?;
    socket.flush().await?;
    let mut response = Vec::new();
    // Apache ZooKeeper may reset the connection after its response.
    let _ = socket.take(BYTES_MAX).read_to_end(&mut response).await;
    Ok(String::from_utf8_lossy(&response).into_owned())
}

/// Describes a TLS error. rustls would print the reason of a custom verifier in its `Debug` form.
pub(crate) fn describe(error: &io::Error) -> String {
    match error.get_ref().and_then(|inner| inner.downcast_ref()) {
        Some(rustls::Error::InvalidCertificate(rustls::CertificateError::Other(reason))) => {
            format!("invalid peer certificate: {reason}")
        }
        _ => error.to_string(),
    }
}

/// Whether `error` comes from the TLS protocol, and not from the network.
pub(crate) fn is_tls_error(error: &io::Error) -> bool {
    error.get_ref().is_some_and(|inner| inner.is::<rustls::Error>())
}
