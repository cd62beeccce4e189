//! The archiver's HTTP endpoints: `/livez`, `/status` and `/metrics`.

use std::net::SocketAddr;

use ::backup::archiver::Monitor;
use anyhow::Result;
use axum::Router;
use axum::extract::State;
use axum::response::Response;
use axum::routing::get;
use tokio::runtime::Handle;

use super::metrics;
use crate::service::{respond, serve_http};

/// Serves the endpoints on the runtime's thread, so that compression never delays a probe.
pub(super) fn serve(address: SocketAddr, monitor: Monitor, runtime: &Handle) -> Result<()> {
    let router = Router::new()
        .route("/livez", get(async || "ok\n"))
        .route("/status", get(status))
        .route("/metrics", get(render_metrics))
        .with_state(monitor);
    serve_http(address, router, runtime)
}

async fn status(State(monitor): State<Monitor>) -> Response {
    respond("application/json", serde_json::to_string(&monitor.status()).map(|json| json + "\n"))
}

async fn render_metrics(State(monitor): State<Monitor>) -> Response {
    respond("text/plain; version=0.0.4", metrics::render(&monitor.status()))
}
