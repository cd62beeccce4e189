//! What is to be written to a client.
//!
//! A long value, path or list is not copied when read. What was read is kept as it is, at the price
//! of a reference, and becomes bytes piece by piece as the client takes them: however much a client
//! asks for, nobody waits until it is made, and an answer that nobody takes costs next to nothing.
//!
//! Every read goes this way, so its few steps are always inlined: calls cost 3 % of a read.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use bytes::{Buf as _, BytesMut};
use jute::codec::encode_length;
use jute::response::ReplyHeader;
use jute::{Encode, ErrorCode};
use tree::{DataTree, NameList, Znode};

use crate::litter::Litter;

/// Bytes from which on something is long: less is copied faster than it is remembered.
const LONG_BYTES: usize = 16 * 1024;

/// The same where much lies there already: to remember something takes some hundred bytes.
const LONG_AMONG_MANY_BYTES: usize = 1024;
const MANY_BYTES: usize = 4 * LONG_BYTES;

/// Bytes that are made at a time.
const PIECE_BYTES: usize = 64 * 1024;

/// Room that an idle connection keeps. What was longer once gives its memory back.
const KEPT_BYTES: usize = 2 * PIECE_BYTES;

/// Bytes behind which nothing is added: a buffer that grows is copied, to memory that the system
/// may take milliseconds for each megabyte to give.
const FULL_BYTES: usize = 4 * PIECE_BYTES;

/// [`KEPT_BYTES`] for parts.
const KEPT_PARTS: usize = 64;

/// Room that is made at a time for events that pile up, and the most that one takes of it.
const CHUNK_BYTES: usize = 16 * 1024;
const EVENT_BYTES_MAX: usize = LONG_AMONG_MANY_BYTES + 32;

/// Something long, with the bytes that are left of it.
#[derive(Clone, Debug)]
enum Long {
    Data { data: Arc<[u8]>, length: usize, left: usize },
    Names { names: Box<NameList>, left: usize },
}

impl Long {
    const fn left(&self) -> usize {
        match self {
            Self::Data { left, .. } | Self::Names { left, .. } => *left,
        }
    }

    /// Appends the next piece, until `out` has about so many bytes.
    fn next_piece(&mut self, length: usize, out: &mut BytesMut) {
        match self {
            Self::Data { data, length: all, left } => {
                let start = *all - *left;
                let end = (*all).min(start + length.saturating_sub(out.len()));
                out.extend_from_slice(&data[start..end]);
                *left = *all - end;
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
    Long(Long),
    /// The place of an answer that is being made. What comes behind it waits.
    Gap,
}

/// See the module. Nearly always nothing but bytes.
#[derive(Clone, Debug, Default)]
pub(crate) struct Unwritten {
    /// What comes first.
    bytes: BytesMut,
    /// What comes behind it, in order.
    rest: VecDeque<Part>,
    /// Bytes of the rest.
    rest_len: usize,
    /// Those of them that are still to be made.
    long_len: usize,
    /// The most room that `bytes` had: what is taken of a buffer leaves its memory with the rest.
    most_room: usize,
}

/// The body of a frame that is being written.
pub(crate) struct Body<'a> {
    pub(crate) out: &'a mut BytesMut,
    /// What is left out of `out`, each with its place there.
    longs: &'a mut Vec<(usize, Long)>,
}

impl Body<'_> {
    /// Adds the data of a znode as a buffer.
    #[inline(always)]
    pub(crate) fn data(&mut self, node: &Znode) {
        let has_many = self.out.len() >= MANY_BYTES;
        self.data_long_from(if has_many { LONG_AMONG_MANY_BYTES } else { LONG_BYTES }, node);
    }

    /// The same for one of the many that an answer has.
    pub(crate) fn data_among_many(&mut self, node: &Znode) {
        self.data_long_from(LONG_AMONG_MANY_BYTES, node);
    }

    #[inline(always)]
    fn data_long_from(&mut self, long_bytes: usize, node: &Znode) {
        match node.shared_data() {
            Some(data) if data.len() >= long_bytes => {
                encode_length(data.len(), self.out);
                let long = Long::Data { data: data.clone(), length: data.len(), left: data.len() };
                self.longs.push((self.out.len(), long));
            }
            _ => node.data().encode(self.out),
        }
    }

    /// Adds the first bytes of a path as a string. Many may be told of it at once.
    pub(crate) fn path(&mut self, path: &Arc<str>, length: usize) {
        encode_length(length, self.out);
        if length < LONG_AMONG_MANY_BYTES {
            return self.out.extend_from_slice(&path.as_bytes()[..length]);
        }
        let long = Long::Data { data: path.clone().into(), length, left: length };
        self.longs.push((self.out.len(), long));
    }

    /// Adds the names of a znode's children as a list.
    pub(crate) fn names(&mut self, node: &Znode) {
        let names = node.children();
        encode_length(names.len(), self.out);
        let left = list_bytes(node);
        if left >= LONG_BYTES {
            let long = Long::Names { names: Box::new(node.keep_children()), left };
            return self.longs.push((self.out.len(), long));
        }
        for name in names {
            name.encode(self.out);
        }
    }
}

fn left_of(longs: &[(usize, Long)]) -> usize {
    longs.iter().map(|(_, long)| long.left()).sum()
}

/// Bytes of the names of a znode's children in a list.
pub(crate) fn list_bytes(node: &Znode) -> usize {
    node.name_bytes() + 4 * node.children().len()
}

impl Unwritten {
    /// Nothing, with space for what comes.
    pub(crate) fn within(space: BytesMut) -> Self {
        Self { bytes: space, ..Self::default() }
    }

