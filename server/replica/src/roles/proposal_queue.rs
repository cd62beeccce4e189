//! The leader's queue of requests that wait for capacity in the proposal window.
//!
//! Sessions are served round-robin. The requests of one session keep their order. There is no order
//! between sessions, so a light client is not delayed by the backlog of heavy ones.
//!
//! A request needs one quantum per 4 KiB. Large requests circulate in a separate ring, and the two
//! rings share the quanta equally (a two-class deficit scheduler). In a single ring, many large
//! requests would become due together, and a small request behind them would wait for all of them.
//!
//! All requests that an Apache ZooKeeper learner forwards form one flow: see [`Order`].

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use zab::LinkId;

use crate::reads::PipelinedReads;
use crate::request::{Order, Origin, Request, SessionId};

/// The request bytes that one quantum covers. Nearly every request needs only one.
const QUANTUM_BYTES: usize = 4 * 1024;

/// The most consecutive quanta (1 MiB) that small requests get while large ones wait.
const CREDIT_MAX: usize = 256;

/// A request that waits to be proposed.
#[derive(Debug)]
pub struct QueuedRequest {
    /// The source of the request.
    pub origin: Origin,
    /// The reads that must be answered before the request is applied.
    pub reads: Option<Box<PipelinedReads>>,
    /// The request.
    pub request: Request,
}

/// Identifies a flow, which is a sequence of requests that must keep their order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum FlowKey {
    Learner(LinkId),
    Session(SessionId),
}

impl QueuedRequest {
    fn flow_key(&self) -> FlowKey {
        match self.origin {
            Origin::Learner(link, Order::PerLink) => FlowKey::Learner(link),
            Origin::Learner(_, Order::PerSession) | Origin::Client(_) | Origin::Server => {
                FlowKey::Session(self.request.session)
            }
        }
    }

    fn quanta(&self) -> usize {
        1 + self.request.body.len() / QUANTUM_BYTES
    }
}

/// The queued requests of one flow. It is never empty.
#[derive(Debug, Default)]
struct Flow {
    requests: VecDeque<QueuedRequest>,
    /// The quanta granted to the first request so far.
    quanta_granted: usize,
    /// In a learner's flow, the number of queued requests per session. It is an index because every
    /// handshake looks up its session.
    sessions: BTreeMap<SessionId, usize>,
}

impl Flow {
    /// Adds a request to `sessions`. Call it before the request is queued.
    fn count_session(&mut self, next: &QueuedRequest) {
        if let FlowKey::Learner(_) = next.flow_key() {
            *self.sessions.entry(next.request.session).or_default() += 1;
        }
    }

    fn contains(&self, session: SessionId) -> bool {
        self.requests.front().is_some_and(|it| it.request.session == session)
            || self.sessions.contains_key(&session)
    }

    fn pop(&mut self) -> Option<QueuedRequest> {
        let first = self.requests.pop_front()?;
        self.quanta_granted = 0;
        match self.sessions.get_mut(&first.request.session) {
            Some(1) => drop(self.sessions.remove(&first.request.session)),
            Some(count) => *count -= 1,
            None => {}
        }
        Some(first)
    }
}

/// A fair queue of the requests that wait to be proposed.
#[derive(Debug, Default)]
pub struct ProposalQueue {
    flows: BTreeMap<FlowKey, Flow>,
    /// The rings of flows that are not parked, next flow first. A flow is in `large` if its first
    /// request needs more than one quantum.
    small: VecDeque<FlowKey>,
    large: VecDeque<FlowKey>,
    /// The quanta owed to the `small` ring.
    credit: usize,
    /// The flows whose first request is blocked by something other than this queue.
    parked: BTreeSet<FlowKey>,
    len: usize,
}

impl ProposalQueue {
    /// Appends a request to its flow.
    pub fn push(&mut self, next: QueuedRequest) {
        let key = next.flow_key();
        let flow = self.flows.entry(key).or_default();
        flow.count_session(&next);
        flow.requests.push_back(next);
        self.len += 1;
        if flow.requests.len() == 1 {
            self.schedule(key);
        }
    }

