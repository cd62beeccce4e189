//! Answers: from the tree, or from the core and in the order of the session.

use bytes::Bytes;
use jute::request::{PathRequest, RequestHeader};
use jute::{Decode, Encode, ErrorCode, OpCode, OpKind, Reader};
use tree::{DataTree, TxnResult};
use zab::Zxid;

use super::books::Books;
use super::connection::Connection;
use super::figures::REQUEST_HEADER_BYTES;
use super::pending::{Answerer, Pending};
use crate::io::Outcome;
use crate::long_read::BYTES_PER_EFFORT;
use crate::reads::{Answers, Asker, is_long, record};
use crate::unwritten::Body;

/// The zxid in the header of an answer to an operation that is not known, as Java gives it.
const NO_ZXID: i64 = -1;

/// What a read counts for in a turn, in watches, besides its bytes: as it takes with the longest
/// ACL. One more are so many bytes of identities, to be looked for in that ACL.
const READ_EFFORT: usize = 12;
const IDENTITY_BYTES_PER_EFFORT: usize = 128;

impl Books {
    /// Takes the core's answer to a request and gives all answers whose turn has come. An answer
    /// may come before those to older requests: a `sync` goes another way than a write.
    ///
    /// # Panics
    /// When the core answers what this connection has not asked.
    pub(super) fn reply(
        &mut self,
        tree: &DataTree,
        it: &mut Connection,
        xid: i32,
        zxid: Zxid,
        outcome: Outcome,
    ) {
        let asked = |pending: &Pending| match pending {
            Pending::Write { xid: asked, answer: None, .. } => *asked == xid,
            _ => false,
        };
        if it.pending.first().is_some_and(asked)
            && let Some(Pending::Write { op, arrived, body, .. }) = self.next(it)
        {
            self.waits_us.push(self.now.0.saturating_sub(arrived.0));
            self.answer_write(it, xid, zxid, op, &body, &outcome);
            return self.advance(tree, it);
        }
        // Asked before the server lost its leader, and taken by the core after that.
        if it.pending.is_empty() {
            return;
        }
        let early = it.pending.iter_mut().find(|pending| asked(pending));
        match early.expect("the core answers what was asked") {
            Pending::Write { answer, .. } => *answer = Some(Box::new((zxid, outcome))),
            Pending::Read { .. } => unreachable!("a write was looked for"),
        }
    }

    /// Takes the core's answers to the reads that went with a write, the oldest that it has, and
    /// gives those whose turn has come.
    pub(super) fn take_answers(
        &mut self,
        tree: &DataTree,
        it: &mut Connection,
        zxid: Zxid,
        answers: Vec<Answers>,
    ) {
        let mut answers = answers.into_iter();
        while let Some(Pending::Read { answerer: Answerer::Core, .. }) = it.pending.first()
            && let Some(some) = answers.next()
            && let Some(Pending::Read { frame, .. }) = self.next(it)
        {
            self.pass_on(tree, it, frame, zxid, some);
        }
        it.pending.reads_are_answered(zxid, answers);
        self.advance(tree, it);
    }

    /// Answers the oldest requests of a connection, up to the first that has to wait: for the core,
    /// for room, or, a read, for a turn, or until the shard has heard of every change that it would
    /// show.
    pub(super) fn advance(&mut self, tree: &DataTree, it: &mut Connection) {
        loop {
            match it.pending.first() {
                None
                | Some(
                    Pending::Write { answer: None, .. }
                    | Pending::Read { answerer: Answerer::Core | Answerer::Pieces, .. },
                ) => return,
                Some(Pending::Read { answerer: Answerer::Shard, .. }) => {
                    if !self.may_read(tree) {
                        return self.stuck.push(it.id);
                    }
                    if !self.has_time() {
                        return self.wake(it);
                    }
                    if it.output.len() >= self.limits.output_bytes_max || self.rearm_piece(tree, it)
                    {
                        return;
                    }
                }
                _ => {}
            }
            match self.next(it) {
                Some(Pending::Read { frame, answerer: Answerer::Done(zxid, answers) }) => {
                    self.pass_on(tree, it, frame, zxid, *answers);
                }
                Some(Pending::Read { frame, .. }) => {
                    self.wake(it);
                    self.read_late(tree, it, &frame, tree.last_zxid());
                }
                Some(Pending::Write { xid, op, arrived, body, answer: Some(answer) }) => {
                    let (zxid, outcome) = *answer;
                    self.waits_us.push(self.now.0.saturating_sub(arrived.0));
                    self.answer_write(it, xid, zxid, op, &body, &outcome);
                }
                Some(Pending::Write { answer: None, .. }) | None => return,
            }
        }
    }

    /// Answers a read that has waited.
    fn read_late(&mut self, tree: &DataTree, it: &mut Connection, frame: &Bytes, zxid: i64) {
        match RequestHeader::decode(&mut Reader::new(frame)) {
            Ok(header) => self.read(tree, it, frame, header, zxid),
            Err(_) => self.close(it),
        }
    }

