//! The tree digest, in version 2 of Apache ZooKeeper's algorithm. Servers with the same tree have
//! the same digest.
//!
//! The digest is a wrapping 64-bit sum with one *term* per znode: the CRC32 of its path, data and
//! Stat. The root is hashed with the empty path. The digest excludes ACLs, sessions, and everything
//! below `/zookeeper/`, because quota znodes and the configuration are written locally.
//!
//! A change subtracts the znode's old term and adds the new one. Each znode caches its term and the
//! CRC of its path and data. A change to a Stat therefore hashes only 60 bytes, and does not read
//! the data.

use jute::data::StatPersisted;

use crate::path;

/// The version of the algorithm, as written to logs and snapshots.
pub const VERSION: i32 = jute::txn::TxnDigest::VERSION;

/// The size of the Stat in a term.
const STAT_BYTES: usize = 60;

/// Returns the CRC32 of a znode's path and data, which is the first part of its term.
pub(crate) fn content_crc(path: &str, data: Option<&[u8]>) -> u32 {
    let mut crc = crc32fast::Hasher::new();
    if path != path::ROOT {
        crc.update(path.as_bytes());
    }
    crc.update(data.unwrap_or_default());
    crc.finalize()
}

/// Returns the digest term of a znode, given its path, [`content_crc`] and Stat.
pub(crate) fn term(path: &str, content_crc: u32, stat: &StatPersisted) -> u32 {
    if is_excluded(path) {
        return 0;
    }
    let mut bytes = [0; STAT_BYTES];
    bytes[0..8].copy_from_slice(&stat.czxid.to_be_bytes());
    bytes[8..16].copy_from_slice(&stat.mzxid.to_be_bytes());
    bytes[16..24].copy_from_slice(&stat.pzxid.to_be_bytes());
    bytes[24..32].copy_from_slice(&stat.ctime_ms.to_be_bytes());
    bytes[32..40].copy_from_slice(&stat.mtime_ms.to_be_bytes());
    bytes[40..44].copy_from_slice(&stat.version.to_be_bytes());
    bytes[44..48].copy_from_slice(&stat.cversion.to_be_bytes());
    bytes[48..52].copy_from_slice(&stat.aversion.to_be_bytes());
    bytes[52..60].copy_from_slice(&stat.ephemeral_owner.to_be_bytes());
    let mut crc = crc32fast::Hasher::new_with_initial(content_crc);
    crc.update(&bytes);
    crc.finalize()
}

/// The checksums that the tree stores with a znode.
#[derive(Clone, Copy, Debug)]
pub struct Checksums {
    pub(crate) content_crc: u32,
    pub(crate) term: u32,
}

impl Checksums {
    /// Hashes a znode.
    #[inline]
    #[must_use]
    pub fn of(path: &str, data: Option<&[u8]>, stat: &StatPersisted) -> Self {
        let content_crc = content_crc(path, data);
        Self { content_crc, term: term(path, content_crc, stat) }
    }
}

/// Returns `digest` with one more znode. It gives the digest of a snapshot without its tree.
#[must_use]
pub fn add_to_digest(digest: i64, path: &str, data: Option<&[u8]>, stat: &StatPersisted) -> i64 {
    digest.wrapping_add(i64::from(Checksums::of(path, data, stat).term))
}

/// Replaces the term `before` with `after` in `sum`. A missing znode has the term 0.
pub(crate) fn exchange(sum: u64, before: u32, after: u32) -> u64 {
    sum.wrapping_sub(u64::from(before)).wrapping_add(u64::from(after))
}

fn is_excluded(path: &str) -> bool {
    path.strip_prefix(path::ZOOKEEPER).is_some_and(|rest| rest.starts_with('/'))
}

/// What turns the digest into the one that Apache ZooKeeper computes if Java's default charset is
/// ASCII, as in an image without a locale. It then hashes each other character of a path as `?`.
#[derive(Clone, Copy, Default)]
pub(crate) struct AsciiOffset(u64);

impl AsciiOffset {
    /// Counts a znode with this `term`.
    #[inline]
    pub(crate) fn add(&mut self, path: &str, term: u32, data_bytes: i64) {
        if !path.is_ascii() {
            self.0 = exchange(self.0, term, ascii_term(path, term, data_bytes));
        }
    }

    /// Undoes [`add`](Self::add).
    #[inline]
    pub(crate) fn remove(&mut self, path: &str, term: u32, data_bytes: i64) {
        if !path.is_ascii() {
            self.0 = exchange(self.0, ascii_term(path, term, data_bytes), term);
        }
    }

    /// Returns the ASCII form of `digest`.
    pub(crate) const fn apply(self, digest: u64) -> u64 {
        digest.wrapping_add(self.0)
    }
}

/// Returns what `term` would be with the ASCII form of `path`. A CRC is linear, so the difference
/// depends only on the two paths and on the number of bytes after them, and no data is read.
#[cold]
fn ascii_term(path: &str, term: u32, data_bytes: i64) -> u32 {
    if is_excluded(path) {
        return 0;
    }
    let ascii = path.replace(|letter: char| !letter.is_ascii(), "?");
    let difference = content_crc(path, None) ^ content_crc(&ascii, None);
    let following_bytes = data_bytes.cast_unsigned() + STAT_BYTES as u64;
    let mut crc = crc32fast::Hasher::new_with_initial(difference);
    crc.combine(&crc32fast::Hasher::new_with_initial_len(term, following_bytes));
    crc.finalize()
}
