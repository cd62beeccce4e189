//! A snapshot that is large enough for a second thread is read once, and damage still counts.

use store::{Compression, Dir, Disk as _};
use testkit::{CrashDisk, txns};

use super::fixture::{accept, open, snapshot, zxid};

const NAME: &str = "snapshot.100000040";

/// Returns a disk with two snapshots, and the digest of its tree. The newer has 32 more values of
/// `bytes`, and is uncompressed.
fn stopped(bytes: usize) -> (CrashDisk, i64) {
    let disk = CrashDisk::default();
    let (mut store, found) = open(&disk).unwrap();
    let mut tree = found.tree;
    accept(&mut store, 1, 1);
    for (counters, bytes, compression) in
        [(1..=32, 10, Compression::Snappy), (33..=64, bytes, Compression::None)]
    {
        for zxid in counters.map(zxid) {
            store.append(zxid, &txns::create(&mut tree, zxid, bytes)).unwrap();
        }
        store.set_compression(compression);
        snapshot(&mut store, &tree);
    }
    (disk, tree.digest())
}

#[test]
fn snapshot_with_unusually_large_values_is_loaded() {
    let disk = CrashDisk::default();
    let (mut store, found) = open(&disk).unwrap();
    let mut tree = found.tree;
    accept(&mut store, 1, 1);
    store.append(zxid(1), &txns::create(&mut tree, zxid(1), 3 << 20)).unwrap();
    snapshot(&mut store, &tree);
    drop(store);
    let found = open(&disk).unwrap().1;
    assert_eq!((found.report.snapshot, found.tree.digest()), (zxid(1), tree.digest()));
}

#[test]
fn damage_anywhere_is_reported_as_a_wrong_checksum_and_the_older_snapshot_is_used() {
    let (intact, digest) = stopped(100_000);
    let found = open(&intact.after_crash(testkit::disk::Unsynced::Lost)).unwrap().1;
    assert_eq!((found.report.snapshot, found.tree.digest()), (zxid(64), digest));
    let bytes = intact.get(Dir::Data, NAME).unwrap();
    // The number of sessions, the lengths of the root's path and data, its ACL, and two values.
    for offset in [17, 25, 29, 39, 500_000, bytes.len() - 1_000] {
        let disk = intact.after_crash(testkit::disk::Unsynced::Lost);
        let mut damaged = bytes.clone();
        damaged[offset] ^= 0x70;
        disk.remove(Dir::Data, NAME).unwrap();
        disk.put(Dir::Data, NAME, &damaged);
        let found = open(&disk).unwrap().1;
        assert_eq!((found.report.snapshot, found.tree.digest()), (zxid(32), digest), "{offset}");
        let (_, cause) = &found.report.snapshots_skipped[0];
        assert!(cause.starts_with("the last checksum is"), "{offset}: {cause}");
    }
}
