//! Accepts client connections, answers four-letter words, and deals the rest out to the shards.

use std::cell::Cell;
use std::collections::HashMap;
use std::io;
use std::net::IpAddr;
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
use super::stream::{self, Arrival};
use crate::core_sink::CoreSink;
use crate::listening::Listener;
use crate::newcomers::Newcomers;

/// How long a new connection may take to say what it is.
const FIRST_BYTES_TIMEOUT: Duration = Duration::from_secs(10);
/// A four-letter word, or the length of the first frame.
const WORD_BYTES: usize = 4;

/// Connections that may have said nothing whole yet. Clients greet at once, so there are never many
/// whose greeting was not read; and however many sit there silently, from as many addresses as one
/// host may have, they do not use up what there is for all.
const NEWCOMERS_MAX: usize = 512;

/// A connection on its way to a shard on another thread.
#[derive(Debug)]
pub struct Handover {
    /// The socket.
    pub stream: std::net::TcpStream,
    /// What came with it.
    pub arrival: Arrival,
    /// Held while the connection lasts.
    pub slot: Slot,
}

/// Where a shard takes new connections.
pub enum Entrance<C> {
    /// On this thread.
    Here(ShardLoop<C>),
    /// On another thread.
    Elsewhere(UnboundedSender<Handover>),
}

/// How many connections are open, in all and per address; shared by the threads.
#[derive(Debug)]
pub struct Slots {
    per_address_max: usize,
    all_max: usize,
    open: Mutex<(usize, HashMap<IpAddr, usize>)>,
}

/// One open connection's place in the count.
#[derive(Debug)]
pub struct Slot {
    slots: Arc<Slots>,
    address: IpAddr,
}

impl Slots {
    /// Limits of 0 are none.
    #[must_use]
    pub fn new(per_address_max: usize, all_max: usize) -> Arc<Self> {
        Arc::new(Self { per_address_max, all_max, open: Mutex::default() })
    }

    /// Takes a place, or says which limit is reached.
    fn take(self: &Arc<Self>, address: IpAddr) -> Result<Slot, String> {
        let mut open = self.open.lock();
        let (all, per_address) = &mut *open;
        if self.all_max != 0 && *all >= self.all_max {
            return Err(format!("maxCnxns: {} connections are open", self.all_max));
        }
        let here = per_address.entry(address).or_default();
        if self.per_address_max != 0 && *here >= self.per_address_max {
            let max = self.per_address_max;
            return Err(format!("maxClientCnxns: {max} connections from {address} are open"));
        }
        *all += 1;
        *here += 1;
        Ok(Slot { slots: self.clone(), address })
    }

    /// How many may be among them that have not greeted: half of all at most.
    fn newcomers(&self) -> Newcomers {
        let max = if self.all_max == 0 { usize::MAX } else { self.all_max.div_ceil(2) };
        let max = max.min(NEWCOMERS_MAX);
        Newcomers::new(max, max)
    }

    /// Whether no connection is open.
    #[must_use]
    pub fn are_free(&self) -> bool {
        self.open.lock().0 == 0
    }
}

impl Drop for Slot {
    fn drop(&mut self) {
        let mut open = self.slots.open.lock();
        let (all, per_address) = &mut *open;
        *all -= 1;
        if let Some(here) = per_address.get_mut(&self.address) {
            *here -= 1;
            if *here == 0 {
                per_address.remove(&self.address);
            }
        }
    }
}

/// The way in for clients: open until the server is about to stop. Cheap to clone.
///
/// Once it is closed it tells when somebody came last. Whoever comes is sent away at once and tries
/// another server, which is quicker than to find none: a name or a balancer may lead here for a
/// while yet.
#[derive(Clone, Debug)]
pub struct Door(watch::Sender<Option<Instant>>);

impl Door {
    /// An open one.
    #[must_use]
    pub fn open() -> Self {
        Self(watch::Sender::new(None))
    }

    /// Lets nobody in any more.
    pub fn close(&self) {
        self.0.send_replace(Some(Instant::now()));
    }

    /// Whether somebody who comes now is sent away.
    fn sends_away(&self) -> bool {
        self.0.send_if_modified(|last| last.as_mut().map(|last| *last = Instant::now()).is_some())
    }

