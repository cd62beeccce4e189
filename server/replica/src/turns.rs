//! Requests that wait until a leader may propose more, and whose turn is next.
//!
//! Sessions take turns. Those of one session keep their order; between sessions there is none, so
//! whoever asks for little waits for little, however much others have asked for before. A long
//! request takes as many turns as it has pieces, in a circle of its own: a crowd of them has had
//! its turns at the same moment, and whoever stood behind it would wait for all.
//!
//! All that a Java learner forwards stands in one line: see [`Order`].

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use zab::LinkId;

use crate::reads::Reads;
use crate::request::{Order, Origin, Request, SessionId};

/// Bytes of a piece: a turn is enough for nearly every request.
const PIECE_BYTES: usize = 4 * 1024;

/// Turns that short requests may have in a row while long ones wait: those of a megabyte.
const CREDIT_MAX: usize = 256;

/// A request whose turn has not come.
#[derive(Debug)]
pub struct Waiting {
    /// Who asks.
    pub origin: Origin,
    /// The reads before it.
    pub reads: Option<Box<Reads>>,
    /// What is asked.
    pub request: Request,
}

/// Whose requests keep their order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Asker {
    Learner(LinkId),
    Session(SessionId),
}

impl Waiting {
    fn asker(&self) -> Asker {
        match self.origin {
            Origin::Learner(link, Order::OfLink) => Asker::Learner(link),
            Origin::Learner(_, Order::OfSession) | Origin::Client(_) | Origin::Server => {
                Asker::Session(self.request.session)
            }
        }
    }

    fn pieces(&self) -> usize {
        1 + self.request.body.len() / PIECE_BYTES
    }
}

/// What one asker has waiting: at least one request.
#[derive(Debug, Default)]
struct Line {
    requests: VecDeque<Waiting>,
    /// Turns that were spent on the first of them.
    turns: usize,
    /// In a learner's line: how many of them each session has that has any. Every handshake asks.
    sessions: BTreeMap<SessionId, usize>,
}

impl Line {
    /// Counts a request that is about to be added.
    fn count(&mut self, next: &Waiting) {
        if let Asker::Learner(_) = next.asker() {
            *self.sessions.entry(next.request.session).or_default() += 1;
        }
    }

    fn has(&self, session: SessionId) -> bool {
        self.requests.front().is_some_and(|it| it.request.session == session)
            || self.sessions.contains_key(&session)
    }

    fn pop(&mut self) -> Option<Waiting> {
        let first = self.requests.pop_front()?;
        self.turns = 0;
        match self.sessions.get_mut(&first.request.session) {
            Some(1) => drop(self.sessions.remove(&first.request.session)),
            Some(count) => *count -= 1,
            None => {}
        }
        Some(first)
    }
}

/// See the module.
#[derive(Debug, Default)]
pub struct Turns {
    lines: BTreeMap<Asker, Line>,
    /// Every asker with a line that is not held, the next first: by whether the first request
    /// needs more than one turn.
    short: VecDeque<Asker>,
    long: VecDeque<Asker>,
    /// Turns that the former are owed.
    credit: usize,
    /// Askers whose first request waits for something else than its turn.
    held: BTreeSet<Asker>,
    len: usize,
}

impl Turns {
    /// Adds a request behind those of its asker.
    pub fn push(&mut self, next: Waiting) {
        let asker = next.asker();
        let line = self.lines.entry(asker).or_default();
        line.count(&next);
        line.requests.push_back(next);
        self.len += 1;
        if line.requests.len() == 1 {
            self.stand(asker);
        }
    }

    /// Lets an asker stand last, if it has anything waiting.
    fn stand(&mut self, asker: Asker) {
        match self.lines.get(&asker).and_then(|line| line.requests.front()) {
            Some(first) if first.pieces() == 1 => self.short.push_back(asker),
            Some(_) => self.long.push_back(asker),
            None => drop(self.lines.remove(&asker)),
        }
    }

    /// Lets one be the next whose request has had its turns.
    fn stand_first(&mut self, asker: Asker) {
        self.short.push_front(asker);
        self.credit += 1;
    }

    fn leave(&mut self, asker: Asker) {
        self.short.retain(|other| *other != asker);
        self.long.retain(|other| *other != asker);
    }

    /// Takes back a request that was taken out just now: it is the next.
    pub fn put_back(&mut self, next: Waiting) {
        let asker = next.asker();
        let line = self.lines.entry(asker).or_default();
        line.turns = next.pieces();
        line.count(&next);
        line.requests.push_front(next);
        self.leave(asker);
        self.stand_first(asker);
        self.len += 1;
    }

    /// Takes back a request that was next. Its asker has no turn until that is released.
    pub fn hold(&mut self, next: Waiting) {
        self.put_back(next);
        self.held.extend(self.short.pop_front());
    }

    /// Whether any is held.
    #[must_use]
    pub fn is_any_held(&self) -> bool {
        !self.held.is_empty()
    }

    /// Takes out a request that was held.
    pub fn release(&mut self) -> Option<Waiting> {
        let asker = self.held.pop_first()?;
        self.stand_first(asker);
        self.pop()
    }

    /// Whether a learner has something waiting.
    #[must_use]
    pub fn has_of(&self, link: LinkId) -> bool {
        self.lines.contains_key(&Asker::Learner(link))
    }

