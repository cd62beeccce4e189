//! Turns the bytes of a key store and a trust store into rustls configurations.

use crate::certificate::Certificate;
use crate::error::Error;
use crate::files::{RawStore, RawStores};
use crate::identity::{Dates, Identity};
use crate::settings::{ClientAuth, Settings};
use crate::stores::Role;
use crate::suites::{self, Enabled};
use crate::trust::{Trust, Usage};
use crate::user_certificate::StoredUsers;
use crate::verifiers::{ClientVerifier, Expected, ServerVerifier};
use rustls::client::Resumption;
use rustls::pki_types::UnixTime;
use rustls::server::{ClientHello, NoServerSessionStorage, ResolvesServerCert};
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::{ClientConfig, ServerConfig, SupportedProtocolVersion};
use std::sync::Arc;

/// One consistent state of all stores. A reload replaces it as a whole.
///
/// Sessions are never resumed. A resumed handshake skips the certificate checks, so it would
/// outlive an expired certificate or a removed CA. Connections last long, so it would save little.
pub(crate) struct Material {
    pub(crate) digest: Vec<u8>,
    pub(crate) identity: Option<Identity>,
    /// The identity with which this side connects, if that is another one.
    client_identity: Option<Identity>,
    /// Verifies the servers to which this side connects.
    pub(crate) trust: Arc<Trust>,
    /// Verifies the peers that connect to this side.
    pub(crate) client_trust: Arc<Trust>,
    pub(crate) servers: ByClientAuth,
    /// As in Apache ZooKeeper, the HTTP ports verify their clients with `trust`.
    pub(crate) for_http: ByClientAuth,
    /// Requires a certificate, which may be one for servers only.
    pub(crate) for_servers: Arc<ServerConfig>,
    /// Also accepts the certificates of stored users.
    pub(crate) for_client_port: Arc<ServerConfig>,
    pub(crate) client: Arc<ClientConfig>,
}

/// A configuration for each [`ClientAuth`], because ports with different rules share the stores.
pub(crate) struct ByClientAuth {
    need: Arc<ServerConfig>,
    want: Arc<ServerConfig>,
    none: Arc<ServerConfig>,
}

impl ByClientAuth {
    pub(crate) fn get(&self, client_auth: ClientAuth) -> Arc<ServerConfig> {
        Arc::clone(match client_auth {
            ClientAuth::Need => &self.need,
            ClientAuth::Want => &self.want,
            ClientAuth::None => &self.none,
        })
    }
}

impl Material {
    pub(crate) fn new(
        settings: &Settings,
        raw: &RawStores,
        dates: Dates,
        users: &StoredUsers,
    ) -> Result<Self, Error> {
        let prefix = settings.prefix.as_str();
        let Enabled { provider, versions } = suites::enabled(settings)?;
        let provider = Arc::new(provider);
        let client_identity = raw.client_keys.as_ref().map(|it| identity(it, dates)).transpose()?;
        let identity = raw.keys.as_ref().map(|it| identity(it, dates)).transpose()?;
        let trust_in = |certificates| Arc::new(Trust::new(certificates, provider.clone()));
        let trust = trust_in(raw.trust.as_ref().map(trusted).transpose()?.unwrap_or_default());
        let client_trust = match &raw.server_trust {
            Some(store) => trust_in(trusted(store)?),
            None => trust.clone(),
        };
        if client_trust.certificates.is_empty() && settings.client_auth == ClientAuth::Need {
            return Err(Error::new(format!(
                "{prefix}trustStore.location is not set, so no peer could be verified. Set it, or \
                 set {prefix}clientAuth=none"
            )));
        }
        if let Some(Identity { certificate, key }) = &identity {
            let mut suites = provider.cipher_suites.iter();
            if !suites.any(|suite| suite.usable_for_signature_algorithm(key.key.algorithm())) {
                let problem = format_args!("has a key that fits none of {prefix}ciphersuites");
                return Err(certificate.error(problem));
            }
        }
        let key = identity.as_ref().map(|identity| identity.key.clone());
        let invalid = |error: rustls::Error| Error::new(error.to_string());
        let server = |trust, client_auth, usages, users| {
            server_config(client_auth, usages, users, trust, key.clone(), &versions)
                .map(Arc::new)
                .map_err(invalid)
        };
        let for_servers =
            server(&client_trust, ClientAuth::Need, &[Usage::Client, Usage::Server], None)?;
        let for_client_port =
            server(&client_trust, settings.client_auth, &[Usage::Client], Some(users))?;
        let by_client_auth = |trust| {
            let server = |client_auth| server(trust, client_auth, &[Usage::Client], None);
            Ok::<_, Error>(ByClientAuth {
                need: server(ClientAuth::Need)?,
                want: server(ClientAuth::Want)?,
                none: server(ClientAuth::None)?,
            })
        };
        let servers = by_client_auth(&client_trust)?;
        let for_http = by_client_auth(&trust)?;
        let key = client_identity.as_ref().map(|identity| identity.key.clone()).or(key);
        let client = Arc::new(client_config(settings, &trust, key, &versions).map_err(invalid)?);
        Ok(Self {
            digest: raw.digest(),
            identity,
            client_identity,
            trust,
            client_trust,
            servers,
            for_http,
            for_servers,
            for_client_port,
            client,
        })
    }

