//! A znode, with its path, data, Stat and children.

use std::fmt;
use std::sync::Arc;

use bytes::BytesMut;
use jute::Encode;
use jute::data::{Stat, StatPersisted};

use crate::children::{self, Children};
use crate::descendants::Slot;
use crate::digest;
use crate::path;

/// The decoded `ephemeral_owner` field of a persisted Stat, which determines a znode's lifetime.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Owner {
    /// The znode exists until it is deleted. Persisted as 0.
    Persistent,
    /// The znode is deleted when this session ends.
    Session(i64),
    /// The znode is deleted some time after its last child. Persisted as `i64::MIN`.
    Container,
    /// The znode is deleted when it has no children and has not changed for its TTL. Persisted as
    /// `0xff << 56 | ttl_ms`.
    Ttl {
        /// The TTL in milliseconds, at most 2⁴⁰ − 1.
        ttl_ms: i64,
    },
}

const TTL_TAG: i64 = 0xff << 56;
/// The longest TTL, which is about 34 years.
pub(crate) const TTL_MAX_MS: i64 = (1 << 40) - 1;

impl Owner {
    /// Decodes the persisted form. The session ids of server 255 have the same first byte as the
    /// TTL form. Only the TTL form has all of the reserved bits 40 to 55 set to zero.
    #[must_use]
    pub const fn from_persisted(owner: i64) -> Self {
        match owner {
            0 => Self::Persistent,
            i64::MIN => Self::Container,
            _ if owner & !TTL_MAX_MS == TTL_TAG && owner & TTL_MAX_MS != 0 => {
                Self::Ttl { ttl_ms: owner & TTL_MAX_MS }
            }
            _ => Self::Session(owner),
        }
    }

    /// Returns the persisted form.
    #[must_use]
    pub const fn to_persisted(self) -> i64 {
        match self {
            Self::Persistent => 0,
            Self::Session(session) => session,
            Self::Container => i64::MIN,
            Self::Ttl { ttl_ms } => TTL_TAG | (ttl_ms & TTL_MAX_MS),
        }
    }
}

/// A znode. It is copied on its first change after a freeze, and the copies share its path and
/// data.
#[derive(Clone)]
pub struct Znode {
    pub(crate) path: Arc<str>,
    pub(crate) data: Option<Arc<[u8]>>,
    /// The children, or `None` if there are none. Boxed, because most znodes are leaves.
    pub(crate) child_index: Option<Box<ChildIndex>>,
    /// The descendant counter of the parent, or `None` for the root.
    pub(crate) parent_slot: Option<Slot>,
    pub(crate) acl: i64,
    pub(crate) stat: StatPersisted,
    /// The CRC32 of the path and data. It is cached so that a change to the Stat need not hash them
    /// again.
    pub(crate) content_crc: u32,
    /// The znode's current term in the tree's [`digest`].
    pub(crate) term: u32,
}

impl Znode {
    /// Returns the full path, which is `/` for the root.
    #[must_use]
    pub fn path(&self) -> &str {
        &self.path
    }

    /// Returns the data. Null data is `None`, which differs from empty data.
    #[must_use]
    pub fn data(&self) -> Option<&[u8]> {
        self.data.as_deref()
    }

    /// Returns the size of the data in bytes.
    pub(crate) fn data_bytes(&self) -> i64 {
        data_bytes(self.data())
    }

    /// Returns the Stat in the form that snapshots store.
    #[must_use]
    pub const fn persisted(&self) -> &StatPersisted {
        &self.stat
    }

    /// Returns the owner, which determines whether the znode is deleted automatically.
    #[must_use]
    pub const fn owner(&self) -> Owner {
        Owner::from_persisted(self.stat.ephemeral_owner)
    }

    /// Returns the Stat that clients see. Its `cversion` counts both creations and deletions of
    /// children, and its owner is 0 for container and TTL znodes.
    #[must_use]
    pub fn stat(&self) -> Stat {
        let num_children = self.num_children();
        let StatPersisted { czxid, mzxid, ctime_ms, mtime_ms, version, aversion, pzxid, .. } =
            self.stat;
        Stat {
            czxid,
            mzxid,
            ctime_ms,
            mtime_ms,
            version,
            // The stored `cversion` counts creations. Deletions are creations minus the current
            // children.
            cversion: self.stat.cversion.wrapping_mul(2).wrapping_sub(num_children),
            aversion,
            ephemeral_owner: match self.owner() {
                Owner::Session(session) => session,
                Owner::Persistent | Owner::Container | Owner::Ttl { .. } => 0,
            },
            data_length: self.data.as_ref().map_or(0, |data| length_i32(data.len())),
            num_children,
            pzxid,
        }
    }

