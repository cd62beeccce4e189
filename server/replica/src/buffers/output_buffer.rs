//! The output buffer of a client connection.
//!
//! A read does not copy a large value, path or child list. The buffer holds a reference and encodes
//! it lazily, in chunks, as the client reads. A large response therefore does not delay other
//! clients, and it costs almost no memory while it is unsent.
//!
//! An empty buffer owns no memory. A connection borrows its shard's [`SpareBuffer`] to answer
//! reads, and keeps it only if the socket does not take all output.
//!
//! Every read passes through this code, so its few steps are always inlined. Function calls here
//! cost 3% of a read.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use bytes::{Buf as _, BytesMut};
use jute::codec::encode_length;
use jute::response::ReplyHeader;
use jute::{Encode, ErrorCode};
use tree::{DataTree, NameList, SharedData, Znode};

use crate::buffers::deferred_drop::DeferredDrop;

/// The size from which a value is encoded lazily. Copying a smaller value is faster than tracking
/// it.
const LAZY_BYTES_MIN: usize = 16 * 1024;

/// The lower threshold that applies once the buffer holds `BULK_BYTES`, where memory matters more.
/// Tracking a lazy value takes a few hundred bytes.
const LAZY_BYTES_MIN_IN_BULK: usize = 1024;
const BULK_BYTES: usize = 4 * LAZY_BYTES_MIN;

/// The bytes that are encoded at a time.
const ENCODE_CHUNK_BYTES: usize = 64 * 1024;

/// The largest [`SpareBuffer`]. A larger buffer is freed once it is empty.
const SPARE_BYTES_MAX: usize = 2 * ENCODE_CHUNK_BYTES;

/// The capacity of a new buffer. It fits an event or two responses to writes, and one change can
/// give thousands of connections a buffer at once.
const FIRST_CAPACITY_BYTES: usize = 256;

/// The size at which a new buffer is started. Growing a buffer copies it, and the OS can take
/// milliseconds per megabyte to provide the new memory.
const BUFFER_BYTES_MAX: usize = 4 * ENCODE_CHUNK_BYTES;

/// The size of each buffer for accumulated events, and the most that one event takes of it.
const EVENT_BUFFER_BYTES: usize = 16 * 1024;
const EVENT_BYTES_MAX: usize = LAZY_BYTES_MIN_IN_BULK + 32;

/// A lazily encoded value, with the number of its bytes that are left to encode.
#[derive(Clone, Debug)]
enum Lazy {
    Data { data: SharedData, left: usize },
    Path { path: Arc<str>, length: usize, left: usize },
    Names { names: Box<NameList>, left: usize },
}

impl Lazy {
    const fn left(&self) -> usize {
        match self {
            Self::Data { left, .. } | Self::Path { left, .. } | Self::Names { left, .. } => *left,
        }
    }

    /// Encodes the next chunk, until `out` holds about `length` bytes.
    fn encode_chunk(&mut self, length: usize, out: &mut BytesMut) {
        let (bytes, left) = match self {
            Self::Data { data, left } => (&**data, left),
            Self::Path { path, length, left } => (&path.as_bytes()[..*length], left),
            Self::Names { names, left } => {
                let before = out.len();
                names.next_chunk(length, out);
                *left -= out.len() - before;
                return;
            }
        };
        let count = length.saturating_sub(out.len()).min(*left);
        out.extend_from_slice(&bytes[bytes.len() - *left..][..count]);
        *left -= count;
    }
}

#[derive(Clone, Debug)]
enum Part {
    Bytes(BytesMut),
    Lazy(Lazy),
    /// A placeholder for a response that is still being built. Output behind it cannot be sent.
    Gap,
}

impl Part {
    const fn is_gap(&self) -> bool {
        matches!(self, Self::Gap)
    }
}

/// The unsent output of one connection. It nearly always consists of `bytes` alone.
#[derive(Clone, Debug, Default)]
pub(crate) struct OutputBuffer {
    /// The output that is sent first.
    bytes: BytesMut,
    /// The output that follows `bytes`.
    rest: Option<Box<Rest>>,
    /// The peak capacity of `bytes`. Consuming part of a buffer does not free any of its memory.
    peak_capacity: usize,
}

/// The output behind the first buffer.
#[derive(Clone, Debug, Default)]
struct Rest {
    parts: VecDeque<Part>,
    /// The total size of `parts`.
    len: usize,
    /// The part of `len` that is not encoded yet.
    lazy_len: usize,
}

