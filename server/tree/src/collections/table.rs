//! A copy-on-write array, and the allocation of its indexes.
//!
//! The array consists of reference-counted chunks. A clone copies one pointer per chunk, and a
//! later write copies only the chunk that it touches.

use std::sync::Arc;

/// The number of items per chunk. A higher value makes a clone cheaper, and a lower value makes
/// the first write after it cheaper.
const CHUNK: usize = 256;

/// A copy-on-write array with gaps.
#[derive(Clone)]
pub(crate) struct Table<T> {
    chunks: Vec<Arc<[Option<T>; CHUNK]>>,
    copied_bytes: u64,
}

impl<T: Clone> Default for Table<T> {
    fn default() -> Self {
        Self::new()
    }
}

impl<T: Clone> Table<T> {
    pub(crate) const fn new() -> Self {
        Self { chunks: Vec::new(), copied_bytes: 0 }
    }

    /// Returns a running total of the chunks that were copied because a clone shared them.
    pub(crate) const fn copied_bytes(&self) -> u64 {
        self.copied_bytes
    }

    #[inline]
    fn chunk_mut(&mut self, chunk: usize) -> &mut [Option<T>; CHUNK] {
        let chunk = &mut self.chunks[chunk];
        if Arc::strong_count(chunk) > 1 {
            self.copied_bytes += size_of_val(&**chunk) as u64;
        }
        Arc::make_mut(chunk)
    }

    #[inline]
    pub(crate) fn get(&self, number: u32) -> &T {
        let (chunk, at) = split(number);
        self.chunks[chunk][at].as_ref().expect("the number is in use")
    }

    /// Returns an item, or `None` if the number is not in use.
    pub(crate) fn find(&self, number: u32) -> Option<&T> {
        let (chunk, at) = split(number);
        self.chunks.get(chunk)?[at].as_ref()
    }

    /// Returns an item for mutation. Its chunk is copied first if a clone shares it.
    #[inline]
    pub(crate) fn get_mut(&mut self, number: u32) -> &mut T {
        let (chunk, at) = split(number);
        self.chunk_mut(chunk)[at].as_mut().expect("the number is in use")
    }

    /// Returns an item for mutation, unless a clone shares its chunk.
    #[inline]
    pub(crate) fn get_unshared(&mut self, number: u32) -> Option<&mut T> {
        let (chunk, at) = split(number);
        Arc::get_mut(&mut self.chunks[chunk])?[at].as_mut()
    }

    pub(crate) fn set(&mut self, number: u32, item: T) {
        let (chunk, at) = split(number);
        while self.chunks.len() <= chunk {
            self.chunks.push(Arc::new([const { None }; CHUNK]));
        }
        self.chunk_mut(chunk)[at] = Some(item);
    }

    pub(crate) fn take(&mut self, number: u32) -> T {
        let (chunk, at) = split(number);
        self.chunk_mut(chunk)[at].take().expect("the number is in use")
    }
}

#[inline]
const fn split(number: u32) -> (usize, usize) {
    (number as usize / CHUNK, number as usize % CHUNK)
}

/// Allocates the numbers of a [`Table`], and reuses the released ones.
#[derive(Debug, Default)]
pub(crate) struct Numbers {
    next: u32,
    free: Vec<u32>,
}

impl Numbers {
    pub(crate) fn allocate(&mut self) -> u32 {
        self.free.pop().unwrap_or_else(|| {
            self.next = self.next.checked_add(1).expect("2^32 items do not fit in memory");
            self.next - 1
        })
    }

    pub(crate) fn release(&mut self, number: u32) {
        self.free.push(number);
    }
}