    /// Bytes not taken yet, made or not.
    pub(crate) fn len(&self) -> usize {
        self.bytes.len() + self.rest_len
    }

    /// The memory that it took to add what is not taken yet.
    pub(crate) fn made_bytes(&self) -> usize {
        // Something long comes with a part for the bytes behind it.
        self.len() - self.long_len + self.rest.len() * (LONG_AMONG_MANY_BYTES / 2)
    }

    /// The memory that would be free without it. Of a value that others keep, too, it is one share:
    /// what a thousand clients were slow to read at once is kept only once. Names are kept by the
    /// tree while it has them. To remember something counts as much as the least that is long,
    /// which also bounds how many parts there are to look at.
    pub(crate) fn kept_bytes(&self, tree: &DataTree) -> usize {
        let mut later_lists = BTreeMap::new();
        let kept = self.rest.iter().rev().map(|part| match part {
            Part::Bytes(bytes) => bytes.capacity(),
            Part::Gap => 0,
            Part::Long(Long::Data { data, .. }) => {
                (data.len() / Arc::strong_count(data)).max(LONG_AMONG_MANY_BYTES)
            }
            Part::Long(Long::Names { names, .. }) => {
                let parent = names.parent();
                let kept = match later_lists.insert(parent, names) {
                    Some(later) => names.kept_bytes_besides(later),
                    None => names.kept_bytes(tree.get(parent)),
                };
                kept.max(LONG_BYTES + parent.len())
            }
        });
        let room = self.most_room.max(self.bytes.capacity());
        // So little it keeps with all taken, too.
        let first = if room <= KEPT_BYTES { self.bytes.len() } else { room };
        first + kept.sum::<usize>()
    }

    /// Whether all was taken.
    pub(crate) fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Whether there is something that can be taken now.
    pub(crate) fn is_ready(&self) -> bool {
        !self.bytes.is_empty() || (!self.is_empty() && !matches!(self.rest[0], Part::Gap))
    }

    /// Gives up all of it.
    pub(crate) fn discard(self, litter: &mut Litter) {
        if !self.rest.is_empty() {
            litter.add(self);
        }
    }

    /// Offers `write` piece after piece, until all that is ready is taken or it takes nothing. It
    /// says how many bytes it has taken.
    #[inline]
    pub(crate) fn give_out<E>(
        &mut self,
        litter: &mut Litter,
        mut write: impl FnMut(&[u8]) -> Result<usize, E>,
    ) -> Result<(), E> {
        while !self.is_empty() {
            self.make_piece(litter);
            if self.bytes.is_empty() {
                break;
            }
            self.most_room = self.most_room.max(self.bytes.capacity());
            let taken = write(&self.bytes)?;
            if taken == 0 {
                break;
            }
            self.bytes.advance(taken);
            if self.bytes.is_empty() && self.most_room > KEPT_BYTES {
                (self.bytes, self.most_room) = (BytesMut::new(), 0);
            }
        }
        if self.rest.is_empty() {
            self.rest.shrink_to(KEPT_PARTS);
        }
        Ok(())
    }

    fn make_piece(&mut self, litter: &mut Litter) {
        while self.bytes.len() < PIECE_BYTES
            && let Some(part) = self.rest.front_mut()
        {
            let is_done = match part {
                Part::Bytes(bytes) => {
                    self.rest_len -= bytes.len();
                    if self.bytes.is_empty() && bytes.len() >= PIECE_BYTES {
                        std::mem::swap(&mut self.bytes, bytes);
                    } else {
                        self.bytes.extend_from_slice(bytes);
                    }
                    true
                }
                Part::Long(long) => {
                    let before = long.left();
                    long.next_piece(PIECE_BYTES, &mut self.bytes);
                    self.rest_len -= before - long.left();
                    self.long_len -= before - long.left();
                    long.left() == 0
                }
                Part::Gap => return,
            };
            if is_done && let Some(Part::Long(Long::Names { names, .. })) = self.rest.pop_front() {
                let bytes = names.bytes();
                litter.add_small(names, bytes);
            }
        }
    }

