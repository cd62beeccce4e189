//! The sessions of the newest logged transactions, with which a leader checks a [`Condition`].
//!
//! Every member keeps them, because any may lead next. An idle session takes no memory here.

use std::collections::VecDeque;

use jute::moves::Condition;
use jute::txn::TxnHeader;
use jute::{Decode as _, ErrorCode, OpCode, Reader};
use zab::Zxid;

use crate::request::{SessionId, is_move_xid};

/// The most transactions that are kept. They take 1.5 MiB, and are searched in under 0.1 ms.
const LEN_MAX: usize = 1 << 16;

#[derive(Debug)]
pub(crate) struct RecentWrites {
    entries: VecDeque<Entry>,
    /// No later transaction is missing.
    complete_after: i64,
}

#[derive(Debug)]
struct Entry {
    zxid: i64,
    session: i64,
    xid: i32,
    /// Whether the transaction only records a resumption.
    is_moved: bool,
}

impl Entry {
    /// Returns the attempt of a proxy's move, or `None` for a write or a client's own resumption.
    fn attempt(&self) -> Option<i32> {
        Condition::attempt_of(self.xid).filter(|_| self.is_moved)
    }
}

impl RecentWrites {
    /// Starts with a log that ends at `zxid`.
    pub(crate) fn after(zxid: Zxid) -> Self {
        Self { entries: VecDeque::new(), complete_after: zxid.0 }
    }

    /// Records the next transaction of the log.
    pub(crate) fn push(&mut self, payload: &[u8]) {
        let reader = &mut Reader::new(payload);
        let Ok(TxnHeader { client_id, cxid, zxid, op, .. }) = TxnHeader::read(reader) else {
            return;
        };
        let is_moved =
            op == OpCode::Error && i32::decode(reader) == Ok(ErrorCode::SessionMoved.code());
        // A write from the session's previous server is refused, and its client gets no response.
        if is_moved && !is_move_xid(cxid) {
            return;
        }
        if self.entries.len() == LEN_MAX
            && let Some(oldest) = self.entries.pop_front()
        {
            self.complete_after = oldest.zxid;
        }
        self.entries.push_back(Entry { zxid, session: client_id, xid: cxid, is_moved });
    }

    /// Forgets the transactions that the log has lost.
    pub(crate) fn truncate(&mut self, after: Zxid) {
        self.entries.truncate(self.entries.partition_point(|it| it.zxid <= after.0));
        self.complete_after = self.complete_after.min(after.0);
    }

    /// Whether no transaction contradicts `condition`. An unknown one contradicts a strict one.
    pub(crate) fn allows(&self, session: SessionId, condition: Condition) -> bool {
        let mut later = self.later(session, condition);
        (!condition.is_strict || condition.after >= self.complete_after)
            && later.all(|it| it.attempt().is_some_and(|attempt| attempt < condition.attempt))
    }

    /// Returns the last write that is known to contradict `condition`. A failed one counts too.
    pub(crate) fn last_write(&self, session: SessionId, condition: Condition) -> Option<Zxid> {
        self.later(session, condition).find(|it| !is_move_xid(it.xid)).map(|it| Zxid(it.zxid))
    }

    fn later(&self, session: SessionId, condition: Condition) -> impl Iterator<Item = &Entry> {
        let all = self.entries.iter().rev().take_while(move |it| it.zxid > condition.after);
        all.filter(move |it| it.session == session.0)
    }
}

#[cfg(test)]
mod tests {
    use jute::Encode as _;

    use super::*;
    use crate::request::MOVE_XID;

    fn push(writes: &mut RecentWrites, client_id: i64, cxid: i32, zxid: i64, code: ErrorCode) {
        let header = TxnHeader { client_id, cxid, zxid, time_ms: 0, op: OpCode::Error };
        writes.push(&[header.to_bytes(), code.code().to_bytes()].concat());
    }

    fn condition(after: i64, attempt: i32) -> Condition {
        Condition { after, attempt, is_strict: true }
    }

    #[test]
    fn strict_condition_fails_before_the_oldest_known_transaction() {
        let mut writes = RecentWrites::after(Zxid(5));
        assert!(!writes.allows(SessionId(1), condition(4, 0)));
        assert_eq!(writes.last_write(SessionId(1), condition(4, 0)), None);
        assert!(writes.allows(SessionId(1), Condition { is_strict: false, ..condition(4, 0) }));
        (6..=6 + LEN_MAX as i64).for_each(|zxid| push(&mut writes, 2, 7, zxid, ErrorCode::NoNode));
        assert_eq!([5, 6].map(|it| writes.allows(SessionId(1), condition(it, 0))), [false, true]);
    }

    #[test]
    fn only_refusals_and_earlier_attempts_may_follow_a_condition() {
        let (moved, xid) = (ErrorCode::SessionMoved, |attempt| condition(0, attempt).xid());
        for (session, cxid, code, is_allowed) in [
            (2, 7, ErrorCode::NoNode, true),
            (1, 7, ErrorCode::NoNode, false),
            (1, 7, moved, true),
            (1, MOVE_XID, moved, false),
            (1, xid(0), moved, true),
            (1, xid(0), ErrorCode::NoNode, false),
            (1, xid(2), moved, false),
        ] {
            let mut writes = RecentWrites::after(Zxid(5));
            push(&mut writes, session, cxid, 6, code);
            assert_eq!(writes.allows(SessionId(1), condition(5, 1)), is_allowed, "{cxid} {code}");
            let is_write = (session, code) == (1, ErrorCode::NoNode) && cxid == 7;
            assert_eq!(writes.last_write(SessionId(1), condition(5, 1)).is_some(), is_write);
            assert!(writes.allows(SessionId(1), condition(6, 1)));
            writes.truncate(Zxid(5));
            assert!(writes.allows(SessionId(1), condition(5, 1)));
        }
    }
}
