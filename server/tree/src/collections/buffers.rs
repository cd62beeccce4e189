//! Allocates the pages of records and the large values, so that removals in any order return their
//! memory.
//!
//! The allocator keeps blocks of one size together, and cannot use their memory for another size
//! while one of them is in use. Freeing nine values of ten at random would then return nothing.
//! Buffers of one size are instead freed in the reverse order of their allocation: the contents of
//! the newest one move into a released one, and the newest one is freed.
//!
//! A released buffer stays in the pool while a frozen tree or a response shares it. The pool
//! therefore knows how much memory those retain.

use std::collections::VecDeque;
use std::sync::Arc;
use std::{iter, mem};

use crate::collections::table::{Numbers, Table};
use crate::memory;

/// Released buffers are kept for reuse while the used ones take this many times their memory. A
/// steady mix of writes then moves nothing.
const USED_PER_RELEASED_MIN: u64 = 128;

/// A number or a position that no buffer has.
const NONE: u32 = u32::MAX;

/// A copy-on-write buffer that fills one of the allocator's blocks.
#[derive(Clone, Debug)]
pub(crate) struct Buffer {
    pub(crate) bytes: Arc<[u8]>,
    /// The size of the value, or of each slot of a page.
    pub(crate) len: usize,
}

/// Buffers by their numbers. `clone` freezes them.
pub(crate) type Buffers = Table<Buffer>;

/// The buffers of one block size.
#[derive(Default)]
struct SizeClass {
    /// The numbers of the buffers in the order of allocation, with [`NONE`] for a released one.
    numbers: Vec<u32>,
    /// The released buffers, each with the position that it had in `numbers`.
    released: VecDeque<(u32, Arc<[u8]>)>,
}

impl SizeClass {
    fn is_vacant(&self, position: u32) -> bool {
        self.numbers.get(position as usize) == Some(&NONE)
    }
}

/// Tracks the order in which the live tree's [`Buffers`] were allocated.
#[derive(Default)]
pub(crate) struct BufferPool {
    classes: Vec<SizeClass>,
    numbers: Numbers,
    /// The position of each buffer in its class, by number.
    positions: Vec<u32>,
    used_bytes: u64,
    released_bytes: u64,
    /// The class that was compacted last.
    last_class: usize,
}

/// Returns the index of the class of a block. There are four sizes per power of two.
const fn class_of(block_bytes: u64) -> usize {
    let power = block_bytes.ilog2();
    4 * power as usize + (block_bytes >> (power - 2)) as usize % 4
}

fn is_shared(bytes: &Arc<[u8]>) -> bool {
    Arc::strong_count(bytes) > 1
}

fn unshared(bytes: &mut Arc<[u8]>) -> &mut [u8] {
    Arc::get_mut(bytes).expect("only the live tree refers to the buffer")
}

impl BufferPool {
    /// Returns the memory of the buffers that are in use.
    pub(crate) const fn used_bytes(&self) -> u64 {
        self.used_bytes
    }

    /// Returns the memory of the buffers that are released but not freed.
    pub(crate) const fn released_bytes(&self) -> u64 {
        self.released_bytes
    }

    /// Adds a buffer of at least `capacity` bytes that starts with `contents`. Returns its number.
    pub(crate) fn add(
        &mut self,
        buffers: &mut Buffers,
        capacity: usize,
        contents: &[u8],
        len: usize,
    ) -> u32 {
        let number = self.numbers.allocate();
        if self.positions.len() <= number as usize {
            self.positions.push(NONE);
        }
        buffers.set(number, Buffer { bytes: self.allocate(number, capacity, contents), len });
        number
    }

    /// Removes a buffer, and returns its `len`.
    pub(crate) fn remove(&mut self, buffers: &mut Buffers, number: u32) -> usize {
        let Buffer { bytes, len } = buffers.take(number);
        self.release(self.positions[number as usize], bytes);
        self.numbers.release(number);
        len
    }

