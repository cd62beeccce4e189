//! The task that serves one client socket through its [`Stream`].
//!
//! One read takes all available input, all complete frames in it are handled, and one write sends
//! all responses.
//!
//! A connection always has a deadline, which also applies while its socket is full:
//! - Before it has a session, the handshake timeout.
//! - With a session, the session timeout since the last byte was received or sent.
//! - Once it is closing, the close timeout.

use std::future::pending;
use std::io;
use std::net::SocketAddr;
use std::pin::pin;
use std::rc::Rc;
use std::time::Duration;

use bytes::BytesMut;
use replica::shard::ConnectionStatus;
use shell::{Stream, Wait};
use socket2::SockRef;
use tokio::task::yield_now;
use tokio::time::{Instant, sleep_until, timeout_at};

use super::local_notify::LocalNotify;
use super::shard_loop::{ShardLoop, TIME_SLICE};
use super::socket::{self, READ_BYTES, Socket};
use super::tls_handshakes;
use crate::client_scheduler::Cost;
use crate::client_share;
use crate::core_sink::CoreSink;
use crate::cost::{BYTE_NS, WRITE_NS};
use crate::handshake_slots::HandshakeSlot;
use crate::tcp_timeout;

/// The time within which a connection must establish a session, as in Apache ZooKeeper.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);

/// The time that a client has to read its last responses.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(2);

/// How often per session timeout a write to a full socket is tried again. The kernel reports free
/// space only once a third of its buffer is free, which can take a slow reader longer than that.
const WRITE_RETRIES_PER_TIMEOUT: u32 = 8;

/// The number of short time slices that cancel one long slice. A single long slice does not make a
/// connection costly, because the thread may have been waiting for a CPU.
const PENALTY_SLICES: u8 = 8;

/// A client connection that was just accepted.
#[derive(Debug)]
pub struct NewConnection {
    /// The client's address.
    pub address: SocketAddr,
    /// The bytes that were already read.
    pub first: BytesMut,
    /// The slot that the connection holds until it has sent its handshake.
    pub handshake_slot: HandshakeSlot,
    /// The subject of the client's verified certificate.
    pub subject: Option<String>,
    /// Whether the client connected to `secureClientPort`.
    pub is_secure_port: bool,
}

/// Serves a connection until it closes.
pub async fn serve<C: CoreSink>(socket: Socket, accepted: NewConnection, shard: ShardLoop<C>) {
    let NewConnection { address, first, handshake_slot, subject, is_secure_port } = accepted;
    let (connection, waker) = shard.open(address, is_secure_port, subject);
    let mut client = ClientStream {
        socket,
        stream: Stream::new(connection, first),
        waker,
        shard,
        time_used: Duration::ZERO,
        penalty: 0,
        retries_write: false,
        has_input_ended: false,
        gets_heartbeats: false,
        tls_bytes: 0,
        handshake_slot: Some(handshake_slot),
    };
    let end = client.run().await;
    let status = client.shard.status(connection);
    // Free the shard's state for the connection before the socket is closed.
    client.shard.closed(connection).await;
    match end {
        Ok(ClosedBy::Client) => client.shard.count_dropped(status),
        Ok(ClosedBy::Server) => client.finish().await,
        Err(ConnectionError::IdleTimeout) => {
            client.shard.count_idle_closed(status);
            tracing::debug!(%address, "client connection closed: idle timeout");
        }
        Err(ConnectionError::Io(error)) if error.kind() == io::ErrorKind::InvalidData => {
            let why = tls_handshakes::describe(&error);
            tracing::warn!(%address, why, "client connection closed after a TLS error")
        }
        Err(ConnectionError::Io(error)) => {
            client.shard.count_dropped(status);
            tracing::debug!(%address, %error, "client connection ended")
        }
        Err(ConnectionError::Protocol(why)) => {
            tracing::warn!(%address, why, "client connection closed")
        }
    }
}

/// Converts a session timeout, which is never negative, to a duration.
fn milliseconds(timeout_ms: i32) -> Duration {
    Duration::from_millis(u64::from(timeout_ms.unsigned_abs()))
}

/// The result of one time slice.
struct SliceOutcome {
    wait: Wait,
    status: ConnectionStatus,
    /// The bytes written to the socket.
    written: usize,
}

/// The side that closed a connection cleanly.
enum ClosedBy {
    /// The client closed its socket.
    Client,
    /// The server closed the connection after writing all output.
    Server,
}

