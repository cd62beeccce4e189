//! Changes the znodes of the live tree, and maintains their digest and their sizes.
//!
//! A [`Location`] stays valid until its own record changes, or until [`NodeStore::compact`].

use std::ops::Deref;
use std::sync::Arc;

use jute::data::StatPersisted;

use crate::collections::buffers::BufferPool;
use crate::collections::name_block::{NAME_BYTES_MAX, NameBlock};
use crate::collections::name_set::{Name, NameSet};
use crate::collections::pages::{self, Compacted, Location, PageAllocator};
use crate::collections::table::Numbers;
use crate::memory;
use crate::path;
use crate::znodes::descendants::{Descendants, Slot};
use crate::znodes::digest::Checksums;
use crate::znodes::directory::{
    self, Directory, FullDirectory, SMALL_CHILDREN_MAX, SmallDirectory,
};
use crate::znodes::large_znodes::{LargeZnodes, ZnodePart};
use crate::znodes::node_map::NodeMap;
use crate::znodes::record::{self, INLINE_DATA_BYTES_MAX, Metadata, Value};
use crate::znodes::{digest, node};

/// The most holes that one call to [`NodeStore::compact`] fills. One change leaves at most two, so
/// the holes from the time of a freeze disappear too.
const COMPACTION_STEPS: usize = 4;

/// The most released buffers that one call to [`NodeStore::compact`] examines, and the bytes after
/// which it copies no more. One change releases one buffer.
const BUFFER_STEPS: (usize, usize) = (2, 64 << 10);

/// The same limits for [`NodeStore::reclaim`]. Either takes about a millisecond.
const RECLAIM_STEPS: (usize, usize) = (2048, 4 << 20);

/// The fields of a new znode, from a create transaction or a snapshot.
pub(crate) struct NewNode<'a> {
    pub(crate) path: &'a str,
    /// The offset of the name in the path. The root's name is empty.
    pub(crate) name_offset: usize,
    /// The [hash](NodeMap::hash) of the path.
    pub(crate) hash: u64,
    /// The [directory](NodeStore::open_directory) of the parent, or `None` for the root.
    pub(crate) parent: Option<Slot>,
    pub(crate) data: Option<&'a [u8]>,
    pub(crate) acl: i64,
    pub(crate) stat: StatPersisted,
}

/// The live [`NodeMap`], with the state that only changes need. A frozen tree has only the map.
pub(crate) struct NodeStore {
    map: NodeMap,
    allocator: PageAllocator,
    value_pool: BufferPool,
    long_name_numbers: Numbers,
    pub(crate) descendants: Descendants,
    pub(crate) large: LargeZnodes,
    digest: u64,
    ascii_offset: digest::AsciiOffset,
    /// The total size of all paths and data.
    data_size: u64,
    /// The memory of the long names, the large data and the directories.
    heap_bytes: u64,
    /// A running total of the directories and names that changes have left to frozen trees.
    copied_bytes: u64,
    /// The record that is being written.
    scratch: Vec<u8>,
}

impl Deref for NodeStore {
    type Target = NodeMap;

    fn deref(&self) -> &NodeMap {
        &self.map
    }
}

impl NodeStore {
    pub(crate) fn new(hash_seed: u64) -> Self {
        Self {
            map: NodeMap::new(hash_seed),
            allocator: PageAllocator::default(),
            value_pool: BufferPool::default(),
            long_name_numbers: Numbers::default(),
            descendants: Descendants::default(),
            large: LargeZnodes::default(),
            digest: 0,
            ascii_offset: digest::AsciiOffset::default(),
            data_size: 0,
            heap_bytes: 0,
            copied_bytes: 0,
            scratch: Vec::new(),
        }
    }

    pub(crate) fn freeze(&self) -> NodeMap {
        self.map.clone()
    }

    pub(crate) const fn digest(&self) -> u64 {
        self.digest
    }

