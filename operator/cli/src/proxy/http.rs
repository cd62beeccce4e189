//! The proxy's HTTP endpoints: `/livez`, `/readyz` and `/metrics`. `docs/proxy.md` lists them.

use std::net::SocketAddr;
use std::sync::Arc;

use ::proxy::{Proxy, Reason, Stats};
use anyhow::Result;
use axum::Router;
use axum::extract::State;
use axum::http::StatusCode;
use axum::response::Response;
use axum::routing::get;
use prometheus::{Counter, IntCounter, IntCounterVec, IntGauge, Opts, Registry, TextEncoder};
use tokio::runtime::Handle;

use crate::service;

pub(super) fn serve(address: SocketAddr, proxy: Arc<Proxy>, runtime: &Handle) -> Result<()> {
    let router = Router::new()
        .route("/livez", get(async || "ok\n"))
        .route("/readyz", get(readiness))
        .route("/metrics", get(metrics))
        .with_state(proxy);
    service::serve_http(address, router, runtime)
}

async fn readiness(State(proxy): State<Arc<Proxy>>) -> (StatusCode, String) {
    match proxy.check_servers().await {
        Ok(()) => (StatusCode::OK, "ok\n".to_owned()),
        Err(problems) => (StatusCode::SERVICE_UNAVAILABLE, problems),
    }
}

async fn metrics(State(proxy): State<Arc<Proxy>>) -> Response {
    service::respond(prometheus::TEXT_FORMAT, render(&proxy.stats()))
}

fn render(stats: &Stats) -> prometheus::Result<String> {
    let connections = IntGauge::new("connections", "Open client connections")?;
    connections.set(stats.connections as i64);
    let moves = IntCounter::new("moves_total", "Sessions that moved to another server unnoticed")?;
    moves.inc_by(stats.moves);
    let seconds = Counter::new("move_seconds_total", "The time that those moves took")?;
    seconds.inc_by(stats.move_ms as f64 / 1000.0);
    let closes = Opts::new("closes_total", "Client connections that have ended");
    let closes = IntCounterVec::new(closes, &["reason"])?;
    for reason in Reason::ALL {
        let count = stats.closes.get(&reason).copied().unwrap_or(0);
        closes.with_label_values(&[reason.name()]).inc_by(count);
    }
    let registry = Registry::new_custom(Some("zab_proxy".to_owned()), None)?;
    registry.register(Box::new(connections))?;
    registry.register(Box::new(moves))?;
    registry.register(Box::new(seconds))?;
    registry.register(Box::new(closes))?;
    TextEncoder::new().encode_to_string(&registry.gather())
}
