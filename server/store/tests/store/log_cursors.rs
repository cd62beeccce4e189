//! Tests reading the log while it is written, which a leader does for learners that lag behind its
//! in-memory history.

use std::sync::Arc;

use store::{Disk, EnsembleId, Options, Store};
use testkit::{CrashDisk, txns};
use tree::DataTree;
use zab::{Epoch, Epochs, Zxid};

/// Opens a store in epoch 2 whose log files hold about twenty transactions each.
fn open(disk: &CrashDisk) -> (Store, DataTree) {
    let disk: Arc<dyn Disk> = Arc::new(disk.clone());
    let options = Options { segment_bytes: 1 << 16, ..Options::default() };
    let (mut store, found) = Store::open(disk, options).unwrap();
    store.save_epochs(Epochs { accepted: Epoch(2), current: Epoch(2) }).unwrap();
    (store, found.tree)
}

fn append(store: &mut Store, tree: &mut DataTree, zxid: Zxid) {
    store.append(zxid, &txns::create(tree, zxid, 3000)).unwrap();
    store.sync().unwrap();
}

fn zxid(epoch: u32, counter: u32) -> Zxid {
    Zxid::new(Epoch(epoch), counter)
}

/// Returns `after` and all later zxids, reading the log in chunks.
fn all_after(store: &mut Store, after: Zxid) -> Vec<Zxid> {
    let mut all = vec![after];
    while let Ok(chunk) = store.read_after(*all.last().unwrap(), 10_000) {
        assert!((1..=4).contains(&chunk.len()), "{} transactions of 3 kB", chunk.len());
        all.extend(chunk.iter().map(|(zxid, _)| *zxid));
    }
    all
}

#[test]
fn log_is_read_in_chunks_across_files_and_epochs() {
    let disk = CrashDisk::default();
    let (mut store, mut tree) = open(&disk);
    let mut written = Vec::new();
    for zxid in (1..=50).map(|it| zxid(1, it)).chain((1..=30).map(|it| zxid(2, it))) {
        append(&mut store, &mut tree, zxid);
        written.push(zxid);
    }
    for start in [0, 1, 19, 20, 21, 49, 50, 78] {
        assert_eq!(all_after(&mut store, written[start]), written[start..], "{start}");
    }
    // Two learners at different positions do not interfere with each other.
    for position in (0..40).step_by(3) {
        for after in [written[position], written[position + 30]] {
            let next = store.read_after(after, 1).unwrap()[0].0;
            assert_eq!(next, written[written.iter().position(|it| *it == after).unwrap() + 1]);
        }
    }
}

#[test]
fn size_of_the_log_counts_only_the_records_after_the_transaction() {
    let disk = CrashDisk::default();
    // Each start leaves a file that was not closed, and is mostly preallocated space.
    for counters in [1..=25, 26..=27] {
        let (mut store, mut tree) = open(&disk);
        counters.for_each(|counter| append(&mut store, &mut tree, zxid(1, counter)));
    }
    let (mut store, mut tree) = open(&disk);
    (28..=30).for_each(|counter| append(&mut store, &mut tree, zxid(1, counter)));
    for counter in [1, 15, 25, 29] {
        let (after, count) = (zxid(1, counter), u64::from(30 - counter));
        store.check_size_after(after, count * 3000).unwrap_err();
        store.check_size_after(after, count * 4000).unwrap();
        assert_eq!(store.read_after(after, 1).unwrap()[0].0, after.next());
    }
}

