//! Deserializes a tree from chunks of any size.

use std::fmt;

use jute::data::{Acl, StatPersisted};
use jute::{Decode, DecodeError, Reader};

use crate::acl::AclList;
use crate::path;
use crate::tree::{DataTree, NewNode};

/// The maximum length of a string, buffer or vector in a snapshot. It is far above any
/// `jute.maxbuffer` in use, but low enough to reject most garbage immediately.
const LENGTH_MAX: usize = 1 << 28;

/// The highest number of an ACL list in a snapshot. Numbers count up from 1, so a higher one is
/// garbage, and the numbers of later lists could overflow.
const ACL_NUMBER_MAX: i64 = i64::MAX / 2;

/// The result of [`TreeReader::feed`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FeedStatus {
    /// The whole chunk was consumed, and the stream continues.
    NeedMore,
    /// The stream is complete.
    Done {
        /// The number of bytes of this chunk that belong to the stream.
        consumed: usize,
    },
}

/// An error in a serialized tree.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SnapshotError {
    /// The offset of the invalid entry, in bytes from the start of the stream.
    pub offset: u64,
    /// A description of the error, without a final period.
    pub what: String,
}

impl fmt::Display for SnapshotError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "invalid snapshot entry at byte {}: {}", self.offset, self.what)
    }
}

impl std::error::Error for SnapshotError {}

#[derive(Clone, Copy, Debug)]
enum State {
    SessionCount,
    Session { left: usize },
    AclCount,
    Acl { left: usize },
    Node,
    Done,
}

/// Builds a [`DataTree`] from the chunks of a stream.
#[derive(Debug)]
pub struct TreeReader {
    tree: DataTree,
    state: State,
    /// The start of an entry that has not fully arrived.
    partial: Vec<u8>,
    /// The number of stream bytes before `partial`.
    offset: u64,
}

impl TreeReader {
    /// Creates a reader. See [`DataTree::new`] for `hash_seed`.
    #[must_use]
    pub fn new(hash_seed: u64) -> Self {
        let tree = DataTree::empty(hash_seed);
        Self { tree, state: State::SessionCount, partial: Vec::new(), offset: 0 }
    }

    /// Consumes the next chunk. Call [`finish`](Self::finish) after [`FeedStatus::Done`].
    ///
    /// # Errors
    /// If the stream is invalid. The reader is unusable after an error.
    pub fn feed(&mut self, chunk: &[u8]) -> Result<FeedStatus, SnapshotError> {
        if self.partial.is_empty() {
            let used = self.take_entries(chunk)?;
            if matches!(self.state, State::Done) {
                return Ok(FeedStatus::Done { consumed: used });
            }
            self.partial.extend_from_slice(&chunk[used..]);
        } else {
            let had = self.partial.len();
            let mut bytes = std::mem::take(&mut self.partial);
            bytes.extend_from_slice(chunk);
            let used = self.take_entries(&bytes)?;
            if matches!(self.state, State::Done) {
                return Ok(FeedStatus::Done { consumed: used - had });
            }
            bytes.drain(..used);
            self.partial = bytes;
        }
        Ok(FeedStatus::NeedMore)
    }

    /// Returns the tree, with `last_zxid` as its last transaction.
    ///
    /// # Errors
    /// If the stream is incomplete.
    pub fn finish(mut self, last_zxid: i64) -> Result<DataTree, SnapshotError> {
        if !matches!(self.state, State::Done) {
            return Err(self.error(0, "the stream ends here, before the tree is complete"));
        }
        self.tree.acls.drop_unused();
        self.tree.ensure_config_node();
        self.tree.recount_quotas();
        self.tree.last_zxid = last_zxid;
        Ok(self.tree)
    }