    /// Returns the number of children.
    #[must_use]
    pub fn num_children(&self) -> i32 {
        self.child_index.as_ref().map_or(0, |index| length_i32(index.children.len()))
    }

    /// Iterates over the names of the children, in order.
    #[must_use]
    pub fn children(&self) -> ChildNames<'_> {
        ChildNames {
            paths: self.child_index.as_ref().map(|index| index.children.iter()),
            offset: path::name_offset(&self.path),
        }
    }

    /// Returns the shared data buffer. A clone of it is unaffected by later writes.
    #[must_use]
    pub const fn shared_data(&self) -> Option<&Arc<[u8]>> {
        self.data.as_ref()
    }

    /// Returns an immutable view of the children's names.
    #[must_use]
    pub fn freeze_children(&self) -> NameList {
        let children = self.child_index.as_ref().map_or(Children::new(), |it| it.children.clone());
        let (parent, offset) = (self.path.clone(), path::name_offset(&self.path));
        let bytes = self.name_bytes() + children.len() * (offset + CHILD_BYTES);
        NameList { children, parent, bytes, version: self.children_version(), last: None }
    }

    fn children_version(&self) -> ChildrenVersion {
        ChildrenVersion {
            czxid: self.stat.czxid,
            deletions: self.stat.cversion.wrapping_sub(self.num_children()),
            replaced_bytes: self.child_index.as_ref().map_or(0, |index| index.replaced_bytes),
        }
    }

    /// Recomputes the digest term after a change. Returns the old and the new term.
    pub(crate) fn update_term(&mut self) -> (u32, u32) {
        let term = digest::term(&self.path, self.content_crc, &self.stat);
        (std::mem::replace(&mut self.term, term), term)
    }

    pub(crate) fn next_child_after(&self, path: Option<&str>) -> Option<&Arc<str>> {
        self.child_index.as_ref()?.children.next_after(path)
    }

    /// Adds a child. `slot` is this znode's descendant counter.
    pub(crate) fn add_child(&mut self, path: Arc<str>, slot: Slot) {
        let children = Children::new();
        let new = || Box::new(ChildIndex { children, name_bytes: 0, replaced_bytes: 0, slot });
        let index = self.child_index.get_or_insert_with(new);
        let bytes = path.len() - path::name_offset(&self.path);
        if index.children.insert(path) {
            index.name_bytes += bytes;
            index.replaced_bytes += COPIED_BYTES;
        }
    }

    /// Removes a child. Returns this znode's descendant counter if no children remain.
    pub(crate) fn remove_child(&mut self, path: &str) -> Option<Slot> {
        let index = self.child_index.as_mut()?;
        if index.children.remove(path) {
            index.name_bytes -= path.len() - path::name_offset(&self.path);
            index.replaced_bytes += COPIED_BYTES + path.len() as u64;
        }
        if index.children.len() > 0 {
            return None;
        }
        self.child_index.take().map(|index| index.slot)
    }

    /// Returns the total size of the children's names in bytes.
    #[must_use]
    pub fn name_bytes(&self) -> usize {
        self.child_index.as_ref().map_or(0, |index| index.name_bytes)
    }
}

/// The children of a znode, and statistics about them.
#[derive(Clone, Debug)]
pub(crate) struct ChildIndex {
    pub(crate) children: Children,
    /// The total size of the children's names in bytes.
    name_bytes: usize,
    /// A running total of the memory that changes to the children may have copied or released. Its
    /// increase bounds the memory that only an older [`NameList`] retains.
    replaced_bytes: u64,
    /// The znode's descendant counter in the live tree.
    pub(crate) slot: Slot,
}

/// The memory that one child takes in the set, excluding the text of its path.
const CHILD_BYTES: usize = 48;

/// The memory that one change copies while a frozen view shares the set.
const COPIED_BYTES: u64 = 1024;

/// Counters that measure how much a znode's children have changed between two points in time.
#[derive(Clone, Copy, Debug)]
struct ChildrenVersion {
    czxid: i64,
    deletions: i32,
    replaced_bytes: u64,
}

/// Returns the size of `data` in bytes, as a number that can be subtracted.
pub(crate) fn data_bytes(data: Option<&[u8]>) -> i64 {
    length_i32(data.unwrap_or_default().len()).into()
}

