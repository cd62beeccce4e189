//! Stores small records in copy-on-write pages, without an allocation or a pointer per record.
//!
//! A page holds slots of one size, and the pages of one size form a dense array. A new record is
//! appended. A removed record leaves a hole, into which [compaction](PageAllocator::compact) moves
//! the last record. Memory is therefore returned whichever records are removed.
//!
//! Copying a shared page for each changed record would soon double the memory while a snapshot is
//! written. A record in a shared page is instead appended again, and its hole is filled once the
//! page is unshared.

use std::collections::BTreeSet;
use std::sync::Arc;

use crate::collections::buffers::{Buffer, BufferPool, Buffers};
use crate::memory;

/// A page fills one of the allocator's blocks.
const PAGE_BYTES: usize = memory::capacity_of(16 * 1024);

/// Slot sizes are multiples of this. A larger step wastes more of each slot, and a smaller one
/// moves a record more often when its size changes.
const SLOT_STEP_BYTES: usize = 8;

/// The bits of a [`Location`] that select the slot. They suffice for slots of 32 bytes, and leave
/// page numbers for 128 GiB.
const SLOT_BITS: u32 = 9;

/// Shared pages are copied to fill their holes once the records take less than this many times the
/// memory of the holes. Otherwise, overlapping frozen trees would let the holes grow without limit.
const RECORDS_PER_HOLE_MIN: u64 = 4;

/// The page and slot of a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Location(u32);

impl Location {
    /// A location that no record has, because no page has that many slots.
    pub(crate) const NONE: Self = Self(u32::MAX);

    pub(crate) const fn new(page: u32, slot: u32) -> Self {
        assert!(page < 1 << (32 - SLOT_BITS), "the tree has more than 128 GiB of records");
        Self(page << SLOT_BITS | slot)
    }

    const fn page(self) -> u32 {
        self.0 >> SLOT_BITS
    }

    const fn slot(self) -> usize {
        (self.0 % (1 << SLOT_BITS)) as usize
    }
}

/// The pages of all records. `clone` freezes them.
#[derive(Clone)]
pub(crate) struct Pages(Buffers);

impl Pages {
    pub(crate) const fn new() -> Self {
        Self(Buffers::new())
    }

    /// Returns a record, followed by the padding of its slot.
    #[inline]
    pub(crate) fn get(&self, at: Location) -> &[u8] {
        let Buffer { bytes, len: slot_bytes } = self.0.get(at.page());
        &bytes[at.slot() * slot_bytes..][..*slot_bytes]
    }

    /// Replaces a record in place. Returns false if its page is shared or has another slot size.
    #[inline]
    pub(crate) fn overwrite(&mut self, at: Location, record: &[u8]) -> bool {
        let size = slot_bytes(record.len());
        let slot = self.unshared_slot(at).filter(|slot| slot.len() == size);
        slot.map(|slot| slot[..record.len()].copy_from_slice(record)).is_some()
    }

    /// Returns a slot for writing, unless a frozen tree shares its page.
    #[inline]
    pub(crate) fn unshared_slot(&mut self, at: Location) -> Option<&mut [u8]> {
        let Buffer { bytes, len: slot_bytes } = self.0.get_unshared(at.page())?;
        Some(&mut Arc::get_mut(bytes)?[at.slot() * *slot_bytes..][..*slot_bytes])
    }

    /// Writes a record. Its page is copied first if it is shared.
    #[inline]
    fn write(&mut self, pool: &mut BufferPool, at: Location, record: &[u8]) {
        let page = pool.make_mut(&mut self.0, at.page());
        page[at.slot() * slot_bytes(record.len())..][..record.len()].copy_from_slice(record);
    }
}

/// Returns the size of the slot for a record of `record_bytes`.
pub(crate) const fn slot_bytes(record_bytes: usize) -> usize {
    record_bytes.next_multiple_of(SLOT_STEP_BYTES)
}

/// The pages with one slot size. All but the last are full.
#[derive(Default)]
struct SizeClass {
    pages: Vec<u32>,
    /// The number of slots that are in use in the last page.
    slots_in_last: u32,
}

impl SizeClass {
    fn last(&self) -> Location {
        Location::new(*self.pages.last().expect("the class has a slot"), self.slots_in_last - 1)
    }
}

/// The result of one step of compaction.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Compacted {
    /// No hole can be filled at present.
    Nothing,
    /// A hole was at the end of its array, and was dropped.
    Trimmed,
    /// A record has moved into a hole.
    Moved { from: Location, to: Location },
}

/// Tracks which slots of the live tree's [`Pages`] are in use.
#[derive(Default)]
pub(crate) struct PageAllocator {
    /// The classes, indexed by their slot size in steps.
    classes: Vec<SizeClass>,
    pool: BufferPool,
    holes: BTreeSet<Location>,
    hole_bytes: u64,
    record_bytes: u64,
}

impl PageAllocator {
    /// Returns the size of all slots that hold a record.
    pub(crate) const fn record_bytes(&self) -> u64 {
        self.record_bytes
    }

    /// Returns the memory of the holes, and of the pages that are released but not freed.
    pub(crate) const fn retained_bytes(&self) -> u64 {
        self.hole_bytes + self.pool.released_bytes()
    }

    /// Frees released pages, as [`BufferPool::compact`] does. No location changes.
    #[inline]
    pub(crate) fn free_pages(&mut self, pages: &mut Pages, steps: usize, bytes_max: usize) {
        self.pool.compact(&mut pages.0, steps, bytes_max);
    }

