//! A copy-on-write hash map from paths to znodes. A lookup costs one hash and a few dependent
//! loads, and freezing the whole map is cheap and never waits for writers.
//!
//! The map has three levels, each behind an `Arc`: chunks of buckets, buckets of znodes, and
//! znodes. Freezing copies the top level, which increments one reference count per chunk (about 30
//! for 10⁶ znodes). A later write copies only what it touches: one chunk (256 reference counts),
//! one bucket (about 130) and the znode.
//!
//! The map grows by linear hashing. An insertion splits at most one bucket, so the map is never
//! rehashed all at once.
//!
//! The map offers no iteration, so the hash order is never observable.

use std::hash::{BuildHasher, Hasher};
use std::sync::Arc;

use foldhash::quality::FixedState;
use hashbrown::HashTable;

use crate::node::Znode;

/// The number of buckets per chunk. The first write to a chunk after a freeze increments this many
/// reference counts.
const CHUNK: usize = 256;
/// The average number of znodes per bucket. A higher value shrinks the upper levels, which should
/// fit in the CPU cache. A lower value makes the first write to a bucket after a freeze cheaper.
const LOAD: usize = 128;

#[derive(Clone, Default)]
struct Bucket {
    table: HashTable<NodeEntry>,
}

/// A znode with the hash of its path. Storing the hash lets a bucket split or grow without reading
/// its znodes.
#[derive(Clone)]
struct NodeEntry {
    hash: u64,
    node: Arc<Znode>,
}

impl NodeEntry {
    fn is(&self, hash: u64, path: &str) -> bool {
        self.hash == hash && *self.node.path == *path
    }
}

/// A persistent hash map from paths to znodes. `clone` freezes it.
#[derive(Clone)]
pub(crate) struct NodeMap {
    chunks: Vec<Arc<Vec<Arc<Bucket>>>>,
    buckets: usize,
    len: usize,
    hasher: FixedState,
}

impl NodeMap {
    pub(crate) fn new(seed: u64) -> Self {
        Self {
            chunks: vec![Arc::new(vec![Arc::default()])],
            buckets: 1,
            len: 0,
            hasher: FixedState::with_seed(seed),
        }
    }

    pub(crate) fn len(&self) -> usize {
        self.len
    }

    /// Returns the hash of `path` for lookups in this map and its clones.
    #[inline]
    pub(crate) fn hash(&self, path: &str) -> u64 {
        let mut hasher = self.hasher.build_hasher();
        hasher.write(path.as_bytes());
        hasher.finish()
    }

    /// Returns the bucket index for a hash. The index uses bits 32 and up. The table inside a
    /// bucket uses the low bits and the top seven, so the two choices are independent.
    #[inline]
    fn bucket_of(&self, hash: u64) -> usize {
        let bits = (hash >> 32) as usize;
        // `buckets` is in (limit / 2, limit]. A bucket that has not been split in this round covers
        // two index values.
        let limit = self.buckets.next_power_of_two();
        let bucket = bits & (limit - 1);
        if bucket < self.buckets { bucket } else { bits & (limit / 2 - 1) }
    }

    #[inline]
    fn bucket(&self, hash: u64) -> &Bucket {
        let bucket = self.bucket_of(hash);
        &self.chunks[bucket / CHUNK][bucket % CHUNK]
    }

    fn bucket_mut(&mut self, bucket: usize) -> &mut Bucket {
        let chunk = Arc::make_mut(&mut self.chunks[bucket / CHUNK]);
        Arc::make_mut(&mut chunk[bucket % CHUNK])
    }

    #[inline]
    pub(crate) fn get(&self, path: &str) -> Option<&Znode> {
        self.get_shared(path).map(|node| &**node)
    }

    #[inline]
    pub(crate) fn get_shared(&self, path: &str) -> Option<&Arc<Znode>> {
        self.get_hashed(self.hash(path), path)
    }

    /// Like [`get_shared`](Self::get_shared), with a precomputed hash.
    #[inline]
    pub(crate) fn get_hashed(&self, hash: u64, path: &str) -> Option<&Arc<Znode>> {
        let slot = self.bucket(hash).table.find(hash, |slot| slot.is(hash, path))?;
        Some(&slot.node)
    }

    /// Returns a znode for mutation. It is copied first if a frozen map shares it.
    pub(crate) fn get_mut(&mut self, path: &str) -> Option<&mut Znode> {
        let hash = self.hash(path);
        let bucket = self.bucket_of(hash);
        let slot = self.bucket_mut(bucket).table.find_mut(hash, |slot| slot.is(hash, path))?;
        Some(Arc::make_mut(&mut slot.node))
    }

