//! Reads that stand for thousands, `multiRead` and `getEphemerals`: their answers are made in
//! pieces, from what the tree had when they began.

use bytes::{Buf as _, Bytes};
use jute::codec::encode_length;
use jute::multi::{END, MultiHeader, MultiOp, MultiResult};
use jute::request::PathRequest;
use jute::response::ReplyHeader;
use jute::{Encode, ErrorCode, OpCode, Reader};
use tree::acl::EFFORT_MAX;
use tree::{DataTree, EphemeralList, FrozenTree, Znode};

use crate::reads::{children_bytes, data_bytes, path_of, record};
use crate::request::{AuthIds, SessionId};
use crate::unwritten::{Body, Unwritten};

/// Bytes of a `multiRead`'s answer: as long as it waits, its values are kept as they were, whatever
/// is written over them. Clients of Java take a megabyte unless they are told otherwise.
const VALUES_BYTES_MAX: usize = 16 << 20;

/// Bytes, asked or copied, that take as long as it takes to tell a watcher, by which effort is
/// counted; and entries of ACLs.
pub(crate) const BYTES_PER_EFFORT: usize = 64;
const ENTRIES_PER_EFFORT: usize = 64;

/// To find a znode that is in no cache, and to keep what is long of it.
const MEMBER_EFFORT: usize = 2;

/// Bytes of a [`ReplyHeader`].
const HEADER_BYTES: usize = 16;

/// Why a long read has no answer but `MarshallingError`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Refusal {
    Unreadable,
    TooMuch,
}

/// What is left to do.
#[derive(Debug)]
enum Rest {
    Members(Members),
    Ephemerals { list: EphemeralList, count: usize },
}

#[derive(Debug)]
struct Members {
    tree: FrozenTree,
    ids: AuthIds,
    /// The request from the next member on.
    request: Bytes,
    /// Entries of ACLs, and identities, that may still be gone through.
    entries: usize,
}

/// What a piece has taken, and what the answer may still have.
#[derive(Debug)]
struct Account {
    effort: usize,
    effort_max: usize,
    bytes_left: usize,
}

impl Account {
    fn take(&mut self, bytes: usize) -> Result<(), Refusal> {
        self.bytes_left = self.bytes_left.checked_sub(bytes).ok_or(Refusal::TooMuch)?;
        Ok(())
    }

    const fn is_spent(&self) -> bool {
        self.effort >= self.effort_max
    }
}

/// How far an answer is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Progress {
    Partly,
    Done,
}

/// See the module.
#[derive(Debug)]
pub(crate) struct LongRead {
    rest: Rest,
    /// The answer so far, without what stands in front of its first element.
    made: Unwritten,
    bytes_left: usize,
}

impl LongRead {
    /// The beginning of one with this record, whose answer may have `bytes_max`.
    pub(crate) fn new(
        tree: &DataTree,
        op: OpCode,
        request: Bytes,
        (session, ids): (SessionId, &AuthIds),
        bytes_max: usize,
    ) -> Result<Self, Refusal> {
        let (rest, bytes_left) = if op == OpCode::MultiRead {
            let (tree, ids) = (tree.freeze(), ids.clone());
            let members = Members { tree, ids, request, entries: EFFORT_MAX };
            (Rest::Members(members), bytes_max.min(VALUES_BYTES_MAX))
        } else {
            let request: PathRequest<'_> =
                record(&mut Reader::new(&request)).map_err(unreadable)?;
            // A null prefix is a blank one.
            let list = tree.get_ephemerals(session.0, request.path.or_empty());
            (Rest::Ephemerals { list, count: 0 }, bytes_max)
        };
        Ok(Self { rest, made: Unwritten::default(), bytes_left })
    }

