//! Limits the number and the idle time of HTTP connections.
//!
//! A request and its response take only a moment. An idle connection just holds a file descriptor
//! that the server may need.

use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll};
use std::time::Duration;

use tls::rustls::pki_types::CertificateDer;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio::sync::watch;
use tokio::time::{Instant, Sleep, sleep};

use crate::network::handshake_slots::{HandshakeSlot, HandshakeSlots};
use crate::network::listening::Listener;

/// The idle time after which a connection is closed. Clients that poll less often must reconnect.
pub(super) const IDLE_TIMEOUT: Duration = Duration::from_secs(10);

/// The maximum number of connections per IP address and in total. Both exceed what probes and
/// scrapers need.
const PER_ADDRESS_MAX: usize = 16;
const ALL_MAX: usize = 32;

/// A listener whose connections are closed when idle or evicted.
pub(super) struct IdleTimeoutListener {
    listener: Listener,
    slots: HandshakeSlots,
    idle_timeout: Duration,
}

/// A connection that fails when it has been idle for too long, or when a newer one takes its slot.
pub(super) struct IdleTimeoutStream {
    stream: TcpStream,
    slot: HandshakeSlot,
    idle_timeout: Duration,
    deadline: Pin<Box<Sleep>>,
    is_working: Arc<AtomicBool>,
    /// The value of `is_working` at the last check, so that the end of the work counts as activity.
    was_working: bool,
    /// Never sends. Its drop tells the [`Peer`] that the connection has closed.
    open: watch::Sender<()>,
}

/// The connection on which a request arrived.
#[derive(Clone, Debug)]
pub(crate) struct Peer {
    pub(crate) remote: SocketAddr,
    pub(super) local: Option<SocketAddr>,
    /// The client's certificates if the connection has TLS. The list can be empty.
    pub(crate) tls: Option<Arc<[CertificateDer<'static>]>>,
    is_working: Arc<AtomicBool>,
    open: watch::Receiver<()>,
}

impl Peer {
    /// Suspends the idle timeout during `work`, because the client is waiting for the server.
    pub(super) async fn while_working<T>(&self, work: impl Future<Output = T>) -> T {
        self.is_working.store(true, Ordering::Relaxed);
        let result = work.await;
        self.is_working.store(false, Ordering::Relaxed);
        result
    }

    /// Waits until the connection has closed.
    pub(crate) async fn closed(mut self) {
        while self.open.changed().await.is_ok() {}
    }
}

impl IdleTimeoutListener {
    pub(super) fn new(listener: Listener, idle_timeout: Duration) -> Self {
        let slots = HandshakeSlots::new(PER_ADDRESS_MAX, ALL_MAX);
        Self { listener, slots, idle_timeout }
    }
}

impl axum::serve::Listener for IdleTimeoutListener {
    type Io = IdleTimeoutStream;
    type Addr = SocketAddr;

    async fn accept(&mut self) -> (IdleTimeoutStream, SocketAddr) {
        let (stream, from) = axum::serve::Listener::accept(&mut self.listener).await;
        let slot = self.slots.admit(from.ip());
        let (idle_timeout, deadline) = (self.idle_timeout, Box::pin(sleep(self.idle_timeout)));
        let (is_working, open) = (Arc::default(), watch::Sender::new(()));
        let was_working = false;
        (
            IdleTimeoutStream {
                stream,
                slot,
                idle_timeout,
                deadline,
                is_working,
                was_working,
                open,
            },
            from,
        )
    }

