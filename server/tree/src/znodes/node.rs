//! A view of a znode, with its data, Stat and children.

use std::fmt;
use std::ops::Deref;
use std::sync::Arc;

use bytes::BytesMut;
use jute::Encode;
use jute::data::{Stat, StatPersisted};

use crate::collections::buffers::Buffer;
use crate::collections::name_set::{NameCursor, NameSet};
use crate::collections::pages::Location;
use crate::path;
use crate::znodes::directory::{Directory, SMALL_CHILDREN_MAX};
use crate::znodes::node_map::{NodeMap, text};
use crate::znodes::record::Record;
use crate::znodes::sequence::SEQUENCE_END;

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

/// A znode of a tree. This is a reference, so pass it by value.
#[derive(Clone, Copy)]
pub struct Znode<'a> {
    map: &'a NodeMap,
    pub(crate) record: Record<'a>,
}

impl NodeMap {
    #[inline]
    pub(crate) fn get(&self, path: &[u8]) -> Option<Znode<'_>> {
        self.get_hashed(self.hash(path), path)
    }

    /// Like [`get`](Self::get), with a precomputed hash.
    #[inline]
    pub(crate) fn get_hashed(&self, hash: u64, path: &[u8]) -> Option<Znode<'_>> {
        self.find(hash, path).map(|(_, record)| Znode { map: self, record })
    }

    #[inline]
    pub(crate) fn node(&self, at: Location) -> Znode<'_> {
        Znode { map: self, record: self.record(at) }
    }
}

impl<'a> Znode<'a> {
    /// Builds the full path, which is `/` for the root.
    #[must_use]
    pub fn path(self) -> String {
        let Some(parent) = self.record.parent() else { return path::ROOT.to_owned() };
        [&self.map.prefix(parent), text(self.map.name(self.record))].concat()
    }

    /// Returns the data. Null data is `None`, which differs from empty data.
    #[inline]
    #[must_use]
    pub fn data(self) -> Option<&'a [u8]> {
        self.map.data(self.record)
    }

    /// Returns the size of the data in bytes.
    #[inline]
    pub(crate) fn data_bytes(self) -> i64 {
        data_bytes(self.data())
    }

    /// Returns the Stat in the form that snapshots store.
    #[inline]
    #[must_use]
    pub fn persisted(self) -> StatPersisted {
        self.record.metadata().stat
    }

    /// Returns the owner, which determines whether the znode is deleted automatically.
    #[inline]
    #[must_use]
    pub fn owner(self) -> Owner {
        Owner::from_persisted(self.persisted().ephemeral_owner)
    }

    /// Returns the Stat that clients see. Its `cversion` counts both creations and deletions of
    /// children, and its owner is 0 for container and TTL znodes.
    #[inline]
    #[must_use]
    pub fn stat(self) -> Stat {
        visible_stat(&self.persisted(), self.data(), self.num_children())
    }

    #[inline]
    pub(crate) fn directory(self) -> Option<&'a Directory> {
        self.record.directory().map(|slot| self.map.directory(slot))
    }

    /// Returns the number of children.
    #[inline]
    #[must_use]
    pub fn num_children(self) -> i32 {
        self.directory().map_or(0, |directory| length_i32(directory.len()))
    }

    /// Iterates over copies of the names of the children, in order.
    #[must_use]
    pub fn children(self) -> ChildNames {
        let names = self.names();
        ChildNames { cursor: names.cursor(), left: names.len() }
    }

    /// Appends the names of the children to `out` as list elements, in order.
    pub fn encode_children(self, out: &mut BytesMut) {
        if let Some(directory) = self.directory() {
            directory.for_each(|name| Some(name).encode(out));
        }
    }

    fn names(self) -> NameSet {
        self.directory().map(Directory::names).unwrap_or_default()
    }

    /// Returns an immutable view of data that is larger than 512 bytes, without copying it.
    #[must_use]
    pub fn shared_data(self) -> Option<SharedData> {
        let number = self.record.data()?.number()?;
        Some(SharedData { buffer: self.map.values.get(number).clone(), number })
    }

    /// Returns an immutable view of the children's names.
    #[must_use]
    pub fn freeze_children(self) -> NameList {
        let names = self.names();
        let prefix = self.record.directory().map(|slot| self.map.prefix(slot));
        NameList {
            cursor: names.cursor(),
            len: names.len(),
            prefix: prefix.unwrap_or_else(|| self.path().into()),
            bytes: names.name_bytes() + names.len() * CHILD_BYTES,
            version: self.children_version(),
        }
    }

    fn children_version(self) -> ChildrenVersion {
        let stat = self.persisted();
        ChildrenVersion {
            czxid: stat.czxid,
            deletions: (stat.cversion != SEQUENCE_END)
                .then(|| stat.cversion.wrapping_sub(self.num_children())),
            copied_bytes: match self.directory() {
                Some(Directory::Full(full)) => full.names.copied_bytes(),
                Some(Directory::Small(_)) | None => 0,
            },
        }
    }

    /// Returns the total size of the children's names in bytes.
    #[inline]
    #[must_use]
    pub fn name_bytes(self) -> usize {
        self.directory().map_or(0, Directory::name_bytes)
    }
}

