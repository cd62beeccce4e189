//! Selects protocol versions and cipher suites by their Java names.

use crate::algorithms::{SUPPORTED, ring_provider};
use crate::error::Error;
use crate::settings::Settings;
use rustls::crypto::CryptoProvider;
use rustls::version::{TLS12, TLS13};
use rustls::{SupportedCipherSuite, SupportedProtocolVersion};

static PROTOCOLS: [(&str, &SupportedProtocolVersion); 2] =
    [("TLSv1.3", &TLS13), ("TLSv1.2", &TLS12)];

/// What the settings enable. Each version has a cipher suite, and each suite has its version.
pub(crate) struct Enabled {
    pub(crate) provider: CryptoProvider,
    pub(crate) versions: Vec<&'static SupportedProtocolVersion>,
}

pub(crate) fn enabled(settings: &Settings) -> Result<Enabled, Error> {
    let prefix = settings.prefix.as_str();
    let is_listed = |list: &[String], name: &str| {
        list.is_empty() || list.iter().any(|listed| listed.trim() == name)
    };
    let protocols = PROTOCOLS.iter().filter(|(name, _)| is_listed(&settings.protocols, name));
    let mut versions: Vec<_> = protocols.map(|(_, version)| *version).collect();
    if versions.is_empty() {
        return Err(Error::new(format!(
            "{prefix}enabledProtocols has no supported protocol. Add TLSv1.3 or TLSv1.2"
        )));
    }
    let mut provider = ring_provider();
    provider.signature_verification_algorithms = *SUPPORTED;
    provider.cipher_suites.retain(|suite| versions.contains(&suite.version()));
    let possible: Vec<_> = provider.cipher_suites.iter().map(java_name).collect();
    provider.cipher_suites.retain(|suite| is_listed(&settings.cipher_suites, &java_name(suite)));
    versions.retain(|version| provider.cipher_suites.iter().any(|it| it.version() == *version));
    if versions.is_empty() {
        return Err(Error::new(format!(
            "{prefix}ciphersuites has no supported cipher suite for the enabled protocols. Remove \
             the key, or add one of {}",
            possible.join(", ")
        )));
    }
    Ok(Enabled { provider, versions })
}

/// Returns the listed protocols and cipher suites that are not supported.
pub(crate) fn unsupported(settings: &Settings) -> Vec<&str> {
    let mut known: Vec<_> = rustls::crypto::ring::ALL_CIPHER_SUITES.iter().map(java_name).collect();
    known.extend(PROTOCOLS.iter().map(|(name, _)| (*name).to_owned()));
    let listed = settings.protocols.iter().chain(&settings.cipher_suites).map(|name| name.trim());
    listed.filter(|name| !known.iter().any(|known| known == name)).collect()
}

fn java_name(suite: &SupportedCipherSuite) -> String {
    suite.suite().as_str().unwrap_or_default().replace("TLS13_", "TLS_")
}
