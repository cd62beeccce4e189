//! The bytes in which a znode is stored in memory.
//!
//! ```text
//! header     hash, parent, content CRC, term, czxid, ctime, flags, lengths   36 bytes
//! name       the last segment of the path
//! data
//! MODIFIED   mzxid, mtime, version                                           20 bytes
//! PARENT     pzxid, cversion, directory                                      16 bytes
//! ACL        number of the list, aversion                                    12 bytes
//! OWNER      ephemeral owner                                                  8 bytes
//! ```
//!
//! The last four groups are left out while they have the values of a new persistent znode with the
//! open ACL. A long name or large data is stored outside the record, which holds its number.

use jute::data::StatPersisted;

use crate::acl::acl_table;
use crate::znodes::descendants::Slot;

const HEADER_BYTES: usize = 36;
const MODIFIED_BYTES: usize = 20;

// The offsets of the header's fields.
const HASH_AT: usize = 0;
const PARENT_AT: usize = 4;
const CONTENT_CRC_AT: usize = 8;
const TERM_AT: usize = 12;
const CZXID_AT: usize = 16;
const CTIME_AT: usize = 24;
const FLAGS_AT: usize = 32;
const NAME_LENGTH_AT: usize = 33;
const DATA_LENGTH_AT: usize = 34;

// The flags.
const MODIFIED: u8 = 1;
const PARENT: u8 = 1 << 1;
const ACL: u8 = 1 << 2;
const OWNER: u8 = 1 << 3;
const SHARED_NAME: u8 = 1 << 4;
const SHARED_DATA: u8 = 1 << 5;
const NULL_DATA: u8 = 1 << 6;

/// The largest data that a record holds. Larger data has its own allocation, which responses and
/// frozen trees share, and which a change to the Stat does not copy.
pub(crate) const INLINE_DATA_BYTES_MAX: usize = 512;

/// A record with fewer bytes of name and data has the `MODIFIED` group, unless it has the `PARENT`
/// group. A setData adds it even at the memory limit, so small records include it from the start.
const SMALL_CONTENT_BYTES: usize = 64;

/// A znode's name or data.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Value<'a> {
    Inline(&'a [u8]),
    /// The number of an allocation outside the record.
    Shared(u32),
}

impl Value<'_> {
    /// Returns the number of a shared value.
    pub(crate) const fn number(self) -> Option<u32> {
        match self {
            Self::Inline(_) => None,
            Self::Shared(number) => Some(number),
        }
    }

    const fn stored_bytes(self) -> usize {
        match self {
            Self::Inline(bytes) => bytes.len(),
            Self::Shared(_) => size_of::<u32>(),
        }
    }

    #[inline]
    fn encode(self, out: &mut Vec<u8>) {
        match self {
            Self::Inline(bytes) => out.extend_from_slice(bytes),
            Self::Shared(number) => out.extend_from_slice(&number.to_le_bytes()),
        }
    }
}

/// Everything in a record except the name and the data.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Metadata {
    /// The hash of the path, which finds the index entry when the record moves.
    pub(crate) hash: u32,
    /// The directory that lists the znode, or `None` for the root.
    pub(crate) parent: Option<Slot>,
    /// The directory of the znode's children, or `None` if it has none.
    pub(crate) directory: Option<Slot>,
    /// The CRC32 of the path and data. It is cached so that a change to the Stat need not hash them
    /// again.
    pub(crate) content_crc: u32,
    /// The znode's current term in the tree's digest.
    pub(crate) term: u32,
    pub(crate) acl: i64,
    pub(crate) stat: StatPersisted,
}

/// Returns the size of the record of a new persistent znode with the open ACL.
pub(crate) const fn new_record_bytes(content_bytes: usize) -> usize {
    let is_small = content_bytes < SMALL_CONTENT_BYTES;
    HEADER_BYTES + content_bytes + if is_small { MODIFIED_BYTES } else { 0 }
}