    /// Puts a flow at the back of its ring, or removes the flow if it is empty.
    fn schedule(&mut self, key: FlowKey) {
        match self.flows.get(&key).and_then(|flow| flow.requests.front()) {
            Some(first) if first.quanta() == 1 => self.small.push_back(key),
            Some(_) => self.large.push_back(key),
            None => drop(self.flows.remove(&key)),
        }
    }

    /// Schedules a flow next. Its first request must already have all its quanta.
    fn schedule_first(&mut self, key: FlowKey) {
        self.small.push_front(key);
        self.credit += 1;
    }

    fn unschedule(&mut self, key: FlowKey) {
        self.small.retain(|other| *other != key);
        self.large.retain(|other| *other != key);
    }

    /// Returns a request that was just popped to the front of the queue.
    pub fn put_back(&mut self, next: QueuedRequest) {
        let key = next.flow_key();
        let flow = self.flows.entry(key).or_default();
        flow.quanta_granted = next.quanta();
        flow.count_session(&next);
        flow.requests.push_front(next);
        self.unschedule(key);
        self.schedule_first(key);
        self.len += 1;
    }

    /// Returns a request that was just popped, and blocks its flow until
    /// [`release`](Self::release).
    pub fn park(&mut self, next: QueuedRequest) {
        self.put_back(next);
        self.parked.extend(self.small.pop_front());
    }

    /// Whether any flow is parked.
    #[must_use]
    pub fn is_any_parked(&self) -> bool {
        !self.parked.is_empty()
    }

    /// Unblocks one parked flow and returns its first request.
    pub fn release(&mut self) -> Option<QueuedRequest> {
        let key = self.parked.pop_first()?;
        self.schedule_first(key);
        self.pop()
    }

    /// Whether the Apache ZooKeeper learner on `link` has queued requests.
    #[must_use]
    pub fn has_requests_from(&self, link: LinkId) -> bool {
        self.flows.contains_key(&FlowKey::Learner(link))
    }

    /// Whether a session has queued requests that no Apache ZooKeeper learner forwarded.
    #[must_use]
    pub fn has_requests_of(&self, session: SessionId) -> bool {
        self.flows.contains_key(&FlowKey::Session(session))
    }

    /// Removes and returns all requests of a session, and any requests that precede them in a
    /// learner's flow.
    pub fn take(&mut self, session: SessionId) -> VecDeque<QueuedRequest> {
        let learners = self.flows.keys().take_while(|it| matches!(it, FlowKey::Learner(_)));
        let keys: Vec<_> = learners.copied().chain([FlowKey::Session(session)]).collect();
        let mut taken = VecDeque::new();
        for key in keys {
            let Some(flow) = self.flows.get_mut(&key).filter(|it| it.contains(session)) else {
                continue;
            };
            while flow.contains(session)
                && let Some(first) = flow.pop()
            {
                taken.push_back(first);
            }
            let was_parked = self.parked.remove(&key);
            if flow.requests.is_empty() {
                self.flows.remove(&key);
                self.unschedule(key);
            } else if was_parked {
                self.schedule(key);
            }
        }
        self.len -= taken.len();
        taken
    }

    /// Removes and returns the next request.
    pub fn pop(&mut self) -> Option<QueuedRequest> {
        debug_assert_eq!(self.flows.is_empty(), self.len == 0, "no flow is empty");
        debug_assert_eq!(
            self.small.len() + self.large.len() + self.parked.len(),
            self.flows.len(),
            "each flow is in one ring, or parked"
        );
        loop {
            let is_small = !self.small.is_empty() && (self.credit > 0 || self.large.is_empty());
            let key = if is_small { self.small.pop_front() } else { self.large.pop_front() }?;
            let flow = self.flows.get_mut(&key)?;
            flow.quanta_granted += 1;
            let is_due =
                flow.requests.front().is_some_and(|first| first.quanta() <= flow.quanta_granted);
            let next = if is_due { flow.pop() } else { None };
            self.credit = match is_small {
                true => self.credit.saturating_sub(1),
                false => next.as_ref().map_or(1, QueuedRequest::quanta).min(CREDIT_MAX),
            };
            self.schedule(key);
            if next.is_some() {
                self.len -= 1;
                return next;
            }
        }
    }

