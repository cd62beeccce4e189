//! One link between a leader and a learner: its send queue, its writer and its reader.

use std::cell::{Cell, RefCell};
use std::io;
use std::net::SocketAddr;
use std::pin::pin;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use bytes::{Buf, BufMut, BytesMut};
use driver::wire::{self, Received, RemoteRole};
use driver::{LinkQueue, LinkReader, Outgoing, TreeStream};
use futures::future::poll_immediate;
use jute::quorum;
use replica::{Input, PeerMessage};
use store::{EnsembleId, Maintenance, SpoolReader};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::sync::Notify;
use tokio::task::yield_now;
use tokio::time::{sleep, timeout};
use tree::FrozenTree;
use zab::{LinkId, Membership, Message, ServerId, Zxid};

use crate::monitoring::status;
use crate::peers::sasl_exchange;
use crate::peers::security::{Channel, Proof, explain_read_error};
use crate::peers::stream::PeerStream;
use crate::storage::snapshot_receiver::SnapshotReceiver;
use crate::storage::spool::Spool;

/// The size of a read buffer. It holds many small packets, or a snapshot chunk that decodes in well
/// under a millisecond.
///
/// A transaction keeps its buffer alive for as long as it is in the in-memory history, so each
/// buffer is filled before a new one is allocated.
const READ_LEN: usize = 64 * 1024;

/// The minimum free space in the read buffer. Below this, a new buffer is allocated.
const READ_LEN_MIN: usize = 8 * 1024;

/// How often the progress of a snapshot or a large packet is reported to the core. It is shorter
/// than the default heartbeat interval.
const PROGRESS_EVERY: Duration = Duration::from_millis(50);

/// How long a closed link stays open after its last write, so that the peer can read the data.
const LINGER: Duration = Duration::from_secs(1);

/// How long a learner whose disk is behind stops reading before it checks with the core again.
const DISK_PAUSE: Duration = Duration::from_millis(5);

/// The statistics of a send queue cover one in this many batches, which keeps clock reads rare.
const BATCHES_PER_SAMPLE: u64 = 16;

/// Passes inputs to the core, and returns whether more may be read from the leader. See
/// [`CoreSink`](crate::runtime::core_sink::CoreSink).
pub type Deliver = Box<dyn Fn(&mut Vec<Input>) -> bool>;

/// The limits that apply to every quorum link.
#[derive(Clone, Copy, Debug)]
pub struct LinkLimits {
    /// How long a write may make no progress before the link is closed.
    ///
    /// It must be at least `initLimit`, because a learner does not read while it writes its first
    /// snapshot to disk. The core enforces `syncLimit` itself.
    pub stall_timeout: Duration,
    /// The maximum number of unsent bytes on a link, excluding snapshots.
    pub queue_bytes_max: usize,
    /// The maximum size of one packet field, in bytes.
    pub packet_bytes_max: usize,
    /// The hash seed for received trees. See [`tree::DataTree::new`].
    pub hash_seed: u64,
}

/// A leader's view of the connection of one learner.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LearnerLink {
    /// The learner's id.
    pub id: ServerId,
    /// The address from which the learner connected.
    pub address: SocketAddr,
    /// When the learner connected, in milliseconds since the Unix epoch.
    pub established_ms: i64,
    /// The number of packets that wait to be written.
    pub queued_packets: u64,
    /// The number of bytes that wait to be written, excluding a snapshot.
    pub queued_bytes: u64,
    /// The number of packets received after the handshake.
    pub packets_received: u64,
    /// The number of packets sent.
    pub packets_sent: u64,
    /// The number of client requests that the learner has forwarded.
    pub requests: u64,
}

