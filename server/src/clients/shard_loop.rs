//! One I/O shard at run time: the [`ShardDriver`] with its connections' tasks and its way to the
//! core.
//!
//! Everything here stays on one thread. Shard 0 lives on the core's thread, so a request and its
//! outcome cross no thread at all; the others talk to the core through queues, a batch at a time.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use replica::shard::{Fault, Micros, Standing};
use replica::{ConnectionId, Input, ShardOutput};
use shell::{Next, ShardDriver, Stream};
use tokio::sync::Notify;
use tokio::time::MissedTickBehavior;

use super::bell::Bell;
use crate::core_sink::CoreSink;
use crate::line::Cost;
use crate::liveness::Task;
use crate::rounds;
use crate::status::{ClientLine, Timing};
use crate::sweeper;

/// Numbers of one shard for status pages on another thread.
#[derive(Debug, Default)]
pub struct ShardCounters {
    /// Frames received.
    pub received: AtomicU64,
    /// Frames sent.
    pub sent: AtomicU64,
    /// Connections now.
    pub connections: AtomicU64,
    /// Watches now.
    pub watches: AtomicU64,
    /// Requests not answered yet.
    pub outstanding: AtomicU64,
    /// Bytes received.
    pub bytes_received: AtomicU64,
    /// Bytes sent.
    pub bytes_sent: AtomicU64,
    /// Bytes of these.
    pub outstanding_bytes: AtomicU64,
    /// Bytes of memory that unread output keeps.
    pub unread_bytes: AtomicU64,
    /// Times that a connection had to wait, because too much was waiting.
    pub held_back: AtomicU64,
    /// Reads refused because their answers would have been too large.
    pub answers_refused: AtomicU64,
    /// Proofs of identity refused because there were too many.
    pub identities_refused: AtomicU64,
    /// Connections closed because their events were not read.
    pub unread_events_closed: AtomicU64,
    /// Connections closed because their answers were not read.
    pub unread_answers_closed: AtomicU64,
    /// Connections closed because others had waited too long for their watches.
    pub costly_watchers_closed: AtomicU64,
    /// Connections closed because others had waited too long for their long frames.
    pub long_frames_closed: AtomicU64,
    /// Watches that were not set because there were too many.
    pub watches_refused: AtomicU64,
    /// Connections closed because they were silent for too long.
    pub silent_closed: AtomicU64,
    /// From the arrival of a request to its answer.
    pub latency: Mutex<Timing>,
    /// The long rounds of its thread.
    pub long_rounds: Arc<Mutex<Timing>>,
    /// Each connection.
    pub clients: Mutex<Vec<ClientLine>>,
    /// What the core said last and the shard has not heard.
    pub unheard: Task,
}

/// What one connection may take of a thread before others have their turn: a few of them, and
/// nobody notices.
pub const TURN: Duration = Duration::from_millis(1);

/// A shard with its connections. Cheap to clone, bound to its thread.
pub struct ShardLoop<C>(Rc<Inner<C>>);

impl<C> Clone for ShardLoop<C> {
    fn clone(&self) -> Self {
        Self(Rc::clone(&self.0))
    }
}

struct Inner<C> {
    driver: RefCell<ShardDriver>,
    core: C,
    sockets: RefCell<BTreeMap<ConnectionId, Socket>>,
    counters: Arc<ShardCounters>,
    started: Instant,
    /// Told when a turn has left some of the core's word unheard, or of an answer unmade.
    unfinished: Notify,
}

impl<C: CoreSink> ShardLoop<C> {
    /// A shard without connections.
    #[must_use]
    pub fn new(driver: ShardDriver, core: C) -> Self {
        Self(Rc::new(Inner {
            driver: RefCell::new(driver),
            core,
            sockets: RefCell::new(BTreeMap::new()),
            counters: Arc::new(ShardCounters {
                long_rounds: rounds::long_rounds(),
                ..ShardCounters::default()
            }),
            started: Instant::now(),
            unfinished: Notify::new(),
        }))
    }

    /// Numbers for status pages.
    #[must_use]
    pub fn counters(&self) -> Arc<ShardCounters> {
        self.0.counters.clone()
    }

    /// Registers a connection. The bell wakes its task when there is output or an end.
    #[must_use]
    pub fn open(&self, address: SocketAddr) -> (ConnectionId, Rc<Bell>) {
        let connection = self.0.driver.borrow_mut().open(address.ip());
        let waker = Rc::new(Bell::default());
        let socket = Socket { address, waker: waker.clone() };
        self.0.sockets.borrow_mut().insert(connection, socket);
        (connection, waker)
    }