impl Rest {
    /// Passes the next piece of a value to `write` without a copy, if it fills a chunk. Returns the
    /// number of bytes that `write` accepted.
    fn write_long_value<E>(
        &mut self,
        write: impl FnOnce(&[u8]) -> Result<usize, E>,
    ) -> Result<Option<usize>, E> {
        let Some(Part::Lazy(Lazy::Data { data, left })) = self.parts.front_mut() else {
            return Ok(None);
        };
        if *left < ENCODE_CHUNK_BYTES {
            return Ok(None);
        }
        let written = write(&data[data.len() - *left..][..BUFFER_BYTES_MAX.min(*left)])?;
        *left -= written;
        self.len -= written;
        self.lazy_len -= written;
        Ok(Some(written))
    }
}

/// An empty buffer that the connections of a shard use in turn.
#[derive(Debug, Default)]
pub(crate) struct SpareBuffer(BytesMut);

/// The body of a frame that is being written.
pub(crate) struct Body<'a> {
    pub(crate) out: &'a mut BytesMut,
    /// The values left out of `out`, each with its offset in `out`.
    lazy_values: &'a mut Vec<(usize, Lazy)>,
}

impl Body<'_> {
    /// Appends the data of a znode as a Jute buffer.
    #[inline(always)]
    pub(crate) fn data(&mut self, node: Znode<'_>) {
        let is_bulk = self.out.len() >= BULK_BYTES;
        self.data_with_threshold(
            if is_bulk { LAZY_BYTES_MIN_IN_BULK } else { LAZY_BYTES_MIN },
            node,
        );
    }

    /// Appends the data of a znode as one of many results in a response.
    pub(crate) fn data_in_bulk(&mut self, node: Znode<'_>) {
        self.data_with_threshold(LAZY_BYTES_MIN_IN_BULK, node);
    }

    #[inline(always)]
    fn data_with_threshold(&mut self, lazy_bytes_min: usize, node: Znode<'_>) {
        let data = node.data();
        match data.filter(|it| it.len() >= lazy_bytes_min).and_then(|_| node.shared_data()) {
            Some(data) => {
                encode_length(data.len(), self.out);
                self.lazy_values.push((self.out.len(), Lazy::Data { left: data.len(), data }));
            }
            None => data.encode(self.out),
        }
    }

    /// Appends the first `length` bytes of a path as a string. A long path is shared, because one
    /// change can notify many watchers.
    pub(crate) fn path(&mut self, path: &Arc<str>, length: usize) {
        encode_length(length, self.out);
        if length < LAZY_BYTES_MIN_IN_BULK {
            return self.out.extend_from_slice(&path.as_bytes()[..length]);
        }
        let lazy = Lazy::Path { path: path.clone(), length, left: length };
        self.lazy_values.push((self.out.len(), lazy));
    }

    /// Appends the names of a znode's children as a list.
    pub(crate) fn names(&mut self, node: Znode<'_>) {
        node.num_children().encode(self.out);
        let left = list_bytes(node);
        if left >= LAZY_BYTES_MIN {
            let lazy = Lazy::Names { names: Box::new(node.freeze_children()), left };
            return self.lazy_values.push((self.out.len(), lazy));
        }
        node.encode_children(self.out);
    }
}

fn remaining_bytes(lazy_values: &[(usize, Lazy)]) -> usize {
    lazy_values.iter().map(|(_, lazy)| lazy.left()).sum()
}

/// Returns the encoded size of the names of a znode's children.
pub(crate) fn list_bytes(node: Znode<'_>) -> usize {
    node.name_bytes() + 4 * node.num_children() as usize
}

impl OutputBuffer {
    /// Creates an empty output buffer that uses the capacity of `space`.
    pub(crate) fn with_buffer(space: BytesMut) -> Self {
        Self { bytes: space, ..Self::default() }
    }

    /// Takes the memory of `spare`, unless this buffer has some. [`flush`](Self::flush) returns it.
    #[inline]
    pub(crate) fn borrow(&mut self, spare: &mut SpareBuffer) {
        if self.bytes.capacity() == 0 {
            std::mem::swap(&mut self.bytes, &mut spare.0);
        }
    }

    /// Returns the number of unsent bytes, whether encoded yet or not.
    pub(crate) fn len(&self) -> usize {
        self.bytes.len() + self.rest.as_ref().map_or(0, |rest| rest.len)
    }

    /// Returns the size, without its prefix, of the one frame that was appended since the buffer
    /// had the length `before`.
    #[inline]
    pub(crate) fn frame_bytes_since(&self, before: usize) -> u64 {
        (self.len() - before).saturating_sub(4) as u64
    }

