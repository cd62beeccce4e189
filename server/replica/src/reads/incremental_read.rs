//! Incremental execution of `multiRead`, `getEphemerals` and Keeper's lists, which can return
//! thousands of results. The response is built in chunks, from the state of the tree when the read
//! started.

use bytes::{Buf as _, Bytes};
use jute::codec::encode_length;
use jute::multi::{END, MultiHeader, MultiOp, MultiResult};
use jute::request::PathRequest;
use jute::response::ReplyHeader;
use jute::{Encode, OpCode, Reader};
use tree::{DataTree, EphemeralList, FrozenTree, WatchKind, Znode};

use crate::buffers::output_buffer::{Body, OutputBuffer};
use crate::cost::{
    ACL_ENTRIES_PER_COST_UNIT, BYTES_PER_COST_UNIT, EPHEMERAL_PATH_COST, MULTI_READ_OP_COST,
};
use crate::reads::keeper_read::KeeperReader;
use crate::reads::read_budget::{ChunkBudget, MultiReadLimits, Progress, ReadError, malformed};
use crate::reads::{
    FRAME_BYTES, RESPONSE_BYTES_MAX, children_bytes, data_bytes, decode_record, path_of,
};
use crate::request::{AuthIds, SessionId};

/// The encoded size of a failed result of a `multiRead`.
const ERROR_BYTES: usize = 13;

/// The encoded size of a [`ReplyHeader`].
const HEADER_BYTES: usize = 16;

/// The work that remains of a read.
#[derive(Debug)]
enum Remaining {
    MultiRead(Box<MultiRead>),
    Keeper(Box<KeeperReader>),
    Ephemerals { list: EphemeralList, count: usize },
}

#[derive(Debug)]
struct MultiRead {
    tree: FrozenTree,
    ids: AuthIds,
    /// The rest of the request, starting at the next operation.
    request: Bytes,
    /// What remains of the limits.
    allowance: MultiReadLimits,
}

/// A `multiRead` or `getEphemerals` in progress.
#[derive(Debug)]
pub(crate) struct IncrementalRead {
    remaining: Remaining,
    /// The results encoded so far, without the frame length, reply header and element count.
    response: OutputBuffer,
    bytes_left: usize,
}

impl IncrementalRead {
    /// Starts a read whose request body is `request`. A client that `is_clickhouse` gets Keeper's
    /// form of `multiRead`.
    pub(crate) fn new(
        tree: &DataTree,
        op: OpCode,
        request: Bytes,
        (session, ids): (SessionId, &AuthIds),
        is_clickhouse: bool,
        limits: MultiReadLimits,
    ) -> Result<Self, ReadError> {
        let remaining = if op.is_keeper_extension() || (op == OpCode::MultiRead && is_clickhouse) {
            Remaining::Keeper(Box::new(KeeperReader::new(tree, op, request, ids, limits)?))
        } else if op == OpCode::MultiRead {
            let (tree, ids) = (tree.freeze(), ids.clone());
            Remaining::MultiRead(Box::new(MultiRead { tree, ids, request, allowance: limits }))
        } else {
            let request: PathRequest<'_> =
                decode_record(&mut Reader::new(&request)).map_err(malformed)?;
            // A null prefix is treated as an empty one.
            let list = tree.get_ephemerals(session.0, request.path.or_empty());
            Remaining::Ephemerals { list, count: 0 }
        };
        Ok(Self { remaining, response: OutputBuffer::default(), bytes_left: RESPONSE_BYTES_MAX })
    }

    /// Removes and returns the watches to set. Only Keeper's reads have any.
    pub(crate) fn take_watches(&mut self) -> Vec<(WatchKind, String)> {
        match &mut self.remaining {
            Remaining::Keeper(reader) => std::mem::take(&mut reader.watches),
            Remaining::MultiRead(_) | Remaining::Ephemerals { .. } => Vec::new(),
        }
    }

    /// Returns the results that are encoded so far.
    pub(crate) fn response(&self) -> &OutputBuffer {
        &self.response
    }

