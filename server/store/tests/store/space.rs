//! Tests small and full volumes. Background work must not take the space that the log needs.

use std::io;
use std::path::PathBuf;
use std::sync::mpsc::{Sender, channel};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use store::{
    Dir, Disk, File, Options, ReceivedSnapshot, Recovered, SnapshotOutcome, SpoolFile, SpoolReader,
    Store,
};
use testkit::disk::{AfterFailedSync, Corruption, DiskLocation, Unsynced};
use testkit::{CrashDisk, txns};
use tree::DataTree;
use zab::{Epoch, Epochs, Zxid};

fn open(disk: &CrashDisk) -> store::Result<(Store, Recovered)> {
    let disk: Arc<dyn Disk> = Arc::new(disk.clone());
    Store::open(disk, Options::default())
}

fn begin(disk: &CrashDisk) -> (Store, DataTree) {
    let (mut store, found) = open(disk).unwrap();
    store.save_epochs(Epochs { accepted: Epoch(1), current: Epoch(1) }).unwrap();
    (store, found.tree)
}

fn append(store: &mut Store, tree: &mut DataTree, counter: u32) -> store::Result<Zxid> {
    let zxid = Zxid::new(Epoch(1), counter);
    store.append(zxid, &txns::create(tree, zxid, 3000)).unwrap();
    store.sync()
}

fn snapshot(store: &mut Store, tree: &DataTree) {
    store.begin_snapshot(tree.freeze()).unwrap().write(&mut |_| {}).unwrap();
}

/// Returns the size of each snapshot, in any order.
fn snapshots(disk: &CrashDisk) -> Vec<u64> {
    let names = disk.list(Dir::Data).unwrap();
    let snapshots = names.iter().filter(|name| name.starts_with("snapshot."));
    snapshots.map(|name| disk.get(Dir::Data, name).unwrap().len() as u64).collect()
}

fn names(disk: &CrashDisk) -> Vec<String> {
    [disk.list(Dir::Log).unwrap(), disk.list(Dir::Data).unwrap()].concat()
}

fn ensure_no_leftovers(disk: &CrashDisk) {
    assert!(names(disk).iter().all(|name| !name.ends_with(".tmp")), "{:?}", names(disk));
}

#[test]
fn unreadable_snapshot_blocks_neither_purge_nor_install() {
    let disk = CrashDisk::default();
    let (mut store, mut tree) = begin(&disk);
    append(&mut store, &mut tree, 1).unwrap();
    snapshot(&mut store, &tree);
    let location =
        DiskLocation { dir: Dir::Data, name: "snapshot.100000001".to_owned(), offset: 0 };
    disk.corrupt(Corruption::BadSector, &location, 0);
    store.maintenance().remove_old(3, None).unwrap();
    // A leader's snapshot replaces the unreadable one.
    let zxid = Zxid::new(Epoch(1), 9);
    store.install_snapshot(zxid, &tree.freeze()).unwrap();
    drop(store);
    assert_eq!(open(&disk.after_crash(Unsynced::Lost)).unwrap().1.last, zxid);
}

#[test]
fn preallocation_does_not_fill_a_small_volume() {
    let disk = CrashDisk::default();
    disk.set_free_bytes(Some(40 << 20));
    let (mut store, mut tree) = begin(&disk);
    store.maintenance().prepare_segment().unwrap();
    let free = disk.free_bytes(Dir::Log).unwrap().unwrap();
    assert!(free >= 29 << 20, "{free} bytes are left");
    assert!(names(&disk).contains(&"prepared-log".to_owned()), "preallocation may use a quarter");
    for counter in 1..=20 {
        append(&mut store, &mut tree, counter).unwrap();
    }
    drop(store);
    assert_eq!(open(&disk.after_crash(Unsynced::Lost)).unwrap().1.last.counter(), 20);
}