    /// Returns an estimate of the memory that was allocated to buffer the unsent output.
    pub(crate) fn allocated_bytes(&self) -> usize {
        let Some(rest) = &self.rest else { return self.bytes.len() };
        // Each lazy value comes with a second part for the bytes that follow it.
        self.len() - rest.lazy_len + rest.parts.len() * (LAZY_BYTES_MIN_IN_BULK / 2)
    }

    /// Returns the memory that dropping this buffer would free.
    ///
    /// A shared value counts in proportion to its references, so a value that a thousand slow
    /// clients wait for counts once. Child names count only once the tree no longer has them. Each
    /// lazy part counts for at least the lazy threshold, which also bounds the number of parts to
    /// scan.
    pub(crate) fn retained_bytes(&self, tree: &DataTree) -> usize {
        if self.is_empty() {
            return 0;
        }
        let mut later_lists = BTreeMap::new();
        let parts = self.rest.iter().flat_map(|rest| &rest.parts);
        let retained = parts.rev().map(|part| match part {
            Part::Bytes(bytes) => bytes.capacity(),
            Part::Gap => 0,
            Part::Lazy(Lazy::Data { data, .. }) => tree.share_of(data).max(LAZY_BYTES_MIN_IN_BULK),
            Part::Lazy(Lazy::Path { path, .. }) => {
                (path.len() / Arc::strong_count(path)).max(LAZY_BYTES_MIN_IN_BULK)
            }
            Part::Lazy(Lazy::Names { names, .. }) => {
                let parent = names.parent();
                let retained = match later_lists.insert(parent, names) {
                    Some(later) => names.retained_bytes_besides(later),
                    None => names.retained_bytes(tree.get(parent)),
                };
                retained.max(LAZY_BYTES_MIN + parent.len())
            }
        });
        let capacity = self.peak_capacity.max(self.bytes.capacity());
        // Unused capacity of this size may be the shard's spare buffer, which is no reason to close
        // the connection that borrowed it.
        let first = if capacity <= SPARE_BYTES_MAX { self.bytes.len() } else { capacity };
        first + retained.sum::<usize>()
    }

    /// Whether all output was sent.
    pub(crate) fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Whether any output can be sent now.
    pub(crate) fn is_ready(&self) -> bool {
        let is_ready = |rest: &Rest| rest.len > 0 && !rest.parts[0].is_gap();
        !self.bytes.is_empty() || self.rest.as_deref().is_some_and(is_ready)
    }

    /// Discards all output, and defers the drop if it may be slow.
    pub(crate) fn discard(self, deferred_drop: &mut DeferredDrop) {
        if self.rest.is_some() {
            deferred_drop.add(self);
        }
    }

    /// Passes the output to `write` in chunks, until all that is ready is written or `write`
    /// returns 0. `write` returns the number of bytes that it accepted.
    #[inline]
    pub(crate) fn flush<E>(
        &mut self,
        spare: &mut SpareBuffer,
        deferred_drop: &mut DeferredDrop,
        mut write: impl FnMut(&[u8]) -> Result<usize, E>,
    ) -> Result<(), E> {
        while !self.is_empty() {
            if self.bytes.is_empty()
                && let Some(rest) = &mut self.rest
                && let Some(written) = rest.write_long_value(&mut write)?
            {
                if written == 0 {
                    break;
                }
                continue;
            }
            self.fill_head(deferred_drop);
            if self.bytes.is_empty() {
                break;
            }
            self.peak_capacity = self.peak_capacity.max(self.bytes.capacity());
            let written = write(&self.bytes)?;
            if written == 0 {
                break;
            }
            if written < self.bytes.len() {
                self.bytes.advance(written);
            } else if self.peak_capacity > SPARE_BYTES_MAX {
                (self.bytes, self.peak_capacity) = (BytesMut::new(), 0);
            } else {
                self.bytes.clear();
            }
        }
        self.rest.take_if(|rest| rest.len == 0 && !rest.parts.iter().any(Part::is_gap));
        if self.bytes.is_empty() {
            let bytes = std::mem::take(&mut self.bytes);
            self.peak_capacity = 0;
            if (spare.0.capacity()..=SPARE_BYTES_MAX).contains(&bytes.capacity()) {
                spare.0 = bytes;
            }
        }
        Ok(())
    }