    fn local_addr(&self) -> io::Result<SocketAddr> {
        axum::serve::Listener::local_addr(&self.listener)
    }
}

impl IdleTimeoutStream {
    pub(super) fn peer(
        &self,
        remote: SocketAddr,
        tls: Option<Arc<[CertificateDer<'static>]>>,
    ) -> Peer {
        let (local, is_working) = (self.stream.local_addr().ok(), self.is_working.clone());
        Peer { remote, local, tls, is_working, open: self.open.subscribe() }
    }

    /// Waits for the first bytes, and returns whether they start a TLS handshake.
    pub(super) async fn peek_transport(&mut self) -> io::Result<tls::Transport> {
        tokio::select! {
            transport = tls::peek_transport(&self.stream) => transport,
            () = &mut self.deadline => Err(io::ErrorKind::TimedOut.into()),
            () = self.slot.evicted() => Err(io::ErrorKind::TimedOut.into()),
        }
    }

    /// Restarts the idle timeout after bytes were read or written.
    fn reset_deadline(&mut self) {
        let deadline = Instant::now() + self.idle_timeout;
        self.deadline.as_mut().reset(deadline);
    }

    /// Fails if the connection has timed out or was evicted. Otherwise registers the task to be
    /// woken when that happens.
    fn check_open(&mut self, context: &mut Context<'_>) -> io::Result<()> {
        let is_working = self.is_working.load(Ordering::Relaxed);
        if std::mem::replace(&mut self.was_working, is_working) || is_working {
            self.reset_deadline();
        }
        let is_over = self.deadline.as_mut().poll(context).is_ready();
        match is_over || self.slot.poll_evicted(context).is_ready() {
            true => Err(io::ErrorKind::TimedOut.into()),
            false => Ok(()),
        }
    }
}

impl AsyncRead for IdleTimeoutStream {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        self.check_open(context)?;
        let before = buffer.filled().len();
        let read = Pin::new(&mut self.stream).poll_read(context, buffer);
        if buffer.filled().len() > before {
            self.reset_deadline();
        }
        read
    }
}

impl AsyncWrite for IdleTimeoutStream {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.check_open(context)?;
        let written = Pin::new(&mut self.stream).poll_write(context, bytes);
        if matches!(written, Poll::Ready(Ok(1..))) {
            self.reset_deadline();
        }
        written
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}

#[cfg(test)]
mod tests {
    use axum::Router;
    use axum::extract::ConnectInfo;
    use axum::routing::get;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    use super::*;

    /// Starts an HTTP server with the given idle timeout and returns its address.
    async fn serve(idle_timeout: Duration) -> SocketAddr {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let slow = async move |ConnectInfo(peer): ConnectInfo<Peer>| {
            peer.while_working(sleep(idle_timeout * 5 / 2)).await;
            "here"
        };
        let router = Router::new().route("/", get(|| async { "here" })).route("/slow", get(slow));
        tokio::spawn(crate::monitoring::http::serve_router(
            listener.into(),
            None,
            idle_timeout,
            router,
        ));
        address
    }

    async fn send_partial_request(address: SocketAddr) -> TcpStream {
        let mut stream = TcpStream::connect(address).await.unwrap();
        stream.write_all(b"GET / HT").await.unwrap();
        stream
    }

    async fn is_answered(address: SocketAddr, path: &str) -> bool {
        let mut stream = TcpStream::connect(address).await.unwrap();
        let request = format!("GET {path} HTTP/1.1\r\nHost: a\r\nConnection: close\r\n\r\n");
        stream.write_all(request.as_bytes()).await.unwrap();
        let mut response = String::new();
        stream.read_to_string(&mut response).await.unwrap();
        response.ends_with("here")
    }

    #[tokio::test(flavor = "current_thread")]
    async fn partial_requests_do_not_block_a_probe() {
        let address = serve(Duration::from_secs(3600)).await;
        let mut idle = Vec::new();
        for _ in 0..3 * ALL_MAX {
            idle.push(send_partial_request(address).await);
        }
        assert!(is_answered(address, "/").await);
        // All connections come from one address, so the oldest were evicted.
        let mut first = idle.remove(0);
        assert!(matches!(first.read(&mut [0]).await, Ok(0) | Err(_)));
    }

    #[tokio::test(flavor = "current_thread")]
    async fn active_connection_does_not_time_out() {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let _client = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
        let mut with_timeout = IdleTimeoutListener::new(listener.into(), IDLE_TIMEOUT);
        let (mut stream, _) = axum::serve::Listener::accept(&mut with_timeout).await;
        tokio::time::pause();
        for _ in 0..3 {
            tokio::time::advance(IDLE_TIMEOUT * 2 / 3).await;
            stream.write_all(b"part of a long response").await.unwrap();
        }
        tokio::time::advance(IDLE_TIMEOUT * 2).await;
        stream.write_all(b"too late").await.unwrap_err();
    }

    #[tokio::test(flavor = "current_thread")]
    async fn connection_does_not_time_out_while_the_server_works() {
        assert!(is_answered(serve(Duration::from_millis(400)).await, "/slow").await);
    }

    #[tokio::test(flavor = "current_thread")]
    async fn partial_request_times_out() {
        let address = serve(Duration::from_millis(50)).await;
        let mut idle = send_partial_request(address).await;
        assert!(matches!(idle.read(&mut [0]).await, Ok(0) | Err(_)));
    }
}