/// Replaces the contents of `out` with a record.
#[inline]
pub(crate) fn encode(
    metadata: &Metadata,
    name: Value<'_>,
    data: Option<Value<'_>>,
    out: &mut Vec<u8>,
) {
    let Metadata { hash, parent, directory, content_crc, term, acl, stat } = metadata;
    let (name_bytes, data_bytes) = (name.stored_bytes(), data.map_or(0, Value::stored_bytes));
    let is_modified = (stat.mzxid, stat.mtime_ms, stat.version) != (stat.czxid, stat.ctime_ms, 0);
    let is_parent = (stat.pzxid, stat.cversion, *directory) != (stat.czxid, 0, None);
    let is_small = name_bytes + data_bytes < SMALL_CONTENT_BYTES && !is_parent;
    let flag = |flag, is_set| if is_set { flag } else { 0 };
    let flags = flag(MODIFIED, is_modified || is_small)
        | flag(PARENT, is_parent)
        | flag(ACL, (*acl, stat.aversion) != (acl_table::OPEN, 0))
        | flag(OWNER, stat.ephemeral_owner != 0)
        | flag(SHARED_NAME, matches!(name, Value::Shared(_)))
        | flag(SHARED_DATA, matches!(data, Some(Value::Shared(_))))
        | flag(NULL_DATA, data.is_none());

    out.clear();
    out.extend_from_slice(&[0; HEADER_BYTES]);
    let header = &mut out[..HEADER_BYTES];
    let mut put = |at: usize, bytes: &[u8]| header[at..at + bytes.len()].copy_from_slice(bytes);
    put(HASH_AT, &hash.to_le_bytes());
    put(PARENT_AT, &Slot::to_bytes(*parent));
    put(CONTENT_CRC_AT, &content_crc.to_le_bytes());
    put(TERM_AT, &term.to_le_bytes());
    put(CZXID_AT, &stat.czxid.to_le_bytes());
    put(CTIME_AT, &stat.ctime_ms.to_le_bytes());
    put(FLAGS_AT, &[flags]);
    put(NAME_LENGTH_AT, &[u8::try_from(name_bytes).expect("a long name is shared")]);
    put(DATA_LENGTH_AT, &u16::try_from(data_bytes).expect("large data is shared").to_le_bytes());
    name.encode(out);
    if let Some(data) = data {
        data.encode(out);
    }
    if flags & MODIFIED != 0 {
        out.extend_from_slice(&stat.mzxid.to_le_bytes());
        out.extend_from_slice(&stat.mtime_ms.to_le_bytes());
        out.extend_from_slice(&stat.version.to_le_bytes());
    }
    if flags & PARENT != 0 {
        out.extend_from_slice(&stat.pzxid.to_le_bytes());
        out.extend_from_slice(&stat.cversion.to_le_bytes());
        out.extend_from_slice(&Slot::to_bytes(*directory));
    }
    if flags & ACL != 0 {
        out.extend_from_slice(&acl.to_le_bytes());
        out.extend_from_slice(&stat.aversion.to_le_bytes());
    }
    if flags & OWNER != 0 {
        out.extend_from_slice(&stat.ephemeral_owner.to_le_bytes());
    }
}

/// Writes what a setData changes into `record`, if that keeps its layout. Otherwise returns false
/// and changes nothing.
#[inline]
pub(crate) fn replace_data_in_place(
    record: &mut [u8],
    metadata: &Metadata,
    data: Option<Value<'_>>,
) -> bool {
    let (old, stat) = (Record(record), &metadata.stat);
    let (Some(Value::Inline(before)), Some(Value::Inline(data))) = (old.data(), data) else {
        return false;
    };
    // With the version 0, the group `MODIFIED` may have to go.
    if before.len() != data.len() || !old.has(MODIFIED) || stat.version == 0 {
        return false;
    }
    let (data_at, modified_at) = (old.name_end(), old.data_end());
    let mut put = |at: usize, bytes: &[u8]| record[at..at + bytes.len()].copy_from_slice(bytes);
    put(CONTENT_CRC_AT, &metadata.content_crc.to_le_bytes());
    put(TERM_AT, &metadata.term.to_le_bytes());
    put(data_at, data);
    put(modified_at, &stat.mzxid.to_le_bytes());
    put(modified_at + 8, &stat.mtime_ms.to_le_bytes());
    put(modified_at + 16, &stat.version.to_le_bytes());
    true
}

/// An encoded record. Its accessors are inlined, so a caller decodes only the fields that it uses.
#[derive(Clone, Copy)]
pub(crate) struct Record<'a>(pub(crate) &'a [u8]);

impl<'a> Record<'a> {
    #[inline(always)]
    fn field<const N: usize>(self, at: usize) -> [u8; N] {
        take(&mut &self.0[at..])
    }

    #[inline(always)]
    fn has(self, flag: u8) -> bool {
        self.0[FLAGS_AT] & flag != 0
    }

    #[inline(always)]
    fn name_end(self) -> usize {
        HEADER_BYTES + usize::from(self.0[NAME_LENGTH_AT])
    }

    #[inline(always)]
    fn data_end(self) -> usize {
        self.name_end() + usize::from(u16::from_le_bytes(self.field(DATA_LENGTH_AT)))
    }

