//! The output buffer of a client connection.
//!
//! A read does not copy a large value, path or child list. The buffer holds a reference and encodes
//! it lazily, in chunks, as the client reads. A large response therefore does not delay other
//! clients, and it costs almost no memory while it is unsent.
//!
//! Every read passes through this code, so its few steps are always inlined. Function calls here
//! cost 3% of a read.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use bytes::{Buf as _, BytesMut};
use jute::codec::encode_length;
use jute::response::ReplyHeader;
use jute::{Encode, ErrorCode};
use tree::{DataTree, NameList, Znode};

use crate::deferred_drop::DeferredDrop;

/// The size from which a value is encoded lazily. Copying a smaller value is faster than tracking
/// it.
const LAZY_BYTES_MIN: usize = 16 * 1024;

/// The lower threshold that applies once the buffer holds `BULK_BYTES`, where memory matters more.
/// Tracking a lazy value takes a few hundred bytes.
const LAZY_BYTES_MIN_IN_BULK: usize = 1024;
const BULK_BYTES: usize = 4 * LAZY_BYTES_MIN;

/// The bytes that are encoded at a time.
const ENCODE_CHUNK_BYTES: usize = 64 * 1024;

/// The capacity that an idle connection keeps. A larger buffer is freed once it is empty.
const IDLE_CAPACITY_BYTES: usize = 2 * ENCODE_CHUNK_BYTES;

/// The size at which a new buffer is started. Growing a buffer copies it, and the OS can take
/// milliseconds per megabyte to provide the new memory.
const BUFFER_BYTES_MAX: usize = 4 * ENCODE_CHUNK_BYTES;

/// The capacity, in parts, that an idle connection keeps.
const IDLE_CAPACITY_PARTS: usize = 64;

/// The size of each buffer for accumulated events, and the most that one event takes of it.
const EVENT_BUFFER_BYTES: usize = 16 * 1024;
const EVENT_BYTES_MAX: usize = LAZY_BYTES_MIN_IN_BULK + 32;

/// A lazily encoded value, with the number of its bytes that are left to encode.
#[derive(Clone, Debug)]
enum Lazy {
    Data { data: Arc<[u8]>, length: usize, left: usize },
    Names { names: Box<NameList>, left: usize },
}

impl Lazy {
    const fn left(&self) -> usize {
        match self {
            Self::Data { left, .. } | Self::Names { left, .. } => *left,
        }
    }

    /// Encodes the next chunk, until `out` holds about `length` bytes.
    fn encode_chunk(&mut self, length: usize, out: &mut BytesMut) {
        match self {
            Self::Data { data, length: total, left } => {
                let start = *total - *left;
                let end = (*total).min(start + length.saturating_sub(out.len()));
                out.extend_from_slice(&data[start..end]);
                *left = *total - end;
            }
            Self::Names { names, left } => {
                let before = out.len();
                names.next_chunk(length, out);
                *left -= out.len() - before;
            }
        }
    }
}

#[derive(Clone, Debug)]
enum Part {
    Bytes(BytesMut),
    Lazy(Lazy),
    /// A placeholder for a response that is still being built. Output behind it cannot be sent.
    Gap,
}

/// The unsent output of one connection. It nearly always consists of `bytes` alone.
#[derive(Clone, Debug, Default)]
pub(crate) struct OutputBuffer {
    /// The output that is sent first.
    bytes: BytesMut,
    /// The output that follows `bytes`, in order.
    rest: VecDeque<Part>,
    /// The total size of `rest`.
    rest_len: usize,
    /// The part of `rest_len` that is not encoded yet.
    lazy_len: usize,
    /// The peak capacity of `bytes`. Consuming part of a buffer does not free any of its memory.
    peak_capacity: usize,
}

/// The body of a frame that is being written.
pub(crate) struct Body<'a> {
    pub(crate) out: &'a mut BytesMut,
    /// The values left out of `out`, each with its offset in `out`.
    lazy_values: &'a mut Vec<(usize, Lazy)>,
}