    fn fill_head(&mut self, deferred_drop: &mut DeferredDrop) {
        let Some(rest) = &mut self.rest else { return };
        while self.bytes.len() < ENCODE_CHUNK_BYTES
            && let Some(part) = rest.parts.front_mut()
        {
            let is_done = match part {
                Part::Bytes(bytes) => {
                    rest.len -= bytes.len();
                    if self.bytes.is_empty() && bytes.len() >= ENCODE_CHUNK_BYTES {
                        std::mem::swap(&mut self.bytes, bytes);
                    } else {
                        self.bytes.extend_from_slice(bytes);
                    }
                    true
                }
                Part::Lazy(lazy) => {
                    let before = lazy.left();
                    lazy.encode_chunk(ENCODE_CHUNK_BYTES, &mut self.bytes);
                    rest.len -= before - lazy.left();
                    rest.lazy_len -= before - lazy.left();
                    lazy.left() == 0
                }
                Part::Gap => return,
            };
            if is_done && let Some(Part::Lazy(Lazy::Names { names, .. })) = rest.parts.pop_front() {
                let bytes = names.bytes();
                deferred_drop.add_sized(names, bytes);
            }
        }
    }

    fn last_part(&self) -> Option<&Part> {
        self.rest.as_ref()?.parts.back()
    }

    fn push(&mut self, part: Part) {
        self.rest.get_or_insert_default().parts.push_back(part);
    }

    /// Makes space for an event without reallocating the buffered ones. Thousands of watchers can
    /// have the same backlog, so one change would make all their buffers grow at once.
    pub(crate) fn reserve_event(&mut self) {
        let last = match self.last_part() {
            None => &self.bytes,
            Some(Part::Bytes(bytes)) => bytes,
            Some(Part::Lazy(_) | Part::Gap) => return,
        };
        if last.len() + EVENT_BYTES_MAX > EVENT_BUFFER_BYTES {
            self.push(Part::Bytes(BytesMut::with_capacity(EVENT_BUFFER_BYTES)));
        }
    }

    /// Returns the buffer to append `more` bytes to. If it is in [`Rest`], also returns the total
    /// size that the caller must increase.
    #[inline(always)]
    fn tail(&mut self, more: usize) -> (&mut BytesMut, Option<&mut usize>) {
        let has_capacity =
            |bytes: &BytesMut| bytes.is_empty() || bytes.len() + more < BUFFER_BYTES_MAX;
        match self.last_part() {
            None if self.bytes.capacity() == 0 => self.bytes.reserve(FIRST_CAPACITY_BYTES),
            None if has_capacity(&self.bytes) => {}
            Some(Part::Bytes(bytes)) if has_capacity(bytes) => {}
            _ => self.push(Part::Bytes(BytesMut::new())),
        }
        self.last_buffer()
    }

    /// Returns the result of the last call to [`tail`](Self::tail) again.
    #[inline(always)]
    fn last_buffer(&mut self) -> (&mut BytesMut, Option<&mut usize>) {
        if let Some(Rest { parts, len, .. }) = self.rest.as_deref_mut()
            && let Some(Part::Bytes(bytes)) = parts.back_mut()
        {
            return (bytes, Some(len));
        }
        (&mut self.bytes, None)
    }

