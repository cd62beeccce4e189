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

use bytes::BytesMut;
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

/// What it takes to make a byte and give it to the system, as measured: it saves reading a clock.
const WRITTEN_BYTE_NS: u64 = 2;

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
        input.reserve(READ_BYTES);
    }
    stream.read_buf(input).await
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
            let Turn { next, standing, written } = self.turn()?;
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
        let mut written = 0;
        let (next, standing) = shard.give_out(stream, |bytes| match socket.try_write(bytes) {
            Ok(taken) => {
                shard.count_sent(taken);
                written += taken;
                Ok(taken)
            }
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => Ok(0),
            Err(error) => Err(error),
        })?;
        *taken += took;
        let writing_ns = u64::from(written > 0) * WRITE_NS + written as u64 * WRITTEN_BYTE_NS;
        let took = took + Duration::from_nanos(writing_ns);
        *grudge = match took > TURN / 2 {
            true => (*grudge + REMEMBERED_TURNS).min(3 * REMEMBERED_TURNS),
            false => grudge.saturating_sub(1),
        };
        rounds::spend(took);
        Ok(Turn { next, standing, written })
    }
}

#[cfg(test)]
mod tests {
    use std::cell::RefCell;

    use jute::request::{ConnectRequest, ReadRequest, RequestHeader};
    use jute::txn::{SetDataTxn, Txn, TxnHeader};
    use jute::{Encode, OpCode, Trailing};
    use replica::shard::Limits;
    use replica::{Changes, Client, ConnectionId, Input, SessionId, ShardId, ShardOutput};
    use shell::ShardDriver;
    use tokio::net::TcpListener;
    use tokio::task::{JoinHandle, LocalSet};
    use tree::{AclList, ApplyMode, Change, ChangeKind, DataTree, SharedTree};
    use zab::Zxid;

    use super::*;
    use crate::newcomers::Newcomers;

    /// A core that does nothing.
    #[derive(Clone, Default)]
    struct Nobody(Rc<RefCell<Vec<Input>>>);

    impl CoreSink for Nobody {
        fn inputs(&self, inputs: &mut Vec<Input>) {
            self.0.borrow_mut().append(inputs);
        }
    }

    const VALUE_BYTES: usize = 1 << 20;

    /// A shard that serves, with a value in the root.
    fn shard() -> ShardLoop<Nobody> {
        let mut tree = DataTree::new(0);
        let header = TxnHeader { client_id: 9, cxid: 1, zxid: 1, time_ms: 0, op: OpCode::SetData };
        let data = vec![7; VALUE_BYTES];
        let txn = Txn::SetData(SetDataTxn { path: "/", data: Some(&data), version: 1 });
        tree.apply(&header, &txn, ApplyMode::Live, &mut Vec::new());
        let limits = Limits { output_bytes_max: 64 << 20, ..Limits::default() };
        let driver = ShardDriver::new(ShardId(0), limits, None, SharedTree::new(tree));
        let shard = ShardLoop::new(driver, Nobody::default());
        shard.hear(vec![ShardOutput::Serving { mark: 0 }]);
        shard
    }

