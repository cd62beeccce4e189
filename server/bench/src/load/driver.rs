//! The event loop that sends requests and reads replies through the warm-up, measurement and drain
//! phases.

use std::net::SocketAddr;
use std::os::fd::OwnedFd;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use rustix::buffer::spare_capacity;
use rustix::event::{Timespec, epoll};
use rustix::io::Errno;

use super::chooser::Chooser;
use super::tally::{Tally, Window};
use crate::cpu::{self, CpuTimes};
use crate::ledger::{KeyWrite, Ledger};
use crate::requests::{Request, Requests};
use crate::secure::SecurePorts;
use crate::session::{Clock, Link, Reply, Sent, Session};
use crate::workload::{Operation, Pace, Workload};

/// How long to wait for outstanding replies after the measurement.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(10);

/// The interval at which idle sessions are checked for pings. It is also the longest sleep.
const IDLE_CHECK_INTERVAL: Duration = Duration::from_millis(500);

/// An open loop spins instead of sleeping if the next request is due within this time, because
/// waking up takes about as long.
const SPIN_NS: u64 = 100_000;

/// The maximum number of events per `epoll_wait`.
const EVENTS: usize = 256;

/// The most bytes that one read takes.
const READ_BYTES: usize = 256 << 10;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    WarmUp,
    Measured,
    Drain,
}

/// The sessions and the state of the event loop.
pub(super) struct Driver<'a> {
    requests: &'a Requests,
    pace: Pace,
    measured_from_ns: u64,
    measured_until_ns: u64,
    epoll: OwnedFd,
    sessions: Vec<Session>,
    buffer: Vec<u8>,
    clock: Clock,
    phase: Phase,
    chooser: Chooser,
    pub(super) ledger: Ledger,
    pub(super) tally: Tally,
    /// The number of requests in flight over all sessions.
    in_flight: usize,
    /// The number of requests scheduled so far in an open loop.
    offered: u64,
}

impl<'a> Driver<'a> {
    /// Opens the sessions, on the ports in `secure` if it is given.
    pub(super) fn connect(
        workload: &Workload,
        servers: &[SocketAddr],
        secure: Option<&SecurePorts>,
        requests: &'a Requests,
    ) -> Result<Self> {
        let epoll = epoll::create(epoll::CreateFlags::CLOEXEC)?;
        let servers = secure.map_or(servers, |secure| &secure.servers);
        let tls = secure.map(|secure| &secure.config);
        let mut sessions = Vec::with_capacity(workload.sessions);
        for index in 0..workload.sessions {
            let session = Session::connect(servers[index % servers.len()], tls)?;
            let data = epoll::EventData::new_u64(index as u64);
            epoll::add(&epoll, &session, data, epoll::EventFlags::IN)?;
            sessions.push(session);
        }
        let warm_up_ns = nanoseconds(workload.warm_up);
        Ok(Self {
            requests,
            pace: workload.pace,
            measured_from_ns: warm_up_ns,
            measured_until_ns: warm_up_ns + nanoseconds(workload.measured),
            epoll,
            buffer: vec![0; READ_BYTES],
            clock: Clock::start(),
            phase: Phase::WarmUp,
            chooser: Chooser::new(workload),
            ledger: Ledger::new(workload.keys, sessions.len()),
            tally: Tally::default(),
            sessions,
            in_flight: 0,
            offered: 0,
        })
    }

    /// Turns on ClickHouse Keeper's pipelining for all sessions.
    pub(super) fn enable_keeper_pipelining(&self) -> Result<()> {
        self.sessions.iter().try_for_each(Session::enable_keeper_pipelining)
    }