enum ConnectionError {
    IdleTimeout,
    Io(io::Error),
    Protocol(String),
}

impl From<io::Error> for ConnectionError {
    fn from(error: io::Error) -> Self {
        Self::Io(error)
    }
}

struct ClientStream<C> {
    socket: Socket,
    stream: Stream,
    waker: Rc<LocalNotify>,
    shard: ShardLoop<C>,
    /// The time used since the connection last yielded.
    time_used: Duration,
    /// The number of short time slices needed to cancel the connection's long ones.
    penalty: u8,
    /// Whether writes are tried until one fails, even if the socket is not reported as writable.
    retries_write: bool,
    /// Whether the client has shut down its side while output waited. It may still read.
    has_input_ended: bool,
    /// The last seen value of [`ConnectionStatus::gets_heartbeats`].
    gets_heartbeats: bool,
    /// The size of the TLS buffers that was last reported to the shard.
    tls_bytes: usize,
    /// The handshake slot, until the handshake has been received.
    handshake_slot: Option<HandshakeSlot>,
}

/// Waits until the connection is evicted from its handshake slot. Never returns if it has none.
async fn evicted(handshake_slot: &mut Option<HandshakeSlot>) {
    match handshake_slot {
        Some(handshake_slot) => handshake_slot.evicted().await,
        None => pending().await,
    }
}

impl<C: CoreSink> ClientStream<C> {
    async fn run(&mut self) -> Result<ClosedBy, ConnectionError> {
        let opened = Instant::now();
        let (mut last_active, mut last_retry, mut closing) = (opened, opened, None);
        // Whether input arrived just before this time slice. If so, `last_active` is fresh and a
        // write need not read the clock.
        let mut has_just_read = false;
        let mut is_lagging = false;
        // The timer is reset only when it fires or the deadline moves earlier.
        let mut timer = pin!(sleep_until(opened + HANDSHAKE_TIMEOUT));
        loop {
            client_share::wait_for_client_slice(|| self.cost()).await;
            // A failed time slice may have used all its time, so charge it in full.
            let outcome =
                self.run_slice().inspect_err(|_| client_share::charge_clients(TIME_SLICE));
            let SliceOutcome { wait, status, written } = outcome?;
            let is_activity_fresh = std::mem::take(&mut has_just_read);
            let was_lagging =
                std::mem::replace(&mut is_lagging, wait != Wait::Readable && self.is_lagging());
            if was_lagging || (written > 0 && !is_activity_fresh) {
                last_active = Instant::now();
            }
            if wait == Wait::Close {
                return Ok(ClosedBy::Server);
            }
            // Yield explicitly, because the wait below returns immediately if more input has
            // arrived.
            if wait == Wait::Yield || self.time_used >= TIME_SLICE {
                self.time_used = Duration::ZERO;
                yield_now().await;
            }
            if wait == Wait::Yield {
                continue;
            }
            if status.is_closing {
                closing.get_or_insert_with(|| Instant::now() + CLOSE_TIMEOUT);
            }
            let timeout = status.timeout_ms.map(milliseconds);
            let idle_deadline = timeout.map(|timeout| last_active + timeout);
            let deadline = closing.or(idle_deadline).unwrap_or(opened + HANDSHAKE_TIMEOUT);
            let wake_at = timeout.filter(|_| wait == Wait::Writable).map_or(deadline, |timeout| {
                deadline.min(last_active.max(last_retry) + timeout / WRITE_RETRIES_PER_TIMEOUT)
            });
            if wake_at < timer.deadline() {
                timer.as_mut().reset(wake_at);
            }
            // The handshake has been received: the connection has a session or waits for the core.
            if wait != Wait::Readable || idle_deadline.is_some() {
                self.handshake_slot = None;
            }
            let reads =
                self.stream.wants_input(wait) && (wait == Wait::Readable || !self.has_input_ended);
            let (mut reader, writer) = self.socket.tcp.split();
            let tls = self.socket.tls.as_deref_mut();
            tokio::select! {
                biased;
                () = self.waker.notified() => {}
                read = socket::read(&mut reader, tls, &mut self.stream.input), if reads => {
                    match read? {
                        0 if wait == Wait::Writable => self.has_input_ended = true,
                        0 => return Ok(ClosedBy::Client),
                        bytes => self.shard.count_received(bytes),
                    }
                    (last_active, has_just_read) = (Instant::now(), true);
                }
                ready = writer.writable(), if wait == Wait::Writable => ready?,
                () = evicted(&mut self.handshake_slot) => return Err(ConnectionError::IdleTimeout),
                () = &mut timer, if !is_lagging || closing.is_some() => {
                    if Instant::now() >= deadline {
                        return Err(ConnectionError::IdleTimeout);
                    }
                    (last_retry, self.retries_write) = (Instant::now(), wait == Wait::Writable);
                    timer.as_mut().reset(deadline);
                }
            }
        }
    }

