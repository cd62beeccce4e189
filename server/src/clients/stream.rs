//! The socket of one client: what its [`Stream`] takes in and gives out, one task.
//!
//! One read takes whatever has come, all whole frames in it are handled, one write sends all
//! answers.
//!
//! A connection has a deadline at every moment: until it has a session, then whenever neither a
//! byte came nor one went for as long as the session may be silent, and once it is to be closed.
//! While it waits for a socket that takes nothing it hears all of that, too.

use std::future::pending;
use std::io;
use std::net::SocketAddr;
use std::pin::pin;
use std::rc::Rc;
use std::time::Duration;

use bytes::{BufMut as _, BytesMut};
use replica::shard::Standing;
use shell::{Next, Stream};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::net::tcp::ReadHalf;
use tokio::task::yield_now;
use tokio::time::{Instant, sleep_until, timeout_at};

use super::bell::Bell;
use super::shard_loop::{ShardLoop, TURN};
use crate::core_sink::CoreSink;
use crate::line::Cost;
use crate::newcomers::Newcomer;
use crate::rounds;

/// How long a connection may take to get a session, as in Java.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);

/// How long a client may take to read its last answers.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(2);

/// Room made for one read: some hundred pipelined small requests.
const READ_BYTES: usize = 16 * 1024;

/// Room that is worth a read, in bytes. Requests that wait for their commit stay in the buffer they
/// came in, which is used up before there is another.
const ROOM_BYTES_MIN: usize = 4 * 1024;

/// The most that one read takes: many may come at once, before any has stood in line.
const READ_BYTES_MAX: usize = 4 * READ_BYTES;

/// What it takes to make a byte and give it to the system, or to take one into new memory, as
/// measured: it saves reading a clock.
const BYTE_NS: u64 = 2;

/// And to write at all. One change may have thousands of watchers write a few bytes each.
const WRITE_NS: u64 = 10_000;

/// For so many short turns a long one is held against a connection. One alone counts for nothing:
/// it may have waited for a processor.
const REMEMBERED_TURNS: u8 = 8;

/// What is known of a client that has just come.
#[derive(Debug)]
pub struct Arrival {
    /// The client's address.
    pub address: SocketAddr,
    /// Bytes read already.
    pub first: BytesMut,
    /// Its place among those that have not greeted.
    pub newcomer: Newcomer,
}

/// Serves a connection to its end.
pub async fn serve<C: CoreSink>(stream: TcpStream, arrival: Arrival, shard: ShardLoop<C>) {
    let Arrival { address, first, newcomer } = arrival;
    let (connection, waker) = shard.open(address);
    let mut client = ClientStream {
        socket: stream,
        stream: Stream::new(connection, first),
        waker,
        shard,
        taken: Duration::ZERO,
        grudge: 0,
        newcomer: Some(newcomer),
    };
    let end = client.run().await;
    // What the server keeps for the connection goes before the system's part of it does.
    client.shard.closed(connection).await;
    match end {
        Ok(Last::Heard) => {}
        Ok(Last::Said) => client.finish().await,
        Err(End::Silent) => {
            client.shard.count_silent();
            tracing::debug!(%address, "client connection closed: silent for too long");
        }
        Err(End::Io(error)) => tracing::debug!(%address, %error, "client connection ended"),
        Err(End::Fault(why)) => tracing::warn!(%address, why, "client connection closed"),
    }
}

/// How long a session may be silent. None has a timeout below 0.
fn milliseconds(timeout_ms: i32) -> Duration {
    Duration::from_millis(u64::from(timeout_ms.unsigned_abs()))
}

/// Waits until something has come and reads it; 0 bytes are the end of the stream. A read that does
/// not fill the room is known to have taken everything: no second one is tried for nothing.
async fn read(stream: &mut ReadHalf<'_>, input: &mut BytesMut) -> io::Result<usize> {
    if input.capacity() - input.len() < ROOM_BYTES_MIN {
        spend_on(input.len());
        input.reserve(READ_BYTES);
    }
    let bytes = stream.read_buf(&mut input.limit(READ_BYTES_MAX)).await?;
    spend_on(bytes);
    Ok(bytes)
}

/// Counts bytes that were read or moved against the clients' share of the round, if they are many.
fn spend_on(bytes: usize) {
    if bytes >= READ_BYTES {
        rounds::spend(Duration::from_nanos(bytes as u64 * BYTE_NS));
    }
}

/// What a turn has left.
struct Turn {
    next: Next,
    standing: Standing,
    /// Bytes that the client's socket has taken.
    written: usize,
}

/// How a connection ends in order: who ended it.
enum Last {
    /// The client.
    Heard,
    /// The server, after all that was written.
    Said,
}

enum End {
    Silent,
    Io(io::Error),
    Fault(String),
}

impl From<io::Error> for End {
    fn from(error: io::Error) -> Self {
        Self::Io(error)
    }
}

struct ClientStream<C> {
    socket: TcpStream,
    stream: Stream,
    waker: Rc<Bell>,
    shard: ShardLoop<C>,
    /// What the connection took of the thread since others had their turn.
    taken: Duration,
    /// How many short turns it takes until its long ones are forgotten.
    grudge: u8,
    /// Its place among those that have not greeted, until it has.
    newcomer: Option<Newcomer>,
}

