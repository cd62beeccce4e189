//! Accepts client connections, answers four-letter words, and distributes the other connections
//! among the shards.

use std::cell::Cell;
use std::collections::HashMap;
use std::io;
use std::net::IpAddr;
use std::pin::Pin;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use bytes::BytesMut;
use parking_lot::Mutex;
use tokio::net::TcpStream;
use tokio::sync::mpsc::UnboundedSender;
use tokio::sync::watch;
use tokio::time::{Instant, sleep_until};

use super::shard_loop::ShardLoop;
use super::stream::{self, NewConnection};
use crate::core_sink::CoreSink;
use crate::handshake_slots::HandshakeSlots;
use crate::listening::Listener;

/// The time within which a new connection must send its first four bytes.
const FIRST_BYTES_TIMEOUT: Duration = Duration::from_secs(10);
/// The size of a four-letter word, and of the length prefix of the first frame.
const WORD_BYTES: usize = 4;

/// The most connections that may be waiting to send their handshake. Real clients send it
/// immediately, so few are in this state. The cap keeps idle connections from using up all
/// connection slots, even if they come from many IPs.
const HANDSHAKE_SLOTS_MAX: usize = 512;

/// A connection that is being passed to a shard on another thread.
#[derive(Debug)]
pub struct Handover {
    /// The socket.
    pub stream: std::net::TcpStream,
    /// The client's address, first bytes and handshake slot.
    pub arrival: NewConnection,
    /// The connection slot, which is held until the connection closes.
    pub slot: ConnectionSlot,
}

/// The way to pass a new connection to a shard.
pub enum ShardInbox<C> {
    /// A shard on the listener's thread.
    Local(ShardLoop<C>),
    /// A shard on another thread.
    Remote(UnboundedSender<Handover>),
}

/// Counts the open connections, in total and per IP. It is shared between threads.
#[derive(Debug)]
pub struct ConnectionSlots {
    per_address_max: usize,
    total_max: usize,
    open: Mutex<(usize, HashMap<IpAddr, usize>)>,
}

/// One open connection in [`ConnectionSlots`]. Dropping it frees the slot.
#[derive(Debug)]
pub struct ConnectionSlot {
    slots: Arc<ConnectionSlots>,
    address: IpAddr,
}

impl ConnectionSlots {
    /// Creates the counters. A limit of 0 means unlimited.
    #[must_use]
    pub fn new(per_address_max: usize, total_max: usize) -> Arc<Self> {
        Arc::new(Self { per_address_max, total_max, open: Mutex::default() })
    }

    /// Takes a slot, or returns a message that names the limit that was reached.
    fn acquire(self: &Arc<Self>, address: IpAddr) -> Result<ConnectionSlot, String> {
        let mut open = self.open.lock();
        let (total, per_address) = &mut *open;
        if self.total_max != 0 && *total >= self.total_max {
            return Err(format!("maxCnxns reached: {} connections are open", self.total_max));
        }
        let count = per_address.entry(address).or_default();
        if self.per_address_max != 0 && *count >= self.per_address_max {
            let max = self.per_address_max;
            return Err(format!(
                "maxClientCnxns reached: {max} connections from {address} are open"
            ));
        }
        *total += 1;
        *count += 1;
        Ok(ConnectionSlot { slots: self.clone(), address })
    }

    /// Creates the handshake slots of the client port, which are at most half of all connection
    /// slots.
    fn handshake_slots(&self) -> HandshakeSlots {
        let max = if self.total_max == 0 { usize::MAX } else { self.total_max.div_ceil(2) };
        let max = max.min(HANDSHAKE_SLOTS_MAX);
        HandshakeSlots::new(max, max)
    }

    /// Whether no connection is open.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.open.lock().0 == 0
    }
}

impl Drop for ConnectionSlot {
    fn drop(&mut self) {
        let mut open = self.slots.open.lock();
        let (total, per_address) = &mut *open;
        *total -= 1;
        if let Some(count) = per_address.get_mut(&self.address) {
            *count -= 1;
            if *count == 0 {
                per_address.remove(&self.address);
            }
        }
    }
}

/// Controls whether new clients are accepted. It is open until shutdown. Cheap to clone.
///
/// While it is closed, each new connection is closed immediately and its time is recorded. DNS or a
/// load balancer may still send clients here for a while, and a closed connection makes them try
/// another server sooner than an unreachable address would.
#[derive(Clone, Debug)]
pub struct AcceptGate(watch::Sender<Option<Instant>>);

impl AcceptGate {
    /// Creates an open gate.
    #[must_use]
    pub fn open() -> Self {
        Self(watch::Sender::new(None))
    }

    /// Stops accepting clients.
    pub fn close(&self) {
        self.0.send_replace(Some(Instant::now()));
    }

    /// Whether a new connection must be closed. If so, records the time of the attempt.
    fn rejects(&self) -> bool {
        self.0.send_if_modified(|last| last.as_mut().map(|last| *last = Instant::now()).is_some())
    }

