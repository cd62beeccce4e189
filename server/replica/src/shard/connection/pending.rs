//! The pending requests of one connection, which wait for the core or behind a request that does.

use std::collections::VecDeque;

use bytes::Bytes;
use jute::request::RequestHeader;
use jute::{Decode, OpCode, Reader};
use zab::Zxid;

use crate::io::Outcome;
use crate::reads::{ReadResponses, is_large_read};
use crate::request::Request;
use crate::shard::io::Micros;
use crate::shard::limits::Load;

/// The most reads that may be queued between two writes. The core answers all of them before it
/// applies the second write, which takes a few milliseconds in the worst case.
const CONSECUTIVE_READS_MAX: usize = 128;

/// The most input buffer memory that one small queued request can pin.
const BUFFER_BYTES_MAX: usize = 128 * 1024;

/// A request that is not answered yet.
#[derive(Debug)]
pub(crate) enum Pending {
    /// A write or `sync` that was sent to the core.
    Write {
        /// The request, which is sent again if it is lost in an election.
        request: Request,
        /// The time at which the request arrived.
        arrived: Micros,
        /// The core's response, if it arrived before those of earlier requests. Boxed because this
        /// is rare.
        response: Option<Box<(Zxid, Outcome)>>,
    },
    /// A read that is queued behind a write of its session, or that runs in chunks.
    Read {
        /// The complete request frame.
        frame: Bytes,
        /// The time at which the request arrived.
        arrived: Micros,
        /// The component that answers the read.
        responder: Responder,
    },
}

/// The component that answers a read, which determines the tree state that the read sees.
#[derive(Debug)]
pub(crate) enum Responder {
    /// This shard, from the current tree once the read reaches the front.
    Shard,
    /// This shard, in chunks. The read is active or queued as a large read.
    Incremental,
    /// The core, because the read was sent along with a later write.
    Core,
    /// The core has answered this read, and possibly the following ones, as of the given zxid.
    Done(Zxid, Box<ReadResponses>),
    /// The core has answered this read together with the previous one.
    WithPrevious,
}

impl Pending {
    /// Returns the operation, the xid and the time of arrival.
    pub(crate) fn summary(&self) -> (Option<OpCode>, i32, Micros) {
        match self {
            Self::Write { request, arrived, .. } => (Some(request.op), request.xid, *arrived),
            Self::Read { frame, arrived, .. } => RequestHeader::decode(&mut Reader::new(frame))
                .map_or((None, -1, *arrived), |it| (OpCode::from_code(it.op), it.xid, *arrived)),
        }
    }

    /// Whether the core still owes a response to this request.
    pub(crate) const fn is_at_core(&self) -> bool {
        matches!(self, Self::Write { response: None, .. })
    }
}

/// Whether a small request of this type can cost as much as thousands of others and have a large
/// response that must be copied. Most other responses are small or only reference the tree.
#[must_use]
pub const fn is_bulk_read(op: OpCode) -> bool {
    is_large_read(op) || matches!(op, OpCode::GetAcl)
}

/// Whether this read must be answered before the connection may send another request.
///
/// That applies to [bulk reads](is_bulk_read): the core would have to build a hundred such
/// responses before it applies the session's next write, which could exhaust memory. It also
/// applies to `setWatches`, because a write cannot wait at the core while the shard restores
/// watches.
fn blocks_pipeline(frame: &Bytes) -> bool {
    let op = RequestHeader::decode(&mut Reader::new(frame)).ok().map(|header| header.op);
    op.and_then(OpCode::from_code).is_some_and(|op| {
        is_bulk_read(op) || matches!(op, OpCode::SetWatches | OpCode::SetWatches2)
    })
}

/// The pending requests of one connection, in order of arrival. It owns no memory while it is
/// empty, as it is for most connections.
#[derive(Debug, Default)]
pub(crate) struct PendingQueue(Option<Box<Queue>>);

/// At least one pending request.
#[derive(Debug, Default)]
struct Queue {
    /// Each request with the bytes charged for it.
    requests: VecDeque<(usize, Pending)>,
    bytes: usize,
    /// Whether the queue must drain before another request is accepted.
    is_blocked: bool,
    /// The number of requests after the last write other than `sync`, and the reads among them.
    tail_len: usize,
    tail_reads: usize,
    /// The bytes of `auth` and `sasl` frames that overtook the queue since the last request was
    /// queued. Queued requests pin the input buffers that held those frames, so the bytes are
    /// charged to the next queued request.
    overtaking_bytes: usize,
}