    async fn closed(&self) {
        // There is a sender: this one.
        let _ = self.0.subscribe().wait_for(Option::is_some).await;
    }

    /// Waits until nobody has come for `pause` since it was closed, and no longer than `limit`.
    pub async fn quiet(&self, pause: Duration, limit: Duration) {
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

/// Answers a four-letter word; `None` when the bytes are none.
pub type Words = Rc<dyn Fn([u8; WORD_BYTES]) -> Option<String>>;

/// Accepts connections for as long as the server lives.
pub struct Acceptor<C> {
    /// Whether anybody is let in.
    pub door: Door,
    /// The limits.
    pub slots: Arc<Slots>,
    /// Shards, dealt to in turn.
    pub entrances: Rc<Vec<Entrance<C>>>,
    /// The four-letter words.
    pub words: Words,
    /// Connections turned away.
    pub rejected: Rc<Cell<u64>>,
}

impl<C> Clone for Acceptor<C> {
    fn clone(&self) -> Self {
        Self {
            door: self.door.clone(),
            slots: self.slots.clone(),
            entrances: self.entrances.clone(),
            words: self.words.clone(),
            rejected: self.rejected.clone(),
        }
    }
}

impl<C: CoreSink> Acceptor<C> {
    /// Takes in who comes to `listener`, until its task is dropped.
    pub async fn run(self, mut listener: Listener) {
        let mut turn = 0;
        let newcomers = self.slots.newcomers();
        loop {
            let (stream, address) = match listener.accept().await {
                Ok(accepted) => accepted,
                Err(error) => {
                    // Out of file descriptors, for instance: accepting again at once would only
                    // spin.
                    tracing::warn!(%error, "a client connection could not be accepted");
                    tokio::time::sleep(Duration::from_millis(100)).await;
                    continue;
                }
            };
            if self.door.sends_away() {
                continue;
            }
            match self.slots.take(address.ip()) {
                Ok(slot) => {
                    let (entrances, words) = (self.entrances.clone(), self.words.clone());
                    let door = self.door.clone();
                    let (first, newcomer) = (BytesMut::new(), newcomers.admit(address.ip()));
                    let arrival = Arrival { address, first, newcomer };
                    tokio::task::spawn_local(async move {
                        let entrance = &entrances[turn % entrances.len()];
                        greet(stream, arrival, slot, entrance, &words, &door).await;
                    });
                    turn = turn.wrapping_add(1);
                }
                Err(why) => {
                    self.rejected.set(self.rejected.get() + 1);
                    tracing::warn!(%address, why, "client connection refused");
                }
            }
        }
    }
}

/// Reads the first four bytes: they decide what kind of connection it is.
async fn greet<C: CoreSink>(
    stream: TcpStream,
    mut arrival: Arrival,
    slot: Slot,
    entrance: &Entrance<C>,
    words: &Words,
    door: &Door,
) {
    let first = tokio::select! {
        first = tokio::time::timeout(FIRST_BYTES_TIMEOUT, first_bytes(&stream)) => first,
        () = door.closed() => return,
        () = arrival.newcomer.displaced() => return,
    };
    let Ok(Ok(Some(first))) = first else { return };
    if let Ok(word) = <[u8; WORD_BYTES]>::try_from(&first[..WORD_BYTES])
        && let Some(answer) = words(word)
    {
        let _ = tokio::time::timeout(FIRST_BYTES_TIMEOUT, answer_word(stream, &answer)).await;
        return;
    }
    arrival.first = first;
    if let Err(error) = stream.set_nodelay(true) {
        let address = arrival.address;
        tracing::debug!(%address, %error, "client connection ended");
        return;
    }
    match entrance {
        Entrance::Here(shard) => {
            stream::serve(stream, arrival, shard.clone()).await;
            drop(slot);
        }
        Entrance::Elsewhere(queue) => {
            if let Ok(stream) = stream.into_std() {
                // A shard is gone only when the process ends.
                let _ = queue.send(Handover { stream, arrival, slot });
            }
        }
    }
}

/// At least four bytes, or `None` when the stream ends before.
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

async fn answer_word(mut stream: TcpStream, answer: &str) -> io::Result<()> {
    use tokio::io::AsyncWriteExt;
    stream.write_all(answer.as_bytes()).await?;
    stream.shutdown().await
}
