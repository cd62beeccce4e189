//! Every startup gets a unique, increasing timestamp, regardless of the clock.

use std::sync::Arc;

use store::{Dir, Options, Store};
use testkit::CrashDisk;
use testkit::disk::Unsynced;

fn started_ms(disk: &CrashDisk, wall_ms: i64) -> store::Result<i64> {
    let options = Options { wall_ms, ..Options::default() };
    Store::open(Arc::new(disk.clone()), options).map(|(_, found)| found.started_ms)
}

#[test]
fn start_time_increases_when_the_clock_is_set_back() {
    let (mut disk, mut before) = (CrashDisk::default(), 0);
    // A machine without a battery-backed clock has the same time at every boot.
    for wall_ms in [5_000_000, 9_000_000, 9_000_000, 5_000_000, 5_000_000, 20_000_000] {
        let started_ms = started_ms(&disk, wall_ms).unwrap();
        assert!(started_ms >= wall_ms && (before == 0 || started_ms > before), "{started_ms}");
        disk = disk.after_crash(Unsynced::Lost);
        before = started_ms;
    }
    assert_eq!(before, 20_000_000, "the timestamp follows the clock once it is ahead again");
}

#[test]
fn damaged_start_time_is_refused() {
    let disk = CrashDisk::default();
    started_ms(&disk, 5_000_000).unwrap();
    disk.put(Dir::Data, "zab-started", b"6000000\n");
    let error = started_ms(&disk, 7_000_000).unwrap_err().to_string();
    assert!(error.contains("zab-started") && error.contains("checksum"), "{error}");
}

#[test]
fn start_time_increases_despite_a_corrupted_byte() {
    const FILE: &str = "zab-started";
    let disk = CrashDisk::default();
    let before = [5_000_000, 5_000_000, 5_000_000].map(|it| started_ms(&disk, it).unwrap());
    let intact = disk.get(Dir::Data, FILE).unwrap();
    for corrupted in (0..intact.len()).filter(|it| intact[*it] != b'\n') {
        let mut bytes = intact.clone();
        bytes[corrupted] ^= 1;
        disk.put(Dir::Data, FILE, &bytes);
        let after = started_ms(&disk, 5_000_000).unwrap();
        assert!(after > before[2], "{after} after {before:?}, with byte {corrupted} changed");
    }
}
