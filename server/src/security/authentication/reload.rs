//! Holds the current credentials, and replaces them when their files change.

use std::sync::{Arc, Weak};
use std::thread;
use std::time::{Duration, SystemTime};

use anyhow::{Context as _, Result, anyhow, ensure};
use parking_lot::Mutex;
use replica::shard::AuthSettings;
use ring::rand::SystemRandom;
use tracing::{info, warn};

use super::credentials::{QuorumCredentials, load};
use super::files::Files;
use crate::config::AuthConfig;

/// How often the files are read. A client can have a ticket for a new key as soon as the keytab is
/// written, so the delay is short.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// The credentials that the shards and the peer links use.
#[derive(Debug)]
pub struct Authentication {
    clients: Arc<sasl::Server>,
    quorum: Mutex<Arc<QuorumCredentials>>,
}

impl Authentication {
    /// Reads the JAAS file, and keeps watching it until the result is dropped.
    ///
    /// # Errors
    /// Fails if a setting asks for SASL and the JAAS file or a keytab is unusable.
    pub fn start(config: &AuthConfig) -> Result<Arc<Self>> {
        let nonce_key = ring::rand::generate(&SystemRandom::new())
            .map_err(|_| anyhow!("failed to get random bytes from the operating system"))?;
        let clients = Arc::new(sasl::Server::new(nonce_key.expose(), now));
        let authentication = Arc::new(Self { clients, quorum: Mutex::default() });

        let mut files = Files::default();
        let requires_sasl = config.enforced_schemes.iter().any(|scheme| scheme == "sasl");
        if let Err(error) = authentication.load(config, &mut files) {
            if requires_sasl || config.has_sasl_provider || config.quorum.enabled {
                return Err(error);
            }
            // No setting depends on the file, and an error lets no further client in.
            warn!("{error:#}; no client can authenticate with this file until it is fixed");
        } else if requires_sasl && !authentication.clients.has_credentials() {
            warn!(
                "clients must use SASL, but none can: set java.security.auth.login.config to a \
                 JAAS file with a section {:?}",
                config.server_context
            );
        } else if let Some(file) = &config.jaas_file
            && !authentication.clients.has_credentials()
            // A file may be only for the peers.
            && (config.has_sasl_provider || !config.quorum.enabled)
        {
            warn!(
                "no client can authenticate with the JAAS file {}, because its section {:?} is \
                 missing or empty",
                tls::redact::path(file),
                config.server_context
            );
        }
        if config.jaas_file.is_some() {
            let (watched, config) = (Arc::downgrade(&authentication), config.clone());
            thread::Builder::new()
                .name("jaas".to_owned())
                .spawn(move || poll_until_dropped(&watched, &config, files))
                .context("failed to start the thread that reloads the JAAS file")?;
        }
        Ok(authentication)
    }

    /// Returns the SASL mechanisms of the client port.
    #[must_use]
    pub fn clients(&self) -> Arc<sasl::Server> {
        Arc::clone(&self.clients)
    }

    /// Returns the settings that every shard gets.
    #[must_use]
    pub fn shard_settings(&self, config: &AuthConfig) -> AuthSettings {
        AuthSettings {
            sasl: Some(self.clients()),
            sasl_superusers: config.sasl_superusers.clone(),
            x509_superuser: config.x509_superuser.clone(),
            required_schemes: config.enforced_schemes.clone(),
            allow_sasl_failed_clients: config.allow_failed_sasl,
            digest_algorithm: config.digest.unwrap_or_default(),
            refuses_digest: config.digest.is_none(),
            ensemble_names: config.ensemble_names.clone(),
        }
    }

    /// Returns the current credentials of the peer ports.
    pub(crate) fn quorum(&self) -> Arc<QuorumCredentials> {
        self.quorum.lock().clone()
    }

    /// Replaces all credentials, or none. `files` records what was read, even after a failure.
    pub(super) fn load(&self, config: &AuthConfig, files: &mut Files) -> Result<()> {
        let loaded = load(config, files)?;
        // A file that is being rewritten is empty for a moment.
        ensure!(
            loaded.clients.is_some() || !self.clients.has_credentials(),
            "the JAAS file has lost its section {:?}; restart the server to turn SASL off",
            config.server_context
        );
        if let Some(credentials) = loaded.clients {
            let principals = credentials.kerberos.as_ref().map(sasl::Acceptor::principals);
            info!(
                digest_users = credentials.passwords.len(),
                kerberos_principals = ?principals.unwrap_or_default(),
                "loaded the SASL credentials for clients"
            );
            self.clients.set_credentials(credentials);
        }
        if config.quorum.enabled {
            let (users, kerberos) =
                (loaded.quorum.passwords.len(), loaded.quorum.acceptor.is_some());
            info!(users, kerberos, "loaded the SASL credentials for peers");
        }
        *self.quorum.lock() = Arc::new(loaded.quorum);
        Ok(())
    }
}

/// Returns the time since the Unix epoch, for Kerberos.
pub(crate) fn now() -> Duration {
    SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default()
}

fn poll_until_dropped(watched: &Weak<Authentication>, config: &AuthConfig, mut files: Files) {
    loop {
        thread::sleep(POLL_INTERVAL);
        let Some(authentication) = watched.upgrade() else { return };
        if files.have_changed() {
            files = Files::default();
            if let Err(error) = authentication.load(config, &mut files) {
                warn!("{error:#}; the previous SASL credentials stay in use");
            }
        }
    }
}