    /// Makes a piece of `effort_max`, and the element that passes it; adds that to `effort`.
    pub(crate) fn go_on(
        &mut self,
        effort_max: usize,
        effort: &mut usize,
    ) -> Result<Progress, Refusal> {
        let mut account = Account { effort: 0, effort_max, bytes_left: self.bytes_left };
        let (mut piece, mut progress) = (Unwritten::default(), Ok(Progress::Partly));
        piece.add(|body| {
            progress = match &mut self.rest {
                Rest::Members(members) => members.add_some(&mut account, body),
                Rest::Ephemerals { list, count } => add_paths(list, count, &mut account, body),
            };
        });
        self.made.append(piece);
        self.bytes_left = account.bytes_left;
        *effort += account.effort;
        progress
    }

    /// Adds the answer of one that is done.
    pub(crate) fn answer(&mut self, xid: i32, zxid: i64, output: &mut Unwritten) {
        let count = match self.rest {
            Rest::Members(_) => None,
            Rest::Ephemerals { count, .. } => Some(count),
        };
        output.add(|body| {
            encode_length(HEADER_BYTES + count.map_or(0, |_| 4) + self.made.len(), body.out);
            ReplyHeader { xid, zxid, err: 0 }.encode(body.out);
            if let Some(count) = count {
                encode_length(count, body.out);
            }
        });
        output.append(std::mem::take(&mut self.made));
    }
}

fn unreadable<E>(_: E) -> Refusal {
    Refusal::Unreadable
}

impl Members {
    fn add_some(
        &mut self,
        account: &mut Account,
        body: &mut Body<'_>,
    ) -> Result<Progress, Refusal> {
        let request = self.request.clone();
        let mut reader = Reader::new(&request);
        while let Some(member) = MultiOp::decode_next(&mut reader).map_err(unreadable)? {
            let (made, entries) = (body.out.len(), self.entries);
            self.add(&member, account, body)?;
            let asked = self.request.len() - reader.rest().len();
            self.request.advance(asked);
            account.effort += MEMBER_EFFORT
                + (asked + body.out.len() - made) / BYTES_PER_EFFORT
                + (entries - self.entries) / ENTRIES_PER_EFFORT;
            if account.is_spent() {
                return Ok(Progress::Partly);
            }
        }
        END.encode(body.out);
        Ok(Progress::Done)
    }

    fn add(
        &mut self,
        member: &MultiOp<'_>,
        account: &mut Account,
        body: &mut Body<'_>,
    ) -> Result<(), Refusal> {
        let (path, bytes_of): (_, fn(&Znode) -> usize) = match member {
            MultiOp::GetData(request) => (&request.path, data_bytes),
            MultiOp::GetChildren(request) => (&request.path, children_bytes),
            _ => return Err(Refusal::Unreadable),
        };
        let path = path_of(path).map_err(unreadable)?;
        let node = match self.tree.get_data_within(&mut self.entries, path, &self.ids) {
            Ok(node) => node,
            Err(ErrorCode::MarshallingError) => return Err(Refusal::TooMuch),
            Err(code) => {
                MultiResult::Error(code.code()).encode(body.out);
                return Ok(());
            }
        };
        account.take(bytes_of(node))?;
        MultiHeader { op: member.op().code(), done: false, err: 0 }.encode(body.out);
        if member.op() == OpCode::GetData {
            body.data_among_many(node);
            node.stat().encode(body.out);
        } else {
            body.names(node);
        }
        Ok(())
    }
}

fn add_paths(
    list: &mut EphemeralList,
    count: &mut usize,
    account: &mut Account,
    body: &mut Body<'_>,
) -> Result<Progress, Refusal> {
    let mut paths = list.rest();
    let last = loop {
        let Some(path) = paths.next() else { return Ok(Progress::Done) };
        account.take(4 + path.len())?;
        (&**path).encode(body.out);
        *count += 1;
        account.effort += 1 + path.len() / BYTES_PER_EFFORT;
        if account.is_spent() {
            break path.clone();
        }
    };
    drop(paths);
    list.pass(last);
    Ok(Progress::Partly)
}