    /// Appends a frame whose body is produced by `write`.
    #[inline(always)]
    pub(crate) fn frame(&mut self, write: impl FnOnce(&mut Body<'_>)) {
        self.add(|body| {
            let start = body.out.len();
            jute::frame::write(body.out, |out| {
                write(&mut Body { out, lazy_values: body.lazy_values })
            });
            if body.lazy_values.is_empty() {
                return;
            }
            // The frame length must include the lazy values.
            let mut length = BytesMut::with_capacity(4);
            encode_length(
                body.out.len() - start - 4 + remaining_bytes(body.lazy_values),
                &mut length,
            );
            body.out[start..start + 4].copy_from_slice(&length);
        });
    }

    /// Appends what `write` produces, without framing.
    #[inline(always)]
    pub(crate) fn add(&mut self, write: impl FnOnce(&mut Body<'_>)) {
        let (out, rest_len) = self.tail(0);
        let (start, mut lazy_values) = (out.len(), Vec::new());
        write(&mut Body { out, lazy_values: &mut lazy_values });
        if let Some(rest_len) = rest_len {
            *rest_len += out.len() - start;
        }
        if !lazy_values.is_empty() {
            self.insert(lazy_values);
        }
    }

    /// Splits the last buffer and inserts the lazy values at their offsets.
    fn insert(&mut self, lazy_values: Vec<(usize, Lazy)>) {
        let (out, rest_len) = self.last_buffer();
        let left = remaining_bytes(&lazy_values);
        // The bytes behind a lazy value move to `rest`, unless they are there already.
        let moved = if rest_len.is_some() { 0 } else { out.len() - lazy_values[0].0 };
        let mut parts = VecDeque::with_capacity(2 * lazy_values.len());
        for (at, lazy) in lazy_values.into_iter().rev() {
            // Copy the bytes, because a split-off slice would pin the whole allocation.
            let suffix = BytesMut::from(&out[at..]);
            out.truncate(at);
            parts.push_front(Part::Bytes(suffix));
            parts.push_front(Part::Lazy(lazy));
        }
        self.append_rest(Rest { parts, len: moved + left, lazy_len: left });
    }

    fn append_rest(&mut self, mut other: Rest) {
        let rest = self.rest.get_or_insert_default();
        rest.parts.append(&mut other.parts);
        rest.len += other.len;
        rest.lazy_len += other.lazy_len;
    }

    /// Appends a response with the body that `write` produces, or with only its error code.
    #[inline(always)]
    pub(crate) fn response(
        &mut self,
        xid: i32,
        zxid: i64,
        write: impl FnOnce(&mut Body<'_>) -> Result<(), ErrorCode>,
    ) {
        self.frame(|body| {
            let start = body.out.len();
            ReplyHeader { xid, zxid, err: 0 }.encode(body.out);
            if let Err(code) = write(body) {
                body.out.truncate(start);
                body.lazy_values.clear();
                ReplyHeader { xid, zxid, err: code.code() }.encode(body.out);
            }
        });
    }

    /// Appends the contents of another buffer.
    pub(crate) fn append(&mut self, other: Self) {
        let (out, rest_len) = self.tail(other.bytes.len());
        out.extend_from_slice(&other.bytes);
        if let Some(rest_len) = rest_len {
            *rest_len += other.bytes.len();
        }
        if let Some(rest) = other.rest {
            self.append_rest(*rest);
        }
    }

    /// Appends a placeholder for a response that is built later.
    pub(crate) fn add_gap(&mut self) {
        self.push(Part::Gap);
    }

    /// Replaces the placeholder with what `add` appends.
    pub(crate) fn fill_gap(&mut self, add: impl FnOnce(&mut Self)) {
        let parts = &mut self.rest.get_or_insert_default().parts;
        let gap = parts.iter().rposition(Part::is_gap);
        let mut suffix = parts.split_off(gap.expect("add_gap was called before"));
        suffix.pop_front();
        add(self);
        // The sizes of these parts have stayed in the totals.
        self.append_rest(Rest { parts: suffix, len: 0, lazy_len: 0 });
    }
}

#[cfg(test)]
mod tests {
    use std::convert::Infallible;

    use super::*;

    /// Flushes to a socket that takes `capacity` bytes.
    fn flush(output: &mut OutputBuffer, spare: &mut SpareBuffer, mut capacity: usize) {
        let Ok(()) = output.flush(spare, &mut DeferredDrop::default(), |bytes| {
            let taken = bytes.len().min(capacity);
            capacity -= taken;
            Ok::<_, Infallible>(taken)
        });
    }

    #[test]
    fn spare_buffer_is_kept_only_while_output_is_unsent() {
        let mut spare = SpareBuffer(BytesMut::with_capacity(4096));
        let mut output = OutputBuffer::default();
        output.borrow(&mut spare);
        output.response(1, 1, |_| Ok(()));
        flush(&mut output, &mut spare, 0);
        assert_eq!((output.bytes.capacity(), spare.0.capacity()), (4096, 0));
        flush(&mut output, &mut spare, usize::MAX);
        assert_eq!((output.bytes.capacity(), spare.0.capacity()), (0, 4096));
    }

    #[test]
    fn buffer_owns_no_memory_after_a_lazy_value_is_sent() {
        let (mut output, mut spare) = (OutputBuffer::default(), SpareBuffer::default());
        let path: Arc<str> = "/".repeat(3 * ENCODE_CHUNK_BYTES).into();
        output.frame(|body| body.path(&path, path.len()));
        output.add_gap();
        flush(&mut output, &mut spare, usize::MAX);
        output.fill_gap(|output| output.response(1, 1, |_| Ok(())));
        assert_eq!(output.len(), 20);
        flush(&mut output, &mut spare, usize::MAX);
        assert!(output.rest.is_none() && output.bytes.capacity() == 0);
    }
}
