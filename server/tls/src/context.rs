//! Loaded key material that can be reloaded, and the handshakes that use it.

use crate::certificate::Certificate;
use crate::error::{Error, readable};
use crate::files::{RawStore, RawStores};
use crate::host_name::server_name;
use crate::identity::Dates;
use crate::material::Material;
use crate::settings::{ClientAuth, Settings};
use crate::stream::Stream;
use crate::suites;
use crate::trust::Usage;
use crate::user_certificate::{StoredUsers, UserCertificate};
use crate::verifiers::{Expected, ServerVerifier};
use parking_lot::RwLock;
use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::{ClientConfig, ServerConfig};
use std::sync::Arc;
use std::{fmt, io};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio_rustls::{TlsAcceptor, TlsConnector};

/// The key material of one group of ports. Clones are cheap, and all of them see a reload.
///
/// A reload affects new connections only.
#[derive(Clone)]
pub struct Context(Arc<Shared>);

struct Shared {
    settings: Settings,
    users: StoredUsers,
    current: RwLock<Arc<Material>>,
}

impl Context {
    /// Reads the stores. It blocks.
    ///
    /// # Errors
    ///
    /// Fails if a store is unusable, or if the certificate is not valid now.
    pub fn load(settings: &Settings) -> Result<Self, Error> {
        Self::new(settings.clone(), &RawStores::read(settings)?, Dates::Checked)
    }

    /// Like [`Self::load`], but accepts an own certificate that is not valid now. Peers refuse it
    /// until a reload has replaced it.
    ///
    /// # Errors
    ///
    /// Fails if a store is unusable.
    pub fn load_even_if_expired(settings: &Settings) -> Result<Self, Error> {
        Self::new(settings.clone(), &RawStores::read(settings)?, Dates::Ignored)
    }

    /// Like [`Self::load`], for a client that uses a server's stores. It presents no certificate if
    /// that allows only `serverAuth`.
    ///
    /// # Errors
    ///
    /// Fails as [`Self::load`] does.
    pub fn load_as_client(settings: &Settings) -> Result<Self, Error> {
        let context = Self::load(settings)?;
        match context.certificate().is_some_and(|it| it.excludes_clients()) {
            true => Self::load(&Settings { key_store: None, ..settings.clone() }),
            false => Ok(context),
        }
    }

    /// Takes the stores from memory, and ignores those of `settings`. `identity` is a private key
    /// and its certificates.
    ///
    /// # Errors
    ///
    /// Fails as [`Self::load`] does.
    pub fn from_pem(
        settings: &Settings,
        identity: Option<&[u8]>,
        trusted: &[u8],
    ) -> Result<Self, Error> {
        let raw = RawStores {
            keys: identity.map(|bytes| RawStore::in_memory("the key and certificate", bytes)),
            trust: Some(RawStore::in_memory("the trusted certificates", trusted)),
            client_keys: None,
            server_trust: None,
        };
        let settings = Settings { key_store: None, trust_store: None, ..settings.clone() };
        Self::new(settings, &raw, Dates::Checked)
    }

    fn new(settings: Settings, raw: &RawStores, dates: Dates) -> Result<Self, Error> {
        let users = StoredUsers::default();
        let material = Material::new(&settings, raw, dates, &users)?;
        let skipped = suites::unsupported(&settings);
        if !skipped.is_empty() {
            let keys = settings.prefix.as_str();
            tracing::warn!(keys, ?skipped, "skipped unsupported TLS protocols or cipher suites");
        }
        Ok(Self(Arc::new(Shared { settings, users, current: RwLock::new(Arc::new(material)) })))
    }

    /// Reads the stores again, and returns whether they changed. It blocks.
    ///
    /// # Errors
    ///
    /// Fails if the new material is unusable. The previous material then stays in use.
    pub fn reload(&self) -> Result<bool, Error> {
        self.reload_if(|_, _| Ok(()))
    }