#[test]
fn log_works_without_preallocation_on_a_nearly_full_volume() {
    let disk = CrashDisk::default();
    let (mut store, mut tree) = begin(&disk);
    disk.set_free_bytes(Some(200_000));
    store.maintenance().prepare_segment().unwrap();
    assert!(!names(&disk).contains(&"prepared-log".to_owned()));
    let mut counter = 0;
    // Append until the volume is full. Most of the space must go to transactions.
    while append(&mut store, &mut tree, counter + 1).is_ok() {
        counter += 1;
    }
    assert!(counter > 50, "only {counter} transactions of 3 kB fit in 200 kB");
    assert!(disk.was_full());
    drop(store);
    // The store recovers on the full volume, and appends again once there is space.
    let (mut store, found) = open(&disk).unwrap();
    assert!(found.last.counter() >= counter);
    let mut tree = found.tree;
    disk.set_free_bytes(Some(1 << 20));
    append(&mut store, &mut tree, found.last.counter() + 1).unwrap();
}

#[test]
fn purge_on_a_full_volume_is_reported_once() {
    let disk = CrashDisk::default();
    let (mut store, mut tree) = begin(&disk);
    append(&mut store, &mut tree, 1).unwrap();
    assert_eq!(store.maintenance().take_full_directory(), None);
    disk.set_free_bytes(Some(2 << 20));
    store.roll().unwrap();
    append(&mut store, &mut tree, 2).unwrap();
    assert_eq!(store.maintenance().take_full_directory(), Some(disk.path(Dir::Log, "")));
    assert_eq!(store.maintenance().take_full_directory(), None);
}

/// Returns a store whose log has a preallocated file with two transactions, and a second such file
/// if `has_next_file` is set.
fn begin_preallocated(disk: &CrashDisk, has_next_file: bool) -> (Store, DataTree) {
    let options = Options { segment_bytes: PREALLOCATED_BYTES as u64, ..Options::default() };
    let (mut store, Recovered { mut tree, .. }) =
        Store::open(Arc::new(disk.clone()), options).unwrap();
    store.save_epochs(Epochs { accepted: Epoch(1), current: Epoch(1) }).unwrap();
    store.maintenance().prepare_segment().unwrap();
    append(&mut store, &mut tree, 1).unwrap();
    append(&mut store, &mut tree, 2).unwrap();
    if has_next_file {
        store.maintenance().prepare_segment().unwrap();
    }
    (store, tree)
}

const PREALLOCATED_BYTES: usize = 3 << 19;

fn first_log_bytes(disk: &CrashDisk) -> usize {
    disk.get(Dir::Log, "log.100000001").unwrap().len()
}

#[test]
fn log_continues_in_its_file_after_a_snapshot() {
    let disk = CrashDisk::default();
    let (mut store, mut tree) = begin_preallocated(&disk, true);
    for counter in 3..=8 {
        snapshot(&mut store, &tree);
        let last = append(&mut store, &mut tree, counter).unwrap();
        store.maintenance().remove_old(3, None).unwrap();
        let found = open(&disk.after_crash(Unsynced::Lost)).unwrap().1;
        assert_eq!((found.last, found.report.transactions_replayed), (last, 1));
        assert_eq!(found.tree.digest(), tree.digest());
    }
    assert_eq!((store.rolls(), first_log_bytes(&disk)), (1, PREALLOCATED_BYTES));
}

#[test]
fn unused_log_space_is_released_at_a_snapshot_if_the_volume_is_small() {
    let disk = CrashDisk::default();
    let (mut store, mut tree) = begin_preallocated(&disk, true);
    disk.set_free_bytes(Some(3 * PREALLOCATED_BYTES as u64));
    snapshot(&mut store, &tree);
    assert!(first_log_bytes(&disk) < 10_000);
    let last = append(&mut store, &mut tree, 3).unwrap();
    assert_eq!(open(&disk.after_crash(Unsynced::Lost)).unwrap().1.last, last);
}

#[test]
fn unused_log_space_is_released_at_once_if_the_next_file_needs_it() {
    let disk = CrashDisk::default();
    let (mut store, mut tree) = begin_preallocated(&disk, false);
    disk.set_free_bytes(Some(0));
    let _writer = store.begin_snapshot(tree.freeze()).unwrap();
    append(&mut store, &mut tree, 3).unwrap();
}

