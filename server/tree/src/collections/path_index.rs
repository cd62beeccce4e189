//! A copy-on-write hash index from the hashes of paths to the locations of their records.
//!
//! The index grows by linear hashing. An insertion splits at most one bucket, so the index is never
//! rehashed all at once. A bucket is a small table with linear probing, which is resized on its
//! own. The first write to a bucket after a freeze copies it.
//!
//! The index offers no iteration, so the hash order is never observable.

use std::hint::black_box;
use std::iter;
use std::sync::Arc;

use crate::collections::pages::Location;
use crate::collections::table::Table;
use crate::memory;

/// The average number of entries per bucket. A higher value shrinks the table of buckets, which
/// should fit in the CPU cache. A lower value makes the first write after a freeze cheaper.
const LOAD: usize = 192;

/// The low bits of `hash` select the bucket, and the high bits select the position in it.
#[derive(Clone, Copy, PartialEq, Eq)]
struct HashedLocation {
    hash: u32,
    at: Location,
}

const VACANT: HashedLocation = HashedLocation { hash: 0, at: Location::NONE };

#[derive(Clone)]
struct Bucket {
    /// At least a fifth of the entries are vacant, which keeps probe sequences short.
    entries: Arc<[HashedLocation]>,
    len: usize,
}

/// Returns the position at which the probing for `hash` starts.
#[inline]
const fn home(hash: u32, capacity: usize) -> usize {
    ((hash as u64 * capacity as u64) >> 32) as usize
}

#[inline]
const fn next(position: usize, capacity: usize) -> usize {
    if position + 1 == capacity { 0 } else { position + 1 }
}

/// Returns the position of `wanted`, probing from the home of `hash`. It must be in `entries`.
#[inline]
fn position_of(entries: &[HashedLocation], hash: u32, wanted: HashedLocation) -> usize {
    let mut position = home(hash, entries.len());
    while entries[position] != wanted {
        assert!(entries[position] != VACANT, "every record is in the index");
        position = next(position, entries.len());
    }
    position
}

impl Bucket {
    /// Creates a bucket with room for more entries, and for at least `expected`. It fills a block
    /// of the allocator.
    fn new(entries: &[HashedLocation], expected: usize) -> Self {
        let len = entries.len();
        let slots = (len * 3 / 2 + 3).max(expected * 4 / 3);
        let block_bytes = memory::shared(slots * size_of::<HashedLocation>());
        let capacity = memory::capacity_of(block_bytes) / size_of::<HashedLocation>();
        let mut table: Arc<[HashedLocation]> = iter::repeat_n(VACANT, capacity).collect();
        let slots = Arc::make_mut(&mut table);
        entries.iter().for_each(|entry| slots[position_of(slots, entry.hash, VACANT)] = *entry);
        Self { entries: table, len }
    }

    /// Returns a new bucket with the entries whose hashes satisfy `keep`.
    fn rebuilt(&self, expected: usize, keep: impl Fn(u32) -> bool) -> Self {
        // The CPU cannot predict which entries are kept, so the loop does not branch on that.
        let (mut kept, mut len) = (vec![VACANT; self.len + 1], 0);
        for entry in &*self.entries {
            kept[len] = *entry;
            len += usize::from((entry.at != Location::NONE) & keep(entry.hash));
        }
        Self::new(&kept[..len], expected)
    }

    #[inline]
    fn insert(&mut self, entry: HashedLocation) {
        if (self.len + 1) * 5 > self.entries.len() * 4 {
            *self = self.rebuilt(0, |_| true);
        }
        let entries = Arc::make_mut(&mut self.entries);
        entries[position_of(entries, entry.hash, VACANT)] = entry;
        self.len += 1;
    }

    /// Removes an entry, and moves later ones back so that no probe sequence has a gap.
    fn remove(&mut self, entry: HashedLocation) {
        let entries = Arc::make_mut(&mut self.entries);
        let capacity = entries.len();
        let distance = |from, to| if from <= to { to - from } else { to + capacity - from };
        let mut gap = position_of(entries, entry.hash, entry);
        let mut position = next(gap, capacity);
        while entries[position] != VACANT {
            let home = home(entries[position].hash, capacity);
            if distance(home, position) >= distance(gap, position) {
                entries[gap] = entries[position];
                gap = position;
            }
            position = next(position, capacity);
        }
        entries[gap] = VACANT;
        self.len -= 1;
        if (self.len + 2) * 3 < capacity {
            *self = self.rebuilt(0, |_| true);
        }
    }
}

/// A persistent multimap from hashes to locations. `clone` freezes it.
#[derive(Clone)]
pub(crate) struct PathIndex {
    buckets: Table<Bucket>,
    bucket_count: u32,
    /// One less than the power of two that is at least `bucket_count`.
    mask: u32,
    len: usize,
    copied_bytes: u64,
}

impl PathIndex {
    pub(crate) fn new() -> Self {
        let mut buckets = Table::new();
        buckets.set(0, Bucket::new(&[], 0));
        Self { buckets, bucket_count: 1, mask: 0, len: 0, copied_bytes: 0 }
    }

    pub(crate) const fn len(&self) -> usize {
        self.len
    }

    /// Returns a running total of the memory that changes have left to clones.
    pub(crate) const fn copied_bytes(&self) -> u64 {
        self.copied_bytes + self.buckets.copied_bytes()
    }

    /// Returns a bucket that the caller changes.
    #[inline]
    fn bucket_mut(&mut self, number: u32) -> &mut Bucket {
        let bucket = self.buckets.get_mut(number);
        if Arc::strong_count(&bucket.entries) > 1 {
            self.copied_bytes += memory::shared(size_of_val(&*bucket.entries));
        }
        bucket
    }

