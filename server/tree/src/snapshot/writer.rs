//! Serializes a frozen tree in chunks.

use std::iter;

use bytes::{BufMut, BytesMut};
use jute::Encode;

use crate::collections::name_set::NameCursor;
use crate::path;
use crate::pressure::MemoryPressure;
use crate::tree::FrozenTree;
use crate::znodes::node::Znode;
use crate::znodes::node_map::{NodeMap, PREFETCH_PATHS_MAX};
use crate::znodes::record::Value;

/// The result of [`TreeWriter::next_chunk`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Progress {
    /// More chunks follow.
    More,
    /// The stream is complete.
    Done,
}

/// Serializes a [`FrozenTree`] in chunks. It releases large data as soon as that is written.
#[derive(Debug)]
pub struct TreeWriter {
    tree: FrozenTree,
    at: Position,
    /// The stack of a depth-first traversal of the znodes, from the root down.
    stack: Vec<Parent>,
    /// The path of the znode that was written last.
    path: Vec<u8>,
}

#[derive(Debug)]
enum Position {
    Start,
    Session { after: i64 },
    AclCount,
    Acl { after: Option<i64> },
    Node,
    Done,
}

/// A znode whose children are being written.
#[derive(Debug)]
struct Parent {
    /// The offset of a child's name in its path.
    name_offset: usize,
    names: NameCursor,
    /// The names of the children that are not prefetched yet.
    ahead: NameCursor,
    /// The number of children that have been written.
    written: usize,
}

impl Parent {
    /// Sets `path`, which must start with this znode's path and a slash, to that of the next child.
    /// Returns false if no child is left.
    fn advance(&mut self, nodes: &NodeMap, path: &mut Vec<u8>) -> bool {
        let offset = self.name_offset;
        let next = |names: &mut NameCursor, path: &mut Vec<u8>| {
            path.truncate(offset);
            names.advance().map(|name| path.extend_from_slice(name))
        };
        if self.written.is_multiple_of(PREFETCH_PATHS_MAX) {
            let hashes = iter::from_fn(|| next(&mut self.ahead, path).map(|()| nodes.hash(path)));
            nodes.prefetch(hashes.take(PREFETCH_PATHS_MAX));
        }
        self.written += 1;
        next(&mut self.names, path).is_some()
    }
}

impl TreeWriter {
    /// Creates a writer for `tree`.
    #[must_use]
    pub const fn new(tree: FrozenTree) -> Self {
        Self { tree, at: Position::Start, stack: Vec::new(), path: Vec::new() }
    }

    /// Returns [`FrozenTree::memory_pressure`] of the tree that is being written.
    #[must_use]
    pub fn memory_pressure(&self) -> MemoryPressure {
        self.tree.memory_pressure()
    }

    /// Appends the next chunk to `out`. Stops when the stream is complete or `out` holds at least
    /// `length` bytes, which it exceeds by at most one entry.
    pub fn next_chunk(&mut self, length: usize, out: &mut BytesMut) -> Progress {
        while out.len() < length {
            match self.step(out) {
                Some(next) => self.at = next,
                None => {
                    self.at = Position::Done;
                    return Progress::Done;
                }
            }
        }
        Progress::More
    }

    fn step(&mut self, out: &mut BytesMut) -> Option<Position> {
        match &mut self.at {
            Position::Start => {
                jute::codec::encode_length(self.tree.sessions.len(), out);
                Some(match self.tree.sessions.get_min() {
                    Some((session, timeout_ms)) => put_session(*session, *timeout_ms, out),
                    None => Position::AclCount,
                })
            }
            Position::Session { after } => {
                let rest = (std::ops::Bound::Excluded(*after), std::ops::Bound::Unbounded);
                Some(match self.tree.sessions.range(rest).next() {
                    Some((session, timeout_ms)) => put_session(*session, *timeout_ms, out),
                    None => Position::AclCount,
                })
            }
            Position::AclCount => {
                jute::codec::encode_length(self.tree.acls.len(), out);
                Some(Position::Acl { after: None })
            }
            Position::Acl { after } => Some(match self.tree.acls.next_after(*after) {
                Some((number, list)) => {
                    out.put_i64(number);
                    list.encode(out);
                    Position::Acl { after: Some(number) }
                }
                None => {
                    let root = self.tree.nodes.get(path::ROOT.as_bytes());
                    let root = root.expect("every tree has a root");
                    put_node(root, &mut self.path, &mut self.stack, out);
                    Position::Node
                }
            }),
            Position::Node => {
                while let Some(parent) = self.stack.last_mut() {
                    if !parent.advance(&self.tree.nodes, &mut self.path) {
                        self.stack.pop();
                        continue;
                    }
                    let node = self.tree.nodes.get(&self.path).expect("every child is in the map");
                    put_node(node, &mut self.path, &mut self.stack, out);
                    if let Some(Value::Shared(number)) = node.record.data() {
                        self.tree.nodes.values.take(number);
                    }
                    return Some(Position::Node);
                }
                path::ROOT.encode(out);
                None
            }
            Position::Done => None,
        }
    }
}

fn put_session(session: i64, timeout_ms: i32, out: &mut BytesMut) -> Position {
    out.put_i64(session);
    out.put_i32(timeout_ms);
    Position::Session { after: session }
}

/// Writes the znode at `path`, and descends into it if it has children.
fn put_node(node: Znode<'_>, path: &mut Vec<u8>, stack: &mut Vec<Parent>, out: &mut BytesMut) {
    Some(&path[..]).encode(out);
    node.data().encode(out);
    out.put_i64(node.record.acl());
    node.persisted().encode(out);
    if let Some(directory) = node.directory() {
        path.push(b'/');
        let names = directory.names().cursor();
        let ahead = names.clone();
        stack.push(Parent { name_offset: path.len(), names, ahead, written: 0 });
    }
}