#[test]
fn log_that_spans_a_snapshot_can_be_truncated() {
    let disk = CrashDisk::default();
    let (mut store, tree) = begin_preallocated(&disk, true);
    let writer = store.begin_snapshot(tree.freeze()).unwrap();
    let first = Zxid::new(Epoch(1), 1);
    store.truncate(first).unwrap();
    assert_eq!(writer.write(&mut |_| {}).unwrap(), SnapshotOutcome::Outdated);
    assert_eq!(open(&disk.after_crash(Unsynced::Lost)).unwrap().1.last, first);
}

#[test]
fn failed_preallocation_frees_its_space() {
    let disk = CrashDisk::default();
    let (store, _) = begin(&disk);
    disk.set_free_bytes(Some(8 << 20));
    disk.fail_next_sync(AfterFailedSync::Medium);
    store.maintenance().prepare_segment().unwrap_err();
    ensure_no_leftovers(&disk);
    assert_eq!(disk.free_bytes(Dir::Log).unwrap(), Some(8 << 20));
}

#[test]
fn failed_snapshot_frees_its_space() {
    let disk = CrashDisk::default();
    let (mut store, mut tree) = begin(&disk);
    for counter in 1..=10 {
        append(&mut store, &mut tree, counter).unwrap();
    }
    let writer = store.begin_snapshot(tree.freeze()).unwrap();
    disk.set_free_bytes(Some(20_000));
    writer.write(&mut |_| {}).unwrap_err();
    ensure_no_leftovers(&disk);
    // The log can use the freed space.
    append(&mut store, &mut tree, 11).unwrap();
    disk.set_free_bytes(None);
    let writer = store.begin_snapshot(tree.freeze()).unwrap();
    assert_eq!(writer.write(&mut |_| {}).unwrap(), SnapshotOutcome::Durable);
}

#[test]
fn temporary_files_are_removed_before_startup_needs_their_space() {
    let disk = CrashDisk::default();
    let (mut store, mut tree) = begin(&disk);
    append(&mut store, &mut tree, 1).unwrap();
    drop(store);
    for name in ["acceptedEpoch", "currentEpoch"] {
        // Startup has to write the missing epoch files.
        disk.remove(Dir::Data, name).unwrap();
    }
    disk.put(Dir::Data, "new-snapshot.5.tmp", &vec![1; 100_000]);
    disk.set_free_bytes(Some(0));
    let (_, found) = open(&disk).unwrap();
    assert_eq!(found.last.counter(), 1);
    ensure_no_leftovers(&disk);
}

/// A snapshot may turn out to be damaged, and a truncation may need an older one.
#[test]
fn purge_keeps_at_least_three_snapshots() {
    let disk = CrashDisk::default();
    let (mut store, mut tree) = begin(&disk);
    for counter in 1..=4 {
        append(&mut store, &mut tree, counter).unwrap();
        snapshot(&mut store, &tree);
    }
    store.maintenance().remove_old(1, None).unwrap();
    assert_eq!(snapshots(&disk).len(), 3);
}

#[test]
fn old_snapshots_are_purged_when_the_next_would_not_fit() {
    let disk = CrashDisk::default();
    let (mut store, mut tree) = begin(&disk);
    for counter in 1..=200 {
        append(&mut store, &mut tree, counter).unwrap();
    }
    snapshot(&mut store, &tree);
    disk.set_free_bytes(Some(snapshots(&disk).iter().max().unwrap() * 3 / 2));
    for counter in 201..=210 {
        append(&mut store, &mut tree, counter).unwrap();
        snapshot(&mut store, &tree);
        store.maintenance().remove_old(3, None).unwrap();
    }
    drop(store);
    assert_eq!(open(&disk.after_crash(Unsynced::Lost)).unwrap().1.last.counter(), 210);
}

#[test]
fn startup_on_a_full_volume_purges_old_snapshots() {
    let disk = CrashDisk::default();
    let (mut store, mut tree) = begin(&disk);
    for counter in 1..=3 {
        append(&mut store, &mut tree, counter).unwrap();
        snapshot(&mut store, &tree);
    }
    drop(store);
    disk.set_free_bytes(Some(0));
    let (mut store, found) = open(&disk).unwrap();
    let mut tree = found.tree;
    append(&mut store, &mut tree, 4).unwrap();
}

