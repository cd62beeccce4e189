//! A minimal blocking HTTP client for the endpoints of the server and the operator.

use std::net::SocketAddr;
use std::time::Duration;

use anyhow::{Context as _, Result};
use testkit::raw_client::http_within;

pub use self::get as get_unchunked;

/// The connect timeout and the read timeout.
const TIMEOUT: Duration = Duration::from_secs(2);

/// Sends a GET request and returns the status code and body.
///
/// # Errors
/// Fails if connecting or reading takes more than two seconds, or if the response is malformed.
pub fn get(address: SocketAddr, path: &str) -> Result<(u16, String)> {
    let host = format!("Host: {address}\r\n");
    let (head, body) = http_within(TIMEOUT, address, &format!("GET {path}"), &host, &[])?;
    let status = head.split(' ').nth(1).context("the HTTP response has no status code")?;
    Ok((status.parse()?, String::from_utf8(body)?))
}