    /// Takes out all that a session has waiting, and what its learners have forwarded before that.
    pub fn take(&mut self, session: SessionId) -> VecDeque<Waiting> {
        let learners = self.lines.keys().take_while(|it| matches!(it, Asker::Learner(_)));
        let askers: Vec<_> = learners.copied().chain([Asker::Session(session)]).collect();
        let mut taken = VecDeque::new();
        for asker in askers {
            let Some(line) = self.lines.get_mut(&asker).filter(|it| it.has(session)) else {
                continue;
            };
            while line.has(session)
                && let Some(first) = line.pop()
            {
                taken.push_back(first);
            }
            let was_held = self.held.remove(&asker);
            if line.requests.is_empty() {
                self.lines.remove(&asker);
                self.leave(asker);
            } else if was_held {
                self.stand(asker);
            }
        }
        self.len -= taken.len();
        taken
    }

    /// Takes out the next request.
    pub fn pop(&mut self) -> Option<Waiting> {
        loop {
            let is_short = !self.short.is_empty() && (self.credit > 0 || self.long.is_empty());
            let asker = if is_short { self.short.pop_front() } else { self.long.pop_front() }?;
            let line = self.lines.get_mut(&asker)?;
            line.turns += 1;
            let is_due = line.requests.front().is_some_and(|first| first.pieces() <= line.turns);
            let next = if is_due { line.pop() } else { None };
            self.credit = match is_short {
                true => self.credit.saturating_sub(1),
                false => next.as_ref().map_or(1, Waiting::pieces).min(CREDIT_MAX),
            };
            self.stand(asker);
            if next.is_some() {
                self.len -= 1;
                return next;
            }
        }
    }

    /// Requests that wait.
    #[must_use]
    pub fn len(&self) -> usize {
        self.len
    }

    /// Whether none waits.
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

    fn waiting(session: i64, xid: i32, bytes: usize) -> Waiting {
        let (session, op, body) =
            (SessionId(session), OpCode::SetData, Bytes::from(vec![0; bytes]));
        let request = Request { session, xid, op, body, auth: Arc::from([]) };
        Waiting { origin: Origin::Server, reads: None, request }
    }

    fn next(turns: &mut Turns) -> Option<(i64, i32)> {
        turns.pop().map(|next| (next.request.session.0, next.request.xid))
    }

    #[test]
    fn who_asks_for_little_does_not_wait_for_all_that_others_asked_for_before() {
        let mut turns = Turns::default();
        for session in 1..=50 {
            for xid in 1..=2 {
                turns.push(waiting(session, xid, 1_000_000));
            }
        }
        turns.push(waiting(99, 1, 100));
        turns.push(waiting(99, 2, 100));
        assert_eq!([next(&mut turns), next(&mut turns)], [Some((99, 1)), Some((99, 2))]);
        assert_eq!([next(&mut turns), next(&mut turns)], [Some((1, 1)), Some((2, 1))]);
        assert_eq!(turns.len(), 98);
        let rest: Vec<_> = std::iter::from_fn(|| next(&mut turns)).collect();
        assert_eq!((rest.len(), rest[97], turns.is_empty()), (98, (50, 2), true));
    }

    #[test]
    fn nor_for_a_crowd_that_has_had_its_turns_and_long_ones_have_their_half() {
        let mut turns = Turns::default();
        (1..=50).for_each(|session| turns.push(waiting(session, 1, 40_000)));
        assert_eq!(next(&mut turns), Some((1, 1)));
        (1..=30).for_each(|xid| turns.push(waiting(99, xid, 100)));
        let order = Vec::from_iter((0..22).filter_map(|_| next(&mut turns)).map(|it| it.0));
        assert_eq!(order, [&[99; 10][..], &[2], &[99; 10], &[3]].concat());
    }

    #[test]
    fn what_a_java_learner_forwards_keeps_its_order_whichever_the_sessions() {
        let (mut turns, origin) = (Turns::default(), Origin::Learner(LinkId(1), Order::OfLink));
        for (session, bytes) in [(1, 10_000), (2, 1), (3, 1), (4, 1)] {
            turns.push(Waiting { origin, ..waiting(session, 1, bytes) });
        }
        assert_eq!(next(&mut turns), Some((1, 1)));
        assert_eq!(turns.take(SessionId(3)).len(), 2);
        assert_eq!([next(&mut turns), next(&mut turns)], [Some((4, 1)), None]);
    }

    #[test]
    fn a_learners_line_is_taken_up_to_the_last_request_that_a_session_still_has_in_it() {
        let (mut turns, origin) = (Turns::default(), Origin::Learner(LinkId(1), Order::OfLink));
        for session in [1, 2, 3, 2, 4] {
            turns.push(Waiting { origin, ..waiting(session, 1, 1) });
        }
        turns.pop();
        let second = turns.pop().unwrap();
        turns.put_back(second);
        assert_eq!([1, 9, 2, 3, 4].map(|it| turns.take(SessionId(it)).len()), [0, 0, 3, 0, 1]);
    }

    #[test]
    fn what_is_put_back_is_the_next() {
        let mut turns = Turns::default();
        for xid in 1..=2 {
            turns.push(waiting(1, xid, 1_000_000));
            turns.push(waiting(2, xid, 100));
        }
        while let Some(taken) = turns.pop() {
            let is_long = taken.request.session == SessionId(1);
            if is_long {
                turns.put_back(taken);
                break;
            }
        }
        assert_eq!([next(&mut turns), next(&mut turns)], [Some((1, 1)), Some((1, 2))]);
        assert_eq!((next(&mut turns), turns.len()), (None, 0));
    }
}
