//! Stores paths and their hashes under small ids.
//!
//! Paths with neighboring ids share one string, which saves a pointer and the allocator's rounding
//! for each. A removal closes the gap in that string at once, so the arena needs no compaction.

use std::collections::{BTreeMap, BTreeSet};

/// The number of paths in a page. An insertion or removal moves the text of up to this many.
const PAGE_PATHS: usize = u32::BITS as usize;

/// The length from which a path has an allocation of its own.
pub(super) const LONG_PATH_BYTES: usize = u8::MAX as usize;

/// Identifies a path while it is stored. The lowest free id is reused first, because the
/// indexes compress best if ids are dense.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct PathId(pub(super) u32);

impl PathId {
    const fn page(self) -> usize {
        self.0 as usize / PAGE_PATHS
    }

    const fn slot(self) -> usize {
        self.0 as usize % PAGE_PATHS
    }
}

#[derive(Debug, Default)]
struct Page {
    /// The short paths, in the order of their slots.
    text: String,
    /// The bytes of each slot in `text`. It is 0 for a free slot and for a long path.
    lengths: [u8; PAGE_PATHS],
    /// The hash of each slot's path, which a hash table needs when it resizes.
    hashes: [u32; PAGE_PATHS],
    /// One bit for each slot that is in use.
    used: u32,
}

impl Page {
    fn offset(&self, slot: usize) -> usize {
        self.lengths[..slot].iter().copied().map(usize::from).sum()
    }
}

/// The text and the hash of each path.
#[derive(Debug, Default)]
pub(super) struct PathArena {
    /// A page without paths is `None`.
    pages: Vec<Option<Box<Page>>>,
    /// The pages that have a free slot.
    open_pages: BTreeSet<usize>,
    long_paths: BTreeMap<PathId, Box<str>>,
}

impl PathArena {
    /// Stores a path, which must not be empty.
    pub(super) fn insert(&mut self, path: &str, hash: u32) -> PathId {
        let number = self.open_pages.first().copied().unwrap_or_else(|| {
            self.open_pages.insert(self.pages.len());
            self.pages.push(None);
            self.pages.len() - 1
        });
        let page = self.pages[number].get_or_insert_default();
        let slot = page.used.trailing_ones() as usize;
        let id = u32::try_from(number * PAGE_PATHS + slot).map(PathId);
        let id = id.expect("a shard has less than 100 GB of watched paths");
        page.hashes[slot] = hash;
        page.used |= 1 << slot;
        if page.used == u32::MAX {
            self.open_pages.remove(&number);
        }
        if path.len() < LONG_PATH_BYTES {
            page.text.reserve_exact(path.len());
            page.text.insert_str(page.offset(slot), path);
            page.lengths[slot] = path.len() as u8;
        } else {
            self.long_paths.insert(id, path.into());
        }
        id
    }

    pub(super) fn remove(&mut self, id: PathId) {
        let page = self.pages[id.page()].as_mut().expect("a path id is in use");
        if page.used == u32::MAX {
            self.open_pages.insert(id.page());
        }
        page.used &= !(1 << id.slot());
        let length = usize::from(std::mem::take(&mut page.lengths[id.slot()]));
        if length == 0 {
            self.long_paths.remove(&id);
        }
        if page.used == 0 {
            self.pages[id.page()] = None;
        } else {
            let offset = page.offset(id.slot());
            page.text.drain(offset..offset + length);
            page.text.shrink_to_fit();
        }
    }

    /// Returns the length of a path without reading its text.
    pub(super) fn length(&self, id: PathId) -> usize {
        match self.page(id).lengths[id.slot()] {
            0 => self.long_paths[&id].len(),
            length => length.into(),
        }
    }

    pub(super) fn text(&self, id: PathId) -> &str {
        let page = self.page(id);
        match page.lengths[id.slot()] {
            0 => &self.long_paths[&id],
            length => &page.text[page.offset(id.slot())..][..length.into()],
        }
    }

    pub(super) fn hash(&self, id: PathId) -> u32 {
        self.page(id).hashes[id.slot()]
    }

    fn page(&self, id: PathId) -> &Page {
        self.pages[id.page()].as_ref().expect("a path id is in use")
    }
}
