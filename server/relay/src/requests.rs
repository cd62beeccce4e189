//! The client's requests, from their first byte until their response.
//!
//! One buffer is both the output for the server and the copy for the next server. A request is
//! passed on while it arrives, so the server sees a slow or oversized one as it would directly.

use std::collections::VecDeque;

use bytes::{Buf as _, BytesMut};
use jute::request::xid;
use jute::{OpCode, moves};

use crate::io::{Close, Reason};
use crate::wire::{Reply, Request, Xids};

/// The unanswered bytes at which the client is no longer read. A server stops reading a connection
/// at 1 MiB, and then keeps its session alive, so the proxy never holds back a ping that matters.
const WINDOW_BYTES: usize = 2 << 20;

#[derive(Debug, Default)]
pub(crate) struct Requests {
    /// The client's bytes, from the oldest unanswered request on.
    buffer: BytesMut,
    /// The requests whose headers are in `buffer`.
    entries: VecDeque<Entry>,
    /// The total size of `entries`. The last one may end beyond `buffer`.
    parsed: usize,
    /// The bytes of `buffer` that the current server got.
    written: usize,
}

#[derive(Debug)]
struct Entry {
    request: Request,
    is_answered: bool,
}

/// The request that a response answers.
#[derive(Debug)]
pub(crate) struct Found<'a> {
    pub(crate) index: usize,
    pub(crate) op: Option<OpCode>,
    pub(crate) body: &'a [u8],
}

impl Requests {
    /// Adds bytes from the client.
    pub(crate) fn push(&mut self, bytes: &[u8], xids: Xids, limit: usize) -> Result<(), Close> {
        self.buffer.extend_from_slice(bytes);
        while let Some(rest) = self.buffer.get(self.parsed..)
            && let Some(mut request) = xids.request(rest, limit)?
        {
            if request.op == OpCode::Ping.code() {
                // The response has this xid, whatever the request had.
                request.xid = xid::PING.into();
            } else if is_reserved(request) {
                let Request { xid, op, .. } = request;
                let why = format!("a request has xid {xid} and opcode {op}; one is reserved");
                return Err(Reason::Malformed.because(why));
            }
            self.parsed += request.frame_bytes;
            self.entries.push_back(Entry { request, is_answered: false });
        }
        self.assert_positions();
        Ok(())
    }

    /// Whether more bytes fit. The oldest request may be larger than the window.
    pub(crate) fn has_capacity(&self) -> bool {
        let oldest_bytes = self.entries.front().map_or(0, |entry| entry.request.frame_bytes);
        self.buffer.len() < WINDOW_BYTES + oldest_bytes
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    pub(crate) fn unwritten(&self) -> &[u8] {
        &self.buffer[self.written..self.parsed.min(self.buffer.len())]
    }

    pub(crate) fn on_written(&mut self, bytes: usize) {
        assert!(
            bytes <= self.unwritten().len(),
            "the server cannot get bytes that were not offered"
        );
        self.written += bytes;
        self.assert_positions();
    }

    /// Whether the current server has got no byte of a request.
    pub(crate) fn is_unsent(&self) -> bool {
        self.written == 0
    }

    /// Returns the request that `reply` answers.
    ///
    /// That is the oldest one, except that a login may overtake. Its response has zxid 0, which
    /// tells it from that of an earlier request with the same xid.
    pub(crate) fn find(&self, reply: Reply) -> Result<Found<'_>, Close> {
        let is_login = |op| op == OpCode::Auth.code() || op == OpCode::Sasl.code();
        let login = if reply.zxid == 0 { self.oldest(reply.xid, is_login) } else { None };
        login.or_else(|| self.oldest(reply.xid, |_| true)).ok_or_else(|| {
            Reason::Malformed
                .because(format!("a response has xid {}, unlike any request", reply.xid))
        })
    }

    fn oldest(&self, xid: i64, is_wanted: impl Fn(i32) -> bool) -> Option<Found<'_>> {
        let mut sent = &self.buffer[..self.written];
        for (index, Entry { request, is_answered }) in self.entries.iter().enumerate() {
            let (frame, rest) = sent.split_at_checked(request.frame_bytes)?;
            if request.xid == xid && !is_answered && is_wanted(request.op) {
                let (op, body) = (OpCode::from_code(request.op), &frame[request.header_bytes..]);
                return Some(Found { index, op, body });
            }
            sent = rest;
        }
        None
    }

    /// Drops the request at [`Found::index`].
    pub(crate) fn on_answered(&mut self, index: usize) {
        let was_answered = std::mem::replace(&mut self.entries[index].is_answered, true);
        assert!(!was_answered, "a request has one response");
        while let Some(Entry { request, .. }) = self.entries.pop_front_if(|it| it.is_answered) {
            assert!(request.frame_bytes <= self.written, "only a request that was sent is dropped");
            self.buffer.advance(request.frame_bytes);
            self.parsed -= request.frame_bytes;
            self.written -= request.frame_bytes;
        }
        self.assert_positions();
        // An idle connection keeps no memory from a burst.
        if self.buffer.is_empty() {
            assert!(self.entries.is_empty(), "a request is kept until it has a response");
            *self = Self::default();
        }
    }

    /// Makes all requests unwritten again, for the next server. Returns how many bytes were sent.
    pub(crate) fn rewind(&mut self) -> Result<usize, Close> {
        if self.entries.iter().any(|entry| entry.is_answered) {
            return Err(Reason::ServerLost.because("the server skipped a request before it left"));
        }
        debug_assert_eq!(
            self.entries.iter().map(|entry| entry.request.frame_bytes).sum::<usize>(),
            self.parsed,
            "the bytes for the next server are those of the unanswered requests"
        );
        Ok(std::mem::take(&mut self.written))
    }

    fn assert_positions(&self) {
        assert!(
            self.written <= self.parsed && self.written <= self.buffer.len(),
            "a server gets only bytes of requests whose headers were checked"
        );
        assert_eq!(self.entries.is_empty(), self.parsed == 0, "each checked request has an entry");
        assert!(
            self.entries.front().is_none_or(|oldest| !oldest.is_answered),
            "an answered request is kept only behind an unanswered one"
        );
    }
}

/// Whether the response would look like a message that answers nothing. The request would then be
/// sent again after it has taken effect.
fn is_reserved(request: Request) -> bool {
    request.op == moves::OP
        || matches!(i32::try_from(request.xid), Ok(xid::NOTIFICATION | xid::PING | moves::XID))
}