/// One quorum link, dialed or accepted.
pub(super) struct Link {
    pub(super) id: LinkId,
    remote: RemoteRole,
    peer: Cell<Option<SocketAddr>>,
    /// The server id from the learner's handshake, or `None` on a link that this server dialed.
    pub(super) member: Cell<Option<ServerId>>,
    /// Whether the learner announced itself as an observer.
    pub(super) is_observer: Cell<bool>,
    /// The ensemble id that the peer has reported.
    pub(super) ensemble: Cell<Option<EnsembleId>>,
    /// What limits the id of a learner.
    pub(super) proof: RefCell<Proof>,
    queue: RefCell<LinkQueue>,
    /// Wakes the writer when something is queued or the link is closed.
    wake: Notify,
    state: Cell<State>,
    /// Notified when `state` changes.
    changed: Notify,
    /// When snapshot progress was last reported to the core.
    last_progress: Cell<Option<Instant>>,
    established: SystemTime,
    packets_received: Cell<u64>,
    requests: Cell<u64>,
    /// The number of times that a packet found the queue empty, which starts a batch.
    batches: Cell<u64>,
    /// When the sampled batch started, until the writer takes it.
    sampled_at: Cell<Option<Instant>>,
    pub(super) queue_stats: RefCell<status::LinkQueue>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    Open,
    /// The core closed the link. Queued packets are still sent, and received ones are dropped.
    Closed,
    /// The send queue overflowed, so the link is dropped immediately.
    Overflowed,
    /// The learner's id now belongs to another host, so the link is dropped immediately.
    Revoked,
}

impl Link {
    pub(super) fn new(id: LinkId, remote: RemoteRole, limits: &LinkLimits) -> Self {
        Self {
            id,
            remote,
            peer: Cell::new(None),
            member: Cell::new(None),
            is_observer: Cell::new(false),
            ensemble: Cell::new(None),
            proof: RefCell::default(),
            queue: RefCell::new(LinkQueue::new(remote, limits.queue_bytes_max)),
            wake: Notify::new(),
            state: Cell::new(State::Open),
            changed: Notify::new(),
            last_progress: Cell::new(None),
            established: SystemTime::now(),
            packets_received: Cell::new(0),
            requests: Cell::new(0),
            batches: Cell::new(0),
            sampled_at: Cell::new(None),
            queue_stats: RefCell::default(),
        }
    }

    /// Returns the statistics of a learner's link, or `None` for the link to a leader.
    pub(super) fn learner(&self) -> Option<LearnerLink> {
        let queue = self.queue.borrow();
        let established = self.established.duration_since(UNIX_EPOCH).unwrap_or_default();
        Some(LearnerLink {
            id: self.member.get()?,
            address: self.peer.get()?,
            established_ms: i64::try_from(established.as_millis()).unwrap_or(i64::MAX),
            queued_packets: queue.packets(),
            queued_bytes: queue.bytes() as u64,
            packets_received: self.packets_received.get(),
            packets_sent: queue.packets_taken(),
            requests: self.requests.get(),
        })
    }

    /// Counts a batch of packets from a learner.
    fn count_received(&self, inputs: &[Input]) {
        for input in inputs {
            let Input::Message { message, .. } = input else { continue };
            let is_request = matches!(message, PeerMessage::Request(..));
            self.packets_received.update(|count| count + message.packet_count());
            self.requests.update(|count| count + u64::from(is_request));
        }
    }

    /// Records the peer's address once the connection is established.
    pub(super) fn connected(&self, stream: &TcpStream) {
        self.peer.set(stream.peer_addr().ok());
    }

    /// Returns the peer's address, if the link is connected.
    pub(super) fn peer_address(&self) -> Option<SocketAddr> {
        self.peer.get()
    }

    /// Returns the peer's address as text for the log.
    pub(super) fn peer(&self) -> String {
        self.peer.get().map_or("not connected".to_owned(), |peer| peer.to_string())
    }

    /// Queues a message. Adds the `ensemble` id if this kind of packet carries one.
    pub(super) fn push_message(&self, message: &PeerMessage, ensemble: Option<EnsembleId>) {
        let mut queue = self.queue.borrow_mut();
        // If the queue is not empty, the writer is already running or has been notified.
        let was_empty = queue.is_empty();
        queue.push_message(message, ensemble);
        if queue.has_overflowed() && self.state.get() != State::Revoked {
            self.enter(State::Overflowed);
        }
        if was_empty {
            self.wake.notify_one();
            if self.batches.replace(self.batches.get() + 1).is_multiple_of(BATCHES_PER_SAMPLE) {
                self.sampled_at.set(Some(Instant::now()));
            }
        }
    }

