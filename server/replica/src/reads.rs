//! Serves read requests from the tree.
//!
//! Usually the shard that received a read serves it. The core serves reads that are pipelined
//! between two writes of a session, because only it sees the tree between those writes.

pub(crate) mod read_budget;

mod keeper_read;

pub(crate) mod incremental_read;

use bytes::{Bytes, BytesMut};
use jute::data::Stat;
use jute::request::{PathRequest, ReadRequest, RequestHeader, xid};
use jute::response::{CountResponse, GetDataResponse, WhoAmIResponse};
use jute::{Decode, Encode, ErrorCode, OpCode, OpKind, OwnedId, Reader, Text};
use tree::keeper::{API_VERSION, FEATURE_FLAGS};
use tree::{DataTree, WatchKind, Znode};

use crate::buffers::output_buffer::{Body, OutputBuffer, list_bytes};
use crate::request::AuthIds;

/// The maximum size of a response: what the length prefix of a frame can express, less the headers.
pub(crate) const RESPONSE_BYTES_MAX: usize = i32::MAX as usize - FRAME_BYTES;

/// The encoded size of a Stat.
pub(crate) const STAT_BYTES: usize = 68;

/// The reads that a session sent between two writes, while the first write was still unanswered.
/// They are attached to the second write and served just before it is applied, so they see the
/// first write but not the second.
#[derive(Clone, Debug)]
pub struct PipelinedReads {
    /// The authenticated identities of the connection.
    pub auth: AuthIds,
    /// The identities to use for ACL checks instead of `auth`, if `skipACL` is set.
    pub granted: Option<AuthIds>,
    /// The request frames, in order.
    pub frames: Vec<Bytes>,
    /// The indexes of frames that are preceded by a `sync`, whose response must be sent in between.
    pub breaks: Vec<usize>,
}

/// The expected size of a response with a Stat and about 100 bytes of data. Used to allocate one
/// buffer for the responses to several reads.
const SMALL_RESPONSE_BYTES: usize = 224;

/// The responses to a run of consecutive pipelined reads.
#[derive(Clone, Debug, Default)]
pub struct ReadResponses {
    /// The number of reads in the run.
    pub(crate) count: usize,
    /// The encoded responses. Empty if the shard must serve the reads itself.
    pub(crate) output: OutputBuffer,
    /// The watch to set. A read that sets a watch is always alone in its run.
    pub(crate) watch: Option<(WatchKind, String)>,
    /// The sizes of each read in `output`.
    pub(crate) sizes: Vec<ReadSizes>,
}

impl ReadResponses {
    /// Discards the responses, so that the shard serves the reads itself.
    pub fn return_to_shard(&mut self) {
        *self = Self { count: self.count, ..Self::default() };
    }
}

impl PipelinedReads {
    /// Serves the reads from `tree`. A read that needs more than a single tree lookup gets an empty
    /// run, which leaves it to the shard.
    pub(crate) fn answer(&self, tree: &DataTree) -> Vec<ReadResponses> {
        let context = ReadContext {
            ids: self.granted.as_ref().unwrap_or(&self.auth),
            authenticated: &self.auth,
        };
        let space = BytesMut::with_capacity(self.frames.len() * SMALL_RESPONSE_BYTES);
        let mut runs = Vec::new();
        let mut run = ReadResponses {
            output: OutputBuffer::with_buffer(space),
            sizes: Vec::with_capacity(self.frames.len()),
            ..ReadResponses::default()
        };
        for (at, frame) in self.frames.iter().enumerate() {
            let starts_run =
                run.watch.is_some() || may_request_watch(frame) || self.breaks.contains(&at);
            if run.count > 0 && starts_run {
                runs.push(std::mem::take(&mut run));
            }
            let Some(read) = context.read_frame(tree, frame, &mut run.output) else {
                if run.count > 0 {
                    runs.push(std::mem::take(&mut run));
                }
                runs.push(ReadResponses { count: 1, ..ReadResponses::default() });
                continue;
            };
            run.count += 1;
            run.watch = read.watch.map(|kind| (kind, read.path.or_empty().to_owned()));
            run.sizes.push(read.sizes);
        }
        if run.count > 0 {
            runs.push(run);
        }
        runs
    }
}

/// Whether a frame might request a watch, that is, whether a non-zero byte follows its path.
fn may_request_watch(frame: &[u8]) -> bool {
    let path = frame.get(8..).and_then(|path| path.split_first_chunk());
    path.is_some_and(|(length, path)| {
        let length = usize::try_from(i32::from_be_bytes(*length)).unwrap_or(0);
        path.get(length).is_some_and(|watch| *watch != 0)
    })
}

