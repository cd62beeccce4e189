//! Splits a serialized tree into its entries, from chunks of any size.

use std::fmt;

use jute::data::{Acl, StatPersisted};
use jute::{Decode, DecodeError, Reader};

use crate::path;

/// The maximum length of a string, buffer or vector in a snapshot. It is far above any
/// `jute.maxbuffer` in use, but low enough to reject most garbage immediately.
const LENGTH_MAX: usize = 1 << 28;

/// The bytes of a chunk that are copied first to complete an entry. Most entries are smaller.
const COPIED_BYTES_MIN: usize = 1024;

/// The result of feeding a chunk to a reader.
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

/// One entry of a serialized tree.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SnapshotEntry<'a> {
    /// An open session.
    Session {
        /// The session id.
        id: i64,
        /// The granted session timeout.
        timeout_ms: i32,
    },
    /// An ACL list, which znodes refer to by its number.
    Acl {
        /// The number of the list.
        number: i64,
        /// The entries of the list.
        list: Vec<Acl<'a>>,
    },
    /// A znode.
    Znode {
        /// The full path, which is `/` for the root.
        path: &'a str,
        /// The data, or `None` for null data.
        data: Option<&'a [u8]>,
        /// The number of the znode's ACL list.
        acl: i64,
        /// The znode's metadata.
        stat: StatPersisted,
    },
    /// The end marker.
    End,
}

#[derive(Clone, Copy, Debug, Default)]
enum State {
    #[default]
    SessionCount,
    Session {
        left: usize,
    },
    AclCount,
    Acl {
        left: usize,
    },
    Node,
    Done,
}

/// Parses the entries of a stream. It keeps only the entry that has not fully arrived.
#[derive(Debug, Default)]
pub struct EntryReader {
    state: State,
    /// The start of an entry that has not fully arrived.
    partial: Vec<u8>,
    /// The number of stream bytes before `partial`.
    offset: u64,
}

impl EntryReader {
    /// Consumes the next chunk, and passes each complete entry to `visit`.
    ///
    /// # Errors
    /// If the stream is invalid, or `visit` rejects an entry. The reader is then unusable.
    pub fn feed(
        &mut self,
        chunk: &[u8],
        mut visit: impl FnMut(SnapshotEntry<'_>) -> Result<(), EntryError>,
    ) -> Result<FeedStatus, SnapshotError> {
        let mut start = 0;
        while !self.partial.is_empty() && start < chunk.len() {
            // Copy little more than the rest of the entry. Doubling keeps the total work linear.
            let had = self.partial.len();
            let added = had.max(COPIED_BYTES_MIN).min(chunk.len() - start);
            let mut bytes = std::mem::take(&mut self.partial);
            bytes.extend_from_slice(&chunk[start..start + added]);
            match self.take_entries(&bytes, &mut visit)? {
                0 => (self.partial, start) = (bytes, start + added),
                used => start += used - had,
            }
        }
        if self.partial.is_empty() {
            start += self.take_entries(&chunk[start..], &mut visit)?;
            if matches!(self.state, State::Done) {
                return Ok(FeedStatus::Done { consumed: start });
            }
            self.partial.extend_from_slice(&chunk[start..]);
        }
        Ok(FeedStatus::NeedMore)
    }

    /// Returns the size of the entry that has not fully arrived.
    pub(super) const fn partial_bytes(&self) -> usize {
        self.partial.len()
    }

    /// Checks that the stream is complete.
    ///
    /// # Errors
    /// If the end marker has not arrived.
    pub fn finish(&self) -> Result<(), SnapshotError> {
        if matches!(self.state, State::Done) {
            return Ok(());
        }
        Err(self.error(0, "the stream ends here, before the tree is complete".to_owned()))
    }

    /// Consumes all complete entries at the start of `bytes`, and returns their total size.
    fn take_entries(
        &mut self,
        bytes: &[u8],
        visit: &mut impl FnMut(SnapshotEntry<'_>) -> Result<(), EntryError>,
    ) -> Result<usize, SnapshotError> {
        let mut used = 0;
        while !matches!(self.state, State::Done) {
            let mut reader = Reader::with_length_limit(&bytes[used..], LENGTH_MAX);
            let (entry, next) = match parse(self.state, &mut reader) {
                Ok(parsed) => parsed,
                Err(EntryError::Decode(error)) if error.is_truncated() => break,
                Err(error) => return Err(self.error(used, error.to_string())),
            };
            if let Some(entry) = entry {
                visit(entry).map_err(|error| self.error(used, error.to_string()))?;
            }
            self.state = next;
            used += reader.offset();
        }
        self.offset += used as u64;
        Ok(used)
    }

    fn error(&self, used: usize, what: String) -> SnapshotError {
        SnapshotError { offset: self.offset + used as u64, what }
    }
}

/// Parses one entry or count, and returns the next state.
#[inline]
fn parse<'a>(
    state: State,
    reader: &mut Reader<'a>,
) -> Result<(Option<SnapshotEntry<'a>>, State), EntryError> {
    Ok(match state {
        State::SessionCount => (None, sessions_left(count(reader)?)),
        State::Session { left } => {
            let (id, timeout_ms) = (i64::decode(reader)?, i32::decode(reader)?);
            (Some(SnapshotEntry::Session { id, timeout_ms }), sessions_left(left - 1))
        }
        State::AclCount => (None, acls_left(count(reader)?)),
        State::Acl { left } => {
            let (number, list) = (i64::decode(reader)?, Vec::decode(reader)?);
            (Some(SnapshotEntry::Acl { number, list }), acls_left(left - 1))
        }
        State::Node => match <&str>::decode(reader)? {
            path::ROOT => (Some(SnapshotEntry::End), State::Done),
            path => {
                let path = path::or_root(path);
                let data = Option::<&[u8]>::decode(reader)?;
                let (acl, stat) = (i64::decode(reader)?, StatPersisted::decode(reader)?);
                (Some(SnapshotEntry::Znode { path, data, acl, stat }), State::Node)
            }
        },
        State::Done => (None, State::Done),
    })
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

/// The reason why one entry is rejected.
#[derive(Debug)]
pub enum EntryError {
    /// The bytes are incomplete, or are not an entry.
    Decode(DecodeError),
    /// The entry's values are invalid. The text has no final period.
    Content(String),
}

impl fmt::Display for EntryError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Decode(error) => write!(f, "{error}"),
            Self::Content(what) => f.write_str(what),
        }
    }
}

impl std::error::Error for EntryError {}

impl From<DecodeError> for EntryError {
    fn from(error: DecodeError) -> Self {
        Self::Decode(error)
    }
}