    /// Removes and returns the next item to write.
    fn take_next(&self) -> Option<Outgoing> {
        let mut queue = self.queue.borrow_mut();
        if let Some(sampled_at) = self.sampled_at.take() {
            let now = Instant::now();
            self.queue_stats.borrow_mut().record(now, queue.packets(), now - sampled_at);
        }
        queue.take_next()
    }

    pub(super) fn push_snapshot(&self, to: Zxid, tree: FrozenTree, is_compressed: bool) {
        self.queue.borrow_mut().push_snapshot(to, tree, is_compressed);
        self.wake.notify_one();
    }

    pub(super) fn push_flush(&self) {
        self.queue.borrow_mut().push_flush();
        self.wake.notify_one();
    }

    /// Appends `Input::LinkProgress` to `inputs`, at most once per `PROGRESS_EVERY`.
    fn record_progress(&self, inputs: &mut Vec<Input>) {
        if self.last_progress.get().is_none_or(|at| at.elapsed() >= PROGRESS_EVERY) {
            self.last_progress.set(Some(Instant::now()));
            inputs.push(Input::LinkProgress { link: self.id });
        }
    }

    /// Reports to the core that part of a snapshot was sent.
    fn report_progress(&self, deliver: &Deliver) {
        let mut inputs = Vec::new();
        self.record_progress(&mut inputs);
        if !inputs.is_empty() && !self.is_closed() {
            deliver(&mut inputs);
        }
    }

    pub(super) fn close(&self) {
        self.enter(State::Closed);
        self.wake.notify_one();
    }

    pub(super) fn is_closed(&self) -> bool {
        self.state.get() == State::Closed
    }

    fn ignores_input(&self) -> bool {
        matches!(self.state.get(), State::Closed | State::Revoked)
    }

    /// Waits until the core closes the link.
    pub(super) async fn closed(&self) {
        while !self.is_closed() {
            self.changed.notified().await;
        }
    }

    pub(super) fn has_overflowed(&self) -> bool {
        self.state.get() == State::Overflowed
    }

    /// Drops the link. Nothing more that it receives reaches the core.
    pub(super) fn revoke(&self) {
        self.enter(State::Revoked);
    }

    /// Waits until the link must be dropped immediately, and returns the reason.
    async fn dropped(&self) -> io::Error {
        loop {
            match self.state.get() {
                State::Open | State::Closed => self.changed.notified().await,
                State::Revoked => return other("its certificate does not name the member's host"),
                State::Overflowed => {
                    let waiting = self.queue.borrow().bytes();
                    return other(format!(
                        "the send queue exceeded its limit with {waiting} unsent bytes, because \
                         the peer is too slow"
                    ));
                }
            }
        }
    }

    fn enter(&self, state: State) {
        self.state.set(state);
        self.changed.notify_one();
    }
}

/// Sends and receives until the link ends, and returns the reason.
pub(super) async fn serve(
    link: &Link,
    channel: Channel,
    limits: &LinkLimits,
    files: &Maintenance,
    deliver: &Deliver,
) -> io::Error {
    match channel.stream {
        PeerStream::Plain(mut socket) => {
            let (reader, half) = socket.split();
            let writer = Writer { half, write_len_max: usize::MAX };
            serve_halves(link, reader, writer, channel.read, limits, files, deliver).await
        }
        PeerStream::Tls(stream) => {
            let (reader, half) = tokio::io::split(stream);
            // One write to TLS encrypts for as long as the socket takes data.
            let writer = Writer { half, write_len_max: LARGE_WRITE_BYTES };
            serve_halves(link, reader, writer, channel.read, limits, files, deliver).await
        }
    }
}

/// The sending half of a link.
struct Writer<W> {
    half: W,
    /// The maximum size of one write.
    write_len_max: usize,
}

/// `read` holds bytes that were already received, which are decoded first.
async fn serve_halves(
    link: &Link,
    reader: impl AsyncRead + Unpin,
    writer: Writer<impl AsyncWrite + Unpin>,
    read: BytesMut,
    limits: &LinkLimits,
    files: &Maintenance,
    deliver: &Deliver,
) -> io::Error {
    tokio::select! {
        end = send(link, writer, limits.stall_timeout, files, deliver) => end,
        end = receive(link, reader, read, limits, files, deliver) => end,
        end = link.dropped() => end,
    }
}