    /// Stores a record of at least 32 bytes.
    #[inline]
    pub(crate) fn append(&mut self, pages: &mut Pages, record: &[u8]) -> Location {
        let size = slot_bytes(record.len());
        if self.classes.len() <= size / SLOT_STEP_BYTES {
            self.classes.resize_with(size / SLOT_STEP_BYTES + 1, SizeClass::default);
        }
        let class = &mut self.classes[size / SLOT_STEP_BYTES];
        if class.pages.is_empty() || (class.slots_in_last as usize + 1) * size > PAGE_BYTES {
            class.pages.push(self.pool.add(&mut pages.0, PAGE_BYTES, &[], size));
            class.slots_in_last = 0;
        }
        class.slots_in_last += 1;
        self.record_bytes += size as u64;
        pages.write(&mut self.pool, class.last(), record);
        class.last()
    }

    /// Marks a slot as a hole.
    pub(crate) fn release(&mut self, pages: &Pages, at: Location) {
        let size = pages.get(at).len() as u64;
        self.holes.insert(at);
        self.record_bytes -= size;
        self.hole_bytes += size;
    }

    /// Removes at most one hole. `scratch` is overwritten.
    #[inline]
    pub(crate) fn compact(&mut self, pages: &mut Pages, scratch: &mut Vec<u8>) -> Compacted {
        let Some(&hole) = self.holes.first() else { return Compacted::Nothing };
        let may_wait = self.hole_bytes * RECORDS_PER_HOLE_MIN <= self.record_bytes;
        if may_wait && pages.unshared_slot(hole).is_none() {
            return Compacted::Nothing;
        }
        let size = pages.get(hole).len();
        let last = self.classes[size / SLOT_STEP_BYTES].last();
        let compacted = if self.holes.remove(&last) {
            Compacted::Trimmed
        } else {
            scratch.clear();
            scratch.extend_from_slice(pages.get(last));
            pages.write(&mut self.pool, hole, scratch);
            self.holes.pop_first();
            Compacted::Moved { from: last, to: hole }
        };
        self.drop_last_slot(pages, size);
        compacted
    }

    fn drop_last_slot(&mut self, pages: &mut Pages, size: usize) {
        let class = &mut self.classes[size / SLOT_STEP_BYTES];
        self.hole_bytes -= size as u64;
        class.slots_in_last -= 1;
        if class.slots_in_last == 0 {
            let number = class.pages.pop().expect("the class had a slot");
            self.pool.remove(&mut pages.0, number);
            class.slots_in_last = (PAGE_BYTES / size) as u32;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const RECORD_BYTES: usize = 160;
    const PER_PAGE: usize = PAGE_BYTES / RECORD_BYTES;

    /// Records that start with their index in `locations`.
    struct Records {
        pages: Pages,
        allocator: PageAllocator,
        locations: Vec<Location>,
    }

    fn record(number: usize, version: u8) -> [u8; RECORD_BYTES] {
        let mut record = [version; RECORD_BYTES];
        record[..8].copy_from_slice(&number.to_le_bytes());
        record
    }

    impl Records {
        fn new(count: usize) -> Self {
            let (mut pages, mut allocator) = (Pages::new(), PageAllocator::default());
            let append = |number| allocator.append(&mut pages, &record(number, 0));
            let locations = (0..count).map(append).collect();
            Self { pages, allocator, locations }
        }

        fn set(&mut self, number: usize, version: u8) {
            let (at, record) = (self.locations[number], record(number, version));
            if !self.pages.overwrite(at, &record) {
                self.allocator.release(&self.pages, at);
                self.locations[number] = self.allocator.append(&mut self.pages, &record);
            }
            self.compact();
        }

        fn compact(&mut self) {
            loop {
                match self.allocator.compact(&mut self.pages, &mut Vec::new()) {
                    Compacted::Nothing => return,
                    Compacted::Trimmed => {}
                    Compacted::Moved { to, .. } => {
                        let number = *self.pages.get(to).first_chunk().unwrap();
                        self.locations[usize::from_le_bytes(number)] = to;
                    }
                }
            }
        }

        fn page_count(&self) -> usize {
            self.allocator.classes.iter().map(|class| class.pages.len()).sum()
        }
    }

    #[test]
    fn scattered_removals_return_their_pages() {
        let mut records = Records::new(100 * PER_PAGE);
        for number in (0..100 * PER_PAGE).filter(|number| number % 10 != 0) {
            records.allocator.release(&records.pages, records.locations[number]);
            records.compact();
        }
        assert_eq!(records.page_count(), 10);
        for number in (0..100 * PER_PAGE).step_by(10) {
            assert_eq!(records.pages.get(records.locations[number]), record(number, 0));
        }
    }

    #[test]
    fn writes_to_frozen_pages_copy_only_their_records() {
        let mut records = Records::new(100 * PER_PAGE);
        let (frozen, frozen_locations) = (records.pages.clone(), records.locations.clone());
        (0..100 * PER_PAGE).step_by(10).for_each(|number| records.set(number, 1));
        assert_eq!(records.page_count(), 110);
        for page in 0..100 {
            assert!(Arc::ptr_eq(&frozen.0.get(page).bytes, &records.pages.0.get(page).bytes));
        }
        for (number, at) in frozen_locations.into_iter().enumerate() {
            assert_eq!(frozen.get(at), record(number, 0));
        }
        drop(frozen);
        records.compact();
        assert_eq!(records.page_count(), 100);
        for (number, at) in records.locations.iter().enumerate() {
            assert_eq!(records.pages.get(*at), record(number, u8::from(number % 10 == 0)));
        }
    }

    #[test]
    fn holes_stay_bounded_while_the_pages_are_always_frozen() {
        let mut records = Records::new(20 * PER_PAGE);
        for step in 0..100 * PER_PAGE {
            let _frozen = records.pages.clone();
            records.set(step * 7919 % (20 * PER_PAGE), 1);
            assert!(records.page_count() <= 25);
        }
    }
}
