//! Finds the server on this host from its `zoo.cfg`.

use std::collections::{BTreeMap, BTreeSet};
use std::env;
use std::fmt::Display;
use std::net::IpAddr;
use std::path::Path;

use anyhow::{Context, Result, anyhow};
use client::Tls;
use membership::{Member, WILDCARD_HOST, parse_id};
use tls::{ClientAuth, Password, Settings, Store, redact, small_file};

use super::address;
use crate::endpoint::Endpoint;

/// Where the operator mounts the configuration in a server's pod.
pub(super) const POD_CONFIG: &str = "/conf/zoo.cfg";

/// The variables that override the server's ports, each with its key.
const PORT_VARIABLES: [(&str, &str); 2] =
    [("ZAB_CLIENT_PORT", "clientPort"), ("ZAB_SECURE_CLIENT_PORT", "secureClientPort")];

struct Keys(BTreeMap<String, String>);

/// With `has_address`, the caller replaces the address, so the file need not name a port.
pub(super) fn read(file: &Path, has_address: bool) -> Result<Endpoint> {
    let mut keys = Keys::read(file)?;
    for (variable, key) in PORT_VARIABLES {
        // Kubernetes sets such a variable to a URL for a Service that is named `zab-client`.
        if let Some(port) = env::var(variable).ok().filter(|text| text.parse::<u16>().is_ok()) {
            keys.0.insert(key.to_owned(), port);
        }
    }
    if has_address && keys.get("clientPort").or(keys.get("secureClientPort")).is_none() {
        return Ok(Endpoint::default());
    }
    keys.endpoint(has_address).with_context(|| format!("cannot use {}", file.display()))
}

impl Keys {
    fn read(file: &Path) -> Result<Self> {
        let bytes = small_file::read(file)
            .with_context(|| format!("cannot read {}", redact::path(file)))?;
        let bytes = bytes.strip_prefix("\u{feff}".as_bytes()).unwrap_or(&bytes);
        let lines = membership::properties::parse(bytes)
            .map_err(|error| anyhow!("{}:{}: {}", file.display(), error.line, error.message))?;
        let pairs = lines.iter().map(|line| {
            let key = line.key.trim().trim_start_matches("zookeeper.");
            (key.to_owned(), line.value.trim().to_owned())
        });
        Ok(Self(pairs.collect()))
    }

    fn get(&self, key: &str) -> Option<&str> {
        self.0.get(key).map(String::as_str).filter(|value| !value.is_empty())
    }

    fn is_true(&self, key: &str) -> bool {
        self.get(key).is_some_and(|value| value.eq_ignore_ascii_case("true"))
    }

    /// Prefers plaintext, which works even with an expired certificate. A server that requires
    /// authentication gets TLS, because the certificate is then the only available identity. With
    /// `has_address`, a password may leave this host, so a port that accepts both gets TLS too.
    fn endpoint(&self, has_address: bool) -> Result<Endpoint> {
        let [plain, secure] = match ["clientPort", "secureClientPort"].map(|key| self.address(key))
        {
            // Beside one of these keys, the address in a `server.N` line may be only advertised.
            [None, None] => self.addresses_in_own_line()?,
            addresses => addresses,
        };
        let unified = plain.clone().filter(|_| self.is_true("client.portUnification"));
        let needs_tls = plain.is_none()
            || self.is_true("enforce.auth.enabled")
            || (has_address && unified.is_some());
        match secure.or(unified) {
            Some(secure) if needs_tls => {
                Ok(Endpoint { tls: Some(self.tls()?), ..address::parse(&secure)? })
            }
            _ => address::parse(&plain.context(
                "it names no client port. Expected clientPort, secureClientPort, or a port after \
                 `;` in this server's server.N line. Add --server HOST:PORT",
            )?),
        }
    }

    fn address(&self, port_key: &str) -> Option<String> {
        let host = self.get(&format!("{port_key}Address")).unwrap_or(WILDCARD_HOST);
        Some(reachable(host.trim_matches(['[', ']']), self.get(port_key)?))
    }

    /// Returns the addresses for plaintext and for TLS in this server's `server.N` line, which may
    /// be in another file.
    fn addresses_in_own_line(&self) -> Result<[Option<String>; 2]> {
        let dynamic = self.get("dynamicConfigFile").map(|file| Self::read(Path::new(file)));
        let dynamic = dynamic.transpose()?;
        let mut clients = BTreeMap::new();
        for (key, line) in &dynamic.as_ref().unwrap_or(self).0 {
            if let Some(id) = key.strip_prefix("server.").and_then(parse_id) {
                let member = Member::parse(line).with_context(|| key.clone())?;
                let addresses = [member.client, member.secure_client];
                let local = addresses.map(|address| address.map(|it| reachable(&it.host, it.port)));
                clients.insert(id, local);
            }
        }
        // The id makes no difference then, and `dataDir` may be closed to this user.
        if BTreeSet::from_iter(clients.values()).len() <= 1 {
            return Ok(clients.into_values().next().unwrap_or_default());
        }
        let file = Path::new(self.get("dataDir").unwrap_or_default()).join("myid");
        let text = small_file::read_text(&file)
            .with_context(|| format!("cannot read the server's id from {}", file.display()))?;
        Ok(parse_id(text.trim()).and_then(|id| clients.remove(&id)).unwrap_or_default())
    }

    /// Uses the server's own stores. Its certificate does not name the loopback address.
    fn tls(&self) -> Result<Tls> {
        // A server with a separate trust store for clients may refuse its own certificate.
        let has_separate_stores = self.get("ssl.server.trustStore.location").is_some()
            && !self.is_true("zab.ignoreNewerTlsKeys");
        let client_store = self.store("ssl.client.keyStore").filter(|_| has_separate_stores);
        let settings = Settings {
            key_store: client_store.or_else(|| self.store("ssl.keyStore")),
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

/// Returns the address at which this host reaches a server that listens on `host`.
fn reachable(host: &str, port: impl Display) -> String {
    if host.parse::<IpAddr>().is_ok_and(|address| address.is_unspecified()) {
        format!("127.0.0.1:{port}")
    } else if host.contains(':') {
        format!("[{host}]:{port}")
    } else {
        format!("{host}:{port}")
    }
}
