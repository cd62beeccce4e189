//! Removes a connection that has ended from its shard, closes its socket and reports the reason.

use std::io;
use std::time::Duration;

use bytes::BytesMut;
use replica::ConnectionId;
use tokio::time::timeout;

use super::connection_slots::ConnectionSlot;
use super::polled_socket::PolledSocket;
use super::shard_loop::ShardLoop;
use super::socket;
use super::stream::{End, close_timeout_ms};
use super::tls_handshakes;
use crate::runtime::core_sink::CoreSink;

/// Ends a connection whose socket is deregistered. It holds `slot` until the socket is closed.
pub(super) async fn close(
    shard: ShardLoop<impl CoreSink>,
    connection: ConnectionId,
    socket: PolledSocket,
    slot: ConnectionSlot,
    end: End,
) {
    let (status, address) = (shard.status(connection), slot.address());
    // Free the shard's state for the connection before the socket is closed.
    shard.closed(connection).await;
    match end {
        End::ClosedByClient => shard.count_dropped(status),
        End::ClosedByServer => {
            // The future is large, and thousands of connections can wait above at once.
            let finished = timeout(Duration::from_millis(close_timeout_ms(status)), finish(socket));
            drop(Box::pin(finished).await);
        }
        End::IdleTimeout => {
            shard.count_idle_closed(status);
            tracing::debug!(%address, "client connection closed: idle timeout");
        }
        End::Io(error) if error.kind() == io::ErrorKind::InvalidData => {
            let why = tls_handshakes::describe(&error);
            tracing::warn!(%address, why, "client connection closed after a TLS error");
        }
        End::Io(error) => {
            shard.count_dropped(status);
            tracing::debug!(%address, %error, "client connection ended");
        }
        End::Protocol(why) => tracing::warn!(%address, why, "client connection closed"),
    }
}

/// Shuts down the socket after all output is written, and discards the remaining input. Unread
/// input would make the kernel send a reset, which can destroy the last responses.
async fn finish(socket: PolledSocket) -> io::Result<()> {
    let (mut socket, mut input) = (socket.into_async()?, BytesMut::new());
    socket.shutdown().await?;
    // A client that is slow to close its side needs no buffer meanwhile.
    socket.tcp.readable().await?;
    while socket::read(&mut socket.tcp, None, &mut input).await? > 0 {
        input.clear();
    }
    Ok(())
}