    /// Consumes all complete entries at the start of `bytes`, and returns their total size.
    fn take_entries(&mut self, bytes: &[u8]) -> Result<usize, SnapshotError> {
        let mut used = 0;
        while !matches!(self.state, State::Done) {
            let mut reader = Reader::with_length_limit(&bytes[used..], LENGTH_MAX);
            match self.take_entry(&mut reader) {
                Ok(next) => self.state = next,
                Err(EntryError::Decode(error)) if error.is_truncated() => break,
                Err(EntryError::Decode(error)) => return Err(self.error(used, &error.to_string())),
                Err(EntryError::Content(what)) => return Err(self.error(used, &what)),
            }
            used += reader.offset();
        }
        self.offset += used as u64;
        Ok(used)
    }

    fn error(&self, used: usize, what: &str) -> SnapshotError {
        SnapshotError { offset: self.offset + used as u64, what: what.to_owned() }
    }

    fn take_entry(&mut self, reader: &mut Reader<'_>) -> Result<State, EntryError> {
        Ok(match self.state {
            State::SessionCount => sessions_left(count(reader)?),
            State::Session { left } => {
                let session = i64::decode(reader)?;
                let timeout_ms = i32::decode(reader)?;
                self.tree.sessions.insert(session, timeout_ms);
                sessions_left(left - 1)
            }
            State::AclCount => acls_left(count(reader)?),
            State::Acl { left } => {
                let number = i64::decode(reader)?;
                let list = AclList::from_wire(&Vec::<Acl<'_>>::decode(reader)?);
                if number > ACL_NUMBER_MAX {
                    let what = format!("ACL list number {number} is above {ACL_NUMBER_MAX}");
                    return Err(EntryError::Content(what));
                }
                if !self.tree.acls.register(number, list) {
                    return Err(EntryError::Content(format!("duplicate ACL list {number}")));
                }
                acls_left(left - 1)
            }
            State::Node => self.take_node(reader)?,
            State::Done => State::Done,
        })
    }

    fn take_node(&mut self, reader: &mut Reader<'_>) -> Result<State, EntryError> {
        let path = <&str>::decode(reader)?;
        let has_root = self.tree.get(path::ROOT).is_some();
        if path == path::ROOT {
            return match has_root {
                true => Ok(State::Done),
                false => Err(EntryError::Content("the tree has no root znode".to_owned())),
            };
        }
        let data = Option::<&[u8]>::decode(reader)?;
        let acl = i64::decode(reader)?;
        let stat = StatPersisted::decode(reader)?;
        let parent = path::parent(path);
        let is_root = path.is_empty();
        let path = if is_root { path::ROOT } else { path };
        let problem = if is_root && has_root {
            Some("duplicate root znode".to_owned())
        } else if !is_root && parent.is_none_or(|parent| self.tree.get(parent).is_none()) {
            Some(format!("znode {path} comes before its parent"))
        } else if self.tree.get(path).is_some() {
            Some(format!("duplicate znode {path}"))
        } else if !self.tree.acls.contains(acl) {
            Some(format!("znode {path} refers to ACL list {acl}, which is not in the stream"))
        } else {
            None
        };
        if let Some(problem) = problem {
            return Err(EntryError::Content(problem));
        }
        self.tree.acls.count_use(acl);
        self.tree.insert_node(&NewNode { path, data, acl, stat });
        self.tree.register_quota(path);
        Ok(State::Node)
    }
}

fn sessions_left(left: usize) -> State {
    if left == 0 { State::AclCount } else { State::Session { left } }
}

fn acls_left(left: usize) -> State {
    if left == 0 { State::Node } else { State::Acl { left } }
}

fn count(reader: &mut Reader<'_>) -> Result<usize, EntryError> {
    let found = i32::decode(reader)?;
    usize::try_from(found).map_err(|_| EntryError::Content(format!("negative count {found}")))
}

enum EntryError {
    Decode(DecodeError),
    Content(String),
}

impl From<DecodeError> for EntryError {
    fn from(error: DecodeError) -> Self {
        Self::Decode(error)
    }
}