    /// Runs all phases, and returns the duration and CPU use of the measurement. The
    /// measurement ends early when `is_done` returns true.
    pub(super) fn drive(
        &mut self,
        processes: &[u32],
        is_done: impl Fn() -> bool,
    ) -> Result<Window> {
        let mut events = Vec::with_capacity(EVENTS);
        let (mut before, mut window) = (CpuTimes::default(), None);
        let (mut began_ns, mut drain_deadline_ns) = (0, u64::MAX);
        // Linux shows the writes only of the user's own processes.
        let written = || processes.iter().flat_map(|&id| cpu::written_bytes(id)).sum::<u64>();
        let mut written_before = 0;
        let mut idle_check_ns = nanoseconds(IDLE_CHECK_INTERVAL);
        self.clock = Clock::start();
        if let Pace::Outstanding(count) = self.pace {
            for index in 0..self.sessions.len() {
                self.send(index, count, 0);
            }
        }
        loop {
            let now_ns = self.clock.now_ns();
            if self.phase == Phase::Measured {
                self.tally.print_second_if_due(Duration::from_nanos(now_ns));
            }
            match self.phase {
                Phase::WarmUp if now_ns >= self.measured_from_ns => {
                    before = CpuTimes::now(processes)?;
                    written_before = written();
                    began_ns = now_ns;
                    self.phase = Phase::Measured;
                }
                Phase::Measured if now_ns >= self.measured_until_ns || is_done() => {
                    self.measured_until_ns = self.measured_until_ns.min(now_ns);
                    window = Some(Window {
                        seconds: (now_ns - began_ns) as f64 / 1e9,
                        cpu: CpuTimes::now(processes)?.since(&before),
                        disk_bytes: written().saturating_sub(written_before),
                    });
                    drain_deadline_ns = now_ns + nanoseconds(DRAIN_TIMEOUT);
                    self.phase = Phase::Drain;
                }
                Phase::Drain if self.in_flight == 0 || now_ns >= drain_deadline_ns => break,
                _ => {}
            }
            self.offer_due(now_ns);
            if now_ns >= idle_check_ns {
                idle_check_ns = now_ns + nanoseconds(IDLE_CHECK_INTERVAL);
                self.ping_idle_sessions(now_ns)?;
            }
            self.wait(&mut events)?;
            for event in events.drain(..) {
                self.serve(event)?;
            }
        }
        self.abandon_all_in_flight();
        window.context("the load ended before the measurement finished")
    }

    /// Sends `count` requests on the session `index`.
    fn send(&mut self, index: usize, count: usize, at_ns: u64) {
        for _ in 0..count {
            let request = self.chooser.choose(index, &mut self.ledger);
            self.sessions[index].enqueue(self.requests, Sent { request, at_ns });
        }
        self.in_flight += count;
        self.flush(index, at_ns);
    }

    fn flush(&mut self, index: usize, now_ns: u64) {
        let session = &mut self.sessions[index];
        let before = session.link;
        session.flush(now_ns);
        if session.link != before {
            self.link_changed(index);
        }
    }

    /// In an open loop, sends all requests that are due, however many are in flight.
    fn offer_due(&mut self, now_ns: u64) {
        let Pace::PerSecond(rate) = self.pace else {
            return;
        };
        // This also sends requests that became due while the last replies of the measurement were
        // read.
        loop {
            let due_ns = due_ns(self.offered, rate);
            if due_ns > now_ns || due_ns >= self.measured_until_ns {
                break;
            }
            let index = (self.offered % self.sessions.len() as u64) as usize;
            self.offered += 1;
            if self.sessions[index].link == Link::Down {
                self.tally.unanswered += 1;
            } else {
                self.send(index, 1, due_ns);
            }
        }
    }

    fn wait(&self, events: &mut Vec<epoll::Event>) -> Result<()> {
        let timeout_ns = match self.pace {
            Pace::PerSecond(rate) if self.phase != Phase::Drain => {
                due_ns(self.offered, rate).saturating_sub(self.clock.now_ns() + SPIN_NS)
            }
            _ => u64::MAX,
        };
        let boundary_ns = match self.phase {
            Phase::WarmUp => self.measured_from_ns,
            Phase::Measured => self.measured_until_ns,
            Phase::Drain => u64::MAX,
        };
        let timeout_ns = timeout_ns
            .min(boundary_ns.saturating_sub(self.clock.now_ns()))
            .min(nanoseconds(IDLE_CHECK_INTERVAL));
        let timeout = Timespec {
            tv_sec: (timeout_ns / 1_000_000_000) as i64,
            tv_nsec: (timeout_ns % 1_000_000_000) as i64,
        };
        match epoll::wait(&self.epoll, spare_capacity(events), Some(&timeout)) {
            Ok(_) | Err(Errno::INTR) => Ok(()),
            Err(error) => Err(error.into()),
        }
    }