    /// Adds a znode. Its path must not be in the map.
    pub(crate) fn insert_new(&mut self, node: Znode) {
        let hash = self.hash(&node.path);
        let bucket = self.bucket_of(hash);
        let slot = NodeEntry { hash, node: Arc::new(node) };
        let table = &mut self.bucket_mut(bucket).table;
        assert!(
            table.find(hash, |other| other.is(hash, &slot.node.path)).is_none(),
            "znode {} is inserted twice",
            slot.node.path
        );
        table.insert_unique(hash, slot, |slot| slot.hash);
        self.len += 1;
        if self.len > self.buckets * LOAD {
            self.split_one();
        }
    }

    pub(crate) fn remove(&mut self, path: &str) -> Option<Arc<Znode>> {
        let hash = self.hash(path);
        let bucket = self.bucket_of(hash);
        let table = &mut self.bucket_mut(bucket).table;
        let slot = table.find_entry(hash, |slot| slot.is(hash, path)).ok()?.remove().0;
        if table.len() * 8 < table.capacity() {
            table.shrink_to(table.len() * 2, |slot| slot.hash);
        }
        self.len -= 1;
        Some(slot.node)
    }

    /// Performs one step of linear hashing: moves about half of the next bucket's znodes to a new
    /// bucket.
    fn split_one(&mut self) {
        let new = self.buckets;
        // When the bucket count is a power of two, a new round starts at bucket 0.
        let half = if new.is_power_of_two() { new } else { new.next_power_of_two() / 2 };
        let moves = |slot: &mut NodeEntry| (slot.hash >> 32) as usize & (half * 2 - 1) == new;
        let old = &mut self.bucket_mut(new - half).table;
        let moved: Vec<NodeEntry> = old.extract_if(moves).collect();
        let mut table = HashTable::with_capacity(moved.len());
        for slot in moved {
            table.insert_unique(slot.hash, slot, |slot| slot.hash);
        }
        let bucket = Arc::new(Bucket { table });
        if new.is_multiple_of(CHUNK) {
            self.chunks.push(Arc::new(vec![bucket]));
        } else {
            Arc::make_mut(&mut self.chunks[new / CHUNK]).push(bucket);
        }
        self.buckets += 1;
    }
}

#[cfg(test)]
mod tests {
    use jute::data::StatPersisted;

    use super::*;

    fn znode(path: &str, version: i32) -> Znode {
        let stat = StatPersisted {
            czxid: 0,
            mzxid: 0,
            ctime_ms: 0,
            mtime_ms: 0,
            version,
            cversion: 0,
            aversion: 0,
            ephemeral_owner: 0,
            pzxid: 0,
        };
        Znode {
            path: path.into(),
            data: None,
            child_index: None,
            parent_slot: None,
            acl: -1,
            stat,
            content_crc: 0,
            term: 0,
        }
    }

    fn path(i: usize) -> String {
        format!("/dir-{}/node-{i}", i % 7)
    }

    #[test]
    fn map_finds_every_znode_while_it_grows_over_many_chunks() {
        let mut map = NodeMap::new(42);
        let count = CHUNK * LOAD * 3 + 17;
        for i in 0..count {
            map.insert_new(znode(&path(i), 0));
        }
        assert_eq!(map.len(), count);
        assert!(map.chunks.len() >= 3);
        for i in 0..count {
            assert_eq!(map.get(&path(i)).unwrap().path(), path(i));
        }
        assert!(map.get(&path(count)).is_none());
        for i in (0..count).step_by(2) {
            assert_eq!(map.remove(&path(i)).unwrap().path(), path(i));
            assert!(map.remove(&path(i)).is_none());
        }
        for i in 0..count {
            assert_eq!(map.get(&path(i)).is_some(), i % 2 == 1);
        }
    }

    #[test]
    fn frozen_map_is_isolated_and_writes_copy_only_what_they_touch() {
        let mut map = NodeMap::new(7);
        let count = CHUNK * LOAD * 2;
        for i in 0..count {
            map.insert_new(znode(&path(i), 0));
        }
        let frozen = map.clone();
        map.get_mut(&path(3)).unwrap().stat.version = 9;
        map.remove(&path(4)).unwrap();
        map.insert_new(znode("/new", 0));
        assert_eq!(frozen.get(&path(3)).unwrap().stat.version, 0);
        assert!(frozen.get(&path(4)).is_some());
        assert!(frozen.get("/new").is_none());
        let shared = (0..count)
            .filter_map(|i| Some((map.get_shared(&path(i))?, frozen.get_shared(&path(i))?)))
            .filter(|(in_live, in_frozen)| Arc::ptr_eq(in_live, in_frozen))
            .count();
        assert_eq!(shared, count - 2);
    }
}