    /// A connection that is served, and the client's end of it.
    async fn connected(
        shard: &ShardLoop<Nobody>,
        newcomers: &Newcomers,
    ) -> (TcpStream, JoinHandle<()>) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let client = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
        let (stream, address) = listener.accept().await.unwrap();
        let (first, newcomer) = (BytesMut::new(), newcomers.admit(address.ip()));
        let serving = serve(stream, Arrival { address, first, newcomer }, shard.clone());
        (client, tokio::task::spawn_local(serving))
    }

    /// A port with so many places for those that have not greeted.
    fn places(count: usize) -> Newcomers {
        Newcomers::new(count, count)
    }

    /// The same with a session, whose timeout is given.
    async fn established(
        shard: &ShardLoop<Nobody>,
        timeout_ms: i32,
    ) -> (TcpStream, JoinHandle<()>) {
        established_among(shard, timeout_ms, &places(1)).await
    }

    async fn established_among(
        shard: &ShardLoop<Nobody>,
        timeout_ms: i32,
        newcomers: &Newcomers,
    ) -> (TcpStream, JoinHandle<()>) {
        let (mut client, serving) = connected(shard, newcomers).await;
        let request = ConnectRequest {
            protocol_version: 0,
            last_zxid_seen: 0,
            timeout_ms,
            session_id: 0,
            password: None,
            read_only: Trailing(None),
        };
        let mut out = BytesMut::new();
        jute::frame::write(&mut out, |out| request.encode(out));
        client.write_all(&out).await.unwrap();
        // The only task besides this one is the connection's.
        while !has_session(shard) {
            tokio::task::yield_now().await;
            let client = Client { shard: ShardId(0), connection: ConnectionId(0) };
            let (session, password) = (SessionId(5), [0; 16]);
            let established = ShardOutput::Established { client, session, timeout_ms, password };
            shard.hear(vec![established]);
        }
        (client, serving)
    }

    /// Whether the only connection has one.
    fn has_session(shard: &ShardLoop<Nobody>) -> bool {
        shard.standing(ConnectionId(0)).timeout_ms.is_some()
    }

    /// What a client sends that asks for the root's value so many times.
    fn reads(count: i32) -> BytesMut {
        requests(OpCode::GetData, count)
    }

    fn requests(op: OpCode, count: i32) -> BytesMut {
        let mut out = BytesMut::new();
        for xid in 0..count {
            jute::frame::write(&mut out, |out| {
                RequestHeader { xid, op: op.code() }.encode(out);
                ReadRequest { path: "/".into(), watch: false }.encode(out);
            });
        }
        out
    }

    /// Waits until the client's end of the socket is full.
    async fn is_stuck(shard: &ShardLoop<Nobody>) {
        let sent = || shard.counters().bytes_sent.load(std::sync::atomic::Ordering::Relaxed);
        let (mut last, mut unchanged) = (0, 0);
        while last == 0 || unchanged < 100 {
            tokio::task::yield_now().await;
            unchanged = if sent() == last { unchanged + 1 } else { 0 };
            last = sent();
        }
    }

    async fn in_local_set(test: impl Future<Output = ()>) {
        LocalSet::new().run_until(test).await;
    }

    #[tokio::test(flavor = "current_thread")]
    async fn half_a_connect_frame_is_closed() {
        in_local_set(async {
            let shard = shard();
            let (mut client, serving) = connected(&shard, &places(1)).await;
            client.write_all(&[0, 0, 0, 44, 0, 0]).await.unwrap();
            tokio::time::pause();
            serving.await.unwrap();
        })
        .await;
    }

    /// However many addresses a host has, those that say nothing leave room for those that do.
    #[tokio::test(flavor = "current_thread")]
    async fn whoever_has_not_greeted_gives_way_to_the_next() {
        in_local_set(async {
            let (shard, places) = (shard(), places(1));
            let (_client, served) = established_among(&shard, 60_000, &places).await;
            let (mut first, serving) = connected(&shard, &places).await;
            first.write_all(&[0, 0, 0, 44, 0, 0]).await.unwrap();
            let start = Instant::now();
            let (_second, waiting) = connected(&shard, &places).await;
            serving.await.unwrap();
            assert!(start.elapsed() < HANDSHAKE_TIMEOUT / 2);
            assert!(!waiting.is_finished() && !served.is_finished());
        })
        .await;
    }

    /// A client that leaves a connection open costs a descriptor for a moment, and nothing else.
    #[tokio::test(flavor = "current_thread")]
    async fn a_connection_that_was_ended_leaves_its_shard_before_its_client_does() {
        in_local_set(async {
            let shard = shard();
            let (_client, serving) = established(&shard, 60_000).await;
            assert!(has_session(&shard));
            shard.hear(vec![ShardOutput::SessionClosed { session: SessionId(5) }]);
            while has_session(&shard) {
                yield_now().await;
            }
            assert!(!serving.is_finished());
        })
        .await;
    }

    /// What a request costs shows on the clock only: a turn is as long as others can wait.
    #[tokio::test(flavor = "current_thread")]
    async fn a_turn_ends_when_its_time_is_over() {
        in_local_set(async {
            let shard = shard();
            let (_client, _serving) = established(&shard, 60_000).await;
            let mut stream = Stream::new(ConnectionId(0), requests(OpCode::Exists, 500_000));
            shard.take_in(&mut stream).map_err(|fault| fault.0).unwrap();
            assert!(stream.has_more_input());
        })
        .await;
    }

    #[tokio::test(flavor = "current_thread")]
    async fn a_session_without_a_byte_for_its_timeout_leaves_its_connection() {
        in_local_set(async {
            let shard = shard();
            let (_client, serving) = established(&shard, 6000).await;
            tokio::time::pause();
            let start = Instant::now();
            serving.await.unwrap();
            let silent = start.elapsed().as_secs();
            assert!((5..=6).contains(&silent), "{silent} s of a clock that only this test moves");
        })
        .await;
    }

    #[tokio::test(flavor = "current_thread")]
    async fn a_client_that_is_not_listened_to_is_not_taken_for_silent() {
        in_local_set(async {
            let shard = shard();
            let (mut client, serving) = established(&shard, 6000).await;
            shard.hear(vec![ShardOutput::Serving { mark: 1 }]);
            client.write_all(&reads(1)).await.unwrap();
            while !shard.is_lagging(ConnectionId(0)) {
                tokio::task::yield_now().await;
            }
            tokio::time::pause();
            tokio::time::sleep(Duration::from_secs(60)).await;
            assert!(!serving.is_finished());
        })
        .await;
    }

    #[tokio::test(flavor = "current_thread")]
    async fn a_connection_hears_its_end_while_its_client_takes_nothing() {
        in_local_set(async {
            let shard = shard();
            let (mut client, serving) = established(&shard, 60_000).await;
            client.write_all(&reads(40)).await.unwrap();
            is_stuck(&shard).await;
            shard.hear(vec![ShardOutput::Halted]);
            tokio::time::pause();
            let start = Instant::now();
            serving.await.unwrap();
            assert!(start.elapsed() < Duration::from_secs(60), "a clock that only this test moves");
        })
        .await;
    }

    /// What comes up for a client while its socket is full is sent when there is room, though the
    /// client says nothing more.
    #[tokio::test(flavor = "current_thread")]
    async fn an_event_that_comes_while_the_socket_is_full_is_not_left_lying() {
        in_local_set(async {
            let shard = shard();
            let (mut client, serving) = established(&shard, 60_000).await;
            let mut out = BytesMut::new();
            jute::frame::write(&mut out, |out| {
                RequestHeader { xid: 99, op: OpCode::Exists.code() }.encode(out);
                ReadRequest { path: "/x".into(), watch: true }.encode(out);
            });
            out.extend_from_slice(&reads(40));
            client.write_all(&out).await.unwrap();
            is_stuck(&shard).await;
            let change = Change {
                zxid: 2,
                kind: ChangeKind::Created,
                path: "/x".into(),
                acl: AclList::OPEN,
                parent_acl: AclList::OPEN,
            };
            shard.hear(vec![ShardOutput::Applied {
                zxid: Zxid(2),
                changes: Changes::Few(Some(change)),
            }]);
            // The connection's task hears of it while it can write nothing.
            is_stuck(&shard).await;
            tokio::time::pause();
            let start = Instant::now();
            // The clock moves when no task has anything to do; the system may still be passing
            // bytes on then.
            tokio::task::spawn_local(async {
                for _ in 0..1_000_000 {
                    yield_now().await;
                }
            });
            let mut input = BytesMut::new();
            let mut is_told = false;
            while !is_told && client.read_buf(&mut input).await.unwrap() > 0 {
                while let Some(frame) = jute::frame::take(&mut input, usize::MAX).unwrap() {
                    is_told |= frame.starts_with(&jute::request::xid::NOTIFICATION.to_be_bytes());
                }
            }
            assert!(is_told, "the connection was closed as silent before");
            assert!(start.elapsed() < Duration::from_secs(1), "a clock that only this test moves");
            serving.abort();
        })
        .await;
    }
}