    async fn closed(&self) {
        // This cannot fail, because `self` is a sender.
        let _ = self.0.subscribe().wait_for(Option::is_some).await;
    }

    /// Waits until the closed gate has seen no connection attempt for `pause`, but no longer than
    /// `limit`.
    pub async fn wait_until_quiet(&self, pause: Duration, limit: Duration) {
        let deadline = Instant::now() + limit;
        loop {
            let last = self.0.borrow().unwrap_or_else(Instant::now);
            let quiet_at = (last + pause).min(deadline);
            if Instant::now() >= quiet_at {
                return;
            }
            sleep_until(quiet_at).await;
        }
    }
}

/// Serves a connection that starts with a four-letter word. The buffer holds all bytes that were
/// read so far. The function enforces its own timeouts.
pub type ServeWord = Rc<dyn Fn(TcpStream, BytesMut) -> Pin<Box<dyn Future<Output = ()>>>>;

/// The handler of four-letter words.
#[derive(Clone)]
pub struct FourLetterHandler {
    /// Whether the first bytes of a connection are a word.
    pub recognises: fn([u8; WORD_BYTES]) -> bool,
    /// Serves such a connection.
    pub serve: ServeWord,
}

/// Accepts client connections.
pub struct Acceptor<C> {
    /// Whether new clients are accepted.
    pub gate: AcceptGate,
    /// The connection limits.
    pub slots: Arc<ConnectionSlots>,
    /// The shards, which get new connections round-robin.
    pub inboxes: Rc<Vec<ShardInbox<C>>>,
    /// The handler of four-letter words.
    pub four_letter: FourLetterHandler,
    /// The number of connections rejected by a limit.
    pub rejected: Rc<Cell<u64>>,
}

impl<C> Clone for Acceptor<C> {
    fn clone(&self) -> Self {
        Self {
            gate: self.gate.clone(),
            slots: self.slots.clone(),
            inboxes: self.inboxes.clone(),
            four_letter: self.four_letter.clone(),
            rejected: self.rejected.clone(),
        }
    }
}

impl<C: CoreSink> Acceptor<C> {
    /// Accepts connections from `listener` until the task is dropped.
    pub async fn run(self, mut listener: Listener) {
        let mut next_shard = 0;
        let handshake_slots = self.slots.handshake_slots();
        loop {
            let (stream, address) = match listener.accept().await {
                Ok(accepted) => accepted,
                Err(error) => {
                    // For example, file descriptors have run out. Retrying immediately would spin.
                    tracing::warn!(%error, "failed to accept a client connection");
                    tokio::time::sleep(Duration::from_millis(100)).await;
                    continue;
                }
            };
            if self.gate.rejects() {
                continue;
            }
            match self.slots.acquire(address.ip()) {
                Ok(slot) => {
                    let (inboxes, four_letter) = (self.inboxes.clone(), self.four_letter.clone());
                    let gate = self.gate.clone();
                    let (first, handshake_slot) =
                        (BytesMut::new(), handshake_slots.admit(address.ip()));
                    let arrival = NewConnection { address, first, handshake_slot };
                    tokio::task::spawn_local(async move {
                        let inbox = &inboxes[next_shard % inboxes.len()];
                        dispatch(stream, arrival, slot, inbox, &four_letter, &gate).await;
                    });
                    next_shard = next_shard.wrapping_add(1);
                }
                Err(why) => {
                    self.rejected.set(self.rejected.get() + 1);
                    tracing::warn!(%address, why, "client connection refused");
                }
            }
        }
    }
}

/// Reads the first four bytes, then answers a four-letter word or passes the connection to a shard.
async fn dispatch<C: CoreSink>(
    stream: TcpStream,
    mut arrival: NewConnection,
    slot: ConnectionSlot,
    inbox: &ShardInbox<C>,
    four_letter: &FourLetterHandler,
    gate: &AcceptGate,
) {
    let first = tokio::select! {
        first = tokio::time::timeout(FIRST_BYTES_TIMEOUT, first_bytes(&stream)) => first,
        () = gate.closed() => return,
        () = arrival.handshake_slot.evicted() => return,
    };
    let Ok(Ok(Some(first))) = first else { return };
    if let Ok(word) = <[u8; WORD_BYTES]>::try_from(&first[..WORD_BYTES])
        && (four_letter.recognises)(word)
    {
        drop(arrival);
        return (four_letter.serve)(stream, first).await;
    }
    arrival.first = first;
    if let Err(error) = stream.set_nodelay(true) {
        let address = arrival.address;
        tracing::debug!(%address, %error, "client connection ended");
        return;
    }
    match inbox {
        ShardInbox::Local(shard) => {
            stream::serve(stream, arrival, shard.clone()).await;
            drop(slot);
        }
        ShardInbox::Remote(queue) => {
            if let Ok(stream) = stream.into_std() {
                // The send fails only when the process is exiting.
                let _ = queue.send(Handover { stream, arrival, slot });
            }
        }
    }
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