    pub(crate) fn certificate(&self) -> Option<&Certificate> {
        self.identity.as_ref().map(|identity| &identity.certificate)
    }

    /// Returns the certificate of each key store.
    pub(crate) fn certificates(&self) -> impl Iterator<Item = &Certificate> {
        self.identity.iter().chain(&self.client_identity).map(|identity| &identity.certificate)
    }

    /// Checks that a peer with the same stores accepts this side, as a server and as a client.
    pub(crate) fn check_own_chain(&self, settings: &Settings, at: UnixTime) -> Result<(), Error> {
        let verify = |identity: Option<&Identity>, trust: &Trust, usage| {
            let chain = identity.and_then(|identity| identity.key.cert.split_first());
            let Some((leaf, intermediates)) = chain else { return Ok(()) };
            trust.verify(leaf, intermediates, usage, at).map(drop)
        };
        verify(self.identity.as_ref(), &self.trust, Usage::Server)?;
        if settings.client_auth != ClientAuth::None {
            let identity = self.client_identity.as_ref().or(self.identity.as_ref());
            verify(identity, &self.client_trust, Usage::Client)?;
        }
        Ok(())
    }
}

/// Checks that `bytes` are a usable key store, or else a usable trust store, and returns the key's
/// certificate or the trusted ones. An empty `password` stands for none.
///
/// # Errors
///
/// Returns why the bytes are no trust store either.
pub fn check_store(bytes: &[u8], password: &str) -> Result<Vec<Certificate>, Error> {
    let store = RawStore { password: password.into(), ..RawStore::in_memory("the store", bytes) };
    identity(&store, Dates::Checked)
        .map(|identity| vec![identity.certificate])
        .or_else(|_| trusted(&store))
}

fn identity(store: &RawStore, dates: Dates) -> Result<Identity, Error> {
    let now_s = UnixTime::now().as_secs().cast_signed();
    Identity::choose(&store.open(Role::Keys)?, now_s, dates).map_err(|error| error.at(&store.place))
}

fn trusted(store: &RawStore) -> Result<Vec<Certificate>, Error> {
    let contents = store.open(Role::Trust)?;
    if contents.certificates.is_empty() {
        return Err(Error::new("the trust store has no certificate").at(&store.place));
    }
    Ok(contents.certificates)
}

/// Fails every handshake of a server that has no key store.
#[derive(Debug)]
struct NoKey;

impl ResolvesServerCert for NoKey {
    fn resolve(&self, _hello: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        None
    }
}

fn server_config(
    client_auth: ClientAuth,
    usages: &'static [Usage],
    users: Option<&StoredUsers>,
    trust: &Arc<Trust>,
    key: Option<Arc<CertifiedKey>>,
    versions: &[&'static SupportedProtocolVersion],
) -> Result<ServerConfig, rustls::Error> {
    let builder = ServerConfig::builder_with_provider(trust.provider.clone())
        .with_protocol_versions(versions)?;
    let verifier = |is_mandatory| {
        Arc::new(ClientVerifier::new(trust.clone(), is_mandatory, usages).with_users(users))
    };
    let builder = match client_auth {
        ClientAuth::Need => builder.with_client_cert_verifier(verifier(true)),
        ClientAuth::Want if !trust.certificates.is_empty() => {
            builder.with_client_cert_verifier(verifier(false))
        }
        ClientAuth::Want | ClientAuth::None => builder.with_no_client_auth(),
    };
    let mut config = match key {
        Some(key) => builder.with_cert_resolver(Arc::new(SingleCertAndKey::from(key))),
        None => builder.with_cert_resolver(Arc::new(NoKey)),
    };
    config.session_storage = Arc::new(NoServerSessionStorage {});
    config.send_tls13_tickets = 0;
    Ok(config)
}

fn client_config(
    settings: &Settings,
    trust: &Arc<Trust>,
    key: Option<Arc<CertifiedKey>>,
    versions: &[&'static SupportedProtocolVersion],
) -> Result<ClientConfig, rustls::Error> {
    let expected =
        if settings.hostname_verification { Expected::ServerName } else { Expected::Anything };
    let verifier = ServerVerifier { trust: trust.clone(), expected, prefix: Some(settings.prefix) };
    let builder = ClientConfig::builder_with_provider(trust.provider.clone())
        .with_protocol_versions(versions)?
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(verifier));
    let mut config = match key {
        Some(key) => builder.with_client_cert_resolver(Arc::new(SingleCertAndKey::from(key))),
        None => builder.with_no_client_auth(),
    };
    config.resumption = Resumption::disabled();
    Ok(config)
}
