//! Scrapes the `/metrics` and `/status` endpoints of one server.

use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use anyhow::{Context as _, anyhow};
use api::status::{METRICS_PATH, STATUS_PATH, Status};
use http_body_util::{BodyExt, Limited};
use hyper::StatusCode;
use planner::names::ports;
use planner::observed::server_report::ServerReport;
use secrecy::{ExposeSecret, SecretString};
use thiserror::Error;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpStream, ToSocketAddrs};
use tokio::time::timeout;

/// The timeout for connecting. A healthy server in the same cluster accepts immediately.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);
/// The timeout for a whole scrape, including the connection.
pub(crate) const SCRAPE_TIMEOUT: Duration = Duration::from_secs(2);
/// The maximum size of a response. It is far above a real server's, and bounds the memory that a
/// misbehaving pod can consume in the operator.
const BODY_BYTES_MAX: usize = 4 << 20;

/// An HTTP response whose status is not a success.
#[derive(Debug, Error)]
#[error("{path} returned {status}")]
pub(crate) struct StatusError {
    path: String,
    pub(crate) status: StatusCode,
}

/// Scrapes the server at `ip`.
///
/// # Errors
/// Fails if the server is unreachable or a response is invalid.
pub async fn scrape(ip: &str) -> anyhow::Result<ServerReport> {
    let address = address(ip)?;
    let requests = async { futures::join!(get(address, METRICS_PATH), get(address, STATUS_PATH)) };
    let (metrics, status) = timeout(SCRAPE_TIMEOUT, requests)
        .await
        .map_err(|_| anyhow!("no response within {} s", SCRAPE_TIMEOUT.as_secs()))?;
    let report = ServerReport::parse(&metrics?)?;
    // The quorum is judged from `/metrics` alone, and the report says that `/status` is missing.
    let Ok(status) = status else { return Ok(report) };
    Ok(report.with_status(Status::parse(&status)?))
}

/// Returns the address of the HTTP endpoints of the server at `ip`.
pub(crate) fn address(ip: &str) -> anyhow::Result<SocketAddr> {
    let ip: IpAddr = ip.parse().map_err(|_| anyhow!("{ip:?} is not an IP address"))?;
    Ok(SocketAddr::new(ip, u16::try_from(ports::METRICS).expect("the port fits into a u16")))
}

/// Sends an HTTP GET request and returns the response body.
///
/// # Errors
/// Fails if the connection fails or the response is not a successful UTF-8 response.
pub async fn get(address: SocketAddr, path: &str) -> anyhow::Result<String> {
    request(connect(address).await?, &address.to_string(), path, None).await
}

/// Opens a TCP connection.
///
/// # Errors
/// Fails if that fails or takes too long.
pub async fn connect(address: impl ToSocketAddrs) -> anyhow::Result<TcpStream> {
    timeout(CONNECT_TIMEOUT, TcpStream::connect(address))
        .await
        .map_err(|_| anyhow!("failed to connect within {} s", CONNECT_TIMEOUT.as_secs()))?
        .context("failed to connect")
}

/// Like [`get`], on an open `stream` to `host`. `login` is `user:password`.
///
/// # Errors
/// Fails as [`get`] does.
pub async fn request(
    stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
    host: &str,
    path: &str,
    login: Option<&SecretString>,
) -> anyhow::Result<String> {
    let login = login.map(ExposeSecret::expose_secret);
    // Only the outermost of hyper's errors goes into a status, so their causes are dropped.
    let started = client::http::get(stream, host, path, login).await;
    let (response, _connection) = started.map_err(|error| anyhow!("{error}"))?;
    let status = response.status();
    if !status.is_success() {
        return Err(StatusError { path: path.to_owned(), status }.into());
    }
    let body = Limited::new(response.into_body(), BODY_BYTES_MAX).collect().await;
    let bytes = body.map_err(|error| anyhow!("{error}"))?.to_bytes();
    String::from_utf8(bytes.into()).map_err(|_| anyhow!("the response of {path} is not UTF-8"))
}