/// Converts a length or count to the i32 of the wire format. A znode with 2³¹ children would not
/// fit in memory.
fn length_i32(length: usize) -> i32 {
    i32::try_from(length).expect("a length fits in an i32")
}

impl fmt::Debug for Znode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Znode")
            .field("path", &self.path)
            .field("data_length", &self.data.as_ref().map(|data| data.len()))
            .field("num_children", &self.num_children())
            .field("acl", &self.acl)
            .field("stat", &self.stat)
            .finish_non_exhaustive()
    }
}

/// An immutable view of the names of a znode's children. Creating it costs the same for a million
/// children as for a hundred.
#[derive(Clone, Debug)]
pub struct NameList {
    children: Children,
    parent: Arc<str>,
    /// The memory of all entries, in bytes.
    bytes: usize,
    version: ChildrenVersion,
    /// The path of the last child that [`next_chunk`](Self::next_chunk) wrote.
    last: Option<Arc<str>>,
}

impl NameList {
    /// Returns the path of the parent znode.
    #[must_use]
    pub fn parent(&self) -> &str {
        &self.parent
    }

    /// Returns the memory of all entries in bytes, including memory that is shared with the tree.
    #[must_use]
    pub const fn bytes(&self) -> usize {
        self.bytes
    }

    /// Returns an upper bound on the memory that only this list retains. `parent` is the znode that
    /// is currently at the [`parent`](Self::parent) path.
    #[must_use]
    pub fn retained_bytes(&self, parent: Option<&Znode>) -> usize {
        self.retained_until(parent.map(Znode::children_version))
    }

    /// Returns an upper bound on the memory that only this list retains, given that `later`, a
    /// newer list of the same parent, is also retained.
    #[must_use]
    pub fn retained_bytes_besides(&self, later: &Self) -> usize {
        self.retained_until(Some(later.version))
    }

    fn retained_until(&self, now: Option<ChildrenVersion>) -> usize {
        let then = self.version;
        // `replaced_bytes` restarts from zero when the znode is recreated or loses all of its
        // children, so the two values are comparable only if neither can have happened.
        let is_same = |now: &ChildrenVersion| {
            let deletions = now.deletions.wrapping_sub(then.deletions);
            now.czxid == then.czxid && (0..length_i32(self.children.len())).contains(&deletions)
        };
        let now = now.filter(is_same);
        let replaced = now.and_then(|now| now.replaced_bytes.checked_sub(then.replaced_bytes));
        replaced.and_then(|bytes| bytes.try_into().ok()).unwrap_or(usize::MAX).min(self.bytes)
    }

    /// Appends the next names to `out` as list elements. Stops when no names are left or `out`
    /// holds at least `length` bytes, which it exceeds by at most one name.
    pub fn next_chunk(&mut self, length: usize, out: &mut BytesMut) {
        let (mut last, offset) = (None, path::name_offset(&self.parent));
        for path in self.children.after(self.last.as_deref()) {
            if out.len() >= length {
                break;
            }
            (&path[offset..]).encode(out);
            last = Some(path);
        }
        if let Some(path) = last.cloned() {
            self.last = Some(path);
        }
    }
}

/// An iterator over the names of a znode's children, in order.
pub struct ChildNames<'a> {
    paths: Option<children::Iter<'a>>,
    offset: usize,
}

impl<'a> Iterator for ChildNames<'a> {
    type Item = &'a str;

    fn next(&mut self) -> Option<&'a str> {
        self.paths.as_mut()?.next().map(|path| &path[self.offset..])
    }

    fn size_hint(&self) -> (usize, Option<usize>) {
        self.paths.as_ref().map_or((0, Some(0)), Iterator::size_hint)
    }
}

impl ExactSizeIterator for ChildNames<'_> {}

impl fmt::Debug for ChildNames<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ChildNames").field("left", &self.len()).finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn owners_survive_their_persisted_form() {
        for owner in [
            Owner::Persistent,
            Owner::Container,
            Owner::Ttl { ttl_ms: 1 },
            Owner::Ttl { ttl_ms: TTL_MAX_MS },
            Owner::Session(0x0100_0000_dcfa_7000),
            Owner::Session(-0x0012_3456_789a_bcde),
        ] {
            assert_eq!(Owner::from_persisted(owner.to_persisted()), owner);
        }
        assert_eq!(Owner::Ttl { ttl_ms: 5 }.to_persisted(), -0x0100_0000_0000_0000 | 5);
    }
}
