//! What the commands that keep running share: their log, their ports and their stop signals.

use std::collections::VecDeque;
use std::io::{self, IsTerminal as _};
use std::net::{Ipv6Addr, SocketAddr};

use anyhow::{Context as _, Result};
use axum::Router;
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse as _, Response};
use hyper::server::conn::http1;
use hyper_util::rt::TokioIo;
use hyper_util::service::TowerToHyperService;
use tokio::net::TcpListener;
use tokio::runtime::Handle;
use tokio::signal::unix::{SignalKind, signal};
use tokio::task::JoinHandle;
use tracing_subscriber::EnvFilter;

/// The most HTTP connections at a time, as on a server. Probes and scrapers need only a few.
const HTTP_CONNECTIONS_MAX: usize = 32;

/// Logs to standard error. `RUST_LOG` replaces `filter`.
pub(crate) fn start_logging(filter: &str, is_json: bool) {
    let filter = EnvFilter::try_from_default_env().unwrap_or_else(|_| EnvFilter::new(filter));
    let log = tracing_subscriber::fmt()
        .with_env_filter(filter)
        .with_target(false)
        .with_ansi(io::stderr().is_terminal())
        .with_writer(io::stderr);
    if is_json { log.json().init() } else { log.init() }
}

/// Returns a future that completes on SIGTERM or SIGINT. The signals no longer end the process.
pub(crate) fn stop_signal(runtime: &Handle) -> Result<impl Future<Output = ()> + use<>> {
    let _context = runtime.enter();
    let mut terminate = signal(SignalKind::terminate()).context("cannot handle SIGTERM")?;
    let mut interrupt = signal(SignalKind::interrupt()).context("cannot handle SIGINT")?;
    Ok(async move {
        tokio::select! {
            _ = terminate.recv() => {}
            _ = interrupt.recv() => {}
        }
    })
}

pub(crate) fn listen(address: SocketAddr, runtime: &Handle) -> Result<TcpListener> {
    runtime.block_on(bind(address)).with_context(|| format!("cannot listen on {address}"))
}

/// Serves `router` in the background. At the limit, a new connection closes the oldest one, so that
/// idle connections cannot make a probe fail.
pub(crate) fn serve_http(address: SocketAddr, router: Router, runtime: &Handle) -> Result<()> {
    let mut listener = listen(address, runtime)?;
    runtime.spawn(async move {
        let mut open = VecDeque::<JoinHandle<_>>::new();
        loop {
            let (socket, _) = axum::serve::Listener::accept(&mut listener).await;
            open.retain(|task| !task.is_finished());
            if open.len() >= HTTP_CONNECTIONS_MAX
                && let Some(oldest) = open.pop_front()
            {
                oldest.abort();
            }
            let service = TowerToHyperService::new(router.clone());
            let connection = http1::Builder::new().serve_connection(TokioIo::new(socket), service);
            open.push_back(tokio::spawn(connection));
        }
    });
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

pub(crate) fn respond(content_type: &'static str, body: Result<String, impl ToString>) -> Response {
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