    /// Answers one read from a tree that shows all up to `zxid`, and maybe more.
    pub(super) fn read(
        &mut self,
        tree: &DataTree,
        it: &mut Connection,
        frame: &Bytes,
        header: RequestHeader,
        zxid: i64,
    ) {
        let (connection, before) = (it.id, it.output.made_bytes());
        let reader = &mut Reader::new(&frame[REQUEST_HEADER_BYTES..]);
        let asker = Asker {
            ids: it.granted.as_ref().unwrap_or(&it.auth),
            proved: &it.auth,
            answer_bytes_max: self.limits.answer_bytes_max(),
            may_watch: &|kind, path| self.may_watch(connection, kind, path),
        };
        // A read behind an earlier write may have shown more than the write answered now.
        it.told = it.told.max(zxid);
        if let Some(read) = asker.read(tree, header, reader, it.told, &mut it.output) {
            self.counters.answers_refused += u64::from(read.is_refused);
            self.counters.watches_refused += u64::from(read.is_watch_refused);
            self.count_sent(it, 1);
            if let Some((kind, path)) = read.watch {
                self.watch(kind, path.or_empty(), it, zxid);
            }
        } else {
            match OpCode::from_code(header.op) {
                Some(op) if is_long(op) => self.long_read(tree, it, frame),
                Some(op) if op.kind() == OpKind::Watch => {
                    self.watch_request(tree, it, header.xid, op, reader, zxid);
                }
                _ => {
                    self.answer(it, header.xid, NO_ZXID, |_| Err(ErrorCode::Unimplemented));
                    self.close(it);
                }
            }
        }
        let made = it.output.made_bytes() - before;
        self.unseen_bytes += made;
        self.turn_effort += READ_EFFORT
            + (frame.len() + made) / BYTES_PER_EFFORT
            + it.auth_bytes / IDENTITY_BYTES_PER_EFFORT;
    }

    /// Gives the core's answers to a read that was taken out, and to those behind it; or, when the
    /// core has left them to this shard, others.
    fn pass_on(
        &mut self,
        tree: &DataTree,
        it: &mut Connection,
        first: Bytes,
        zxid: Zxid,
        answers: Answers,
    ) {
        self.wake(it);
        let Answers { count, output, watch, refused } = answers;
        if output.is_empty() {
            self.read_late(tree, it, &first, zxid.0);
            for _ in 1..count {
                let Some(Pending::Read { frame, .. }) = self.next(it) else { return };
                self.read_late(tree, it, &frame, zxid.0);
            }
            return;
        }
        if let Some((kind, path)) = &watch
            && !self.may_watch(it.id, *kind, path)
            && let Ok(header) = RequestHeader::decode(&mut Reader::new(&first))
        {
            self.counters.watches_refused += 1;
            return self.answer(it, header.xid, zxid.0, |_| Err(ErrorCode::QuotaExceeded));
        }
        for _ in 1..count {
            self.next(it);
        }
        it.told = it.told.max(zxid.0);
        self.unseen_bytes += output.made_bytes();
        it.output.append(output);
        self.counters.answers_refused += refused;
        self.count_sent(it, count);
        if let Some((kind, path)) = watch {
            self.watch(kind, &path, it, zxid.0);
        }
    }

    /// Writes an answer: what `write` does, or its error alone.
    pub(super) fn answer(
        &mut self,
        it: &mut Connection,
        xid: i32,
        zxid: i64,
        write: impl FnOnce(&mut Body<'_>) -> Result<(), ErrorCode>,
    ) {
        // A read behind an earlier write may have shown more than the write answered now.
        let zxid = if zxid < 0 { zxid } else { zxid.max(it.told) };
        it.told = it.told.max(zxid);
        it.output.answer(xid, zxid, write);
        self.count_sent(it, 1);
    }

    fn answer_write(
        &mut self,
        it: &mut Connection,
        xid: i32,
        zxid: Zxid,
        op: OpCode,
        body: &Bytes,
        outcome: &Outcome,
    ) {
        self.wake(it);
        let moved = ErrorCode::SessionMoved;
        if let Outcome::Error(code) = outcome
            && *code == moved
        {
            return self.close(it);
        }
        if let Outcome::Txn(TxnResult::Error { code }) = outcome
            && *code == moved.code()
        {
            // Java never shows this error: the client finds out by losing the connection.
            return self.close(it);
        }
        let before = it.output.made_bytes();
        self.answer(it, xid, zxid.0, |answer| match outcome {
            Outcome::Txn(TxnResult::Error { code }) => {
                Err(ErrorCode::from_code(*code).unwrap_or(ErrorCode::SystemError))
            }
            Outcome::Txn(result) => {
                result.encode_body(answer.out);
                Ok(())
            }
            // `sync` answers with the path that was asked for, whatever it is.
            Outcome::Synced => {
                let asked: PathRequest<'_> = record(&mut Reader::new(body))?;
                asked.encode(answer.out);
                Ok(())
            }
            Outcome::Error(code) => Err(*code),
        });
        self.unseen_bytes += it.output.made_bytes() - before;
        if op == OpCode::CloseSession {
            self.close(it);
        }
    }
}