    /// A bucket that has not been split in this round covers two values of the masked hash.
    #[inline]
    const fn bucket_of(&self, hash: u32) -> u32 {
        let bucket = hash & self.mask;
        if bucket < self.bucket_count { bucket } else { hash & (self.mask / 2) }
    }

    /// Returns the first entry that a search for `hash` examines, without reading it.
    #[inline]
    pub(crate) fn first_probe(&self, hash: u32) -> &u32 {
        let entries = &*self.buckets.get(self.bucket_of(hash)).entries;
        &entries[home(hash, entries.len())].hash
    }

    /// Passes each location with this hash to `check`, and returns its first result.
    #[inline]
    pub(crate) fn find<T>(&self, hash: u32, check: impl Fn(Location) -> Option<T>) -> Option<T> {
        let entries = &*self.buckets.get(self.bucket_of(hash)).entries;
        let mut position = home(hash, entries.len());
        loop {
            let entry = entries[position];
            if entry.at == Location::NONE {
                return None;
            }
            if entry.hash == hash
                && let Some(found) = check(entry.at)
            {
                return Some(found);
            }
            position = next(position, entries.len());
        }
    }

    #[inline]
    pub(crate) fn insert(&mut self, hash: u32, at: Location) {
        self.bucket_mut(self.bucket_of(hash)).insert(HashedLocation { hash, at });
        self.len += 1;
        if self.len > self.bucket_count as usize * LOAD {
            self.split_one();
        }
    }

    /// Makes room for `len` entries in all. Growing to that size bucket by bucket would move each
    /// entry several times. This visits every bucket, so only a tree that is being loaded uses it.
    pub(crate) fn reserve(&mut self, len: usize) {
        while len > self.bucket_count as usize * LOAD {
            self.split_one();
        }
        let half = self.mask / 2 + 1;
        for number in 0..self.bucket_count {
            let is_split = number >= half || number + half < self.bucket_count;
            let expected = len / half as usize / if is_split { 2 } else { 1 };
            let bucket = self.buckets.get_mut(number);
            *bucket = bucket.rebuilt(expected, |_| true);
        }
    }

    /// Inserts a few entries. Their cache misses overlap, because all are read before any is added.
    pub(crate) fn insert_batch(&mut self, batch: &[(u32, Location)]) {
        black_box(batch.iter().fold(0, |all, (hash, _)| {
            let references = Arc::strong_count(&self.buckets.get(self.bucket_of(*hash)).entries);
            all ^ references ^ *self.first_probe(*hash) as usize
        }));
        batch.iter().for_each(|(hash, at)| self.insert(*hash, *at));
    }

    pub(crate) fn remove(&mut self, hash: u32, at: Location) {
        self.bucket_mut(self.bucket_of(hash)).remove(HashedLocation { hash, at });
        self.len -= 1;
    }

    /// Records that a record has moved.
    pub(crate) fn relocate(&mut self, hash: u32, from: Location, to: Location) {
        let entries = Arc::make_mut(&mut self.bucket_mut(self.bucket_of(hash)).entries);
        entries[position_of(entries, hash, HashedLocation { hash, at: from })].at = to;
    }

    /// Performs one step of linear hashing: moves about half of the next bucket's entries to a new
    /// bucket.
    fn split_one(&mut self) {
        let new = self.bucket_count;
        self.bucket_count += 1;
        self.mask = self.bucket_count.next_power_of_two() - 1;
        let (mask, old) = (self.mask, new & (self.mask / 2));
        let both = self.bucket_mut(old).clone();
        for number in [old, new] {
            self.buckets.set(number, both.rebuilt(0, |hash| hash & mask == number));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Pairs of numbers have the same hash.
    fn hash(number: u32) -> u32 {
        crc32fast::hash(&(number / 2).to_le_bytes())
    }

    fn contains(index: &PathIndex, number: u32, slot: u32) -> bool {
        index.find(hash(number), |at| (at == Location::new(number, slot)).then_some(())).is_some()
    }

    #[test]
    fn reserved_index_keeps_its_entries_and_needs_no_more_buckets() {
        for (before, after) in [(0, 10), (100, 5_000), (3_000, 4_000), (4_000, 3_000)] {
            let mut index = PathIndex::new();
            (0..before).for_each(|number| index.insert(hash(number), Location::new(number, 0)));
            index.reserve(after as usize);
            let buckets = index.bucket_count;
            (before..after).for_each(|number| index.insert(hash(number), Location::new(number, 0)));
            assert_eq!(index.bucket_count, buckets);
            assert!((0..before.max(after)).all(|number| contains(&index, number, 0)));
        }
    }

    #[test]
    fn index_finds_every_entry_while_it_grows_and_shrinks() {
        let (mut index, count) = (PathIndex::new(), 150_000);
        (0..count).for_each(|number| index.insert(hash(number), Location::new(number, 0)));
        let frozen = index.clone();
        for number in 0..count {
            let at = Location::new(number, 0);
            match number % 7 {
                0 => index.relocate(hash(number), at, Location::new(number, 1)),
                _ => index.remove(hash(number), at),
            }
        }
        assert_eq!(index.len(), count.div_ceil(7) as usize);
        for number in 0..count {
            assert!(contains(&frozen, number, 0) && !contains(&frozen, number, 1));
            assert!(!contains(&index, number, 0));
            assert_eq!(contains(&index, number, 1), number % 7 == 0);
        }
    }
}