    /// Returns the number of queued requests.
    #[must_use]
    pub fn len(&self) -> usize {
        self.len
    }

    /// Whether no request is queued.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.len == 0
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use bytes::Bytes;
    use jute::OpCode;

    use super::*;

    fn waiting(session: i64, xid: i32, bytes: usize) -> QueuedRequest {
        let (session, op, body) =
            (SessionId(session), OpCode::SetData, Bytes::from(vec![0; bytes]));
        let request = Request { session, xid, op, body, auth: Arc::from([]) };
        QueuedRequest { origin: Origin::Server, reads: None, request }
    }

    fn next(queue: &mut ProposalQueue) -> Option<(i64, i32)> {
        queue.pop().map(|next| (next.request.session.0, next.request.xid))
    }

    #[test]
    fn small_requests_overtake_earlier_large_requests() {
        let mut queue = ProposalQueue::default();
        for session in 1..=50 {
            for xid in 1..=2 {
                queue.push(waiting(session, xid, 1_000_000));
            }
        }
        queue.push(waiting(99, 1, 100));
        queue.push(waiting(99, 2, 100));
        assert_eq!([next(&mut queue), next(&mut queue)], [Some((99, 1)), Some((99, 2))]);
        assert_eq!([next(&mut queue), next(&mut queue)], [Some((1, 1)), Some((2, 1))]);
        assert_eq!(queue.len(), 98);
        let rest: Vec<_> = std::iter::from_fn(|| next(&mut queue)).collect();
        assert_eq!((rest.len(), rest[97], queue.is_empty()), (98, (50, 2), true));
    }

    #[test]
    fn small_and_large_requests_each_get_half_of_the_quanta() {
        let mut queue = ProposalQueue::default();
        (1..=50).for_each(|session| queue.push(waiting(session, 1, 40_000)));
        assert_eq!(next(&mut queue), Some((1, 1)));
        (1..=30).for_each(|xid| queue.push(waiting(99, xid, 100)));
        let order = Vec::from_iter((0..22).filter_map(|_| next(&mut queue)).map(|it| it.0));
        assert_eq!(order, [&[99; 10][..], &[2], &[99; 10], &[3]].concat());
    }

    #[test]
    fn zookeeper_learner_requests_keep_their_order_across_sessions() {
        let (mut queue, origin) =
            (ProposalQueue::default(), Origin::Learner(LinkId(1), Order::PerLink));
        for (session, bytes) in [(1, 10_000), (2, 1), (3, 1), (4, 1)] {
            queue.push(QueuedRequest { origin, ..waiting(session, 1, bytes) });
        }
        assert_eq!(next(&mut queue), Some((1, 1)));
        assert_eq!(queue.take(SessionId(3)).len(), 2);
        assert_eq!([next(&mut queue), next(&mut queue)], [Some((4, 1)), None]);
    }

    #[test]
    fn take_drains_a_learner_flow_up_to_the_last_request_of_the_session() {
        let (mut queue, origin) =
            (ProposalQueue::default(), Origin::Learner(LinkId(1), Order::PerLink));
        for session in [1, 2, 3, 2, 4] {
            queue.push(QueuedRequest { origin, ..waiting(session, 1, 1) });
        }
        queue.pop();
        let second = queue.pop().unwrap();
        queue.put_back(second);
        assert_eq!([1, 9, 2, 3, 4].map(|it| queue.take(SessionId(it)).len()), [0, 0, 3, 0, 1]);
    }

    #[test]
    fn put_back_request_is_popped_next() {
        let mut queue = ProposalQueue::default();
        for xid in 1..=2 {
            queue.push(waiting(1, xid, 1_000_000));
            queue.push(waiting(2, xid, 100));
        }
        while let Some(taken) = queue.pop() {
            let is_large = taken.request.session == SessionId(1);
            if is_large {
                queue.put_back(taken);
                break;
            }
        }
        assert_eq!([next(&mut queue), next(&mut queue)], [Some((1, 1)), Some((1, 2))]);
        assert_eq!((next(&mut queue), queue.len()), (None, 0));
    }
}
