//! Finds the server on this host from its `zoo.cfg`.

use std::collections::BTreeMap;
use std::path::Path;

use anyhow::{Context, Result};
use client::Tls;
use tls::{ClientAuth, Password, Settings, Store, redact};

use super::address::{self, DEFAULT_PORT};
use crate::endpoint::Endpoint;

/// Where the operator mounts the configuration in a server's pod.
pub(super) const POD_CONFIG: &str = "/conf/zoo.cfg";

struct Keys<'a>(BTreeMap<&'a str, &'a str>);

pub(super) fn read(file: &Path) -> Result<Endpoint> {
    let text =
        std::fs::read(file).with_context(|| format!("cannot read {}", redact::path(file)))?;
    let text = String::from_utf8_lossy(&text);
    Keys::parse(&text).endpoint().with_context(|| format!("cannot use {}", file.display()))
}

impl<'a> Keys<'a> {
    fn parse(text: &'a str) -> Self {
        let lines = text.trim_start_matches('\u{feff}').lines();
        let pairs = lines.filter_map(|line| line.split_once('='));
        let pairs = pairs.map(|(key, value)| (key.trim(), value.trim()));
        Self(pairs.map(|(key, value)| (key.trim_start_matches("zookeeper."), value)).collect())
    }

    fn get(&self, key: &str) -> Option<&'a str> {
        self.0.get(key).copied().filter(|value| !value.is_empty())
    }

    fn is_true(&self, key: &str) -> bool {
        self.get(key).is_some_and(|value| value.eq_ignore_ascii_case("true"))
    }

    /// Prefers plaintext, which works even with an expired certificate. A server that requires
    /// authentication gets TLS, because the certificate is then the only available identity.
    fn endpoint(&self) -> Result<Endpoint> {
        let plain = self.address("clientPort");
        let unified = plain.clone().filter(|_| self.is_true("client.portUnification"));
        match self.address("secureClientPort").or(unified) {
            Some(secure) if plain.is_none() || self.is_true("enforce.auth.enabled") => {
                Ok(Endpoint { tls: Some(self.tls()?), ..address::parse(&secure)? })
            }
            _ => address::parse(&plain.unwrap_or_else(|| format!("127.0.0.1:{DEFAULT_PORT}"))),
        }
    }

    fn address(&self, port_key: &str) -> Option<String> {
        let port = self.get(port_key)?;
        Some(match self.get(&format!("{port_key}Address")).map(|it| it.trim_matches(['[', ']'])) {
            None | Some("0.0.0.0" | "::") => format!("127.0.0.1:{port}"),
            Some(host) if host.contains(':') => format!("[{host}]:{port}"),
            Some(host) => format!("{host}:{port}"),
        })
    }

    /// Uses the server's own stores. Its certificate does not name the loopback address.
    fn tls(&self) -> Result<Tls> {
        let settings = Settings {
            key_store: self.store("ssl.keyStore"),
            trust_store: self.store("ssl.trustStore"),
            client_auth: ClientAuth::None,
            hostname_verification: false,
            ..Settings::default()
        };
        Ok(Tls::from_rustls(tls::Context::load_as_client(&settings)?.client_config()))
    }

    fn store(&self, prefix: &str) -> Option<Store> {
        let get = |name: &str| self.get(&format!("{prefix}.{name}"));
        let file = get("passwordPath").map(|path| Password::File(path.into()));
        let password = file.or_else(|| get("password").map(Password::text));
        Some(Store { password, ..Store::new(get("location")?) })
    }
}
