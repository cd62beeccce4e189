//! A hash table that is split into parts which grow independently. Resizing a single table with a
//! million entries would stall the shard for about 200 ms.

use hashbrown::HashTable;

const PARTS: usize = 256;

/// A hash table that resizes in small steps. It allocates nothing until the first insertion.
#[derive(Debug)]
pub(super) struct SplitTable<T> {
    parts: Vec<HashTable<T>>,
    len: usize,
}

impl<T> Default for SplitTable<T> {
    fn default() -> Self {
        Self { parts: Vec::new(), len: 0 }
    }
}

/// Returns the part for a hash. It uses the middle bits, because each part's table uses the lowest
/// and highest.
///
/// The distribution is deliberately uneven, with the last part getting twice as many entries as the
/// first. Parts of equal size would all resize at about the same time.
const fn part(hash: u64) -> usize {
    let share = (hash >> 32) & 0xffff;
    ((share * (0x4_0000 - share) * PARTS as u64 / 3) >> 32) as usize
}

impl<T: Eq> SplitTable<T> {
    pub(super) const fn len(&self) -> usize {
        self.len
    }

    /// Returns the entries that may have this hash.
    pub(super) fn candidates(&self, hash: u64) -> impl Iterator<Item = &T> {
        self.parts.get(part(hash)).into_iter().flat_map(move |table| table.iter_hash(hash))
    }

    /// Adds an entry that is not in the table yet.
    pub(super) fn insert(&mut self, entry: T, hash_of: impl Fn(&T) -> u64) {
        self.parts.resize_with(PARTS, HashTable::new);
        let hash = hash_of(&entry);
        self.parts[part(hash)].insert_unique(hash, entry, hash_of);
        self.len += 1;
    }

    /// Removes an entry if it exists, and shrinks a part that is mostly empty.
    pub(super) fn remove(&mut self, entry: &T, hash_of: impl Fn(&T) -> u64) {
        let hash = hash_of(entry);
        if let Some(table) = self.parts.get_mut(part(hash))
            && let Ok(found) = table.find_entry(hash, |it| it == entry)
        {
            found.remove();
            self.len -= 1;
            if table.len() < table.num_buckets() / 8 {
                table.shrink_to(2 * table.len(), hash_of);
            }
        }
    }

    /// Returns the total capacity of all parts.
    #[cfg(test)]
    pub(super) fn capacity(&self) -> usize {
        self.parts.iter().map(HashTable::capacity).sum()
    }
}
