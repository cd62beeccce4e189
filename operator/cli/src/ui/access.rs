//! Decides which HTTP requests may use the session.
//!
//! Other users of the host and every open web page can reach a loopback port.

use std::cell::Cell;
use std::net::SocketAddr;

use anyhow::{Context as _, Result};
use axum::http::{HeaderMap, StatusCode};
use subtle::ConstantTimeEq as _;

/// The header with the token. A cookie would also go to the other ports of the host.
pub(super) const TOKEN_HEADER: &str = "zab-token";

pub(super) type Refusal = (StatusCode, &'static str);

pub(super) struct Access {
    pub(super) token: String,
    /// The token in the browser's arguments. Other users can read those, so it works only once, and
    /// only for this user.
    pub(super) launch_token: Cell<Option<String>>,
    pub(super) may_write: bool,
}

pub(super) fn random_token() -> Result<String> {
    let mut bytes = [0; 16];
    getrandom::fill(&mut bytes).ok().context("the system provides no random bytes")?;
    Ok(format!("{:032x}", u128::from_be_bytes(bytes)))
}

fn text<'a>(headers: &'a HeaderMap, name: &str) -> Option<&'a str> {
    headers.get(name).map(|value| value.to_str().unwrap_or_default())
}

/// Refuses the pages of other sites, also if their name resolves to loopback. Any port is accepted,
/// because an SSH tunnel may change it.
pub(super) fn check_site(headers: &HeaderMap) -> Result<(), Refusal> {
    let host = text(headers, "host").unwrap_or_default();
    let name = host.rsplit_once(':').map_or(host, |(name, _)| name);
    if !["127.0.0.1", "localhost", "[::1]"].contains(&name) {
        return Err((StatusCode::FORBIDDEN, "the Host must be 127.0.0.1 or localhost"));
    }
    match text(headers, "origin") {
        Some(origin) if origin.strip_prefix("http://") != Some(host) => {
            Err((StatusCode::FORBIDDEN, "the request comes from another site"))
        }
        _ => Ok(()),
    }
}

/// Whether Linux shows an open connection from `peer` that belongs to this user. Root counts too,
/// because it relays the connections of WSL.
fn is_own(peer: SocketAddr) -> bool {
    // On macOS, `open` passes the link on without arguments that could be read.
    let Ok(sockets) = std::fs::read_to_string("/proc/net/tcp") else { return true };
    let sockets = sockets + &std::fs::read_to_string("/proc/net/tcp6").unwrap_or_default();
    has_owner(&sockets, peer.port(), rustix::process::geteuid().as_raw())
}

/// Whether all connected sockets with the local `port` belong to `user` or root, and there is one.
fn has_owner(sockets: &str, port: u16, user: u32) -> bool {
    const ESTABLISHED: &str = "01";
    let port = format!(":{port:04X}");
    let owner = |line: &str| match Vec::from_iter(line.split_whitespace())[..] {
        [_, local, _, state, _, _, _, owner, ..] if local.ends_with(&port) => {
            Some((state == ESTABLISHED, owner.parse().is_ok_and(|it| [0, user].contains(&it))))
        }
        _ => None,
    };
    let found = Vec::from_iter(sockets.lines().filter_map(owner));
    found.iter().any(|(is_open, _)| *is_open) && found.iter().all(|(_, is_own)| *is_own)
}

impl Access {
    pub(super) fn check_token(&self, headers: &HeaderMap, peer: SocketAddr) -> Result<(), Refusal> {
        let given = text(headers, TOKEN_HEADER).unwrap_or_default();
        let is_given = |token: &String| bool::from(token.as_bytes().ct_eq(given.as_bytes()));
        let mut launch_token = self.launch_token.take();
        let is_launch = launch_token.take_if(|token| is_given(token) && is_own(peer)).is_some();
        self.launch_token.set(launch_token);
        match is_launch || is_given(&self.token) {
            true => Ok(()),
            false => Err((StatusCode::UNAUTHORIZED, "open the link that `zab ui` printed")),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn launch_token_is_only_for_an_open_socket_of_the_same_user() {
        let socket = |state: &str, user: u32| {
            format!("0: 0100007F:C350 0100007F:1F90 {state} 0:0 00:0 0 {user} 0 77 1\n")
        };
        assert!(has_owner(&socket("01", 1000), 50_000, 1000));
        assert!(!has_owner(&socket("01", 1001), 50_000, 1000));
        assert!(!has_owner(&(socket("01", 0) + &socket("01", 1001)), 50_000, 1000));
        // A closed socket shows root as its owner.
        assert!(!has_owner(&socket("05", 0), 50_000, 1000));
        assert!(!has_owner(&socket("01", 1000), 50_001, 1000));
    }
}
