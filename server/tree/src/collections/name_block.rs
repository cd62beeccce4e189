//! An immutable block of sorted names with prefix compression, which is a leaf of a name set.
//!
//! The first byte is the number of names. Each name follows as the length of the prefix that it
//! shares with the previous name, the length of its suffix, and the suffix. A sequential name takes
//! about three bytes.

use std::sync::Arc;

use crate::memory;

/// The longest name in a block, so that a length fits in one byte.
pub(crate) const NAME_BYTES_MAX: usize = u8::MAX as usize;

/// The most names in a block. A change scans and copies its block, and each block stores its first
/// name in full.
pub(crate) const NAMES_MAX: usize = 32;

/// The offset of the first entry.
pub(crate) const START: usize = 1;

/// The size of the length that precedes a name in a Jute list.
const LENGTH_BYTES: usize = 4;

const ELEMENT_BYTES_MAX: usize = LENGTH_BYTES + NAME_BYTES_MAX;

/// The most bytes that the names of a block take in a Jute list.
pub(crate) const LIST_BYTES_MAX: usize = NAMES_MAX * ELEMENT_BYTES_MAX;

/// The size of a prefix that is copied with two vector instructions.
const SHORT_PREFIX_BYTES: usize = 32;

/// Returns the length of the common prefix, up to [`NAME_BYTES_MAX`].
#[inline]
pub(crate) fn common_prefix(a: &[u8], b: &[u8]) -> usize {
    // Siblings often share a long prefix, so it is compared eight bytes at a time.
    let a = &a[..a.len().min(NAME_BYTES_MAX)];
    let words = a.as_chunks::<8>().0.iter().zip(b.as_chunks::<8>().0);
    let equal = 8 * words.take_while(|(a, b)| a == b).count();
    equal + a[equal..].iter().zip(&b[equal..]).take_while(|(a, b)| a == b).count()
}

/// A block with at least one name.
#[derive(Clone, Debug)]
pub(crate) struct NameBlock(Arc<[u8]>);

/// One name in a block.
#[derive(Clone, Copy)]
pub(crate) struct EncodedName<'a> {
    /// The length of the prefix that the name shares with the previous one.
    pub(crate) shared: usize,
    pub(crate) suffix: &'a [u8],
    /// The offset of the next entry.
    pub(crate) end: usize,
}

/// The position of the first name in a block that is not less than a given name.
#[derive(Clone, Copy)]
pub(crate) struct Position {
    index: usize,
    offset: usize,
    /// The length of the prefix that the given name shares with the name before the position.
    pub(crate) before: Option<usize>,
    /// The length of the prefix that the given name shares with the name at the position.
    pub(crate) after: Option<usize>,
}

const fn lengths(shared: usize, suffix: usize) -> [u8; 2] {
    [shared as u8, suffix as u8]
}

impl NameBlock {
    fn from_parts(count: usize, parts: &[&[u8]]) -> Self {
        let length = START + parts.iter().map(|it| it.len()).sum::<usize>();
        let mut block: Arc<[u8]> = std::iter::repeat_n(count as u8, length).collect();
        let mut rest = &mut Arc::get_mut(&mut block).expect("the block is new")[START..];
        for part in parts {
            rest.split_off_mut(..part.len()).expect("the parts fit").copy_from_slice(part);
        }
        Self(block)
    }

    pub(crate) fn single(name: &[u8]) -> Self {
        Self::from_parts(1, &[&lengths(0, name.len()), name])
    }

    pub(crate) fn len(&self) -> usize {
        self.0[0].into()
    }

    /// Returns the memory of the block if a clone shares it, and otherwise 0.
    #[inline]
    pub(crate) fn shared_bytes(&self) -> u64 {
        if Arc::strong_count(&self.0) > 1 { memory::shared(self.0.len()) } else { 0 }
    }

    #[inline]
    pub(crate) fn first(&self) -> &[u8] {
        self.entry(START).expect("a block is not empty").suffix
    }

