//! The archiver's HTTP endpoints: `/livez`, `/status` and `/metrics`.

use std::net::SocketAddr;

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
    let listener = runtime.block_on(TcpListener::bind(address));
    let listener = listener.with_context(|| format!("cannot listen on {address}"))?;
    let router = Router::new()
        .route("/livez", get(async || "ok\n"))
        .route("/status", get(status))
        .route("/metrics", get(render_metrics))
        .with_state(monitor);
    runtime.spawn(axum::serve(listener, router).into_future());
    Ok(())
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
