//! Passes HTTP requests to a handler that uses the state of the core thread.
//!
//! The handlers of axum must be `Send`, so they cannot hold that state themselves.

use std::net::IpAddr;

use axum::Router;
use axum::extract::{ConnectInfo, Request};
use axum::http::StatusCode;
use axum::response::{IntoResponse as _, Response};
use tokio::sync::{mpsc, oneshot};

use super::idle_timeout::Peer;

/// Returns a router that passes every request to `handle`, each in a task of its own. With
/// `only_on`, requests to other local addresses get status 404. Must be called on a `LocalSet`.
pub(crate) fn local_router<F: Future<Output = Response> + 'static>(
    only_on: Option<Vec<IpAddr>>,
    handle: impl Fn(Peer, Request) -> F + 'static,
) -> Router {
    let (requests, mut pending) = mpsc::channel::<(Peer, Request, oneshot::Sender<Response>)>(1);
    tokio::task::spawn_local(async move {
        while let Some((peer, request, respond)) = pending.recv().await {
            let response = handle(peer, request);
            // The client may have disconnected.
            tokio::task::spawn_local(async move { drop(respond.send(response.await)) });
        }
    });
    Router::new().fallback(
        move |ConnectInfo(peer): ConnectInfo<Peer>, request: Request| async move {
            if only_on.is_some_and(|only| !peer.local.is_some_and(|it| only.contains(&it.ip()))) {
                return StatusCode::NOT_FOUND.into_response();
            }
            let (respond, response) = oneshot::channel();
            // If the server is stopping, this drops `respond`.
            drop(requests.send((peer.clone(), request, respond)).await);
            let stopping = (StatusCode::SERVICE_UNAVAILABLE, "the server is stopping\n");
            peer.while_working(response).await.unwrap_or_else(|_| stopping.into_response())
        },
    )
}