    /// Returns the digest as a Java with the default charset ASCII computes it.
    pub(crate) const fn ascii_digest(&self) -> u64 {
        self.ascii_offset.apply(self.digest)
    }

    pub(crate) const fn data_size(&self) -> u64 {
        self.data_size
    }

    /// Returns an estimate of the memory of all znodes. It depends only on their contents.
    pub(crate) const fn memory_bytes(&self) -> u64 {
        let index_bytes = self.map.len() as u64 * memory::INDEX_ENTRY_BYTES;
        self.allocator.record_bytes() + index_bytes + self.heap_bytes
    }

    /// Returns the memory of removed and replaced znodes that is not freed yet.
    pub(crate) const fn retained_bytes(&self) -> u64 {
        self.allocator.retained_bytes() + self.value_pool.released_bytes()
    }

    /// Returns the memory of the index and the directories. A write copies the parts of them that a
    /// frozen tree shares.
    pub(crate) const fn lookup_bytes(&self) -> u64 {
        self.memory_bytes() - self.allocator.record_bytes() - self.value_pool.used_bytes()
    }

    /// Returns a running total of those copies.
    pub(crate) const fn copied_bytes(&self) -> u64 {
        self.copied_bytes + self.map.index.copied_bytes() + self.map.directories.copied_bytes()
    }

    /// Returns the directory of the znode `path`, which is at `at`. It is created if it is missing,
    /// so the caller must add a child.
    #[inline]
    pub(crate) fn open_directory(&mut self, at: Location, path: &str) -> Slot {
        self.record(at).directory().unwrap_or_else(|| self.create_directory(at, path))
    }

    fn create_directory(&mut self, at: Location, path: &str) -> Slot {
        let metadata = self.record(at).metadata();
        let slot = self.descendants.add(metadata.parent);
        let directory = match metadata.parent.zip(directory::small_name(path)) {
            Some((above, name)) => Directory::Small(SmallDirectory::new(above, name, [])),
            None => {
                let prefix = [if path == path::ROOT { "" } else { path }, "/"].concat().into();
                Directory::Full(Arc::new(FullDirectory { prefix, names: NameSet::default() }))
            }
        };
        self.heap_bytes += directory.memory_bytes();
        self.map.directories.set(slot.number(), directory);
        self.set_metadata(at, &Metadata { directory: Some(slot), ..metadata });
        slot
    }

    /// Adds a name to a directory.
    #[inline]
    pub(crate) fn add_name(&mut self, slot: Slot, name: &Name<'_>) {
        if let Directory::Small(small) = self.directory(slot)
            && let Some(larger) = small.with(name)
        {
            return self.replace_directory(slot, Directory::Small(larger));
        }
        self.change_names(slot, |names| names.insert(name));
    }

    /// Adds names to a directory that is not small.
    pub(crate) fn add_names(&mut self, slot: Slot, block: &NameBlock) {
        self.change_names(slot, |names| names.insert_block(block));
    }

    /// Removes a name from the directory of the znode `path`.
    fn remove_name(&mut self, slot: Slot, path: &str, name: &[u8]) {
        if let Directory::Small(small) = self.directory(slot) {
            return self.replace_directory(slot, Directory::Small(small.without(name)));
        }
        self.change_names(slot, |names| names.remove(name));
        if self.directory(slot).len() <= SMALL_CHILDREN_MAX
            && let Some(own_name) = directory::small_name(path)
            && let Some(above) = self.descendants.above(slot)
        {
            let mut names = Vec::new();
            self.directory(slot).for_each(|name| names.push(name.to_vec()));
            if names.iter().all(|name| name.len() <= NAME_BYTES_MAX) {
                let small = SmallDirectory::new(above, own_name, names.iter().map(Vec::as_slice));
                self.replace_directory(slot, Directory::Small(small));
            }
        }
    }

    fn replace_directory(&mut self, slot: Slot, new: Directory) {
        let directory = self.map.directories.get_mut(slot.number());
        self.copied_bytes += directory.shared_bytes();
        self.heap_bytes = self.heap_bytes + new.memory_bytes() - directory.memory_bytes();
        *directory = new;
    }

