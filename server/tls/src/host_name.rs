//! Decides whether a certificate names a host, by the rules of Apache ZooKeeper or of curl. It
//! never asks DNS.

use rustls::pki_types::ServerName;
use std::io;
use std::net::IpAddr;

/// The names of a certificate.
#[derive(Debug, Default)]
pub(crate) struct Names {
    pub(crate) dns: Vec<String>,
    pub(crate) addresses: Vec<IpAddr>,
    /// The common name, if the certificate has no DNS name and no address, not even a broken one.
    pub(crate) common: Option<String>,
}

impl Names {
    pub(crate) fn contains(&self, host: &str) -> bool {
        if let Some(address) = address(host) {
            return self.addresses.iter().any(|it| it.to_canonical() == address)
                || self.common.as_deref().and_then(self::address) == Some(address);
        }
        let host = host.strip_suffix('.').unwrap_or(host).to_ascii_lowercase();
        !host.is_empty() && self.dns.iter().chain(&self.common).any(|name| matches(name, &host))
    }

    /// Like [`Self::contains`], by curl's rules. A `*` stands only for the whole first label of at
    /// least three, and an IPv4 address differs from its IPv6 form.
    pub(crate) fn contains_strictly(&self, host: &str) -> bool {
        if let Ok(address) = host.parse::<IpAddr>() {
            return self.addresses.contains(&address)
                || self.common.as_ref().is_some_and(|it| it.parse() == Ok(address));
        }
        let host = host.strip_suffix('.').unwrap_or(host).to_ascii_lowercase();
        let is_valid = |name: &&String| match name.strip_prefix("*.") {
            Some(domain) => domain.trim_end_matches('.').contains('.'),
            None => !name.contains('*'),
        };
        self.dns.iter().chain(&self.common).filter(is_valid).any(|name| matches(name, &host))
    }

    pub(crate) fn list(&self) -> Vec<String> {
        let addresses = self.addresses.iter().map(ToString::to_string);
        self.dns.iter().chain(&self.common).cloned().chain(addresses).collect()
    }
}

/// A `*` stands for all or part of one label.
fn matches(pattern: &str, host: &str) -> bool {
    let pattern = pattern.strip_suffix('.').unwrap_or(pattern).to_ascii_lowercase();
    match pattern.split_once('*') {
        Some((prefix, suffix)) => host
            .strip_prefix(prefix)
            .and_then(|rest| rest.strip_suffix(suffix))
            .is_some_and(|covered| !covered.contains('.')),
        None => pattern == host,
    }
}

fn address(host: &str) -> Option<IpAddr> {
    let bare = host.strip_prefix('[').and_then(|rest| rest.strip_suffix(']')).unwrap_or(host);
    bare.parse().ok().map(|address: IpAddr| address.to_canonical())
}

/// Converts a DNS name or an IP address into the form that rustls takes.
///
/// # Errors
///
/// Fails if `host` is neither.
pub fn server_name(host: &str) -> io::Result<ServerName<'static>> {
    match address(host) {
        Some(address) => Ok(address.into()),
        None => ServerName::try_from(host.to_owned()).map_err(|_| {
            let message = format!("{host:?} is neither a DNS name nor an IP address");
            io::Error::new(io::ErrorKind::InvalidInput, message)
        }),
    }
}