impl PendingQueue {
    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_none()
    }

    pub(crate) fn load(&self) -> Load {
        let load = |queue: &Queue| Load { requests: queue.requests.len(), bytes: queue.bytes };
        self.0.as_deref().map(load).unwrap_or_default()
    }

    /// Whether a queued request must be answered before another one is accepted.
    pub(crate) fn is_blocked(&self) -> bool {
        self.0.as_ref().is_some_and(|it| it.is_blocked || it.tail_reads >= CONSECUTIVE_READS_MAX)
    }

    /// Stops accepting requests until all queued ones are answered.
    pub(crate) fn block_until_empty(&mut self) {
        if let Some(queue) = &mut self.0 {
            queue.is_blocked = true;
        }
    }

    /// Counts a frame that is answered immediately, ahead of the queued requests.
    pub(crate) fn overtake(&mut self, frame: &[u8]) {
        if let Some(queue) = &mut self.0 {
            queue.overtaking_bytes = (queue.overtaking_bytes + frame.len()).min(BUFFER_BYTES_MAX);
        }
    }

    /// Appends a request of size `bytes`. Returns the bytes charged for it.
    pub(crate) fn push(&mut self, bytes: usize, request: Pending) -> usize {
        let queue = self.0.get_or_insert_default();
        match &request {
            Pending::Read { frame, .. } => {
                queue.is_blocked = blocks_pipeline(frame);
                queue.tail_len += 1;
                queue.tail_reads += 1;
            }
            Pending::Write { request: Request { op: OpCode::Sync, .. }, .. } => queue.tail_len += 1,
            Pending::Write { .. } => (queue.tail_len, queue.tail_reads) = (0, 0),
        }
        let bytes = bytes + std::mem::take(&mut queue.overtaking_bytes);
        queue.bytes += bytes;
        queue.requests.push_back((bytes, request));
        bytes
    }

    pub(crate) fn first(&self) -> Option<&Pending> {
        self.0.as_ref()?.requests.front().map(|(_, request)| request)
    }

    /// Removes and returns the oldest request, with the bytes charged for it.
    pub(crate) fn pop(&mut self) -> Option<(usize, Pending)> {
        let queue = self.0.as_mut()?;
        let (bytes, request) = queue.requests.pop_front()?;
        queue.bytes -= bytes;
        debug_assert!(queue.tail_reads <= queue.tail_len, "the tail contains its reads");
        if queue.requests.is_empty() {
            debug_assert_eq!(queue.bytes, 0, "an empty queue has no bytes");
            self.0 = None;
        } else if queue.tail_len > queue.requests.len() {
            queue.tail_len -= 1;
            queue.tail_reads -= usize::from(matches!(request, Pending::Read { .. }));
        }
        Some((bytes, request))
    }

    pub(crate) fn iter_mut(&mut self) -> impl Iterator<Item = &mut Pending> {
        self.0.iter_mut().flat_map(|queue| &mut queue.requests).map(|(_, request)| request)
    }

    /// Removes and returns all requests, each with the bytes charged for it.
    pub(crate) fn take_all(&mut self) -> VecDeque<(usize, Pending)> {
        self.0.take().map(|queue| queue.requests).unwrap_or_default()
    }

    /// Hands the reads after the last write to the core, which must answer them before it applies
    /// the next write. Returns their frames, and the indexes among them at which a `sync` is
    /// answered. Returns `None` if there are no such reads.
    pub(crate) fn delegate_reads(&mut self) -> Option<(Vec<Bytes>, Vec<usize>)> {
        let queue = self.0.as_mut().filter(|queue| queue.tail_reads > 0)?;
        let first = queue.requests.len() - queue.tail_len;
        let mut frames = Vec::with_capacity(queue.tail_reads);
        let mut breaks = Vec::new();
        for (_, request) in queue.requests.range_mut(first..) {
            match request {
                Pending::Read { frame, responder, .. } => {
                    *responder = Responder::Core;
                    frames.push(frame.clone());
                }
                Pending::Write { .. } => breaks.push(frames.len()),
            }
        }
        Some((frames, breaks))
    }

    /// Returns the requests that the core has not answered, each with the reads that were delegated
    /// along with it, as [`delegate_reads`](Self::delegate_reads) returns them.
    pub(crate) fn at_core(&self) -> Vec<(Request, Vec<Bytes>, Vec<usize>)> {
        let (mut found, mut frames, mut breaks) = (Vec::new(), Vec::new(), Vec::new());
        for (_, pending) in self.0.iter().flat_map(|queue| &queue.requests) {
            match pending {
                Pending::Read { frame, responder: Responder::Core, .. } => {
                    frames.push(frame.clone())
                }
                Pending::Read { .. } => {}
                Pending::Write { request, .. } => {
                    let (frames, breaks) = if request.op == OpCode::Sync {
                        breaks.push(frames.len());
                        (Vec::new(), Vec::new())
                    } else {
                        (std::mem::take(&mut frames), std::mem::take(&mut breaks))
                    };
                    found.extend(pending.is_at_core().then(|| (request.clone(), frames, breaks)));
                }
            }
        }
        found
    }

    /// Answers the `sync`s that precede the oldest unanswered write, as of `zxid`.
    pub(crate) fn complete_leading_syncs(&mut self, zxid: Zxid) {
        for pending in self.iter_mut() {
            if let Pending::Write { request, response: response @ None, .. } = pending {
                if request.op != OpCode::Sync {
                    return;
                }
                *response = Some(Box::new((zxid, Outcome::Synced)));
            }
        }
    }

    /// Stores the core's responses to the oldest delegated reads.
    pub(crate) fn store_read_responses(
        &mut self,
        zxid: Zxid,
        responses: impl Iterator<Item = ReadResponses>,
    ) {
        let mut reads = self.reads_at_core();
        for responses in responses {
            let others = responses.count - 1;
            if let Some(first) = reads.next() {
                *first = Responder::Done(zxid, Box::new(responses));
            }
            reads.by_ref().take(others).for_each(|responder| *responder = Responder::WithPrevious);
        }
    }

    /// Takes back the `count` oldest delegated reads, which the core did not answer.
    pub(crate) fn reclaim_reads(&mut self, count: usize) {
        self.reads_at_core().take(count).for_each(|responder| *responder = Responder::Shard);
    }

    fn reads_at_core(&mut self) -> impl Iterator<Item = &mut Responder> {
        self.iter_mut().filter_map(|request| match request {
            Pending::Read { responder: responder @ Responder::Core, .. } => Some(responder),
            _ => None,
        })
    }
}
