//! Opens superuser sessions. With TLS, the server's certificate is verified before the password is
//! sent, and a failed handshake never falls back to plaintext.

use std::fmt::Display;
use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use anyhow::anyhow;
use client::{Client, Config, Error, Options, Tls};
use jute::ErrorCode;
use k8s_openapi::api::core::v1::Secret;
use kube::Api;
use planner::crd::spec::ClientTlsMode;
use planner::names::{
    self, CA_KEY, KEY_STORE_KEY, PASSWORD_KEY, PREVIOUS_PASSWORD_KEY, USERNAME_KEY,
};
use planner::outcome::FailureKind;
use secrecy::{ExposeSecret as _, SecretString};
use tokio::time::timeout;

use crate::error::StepError;
use crate::kubernetes::api_server;
use crate::servers::scrape;

/// The timeout for connecting. A server that takes longer has probably lost its leadership.
const CONNECT_TIMEOUT_MS: u64 = 3000;
/// The timeout for one request. A membership change is a write, so it needs a quorum round trip.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
/// The session timeout. The session is closed after the request; if that fails, it expires soon.
const SESSION_TIMEOUT_MS: u32 = 5000;

/// What the operator needs to open a superuser session.
#[derive(Clone, Debug)]
pub struct Credentials {
    /// The current login, and the previous one if the Secret has it.
    logins: Vec<SecretString>,
    /// The TLS settings. They verify the host of the address unless they have a server name.
    tls: Option<Tls>,
}

impl Credentials {
    /// Returns credentials for a plaintext session. `login` is `user:password`.
    pub fn new(login: &str) -> Self {
        Self { logins: vec![login.into()], tls: None }
    }

    /// Requires TLS, with a server certificate from one of the CAs in `trusted`. It must name
    /// `host`, or else the host of the address. The operator presents the certificate in
    /// `key_store` if the server asks for one, unless that allows only `serverAuth`.
    ///
    /// # Errors
    /// Fails if the PEM text is unusable.
    pub fn with_tls(
        self,
        host: Option<&str>,
        trusted: &[u8],
        key_store: &[u8],
    ) -> anyhow::Result<Self> {
        let chain = tls::Certificate::all_from_pem(key_store).unwrap_or_default();
        // The servers' own rules apply, so that the operator reaches every ensemble that runs.
        let context = tls::Context::from_pem(&tls::Settings::default(), None, trusted)?;
        let mut tls = Tls::from_rustls(context.client_config());
        if !chain.iter().any(tls::Certificate::excludes_clients) {
            tls = tls.with_certificate(key_store, key_store)?;
        }
        let tls = host.into_iter().try_fold(tls, Tls::with_server_name)?;
        Ok(Self { tls: Some(tls), ..self })
    }

    /// Reads the credentials from the Secrets of the ensemble `cluster`. They require TLS unless
    /// `mode`, the mode of the server to connect to, is `Disabled`. The certificate of a server
    /// that `is_outside` must name the host of its address.
    ///
    /// # Errors
    /// Fails if a Secret cannot be read or lacks a key.
    pub async fn read(
        client: &kube::Client,
        namespace: &str,
        cluster: &str,
        mode: ClientTlsMode,
        is_outside: bool,
    ) -> Result<Self, StepError> {
        let api: Api<Secret> = Api::namespaced(client.clone(), namespace);
        let secret = get(&api, &names::super_secret(cluster)).await?;
        let text = |key| value(&secret, key).map(String::from_utf8_lossy);
        let user = text(USERNAME_KEY).unwrap_or_else(|_| "super".into());
        let mut credentials = Self::new(&format!("{user}:{}", text(PASSWORD_KEY)?));
        credentials
            .logins
            .extend(text(PREVIOUS_PASSWORD_KEY).map(|it| format!("{user}:{it}").into()));
        if mode == ClientTlsMode::Disabled {
            return Ok(credentials);
        }
        let name = names::tls_secret(cluster);
        let secret = get(&api, &name).await?;
        let host = names::client_host(cluster, namespace);
        credentials
            .with_tls(
                (!is_outside).then_some(&host),
                value(&secret, CA_KEY)?,
                value(&secret, KEY_STORE_KEY)?,
            )
            .map_err(|error| {
                let message = format!("Secret {name} is unusable: {error}");
                StepError::new(FailureKind::Refused, message).caused_by(error)
            })
    }