/// Returns the Stat that clients see of a znode.
#[inline]
pub(crate) fn visible_stat(stat: &StatPersisted, data: Option<&[u8]>, num_children: i32) -> Stat {
    let StatPersisted { czxid, mzxid, ctime_ms, mtime_ms, version, aversion, pzxid, .. } = *stat;
    Stat {
        czxid,
        mzxid,
        ctime_ms,
        mtime_ms,
        version,
        // The stored `cversion` counts creations. Deletions are creations minus the current
        // children.
        cversion: stat.cversion.wrapping_mul(2).wrapping_sub(num_children),
        aversion,
        ephemeral_owner: match Owner::from_persisted(stat.ephemeral_owner) {
            Owner::Session(session) => session,
            Owner::Persistent | Owner::Container | Owner::Ttl { .. } => 0,
        },
        data_length: length_i32(data.unwrap_or_default().len()),
        num_children,
        pzxid,
    }
}

/// The most memory that one child takes in a set on average, excluding the text of its name.
const CHILD_BYTES: usize = 8;

/// Counters that measure how much a znode's children have changed between two points in time.
#[derive(Clone, Copy, Debug)]
struct ChildrenVersion {
    czxid: i64,
    /// Unknown once the sequence counter has ended.
    deletions: Option<i32>,
    copied_bytes: u64,
}

/// Returns the size of `data` in bytes, as a number that can be subtracted.
#[inline]
pub(crate) fn data_bytes(data: Option<&[u8]>) -> i64 {
    length_i32(data.unwrap_or_default().len()).into()
}

/// Converts a length or count to the i32 of the wire format. A znode with 2³¹ children would not
/// fit in memory.
#[inline]
pub(crate) fn length_i32(length: usize) -> i32 {
    i32::try_from(length).expect("a length fits in an i32")
}

impl fmt::Debug for Znode<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Znode")
            .field("path", &self.path())
            .field("data_length", &self.data_bytes())
            .field("num_children", &self.num_children())
            .field("acl", &self.record.acl())
            .field("stat", &self.persisted())
            .finish_non_exhaustive()
    }
}

/// An immutable view of a znode's large data.
#[derive(Clone, Debug)]
pub struct SharedData {
    pub(crate) buffer: Buffer,
    pub(crate) number: u32,
}

impl Deref for SharedData {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        &self.buffer.bytes[..self.buffer.len]
    }
}

/// An immutable view of the names of a znode's children. Creating it costs the same for a million
/// children as for a hundred.
#[derive(Clone, Debug)]
pub struct NameList {
    cursor: NameCursor,
    len: usize,
    /// The parent's path, followed by a slash if it has children.
    prefix: Arc<str>,
    /// The memory of all entries, in bytes.
    bytes: usize,
    version: ChildrenVersion,
}

impl NameList {
    /// Returns the path of the parent znode.
    #[must_use]
    pub fn parent(&self) -> &str {
        self.prefix.strip_suffix('/').filter(|it| !it.is_empty()).unwrap_or(&self.prefix)
    }

    /// Returns the memory of all entries in bytes, including memory that is shared with the tree.
    #[must_use]
    pub const fn bytes(&self) -> usize {
        self.bytes
    }

    /// Returns an upper bound on the memory that only this list retains. `parent` is the znode that
    /// is currently at the [`parent`](Self::parent) path.
    #[must_use]
    pub fn retained_bytes(&self, parent: Option<Znode<'_>>) -> usize {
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
        // `copied_bytes` restarts from zero when the znode is recreated or its directory becomes
        // small, so the two values are comparable only if neither can have happened.
        let deletions_max = length_i32(self.len.saturating_sub(SMALL_CHILDREN_MAX));
        let is_same = |now: &ChildrenVersion| {
            let deletions = now.deletions.zip(then.deletions).map(|(a, b)| a.wrapping_sub(b));
            now.czxid == then.czxid && deletions.is_some_and(|it| (0..deletions_max).contains(&it))
        };
        let now = now.filter(is_same);
        let copied = now.and_then(|now| now.copied_bytes.checked_sub(then.copied_bytes));
        copied.and_then(|bytes| bytes.try_into().ok()).unwrap_or(usize::MAX).min(self.bytes)
    }

    /// Appends the next names to `out` as list elements. Stops when no names are left or `out`
    /// holds at least `length` bytes, which it exceeds by at most 32 short names or a long one.
    pub fn next_chunk(&mut self, length: usize, out: &mut BytesMut) {
        self.cursor.encode(length, out);
    }
}

/// An iterator over the names of a znode's children, in order.
#[derive(Debug)]
pub struct ChildNames {
    cursor: NameCursor,
    left: usize,
}

impl Iterator for ChildNames {
    type Item = String;

    fn next(&mut self) -> Option<String> {
        self.left = self.left.checked_sub(1)?;
        self.cursor.advance().map(|name| text(name).to_owned())
    }

    fn size_hint(&self) -> (usize, Option<usize>) {
        (self.left, Some(self.left))
    }
}

impl ExactSizeIterator for ChildNames {}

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
