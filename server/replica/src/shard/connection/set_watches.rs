//! A resumable cursor over the paths of a `setWatches` request.
//!
//! One frame can name 100,000 paths. The protocol does not require them to be set atomically: the
//! Java client itself splits many watches across several requests that carry the same zxid.

use jute::request::RequestHeader;
use jute::{Decode, ErrorCode, OpCode, Reader, Text};
use tree::WatchList;

use crate::reads::decode_record;

/// The bytes of paths that are processed per time slice: at most 2,000 distinct paths, or about 1
/// ms.
pub(crate) const SET_WATCHES_CHUNK_BYTES: usize = 16 << 10;

/// The path lists of `setWatches2`, in wire order. `setWatches` has the first three.
const LISTS: [WatchList; 5] = [
    WatchList::Data,
    WatchList::Exist,
    WatchList::Child,
    WatchList::Persistent,
    WatchList::PersistentRecursive,
];

/// Returns the opcode if the frame is a `setWatches` that is too large for one time slice.
#[inline]
pub(crate) fn large_set_watches_op(frame: &[u8]) -> Option<OpCode> {
    if frame.len() <= SET_WATCHES_CHUNK_BYTES {
        return None;
    }
    let op = OpCode::from_code(RequestHeader::decode(&mut Reader::new(frame)).ok()?.op);
    op.filter(|op| matches!(op, OpCode::SetWatches | OpCode::SetWatches2))
}

/// The position in a `setWatches` request.
#[derive(Clone, Copy, Debug)]
pub(crate) struct SetWatchesCursor {
    /// The last zxid that the client has seen.
    pub(crate) since: i64,
    /// The number of body bytes that are processed. A frame's length fits in 31 bits.
    offset: u32,
    /// The number of paths left in the current list, once it is started.
    left: Option<u32>,
    /// The index of the current list in [`LISTS`], and the number of lists in the request.
    list: u8,
    list_count: u8,
}

impl SetWatchesCursor {
    /// Creates a cursor at the start of `body`. A truncated request fails here, before any watch is
    /// set.
    pub(crate) fn new(op: OpCode, body: &[u8]) -> Result<Self, ErrorCode> {
        let list_count = if op == OpCode::SetWatches { 3 } else { LISTS.len() as u8 };
        let mut reader = Reader::new(body);
        let since = decode_record(&mut reader)?;
        let offset = reader.offset() as u32;
        for _ in 0..list_count {
            decode_record::<Option<Vec<Skipped>>>(&mut reader)?;
        }
        Ok(Self { since, offset, left: None, list: 0, list_count })
    }

    /// Returns the number of body bytes that are processed.
    pub(crate) const fn offset(&self) -> usize {
        self.offset as usize
    }

    /// Returns the next path of `body`. Fails with `MarshallingError` at a null list.
    pub(crate) fn next<'a>(
        &mut self,
        body: &'a [u8],
    ) -> Result<Option<(WatchList, Text<'a>)>, ErrorCode> {
        let mut reader = Reader::new(&body[self.offset()..]);
        while self.list < self.list_count {
            let left = self.left.map_or_else(|| count(&mut reader), Ok)?;
            self.left = left.checked_sub(1);
            if self.left.is_some() {
                let path = decode_record(&mut reader)?;
                self.offset += reader.offset() as u32;
                return Ok(Some((LISTS[usize::from(self.list)], path)));
            }
            self.list += 1;
        }
        Ok(None)
    }
}

/// Reads the length of a list. As in Apache ZooKeeper, a negative length other than -1 (null) means
/// an empty list.
fn count(reader: &mut Reader<'_>) -> Result<u32, ErrorCode> {
    match decode_record::<i32>(reader)? {
        -1 => Err(ErrorCode::MarshallingError),
        count => Ok(u32::try_from(count).unwrap_or(0)),
    }
}

/// A path that is validated without being stored.
struct Skipped;

impl<'a> Decode<'a> for Skipped {
    fn decode(reader: &mut Reader<'a>) -> Result<Self, jute::DecodeError> {
        reader.buffer().map(|_| Self)
    }
}