    /// The first half of a connection's turn: see [`Stream::take_in`]. How long it took.
    ///
    /// # Errors
    /// As there.
    pub fn take_in(&self, stream: &mut Stream) -> Result<Duration, Fault> {
        if !stream.has_input() {
            return Ok(Duration::ZERO);
        }
        let since = self.now();
        let (took, inputs) = {
            let mut driver = self.0.driver.borrow_mut();
            let sent_before = driver.sent();
            let (result, took) = loop {
                let result = stream.take_in(since, &mut driver);
                let took = self.since(since);
                if result.is_err() || !stream.has_more_input() || took >= TURN {
                    break (result, took);
                }
            };
            let answered = driver.sent() - sent_before;
            self.0.counters.latency.lock().record_many(took, answered);
            result?;
            (took, driver.take_for_core())
        };
        // Reads are done by now, and need not look at the clock again.
        let is_done = inputs.is_empty();
        self.send(inputs);
        self.wake();
        Ok(if is_done { took } else { self.since(since) })
    }

    /// The second half: see [`Stream::give_out`].
    ///
    /// # Errors
    /// As there.
    pub fn give_out<E>(
        &self,
        stream: &mut Stream,
        write: impl FnMut(&[u8]) -> Result<usize, E>,
    ) -> Result<(Next, Standing), E> {
        let mut driver = self.0.driver.borrow_mut();
        let given = stream.give_out(&mut driver, write);
        self.go_on_later(&mut driver);
        drop(driver);
        self.wake();
        given
    }

    /// How a connection stands.
    #[must_use]
    pub fn standing(&self, connection: ConnectionId) -> Standing {
        self.0.driver.borrow().standing(connection)
    }

    /// See [`ShardDriver::is_lagging`].
    #[must_use]
    pub fn is_lagging(&self, connection: ConnectionId) -> bool {
        self.0.driver.borrow().is_lagging(connection)
    }

    /// The connection's socket is gone. Many watches go in turns.
    pub async fn closed(&self, connection: ConnectionId) {
        // Thousands may go at once, each with less than a turn's worth.
        rounds::clients_turn(|| Cost::Low).await;
        while self.unwatch_some(connection) {
            rounds::clients_turn(|| Cost::High).await;
        }
        self.0.sockets.borrow_mut().remove(&connection);
        self.0.driver.borrow_mut().closed(connection);
        self.go_on_later(&mut self.0.driver.borrow_mut());
        self.settle();
    }

    fn unwatch_some(&self, connection: ConnectionId) -> bool {
        let (since, mut driver) = (self.now(), self.0.driver.borrow_mut());
        let has_more = driver.unwatch_some(connection);
        self.go_on_later(&mut driver);
        rounds::spend(self.since(since));
        has_more
    }

    /// Takes what the core says, on the shard's thread; leaves `outputs` empty. What the shard says
    /// to that is added to `inputs`.
    pub fn on_core(&self, outputs: &mut Vec<ShardOutput>, inputs: &mut Vec<Input>) {
        self.hear_by(|driver| driver.on_core(self.now(), outputs.drain(..)), inputs);
    }

    /// Gives what the core has said a turn in each round, while watchers take longer than one, and
    /// a long answer, too. Never ends.
    pub async fn keep_going(self) {
        loop {
            self.0.unfinished.notified().await;
            tokio::task::yield_now().await;
            let mut inputs = Vec::new();
            let since = self.now();
            let go_on = |driver: &mut ShardDriver| {
                driver.go_on(since);
                // As much as all other clients have of a round.
                while driver.is_making() && self.since(since) < rounds::CLIENTS_SHARE {
                    driver.go_on(self.now());
                }
            };
            self.hear_by(go_on, &mut inputs);
            self.send(inputs);
        }
    }

    /// Leaves to others what the last step has left.
    fn go_on_later(&self, driver: &mut ShardDriver) {
        if let Some(litter) = driver.take_litter() {
            sweeper::free(litter);
        }
        if driver.wants_to_go_on() {
            self.0.unfinished.notify_one();
        }
    }

    fn hear_by(&self, hear: impl FnOnce(&mut ShardDriver), inputs: &mut Vec<Input>) {
        {
            let mut driver = self.0.driver.borrow_mut();
            hear(&mut driver);
            self.go_on_later(&mut driver);
            let mut latency = self.0.counters.latency.lock();
            for wait_us in driver.take_waits_us() {
                latency.record(Duration::from_micros(wait_us));
            }
            inputs.append(&mut driver.take_for_core());
        }
        self.wake();
    }

