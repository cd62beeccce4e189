//! Accepts the connections of an HTTP port, with or without TLS.
//!
//! TLS runs on top of the port's connection limits and idle timeout, so they cover handshakes too.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;

use axum::extract::connect_info::Connected;
use axum::serve::{IncomingStream, Listener};
use tls::{ClientAuth, Stream, Transport};
use tokio::task::JoinSet;

use super::idle_timeout::{IdleTimeoutListener, IdleTimeoutStream, Peer};
use crate::network::handshake_thread::HandshakeThread;

/// How an HTTP port uses TLS.
#[derive(Clone, Debug)]
pub struct Https {
    /// The stores.
    pub context: tls::Context,
    /// Whether a TLS client must present a certificate.
    pub client_auth: ClientAuth,
    /// Whether the port serves plain HTTP too.
    pub allows_plain: bool,
}

type Connection = (Stream<IdleTimeoutStream>, SocketAddr);

/// A listener that yields a TLS connection only after its handshake.
pub(super) struct Connections {
    sockets: IdleTimeoutListener,
    https: Option<(Https, Arc<HandshakeThread>)>,
    handshakes: JoinSet<Option<Connection>>,
}

impl Connections {
    pub(super) fn new(sockets: IdleTimeoutListener, https: Option<Https>) -> io::Result<Self> {
        let https = match https {
            Some(https) => Some((https, Arc::new(HandshakeThread::start("http-handshake")?))),
            None => None,
        };
        Ok(Self { sockets, https, handshakes: JoinSet::new() })
    }
}

impl Listener for Connections {
    type Io = Stream<IdleTimeoutStream>;
    type Addr = SocketAddr;

    async fn accept(&mut self) -> Connection {
        loop {
            let (socket, address) = tokio::select! {
                biased;
                Some(done) = self.handshakes.join_next() => match done {
                    Ok(Some(connection)) => return connection,
                    Ok(None) | Err(_) => continue,
                },
                accepted = self.sockets.accept() => accepted,
            };
            let Some((https, thread)) = self.https.clone() else {
                return (Stream::Plain(socket), address);
            };
            self.handshakes.spawn(async move {
                let stream = secure(https, &thread, socket).await;
                Some((stream.inspect_err(|error| log_failure(error, address)).ok()?, address))
            });
        }
    }

    fn local_addr(&self) -> io::Result<SocketAddr> {
        self.sockets.local_addr()
    }
}

impl Connected<IncomingStream<'_, Connections>> for Peer {
    fn connect_info(incoming: IncomingStream<'_, Connections>) -> Self {
        let stream = incoming.io();
        let tls = stream.is_tls().then(|| stream.peer_chain().into());
        stream.get_ref().peer(*incoming.remote_addr(), tls)
    }
}

async fn secure(
    https: Https,
    thread: &HandshakeThread,
    mut socket: IdleTimeoutStream,
) -> io::Result<Stream<IdleTimeoutStream>> {
    if https.allows_plain && socket.peek_transport().await? == Transport::Plain {
        return Ok(Stream::Plain(socket));
    }
    thread.run(async move { https.context.accept_http(socket, https.client_auth).await }).await
}

fn log_failure(error: &io::Error, address: SocketAddr) {
    // A TCP probe closes its connection without a handshake, which is no fault.
    if error.kind() == io::ErrorKind::InvalidData {
        tracing::warn!(%address, %error, "TLS handshake failed on an HTTP port");
    } else {
        tracing::debug!(%address, %error, "connection to an HTTP port ended before its handshake");
    }
}
