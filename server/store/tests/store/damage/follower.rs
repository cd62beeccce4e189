//! A backup that follows the log gets every transaction of its own history, or an error.

use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use store::formats::stream::{Item, take_item};
use store::{Compression, Dir, Disk, Fingerprint, FollowError, LogFollower, Options, Store};
use testkit::{CrashDisk, txns};
use tree::DataTree;
use zab::{Epoch, Epochs, Zxid};

/// A store whose log files hold about twenty transactions each.
struct Writer {
    disk: CrashDisk,
    store: Store,
    tree: DataTree,
    written: Vec<(Zxid, Bytes)>,
}

fn zxid(epoch: u32, counter: u32) -> Zxid {
    Zxid::new(Epoch(epoch), counter)
}

impl Writer {
    fn new() -> Self {
        let disk = CrashDisk::default();
        let options = Options { segment_bytes: 1 << 16, ..Options::default() };
        let (mut store, found) = Store::open(Arc::new(disk.clone()), options).unwrap();
        store.save_epochs(Epochs { accepted: Epoch(3), current: Epoch(3) }).unwrap();
        Self { disk, store, tree: found.tree, written: Vec::new() }
    }

    fn append(&mut self, epoch: u32, counters: std::ops::RangeInclusive<u32>) {
        for zxid in counters.map(|counter| zxid(epoch, counter)) {
            let payload = txns::create(&mut self.tree, zxid, 3000);
            self.store.append(zxid, &payload).unwrap();
            self.store.sync().unwrap();
            self.written.push((zxid, payload));
        }
    }

    fn snapshot(&mut self) {
        self.store.roll().unwrap();
        self.store.begin_snapshot(self.tree.freeze()).unwrap().write(&mut |_| {}).unwrap();
    }

    fn open(&self, after: Zxid, expected: Fingerprint) -> Result<LogFollower, FollowError> {
        let applied = (self.store.last(), self.tree.digest());
        LogFollower::open(&self.store.maintenance(), after, expected, applied)
    }

    fn open_after(&self, index: usize) -> Result<LogFollower, FollowError> {
        let (zxid, payload) = &self.written[index];
        self.open(*zxid, Fingerprint::of_transaction(payload))
    }
}

/// Returns the transactions up to `until`, and the error that ended them early.
fn read(follower: &mut LogFollower, until: Zxid) -> (Vec<(Zxid, Bytes)>, Option<FollowError>) {
    let mut all = Vec::new();
    loop {
        let mut records = match follower.read(until, 10_000) {
            Ok(records) if !records.is_empty() => BytesMut::from(&records[..]),
            end => return (all, end.err()),
        };
        while let Some(Item::Transaction(zxid, payload)) = take_item(&mut records).unwrap() {
            all.push((zxid, payload));
        }
    }
}

#[test]
fn follower_keeps_up_across_files_and_epochs_and_stops_at_the_committed_zxid() {
    let mut writer = Writer::new();
    let mut follower = writer.open(Zxid::ZERO, Fingerprint::of_tree(writer.tree.digest())).unwrap();
    let mut followed = Vec::new();
    for (epoch, counter) in (1..=45).map(|it| (1, it)).chain((1..=30).map(|it| (3, it))) {
        let committed = writer.store.last();
        writer.append(epoch, counter..=counter);
        followed.extend(read(&mut follower, committed).0);
        assert!(followed == writer.written[..writer.written.len() - 1], "{epoch}:{counter}");
        if counter % 15 == 0 {
            writer.snapshot();
        }
    }
    for index in 0..writer.written.len() {
        let (rest, error) = read(&mut writer.open_after(index).unwrap(), writer.store.last());
        assert!(rest == writer.written[index + 1..] && error.is_none(), "{index}: {error:?}");
    }
}

#[test]
fn position_in_another_history_has_diverged() {
    let mut writer = Writer::new();
    writer.append(1, 1..=5);
    writer.append(3, 1..=2);
    for after in [zxid(1, 3), zxid(1, 6), zxid(2, 0), zxid(2, 1), zxid(3, 2), zxid(3, 3)] {
        let other = txns::create(&mut txns::empty_tree(), after, 10);
        let error = writer.open(after, Fingerprint::of_transaction(&other)).unwrap_err();
        assert!(matches!(error, FollowError::Diverged(_)), "{after}: {error}");
    }
}

#[test]
fn position_without_a_logged_transaction_is_identified_by_the_digest() {
    for compression in [Compression::None, Compression::Gzip, Compression::Snappy] {
        let mut writer = Writer::new();
        writer.store.set_compression(compression);
        writer.append(1, 1..=3);
        let (start, digest) = (zxid(2, 0), Fingerprint::of_tree(writer.tree.digest()));
        assert!(writer.open(start, digest).is_ok());
        writer.store.install_snapshot(start, &writer.tree.freeze()).unwrap();
        writer.append(3, 1..=2);
        let rest = read(&mut writer.open(start, digest).unwrap(), zxid(3, 2)).0;
        assert!(rest == writer.written[3..], "read {} transactions", rest.len());
        let other = writer.open(start, Fingerprint::of_tree(1));
        assert!(matches!(other, Err(FollowError::Diverged(_))));
        assert!(matches!(writer.open_after(1), Err(FollowError::Purged(_))));
    }
}

/// The first transaction of an epoch may follow any zxid, so the zxids do not show this gap.
#[test]
fn follower_never_skips_the_purged_or_damaged_end_of_an_epoch() {
    for is_purged in [true, false] {
        let mut writer = Writer::new();
        writer.append(1, 1..=5);
        writer.snapshot();
        writer.append(1, 6..=10);
        let mut follower = writer.open_after(0).unwrap();
        writer.store.roll().unwrap();
        writer.append(2, 1..=3);
        if is_purged {
            writer.disk.remove(Dir::Log, "log.100000006").unwrap();
        } else {
            let mut file = writer.disk.open(Dir::Log, "log.100000006").unwrap();
            file.write_at(100, b"damage").unwrap();
        }
        let (rest, error) = read(&mut follower, zxid(2, 3));
        assert!(rest == writer.written[1..5], "read {} transactions", rest.len());
        assert!(matches!(error, Some(FollowError::Purged(_))), "{error:?}");
    }
}