    /// Returns the entry at `offset`, or `None` at the end of the block.
    #[inline]
    pub(crate) fn entry(&self, offset: usize) -> Option<EncodedName<'_>> {
        let ([shared, length], rest) = self.0[offset..].split_first_chunk()?;
        let suffix = &rest[..usize::from(*length)];
        Some(EncodedName { shared: usize::from(*shared), suffix, end: offset + 2 + suffix.len() })
    }

    /// Passes each name to `visit`, in order.
    #[inline]
    pub(crate) fn for_each(&self, visit: &mut impl FnMut(&[u8])) {
        let (mut name, mut offset) = ([0; NAME_BYTES_MAX], START);
        while let Some(EncodedName { shared, suffix, end }) = self.entry(offset) {
            name[shared..][..suffix.len()].copy_from_slice(suffix);
            visit(&name[..shared + suffix.len()]);
            offset = end;
        }
    }

    /// Writes the names into `list` as the elements of a Jute list, in order. Returns their size.
    ///
    /// A name's prefix and suffix are copied separately. A CPU waits if it must read bytes that
    /// were just written by several smaller copies, which assembling each name first would cause.
    pub(crate) fn encode(&self, list: &mut [u8; LIST_BYTES_MAX]) -> usize {
        // It holds the bytes that the current name shares with the previous one.
        let mut prefix = [0; NAME_BYTES_MAX];
        let mut previous = EncodedName { shared: 0, suffix: &[], end: START };
        let mut size = 0;
        while let Some(name) = self.entry(previous.end) {
            let EncodedName { shared, suffix, .. } = name;
            if shared > previous.shared {
                prefix[previous.shared..][..previous.suffix.len()].copy_from_slice(previous.suffix);
            }
            let length = shared + suffix.len();
            let (header, text) = list[size..][..ELEMENT_BYTES_MAX].split_at_mut(LENGTH_BYTES);
            header.copy_from_slice(&(length as u32).to_be_bytes());
            // Copies of a fixed size need no call. Later copies overwrite the excess.
            if shared <= SHORT_PREFIX_BYTES {
                text[..SHORT_PREFIX_BYTES].copy_from_slice(&prefix[..SHORT_PREFIX_BYTES]);
            } else {
                text[..shared].copy_from_slice(&prefix[..shared]);
            }
            if let [last] = suffix {
                text[shared] = *last;
            } else {
                text[shared..length].copy_from_slice(suffix);
            }
            size += LENGTH_BYTES + length;
            previous = name;
        }
        size
    }

    /// Finds the position of `name` without decompressing any name. An entry that shares more with
    /// its predecessor than `name` does is less than `name`, and one that shares less is greater.
    pub(crate) fn seek(&self, name: &[u8]) -> Position {
        let (bytes, mut index, mut offset, mut matched) = (&*self.0, 0, START, 0);
        let after = loop {
            let Some(&[shared, length]) = bytes.get(offset..offset + 2) else { break None };
            let (shared, end) = (usize::from(shared), offset + 2 + usize::from(length));
            if shared < matched {
                break Some(shared);
            }
            if shared == matched {
                let suffix = &bytes[offset + 2..end];
                let common = common_prefix(suffix, &name[matched..]);
                if suffix.get(common) >= name.get(matched + common) {
                    break Some(matched + common);
                }
                matched += common;
            }
            (index, offset) = (index + 1, end);
        };
        Position { index, offset, before: (index > 0).then_some(matched), after }
    }

    /// Returns the block with `name` added at its position.
    pub(crate) fn with(&self, at: Position, name: &[u8]) -> Self {
        let before = at.before.unwrap_or(0);
        let (head, suffix) = (&self.0[START..at.offset], &name[before..]);
        let own = lengths(before, suffix.len());
        let Some((next, after)) = self.entry(at.offset).zip(at.after) else {
            return Self::from_parts(self.len() + 1, &[head, &own, suffix]);
        };
        let kept = next.suffix.len() - (after - next.shared);
        let tail = &self.0[next.end - kept..];
        Self::from_parts(self.len() + 1, &[head, &own, suffix, &lengths(after, kept), tail])
    }

    /// Returns the block without `name`, which must be at its position, or `None` if no name is
    /// left. Also returns the length of the prefix that `name` shares with the next name.
    pub(crate) fn without(&self, at: Position, name: &[u8]) -> (Option<Self>, Option<usize>) {
        let own = self.entry(at.offset).filter(|own| name.get(own.shared..) == Some(own.suffix));
        let (own, head) = (own.expect("the name is in the block"), &self.0[START..at.offset]);
        let Some(next) = self.entry(own.end) else {
            return ((at.index > 0).then(|| Self::from_parts(at.index, &[head])), None);
        };
        let shared = own.shared.min(next.shared);
        let regained = &name[shared..next.shared];
        let header = lengths(shared, regained.len() + next.suffix.len());
        let parts = [head, &header, regained, &self.0[next.end - next.suffix.len()..]];
        (Some(Self::from_parts(self.len() - 1, &parts)), Some(next.shared))
    }

    /// Returns the names before the position of `name`, and the others.
    pub(crate) fn split(&self, at: Position, name: &[u8]) -> [Option<Self>; 2] {
        match self.entry(at.offset) {
            None => [Some(self.clone()), None],
            Some(_) if at.index == 0 => [None, Some(self.clone())],
            Some(EncodedName { shared, suffix, end }) => {
                let header = lengths(0, shared + suffix.len());
                let right = [&header, &name[..shared], &self.0[end - suffix.len()..]];
                let left = Self::from_parts(at.index, &[&self.0[START..at.offset]]);
                [Some(left), Some(Self::from_parts(self.len() - at.index, &right))]
            }
        }
    }

    /// Returns the names of this block followed by those of `right`, which must all be greater.
    pub(crate) fn joined(&self, right: &Self) -> Self {
        let first = right.entry(START).expect("a block is not empty");
        let shared = self.seek(first.suffix).before.unwrap_or(0);
        let kept = first.suffix.len() - shared;
        let parts = [&self.0[START..], &lengths(shared, kept), &right.0[first.end - kept..]];
        Self::from_parts(self.len() + right.len(), &parts)
    }
}

/// Collects ascending names for one block.
#[derive(Debug, Default)]
pub(crate) struct BlockBuilder {
    entries: Vec<u8>,
    last: Vec<u8>,
    count: usize,
}

impl BlockBuilder {
    /// Whether the block has room for `name`, and `name` is greater than all names in it.
    #[inline]
    pub(crate) fn accepts(&self, name: &[u8]) -> bool {
        self.count == 0 || (self.count < NAMES_MAX && *self.last < *name)
    }

    /// Adds a name that the builder [accepts](Self::accepts).
    #[inline]
    pub(crate) fn push(&mut self, name: &[u8]) {
        let shared = if self.count == 0 { 0 } else { common_prefix(&self.last, name) };
        self.entries.extend_from_slice(&lengths(shared, name.len() - shared));
        self.entries.extend_from_slice(&name[shared..]);
        self.last.clear();
        self.last.extend_from_slice(name);
        self.count += 1;
    }

    /// Returns the block unless it is empty, and starts another one.
    pub(crate) fn take(&mut self) -> Option<NameBlock> {
        let count = std::mem::take(&mut self.count);
        let block = (count > 0).then(|| NameBlock::from_parts(count, &[&self.entries]));
        self.entries.clear();
        block
    }
}
