//! Decides which HTTP requests may use the session.
//!
//! Other users of the host and every open web page can reach a loopback port.

use std::cell::Cell;

use anyhow::{Context as _, Result};
use axum::http::{HeaderMap, StatusCode};
use subtle::ConstantTimeEq as _;

/// The header with the token. A cookie would also go to the other ports of the host.
pub(super) const TOKEN_HEADER: &str = "zab-token";

pub(super) type Refusal = (StatusCode, &'static str);

pub(super) struct Access {
    pub(super) token: String,
    /// The token in the browser's arguments. It works once, because other users can read those.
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

impl Access {
    pub(super) fn check_token(&self, headers: &HeaderMap) -> Result<(), Refusal> {
        let given = text(headers, TOKEN_HEADER).unwrap_or_default();
        let is_given = |token: &String| bool::from(token.as_bytes().ct_eq(given.as_bytes()));
        let mut launch_token = self.launch_token.take();
        let is_launch = launch_token.take_if(|token| is_given(token)).is_some();
        self.launch_token.set(launch_token);
        match is_launch || is_given(&self.token) {
            true => Ok(()),
            false => Err((StatusCode::UNAUTHORIZED, "open the link that `zab ui` printed")),
        }
    }
}
