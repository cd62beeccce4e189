//! A copy-on-write map from paths to the records of znodes. Freezing it is cheap.
//!
//! ```text
//! hash of the path → index → record in a page → directory of the parent
//! ```
//!
//! A record holds only the last segment of its path. The rest is stored once, in the *directory*
//! that every znode with children has. A small directory holds only one more segment, but few of
//! those follow each other. The cost of a lookup therefore does not depend on the znode's depth.

use std::hash::{BuildHasher, Hasher};
use std::hint::black_box;
use std::sync::Arc;

use foldhash::quality::FixedState;

use crate::collections::buffers::{Buffer, Buffers};
use crate::collections::pages::{Location, Pages};
use crate::collections::path_index::PathIndex;
use crate::collections::table::Table;
use crate::path;
use crate::znodes::descendants::Slot;
use crate::znodes::directory::Directory;
use crate::znodes::record::{Record, Value};

/// The most paths whose cache misses a prefetch overlaps. A CPU has about that many in flight.
pub(crate) const PREFETCH_PATHS_MAX: usize = 16;

const CACHE_LINE_BYTES: usize = 64;

/// A persistent map from paths to records. `clone` freezes it.
#[derive(Clone)]
pub(crate) struct NodeMap {
    pub(crate) index: PathIndex,
    pub(crate) pages: Pages,
    /// The long names, which records refer to by number.
    pub(crate) long_names: Table<Arc<[u8]>>,
    /// The large data, which records refer to by number.
    pub(crate) values: Buffers,
    pub(crate) directories: Table<Directory>,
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
        let Some(mut slot) = record.parent() else { return path == path::ROOT.as_bytes() };
        let mut rest = path.strip_suffix(self.name(record));
        while let Some(prefix) = rest {
            let name;
            (slot, name) = match self.directory(slot) {
                Directory::Full(full) => return prefix == full.prefix.as_bytes(),
                Directory::Small(small) => small.place(),
            };
            rest = prefix.strip_suffix(b"/").and_then(|path| path.strip_suffix(name));
        }
        false
    }

    /// Returns the part of the paths in a directory that precedes the names.
    pub(crate) fn prefix(&self, slot: Slot) -> Arc<str> {
        match self.directory(slot) {
            Directory::Full(full) => full.prefix.clone(),
            Directory::Small(small) => {
                let (above, name) = small.place();
                [&self.prefix(above), text(name), "/"].concat().into()
            }
        }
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

/// Returns a stored name as text.
pub(crate) fn text(name: &[u8]) -> &str {
    str::from_utf8(name).expect("a name is the end of a path, after a slash")
}
