//! Serves the reads of Keeper's extensions in chunks: filtered lists, recursive lists, and Keeper's
//! form of `multiRead`.
//!
//! That form allows more operations than ZooKeeper's, and watches. A failed part keeps its opcode
//! and has no body.

use std::collections::VecDeque;

use bytes::{Buf as _, Bytes};
use jute::codec::encode_length;
use jute::keeper::{KeeperRead, ListFilter};
use jute::multi::{END, MultiHeader};
use jute::{Encode as _, ErrorCode, OpCode, Reader};
use tree::{ChildNames, DataTree, FrozenTree, Owner, WatchKind, Znode};

use crate::buffers::output_buffer::Body;
use crate::cost::{ACL_ENTRIES_PER_COST_UNIT, BYTES_PER_COST_UNIT, MULTI_READ_OP_COST};
use crate::reads::read_budget::{ChunkBudget, MultiReadLimits, Progress, ReadError, malformed};
use crate::reads::{STAT_BYTES, children_bytes, data_bytes, path_of};
use crate::request::AuthIds;

/// The most watches in one request. They are set in one step, which takes tens of milliseconds.
const WATCHES_MAX: usize = 100_000;

/// An upper bound for the header, the lengths and the Stat of one result.
const RESULT_BYTES: usize = 32 + STAT_BYTES;

/// The state that a request reads, and the identities of its client.
#[derive(Debug)]
struct View {
    tree: FrozenTree,
    ids: AuthIds,
}

impl View {
    /// Returns a znode that the client may read with `op`, and charges the lookup.
    fn get(
        &self,
        op: OpCode,
        path: &str,
        budget: &mut ChunkBudget,
    ) -> Result<Znode<'_>, ErrorCode> {
        let mut acl_cost = 0;
        let node = match op {
            OpCode::Exists => self.tree.exists(path, &self.ids, &mut acl_cost),
            _ => self.tree.get_data(path, &self.ids, &mut acl_cost),
        };
        budget.cost += MULTI_READ_OP_COST
            + path.len() / BYTES_PER_COST_UNIT
            + acl_cost / ACL_ENTRIES_PER_COST_UNIT;
        node
    }
}

/// A single read or a `multiRead` in progress.
#[derive(Debug)]
pub(crate) struct KeeperReader {
    view: View,
    op: OpCode,
    /// The parts that have not started, or `None` after the only part of a single read.
    request: Option<Bytes>,
    listing: Option<Listing>,
    /// The watches that the request sets.
    pub(crate) watches: Vec<(WatchKind, String)>,
    /// What remains of the limits of a `multiRead`.
    pub(crate) allowance: MultiReadLimits,
}

impl KeeperReader {
    pub(crate) fn new(
        tree: &DataTree,
        op: OpCode,
        request: Bytes,
        ids: &AuthIds,
        limits: MultiReadLimits,
    ) -> Result<Self, ReadError> {
        let mut allowance =
            if op == OpCode::MultiRead { limits } else { MultiReadLimits::default() };
        let (mut reader, mut watches, mut requested) = (Reader::new(&request), Vec::new(), 0);
        while let Some(read) = decode_part(op, &mut reader)? {
            let path = path_of(&read.path).map_err(malformed)?;
            allowance.take_operation()?;
            requested += usize::from(read.watch);
            if requested > WATCHES_MAX {
                return Err(ReadError::TooLarge);
            }
            let kind = match read.watch.then(|| (read.op, tree.get_data(path, ids))) {
                Some(
                    (OpCode::Exists, Ok(_) | Err(ErrorCode::NoNode)) | (OpCode::GetData, Ok(_)),
                ) => Some(WatchKind::Data),
                Some((OpCode::FilteredListWithStatsAndData, Ok(_))) => Some(WatchKind::ChildData),
                Some((_, Ok(_))) => Some(WatchKind::Child),
                Some((_, Err(_))) | None => None,
            };
            watches.extend(kind.map(|kind| (kind, path.to_owned())));
            if op != OpCode::MultiRead {
                break;
            }
        }
        let view = View { tree: tree.freeze(), ids: ids.clone() };
        Ok(Self { view, op, request: Some(request), listing: None, watches, allowance })
    }