    /// Like [`Self::reload`], for a member that its peers know as `host`.
    ///
    /// Members usually share their files, so one bad update would disconnect all of them. New
    /// material is therefore unusable if it fails a check that the current material passes: the
    /// trust store accepts the certificate, and the certificate names `host`.
    ///
    /// # Errors
    ///
    /// Fails if the new material is unusable. The previous material then stays in use.
    pub fn reload_as_member(&self, host: &str) -> Result<bool, Error> {
        self.reload_if(|current, new| {
            check_replacement(self.settings(), current, new, host)
                .map_err(|error| error.at("the other members would refuse this server"))
        })
    }

    fn reload_if(
        &self,
        check: impl FnOnce(&Material, &Material) -> Result<(), Error>,
    ) -> Result<bool, Error> {
        let (settings, current) = (self.settings(), self.current());
        if settings.key_store.is_none() && settings.trust_store.is_none() {
            return Ok(false);
        }
        let raw = RawStores::read(settings)?;
        if raw.digest() == current.digest {
            return Ok(false);
        }
        let new = Material::new(settings, &raw, Dates::Checked, &self.0.users)?;
        check(&current, &new)?;
        *self.0.current.write() = Arc::new(new);
        Ok(true)
    }

    /// Checks that a peer with the same trust store would accept this side's certificate.
    ///
    /// # Errors
    ///
    /// Returns why the peer would refuse it.
    pub fn check_own_chain(&self) -> Result<(), Error> {
        self.current().check_own_chain(self.settings(), UnixTime::now())
    }

