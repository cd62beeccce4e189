//! Requests of a connection that wait for the core, or behind one that does, and what they weigh.

use std::collections::VecDeque;

use bytes::Bytes;
use jute::request::RequestHeader;
use jute::{Decode, OpCode, Reader};
use zab::Zxid;

use super::figures::{Load, Micros};
use crate::io::Outcome;
use crate::reads::{Answers, is_long};

/// Reads that may wait between two writes. The core answers them at once before it applies the
/// second: some milliseconds, if all are as costly as can be.
const READS_IN_A_ROW_MAX: usize = 128;

/// A request that waits.
#[derive(Debug)]
pub(super) enum Pending {
    /// At the core.
    Write {
        /// The client's number.
        xid: i32,
        /// What it asked.
        op: OpCode,
        /// When it came.
        arrived: Micros,
        /// The record of a `sync`, which is also its answer; empty for the others.
        body: Bytes,
        /// The core's answer, when it came before it was its turn. Rare, so kept out of line.
        answer: Option<Box<(Zxid, Outcome)>>,
    },
    /// A read behind a write of its own session.
    Read {
        /// The whole frame.
        frame: Bytes,
        /// Who answers it.
        answerer: Answerer,
    },
}

/// Who answers a read, and from which tree.
#[derive(Debug)]
pub(super) enum Answerer {
    /// This shard, from the tree as it is then.
    Shard,
    /// This shard, in pieces: it has begun, or stands in line for that.
    Pieces,
    /// The core: the read went with a later write.
    Core,
    /// The core has answered it, and those behind it, as of this transaction.
    Done(Zxid, Box<Answers>),
    /// The core has answered it with the one before it.
    Same,
}

impl Pending {
    /// Whether the core has it, and will answer.
    const fn is_at_core(&self) -> bool {
        matches!(self, Self::Write { answer: None, .. })
    }
}

/// Whether a short request of this kind may take as long as thousands, and have a long answer that
/// is copied. Most answers are kept as references to what was read, or are short.
#[must_use]
pub const fn stands_for_many(op: OpCode) -> bool {
    is_long(op) || matches!(op, OpCode::GetAcl)
}

/// Whether no request may come behind a read before it is answered.
///
/// A hundred that [stand for many](stands_for_many), all to be made before the next write of their
/// session is applied, would be more than a server has memory for. Nor can a write wait at the core
/// while watches are set again here.
fn holds_back(frame: &Bytes) -> bool {
    let op = RequestHeader::decode(&mut Reader::new(frame)).ok().map(|header| header.op);
    op.and_then(OpCode::from_code).is_some_and(|op| {
        stands_for_many(op) || matches!(op, OpCode::SetWatches | OpCode::SetWatches2)
    })
}

/// Those of one connection, in the order of arrival.
#[derive(Debug, Default)]
pub(super) struct Queue {
    /// Each with its bytes.
    requests: VecDeque<(usize, Pending)>,
    bytes: usize,
    /// The newest must be answered before there is another request.
    is_held_back: bool,
    /// The requests behind the last one that changes something, and the reads among them.
    row: usize,
    row_reads: usize,
}

impl Queue {
    pub(super) fn is_empty(&self) -> bool {
        self.requests.is_empty()
    }

    pub(super) fn load(&self) -> Load {
        Load { requests: self.requests.len(), bytes: self.bytes }
    }

    /// Whether nothing may come before a read is answered.
    pub(super) fn is_held_back(&self) -> bool {
        self.is_held_back || self.row_reads >= READS_IN_A_ROW_MAX
    }

    /// Nothing may come before all are answered.
    pub(super) fn hold_back(&mut self) {
        self.is_held_back = true;
    }

    pub(super) fn push(&mut self, bytes: usize, request: Pending) {
        match &request {
            Pending::Read { frame, .. } => {
                self.is_held_back = holds_back(frame);
                self.row += 1;
                self.row_reads += 1;
            }
            Pending::Write { op: OpCode::Sync, .. } => self.row += 1,
            Pending::Write { .. } => (self.row, self.row_reads) = (0, 0),
        }
        self.bytes += bytes;
        self.requests.push_back((bytes, request));
    }

    pub(super) fn first(&self) -> Option<&Pending> {
        self.requests.front().map(|(_, request)| request)
    }

    /// Takes out the oldest, with its bytes.
    pub(super) fn pop(&mut self) -> Option<(usize, Pending)> {
        let (bytes, request) = self.requests.pop_front()?;
        self.bytes -= bytes;
        self.is_held_back &= !self.requests.is_empty();
        if self.row > self.requests.len() {
            self.row -= 1;
            self.row_reads -= usize::from(matches!(request, Pending::Read { .. }));
        }
        Some((bytes, request))
    }

    pub(super) fn iter_mut(&mut self) -> impl Iterator<Item = &mut Pending> {
        self.requests.iter_mut().map(|(_, request)| request)
    }

    /// Forgets all. What the core has of it is still to be answered: its load.
    pub(super) fn abandon(&mut self) -> Load {
        let mut at_core = Load::default();
        for (bytes, request) in std::mem::take(self).requests {
            if request.is_at_core() {
                at_core.add(bytes);
            }
        }
        at_core
    }

    /// Lets the reads go that are to be answered before a write that comes now is applied: those
    /// behind the last write that changes something. With them come the places before which another
    /// request is answered.
    pub(super) fn send_reads(&mut self) -> (Vec<Bytes>, Vec<usize>) {
        let first = self.requests.len() - self.row;
        let mut frames = Vec::with_capacity(self.row_reads);
        let mut breaks = Vec::new();
        for (_, request) in self.requests.range_mut(first..) {
            match request {
                Pending::Read { frame, answerer } => {
                    *answerer = Answerer::Core;
                    frames.push(frame.clone());
                }
                Pending::Write { .. } => breaks.push(frames.len()),
            }
        }
        (frames, breaks)
    }

    /// The core has answered the reads that went with a write: the oldest that it has.
    pub(super) fn reads_are_answered(
        &mut self,
        zxid: Zxid,
        answers: impl Iterator<Item = Answers>,
    ) {
        let mut reads = self.reads_at_core();
        for answers in answers {
            let others = answers.count - 1;
            if let Some(first) = reads.next() {
                *first = Answerer::Done(zxid, Box::new(answers));
            }
            reads.by_ref().take(others).for_each(|answerer| *answerer = Answerer::Same);
        }
    }

    /// The core has left the reads that went with a write, the oldest that it has, to this shard.
    pub(super) fn take_back_reads(&mut self, count: usize) {
        self.reads_at_core().take(count).for_each(|answerer| *answerer = Answerer::Shard);
    }

    fn reads_at_core(&mut self) -> impl Iterator<Item = &mut Answerer> {
        self.requests.iter_mut().filter_map(|(_, request)| match request {
            Pending::Read { answerer: answerer @ Answerer::Core, .. } => Some(answerer),
            _ => None,
        })
    }
}