impl Body<'_> {
    /// Appends the data of a znode as a Jute buffer.
    #[inline(always)]
    pub(crate) fn data(&mut self, node: &Znode) {
        let is_bulk = self.out.len() >= BULK_BYTES;
        self.data_with_threshold(
            if is_bulk { LAZY_BYTES_MIN_IN_BULK } else { LAZY_BYTES_MIN },
            node,
        );
    }

    /// Appends the data of a znode as one of many results in a response.
    pub(crate) fn data_in_bulk(&mut self, node: &Znode) {
        self.data_with_threshold(LAZY_BYTES_MIN_IN_BULK, node);
    }

    #[inline(always)]
    fn data_with_threshold(&mut self, lazy_bytes_min: usize, node: &Znode) {
        match node.shared_data() {
            Some(data) if data.len() >= lazy_bytes_min => {
                encode_length(data.len(), self.out);
                let lazy = Lazy::Data { data: data.clone(), length: data.len(), left: data.len() };
                self.lazy_values.push((self.out.len(), lazy));
            }
            _ => node.data().encode(self.out),
        }
    }

    /// Appends the first `length` bytes of a path as a string. A long path is shared, because one
    /// change can notify many watchers.
    pub(crate) fn path(&mut self, path: &Arc<str>, length: usize) {
        encode_length(length, self.out);
        if length < LAZY_BYTES_MIN_IN_BULK {
            return self.out.extend_from_slice(&path.as_bytes()[..length]);
        }
        let lazy = Lazy::Data { data: path.clone().into(), length, left: length };
        self.lazy_values.push((self.out.len(), lazy));
    }

    /// Appends the names of a znode's children as a list.
    pub(crate) fn names(&mut self, node: &Znode) {
        let names = node.children();
        encode_length(names.len(), self.out);
        let left = list_bytes(node);
        if left >= LAZY_BYTES_MIN {
            let lazy = Lazy::Names { names: Box::new(node.freeze_children()), left };
            return self.lazy_values.push((self.out.len(), lazy));
        }
        for name in names {
            name.encode(self.out);
        }
    }
}

fn remaining_bytes(lazy_values: &[(usize, Lazy)]) -> usize {
    lazy_values.iter().map(|(_, lazy)| lazy.left()).sum()
}

/// Returns the encoded size of the names of a znode's children.
pub(crate) fn list_bytes(node: &Znode) -> usize {
    node.name_bytes() + 4 * node.children().len()
}

impl OutputBuffer {
    /// Creates an empty output buffer that uses the capacity of `space`.
    pub(crate) fn with_buffer(space: BytesMut) -> Self {
        Self { bytes: space, ..Self::default() }
    }

    /// Returns the number of unsent bytes, whether encoded yet or not.
    pub(crate) fn len(&self) -> usize {
        self.bytes.len() + self.rest_len
    }

    /// Returns the size, without its prefix, of the one frame that was appended since the buffer
    /// had the length `before`.
    #[inline]
    pub(crate) fn frame_bytes_since(&self, before: usize) -> u64 {
        (self.len() - before).saturating_sub(4) as u64
    }

