//! Tests a leader's snapshot that is written while it arrives.

use std::sync::Arc;

use store::{Compression, Dir, Disk, OfferedSnapshot, Options, ReceivedSnapshot, Recovered, Store};
use testkit::disk::{Stop, Unsynced};
use testkit::{CrashDisk, txns};
use tree::DataTree;
use zab::Zxid;

const ZXID: Zxid = Zxid(9);

fn open(disk: &CrashDisk) -> (Store, Recovered) {
    let options = Options { segment_bytes: 8192, ..Options::default() };
    Store::open(Arc::new(disk.clone()), options).unwrap()
}

fn tree_with(data_bytes: usize) -> DataTree {
    let mut tree = txns::empty_tree();
    (1..=ZXID.0).for_each(|zxid| drop(txns::create(&mut tree, Zxid(zxid), data_bytes)));
    tree
}

fn receive(store: &Store, tree: &DataTree) -> Option<OfferedSnapshot> {
    receive_bytes(store, &txns::write_tree(tree), tree.digest())
}

fn receive_bytes(store: &Store, bytes: &[u8], digest: i64) -> Option<OfferedSnapshot> {
    let mut file = ReceivedSnapshot::create(store.maintenance(), ZXID).ok()?;
    for piece in bytes.chunks(50_000) {
        file = file.append(piece).ok()??;
    }
    file.finish(digest).ok()
}

fn has_temporary_file(disk: &CrashDisk) -> bool {
    disk.list(Dir::Data).unwrap().iter().any(|name| name.ends_with(".tmp"))
}

#[test]
fn received_file_is_installed_only_for_its_own_tree() {
    for compression in [Compression::None, Compression::Gzip, Compression::Snappy] {
        for installed_bytes in [150_000, 5] {
            let disk = CrashDisk::default();
            let mut store = open(&disk).0;
            store.set_compression(compression);
            let file = receive(&store, &tree_with(150_000)).unwrap();
            assert!(file.is_pending());
            let tree = tree_with(installed_bytes);
            store.install_snapshot(ZXID, &tree.freeze()).unwrap();
            assert!(!file.is_pending());
            assert_eq!(has_temporary_file(&disk), installed_bytes == 5);
            drop(file);
            assert!(!has_temporary_file(&disk));
            let found = open(&disk.after_crash(Unsynced::Lost)).1;
            assert_eq!((found.last, found.tree.digest()), (ZXID, tree.digest()));
        }
    }
}

#[test]
fn received_file_leaves_the_space_of_the_log() {
    let disk = CrashDisk::default();
    let store = open(&disk).0;
    disk.set_free_bytes(Some(16 << 20));
    assert!(receive(&store, &tree_with(150_000)).is_none());
    assert!(!has_temporary_file(&disk));
}

#[test]
fn received_file_gets_the_space_of_older_snapshots() {
    let disk = CrashDisk::default();
    let (mut store, Recovered { mut tree, .. }) = open(&disk);
    for zxid in [1, 2, 3].map(Zxid) {
        store.append(zxid, &txns::create(&mut tree, zxid, 500_000)).unwrap();
        store.begin_snapshot(tree.freeze()).unwrap().write(&mut |_| {}).unwrap();
    }
    disk.set_free_bytes(Some(16 << 20));
    assert!(receive(&store, &tree_with(150_000)).is_some());
}

#[test]
fn power_cut_leaves_the_old_history_or_the_received_one() {
    let received = tree_with(50);
    for operations in 0.. {
        let disk = CrashDisk::default();
        let (mut store, Recovered { mut tree, .. }) = open(&disk);
        store.append(Zxid(1), &txns::create(&mut tree, Zxid(1), 7)).unwrap();
        store.sync().unwrap();
        disk.stop_after(operations, Stop::PowerCut);
        let _file = receive(&store, &received);
        let is_installed = store.install_snapshot(ZXID, &received.freeze()).is_ok();
        for unsynced in [Unsynced::Lost, Unsynced::Kept] {
            let disk = disk.after_crash(unsynced);
            let found = open(&disk).1;
            let expected = if is_installed || found.last == ZXID { &received } else { &tree };
            assert_eq!(found.tree.digest(), expected.digest(), "{operations} {unsynced:?}");
            assert!(!has_temporary_file(&disk));
        }
        if is_installed {
            return;
        }
    }
}

#[test]
fn received_snapshot_that_lacks_an_acl_loads_again() {
    let mut bytes = txns::write_tree(&tree_with(5)).to_vec();
    // The root is the first znode, and its ACL number is -1.
    let root = bytes.windows(8).position(|number| number == [0xff; 8]).unwrap();
    bytes[root..root + 8].copy_from_slice(&9_i64.to_be_bytes());
    let tree = txns::read_tree(&bytes, ZXID);
    let disk = CrashDisk::default();
    let mut store = open(&disk).0;
    let file = receive_bytes(&store, &bytes, tree.digest()).unwrap();
    store.install_snapshot(ZXID, &tree.freeze()).unwrap();
    assert!(!file.is_pending());
    let mut found = open(&disk.after_crash(Unsynced::Lost)).1.tree;
    assert_eq!(found.take_unknown_acls().unwrap(), ["/"]);
    assert_eq!(found.acl(found.get("/").unwrap()), tree.acl(tree.get("/").unwrap()));
}