    fn serve(&mut self, event: epoll::Event) -> Result<()> {
        let flags = event.flags;
        let index = event.data.u64() as usize;
        if flags.contains(epoll::EventFlags::OUT) {
            let now_ns = self.clock.now_ns();
            self.flush(index, now_ns);
        }
        if flags == epoll::EventFlags::OUT || self.sessions[index].link == Link::Down {
            return Ok(());
        }
        let Self { sessions, buffer, ledger, tally, .. } = self;
        let (phase, pace) = (self.phase, self.pace);
        let (from_ns, until_ns) = (self.measured_from_ns, self.measured_until_ns);
        let (mut replies, mut read_ns) = (0, 0);
        let session = &mut sessions[index];
        session
            .receive(buffer, self.clock, |now_ns, sent, reply| {
                (replies, read_ns) = (replies + 1, now_ns);
                let counts = match pace {
                    Pace::Outstanding(_) => phase == Phase::Measured,
                    Pace::PerSecond(_) => (from_ns..until_ns).contains(&sent.at_ns),
                };
                let latency_ns = counts.then(|| now_ns.saturating_sub(sent.at_ns));
                tally.count(sent.request.operation, reply.err, latency_ns);
                acknowledge(ledger, index, sent.request, reply)
            })
            .with_context(|| format!("session {index}"))?;
        let lost = session.link == Link::Down;
        self.in_flight -= replies;
        if lost {
            self.link_changed(index);
        } else if replies > 0 && phase != Phase::Drain && matches!(pace, Pace::Outstanding(_)) {
            self.send(index, replies, read_ns);
        }
        Ok(())
    }

    /// Updates the epoll registration for a session's new link state. If the link is down, abandons
    /// the session's requests.
    fn link_changed(&mut self, index: usize) {
        let session = &mut self.sessions[index];
        let data = epoll::EventData::new_u64(index as u64);
        let registered = match session.link {
            Link::Up => epoll::modify(&self.epoll, &*session, data, epoll::EventFlags::IN),
            Link::Full => {
                let both = epoll::EventFlags::IN | epoll::EventFlags::OUT;
                epoll::modify(&self.epoll, &*session, data, both)
            }
            Link::Down => epoll::delete(&self.epoll, &*session),
        };
        registered.expect("the session is registered until its link is down");
        if session.link == Link::Down {
            self.tally.lost_sessions += 1;
            self.abandon_in_flight(index);
        }
    }

    fn ping_idle_sessions(&mut self, now_ns: u64) -> Result<()> {
        for index in 0..self.sessions.len() {
            if self.sessions[index].ping_if_idle(now_ns) {
                self.flush(index, now_ns);
            }
        }
        let lost = |session: &Session| session.link == Link::Down;
        ensure!(
            !self.sessions.iter().all(lost),
            "the servers closed all {} connections",
            self.sessions.len()
        );
        Ok(())
    }

    fn abandon_all_in_flight(&mut self) {
        for index in 0..self.sessions.len() {
            self.abandon_in_flight(index);
        }
    }

    /// Counts a session's in-flight requests as unanswered, and marks their writes as unknown.
    fn abandon_in_flight(&mut self, index: usize) {
        let in_flight = &mut self.sessions[index].in_flight;
        self.in_flight -= in_flight.len();
        self.tally.unanswered += in_flight.len() as u64;
        for sent in in_flight.drain() {
            let target = sent.request.target;
            match sent.request.operation {
                Operation::Set | Operation::Multi => self.ledger.mark_set_unknown(target),
                Operation::Create | Operation::Delete => self.ledger.mark_created_unknown(target),
                _ => {}
            }
        }
    }

    /// Closes the sessions.
    pub(super) fn close(&mut self) -> Result<()> {
        self.sessions.drain(..).try_for_each(Session::close)
    }
}

/// Records a successful set, multi or create in the ledger.
fn acknowledge(
    ledger: &mut Ledger,
    session: usize,
    request: Request,
    reply: Reply<'_>,
) -> Result<()> {
    let target = request.target;
    match request.operation {
        Operation::Set | Operation::Multi if reply.err == 0 => {
            let is_multi = request.operation == Operation::Multi;
            let set = if is_multi { reply.first_of_multi()? } else { reply };
            let zxid = set.modified_zxid()?;
            let stamp = request.stamp;
            ledger.acknowledge_set(target, KeyWrite { zxid, stamp });
        }
        Operation::Create if reply.err == 0 => ledger.acknowledge_create(session, target),
        _ => {}
    }
    Ok(())
}

/// Returns the scheduled send time of request number `index`, in ns since the load started.
fn due_ns(index: u64, rate: u32) -> u64 {
    let due = u128::from(index) * 1_000_000_000 / u128::from(rate);
    u64::try_from(due).expect("a run is shorter than 500 years")
}

fn nanoseconds(duration: Duration) -> u64 {
    u64::try_from(duration.as_nanos()).expect("a run is shorter than 500 years")
}