#[test]
fn received_snapshot_reuses_the_space_of_old_snapshots() {
    let disk = CrashDisk::default();
    let (mut store, mut tree) = begin(&disk);
    for counter in 1..=200 {
        append(&mut store, &mut tree, counter).unwrap();
    }
    for counter in 201..=203 {
        append(&mut store, &mut tree, counter).unwrap();
        snapshot(&mut store, &tree);
    }
    disk.set_free_bytes(Some(snapshots(&disk).iter().max().unwrap() / 10));
    let zxid = Zxid::new(Epoch(1), 300);
    store.install_snapshot(zxid, &tree.freeze()).unwrap();
    drop(store);
    assert_eq!(open(&disk.after_crash(Unsynced::Lost)).unwrap().1.last, zxid);
}

#[test]
fn log_is_retained_for_a_learner_while_space_allows() {
    let disk = CrashDisk::default();
    let options = Options { segment_bytes: 4096, ..Options::default() };
    let (mut store, found) = Store::open(Arc::new(disk.clone()), options).unwrap();
    store.save_epochs(Epochs { accepted: Epoch(1), current: Epoch(1) }).unwrap();
    let mut tree = found.tree;
    for counter in 1..=12 {
        append(&mut store, &mut tree, counter).unwrap();
        snapshot(&mut store, &tree);
    }
    let remove = || store.maintenance().remove_old(3, Some(Zxid::ZERO)).unwrap().logs;
    assert_eq!(remove(), 0);
    disk.set_free_bytes(Some(4096));
    assert!(remove() > 0);
}

/// Appends a transaction of half a megabyte.
fn append_large(store: &mut Store, tree: &mut DataTree) -> store::Result<Zxid> {
    let zxid = Zxid::new(Epoch(1), store.last().counter() + 1);
    store.append(zxid, &txns::create(tree, zxid, 500_000)).unwrap();
    store.sync()
}

/// Returns a store with three snapshots, of which the older two and their log take over 2 MB.
fn begin_with_old_files(disk: &CrashDisk) -> (Store, DataTree) {
    let (mut store, mut tree) = begin(disk);
    for _ in 0..3 {
        append_large(&mut store, &mut tree).unwrap();
        snapshot(&mut store, &tree);
    }
    store.maintenance().remove_old(3, None).unwrap();
    (store, tree)
}

#[test]
fn log_gets_the_space_of_old_files_while_a_snapshot_is_slow() {
    let disk = CrashDisk::default();
    let (mut store, mut tree) = begin_with_old_files(&disk);
    let mut slow = store.begin_snapshot(tree.freeze()).unwrap();
    slow.step(1).unwrap();
    disk.set_free_bytes(Some(100_000));
    for _ in 0..3 {
        append_large(&mut store, &mut tree).unwrap();
    }
    assert_eq!(open(&disk.after_crash(Unsynced::Lost)).unwrap().1.tree.digest(), tree.digest());
}

#[test]
fn snapshot_gets_the_space_of_old_files_after_it_has_started() {
    let disk = CrashDisk::default();
    let (mut store, tree) = begin_with_old_files(&disk);
    let mut writer = store.begin_snapshot(tree.freeze()).unwrap();
    writer.step(1).unwrap();
    disk.set_free_bytes(Some(100_000));
    assert_eq!(writer.write(&mut |_| {}).unwrap(), SnapshotOutcome::Durable);
}

#[test]
fn received_snapshot_gets_the_space_of_old_files_after_it_has_started() {
    let disk = CrashDisk::default();
    let (store, _) = begin_with_old_files(&disk);
    let file = ReceivedSnapshot::create(store.maintenance(), store.last()).unwrap();
    disk.set_free_bytes(Some(16 << 20));
    assert!(file.append(&vec![0; 1 << 20]).unwrap().is_some());
}