/// Writes the queued items in order. After the core closes the link, writes the rest and shuts the
/// connection down.
async fn send(
    link: &Link,
    mut writer: Writer<impl AsyncWrite + Unpin>,
    stall_timeout: Duration,
    files: &Maintenance,
    deliver: &Deliver,
) -> io::Error {
    loop {
        let outcome = match link.take_next() {
            Some(Outgoing::Packets(mut packets)) => {
                let on_sent = |bytes| link.queue.borrow_mut().mark_sent(bytes);
                let outcome = write_all(&mut writer, &mut packets, stall_timeout, on_sent).await;
                outcome.map(|()| link.queue.borrow_mut().recycle(packets))
            }
            Some(Outgoing::Tree(tree)) => {
                let on_sent = |_| link.report_progress(deliver);
                let is_voter = !link.is_observer.get();
                let reader =
                    if is_voter { SpoolReader::Voter(tree.zxid()) } else { SpoolReader::Other };
                write_tree(&mut writer, tree, reader, files, stall_timeout, on_sent).await
            }
            Some(Outgoing::Flushed) => {
                if !link.is_closed() {
                    deliver(&mut vec![Input::Flushed { link: link.id }]);
                }
                Ok(())
            }
            None if link.is_closed() => {
                // The kernel may still hold unsent data. Keep reading for a moment, because closing
                // with unread input would reset the connection and discard that data.
                let outcome = unless_stalled(stall_timeout, writer.half.shutdown()).await;
                sleep(LINGER).await;
                outcome.and(Err(io::ErrorKind::ConnectionAborted.into()))
            }
            None => {
                link.wake.notified().await;
                Ok(())
            }
        };
        if let Err(error) = outcome {
            return error;
        }
    }
}

async fn write_tree(
    writer: &mut Writer<impl AsyncWrite + Unpin>,
    tree: Box<TreeStream>,
    reader: SpoolReader,
    files: &Maintenance,
    stall_timeout: Duration,
    on_sent: impl Fn(usize),
) -> io::Result<()> {
    let mut spool = Spool::start(Some(tree), files.clone(), reader)?;
    while let Some(mut chunk) = spool.next().await? {
        write_all(writer, &mut chunk, stall_timeout, &on_sent).await?;
        // Let other tasks run between two chunks.
        yield_now().await;
    }
    Ok(())
}

/// Writes all of `bytes`, and calls `on_sent` with the size of each write.
async fn write_all(
    writer: &mut Writer<impl AsyncWrite + Unpin>,
    bytes: &mut impl Buf,
    stall_timeout: Duration,
    on_sent: impl Fn(usize),
) -> io::Result<()> {
    while bytes.has_remaining() {
        let part = &bytes.chunk()[..bytes.chunk().len().min(writer.write_len_max)];
        let written = unless_stalled(stall_timeout, writer.half.write(part)).await?;
        if written == 0 {
            return Err(io::ErrorKind::WriteZero.into());
        }
        bytes.advance(written);
        on_sent(written);
        // A fast learner could otherwise drain a long queue without this task ever yielding.
        if written >= LARGE_WRITE_BYTES {
            tokio::task::yield_now().await;
        }
    }
    // TLS keeps the records that the socket did not take.
    unless_stalled(stall_timeout, writer.half.flush()).await
}

/// The size of a write after which the task yields. Such a write takes a few tenths of a
/// millisecond.
const LARGE_WRITE_BYTES: usize = 256 * 1024;

/// Waits for `write`, and fails if the socket does not take its data within `stall_timeout`.
async fn unless_stalled<T>(
    stall_timeout: Duration,
    write: impl Future<Output = io::Result<T>>,
) -> io::Result<T> {
    let mut write = pin!(write);
    // The socket is almost always writable, so try without a timer first.
    if let Some(outcome) = poll_immediate(&mut write).await {
        return outcome;
    }
    timeout(stall_timeout, write).await.unwrap_or_else(|_| {
        let seconds = stall_timeout.as_secs_f64();
        Err(other(format!("the peer has not read any data for {seconds} s")))
    })
}

