//! A small sorted list of pairs of integers, compressed by delta encoding.
//!
//! Each pair is encoded relative to the one before it, or to `(0, 0)` if it is the first:
//!
//! | Case | Varints |
//! |---|---|
//! | Only the second integer increases | The increase |
//! | Otherwise | 0, the increase of the first integer, the zigzag-encoded change of the second |

use std::ops::Range;

/// Two integers, ordered by the first and then by the second.
pub(super) type Pair = (u64, u64);

/// The bytes of encoded pairs in a block. Every access scans a block, so it fills only two cache
/// lines, including its length.
const CAPACITY: usize = 127;

/// The outcome of [`PairBlock::insert`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Insertion {
    Inserted,
    Present,
    /// The pair is absent and does not fit.
    Full,
}

/// Distinct pairs in ascending order.
#[derive(Debug)]
pub(super) struct PairBlock {
    len: u8,
    bytes: [u8; CAPACITY],
}

impl PairBlock {
    /// Encodes ascending pairs. Returns `None` if they do not fit.
    pub(super) fn new(pairs: &[Pair]) -> Option<Self> {
        Self::encode((0, 0), pairs.iter().copied())
    }

    fn encode(mut previous: Pair, pairs: impl IntoIterator<Item = Pair>) -> Option<Self> {
        let mut block = Self { len: 0, bytes: [0; CAPACITY] };
        for pair in pairs {
            if pair.0 == previous.0 && pair.1 > previous.1 {
                block.push_varint(pair.1 - previous.1)?;
            } else {
                block.push_varint(0)?;
                block.push_varint(pair.0 - previous.0)?;
                block.push_varint(to_zigzag(pair.1.wrapping_sub(previous.1)))?;
            }
            previous = pair;
        }
        Some(block)
    }

    fn push_varint(&mut self, mut value: u64) -> Option<()> {
        loop {
            let continuation = if value < 0x80 { 0 } else { 0x80 };
            *self.bytes.get_mut(usize::from(self.len))? = value as u8 | continuation;
            self.len += 1;
            value >>= 7;
            if value == 0 {
                return Some(());
            }
        }
    }

    fn encoded(&self) -> &[u8] {
        &self.bytes[..usize::from(self.len)]
    }

    pub(super) const fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// Whether the block is less than a quarter full.
    pub(super) fn is_underfull(&self) -> bool {
        usize::from(self.len) < CAPACITY / 4
    }

    pub(super) fn pairs(&self) -> Pairs<'_> {
        Pairs { bytes: self.encoded(), offset: 0, previous: (0, 0) }
    }

    /// Returns the pairs that are not less than `first`.
    pub(super) fn pairs_from(&self, first: Pair) -> Pairs<'_> {
        let mut pairs = self.pairs();
        loop {
            pairs.skip_small_increases(first);
            let before = pairs.clone();
            if pairs.next().is_none_or(|pair| pair >= first) {
                return before;
            }
        }
    }

    pub(super) fn insert(&mut self, pair: Pair) -> Insertion {
        let mut rest = self.pairs_from(pair);
        let (start, previous) = (rest.offset, rest.previous);
        let next = rest.next();
        if next == Some(pair) {
            return Insertion::Present;
        }
        let replaced = self.replace(start..rest.offset, previous, [pair].into_iter().chain(next));
        replaced.map_or(Insertion::Full, |()| Insertion::Inserted)
    }

    /// Removes a pair. Returns false if it is absent.
    pub(super) fn remove(&mut self, pair: Pair) -> bool {
        let mut rest = self.pairs_from(pair);
        let (start, previous) = (rest.offset, rest.previous);
        if rest.next() != Some(pair) {
            return false;
        }
        let next = rest.next();
        self.replace(start..rest.offset, previous, next)
            .expect("the sum of two deltas is no longer than both");
        true
    }

    /// Replaces the bytes in `range`, which follow `previous`, with `pairs`. Changes nothing and
    /// returns `None` if they do not fit.
    fn replace(
        &mut self,
        range: Range<usize>,
        previous: Pair,
        pairs: impl IntoIterator<Item = Pair>,
    ) -> Option<()> {
        let new = Self::encode(previous, pairs)?;
        let (tail, end) = (range.end..usize::from(self.len), range.start + new.encoded().len());
        let len = end + tail.len();
        if len > CAPACITY {
            return None;
        }
        self.bytes.copy_within(tail, end);
        self.bytes[range.start..end].copy_from_slice(new.encoded());
        self.len = len as u8;
        Some(())
    }
}

/// Decodes the pairs of a block.
#[derive(Clone, Debug)]
pub(super) struct Pairs<'a> {
    bytes: &'a [u8],
    offset: usize,
    previous: Pair,
}

impl Pairs<'_> {
    /// Skips pairs before `end`, eight at a time, while each is encoded in one byte. That is usual
    /// for shared paths, whose blocks have the most pairs.
    #[inline]
    fn skip_small_increases(&mut self, end: Pair) {
        const ONES: u64 = u64::from_le_bytes([1; 8]);
        while let Some(bytes) = self.bytes[self.offset..].first_chunk::<8>() {
            let word = u64::from_le_bytes(*bytes);
            // A high bit is set if a byte is 0 or continues a varint.
            if (word | word.wrapping_sub(ONES)) & (ONES << 7) != 0 {
                return;
            }
            let increase: u64 = bytes.iter().copied().map(u64::from).sum();
            let last = (self.previous.0, self.previous.1 + increase);
            if last >= end {
                return;
            }
            (self.previous, self.offset) = (last, self.offset + bytes.len());
        }
    }

    #[inline]
    fn varint(&mut self) -> Option<u64> {
        let mut byte = *self.bytes.get(self.offset)?;
        let (mut value, mut shift) = (u64::from(byte), 7);
        self.offset += 1;
        while byte >= 0x80 {
            byte = *self.bytes.get(self.offset)?;
            // The subtraction cancels the continuation bit of the preceding byte.
            value = (value - (1 << shift)) | (u64::from(byte) << shift);
            shift += 7;
            self.offset += 1;
        }
        Some(value)
    }
}

impl Iterator for Pairs<'_> {
    type Item = Pair;

    #[inline]
    fn next(&mut self) -> Option<Pair> {
        let (first, second) = self.previous;
        self.previous = match self.varint()? {
            0 => (first + self.varint()?, second.wrapping_add(from_zigzag(self.varint()?))),
            increase => (first, second + increase),
        };
        Some(self.previous)
    }
}

/// Moves the sign to the lowest bit, so that a small decrease has a short varint too.
const fn to_zigzag(change: u64) -> u64 {
    (change << 1) ^ (change >> 63).wrapping_neg()
}

const fn from_zigzag(zigzag: u64) -> u64 {
    (zigzag >> 1) ^ (zigzag & 1).wrapping_neg()
}
