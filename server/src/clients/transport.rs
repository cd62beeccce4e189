//! Decides whether a new client connection uses plaintext or TLS, and reads its first bytes.

use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use bytes::BytesMut;
use tokio::net::TcpStream;
use tokio::time::{Instant, timeout_at};

use super::accept_counters;
use super::socket::Socket;
use super::stream::NewConnection;
use super::tls_handshakes::{self, CertificateIds, Secured, TlsHandshakes};
use crate::network::handshake_slots::HandshakeSlot;

/// The time within which a new connection must complete TLS and send its first four bytes.
const FIRST_BYTES_TIMEOUT: Duration = Duration::from_secs(10);

/// The size of a four-letter word, and of the length prefix of the first frame.
pub const WORD_BYTES: usize = 4;

/// The type and major version of the first TLS record. No word starts like this, and a frame that
/// did would have 369 MB.
const TLS_START: [u8; 2] = [0x16, 3];

/// What a client port serves.
#[derive(Clone, Debug)]
pub enum Transport {
    /// Only plaintext.
    Plaintext,
    /// Plaintext and TLS, with `client.portUnification`.
    Unified(TlsHandshakes),
    /// Only TLS, on `secureClientPort`.
    Secure(TlsHandshakes),
}

impl Transport {
    pub(super) fn handshakes(&self) -> Option<&TlsHandshakes> {
        match self {
            Self::Plaintext => None,
            Self::Unified(handshakes) | Self::Secure(handshakes) => Some(handshakes),
        }
    }

    /// Returns the connection once it has sent four bytes of plaintext, or `None` if it has ended
    /// or was refused.
    pub(super) async fn open(
        &self,
        tcp: TcpStream,
        address: SocketAddr,
        mut handshake_slot: HandshakeSlot,
    ) -> Option<(Socket, NewConnection)> {
        let deadline = Instant::now() + FIRST_BYTES_TIMEOUT;
        let mut first = tokio::select! {
            first = timeout_at(deadline, first_bytes(&tcp)) => first.ok()?.ok()??,
            () = handshake_slot.evicted() => return None,
        };
        tcp.set_nodelay(true).ok()?;
        let (socket, ids) = match (self, first.starts_with(&TLS_START)) {
            (Self::Plaintext | Self::Unified(_), false) => {
                accept_counters::count_plaintext(address.ip());
                (tcp.into(), CertificateIds::default())
            }
            (Self::Unified(handshakes) | Self::Secure(handshakes), true) => {
                let handshake = handshakes.accept(tcp, address.ip(), first);
                let mut secured = secure(handshake, address, deadline, &mut handshake_slot).await?;
                let filled = secured.socket.fill(&mut secured.first, WORD_BYTES);
                tokio::select! {
                    filled = timeout_at(deadline, filled) => filled.ok()?.ok()?,
                    () = handshake_slot.evicted() => return None,
                }
                first = secured.first;
                (secured.socket, secured.ids)
            }
            (Self::Plaintext, true) => {
                tracing::warn!(
                    %address,
                    "client connection refused: it uses TLS on a plaintext port; connect to \
                     secureClientPort, or set client.portUnification=true"
                );
                return None;
            }
            (Self::Secure(_), false) => {
                accept_counters::count_failed_handshake();
                tracing::warn!(
                    %address,
                    "client connection refused: it sent plaintext to secureClientPort; enable TLS \
                     in the client"
                );
                return None;
            }
        };
        let is_secure_port = matches!(self, Self::Secure(_));
        let CertificateIds { subjects, user } = ids;
        Some((
            socket,
            NewConnection { address, first, handshake_slot, subjects, user, is_secure_port },
        ))
    }
}

/// Waits for a TLS handshake. Logs and counts a failure.
async fn secure(
    handshake: impl Future<Output = io::Result<Secured>>,
    address: SocketAddr,
    deadline: Instant,
    handshake_slot: &mut HandshakeSlot,
) -> Option<Secured> {
    let why = tokio::select! {
        secured = timeout_at(deadline, handshake) => match secured {
            Ok(Ok(secured)) => return Some(secured),
            Ok(Err(error)) => tls_handshakes::describe(&error),
            Err(_) => format!("it took longer than {} s", FIRST_BYTES_TIMEOUT.as_secs()),
        },
        () = handshake_slot.evicted() => {
            accept_counters::count_evicted_handshake();
            tracing::warn!(
                %address,
                "client connection closed: too many handshakes are unfinished, and this one was \
                 the oldest"
            );
            return None;
        }
    };
    accept_counters::count_failed_handshake();
    tracing::warn!(%address, why, "client connection refused: the TLS handshake failed");
    None
}

/// Reads at least four bytes. Returns `None` if the stream ends before that.
async fn first_bytes(stream: &TcpStream) -> io::Result<Option<BytesMut>> {
    let mut first = BytesMut::with_capacity(4096);
    while first.len() < WORD_BYTES {
        stream.readable().await?;
        match stream.try_read_buf(&mut first) {
            Ok(0) => return Ok(None),
            Ok(_) => {}
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
            Err(error) => return Err(error),
        }
    }
    Ok(Some(first))
}