    /// Verifies a client's chain that another port's handshake has proved, and returns its first
    /// certificate.
    ///
    /// # Errors
    ///
    /// Fails if this trust store does not accept the chain now.
    pub fn verify_client(&self, chain: &[CertificateDer<'_>]) -> Result<Certificate, Error> {
        let (leaf, intermediates) =
            chain.split_first().ok_or_else(|| Error::new("the client sent no certificate"))?;
        self.current().client_trust.verify(leaf, intermediates, Usage::Client, UnixTime::now())
    }

    /// Returns the settings.
    #[must_use]
    pub fn settings(&self) -> &Settings {
        &self.0.settings
    }

    /// Returns this side's certificate, if it has a key store.
    #[must_use]
    pub fn certificate(&self) -> Option<Certificate> {
        self.current().certificate().cloned()
    }

    /// Returns the certificates of the trust stores.
    #[must_use]
    pub fn trusted(&self) -> Vec<Certificate> {
        let material = self.current();
        let mut certificates = material.trust.certificates.clone();
        if self.settings().server_trust_store.is_some() {
            certificates.extend_from_slice(&material.client_trust.certificates);
        }
        certificates
    }

    /// Makes [`Self::server_config`] accept each certificate of a stored user for which `is_listed`
    /// holds. Only the first call has an effect.
    pub fn accept_users(
        &self,
        is_listed: impl Fn(&UserCertificate) -> bool + Send + Sync + 'static,
    ) {
        self.0.users.set_lookup(Box::new(is_listed));
    }

    /// Returns the configuration for one connection to the client port.
    #[must_use]
    pub fn server_config(&self) -> Arc<ServerConfig> {
        self.0.current.read().for_client_port.clone()
    }

    /// Returns the configuration for one outgoing connection.
    #[must_use]
    pub fn client_config(&self) -> Arc<ClientConfig> {
        self.0.current.read().client.clone()
    }

    /// Makes the server's side of a handshake. The caller sets the deadline.
    ///
    /// # Errors
    ///
    /// Returns why the handshake failed.
    pub async fn accept<S>(&self, socket: S) -> io::Result<Stream<S>>
    where
        S: AsyncRead + AsyncWrite + Unpin,
    {
        self.accept_with(socket, self.settings().client_auth).await
    }

    /// Like [`Self::accept`], for a port that has its own rule for client certificates.
    ///
    /// # Errors
    ///
    /// Returns why the handshake failed.
    pub async fn accept_with<S>(&self, socket: S, client_auth: ClientAuth) -> io::Result<Stream<S>>
    where
        S: AsyncRead + AsyncWrite + Unpin,
    {
        accept(self.current().servers.get(client_auth), socket).await
    }

    /// Like [`Self::accept_with`], for an HTTP port. `server.trustStore` does not apply there.
    ///
    /// # Errors
    ///
    /// Returns why the handshake failed.
    pub async fn accept_http<S>(&self, socket: S, client_auth: ClientAuth) -> io::Result<Stream<S>>
    where
        S: AsyncRead + AsyncWrite + Unpin,
    {
        accept(self.current().for_http.get(client_auth), socket).await
    }

    /// Like [`Self::accept`], for a peer that is a server too. It must present a certificate, but
    /// that may allow only `serverAuth`.
    ///
    /// # Errors
    ///
    /// Returns why the handshake failed.
    pub async fn accept_server<S>(&self, socket: S) -> io::Result<Stream<S>>
    where
        S: AsyncRead + AsyncWrite + Unpin,
    {
        accept(self.current().for_servers.clone(), socket).await
    }

    /// Makes the client's side of a handshake with `host`. The caller sets the deadline.
    ///
    /// # Errors
    ///
    /// Returns why the handshake failed. In TLS 1.3 the server checks this side's certificate
    /// afterwards, so its refusal is the error of the first read.
    pub async fn connect<S>(&self, socket: S, host: &str) -> io::Result<Stream<S>>
    where
        S: AsyncRead + AsyncWrite + Unpin,
    {
        self.connect_to_any(socket, &[host]).await
    }

    /// Like [`Self::connect`], for a server whose certificate may name any of `hosts`.
    ///
    /// # Errors
    ///
    /// Returns why the handshake failed.
    pub async fn connect_to_any<S>(&self, socket: S, hosts: &[&str]) -> io::Result<Stream<S>>
    where
        S: AsyncRead + AsyncWrite + Unpin,
    {
        let name = server_name(hosts.first().copied().unwrap_or_default())?;
        let material = self.current();
        let mut config = material.client.clone();
        if hosts.len() > 1 && self.settings().hostname_verification {
            let expected = Expected::AnyOf(hosts.iter().map(ToString::to_string).collect());
            let verifier = ServerVerifier {
                trust: material.trust.clone(),
                expected,
                prefix: Some(self.settings().prefix),
            };
            Arc::make_mut(&mut config).dangerous().set_certificate_verifier(Arc::new(verifier));
        }
        let stream = TlsConnector::from(config).connect(name, socket).await;
        Ok(Stream::Tls(Box::new(stream.map_err(readable)?.into())))
    }

    fn current(&self) -> Arc<Material> {
        self.0.current.read().clone()
    }
}

impl fmt::Debug for Context {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_tuple("Context").field(&self.certificate()).finish()
    }
}

async fn accept<S>(config: Arc<ServerConfig>, socket: S) -> io::Result<Stream<S>>
where
    S: AsyncRead + AsyncWrite + Unpin,
{
    let stream = TlsAcceptor::from(config).accept(socket).await;
    Ok(Stream::Tls(Box::new(stream.map_err(readable)?.into())))
}

fn check_replacement(
    settings: &Settings,
    current: &Material,
    new: &Material,
    host: &str,
) -> Result<(), Error> {
    let now = UnixTime::now();
    if current.check_own_chain(settings, now).is_ok() {
        new.check_own_chain(settings, now)?;
    }
    for (current, new) in current.certificates().zip(new.certificates()) {
        if settings.hostname_verification && current.names_host(host) && !new.names_host(host) {
            let problem = format_args!("does not name {host}. Add it to the subjectAltName");
            return Err(new.error(problem));
        }
    }
    Ok(())
}
