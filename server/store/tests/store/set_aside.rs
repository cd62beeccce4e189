//! Tests the copies of history that a leader replaces.

use std::sync::Arc;

use store::formats::LogReader;
use store::{Dir, Disk, Options, OsDisk, Recovered, Store};
use testkit::disk::{Stop, Unsynced};
use testkit::{CrashDisk, txns};
use tree::DataTree;
use zab::{SetAside, Zxid};

fn open(disk: Arc<dyn Disk>) -> (Store, Recovered) {
    Store::open(disk, Options { segment_bytes: 8192, ..Options::default() }).unwrap()
}

/// Extends the history to `last`, with a snapshot at 3 and three transactions in each log file.
fn fill(disk: Arc<dyn Disk>, last: i64) -> (Store, DataTree) {
    let (mut store, Recovered { mut tree, .. }) = open(disk);
    for zxid in (store.last().0 + 1..=last).map(Zxid) {
        store.append(zxid, &txns::create(&mut tree, zxid, 100)).unwrap();
        if zxid.0 % 3 == 0 {
            store.roll().unwrap();
        }
        if zxid.0 == 3 {
            store.begin_snapshot(tree.freeze()).unwrap().write(&mut |_| {}).unwrap();
        }
    }
    store.sync().unwrap();
    (store, tree)
}

fn replace(store: &mut Store) -> store::Result<()> {
    store.set_aside(SetAside::All(Zxid(5)))?;
    store.install_snapshot(Zxid(5), &txns::empty_tree().freeze())
}

fn files_with(disk: &dyn Disk, prefix: &str) -> Vec<(Dir, String)> {
    let names = |dir| disk.list(dir).unwrap().into_iter().map(move |name| (dir, name));
    names(Dir::Data).chain(names(Dir::Log)).filter(|(_, name)| name.starts_with(prefix)).collect()
}

/// Opens the files with `prefix` in an empty directory, as the manual describes.
fn digest_of_copy(disk: &dyn Disk, prefix: &str) -> i64 {
    let copy = CrashDisk::default();
    for (dir, name) in files_with(disk, prefix) {
        let file = disk.open(dir, &name).unwrap();
        let mut bytes = vec![0; file.size().unwrap() as usize];
        file.read_at(0, &mut bytes).unwrap();
        copy.put(dir, &name[prefix.len()..], &bytes);
    }
    open(Arc::new(copy)).1.tree.digest()
}

#[test]
fn replaced_history_opens_until_the_next_copy_replaces_it() {
    let [data, log] = [(); 2].map(|()| tempfile::tempdir().unwrap());
    let disk = Arc::new(OsDisk::open(data.path(), log.path()).unwrap());
    for last in [11, 14] {
        let (mut store, tree) = fill(disk.clone(), last);
        replace(&mut store).unwrap();
        let prefix = format!("replaced-{last:x}.");
        assert_eq!(digest_of_copy(&*disk, &prefix), tree.digest());
        assert_eq!(files_with(&*disk, "replaced-"), files_with(&*disk, &prefix));
    }
}

#[test]
fn replaced_history_survives_a_power_cut_and_the_second_attempt() {
    for operations in 0.. {
        let disk = CrashDisk::default();
        let (mut store, tree) = fill(Arc::new(disk.clone()), 11);
        disk.stop_after(operations, Stop::PowerCut);
        let is_done = replace(&mut store).is_ok();
        for unsynced in [Unsynced::Lost, Unsynced::Torn(operations)] {
            let disk = disk.after_crash(unsynced);
            replace(&mut open(Arc::new(disk.clone())).0).unwrap();
            assert_eq!(digest_of_copy(&disk, "replaced-b."), tree.digest(), "{operations}");
        }
        if is_done {
            return;
        }
    }
}

#[test]
fn truncated_copy_has_only_the_removed_transactions() {
    let disk = CrashDisk::default();
    let mut store = fill(Arc::new(disk.clone()), 8).0;
    store.set_aside(SetAside::After(Zxid(5))).unwrap();
    store.truncate(Zxid(5)).unwrap();
    let (disk, mut zxids) = (disk.after_crash(Unsynced::Lost), Vec::new());
    for (dir, name) in files_with(&disk, "truncated-8.") {
        let bytes = disk.get(dir, &name).unwrap();
        zxids.extend(LogReader::new(&bytes[..]).unwrap().map(|it| it.unwrap().0.0));
    }
    zxids.sort_unstable();
    assert_eq!(zxids, [6, 7, 8]);
}

#[test]
fn copy_gives_way_to_the_log_only_on_a_nearly_full_volume() {
    let disk = CrashDisk::default();
    replace(&mut fill(Arc::new(disk.clone()), 11).0).unwrap();
    for (free, last, is_kept) in [(17 << 20, 8, true), (1 << 20, 10, false)] {
        disk.set_free_bytes(Some(free));
        fill(Arc::new(disk.clone()), last);
        assert_eq!(!files_with(&disk, "replaced-").is_empty(), is_kept);
    }
}

#[test]
fn full_volume_does_not_stop_a_truncation() {
    let disk = CrashDisk::default();
    let mut store = fill(Arc::new(disk.clone()), 8).0;
    disk.set_free_bytes(Some(0));
    assert_eq!(store.set_aside(SetAside::After(Zxid(5))).unwrap(), None);
    store.truncate(Zxid(5)).unwrap();
    assert_eq!(files_with(&disk, "truncated-"), []);
}

#[test]
fn log_names_the_transaction_before_one_that_it_skips() {
    let (mut store, mut tree) = fill(Arc::new(CrashDisk::default()), 6);
    let epoch = zab::Epoch(1);
    store.save_epochs(zab::Epochs { accepted: epoch, current: epoch }).unwrap();
    let next = Zxid::new(epoch, 1);
    store.append(next, &txns::create(&mut tree, next, 100)).unwrap();
    store.sync().unwrap();
    let found = [Zxid(6), Zxid(9), next, next.next()].map(|zxid| store.preceding(zxid));
    assert_eq!(found, [None, Some(Zxid(6)), None, None]);
}