    /// Returns an estimate of the memory that was allocated to buffer the unsent output.
    pub(crate) fn allocated_bytes(&self) -> usize {
        // Each lazy value comes with a second part for the bytes that follow it.
        self.len() - self.lazy_len + self.rest.len() * (LAZY_BYTES_MIN_IN_BULK / 2)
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
        let retained = self.rest.iter().rev().map(|part| match part {
            Part::Bytes(bytes) => bytes.capacity(),
            Part::Gap => 0,
            Part::Lazy(Lazy::Data { data, .. }) => {
                (data.len() / Arc::strong_count(data)).max(LAZY_BYTES_MIN_IN_BULK)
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
        // Capacity up to the idle size does not count, because the connection keeps it anyway.
        let first = if capacity <= IDLE_CAPACITY_BYTES { self.bytes.len() } else { capacity };
        first + retained.sum::<usize>()
    }

    /// Whether all output was sent.
    pub(crate) fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Whether any output can be sent now.
    pub(crate) fn is_ready(&self) -> bool {
        !self.bytes.is_empty() || (!self.is_empty() && !matches!(self.rest[0], Part::Gap))
    }

    /// Discards all output, and defers the drop if it may be slow.
    pub(crate) fn discard(self, deferred_drop: &mut DeferredDrop) {
        if !self.rest.is_empty() {
            deferred_drop.add(self);
        }
    }

    /// Passes the output to `write` in chunks, until all that is ready is written or `write`
    /// returns 0. `write` returns the number of bytes that it accepted.
    #[inline]
    pub(crate) fn flush<E>(
        &mut self,
        deferred_drop: &mut DeferredDrop,
        mut write: impl FnMut(&[u8]) -> Result<usize, E>,
    ) -> Result<(), E> {
        while !self.is_empty() {
            self.fill_head(deferred_drop);
            if self.bytes.is_empty() {
                break;
            }
            self.peak_capacity = self.peak_capacity.max(self.bytes.capacity());
            let written = write(&self.bytes)?;
            if written == 0 {
                break;
            }
            self.bytes.advance(written);
            if self.bytes.is_empty() && self.peak_capacity > IDLE_CAPACITY_BYTES {
                (self.bytes, self.peak_capacity) = (BytesMut::new(), 0);
            }
        }
        if self.rest.is_empty() {
            self.rest.shrink_to(IDLE_CAPACITY_PARTS);
        }
        Ok(())
    }

    fn fill_head(&mut self, deferred_drop: &mut DeferredDrop) {
        while self.bytes.len() < ENCODE_CHUNK_BYTES
            && let Some(part) = self.rest.front_mut()
        {
            let is_done = match part {
                Part::Bytes(bytes) => {
                    self.rest_len -= bytes.len();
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
                    self.rest_len -= before - lazy.left();
                    self.lazy_len -= before - lazy.left();
                    lazy.left() == 0
                }
                Part::Gap => return,
            };
            if is_done && let Some(Part::Lazy(Lazy::Names { names, .. })) = self.rest.pop_front() {
                let bytes = names.bytes();
                deferred_drop.add_sized(names, bytes);
            }
        }
    }

    /// Makes space for an event without reallocating the buffered ones. Thousands of watchers can
    /// have the same backlog, so one change would make all their buffers grow at once.
    pub(crate) fn reserve_event(&mut self) {
        let last = match self.rest.back() {
            None => &self.bytes,
            Some(Part::Bytes(bytes)) => bytes,
            Some(Part::Lazy(_) | Part::Gap) => return,
        };
        if last.len() + EVENT_BYTES_MAX > EVENT_BUFFER_BYTES {
            self.rest.push_back(Part::Bytes(BytesMut::with_capacity(EVENT_BUFFER_BYTES)));
        }
    }

    /// Returns the buffer to append `more` bytes to, and whether that buffer is part of `rest`.
    #[inline(always)]
    fn tail(&mut self, more: usize) -> (&mut BytesMut, bool) {
        let has_capacity =
            |bytes: &BytesMut| bytes.is_empty() || bytes.len() + more < BUFFER_BYTES_MAX;
        match self.rest.back() {
            None if has_capacity(&self.bytes) => return (&mut self.bytes, false),
            Some(Part::Bytes(bytes)) if has_capacity(bytes) => {}
            _ => self.rest.push_back(Part::Bytes(BytesMut::new())),
        }
        match self.rest.back_mut() {
            Some(Part::Bytes(bytes)) => (bytes, true),
            _ => unreachable!("the last part was just made a byte buffer"),
        }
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
        let (out, is_rest) = self.tail(0);
        let (start, mut lazy_values) = (out.len(), Vec::new());
        write(&mut Body { out, lazy_values: &mut lazy_values });
        let added = out.len() - start;
        if is_rest {
            self.rest_len += added;
        }
        if !lazy_values.is_empty() {
            self.insert(lazy_values);
        }
    }

    /// Splits the last buffer and inserts the lazy values at their offsets.
    fn insert(&mut self, lazy_values: Vec<(usize, Lazy)>) {
        let (out, is_rest) = match self.rest.back_mut() {
            Some(Part::Bytes(bytes)) => (bytes, true),
            _ => (&mut self.bytes, false),
        };
        let left = remaining_bytes(&lazy_values);
        let mut parts = VecDeque::with_capacity(2 * lazy_values.len());
        for (at, lazy) in lazy_values.into_iter().rev() {
            // Copy the bytes, because a split-off slice would pin the whole allocation.
            let suffix = BytesMut::from(&out[at..]);
            out.truncate(at);
            if !is_rest {
                self.rest_len += suffix.len();
            }
            parts.push_front(Part::Bytes(suffix));
            parts.push_front(Part::Lazy(lazy));
        }
        self.rest.append(&mut parts);
        self.rest_len += left;
        self.lazy_len += left;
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
        let Self { bytes, mut rest, rest_len, lazy_len, .. } = other;
        self.lazy_len += lazy_len;
        let (out, is_rest) = self.tail(bytes.len());
        out.extend_from_slice(&bytes);
        self.rest_len += usize::from(is_rest) * bytes.len();
        if !rest.is_empty() {
            self.rest.append(&mut rest);
            self.rest_len += rest_len;
        }
    }

    /// Appends a placeholder for a response that is built later.
    pub(crate) fn add_gap(&mut self) {
        self.rest.push_back(Part::Gap);
    }

    /// Replaces the placeholder with what `add` appends.
    pub(crate) fn fill_gap(&mut self, add: impl FnOnce(&mut Self)) {
        let gap = self.rest.iter().rposition(|part| matches!(part, Part::Gap));
        let mut suffix = self.rest.split_off(gap.expect("add_gap was called before"));
        suffix.pop_front();
        add(self);
        self.rest.append(&mut suffix);
    }
}
