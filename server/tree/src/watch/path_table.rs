//! Interns the watched paths: each is stored once and has a small id.

use super::path_arena::{LONG_PATH_BYTES, PathArena, PathId};
use super::path_hashing::PathHashing;
use super::split::SplitTable;

/// The memory of a path without its text: its slot in the arena and its entry in the hash table.
const PATH_BYTES: usize = 20;

/// The additional memory of a path that has an allocation of its own.
const LONG_PATH_ENTRY_BYTES: usize = 64;

/// Returns the approximate memory of a path of `length` bytes.
pub(super) const fn path_bytes(length: usize) -> usize {
    // The allocator rounds the text of a page up by an eighth on average.
    PATH_BYTES + length + if length < LONG_PATH_BYTES { length / 8 } else { LONG_PATH_ENTRY_BYTES }
}

/// Maps between paths and their ids.
#[derive(Debug, Default)]
pub(super) struct PathTable {
    pub(super) hashing: PathHashing,
    pub(super) ids: SplitTable<PathId>,
    arena: PathArena,
    bytes: usize,
}

impl PathTable {
    pub(super) fn new(hash_seed: u64) -> Self {
        Self { hashing: PathHashing::new(hash_seed), ..Self::default() }
    }

    pub(super) const fn len(&self) -> usize {
        self.ids.len()
    }

    /// Returns the approximate memory of all paths.
    pub(super) const fn bytes(&self) -> usize {
        self.bytes
    }

    pub(super) fn text(&self, id: PathId) -> &str {
        self.arena.text(id)
    }

    pub(super) fn length(&self, id: PathId) -> usize {
        self.arena.length(id)
    }

    /// Returns the lower half of a path's hash.
    pub(super) fn hash(&self, id: PathId) -> u32 {
        self.arena.hash(id)
    }

    /// Returns the paths that may have this hash, in no particular order.
    pub(super) fn candidates(&self, hash: u64) -> impl Iterator<Item = PathId> {
        let hash = hash as u32;
        self.ids.candidates(widen(hash)).copied().filter(move |id| self.arena.hash(*id) == hash)
    }

    pub(super) fn find(&self, path: &str) -> Option<PathId> {
        self.find_hashed(path, self.hashing.hash(path))
    }

    fn find_hashed(&self, path: &str, hash: u64) -> Option<PathId> {
        self.candidates(hash).find(|id| self.text(*id) == path)
    }

    /// Returns the id of a path, which must not be empty. Adds the path if it is new.
    pub(super) fn intern(&mut self, path: &str) -> PathId {
        let hash = self.hashing.hash(path);
        self.find_hashed(path, hash).unwrap_or_else(|| {
            let id = self.arena.insert(path, hash as u32);
            self.ids.insert(id, |id| widen(self.arena.hash(*id)));
            self.bytes += path_bytes(path.len());
            id
        })
    }

    pub(super) fn remove(&mut self, id: PathId) {
        self.bytes -= path_bytes(self.arena.length(id));
        self.ids.remove(&id, |id| widen(self.arena.hash(*id)));
        self.arena.remove(id);
    }
}

/// Spreads the stored half of a hash over the 64 bits that the hash table uses. The factor is that
/// of Fibonacci hashing.
fn widen(hash: u32) -> u64 {
    u64::from(hash).wrapping_mul(0x9e37_79b9_7f4a_7c15)
}