    #[inline(always)]
    fn value(self, shared_flag: u8, start: usize, end: usize) -> Value<'a> {
        match self.has(shared_flag) {
            true => Value::Shared(u32::from_le_bytes(self.field(start))),
            false => Value::Inline(&self.0[start..end]),
        }
    }

    #[inline(always)]
    pub(crate) fn name(self) -> Value<'a> {
        self.value(SHARED_NAME, HEADER_BYTES, self.name_end())
    }

    #[inline(always)]
    pub(crate) fn data(self) -> Option<Value<'a>> {
        (!self.has(NULL_DATA)).then(|| self.value(SHARED_DATA, self.name_end(), self.data_end()))
    }

    #[inline(always)]
    pub(crate) fn hash(self) -> u32 {
        u32::from_le_bytes(self.field(HASH_AT))
    }

    #[inline(always)]
    pub(crate) fn parent(self) -> Option<Slot> {
        Slot::from_bytes(self.field(PARENT_AT))
    }

    #[inline(always)]
    pub(crate) fn content_crc(self) -> u32 {
        u32::from_le_bytes(self.field(CONTENT_CRC_AT))
    }

    #[inline(always)]
    pub(crate) fn term(self) -> u32 {
        u32::from_le_bytes(self.field(TERM_AT))
    }

    #[inline(always)]
    pub(crate) fn acl(self) -> i64 {
        if self.has(ACL) { self.metadata().acl } else { acl_table::OPEN }
    }

    /// Whether the record keeps its size when it gets a directory.
    pub(crate) fn has_room_for_directory(self) -> bool {
        self.has(PARENT)
    }

    #[inline(always)]
    pub(crate) fn directory(self) -> Option<Slot> {
        if self.has(PARENT) { self.metadata().directory } else { None }
    }

    #[inline(always)]
    pub(crate) fn metadata(self) -> Metadata {
        let czxid = i64::from_le_bytes(self.field(CZXID_AT));
        let ctime_ms = i64::from_le_bytes(self.field(CTIME_AT));
        let (mut stat, mut directory, mut acl) = (new_stat(czxid, ctime_ms), None, acl_table::OPEN);
        let rest = &mut &self.0[self.data_end()..];
        if self.has(MODIFIED) {
            stat.mzxid = i64::from_le_bytes(take(rest));
            stat.mtime_ms = i64::from_le_bytes(take(rest));
            stat.version = i32::from_le_bytes(take(rest));
        }
        if self.has(PARENT) {
            stat.pzxid = i64::from_le_bytes(take(rest));
            stat.cversion = i32::from_le_bytes(take(rest));
            directory = Slot::from_bytes(take(rest));
        }
        if self.has(ACL) {
            acl = i64::from_le_bytes(take(rest));
            stat.aversion = i32::from_le_bytes(take(rest));
        }
        if self.has(OWNER) {
            stat.ephemeral_owner = i64::from_le_bytes(take(rest));
        }
        let (content_crc, term) = (self.content_crc(), self.term());
        let (hash, parent) = (self.hash(), self.parent());
        Metadata { hash, parent, directory, content_crc, term, acl, stat }
    }
}

/// Returns the Stat of a persistent znode that the transaction `zxid` creates.
#[inline(always)]
pub(crate) const fn new_stat(zxid: i64, time_ms: i64) -> StatPersisted {
    StatPersisted {
        czxid: zxid,
        mzxid: zxid,
        ctime_ms: time_ms,
        mtime_ms: time_ms,
        version: 0,
        cversion: 0,
        aversion: 0,
        ephemeral_owner: 0,
        pzxid: zxid,
    }
}

#[inline(always)]
fn take<const N: usize>(bytes: &mut &[u8]) -> [u8; N] {
    let (first, rest) = bytes.split_first_chunk().expect("a record has the fields of its flags");
    *bytes = rest;
    *first
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn record_keeps_every_combination_of_fields() {
        let (name, data) = (Value::Inline(b"name"), Value::Inline(&[7; 100]));
        for bits in 0..1 << 9 {
            let differs = |bit: u32| i32::from(bits >> bit & 1 == 1);
            let mut stat = new_stat(5, 1000);
            stat.mzxid += i64::from(differs(0));
            stat.mtime_ms -= i64::from(differs(1));
            stat.version -= differs(2);
            stat.pzxid += i64::from(differs(3));
            stat.cversion += differs(4);
            stat.aversion -= differs(5);
            stat.ephemeral_owner -= i64::from(differs(6));
            let acl = acl_table::OPEN + 9 * i64::from(differs(7));
            let directory = Slot::from_bytes([0; 4]).filter(|_| differs(8) == 1);
            let metadata = Metadata {
                hash: 1,
                parent: directory,
                directory,
                content_crc: 2,
                term: 3,
                acl,
                stat,
            };
            let shared = (Value::Shared(8), Some(Value::Shared(9)));
            for (name, data) in [(name, Some(data)), (name, None), shared] {
                let mut out = Vec::new();
                encode(&metadata, name, data, &mut out);
                let record = Record(&out);
                assert_eq!(
                    (record.metadata(), record.name(), record.data()),
                    (metadata, name, data)
                );
                assert_eq!((record.acl(), record.directory()), (acl, directory));
                let content_bytes = name.stored_bytes() + data.map_or(0, Value::stored_bytes);
                assert!(bits != 0 || out.len() == new_record_bytes(content_bytes));
            }
        }
    }
}