#[test]
fn purge_keeps_the_snapshot_before_one_that_failed_to_load() {
    let disk = CrashDisk::default();
    drop(begin_with_old_files(&disk));
    disk.open(Dir::Data, "snapshot.100000003").unwrap().write_at(9000, b"damage").unwrap();
    let (mut store, Recovered { mut tree, .. }) = open(&disk).unwrap();
    disk.set_free_bytes(Some(4 << 20));
    append_large(&mut store, &mut tree).unwrap();
    store.begin_snapshot(tree.freeze()).unwrap().step(1).unwrap();
    assert_eq!(snapshots(&disk).len(), 2);
    assert_eq!(open(&disk.after_crash(Unsynced::Lost)).unwrap().1.tree.digest(), tree.digest());
}

/// The reload skips the damaged snapshot, and needs the files that the purge would remove.
#[test]
fn purge_waits_for_a_reload() {
    let disk = CrashDisk::default();
    drop(begin_with_old_files(&disk));
    let pausing = Arc::new(PausingDisk { disk: disk.clone(), pause: Mutex::default() });
    let (mut store, found) = Store::open(pausing.clone(), Options::default()).unwrap();
    disk.open(Dir::Data, "snapshot.100000003").unwrap().write_at(9000, b"damage").unwrap();
    disk.set_free_bytes(Some(1 << 20));
    let (files, (pause, paused)) = (store.maintenance(), channel());
    *pausing.pause.lock().unwrap() = Some(pause);
    let purge = std::thread::spawn(move || {
        paused.recv().unwrap();
        ReceivedSnapshot::create(files, Zxid(9)).map(drop)
    });
    assert_eq!(store.reload().unwrap().digest(), found.tree.digest());
    purge.join().unwrap().unwrap();
    assert_eq!(snapshots(&disk).len(), 2);
}

/// A disk that lets another thread run before it opens the next file.
#[derive(Debug)]
struct PausingDisk {
    disk: CrashDisk,
    pause: Mutex<Option<Sender<()>>>,
}

impl Disk for PausingDisk {
    fn open(&self, dir: Dir, name: &str) -> io::Result<Box<dyn File>> {
        let pause = self.pause.lock().unwrap().take();
        if let Some(pause) = pause {
            pause.send(()).unwrap();
            std::thread::sleep(Duration::from_millis(100));
        }
        self.disk.open(dir, name)
    }

    fn path(&self, dir: Dir, name: &str) -> PathBuf {
        self.disk.path(dir, name)
    }

    fn list(&self, dir: Dir) -> io::Result<Vec<String>> {
        self.disk.list(dir)
    }

    fn create(&self, dir: Dir, name: &str) -> io::Result<Box<dyn File>> {
        self.disk.create(dir, name)
    }

    fn free_bytes(&self, dir: Dir) -> io::Result<Option<u64>> {
        self.disk.free_bytes(dir)
    }

    fn rename(&self, dir: Dir, from: &str, to: &str) -> io::Result<()> {
        self.disk.rename(dir, from, to)
    }

    fn remove(&self, dir: Dir, name: &str) -> io::Result<()> {
        self.disk.remove(dir, name)
    }

    fn sync_dir(&self, dir: Dir) -> io::Result<()> {
        self.disk.sync_dir(dir)
    }
}

#[test]
fn spool_of_a_voter_gets_the_space_of_old_snapshots_and_keeps_its_log() {
    let disk = CrashDisk::default();
    let (mut store, mut tree) = begin(&disk);
    for counter in 1..=3 {
        append(&mut store, &mut tree, counter).unwrap();
        snapshot(&mut store, &tree);
    }
    disk.set_free_bytes(Some((16 << 20) + 5_000));
    let has_space = |reader| SpoolFile::create(&store.maintenance(), reader)?.has_space();
    assert!(!has_space(SpoolReader::Other).unwrap());
    assert_eq!(snapshots(&disk).len(), 4);
    assert!(has_space(SpoolReader::Voter(Zxid::new(Epoch(1), 1))).unwrap());
    assert_eq!(snapshots(&disk).len(), 1);
    let mut logs = names(&disk);
    logs.retain(|name| name.starts_with("log."));
    assert!(logs.contains(&"log.100000002".to_owned()), "{logs:?}");
}