    pub(crate) fn encode_chunk(
        &mut self,
        budget: &mut ChunkBudget,
        body: &mut Body<'_>,
    ) -> Result<Progress, ReadError> {
        let is_multi = self.op == OpCode::MultiRead;
        while !budget.is_exhausted() {
            let length_before = body.out.len();
            let (op, result) = if let Some(listing) = &mut self.listing {
                (listing.op, listing.step(&self.view, is_multi, budget, body))
            } else {
                let Some(mut request) = self.request.take() else { return Ok(Progress::Done) };
                let mut reader = Reader::new(&request);
                let Some(read) = decode_part(self.op, &mut reader)? else {
                    END.encode(body.out);
                    return Ok(Progress::Done);
                };
                let (started, offset) =
                    ((read.op, self.start(&read, budget, body)), reader.offset());
                request.advance(offset);
                self.request = is_multi.then_some(request);
                started
            };
            match result {
                Ok(Progress::Partial) => {}
                Ok(Progress::Done) => self.listing = None,
                Err(ReadError::Refused(code)) if is_multi => {
                    MultiHeader { op: op.code(), done: false, err: code.code() }.encode(body.out);
                    self.listing = None;
                }
                Err(error) => return Err(error),
            }
            budget.cost += (body.out.len() - length_before) / BYTES_PER_COST_UNIT;
        }
        Ok(Progress::Partial)
    }

    /// Encodes the result of a read that takes one lookup, or starts a listing.
    fn start(
        &mut self,
        read: &KeeperRead<'_>,
        budget: &mut ChunkBudget,
        body: &mut Body<'_>,
    ) -> Result<Progress, ReadError> {
        budget.reserve_bytes(RESULT_BYTES)?;
        let node =
            self.view.get(read.op, read.path.or_empty(), budget).map_err(ReadError::Refused)?;
        let looks_at_children = read.filter != ListFilter::All || read.with_stats || read.with_data;
        if looks_at_children || read.op == OpCode::ListRecursive {
            self.listing = Some(Listing::new(read, node));
            return Ok(Progress::Partial);
        }
        encode_header(read.op, self.op == OpCode::MultiRead, body);
        match read.op {
            OpCode::Exists => {}
            OpCode::GetData => {
                budget.reserve_bytes(data_bytes(node))?;
                body.data_in_bulk(node);
            }
            _ => {
                budget.reserve_bytes(children_bytes(node))?;
                body.names(node);
            }
        }
        if read.op != OpCode::GetChildren {
            node.stat().encode(body.out);
        }
        if read.op == OpCode::FilteredListWithStatsAndData {
            (0..2).for_each(|_| encode_length(0, body.out));
        }
        Ok(Progress::Done)
    }
}

/// Decodes the next part of a request of type `op`. Only a `multiRead` has an end marker.
fn decode_part<'a>(
    op: OpCode,
    reader: &mut Reader<'a>,
) -> Result<Option<KeeperRead<'a>>, ReadError> {
    match op {
        OpCode::MultiRead => KeeperRead::decode_next(reader).map_err(malformed),
        _ => KeeperRead::decode_single(op, reader).map(Some).map_err(malformed),
    }
}

fn encode_header(op: OpCode, is_multi: bool, body: &mut Body<'_>) {
    if is_multi {
        MultiHeader { op: op.code(), done: false, err: 0 }.encode(body.out);
    }
}

/// What one walk over the listed znodes produces.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Pass {
    /// The length of the lists, which precedes them. Only this pass can be refused.
    Count,
    Names,
    Stats,
    Data,
}