    /// Returns the bytes of a buffer for mutation. They are copied first if they are shared.
    #[inline]
    pub(crate) fn make_mut<'a>(&mut self, buffers: &'a mut Buffers, number: u32) -> &'a mut [u8] {
        let bytes = &mut buffers.get_mut(number).bytes;
        if is_shared(bytes) {
            let position = self.positions[number as usize];
            let copy = self.allocate(number, bytes.len(), bytes);
            self.release(position, mem::replace(bytes, copy));
        }
        unshared(bytes)
    }

    fn allocate(&mut self, number: u32, capacity: usize, contents: &[u8]) -> Arc<[u8]> {
        let block_bytes = memory::block_for(capacity);
        if self.classes.len() <= class_of(block_bytes) {
            self.classes.resize_with(class_of(block_bytes) + 1, SizeClass::default);
        }
        let class = &mut self.classes[class_of(block_bytes)];
        let reused = class.released.pop_back_if(|(_, bytes)| !is_shared(bytes));
        self.released_bytes -= if reused.is_some() { block_bytes } else { 0 };
        self.used_bytes += block_bytes;
        let new = || (NONE, iter::repeat_n(0, memory::capacity_of(block_bytes)).collect());
        let (mut position, mut bytes) = reused.unwrap_or_else(new);
        if !class.is_vacant(position) {
            position = u32::try_from(class.numbers.len()).expect("a class has fewer than 2^32");
            class.numbers.push(NONE);
        }
        class.numbers[position as usize] = number;
        self.positions[number as usize] = position;
        unshared(&mut bytes)[..contents.len()].copy_from_slice(contents);
        bytes
    }

    fn release(&mut self, position: u32, bytes: Arc<[u8]>) {
        let block_bytes = memory::block_for(bytes.len());
        let class = &mut self.classes[class_of(block_bytes)];
        class.numbers[position as usize] = NONE;
        class.released.push_back((position, bytes));
        self.used_bytes -= block_bytes;
        self.released_bytes += block_bytes;
    }

    /// Whether more buffers are released than are kept for reuse.
    #[inline]
    pub(crate) const fn needs_compaction(&self) -> bool {
        self.released_bytes * USED_PER_RELEASED_MIN > self.used_bytes
    }

    /// Examines up to `steps` released buffers, and frees one for each that is not shared. Stops
    /// early after it has copied `bytes_max`.
    #[inline]
    pub(crate) fn compact(&mut self, buffers: &mut Buffers, steps: usize, bytes_max: usize) {
        let mut copied_bytes = 0;
        for _ in 0..steps {
            if !self.needs_compaction() || copied_bytes >= bytes_max {
                return;
            }
            copied_bytes += self.compact_one(buffers);
        }
    }

    /// Examines the oldest released buffer of the next class. Returns the bytes that it copied.
    fn compact_one(&mut self, buffers: &mut Buffers) -> usize {
        let mut order = (self.last_class + 1..self.classes.len()).chain(0..=self.last_class);
        let next = order.find(|class| !self.classes[*class].released.is_empty());
        self.last_class = next.expect("a buffer is released");
        let class = &mut self.classes[self.last_class];
        let (mut position, mut bytes) = class.released.pop_front().expect("the class has one");
        while class.numbers.pop_if(|number| *number == NONE).is_some() {}
        let mut copied_bytes = 0;
        if !is_shared(&bytes) && class.is_vacant(position) {
            let number = class.numbers.pop().expect("a used buffer follows the vacant position");
            let newest = &mut buffers.get_mut(number).bytes;
            unshared(&mut bytes).copy_from_slice(newest);
            mem::swap(newest, &mut bytes);
            class.numbers[position as usize] = number;
            self.positions[number as usize] = mem::replace(&mut position, NONE);
            copied_bytes = bytes.len();
        }
        if is_shared(&bytes) {
            class.released.push_back((position, bytes));
        } else {
            self.released_bytes -= memory::block_for(bytes.len());
        }
        copied_bytes
    }
}

#[cfg(test)]
mod tests {
    use std::collections::{BTreeMap, BTreeSet};

    use super::*;

    #[derive(Default)]
    struct Values {
        pool: BufferPool,
        buffers: Buffers,
        expected: BTreeMap<u32, Vec<u8>>,
    }

    impl Values {
        fn add(&mut self, seed: usize, len: usize) -> u32 {
            let value = seed.to_le_bytes().repeat(len / 8);
            let number = self.pool.add(&mut self.buffers, len, &value, value.len());
            self.expected.insert(number, value);
            number
        }

        fn remove(&mut self, number: u32) {
            self.pool.remove(&mut self.buffers, number);
            self.expected.remove(&number);
            self.pool.compact(&mut self.buffers, 2, usize::MAX);
        }

        fn addresses(&self) -> Vec<*const u8> {
            self.expected.keys().map(|number| self.buffers.get(*number).bytes.as_ptr()).collect()
        }
    }

    fn check(buffers: &Buffers, expected: &BTreeMap<u32, Vec<u8>>) {
        for (number, value) in expected {
            let Buffer { bytes, len } = buffers.get(*number);
            assert_eq!(bytes[..*len], value[..]);
        }
    }

    #[test]
    fn scattered_removals_leave_only_the_oldest_buffers_even_while_frozen() {
        for is_frozen in [false, true] {
            let mut values = Values::default();
            (0..1000).for_each(|seed| _ = values.add(seed, 1000));
            let oldest = BTreeSet::from_iter(values.addresses().into_iter().take(100));
            let frozen = is_frozen.then(|| values.buffers.clone());
            (0..900).for_each(|step| values.remove(step * 7919 % 1000));
            assert_eq!(values.pool.released_bytes(), if is_frozen { 900 * 1024 } else { 0 });
            drop(frozen);
            values.pool.compact(&mut values.buffers, usize::MAX, usize::MAX);
            assert_eq!(BTreeSet::from_iter(values.addresses()), oldest);
            check(&values.buffers, &values.expected);
        }
    }

    #[test]
    fn buffers_match_a_model_and_their_clones_stay_unchanged() {
        let (mut values, mut clones) = (Values::default(), VecDeque::new());
        for step in 0..20_000_usize {
            let random = crc32fast::hash(&step.to_le_bytes()) as usize;
            let count = values.expected.len();
            if count == 0 || random % 4 < 1 + step / 500 % 2 * 2 {
                values.add(step, 520 + random / 4 % 3000);
            } else {
                values.remove(*values.expected.keys().nth(random / 4 % count).unwrap());
            }
            if step % 173 == 0 {
                clones.push_back((values.buffers.clone(), values.expected.clone()));
            }
            if let Some((buffers, expected)) = clones.pop_front_if(|_| step % 151 == 0) {
                check(&buffers, &expected);
            }
        }
        clones.clear();
        values.expected.clone().into_keys().for_each(|number| values.remove(number));
        values.pool.compact(&mut values.buffers, usize::MAX, usize::MAX);
        assert_eq!((values.pool.used_bytes, values.pool.released_bytes), (0, 0));
    }
}
