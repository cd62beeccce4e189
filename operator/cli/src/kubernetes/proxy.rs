//! Chooses the proxy for the API server from the environment, by the rules of kubectl, which are
//! those of Go's `net/http`.

use std::net::IpAddr;

use hyper::Uri;

/// Returns the URL of the proxy for `server`. `variable` reads the environment.
pub(super) fn for_server(
    server: &Uri,
    variable: impl Fn(&str) -> Option<String>,
) -> Option<String> {
    let nonempty = |name: &str| variable(name).filter(|value| !value.trim().is_empty());
    let read = |name: &str| nonempty(name).or_else(|| nonempty(&name.to_lowercase()));
    let (name, default_port) = match server.scheme_str() {
        Some("http") => ("HTTP_PROXY", 80),
        _ => ("HTTPS_PROXY", 443),
    };
    let proxy = read(name)?.trim().to_owned();
    let host = server.host()?.trim_matches(['[', ']']).to_lowercase();
    let port = server.port_u16().unwrap_or(default_port);
    let exceptions = read("NO_PROXY").unwrap_or_default().to_lowercase();
    let is_direct = host == "localhost"
        || address(&host).is_some_and(|it| it.is_loopback())
        || exceptions.split(',').any(|entry| matches(entry.trim(), &host, port));
    (!is_direct).then(|| if proxy.contains("://") { proxy } else { format!("http://{proxy}") })
}

fn address(text: &str) -> Option<IpAddr> {
    text.trim_matches(['[', ']']).parse().ok().map(|it: IpAddr| it.to_canonical())
}

/// Whether an entry of `NO_PROXY` names the server. An invalid entry names none.
fn matches(entry: &str, host: &str, port: u16) -> bool {
    if let Some((network, bits)) = entry.split_once('/') {
        let common_bits = match (address(network), address(host)) {
            (Some(IpAddr::V4(one)), Some(IpAddr::V4(other))) => {
                (one.to_bits() ^ other.to_bits()).leading_zeros()
            }
            (Some(IpAddr::V6(one)), Some(IpAddr::V6(other))) => {
                (one.to_bits() ^ other.to_bits()).leading_zeros()
            }
            _ => return false,
        };
        return bits.parse().is_ok_and(|bits: u32| bits <= common_bits);
    }
    let name = match entry.rsplit_once(':').filter(|_| address(entry).is_none()) {
        Some((_, wanted)) if !wanted.is_empty() && wanted.parse() != Ok(port) => return false,
        Some((name, _)) => name,
        None => entry,
    };
    let name = name.strip_prefix('*').filter(|rest| rest.starts_with('.')).unwrap_or(name);
    match (address(host), host.strip_suffix(name)) {
        _ if entry == "*" => true,
        (Some(host), _) => address(name) == Some(host),
        (None, Some(start)) if !name.is_empty() => {
            start.is_empty() || start.ends_with('.') || name.starts_with('.')
        }
        (None, _) => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_proxy_names_hosts_domains_ports_and_networks() {
        let proxy = |server: &str, no_proxy: &str| {
            for_server(&server.parse().unwrap(), |name| match name {
                "https_proxy" => Some("proxy:3128".to_owned()),
                "NO_PROXY" => Some(String::new()),
                "no_proxy" => Some(no_proxy.to_owned()),
                _ => None,
            })
        };
        for (server, direct, proxied) in [
            (
                "https://api.Example.com:6443",
                "*|a,*|API.example.com|example.com,|, a ,, .example.com |*.com|example.com:6443",
                ",|ample.com|.api.example.com|example.com:443|10.0.0.0/8|a b|:6443|*example.com",
            ),
            (
                "https://10.1.2.3",
                "10.1.2.3|10.1.2.3:443|10.0.0.0/8|10.1.2.3/32|0.0.0.0/0|*",
                "10.1.2.30|.2.3|10.1.2.3:6443|10.0.0.0/16|10.1.2.3/33|::/0|10.0.0.0/",
            ),
            ("https://[fd00::1]:6443", "fd00::1|[fd00:0::1]:6443|fd00::/8", "[fd00::1]:1|fe00::/8"),
        ] {
            for entries in direct.split('|') {
                assert_eq!(proxy(server, entries), None, "{server} with {entries:?}");
            }
            for entries in proxied.split('|') {
                assert_eq!(proxy(server, entries).unwrap(), "http://proxy:3128", "{entries:?}");
            }
        }
        for server in ["https://localhost:6443", "https://127.0.0.2", "http://api.example.com"] {
            assert_eq!(proxy(server, ""), None, "{server}");
        }
    }
}