/// Waits until somebody else needs the place of one that has not greeted.
async fn displaced(newcomer: &mut Option<Newcomer>) {
    match newcomer {
        Some(newcomer) => newcomer.displaced().await,
        None => pending().await,
    }
}

impl<C: CoreSink> ClientStream<C> {
    async fn run(&mut self) -> Result<Last, End> {
        let opened = Instant::now();
        let (mut heard, mut closing) = (opened, None);
        // Whether its client was heard since the last turn: what that has written is as new.
        let mut has_spoken = false;
        let mut is_unheard = false;
        // Moved only when it rings, or must ring earlier.
        let mut alarm = pin!(sleep_until(opened + HANDSHAKE_TIMEOUT));
        loop {
            rounds::clients_turn(|| self.cost()).await;
            // One that fails may have taken all of its time before.
            let turn = self.turn().inspect_err(|_| rounds::spend(TURN));
            let Turn { next, standing, written } = turn?;
            let is_as_new = std::mem::take(&mut has_spoken);
            let was_unheard =
                std::mem::replace(&mut is_unheard, next != Next::Input && self.is_lagging());
            if was_unheard || (written > 0 && !is_as_new) {
                heard = Instant::now();
            }
            if next == Next::End {
                return Ok(Last::Said);
            }
            // More may have come already: then the wait below is none.
            if next == Next::Turn || self.taken >= TURN {
                self.taken = Duration::ZERO;
                yield_now().await;
            }
            if next == Next::Turn {
                continue;
            }
            if standing.is_closing {
                closing.get_or_insert_with(|| Instant::now() + CLOSE_TIMEOUT);
            }
            let silence = standing.timeout_ms.map(|timeout_ms| heard + milliseconds(timeout_ms));
            let deadline = closing.or(silence).unwrap_or(opened + HANDSHAKE_TIMEOUT);
            if deadline < alarm.deadline() {
                alarm.as_mut().reset(deadline);
            }
            // It waits for the core's word about its session, or has one.
            if next != Next::Input || silence.is_some() {
                self.newcomer = None;
            }
            let (mut reader, writer) = self.socket.split();
            tokio::select! {
                biased;
                () = self.waker.rung() => {}
                read = read(&mut reader, &mut self.stream.input), if next == Next::Input => {
                    match read? {
                        0 => return Ok(Last::Heard),
                        bytes => self.shard.count_received(bytes),
                    }
                    (heard, has_spoken) = (Instant::now(), true);
                }
                ready = writer.writable(), if next == Next::Room => ready?,
                () = displaced(&mut self.newcomer) => return Err(End::Silent),
                () = &mut alarm, if !is_unheard || closing.is_some() => {
                    if Instant::now() >= deadline {
                        return Err(End::Silent);
                    }
                    alarm.as_mut().reset(deadline);
                }
            }
        }
    }

    /// Ends the stream after all that was written. What the client sent meanwhile is read to the
    /// end: the system would answer it with a reset, which takes the last answers away.
    async fn finish(&mut self) {
        if self.socket.shutdown().await.is_err() {
            return;
        }
        let deadline = Instant::now() + CLOSE_TIMEOUT;
        let (mut reader, _) = self.socket.split();
        let input = &mut self.stream.input;
        while let Ok(Ok(1..)) = timeout_at(deadline, read(&mut reader, input)).await {
            input.clear();
        }
    }

    /// What its next turn looks like.
    fn cost(&self) -> Cost {
        let has_waiting_reads = self.shard.standing(self.stream.connection()).has_more_to_say;
        match !self.stream.asks_for_little() || has_waiting_reads || self.grudge > REMEMBERED_TURNS
        {
            true => Cost::High,
            false => Cost::Low,
        }
    }

    fn is_lagging(&self) -> bool {
        self.shard.is_lagging(self.stream.connection())
    }

    fn turn(&mut self) -> Result<Turn, End> {
        let Self { socket, stream, shard, taken, grudge, .. } = self;
        let took = shard.take_in(stream).map_err(|fault| End::Fault(fault.0))?;
        let (mut written, mut since) = (0, None);
        let (next, standing) = shard.give_out(stream, |bytes| {
            // What a long list costs shows on the clock only: its names lie all over the memory.
            if bytes.len() >= READ_BYTES && since.get_or_insert_with(Instant::now).elapsed() >= TURN
            {
                return Ok(0);
            }
            let taken = match socket.try_write(bytes) {
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => 0,
                result => result?,
            };
            shard.count_sent(taken);
            written += taken;
            Ok::<_, io::Error>(taken)
        })?;
        let writing_ns = u64::from(written > 0) * WRITE_NS + written as u64 * BYTE_NS;
        let measured = since.map_or(Duration::ZERO, |since| since.elapsed());
        *taken += took + measured;
        let took = took + Duration::from_nanos(writing_ns).max(measured);
        *grudge = match took > TURN / 2 {
            true => (*grudge + REMEMBERED_TURNS).min(3 * REMEMBERED_TURNS),
            false => grudge.saturating_sub(1),
        };
        rounds::spend(took);
        Ok(Turn { next, standing, written })
    }
}

#[cfg(test)]
mod tests;