/// A filtered or a recursive list in progress.
#[derive(Debug)]
struct Listing {
    op: OpCode,
    path: String,
    filter: ListFilter,
    with_stats: bool,
    with_data: bool,
    pass: Pass,
    /// The number of znodes at which a pass ends. It is their exact number after the first pass.
    limit: usize,
    /// The number of znodes that the current pass has listed.
    listed: usize,
    /// The znodes whose children the current pass has yet to visit, breadth first.
    parents: VecDeque<(String, ChildNames)>,
}

impl Listing {
    fn new(read: &KeeperRead<'_>, node: Znode<'_>) -> Self {
        let KeeperRead { op, filter, with_stats, with_data, .. } = *read;
        let limit = if op == OpCode::ListRecursive { read.limit as usize } else { usize::MAX };
        let path = read.path.or_empty().trim_end_matches('/').to_owned();
        let parents = [(path.clone(), node.children())].into();
        Self {
            op,
            path,
            filter,
            with_stats,
            with_data,
            pass: Pass::Count,
            limit,
            listed: 0,
            parents,
        }
    }

    /// Visits one znode, or ends the current pass.
    fn step(
        &mut self,
        view: &View,
        is_multi: bool,
        budget: &mut ChunkBudget,
        body: &mut Body<'_>,
    ) -> Result<Progress, ReadError> {
        let Some((parent, names)) = self.parents.front_mut().filter(|_| self.listed < self.limit)
        else {
            let node = view.get(self.op, &self.path, budget).map_err(ReadError::Refused)?;
            return Ok(self.end_pass(node, is_multi, body));
        };
        let Some(name) = names.next() else {
            self.parents.pop_front();
            return Ok(Progress::Partial);
        };
        let (path, is_recursive) = (format!("{parent}/{name}"), self.op == OpCode::ListRecursive);
        let node = match view.get(self.op, &path, budget) {
            Ok(node) => node,
            Err(_) if is_recursive => return Ok(Progress::Partial),
            Err(code) => return Err(ReadError::Refused(code)),
        };
        let is_ephemeral = matches!(node.owner(), Owner::Session(_));
        if self.filter == if is_ephemeral { ListFilter::Persistent } else { ListFilter::Ephemeral }
        {
            return Ok(Progress::Partial);
        }
        self.listed += 1;
        let name = if is_recursive { &path } else { &name };
        match self.pass {
            Pass::Count => budget.reserve_bytes(
                4 + name.len()
                    + usize::from(self.with_stats) * STAT_BYTES
                    + usize::from(self.with_data) * data_bytes(node),
            )?,
            Pass::Names => name.as_str().encode(body.out),
            Pass::Stats => node.stat().encode(body.out),
            Pass::Data => body.data_in_bulk(node),
        }
        if is_recursive && node.num_children() > 0 {
            self.parents.push_back((path, node.children()));
        }
        Ok(Progress::Partial)
    }

    /// Encodes what lies between two lists, and starts the next pass over the children of `node`.
    fn end_pass(&mut self, node: Znode<'_>, is_multi: bool, body: &mut Body<'_>) -> Progress {
        let (pass, is_wanted) = match (self.pass, self.op) {
            (Pass::Count, _) => {
                encode_header(self.op, is_multi, body);
                self.limit = self.listed;
                (Pass::Names, true)
            }
            (Pass::Names, OpCode::ListRecursive) | (Pass::Data, _) => return Progress::Done,
            (Pass::Names, op) => {
                node.stat().encode(body.out);
                if op == OpCode::FilteredList {
                    return Progress::Done;
                }
                (Pass::Stats, self.with_stats)
            }
            (Pass::Stats, _) => (Pass::Data, self.with_data),
        };
        encode_length(if is_wanted { self.limit } else { 0 }, body.out);
        (self.pass, self.listed) = (pass, 0);
        self.parents =
            is_wanted.then(|| (self.path.clone(), node.children())).into_iter().collect();
        Progress::Partial
    }
}