    /// Changes the names in a directory, which is no longer small afterwards.
    #[inline]
    fn change_names(&mut self, slot: Slot, change: impl FnOnce(&mut NameSet)) {
        if let small @ Directory::Small(_) = self.directory(slot) {
            let full = FullDirectory { prefix: self.prefix(slot), names: small.names() };
            self.replace_directory(slot, Directory::Full(Arc::new(full)));
        }
        let directory = self.map.directories.get_mut(slot.number());
        self.copied_bytes += directory.shared_bytes();
        let Directory::Full(full) = directory else { unreachable!("a small one was replaced") };
        let FullDirectory { prefix, names } = Arc::make_mut(full);
        let list_bytes = |names: &NameSet| names.name_bytes() + 4 * names.len();
        let old_list_bytes = list_bytes(names);
        let old_copied_bytes = names.copied_bytes();
        self.heap_bytes -= names.memory_bytes();
        change(names);
        self.heap_bytes += names.memory_bytes();
        self.copied_bytes += names.copied_bytes() - old_copied_bytes;
        // The prefix is the path and a slash, and the root's path counts as empty.
        let path = prefix.strip_suffix('/').unwrap_or_default();
        self.large.resize(ZnodePart::ChildList, path, old_list_bytes, list_bytes(names));
    }

    /// Inserts a znode whose path is free, without changing the parent's Stat.
    pub(crate) fn insert(&mut self, new: &NewNode<'_>) {
        let checksums = Checksums::of(new.path, new.data, &new.stat);
        let (at, name) = self.insert_unlisted(new, checksums);
        self.map.index.insert(new.hash as u32, at);
        if let Some(parent) = new.parent {
            self.add_name(parent, &name);
        }
    }