/// A learner's first packet.
pub(super) struct LearnerHandshake {
    pub(super) id: ServerId,
    pub(super) membership: Membership,
    /// The ensemble id that the learner reports.
    pub(super) ensemble: Option<EnsembleId>,
    pub(super) accepted: zab::Epoch,
    pub(super) message: PeerMessage,
}

/// Reads a learner's handshake, which is FOLLOWERINFO or OBSERVERINFO. Bytes that follow it stay in
/// `read`. Reads are small, so an unidentified connection uses almost no memory.
pub(super) async fn read_handshake(
    Channel { stream, read, .. }: &mut Channel,
) -> io::Result<LearnerHandshake> {
    let packet = loop {
        if read.starts_with(&sasl_exchange::MAGIC) {
            return Err(other(
                "the peer uses SASL; set quorum.auth.enableSasl=true on this server",
            ));
        }
        if let Some(packet) =
            quorum::take_packet(read, wire::HANDSHAKE_BYTES_MAX).map_err(invalid)?
        {
            break packet;
        }
        if stream.read_buf(&mut read.limit(wire::HANDSHAKE_BYTES_MAX)).await? == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
    };
    match wire::decode(&packet, RemoteRole::Learner).map_err(invalid)? {
        Received::Message(message) => match &message {
            &PeerMessage::Zab(Message::LearnerInfo { id, membership, accepted, .. }) => {
                let ensemble = wire::ensemble_of(&packet);
                Ok(LearnerHandshake { id, membership, ensemble, accepted, message })
            }
            _ => Err(other("the first packet must be FOLLOWERINFO or OBSERVERINFO")),
        },
        Received::Snapshot { .. } => Err(other("a learner sent a snapshot")),
    }
}

/// Reads packets and snapshots, and passes all messages from one read to the core as a batch.
async fn receive(
    link: &Link,
    mut reader: impl AsyncRead + Unpin,
    mut buffer: BytesMut,
    limits: &LinkLimits,
    files: &Maintenance,
    deliver: &Deliver,
) -> io::Error {
    buffer.reserve(READ_LEN);
    let LinkLimits { packet_bytes_max, hash_seed, .. } = *limits;
    let mut packets = LinkReader::new(link.id, link.remote, packet_bytes_max, hash_seed);
    let mut inputs = Vec::new();
    let mut snapshot = SnapshotReceiver::default();
    let mut has_buffered = !buffer.is_empty();
    loop {
        if buffer.capacity() - buffer.len() < READ_LEN_MIN {
            buffer.reserve(READ_LEN);
        }
        // Decode the bytes that arrived with the handshake before reading more.
        if !std::mem::take(&mut has_buffered) {
            match reader.read_buf(&mut buffer).await {
                Ok(0) if buffer.is_empty() => return other("closed by the peer"),
                Ok(0) => return other("closed by the peer in the middle of a message"),
                Ok(_) => {}
                Err(error) => return explain_read_error(error),
            }
        }
        if link.ignores_input() {
            buffer.clear();
            continue;
        }
        // A full buffer means that more data is ready. The next read would not block, so this task
        // must yield explicitly.
        let was_filled = buffer.len() == buffer.capacity();
        let taken = packets.decode(&mut buffer, &mut inputs);
        for part in packets.take_snapshot_parts() {
            snapshot.write(part, files).await;
        }
        // The link may have been closed during the wait for the disk.
        if link.ignores_input() {
            continue;
        }
        if packets.ensemble().is_some() {
            link.ensemble.set(packets.ensemble());
        }
        if link.remote == RemoteRole::Learner {
            link.count_received(&inputs);
        }
        if taken == Ok(true) {
            link.record_progress(&mut inputs);
        }
        let mut can_receive = inputs.is_empty() || deliver(&mut inputs);
        while !can_receive && link.remote == RemoteRole::Leader && !link.is_closed() {
            sleep(DISK_PAUSE).await;
            can_receive = deliver(&mut Vec::new());
        }
        if let Err(reason) = taken {
            return invalid(reason);
        }
        if was_filled {
            yield_now().await;
        }
    }
}

fn invalid(error: impl Into<Box<dyn std::error::Error + Send + Sync>>) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, error)
}

fn other(reason: impl Into<String>) -> io::Error {
    io::Error::other(reason.into())
}
