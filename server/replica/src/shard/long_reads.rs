//! Reads whose answers take more than one piece to make.
//!
//! Each keeps the tree as it was, and with it whatever is changed meanwhile. So a shard makes one
//! at a time, a piece in each of its own turns, whether its client reads or not; the others stand
//! in line and begin anew when they are first. Nobody waits but their connections.

use bytes::Bytes;
use jute::request::RequestHeader;
use jute::{Decode, ErrorCode, OpCode, Reader};
use tree::DataTree;

use super::Shard;
use super::books::{Books, Making};
use super::connection::{Connection, State};
use super::figures::REQUEST_HEADER_BYTES;
use super::long_line::{Length, Verdict};
use super::pending::{Answerer, Pending};
use crate::long_read::{LongRead, Progress, Refusal};
use crate::unwritten::Unwritten;

impl Shard {
    /// Whether an answer waits for [`make_piece`](Self::make_piece).
    #[must_use]
    pub fn is_making(&self) -> bool {
        self.books.making.is_some()
    }

    /// Goes on with the long answer that is being made, if any.
    pub fn make_piece(&mut self, tree: &DataTree) {
        let Self { books, connections, .. } = self;
        let Some(mut making) = books.making.take() else { return };
        if let Some(it) = connections.get_mut(&making.connection)
            && it.state != State::Closing
        {
            books.long_line.count(&mut making.length);
            match making.read.go_on(books.limits.piece_effort(), &mut 0) {
                Ok(Progress::Partly) => {
                    if books.long_line.judge((it.id, it.address), &mut making.length)
                        == Verdict::GoesOn
                    {
                        books.making = Some(making);
                        return;
                    }
                    it.output.fill_gap(|_| ());
                }
                end => books.end_long_read(it, &mut making, end.map(drop)),
            }
            books.wake(it);
        }
        books.litter.add(making);
        self.limit_unread(tree);
        self.begin_long_read(tree);
    }

    /// Lets the first in line begin, if it can now.
    #[inline]
    pub(super) fn begin_long_read(&mut self, tree: &DataTree) {
        let Self { books, connections, .. } = self;
        while !books.long_line.is_empty()
            && books.making.is_none()
            && books.may_read(tree)
            && let Some((first, length)) = books.long_line.next()
        {
            if let Some(it) = connections.get_mut(&first)
                && let Some(Pending::Read { frame, .. }) = it.pending.first()
            {
                let (xid, read) = books.long_read_of(tree, it, frame);
                books.go_on_later(tree, it, xid, read.expect("it has begun before"), length);
            }
        }
    }
}

impl Books {
    /// Answers a long read that nothing waits before, nor behind, or sees to it that it will be.
    pub(super) fn long_read(&mut self, tree: &DataTree, it: &mut Connection, frame: &Bytes) {
        let (xid, mut read) = self.long_read_of(tree, it, frame);
        let progress = match &mut read {
            Ok(read) => read.go_on(self.limits.piece_effort(), &mut self.turn_effort),
            Err(refusal) => Err(*refusal),
        };
        match (read, progress) {
            (Ok(read), Ok(Progress::Partly)) => {
                let waiting = Pending::Read { frame: frame.clone(), answerer: Answerer::Pieces };
                // Its bytes are not on their way to the core, and no reason to hold others back.
                self.wait(it, 0, waiting);
                if self.making.is_none() && self.long_line.is_empty() {
                    return self.go_on_later(tree, it, xid, read, Length::NEW);
                }
                self.long_line.join((it.id, it.address));
            }
            (mut read, progress) => {
                it.told = it.told.max(tree.last_zxid());
                let read = progress.and(read.as_mut().map_err(|refusal| *refusal));
                self.add_long_answer(xid, it.told, read, &mut it.output);
                self.count_sent(it, 1);
            }
        }
    }

    fn long_read_of(
        &self,
        tree: &DataTree,
        it: &Connection,
        frame: &Bytes,
    ) -> (i32, Result<LongRead, Refusal>) {
        let header = RequestHeader::decode(&mut Reader::new(frame)).expect("it was read before");
        let op = OpCode::from_code(header.op).expect("it was known before");
        let (request, asker) = (frame.slice(REQUEST_HEADER_BYTES..), it.asker());
        (header.xid, LongRead::new(tree, op, request, asker, self.limits.answer_bytes_max()))
    }

    /// Events of later changes are to come behind its answer.
    fn go_on_later(
        &mut self,
        tree: &DataTree,
        it: &mut Connection,
        xid: i32,
        read: LongRead,
        length: Length,
    ) {
        it.told = it.told.max(tree.last_zxid());
        it.output.add_gap();
        self.making =
            Some(Box::new(Making { connection: it.id, xid, zxid: it.told, read, length }));
    }

    fn end_long_read(
        &mut self,
        it: &mut Connection,
        making: &mut Making,
        end: Result<(), Refusal>,
    ) {
        let (before, Making { xid, zxid, read, .. }) = (it.output.made_bytes(), making);
        it.output.fill_gap(|output| self.add_long_answer(*xid, *zxid, end.map(|()| read), output));
        self.unseen_bytes += it.output.made_bytes().saturating_sub(before);
        self.count_sent(it, 1);
        self.next(it);
        self.close_if_leaving(it);
    }

    fn add_long_answer(
        &mut self,
        xid: i32,
        zxid: i64,
        read: Result<&mut LongRead, Refusal>,
        output: &mut Unwritten,
    ) {
        match read {
            Ok(read) => read.answer(xid, zxid, output),
            Err(refusal) => {
                self.counters.answers_refused += u64::from(refusal == Refusal::TooMuch);
                output.answer(xid, zxid, |_| Err(ErrorCode::MarshallingError));
            }
        }
    }
}
