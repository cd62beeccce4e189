//! Requests that wait until a leader may propose more, and whose turn is next.
//!
//! Sessions take turns. Those of one session keep their order; between sessions there is none, so
//! whoever asks for little waits for little, however much others have asked for before. A long
//! request takes as many turns as it has pieces.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use crate::reads::Reads;
use crate::request::{Origin, Request, SessionId};

/// Bytes of a piece: a turn is enough for nearly every request.
const PIECE_BYTES: usize = 4 * 1024;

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

impl Waiting {
    fn pieces(&self) -> usize {
        1 + self.request.body.len() / PIECE_BYTES
    }
}

/// What one session has waiting: at least one request.
#[derive(Debug, Default)]
struct Line {
    requests: VecDeque<Waiting>,
    /// Turns that were spent on the first of them.
    turns: usize,
}

/// See the module.
#[derive(Debug, Default)]
pub struct Turns {
    lines: BTreeMap<SessionId, Line>,
    /// Every session with a line that is not held, the next first.
    order: VecDeque<SessionId>,
    /// Sessions whose first request waits for something else than its turn.
    held: BTreeSet<SessionId>,
    len: usize,
}

impl Turns {
    /// Adds a request behind those of its session.
    pub fn push(&mut self, next: Waiting) {
        let session = next.request.session;
        let line = self.lines.entry(session).or_default();
        if line.requests.is_empty() {
            self.order.push_back(session);
        }
        line.requests.push_back(next);
        self.len += 1;
    }

    /// Takes back a request that was taken out just now: it is the next.
    pub fn put_back(&mut self, next: Waiting) {
        let session = next.request.session;
        let line = self.lines.entry(session).or_default();
        line.turns = next.pieces();
        line.requests.push_front(next);
        self.order.retain(|other| *other != session);
        self.order.push_front(session);
        self.len += 1;
    }

    /// Takes back a request that was next. Its session has no turn until that is released.
    pub fn hold(&mut self, next: Waiting) {
        self.put_back(next);
        self.held.extend(self.order.pop_front());
    }

    /// Whether any is held.
    #[must_use]
    pub fn is_any_held(&self) -> bool {
        !self.held.is_empty()
    }

    /// Takes out a request that was held.
    pub fn release(&mut self) -> Option<Waiting> {
        self.order.push_front(self.held.pop_first()?);
        self.pop()
    }

    /// Takes out all that a session has waiting.
    pub fn take(&mut self, session: SessionId) -> VecDeque<Waiting> {
        let Some(line) = self.lines.remove(&session) else { return VecDeque::new() };
        self.order.retain(|other| *other != session);
        self.held.remove(&session);
        self.len -= line.requests.len();
        line.requests
    }

    /// Takes out the next request.
    pub fn pop(&mut self) -> Option<Waiting> {
        loop {
            let session = self.order.pop_front()?;
            let line = self.lines.get_mut(&session)?;
            line.turns += 1;
            let turns = line.turns;
            let next = line.requests.pop_front_if(|first| first.pieces() <= turns);
            if next.is_some() {
                line.turns = 0;
                self.len -= 1;
            }
            if line.requests.is_empty() {
                self.lines.remove(&session);
            } else {
                self.order.push_back(session);
            }
            if next.is_some() {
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