/// Whether an operation may contain thousands of lookups and is therefore served in chunks.
pub(crate) const fn is_large_read(op: OpCode) -> bool {
    matches!(
        op,
        OpCode::MultiRead
            | OpCode::GetEphemerals
            | OpCode::FilteredList
            | OpCode::FilteredListWithStatsAndData
            | OpCode::ListRecursive
    )
}

/// The identities under which a read is served.
#[derive(Clone, Copy)]
pub(crate) struct ReadContext<'a> {
    /// The identities for ACL checks.
    pub(crate) ids: &'a [OwnedId],
    /// The identities that `whoAmI` returns.
    pub(crate) authenticated: &'a [OwnedId],
}

/// The effects of a read other than its response.
#[derive(Debug)]
pub(crate) struct ReadEffects<'a> {
    /// The path that was read, if there is a watch or a size for it.
    pub(crate) path: Text<'a>,
    /// The watch to set. `exists` sets one even if it fails with `NoNode`.
    pub(crate) watch: Option<WatchKind>,
    pub(crate) sizes: ReadSizes,
}

/// What the metrics record about one read.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct ReadSizes {
    /// The size of the response without its prefix.
    pub(crate) response_bytes: u64,
    /// The size of the Stat and of the data or names that were read, or 0 for other reads.
    pub(crate) znode_bytes: usize,
    pub(crate) is_ping: bool,
    /// Whether the response would not have fit into a frame.
    pub(crate) is_refused: bool,
    /// Whether the read failed. A missing znode is an ordinary result of `exists`.
    pub(crate) is_error: bool,
    pub(crate) keeper: KeeperUse,
}

/// Whether a client has read Keeper's feature flags, as ClickHouse does in every session.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum KeeperUse {
    #[default]
    None,
    /// It has tried, and the server had none.
    Asked,
    Served,
}

impl ReadContext<'_> {
    /// Serves a complete request frame at the tree's last zxid, and appends the response to
    /// `output`.
    fn read_frame<'a>(
        &self,
        tree: &DataTree,
        frame: &'a [u8],
        output: &mut OutputBuffer,
    ) -> Option<ReadEffects<'a>> {
        let mut reader = Reader::new(frame);
        let header = RequestHeader::decode(&mut reader).ok()?;
        self.read(tree, header, &mut reader, tree.last_zxid(), output)
    }

    /// Serves a simple read and appends the response, with `zxid` in its header, to `output`.
    /// `reader` is positioned after the request header. Returns `None` for any other request.
    #[inline]
    pub(crate) fn read<'a>(
        &self,
        tree: &DataTree,
        header: RequestHeader,
        reader: &mut Reader<'a>,
        zxid: i64,
        output: &mut OutputBuffer,
    ) -> Option<ReadEffects<'a>> {
        let op = OpCode::from_code(header.op).filter(|op| op.kind() == OpKind::Read)?;
        if is_large_read(op) {
            return None;
        }
        // A ping response always has the reserved ping xid, whatever the request had.
        let xid = if op == OpCode::Ping { xid::PING } else { header.xid };
        let sizes = ReadSizes { is_ping: op == OpCode::Ping, ..ReadSizes::default() };
        let (mut read, before) =
            (ReadEffects { path: Text::NULL, watch: None, sizes }, output.len());
        output.response(xid, zxid, |body| {
            self.answer(tree, op, reader, &mut read, body).inspect_err(|code| {
                read.sizes.is_error = (op, *code) != (OpCode::Exists, ErrorCode::NoNode);
            })
        });
        read.sizes.response_bytes = output.frame_bytes_since(before);
        Some(read)
    }

    fn answer<'a>(
        &self,
        tree: &DataTree,
        op: OpCode,
        reader: &mut Reader<'a>,
        read: &mut ReadEffects<'a>,
        body: &mut Body<'_>,
    ) -> Result<(), ErrorCode> {
        match op {
            OpCode::GetData => {
                let request: ReadRequest<'a> = decode_record(reader)?;
                let node = match tree.get_data(path_of(&request.path)?, self.ids) {
                    Err(ErrorCode::NoNode) => {
                        return read_keeper_znode(tree, request.path.or_empty(), read, body);
                    }
                    node => node?,
                };
                body.data(node);
                node.stat().encode(body.out);
                read.sizes.znode_bytes = STAT_BYTES + node.data().map_or(0, <[u8]>::len);
                (read.path, read.watch) = (request.path, request.watch.then_some(WatchKind::Data));
            }
            OpCode::Exists => {
                let request: ReadRequest<'a> = decode_record(reader)?;
                let node = tree.exists(path_of(&request.path)?, self.ids);
                // A watch on a missing znode fires when the znode is created.
                let is_watched = request.watch && matches!(node, Ok(_) | Err(ErrorCode::NoNode));
                (read.path, read.watch) = (request.path, is_watched.then_some(WatchKind::Data));
                node?.stat().encode(body.out);
                read.sizes.znode_bytes = STAT_BYTES;
            }
            OpCode::GetChildren | OpCode::GetChildren2 => {
                let request: ReadRequest<'a> = decode_record(reader)?;
                let node = tree.get_children(path_of(&request.path)?, self.ids)?;
                if children_bytes(node) > RESPONSE_BYTES_MAX {
                    read.sizes.is_refused = true;
                    return Err(ErrorCode::MarshallingError);
                }
                body.names(node);
                if op == OpCode::GetChildren2 {
                    node.stat().encode(body.out);
                }
                read.sizes.znode_bytes = STAT_BYTES + node.name_bytes();
                (read.path, read.watch) = (request.path, request.watch.then_some(WatchKind::Child));
            }
            OpCode::GetAcl => {
                let request: PathRequest<'a> = decode_record(reader)?;
                let (acl, stat) = tree.get_acl(path_of(&request.path)?, self.ids)?;
                acl.encode(body.out);
                stat.encode(body.out);
            }
            OpCode::Ping => {}
            OpCode::GetAllChildrenNumber => {
                let request: PathRequest<'a> = decode_record(reader)?;
                let count = tree.get_all_children_number(path_of(&request.path)?, self.ids)?;
                CountResponse { count }.encode(body.out);
            }
            OpCode::WhoAmI => who_am_i(self.authenticated, body.out),
            _ => return Err(ErrorCode::Unimplemented),
        }
        Ok(())
    }
}

