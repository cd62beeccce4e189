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
    if path.strip_prefix(path::ZOOKEEPER).is_some_and(|rest| rest.starts_with('/')) {
        return 0;
    }
    let mut bytes = [0; 60];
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

/// Replaces the term `before` with `after` in `sum`. A missing znode has the term 0.
pub(crate) fn exchange(sum: u64, before: u32, after: u32) -> u64 {
    sum.wrapping_sub(u64::from(before)).wrapping_add(u64::from(after))
}