    /// Makes room for an event without moving those that lie there: thousands of watchers have the
    /// same, and all their buffers would grow by one change.
    pub(crate) fn make_room_for_event(&mut self) {
        let last = match self.rest.back() {
            None => &self.bytes,
            Some(Part::Bytes(bytes)) => bytes,
            Some(Part::Long(_) | Part::Gap) => return,
        };
        if last.len() + EVENT_BYTES_MAX > CHUNK_BYTES {
            self.rest.push_back(Part::Bytes(BytesMut::with_capacity(CHUNK_BYTES)));
        }
    }

    /// Where more bytes go, and whether that is among the rest.
    #[inline(always)]
    fn end(&mut self, more: usize) -> (&mut BytesMut, bool) {
        let has_room = |bytes: &BytesMut| bytes.is_empty() || bytes.len() + more < FULL_BYTES;
        match self.rest.back() {
            None if has_room(&self.bytes) => return (&mut self.bytes, false),
            Some(Part::Bytes(bytes)) if has_room(bytes) => {}
            _ => self.rest.push_back(Part::Bytes(BytesMut::new())),
        }
        match self.rest.back_mut() {
            Some(Part::Bytes(bytes)) => (bytes, true),
            _ => unreachable!("bytes come last"),
        }
    }

    /// Adds a frame whose body is whatever `write` makes.
    #[inline(always)]
    pub(crate) fn frame(&mut self, write: impl FnOnce(&mut Body<'_>)) {
        self.add(|body| {
            let start = body.out.len();
            jute::frame::write(body.out, |out| write(&mut Body { out, longs: body.longs }));
            if body.longs.is_empty() {
                return;
            }
            // What was left out belongs to the frame, too.
            let mut length = BytesMut::with_capacity(4);
            encode_length(body.out.len() - start - 4 + left_of(body.longs), &mut length);
            body.out[start..start + 4].copy_from_slice(&length);
        });
    }

    /// Adds whatever `write` makes.
    #[inline(always)]
    pub(crate) fn add(&mut self, write: impl FnOnce(&mut Body<'_>)) {
        let (out, is_rest) = self.end(0);
        let (start, mut longs) = (out.len(), Vec::new());
        write(&mut Body { out, longs: &mut longs });
        let made = out.len() - start;
        if is_rest {
            self.rest_len += made;
        }
        if !longs.is_empty() {
            self.insert(longs);
        }
    }

    /// Puts what was left out of the last bytes at its places.
    fn insert(&mut self, longs: Vec<(usize, Long)>) {
        let (out, is_rest) = match self.rest.back_mut() {
            Some(Part::Bytes(bytes)) => (bytes, true),
            _ => (&mut self.bytes, false),
        };
        let left = left_of(&longs);
        let mut parts = VecDeque::with_capacity(2 * longs.len());
        for (at, long) in longs.into_iter().rev() {
            // A copy: a few bytes that were split off would keep all the memory.
            let behind = BytesMut::from(&out[at..]);
            out.truncate(at);
            if !is_rest {
                self.rest_len += behind.len();
            }
            parts.push_front(Part::Bytes(behind));
            parts.push_front(Part::Long(long));
        }
        self.rest.append(&mut parts);
        self.rest_len += left;
        self.long_len += left;
    }

    /// Adds an answer: what `body` writes behind the header, or its error alone.
    #[inline(always)]
    pub(crate) fn answer(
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
                body.longs.clear();
                ReplyHeader { xid, zxid, err: code.code() }.encode(body.out);
            }
        });
    }

    /// Adds all that another has.
    pub(crate) fn append(&mut self, other: Self) {
        let Self { bytes, mut rest, rest_len, long_len, .. } = other;
        self.long_len += long_len;
        let (out, is_rest) = self.end(bytes.len());
        out.extend_from_slice(&bytes);
        self.rest_len += usize::from(is_rest) * bytes.len();
        if !rest.is_empty() {
            self.rest.append(&mut rest);
            self.rest_len += rest_len;
        }
    }

    /// Leaves a place for an answer that comes later.
    pub(crate) fn add_gap(&mut self) {
        self.rest.push_back(Part::Gap);
    }

    /// Puts what `add` adds in that place.
    pub(crate) fn fill_gap(&mut self, add: impl FnOnce(&mut Self)) {
        let gap = self.rest.iter().rposition(|part| matches!(part, Part::Gap));
        let mut behind = self.rest.split_off(gap.expect("a gap was left"));
        behind.pop_front();
        add(self);
        self.rest.append(&mut behind);
    }
}