    /// Like [`insert`](Self::insert), but the caller must add the name to the parent's directory,
    /// and [index](Self::index_batch) the record before any record moves.
    pub(crate) fn insert_unlisted<'a>(
        &mut self,
        new: &NewNode<'a>,
        checksums: Checksums,
    ) -> (Location, Name<'a>) {
        let NewNode { path, name_offset, hash, parent, data, acl, stat } = *new;
        let name = self.store_name(&path.as_bytes()[name_offset..]);
        let stored = data.map(|data| self.store_data(data));
        let hash = hash as u32;
        let Checksums { content_crc, term } = checksums;
        let metadata = Metadata { hash, parent, directory: None, content_crc, term, acl, stat };
        record::encode(&metadata, name, stored, &mut self.scratch);
        let at = self.allocator.append(&mut self.map.pages, &self.scratch);
        self.digest = digest::exchange(self.digest, 0, term);
        self.ascii_offset.add(path, term, node::data_bytes(data));
        self.data_size += data.unwrap_or_default().len() as u64;
        self.large.resize(ZnodePart::Value, path, 0, data.unwrap_or_default().len());
        if let Some(parent) = parent {
            // The root's path counts as empty.
            self.data_size += path.len() as u64;
            self.descendants.child_added(parent, node::data_bytes(data));
        }
        match name {
            Value::Inline(name) => (at, Name::Short(name)),
            Value::Shared(number) => (at, Name::Long(self.long_names.get(number).clone())),
        }
    }

    /// Adds records to the index, each with the low bits of its hash.
    pub(crate) fn index_batch(&mut self, batch: &[(u32, Location)]) {
        self.map.index.insert_batch(batch);
    }

    /// Makes room in the index for `len` znodes in all.
    pub(crate) fn reserve(&mut self, len: usize) {
        self.map.index.reserve(len);
    }

    /// Removes the znode `path`, which is at `at` and has no children, and returns its metadata.
    /// It does not change the parent's Stat.
    pub(crate) fn remove(&mut self, at: Location, path: &str) -> Metadata {
        let (metadata, data_bytes) = (self.record(at).metadata(), self.node(at).data_bytes());
        let parent = metadata.parent.expect("the root is never removed");
        if let Some(number) = self.record(at).name().number() {
            self.heap_bytes -= memory::of_long_name(self.map.long_names.take(number).len());
            self.long_name_numbers.release(number);
        }
        self.release_data(self.record(at).data().and_then(Value::number));
        self.allocator.release(&self.map.pages, at);
        self.map.index.remove(metadata.hash, at);
        self.digest = digest::exchange(self.digest, metadata.term, 0);
        self.ascii_offset.remove(path, metadata.term, data_bytes);
        self.data_size -= path.len() as u64 + data_bytes.cast_unsigned();
        self.descendants.child_removed(parent, data_bytes);
        self.large.resize(ZnodePart::Value, path, data_bytes as usize, 0);
        let parent_path = path::parent(path).expect("the root is never removed");
        self.remove_name(parent, parent_path, &path.as_bytes()[path::name_offset(parent_path)..]);
        if self.directory(parent).len() == 0 {
            self.heap_bytes -= self.map.directories.take(parent.number()).memory_bytes();
            self.descendants.remove(parent);
            let at = self.locate(parent_path).expect("every znode but the root has a parent");
            self.set_metadata(at, &Metadata { directory: None, ..self.record(at).metadata() });
        }
        metadata
    }

    /// Changes the Stat or the ACL of the znode `path`, which is at `at`. Returns its new location.
    #[inline]
    pub(crate) fn change(
        &mut self,
        at: Location,
        path: &str,
        change: impl FnOnce(&mut Metadata),
    ) -> Location {
        let mut metadata = self.record(at).metadata();
        let old_term = metadata.term;
        change(&mut metadata);
        self.update_term(path, &mut metadata);
        // Other paths need not look the data up.
        if !path.is_ascii() {
            let data_bytes = self.node(at).data_bytes();
            self.ascii_offset.remove(path, old_term, data_bytes);
            self.ascii_offset.add(path, metadata.term, data_bytes);
        }
        self.set_metadata(at, &metadata)
    }

    /// Replaces the data of the znode `path`, which is at `at`, and changes its Stat. Returns its
    /// new metadata and the change in the size of its data.
    #[inline]
    pub(crate) fn replace_data(
        &mut self,
        at: Location,
        path: &str,
        data: Option<&[u8]>,
        version: i32,
        mzxid: i64,
        mtime_ms: i64,
    ) -> (Metadata, i64) {
        let content_crc = digest::content_crc(path, data);
        let old = self.node(at);
        let mut metadata = Metadata { content_crc, ..old.record.metadata() };
        let (old_bytes, new_bytes) = (old.data_bytes(), node::data_bytes(data));
        let added_bytes = new_bytes - old_bytes;
        self.release_data(old.record.data().and_then(Value::number));
        self.large.resize(ZnodePart::Value, path, old_bytes as usize, new_bytes as usize);
        metadata.stat = StatPersisted { version, mzxid, mtime_ms, ..metadata.stat };
        self.ascii_offset.remove(path, metadata.term, old_bytes);
        self.update_term(path, &mut metadata);
        self.ascii_offset.add(path, metadata.term, new_bytes);
        self.data_size = self.data_size.wrapping_add_signed(added_bytes);
        if let Some(parent) = metadata.parent.filter(|_| added_bytes != 0) {
            self.descendants.child_resized(parent, added_bytes);
        }
        let data = data.map(|data| self.store_data(data));
        let slot = self.map.pages.unshared_slot(at);
        if !slot.is_some_and(|slot| record::replace_data_in_place(slot, &metadata, data)) {
            record::encode(&metadata, self.map.record(at).name(), data, &mut self.scratch);
            self.write_scratch(at, metadata.hash);
        }
        (metadata, added_bytes)
    }

    /// Frees some of the memory that changes have released. This moves other records.
    #[inline]
    pub(crate) fn compact(&mut self) {
        self.compact_up_to(COMPACTION_STEPS, BUFFER_STEPS);
    }

    /// Like [`compact`](Self::compact), for the memory that a frozen tree has retained.
    pub(crate) fn reclaim(&mut self) {
        self.compact_up_to(RECLAIM_STEPS.0, RECLAIM_STEPS);
    }

    #[inline]
    fn compact_up_to(&mut self, holes: usize, (buffers, bytes_max): (usize, usize)) {
        self.value_pool.compact(&mut self.map.values, buffers, bytes_max);
        self.allocator.free_pages(&mut self.map.pages, buffers, bytes_max);
        for _ in 0..holes {
            match self.allocator.compact(&mut self.map.pages, &mut self.scratch) {
                Compacted::Nothing => return,
                Compacted::Trimmed => {}
                Compacted::Moved { from, to } => {
                    let hash = self.record(to).hash();
                    self.map.index.relocate(hash, from, to);
                }
            }
        }
    }

    #[inline]
    fn update_term(&mut self, path: &str, metadata: &mut Metadata) {
        let term = digest::term(path, metadata.content_crc, &metadata.stat);
        self.digest = digest::exchange(self.digest, metadata.term, term);
        metadata.term = term;
    }

    fn set_metadata(&mut self, at: Location, metadata: &Metadata) -> Location {
        let old = self.map.record(at);
        record::encode(metadata, old.name(), old.data(), &mut self.scratch);
        self.write_scratch(at, metadata.hash)
    }

    /// Replaces the record at `at` with the one in `scratch`, and returns its location.
    #[inline]
    fn write_scratch(&mut self, at: Location, hash: u32) -> Location {
        if self.map.pages.overwrite(at, &self.scratch) {
            return at;
        }
        self.allocator.release(&self.map.pages, at);
        let to = self.allocator.append(&mut self.map.pages, &self.scratch);
        self.map.index.relocate(hash, at, to);
        to
    }

    #[inline]
    fn store_name<'a>(&mut self, name: &'a [u8]) -> Value<'a> {
        if name.len() <= NAME_BYTES_MAX {
            return Value::Inline(name);
        }
        let number = self.long_name_numbers.allocate();
        self.map.long_names.set(number, name.into());
        self.heap_bytes += memory::of_long_name(name.len());
        Value::Shared(number)
    }

    #[inline]
    fn store_data<'a>(&mut self, data: &'a [u8]) -> Value<'a> {
        if data.len() <= INLINE_DATA_BYTES_MAX {
            return Value::Inline(data);
        }
        self.heap_bytes += memory::of_value(data.len());
        Value::Shared(self.value_pool.add(&mut self.map.values, data.len(), data, data.len()))
    }

    #[inline]
    fn release_data(&mut self, number: Option<u32>) {
        if let Some(number) = number {
            let data_bytes = self.value_pool.remove(&mut self.map.values, number);
            self.heap_bytes -= memory::of_value(data_bytes);
        }
    }
}

/// Returns the memory of a new persistent znode with the open ACL, if its name compresses well and
/// its parent has other children.
pub(crate) fn new_znode_bytes(name_bytes: usize, data_bytes: usize) -> u64 {
    let sizes =
        |bytes, inline_bytes_max, memory_of: fn(usize) -> u64| match bytes <= inline_bytes_max {
            true => (bytes, 0),
            false => (size_of::<u32>(), memory_of(bytes)),
        };
    let (name, shared_name) = sizes(name_bytes, NAME_BYTES_MAX, memory::of_long_name);
    let (data, shared_data) = sizes(data_bytes, INLINE_DATA_BYTES_MAX, memory::of_value);
    let slot_bytes = pages::slot_bytes(record::new_record_bytes(name + data)) as u64;
    slot_bytes + shared_name + shared_data + memory::INDEX_ENTRY_BYTES + memory::NAME_ENTRY_BYTES
}