    /// As [`ShardLoop::on_core`], for a shard that the core does not wait for.
    pub fn hear(&self, mut outputs: Vec<ShardOutput>) {
        let mut inputs = Vec::new();
        self.on_core(&mut outputs, &mut inputs);
        self.0.counters.unheard.end();
        self.send(inputs);
    }

    /// Reports the sessions heard of and publishes the numbers, again and again.
    pub async fn keep_reporting(self, every: Duration) {
        let mut rounds = tokio::time::interval(every);
        // Looks that are made up for would find that no client has sent anything in between.
        rounds.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            rounds.tick().await;
            self.report_touched();
        }
    }

    fn report_touched(&self) {
        let touched = self.0.driver.borrow_mut().take_touched();
        self.go_on_later(&mut self.0.driver.borrow_mut());
        self.send(touched.into_iter().collect());
        self.wake();
        self.count();
    }

    fn now(&self) -> Micros {
        Micros(u64::try_from(self.0.started.elapsed().as_micros()).unwrap_or(u64::MAX))
    }

    fn since(&self, then: Micros) -> Duration {
        Duration::from_micros(self.now().0 - then.0)
    }

    fn settle(&self) {
        let inputs = self.0.driver.borrow_mut().take_for_core();
        self.send(inputs);
        self.wake();
    }

    fn send(&self, mut inputs: Vec<Input>) {
        if !inputs.is_empty() {
            self.0.core.inputs(&mut inputs);
        }
    }

    fn wake(&self) {
        let woken = self.0.driver.borrow_mut().take_woken();
        let sockets = self.0.sockets.borrow();
        for connection in woken {
            if let Some(socket) = sockets.get(&connection) {
                socket.waker.ring();
            }
        }
    }

    /// Counts a connection that was silent for too long.
    pub fn count_silent(&self) {
        self.0.counters.silent_closed.fetch_add(1, Ordering::Relaxed);
    }

    /// Counts bytes that came in.
    pub fn count_received(&self, bytes: usize) {
        add(&self.0.counters.bytes_received, bytes);
    }

    /// Counts bytes that went out.
    pub fn count_sent(&self, bytes: usize) {
        add(&self.0.counters.bytes_sent, bytes);
    }

    /// Publishes the numbers for other threads.
    fn count(&self) {
        let driver = self.0.driver.borrow();
        let now = driver.counters();
        let counters = &self.0.counters;
        counters.received.store(now.received, Ordering::Relaxed);
        counters.sent.store(now.sent, Ordering::Relaxed);
        counters.connections.store(now.connections, Ordering::Relaxed);
        counters.watches.store(now.watches, Ordering::Relaxed);
        counters.outstanding.store(now.outstanding, Ordering::Relaxed);
        counters.outstanding_bytes.store(now.outstanding_bytes, Ordering::Relaxed);
        counters.unread_bytes.store(now.unread_bytes, Ordering::Relaxed);
        counters.held_back.store(now.held_back, Ordering::Relaxed);
        counters.answers_refused.store(now.answers_refused, Ordering::Relaxed);
        counters.identities_refused.store(now.identities_refused, Ordering::Relaxed);
        counters.unread_events_closed.store(now.unread_events_closed, Ordering::Relaxed);
        counters.unread_answers_closed.store(now.unread_answers_closed, Ordering::Relaxed);
        counters.costly_watchers_closed.store(now.costly_watchers_closed, Ordering::Relaxed);
        counters.long_frames_closed.store(now.long_frames_closed, Ordering::Relaxed);
        counters.watches_refused.store(now.watches_refused, Ordering::Relaxed);
        let sockets = self.0.sockets.borrow();
        let mut clients = counters.clients.lock();
        clients.clear();
        clients.extend(driver.connections().filter_map(|it| {
            let address = sockets.get(&it.connection)?.address;
            let (queued, received, sent) = (it.outstanding, it.received, it.sent);
            Some(ClientLine { address, queued, received, sent })
        }));
    }
}

/// Only the shard's own thread writes its numbers, so this need not be one step.
fn add(counter: &AtomicU64, bytes: usize) {
    counter.store(counter.load(Ordering::Relaxed) + bytes as u64, Ordering::Relaxed);
}

/// What is kept of a connection's socket, which its task owns.
struct Socket {
    address: SocketAddr,
    waker: Rc<Bell>,
}