/// Answers a `getData` for a path that is not in the tree.
fn read_keeper_znode(
    tree: &DataTree,
    path: &str,
    read: &mut ReadEffects<'_>,
    body: &mut Body<'_>,
) -> Result<(), ErrorCode> {
    let data = tree.keeper().and_then(|it| it.data(path));
    // Older releases of ClickHouse put their `<root>` before these paths. Keeper has no flags there
    // either.
    if path.ends_with(FEATURE_FLAGS) || path.ends_with(API_VERSION) {
        read.sizes.keeper = if data.is_some() { KeeperUse::Served } else { KeeperUse::Asked };
    }
    let data = data.ok_or(ErrorCode::NoNode)?;
    let data_length = data.len().try_into().unwrap_or(i32::MAX);
    GetDataResponse { data: Some(&data), stat: Stat { data_length, ..Stat::default() } }
        .encode(body.out);
    Ok(())
}

/// Returns the path of a read. Apache ZooKeeper treats a null path as a malformed request.
pub(crate) fn path_of<'a>(path: &'a Text<'_>) -> Result<&'a str, ErrorCode> {
    path.as_str().ok_or(ErrorCode::MarshallingError)
}

/// Decodes a request body. The framing is still intact after a malformed body, so the client gets
/// an error response, as it does from Apache ZooKeeper.
pub(crate) fn decode_record<'a, T: Decode<'a>>(reader: &mut Reader<'a>) -> Result<T, ErrorCode> {
    T::decode(reader).map_err(|_| ErrorCode::MarshallingError)
}

/// An upper bound for the overhead of a response with data or child names: headers, lengths and
/// Stat.
const FRAME_BYTES: usize = 128;

pub(crate) fn data_bytes(node: Znode<'_>) -> usize {
    FRAME_BYTES + node.data().map_or(0, <[u8]>::len)
}

pub(crate) fn children_bytes(node: Znode<'_>) -> usize {
    FRAME_BYTES + list_bytes(node)
}

fn who_am_i(ids: &[OwnedId], out: &mut BytesMut) {
    let client_info = ids.iter().map(|id| {
        let user = tree::acl::user_name(id).into();
        jute::data::ClientInfo { auth_scheme: &id.scheme, user }
    });
    WhoAmIResponse { client_info: client_info.collect() }.encode(out);
}