    /// Makes the kernel end the connection if heartbeats stay unacknowledged for a session timeout.
    /// They would otherwise keep the session of a host that is down alive for many minutes.
    fn limit_unacknowledged_time(&mut self, status: ConnectionStatus) -> io::Result<()> {
        if std::mem::replace(&mut self.gets_heartbeats, status.gets_heartbeats)
            == status.gets_heartbeats
        {
            return Ok(());
        }
        let timeout = status.timeout_ms.filter(|_| status.gets_heartbeats).map(milliseconds);
        tcp_timeout::limit_unacknowledged(&self.socket.tcp, timeout)
    }

    /// Counts the TLS buffers toward the memory that the connection holds.
    fn report_tls_bytes(&mut self) {
        let Some(tls) = &self.socket.tls else { return };
        let bytes = tls.buffered_bytes();
        if std::mem::replace(&mut self.tls_bytes, bytes) != bytes {
            self.shard.set_transport_bytes(self.stream.connection(), bytes);
        }
    }

    /// Shuts down the socket after all output is written, and discards the remaining input. Unread
    /// input would make the kernel send a reset, which can destroy the last responses.
    async fn finish(&mut self) {
        let deadline = Instant::now() + CLOSE_TIMEOUT;
        if !matches!(timeout_at(deadline, self.socket.shutdown()).await, Ok(Ok(()))) {
            return;
        }
        let input = &mut self.stream.input;
        while let Ok(Ok(1..)) =
            timeout_at(deadline, socket::read(&mut self.socket.tcp, None, input)).await
        {
            input.clear();
        }
    }

    /// Predicts the cost of the connection's next time slice.
    fn cost(&self) -> Cost {
        let has_waiting_reads = self.shard.status(self.stream.connection()).has_runnable_reads;
        match !self.stream.is_input_cheap() || has_waiting_reads || self.penalty > PENALTY_SLICES {
            true => Cost::High,
            false => Cost::Low,
        }
    }

    fn is_lagging(&self) -> bool {
        self.shard.is_lagging(self.stream.connection())
    }

    fn run_slice(&mut self) -> Result<SliceOutcome, ConnectionError> {
        let Self { socket, stream, shard, time_used, penalty, retries_write, .. } = self;
        let took =
            shard.process_input(stream).map_err(|error| ConnectionError::Protocol(error.0))?;
        let (mut written, mut since) = (0, None);
        let (wait, status) = shard.flush(stream, |bytes| {
            // The cost of a large child list must be measured, because its names are scattered in
            // memory.
            if bytes.len() >= READ_BYTES
                && since.get_or_insert_with(Instant::now).elapsed() >= TIME_SLICE
            {
                return Ok(0);
            }
            let mut send = |bytes: &[u8]| {
                let sent = socket::zero_if_full(match *retries_write {
                    true => SockRef::from(&socket.tcp).send(bytes),
                    false => socket.tcp.try_write(bytes),
                })?;
                *retries_write &= sent > 0;
                Ok::<_, io::Error>(sent)
            };
            let taken = match &mut socket.tls {
                None => send(bytes)?,
                Some(tls) => tls.write(bytes, send)?,
            };
            shard.count_sent(taken);
            written += taken;
            Ok::<_, io::Error>(taken)
        })?;
        let writing_ns = u64::from(written > 0) * WRITE_NS + written as u64 * BYTE_NS;
        let measured = since.map_or(Duration::ZERO, |since| since.elapsed());
        *time_used += took + measured;
        let took = took + Duration::from_nanos(writing_ns).max(measured);
        *penalty = match took > TIME_SLICE / 2 {
            true => (*penalty + PENALTY_SLICES).min(3 * PENALTY_SLICES),
            false => penalty.saturating_sub(1),
        };
        client_share::charge_clients(took);
        *retries_write &= status.has_output;
        self.limit_unacknowledged_time(status)?;
        self.report_tls_bytes();
        Ok(SliceOutcome { wait, status, written })
    }
}

#[cfg(test)]
mod tests;
