//! The end of an epoch is missing. The zxids show no gap, because the next epoch always starts at
//! counter 1.

use store::{Dir, Disk, Store};
use testkit::disk::Unsynced;
use testkit::{CrashDisk, txns};
use tree::DataTree;
use zab::{Epoch, Zxid};

use super::fixture::{LOG, accept, append, intact, open, refused, snapshot, zxid};

const NEXT_LOG: &str = "log.200000001";

/// Opens the store and logs the first transaction of `epoch`.
fn begin_epoch(disk: &CrashDisk, epoch: u32) -> (Store, DataTree) {
    let (mut store, found) = open(disk).unwrap();
    let (mut tree, first) = (found.tree, Zxid::new(Epoch(epoch), 1));
    accept(&mut store, epoch, epoch);
    store.append(first, &txns::create(&mut tree, first, 100)).unwrap();
    store.sync().unwrap();
    (store, tree)
}

#[test]
fn missing_last_log_file_of_an_epoch_is_refused() {
    let disk = intact();
    begin_epoch(&disk, 2);
    let disk = disk.after_crash(Unsynced::Lost);
    disk.remove(Dir::Log, LOG).unwrap();
    refused(&disk, &[NEXT_LOG, "offset 16", "2:1 follows 1:20", "logged after 1:30"]);
}

#[test]
fn missing_epoch_is_refused() {
    let disk = intact();
    begin_epoch(&disk, 2);
    begin_epoch(&disk, 3);
    disk.remove(Dir::Log, NEXT_LOG).unwrap();
    refused(&disk, &["log.300000001", "3:1 follows 1:30", "logged after 2:1"]);
}

#[test]
fn incomplete_copy_of_a_log_file_is_refused() {
    let disk = intact();
    let (mut store, found) = open(&disk).unwrap();
    let mut tree = found.tree;
    append(&mut store, &mut tree, 31..=31);
    let copy = disk.get(Dir::Log, "log.10000001f").unwrap();
    append(&mut store, &mut tree, 32..=35);
    drop(store);
    begin_epoch(&disk, 2);
    disk.put(Dir::Log, "log.10000001f", &copy);
    refused(&disk, &[NEXT_LOG, "2:1 follows 1:31", "logged after 1:35"]);
}

#[test]
fn log_file_copy_with_uncommitted_transactions_is_refused() {
    let disk = intact();
    let copy = disk.get(Dir::Log, LOG).unwrap();
    open(&disk).unwrap().0.truncate(zxid(28)).unwrap();
    begin_epoch(&disk, 2);
    disk.put(Dir::Log, LOG, &copy);
    refused(&disk, &[NEXT_LOG, "2:1 follows 1:30", "logged after 1:28"]);
}

/// The server's own state is complete, because a snapshot covers the missing log file.
#[test]
fn learner_never_gets_a_history_that_lacks_the_end_of_an_epoch() {
    let disk = intact();
    let (mut store, tree) = begin_epoch(&disk, 2);
    snapshot(&mut store, &tree);
    drop(store);
    disk.remove(Dir::Log, LOG).unwrap();
    let (mut store, found) = open(&disk).unwrap();
    assert_eq!(found.recent.len(), 1);
    let error = store.read_after(zxid(20), 1 << 20).unwrap_err().to_string();
    assert!(error.contains("gap: transaction 2:1 follows 1:20"), "{error}");
}

#[test]
fn epoch_boundary_is_removed_with_its_log_file() {
    let disk = intact();
    let boundaries =
        || disk.list(Dir::Log).unwrap().into_iter().filter(|it| it.contains("-after-"));
    // An epoch can start twice only after a manual repair of the log.
    begin_epoch(&disk, 2).0.truncate(zxid(25)).unwrap();
    begin_epoch(&disk, 2);
    assert_eq!(boundaries().collect::<Vec<_>>(), ["zab-200000001-after-100000019"]);
    open(&disk).unwrap().0.truncate(zxid(25)).unwrap();
    begin_epoch(&disk, 3);
    assert_eq!(boundaries().collect::<Vec<_>>(), ["zab-300000001-after-100000019"]);
}
