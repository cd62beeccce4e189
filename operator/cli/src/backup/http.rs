//! The archiver's HTTP endpoints: `/livez`, `/status` and `/metrics`.

use std::net::{Ipv6Addr, SocketAddr};

use ::backup::archiver::Monitor;
use anyhow::{Context as _, Result};
use axum::Router;
use axum::extract::State;
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use tokio::net::TcpListener;
use tokio::runtime::Handle;

use super::metrics;

/// Serves the endpoints on the runtime's thread, so that compression never delays a probe.
pub(super) fn serve(address: SocketAddr, monitor: Monitor, runtime: &Handle) -> Result<()> {
    let listener = runtime.block_on(bind(address));
    let listener = listener.with_context(|| format!("cannot listen on {address}"))?;
    let router = Router::new()
        .route("/livez", get(async || "ok\n"))
        .route("/status", get(status))
        .route("/metrics", get(render_metrics))
        .with_state(monitor);
    runtime.spawn(axum::serve(listener, router).into_future());
    Ok(())
}

/// As in the server, `0.0.0.0` means all IPv4 and IPv6 addresses, because a cluster may be
/// IPv6-only.
async fn bind(address: SocketAddr) -> std::io::Result<TcpListener> {
    // This socket accepts IPv4 connections too. Binding it fails on a host without IPv6.
    if address.ip().is_unspecified()
        && let Ok(listener) = TcpListener::bind((Ipv6Addr::UNSPECIFIED, address.port())).await
    {
        return Ok(listener);
    }
    TcpListener::bind(address).await
}

async fn status(State(monitor): State<Monitor>) -> Response {
    respond("application/json", serde_json::to_string(&monitor.status()).map(|json| json + "\n"))
}

async fn render_metrics(State(monitor): State<Monitor>) -> Response {
    respond("text/plain; version=0.0.4", metrics::render(&monitor.status()))
}

fn respond(content_type: &'static str, body: Result<String, impl ToString>) -> Response {
    match body {
        Ok(body) => ([(header::CONTENT_TYPE, content_type)], body).into_response(),
        Err(error) => (StatusCode::INTERNAL_SERVER_ERROR, error.to_string()).into_response(),
    }
}

#[cfg(test)]
mod tests {
    use std::net::{IpAddr, Ipv4Addr, TcpListener, TcpStream};

    use super::*;

    #[tokio::test]
    async fn wildcard_address_has_every_address_family_of_the_host() {
        let listener = bind((Ipv4Addr::UNSPECIFIED, 0).into()).await.unwrap();
        let port = listener.local_addr().unwrap().port();
        for host in [IpAddr::from(Ipv4Addr::LOCALHOST), Ipv6Addr::LOCALHOST.into()] {
            let exists = TcpListener::bind((host, 0)).is_ok();
            assert_eq!(TcpStream::connect((host, port)).is_ok(), exists, "{host}");
        }
    }
}