    /// Encodes results until their cost reaches `cost_max`, and adds that cost to `cost`. The last
    /// result may exceed `cost_max`.
    pub(crate) fn run_chunk(
        &mut self,
        cost_max: usize,
        cost: &mut usize,
    ) -> Result<Progress, ReadError> {
        let mut budget = ChunkBudget { cost: 0, cost_max, bytes_left: self.bytes_left };
        let (mut chunk, mut progress) = (OutputBuffer::default(), Ok(Progress::Partial));
        chunk.add(|body| {
            progress = match &mut self.remaining {
                Remaining::MultiRead(multi_read) => multi_read.encode_chunk(&mut budget, body),
                Remaining::Keeper(reader) => reader.encode_chunk(&mut budget, body),
                Remaining::Ephemerals { list, count } => {
                    encode_paths(list, count, &mut budget, body)
                }
            };
        });
        if let Remaining::Keeper(reader) = &mut self.remaining {
            // Keeper's results have more forms than ZooKeeper's, so their encoded size counts.
            progress =
                progress.and_then(|it| reader.allowance.take_bytes(chunk.len()).map(|()| it));
        }
        self.response.append(chunk);
        self.bytes_left = budget.bytes_left;
        *cost += budget.cost;
        progress
    }

    /// Appends the response of a completed read to `output`.
    pub(crate) fn write_response(&mut self, xid: i32, zxid: i64, output: &mut OutputBuffer) {
        let count = match self.remaining {
            Remaining::MultiRead(_) | Remaining::Keeper(_) => None,
            Remaining::Ephemerals { count, .. } => Some(count),
        };
        output.add(|body| {
            encode_length(HEADER_BYTES + count.map_or(0, |_| 4) + self.response.len(), body.out);
            ReplyHeader { xid, zxid, err: 0 }.encode(body.out);
            if let Some(count) = count {
                encode_length(count, body.out);
            }
        });
        output.append(std::mem::take(&mut self.response));
    }
}

impl MultiRead {
    fn encode_chunk(
        &mut self,
        budget: &mut ChunkBudget,
        body: &mut Body<'_>,
    ) -> Result<Progress, ReadError> {
        let request = self.request.clone();
        let mut reader = Reader::new(&request);
        while let Some(op_request) = MultiOp::decode_next(&mut reader).map_err(malformed)? {
            let length_before = body.out.len();
            self.encode_op(&op_request, budget, body)?;
            let request_bytes = self.request.len() - reader.rest().len();
            self.request.advance(request_bytes);
            budget.cost += MULTI_READ_OP_COST
                + (request_bytes + body.out.len() - length_before) / BYTES_PER_COST_UNIT;
            if budget.is_exhausted() {
                return Ok(Progress::Partial);
            }
        }
        END.encode(body.out);
        Ok(Progress::Done)
    }

    fn encode_op(
        &mut self,
        op_request: &MultiOp<'_>,
        budget: &mut ChunkBudget,
        body: &mut Body<'_>,
    ) -> Result<(), ReadError> {
        let (path, bytes_of): (_, fn(Znode<'_>) -> usize) = match op_request {
            MultiOp::GetData(request) => (&request.path, data_bytes),
            MultiOp::GetChildren(request) => (&request.path, children_bytes),
            _ => return Err(ReadError::Malformed),
        };
        let path = path_of(path).map_err(malformed)?;
        self.allowance.take_operation()?;
        let mut acl_cost = 0;
        let node = self.tree.get_data(path, &self.ids, &mut acl_cost);
        budget.cost += acl_cost / ACL_ENTRIES_PER_COST_UNIT;
        let node = match node {
            Ok(node) => node,
            Err(code) => {
                MultiResult::Error(code.code()).encode(body.out);
                return budget.reserve_bytes(ERROR_BYTES);
            }
        };
        let bytes = bytes_of(node);
        self.allowance.take_bytes(bytes - FRAME_BYTES)?;
        budget.reserve_bytes(bytes)?;
        MultiHeader { op: op_request.op().code(), done: false, err: 0 }.encode(body.out);
        if op_request.op() == OpCode::GetData {
            body.data_in_bulk(node);
            node.stat().encode(body.out);
        } else {
            body.names(node);
        }
        Ok(())
    }
}

fn encode_paths(
    list: &mut EphemeralList,
    count: &mut usize,
    budget: &mut ChunkBudget,
    body: &mut Body<'_>,
) -> Result<Progress, ReadError> {
    let mut paths = list.rest();
    let last = loop {
        let Some(path) = paths.next() else { return Ok(Progress::Done) };
        budget.reserve_bytes(4 + path.len())?;
        (&**path).encode(body.out);
        *count += 1;
        budget.cost += EPHEMERAL_PATH_COST + path.len() / BYTES_PER_COST_UNIT;
        if budget.is_exhausted() {
            break path.clone();
        }
    };
    drop(paths);
    list.advance_past(last);
    Ok(Progress::Partial)
}
