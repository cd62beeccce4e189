//! A copy-on-write map from paths to the records of znodes. Freezing it is cheap.
//!
//! ```text
//! hash of the path → index → record in a page → directory of the parent
//! ```
//!
//! A record holds only the last segment of its path. The rest is stored once, in the *directory*
//! that every znode with children has. A lookup compares the path with both parts, so its cost does
//! not depend on the depth of the znode.

use std::hash::{BuildHasher, Hasher};
use std::hint::black_box;
use std::sync::Arc;

use foldhash::quality::FixedState;

use crate::collections::buffers::{Buffer, Buffers};
use crate::collections::name_set::NameSet;
use crate::collections::pages::{Location, Pages};
use crate::collections::path_index::PathIndex;
use crate::collections::table::Table;
use crate::memory;
use crate::path;
use crate::znodes::descendants::Slot;
use crate::znodes::record::{Record, Value};

/// The most paths whose cache misses a prefetch overlaps. A CPU has about that many in flight.
pub(crate) const PREFETCH_PATHS_MAX: usize = 16;

const CACHE_LINE_BYTES: usize = 64;

/// The children of a znode.
#[derive(Clone, Debug)]
pub(crate) struct Directory {
    /// The part of a child's path that precedes its name.
    pub(crate) prefix: Arc<str>,
    pub(crate) names: NameSet,
    /// A running total of the memory that changes to the names may have copied or released. Its
    /// increase bounds the memory that only an older clone of the names retains.
    pub(crate) replaced_bytes: u64,
}

impl Directory {
    pub(crate) fn memory_bytes(&self) -> u64 {
        memory::of_directory(self.prefix.len()) + self.names.memory_bytes()
    }
}

/// A persistent map from paths to records. `clone` freezes it.
#[derive(Clone)]
pub(crate) struct NodeMap {
    pub(crate) index: PathIndex,
    pub(crate) pages: Pages,
    /// The long names, which records refer to by number.
    pub(crate) long_names: Table<Arc<[u8]>>,
    /// The large data, which records refer to by number.
    pub(crate) values: Buffers,
    pub(crate) directories: Table<Arc<Directory>>,
    hasher: FixedState,
}

impl NodeMap {
    pub(crate) fn new(seed: u64) -> Self {
        Self {
            index: PathIndex::new(),
            pages: Pages::new(),
            long_names: Table::new(),
            values: Buffers::new(),
            directories: Table::new(),
            hasher: FixedState::with_seed(seed),
        }
    }

    pub(crate) const fn len(&self) -> usize {
        self.index.len()
    }

    /// Returns the hash of `path` for lookups in this map and its clones.
    #[inline]
    pub(crate) fn hash(&self, path: &[u8]) -> u64 {
        let mut hasher = self.hasher.build_hasher();
        hasher.write(path);
        hasher.finish()
    }

    /// Returns the record at `path`, whose [hash](Self::hash) is `hash`.
    #[inline]
    pub(crate) fn find(&self, hash: u64, path: &[u8]) -> Option<(Location, Record<'_>)> {
        self.index.find(hash as u32, |at| {
            let record = self.record(at);
            self.is_at(record, path).then_some((at, record))
        })
    }

    /// Loads the records whose paths have these hashes into the CPU cache. The loops that miss the
    /// cache do not branch on what they load, so the CPU runs ahead to the next miss.
    pub(crate) fn prefetch(&self, mut path_hashes: impl Iterator<Item = u64>) {
        let (mut hashes, mut count) = ([0; PREFETCH_PATHS_MAX], PREFETCH_PATHS_MAX);
        while count == PREFETCH_PATHS_MAX {
            count = 0;
            for (hash, path_hash) in hashes.iter_mut().zip(&mut path_hashes) {
                *hash = path_hash as u32;
                count += 1;
            }
            let hashes = &hashes[..count];
            black_box(hashes.iter().fold(0, |all, hash| all ^ self.index.first_probe(*hash)));
            let mut records: [&[u8]; PREFETCH_PATHS_MAX] = [&[]; PREFETCH_PATHS_MAX];
            for (record, hash) in records.iter_mut().zip(hashes) {
                *record = self.index.find(*hash, |at| Some(self.pages.get(at))).unwrap_or_default();
            }
            let mut all = 0;
            for record in &records[..count] {
                record.chunks(CACHE_LINE_BYTES).for_each(|line| all ^= line[0]);
                all ^= record.last().unwrap_or(&0);
            }
            black_box(all);
        }
    }

    /// Returns the location of the record at `path`.
    #[inline]
    pub(crate) fn locate(&self, path: &str) -> Option<Location> {
        self.find(self.hash(path.as_bytes()), path.as_bytes()).map(|(at, _)| at)
    }

    #[inline]
    fn is_at(&self, record: Record<'_>, path: &[u8]) -> bool {
        path.strip_suffix(self.name(record)) == Some(self.prefix_of(record).as_bytes())
    }

    /// Returns the part of a znode's path that precedes its name. The root's name is empty.
    #[inline]
    pub(crate) fn prefix_of(&self, record: Record<'_>) -> &str {
        record.parent().map_or(path::ROOT, |parent| &self.directory(parent).prefix)
    }

    #[inline]
    pub(crate) fn record(&self, at: Location) -> Record<'_> {
        Record(self.pages.get(at))
    }

    #[inline]
    pub(crate) fn directory(&self, slot: Slot) -> &Directory {
        self.directories.get(slot.number())
    }

    #[inline]
    pub(crate) fn name<'a>(&'a self, record: Record<'a>) -> &'a [u8] {
        match record.name() {
            Value::Inline(bytes) => bytes,
            Value::Shared(number) => self.long_names.get(number),
        }
    }

    #[inline]
    pub(crate) fn data<'a>(&'a self, record: Record<'a>) -> Option<&'a [u8]> {
        record.data().map(|data| match data {
            Value::Inline(bytes) => bytes,
            Value::Shared(number) => {
                let Buffer { bytes, len } = self.values.get(number);
                &bytes[..*len]
            }
        })
    }
}
