//! Authorizes a request, limits the concurrent responses, and runs the route.

use std::io;
use std::net::SocketAddr;
use std::rc::Rc;

use axum::http::StatusCode;
use store::formats::stream::{INFO_PATH, SNAPSHOT_PATH, TRANSACTIONS_PATH};
use tokio::sync::{Semaphore, SemaphorePermit};

use super::access;
use super::history::History;
use super::request::Request;
use super::response::{Headers, Refusal, Response};
use super::snapshot::Snapshot;
use super::transactions::Transactions;
use crate::admin::auth::Superusers;
use crate::admin::sources::Sources;
use crate::clients::listener::Word;
use crate::clients::socket::Socket;

/// The first bytes of a request. As a frame length they would mean more than 1 GB.
pub(crate) const REQUEST_START: [u8; 4] = *b"GET ";

/// The snapshots that are sent at the same time. Each keeps the znodes that change meanwhile.
const SNAPSHOTS_MAX: usize = 2;

/// The transaction streams that are open at the same time.
const STREAMS_MAX: usize = 8;

/// The state of the routes.
pub(crate) struct BackupSource {
    sources: Rc<Sources>,
    snapshots: Semaphore,
    streams: Semaphore,
}

/// The response to an accepted request.
enum Content<'a> {
    Info(Headers),
    Snapshot(Snapshot, SemaphorePermit<'a>),
    Transactions(Box<Transactions>, SemaphorePermit<'a>),
}

impl BackupSource {
    pub(crate) fn new(sources: Rc<Sources>) -> Self {
        let (snapshots, streams) = (Semaphore::new(SNAPSHOTS_MAX), Semaphore::new(STREAMS_MAX));
        Self { sources, snapshots, streams }
    }

    /// Serves a connection that starts with [`REQUEST_START`], until the server stops at the
    /// latest.
    pub(crate) async fn serve(&self, mut socket: Socket, start: Word) {
        let Word { received, address, subject, mut handshake_slot, gate, .. } = start;
        let serve = async {
            let request = tokio::select! {
                request = Request::read(&mut socket, received) => request?,
                () = handshake_slot.evicted() => return Ok(()),
            };
            drop(handshake_slot);
            match self.accept(&request, address, subject.as_deref()).await {
                Ok(content) => send(content, socket, address).await,
                Err(refusal) => Response::new(socket).refuse(&refusal).await,
            }
        };
        tokio::select! {
            served = serve => if let Err(error) = served {
                tracing::debug!(%address, %error, "an HTTP connection to the client port failed");
            },
            () = gate.closed() => {}
        }
    }

    async fn accept(
        &self,
        request: &Request,
        address: SocketAddr,
        subject: Option<&str>,
    ) -> Result<Content<'_>, Refusal> {
        let path = request.path.as_str();
        if ![INFO_PATH, SNAPSHOT_PATH, TRANSACTIONS_PATH].contains(&path) {
            let message = "this is a client port, which serves HTTP only for backups; /status and \
                           /metrics are on metricsProvider.httpPort";
            return Err(Refusal::new(StatusCode::NOT_FOUND, message));
        }
        let superusers = Superusers::of(&self.sources.config.process);
        let user = access::authorize(superusers, request.credentials.as_ref(), subject);
        let user = user.inspect_err(|refusal| {
            tracing::warn!(%address, path, why = refusal.message, "backup request refused");
        })?;
        let history = History::new(&self.sources)?;
        if path == INFO_PATH {
            return Ok(Content::Info(history.headers));
        }
        tracing::info!(%address, path, ?user, "backup request authorized");
        if path == SNAPSHOT_PATH {
            let permit = admit(&self.snapshots, SNAPSHOTS_MAX, "snapshots")?;
            return Ok(Content::Snapshot(Snapshot::take(history).await?, permit));
        }
        let permit = admit(&self.streams, STREAMS_MAX, "transaction streams")?;
        Ok(Content::Transactions(Box::new(Transactions::open(history, request).await?), permit))
    }
}

fn admit<'a>(limit: &'a Semaphore, max: usize, what: &str) -> Result<SemaphorePermit<'a>, Refusal> {
    limit.try_acquire().map_err(|_| {
        let message = format!("the server is already sending {max} {what}; try again later");
        Refusal::new(StatusCode::TOO_MANY_REQUESTS, message)
    })
}

async fn send(content: Content<'_>, socket: Socket, address: SocketAddr) -> io::Result<()> {
    match content {
        Content::Info(headers) => {
            let mut response = Response::new(socket);
            response.begin(headers).await?;
            response.finish().await?;
        }
        Content::Snapshot(snapshot, _permit) => match snapshot.send(socket).await {
            Ok(()) => tracing::info!(%address, "sent a snapshot for a backup"),
            Err(error) => tracing::warn!(%address, %error, "failed to send a backup's snapshot"),
        },
        Content::Transactions(stream, _permit) => {
            let end = stream.send(Response::new(socket)).await;
            let why = end.map_or_else(|error| error.to_string(), |refusal| refusal.message);
            tracing::info!(%address, why, "the transaction stream of a backup has ended");
        }
    }
    Ok(())
}