#[test]
fn missing_transaction_is_an_error_that_does_not_poison_the_store() {
    let disk = CrashDisk::default();
    let (mut store, mut tree) = open(&disk);
    for counter in 1..=100 {
        append(&mut store, &mut tree, zxid(1, counter));
        if counter % 20 == 0 {
            let snapshot = store.begin_snapshot(tree.freeze()).unwrap();
            snapshot.write(&mut |_| {}).unwrap();
        }
    }
    store.maintenance().remove_old(3, None).unwrap();
    for (after, what) in [
        (zxid(1, 5), "the log no longer contains transaction 1:5"),
        (zxid(2, 7), "the log does not contain transaction 2:7"),
        (zxid(1, 100), "the log ends with transaction 1:100"),
    ] {
        let error = store.read_after(after, 1000).unwrap_err().to_string();
        assert!(error.contains(what), "{error}");
    }
    append(&mut store, &mut tree, zxid(1, 101));
    assert_eq!(all_after(&mut store, zxid(1, 99)), [99, 100, 101].map(|it| zxid(1, it)));
}

/// The first transaction of an epoch may follow any zxid. It must not be returned as the successor
/// of the last valid record of a damaged file.
#[test]
fn damage_at_the_end_of_a_file_is_not_taken_for_the_end_of_an_epoch() {
    let disk = CrashDisk::default();
    let (mut store, mut tree) = open(&disk);
    for counter in 1..=10 {
        append(&mut store, &mut tree, zxid(1, counter));
    }
    store.roll().unwrap();
    append(&mut store, &mut tree, zxid(2, 1));
    assert_eq!(
        all_after(&mut store, zxid(1, 8)),
        [(1, 8), (1, 9), (1, 10), (2, 1)].map(|it| zxid(it.0, it.1))
    );
    let mut file = disk.open(store::Dir::Log, "log.100000001").unwrap();
    // This offset is in the middle of the last of ten records, each a little over 3000 bytes.
    file.write_at(29_500, b"damage").unwrap();
    let read = all_after(&mut store, zxid(1, 1));
    assert!(read.len() > 1 && read.iter().all(|zxid| zxid.epoch() == Epoch(1)), "{read:?}");
    assert!(store.read_after(zxid(1, 9), 1).unwrap_err().to_string().contains("checksum"));
}

/// A log file is named before its first record is written, and a crash can occur in between.
#[test]
fn log_file_without_records_is_skipped() {
    let disk = CrashDisk::default();
    let (mut store, mut tree) = open(&disk);
    for counter in 1..=3 {
        append(&mut store, &mut tree, zxid(1, counter));
    }
    disk.create(store::Dir::Log, "log.100000004").unwrap();
    assert_eq!(all_after(&mut store, zxid(1, 1)), [1, 2, 3].map(|it| zxid(1, it)));
}

#[test]
fn ensemble_id_is_persisted_and_damage_is_detected() {
    let disk = CrashDisk::default();
    let (store, _) = open(&disk);
    let files = store.maintenance();
    assert_eq!(files.ensemble_id().unwrap(), None);
    files.save_ensemble_id(EnsembleId(0x1234)).unwrap();
    assert_eq!(files.ensemble_id().unwrap(), Some(EnsembleId(0x1234)));
    let mut file = disk.open(store::Dir::Data, "zab-ensemble").unwrap();
    file.write_at(31, b"5").unwrap();
    let error = files.ensemble_id().unwrap_err().to_string();
    assert!(error.contains("expected an ensemble id"), "{error}");
}

#[test]
fn session_key_is_persisted_and_damage_is_reported_without_the_key() {
    let disk = CrashDisk::default();
    let (mut store, _) = open(&disk);
    store.save_passwords(&"key=hidden".into()).unwrap();
    let disk = disk.after_crash(testkit::disk::Unsynced::Lost);
    let saved = disk.get(store::Dir::Data, "zab-session-key").unwrap();
    assert_eq!(saved, b"key=hidden\nadler32 86cc09f7\n");
    let reopen = || Store::open(Arc::new(disk.clone()), Options::default());
    let line = reopen().unwrap().1.passwords.unwrap();
    assert_eq!(secrecy::ExposeSecret::expose_secret(&line), "key=hidden");
    disk.open(store::Dir::Data, "zab-session-key").unwrap().write_at(0, b"K").unwrap();
    let error = reopen().unwrap_err().to_string();
    assert!(error.contains("expected the session key") && !error.contains("hidden"), "{error}");
}
