//! A minimal blocking HTTP client for the endpoints of the server and the operator.

use std::net::SocketAddr;
use std::time::Duration;

use anyhow::{Context as _, Result};
use testkit::raw_client::exchange;

/// The connect timeout and the read timeout.
const TIMEOUT: Duration = Duration::from_secs(2);

/// Sends a GET request and returns the status code and body.
///
/// # Errors
/// Fails if connecting or reading takes more than two seconds, or if the response is malformed.
pub fn get(address: SocketAddr, path: &str) -> Result<(u16, String)> {
    request(address, path, "HTTP/1.1")
}

/// Like [`get`], for a server that sends large bodies in chunks. HTTP/1.0 has no chunks.
///
/// # Errors
/// As [`get`].
pub fn get_unchunked(address: SocketAddr, path: &str) -> Result<(u16, String)> {
    request(address, path, "HTTP/1.0")
}

fn request(address: SocketAddr, path: &str, version: &str) -> Result<(u16, String)> {
    let request = format!("GET {path} {version}\r\nHost: {address}\r\nConnection: close\r\n\r\n");
    let response = exchange(address, &request, TIMEOUT)?;
    let (head, body) =
        response.split_once("\r\n\r\n").context("the HTTP response has no header")?;
    let status = head.split(' ').nth(1).context("the HTTP response has no status code")?;
    Ok((status.parse()?, body.to_owned()))
}