    /// Opens a session with the server at `address`, and authenticates it. The caller closes it.
    ///
    /// # Errors
    /// Fails if the server is unreachable, or its certificate or the password is rejected.
    pub async fn open(&self, address: impl Display) -> Result<Client, StepError> {
        let config = Config {
            session_timeout_ms: SESSION_TIMEOUT_MS,
            connect_timeout_ms: CONNECT_TIMEOUT_MS,
            ..Config::new(&address.to_string())
        };
        let options = self.tls.clone().into_iter().fold(Options::new(), Options::tls);
        let (client, _events) = Client::connect_with(config, options).await.map_err(classify)?;
        for login in &self.logins {
            let login = login.expose_secret().as_bytes();
            with_timeout(client.add_auth("digest", login)).await?.map_err(classify)?;
        }
        Ok(client)
    }

    /// Requests `path` as the superuser from the client port at `address`, and returns the body.
    ///
    /// # Errors
    /// Fails if the server is unreachable, or its certificate or the password is rejected.
    pub async fn get(&self, address: &str, path: &str) -> anyhow::Result<String> {
        let mut response = Err(anyhow!("there is no login"));
        for login in &self.logins {
            let socket = client::open_socket(address, self.tls.as_ref()).await;
            let socket = socket.map_err(|error| match error.kind() {
                io::ErrorKind::InvalidData => anyhow!(
                    "{error}; all sites need certificates from the same CA, which name the hosts \
                     of all sites"
                ),
                _ => anyhow!("{error}"),
            })?;
            response = scrape::request(socket, address, path, Some(login)).await;
            if response.is_ok() {
                break;
            }
        }
        response
    }
}

/// Opens a superuser session with the server of the ensemble `cluster` at `address`. See
/// [`Credentials::read`] for `mode`.
///
/// # Errors
/// Fails as [`Credentials::read`] and [`Credentials::open`] do.
pub async fn superuser(
    client: &kube::Client,
    namespace: &str,
    cluster: &str,
    mode: ClientTlsMode,
    address: SocketAddr,
) -> Result<Client, StepError> {
    Credentials::read(client, namespace, cluster, mode, false).await?.open(address).await
}

async fn get(api: &Api<Secret>, name: &str) -> Result<Secret, StepError> {
    api_server::with_timeout(api.get(name)).await.map_err(StepError::from)
}

fn value<'a>(secret: &'a Secret, key: &str) -> Result<&'a [u8], StepError> {
    let value = secret.data.as_ref().and_then(|data| data.get(key));
    value.map(|bytes| bytes.0.as_slice()).ok_or_else(|| {
        let name = secret.metadata.name.as_deref().unwrap_or_default();
        StepError::new(FailureKind::Refused, format!("Secret {name} has no key {key}"))
    })
}

/// Awaits a request to the leader for at most `REQUEST_TIMEOUT`.
///
/// # Errors
/// Fails if the request takes longer.
pub async fn with_timeout<T>(exchange: impl Future<Output = T>) -> Result<T, StepError> {
    let late = format!("the leader did not respond within {} s", REQUEST_TIMEOUT.as_secs());
    timeout(REQUEST_TIMEOUT, exchange)
        .await
        .map_err(|_| StepError::new(FailureKind::Unavailable, late))
}

/// Classifies a client error. Most errors are transient and resolve after a new observation.
pub fn classify(error: Error) -> StepError {
    let classified = match error {
        Error::Zookeeper(ErrorCode::NoAuth | ErrorCode::AuthFailed) => StepError::new(
            FailureKind::WrongPassword,
            "the leader rejected the superuser credentials in the Secret",
        ),
        Error::Zookeeper(ErrorCode::ReconfigDisabled | ErrorCode::BadArguments) => {
            StepError::new(FailureKind::Refused, error.to_string())
        }
        _ => StepError::new(FailureKind::Transient, error.to_string()),
    };
    classified.caused_by(error)
}
