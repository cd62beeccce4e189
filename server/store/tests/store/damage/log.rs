//! Damage in a zab-server log, whose watermarks record what was durable.

use store::{Dir, Disk};
use testkit::disk::Unsynced;
use testkit::{CrashDisk, txns};
use zab::{Epoch, Zxid};

use super::fixture::{
    LOG, accept, append, closed, damage, intact, open, record_bytes, refused, running, snapshot,
    zxid,
};

#[test]
fn intact_directory_is_accepted() {
    let (_, found) = open(&intact()).unwrap();
    assert_eq!(found.last, zxid(30));
    assert_eq!(found.report.snapshot, zxid(20));
    assert_eq!(found.report.transactions_replayed, 10);
    assert_eq!(found.recent.len(), 30);
}

#[test]
fn flipped_bit_in_any_durable_record_is_refused() {
    let record = record_bytes();
    for index in 0..10 {
        let disk = intact();
        let offset = 16 + index * record;
        damage(&disk, Dir::Log, LOG, |bytes| bytes[offset + 40] ^= 1);
        refused(&disk, &[LOG, &format!("offset {offset}"), "checksum", "durable"]);
    }
}

#[test]
fn damage_before_the_last_write_is_refused_even_after_a_power_cut() {
    // The power cut loses the watermark that was written after the last sync, which covered all
    // records.
    let record = record_bytes();
    for index in 0..9 {
        let disk = intact().after_crash(Unsynced::Lost);
        let offset = 16 + index * record;
        damage(&disk, Dir::Log, LOG, |bytes| bytes[offset + 40] ^= 1);
        refused(&disk, &[LOG, &format!("offset {offset}"), "checksum", "durable"]);
    }
}

#[test]
fn flipped_bit_anywhere_in_a_log_loses_nothing_silently() {
    let end = 16 + 10 * record_bytes() + 8;
    for byte in 0..end {
        let disk = intact();
        damage(&disk, Dir::Log, LOG, |bytes| bytes[byte] ^= 0x80);
        match open(&disk) {
            Err(error) => assert!(error.to_string().contains(LOG), "byte {byte}: {error}"),
            // The dbid and the watermark hold no transaction.
            Ok((_, found)) => assert_eq!(found.last, zxid(30), "byte {byte}"),
        }
    }
}

const SECTOR_BYTES: usize = 512;

/// For each non-zero sector of a file, returns its index and a copy of the disk with that sector
/// zeroed.
fn zeroed(original: &CrashDisk, name: &str) -> Vec<(usize, CrashDisk)> {
    let bytes = original.get(Dir::Log, name).unwrap();
    let zero = |sector: usize| {
        let disk = original.after_crash(Unsynced::Lost);
        damage(&disk, Dir::Log, name, |bytes| {
            let end = bytes.len().min((sector + 1) * SECTOR_BYTES);
            bytes[sector * SECTOR_BYTES..end].fill(0);
        });
        (sector, disk)
    };
    let has_data = |sector: &[u8]| sector.iter().any(|byte| *byte != 0);
    let sectors = bytes.chunks(SECTOR_BYTES).enumerate();
    sectors.filter(|(_, sector)| has_data(sector)).map(|(index, _)| zero(index)).collect()
}

#[test]
fn zeroed_sector_of_a_closed_log_loses_nothing_silently() {
    let records_end = 16 + 10 * record_bytes();
    // A log file is closed by a clean shutdown, or by the recovery after a crash.
    let restarted = intact().after_crash(Unsynced::Lost);
    drop(open(&restarted).unwrap());
    for original in [closed(), restarted] {
        for (sector, disk) in zeroed(&original, LOG) {
            if sector * SECTOR_BYTES < records_end {
                refused(&disk, &[LOG, "offset"]);
            } else {
                assert_eq!(open(&disk).unwrap().1.last, zxid(30), "sector {sector}");
            }
        }
    }
}

#[test]
fn zeroed_single_sector_log_is_refused() {
    let small = || {
        let disk = CrashDisk::default();
        let (mut store, found) = open(&disk).unwrap();
        let mut tree = found.tree;
        accept(&mut store, 1, 1);
        append(&mut store, &mut tree, 1..=2);
        (disk, store, tree)
    };
    let (closed, store, _) = small();
    store.close().unwrap();
    let (restarted, store, _) = small();
    drop(store);
    drop(open(&restarted).unwrap());
    let (cut, mut store, _) = small();
    store.truncate(zxid(1)).unwrap();
    let (rolled, mut store, tree) = small();
    snapshot(&mut store, &tree);
    rolled.remove(Dir::Data, "snapshot.100000002").unwrap();
    for disk in [closed, restarted, cut, rolled] {
        let disk = disk.after_crash(Unsynced::Lost);
        damage(&disk, Dir::Log, "log.100000001", |bytes| bytes[..SECTOR_BYTES].fill(0));
        refused(&disk, &["log.100000001", "offset 0", "expected \"ZKLG\""]);
    }
}

#[test]
fn zeroed_sector_after_a_kill_loses_nothing_silently() {
    let killed = intact().after_crash(Unsynced::Kept);
    for (sector, disk) in zeroed(&killed, LOG) {
        match open(&disk) {
            Err(error) => assert!(error.to_string().contains(LOG), "sector {sector}: {error}"),
            Ok((_, found)) => assert_eq!(found.last, zxid(30), "sector {sector}"),
        }
    }
}

#[test]
fn zeroed_sector_after_a_power_cut_hides_at_most_the_newest_write() {
    // The watermark that shows that the newest write was durable has not reached the disk.
    let cut = intact().after_crash(Unsynced::Lost);
    let mut hidden = 0;
    for (sector, disk) in zeroed(&cut, LOG) {
        match open(&disk) {
            Err(error) => assert!(error.to_string().contains(LOG), "sector {sector}: {error}"),
            Ok((_, found)) => {
                assert!(found.last >= zxid(29), "sector {sector}: {}", found.last);
                hidden += u64::from(found.last == zxid(29));
            }
        }
    }
    assert!(hidden > 0, "no write was hidden, so the documented bound could be tighter");
}

#[test]
fn truncated_closed_log_is_refused() {
    let (record, disk) = (record_bytes(), closed());
    let bytes = disk.get(Dir::Log, LOG).unwrap();
    let records_end = 16 + 10 * record;
    for cut in (16..records_end).step_by(7).chain((0..10).map(|index| 16 + index * record)) {
        disk.put(Dir::Log, LOG, &bytes[..cut]);
        refused(&disk, &[LOG, "offset"]);
        let zeros = [&bytes[..cut], &vec![0; bytes.len() - cut]].concat();
        disk.put(Dir::Log, LOG, &zeros);
        refused(&disk, &[LOG, "offset"]);
    }
}

#[test]
fn truncated_log_is_refused_when_a_later_epoch_follows() {
    // The zxids do not show how many transactions the previous epoch had.
    let disk = CrashDisk::default();
    let (mut store, found) = open(&disk).unwrap();
    let mut tree = found.tree;
    accept(&mut store, 1, 1);
    append(&mut store, &mut tree, 1..=10);
    store.close().unwrap();
    let (mut store, _) = open(&disk).unwrap();
    accept(&mut store, 2, 2);
    let later = Zxid::new(Epoch(2), 1);
    store.append(later, &txns::create(&mut tree, later, 100)).unwrap();
    store.sync().unwrap();
    assert_eq!(open(&disk).unwrap().1.last, later);
    let end = 16 + 8 * record_bytes();
    damage(&disk, Dir::Log, "log.100000001", |bytes| bytes.truncate(end));
    refused(&disk, &["log.100000001", &format!("offset {end}"), "complete"]);
}

#[test]
fn hole_followed_by_data_is_refused() {
    let record = record_bytes();
    let disk = intact();
    damage(&disk, Dir::Log, LOG, |bytes| {
        bytes[16 + 3 * record..16 + 4 * record].fill(0);
    });
    let offset = format!("offset {}", 16 + 3 * record);
    refused(&disk, &[LOG, &offset, "no record", "durable"]);
}

/// The power fails during a write, whose own watermarks are lost with it. The watermarks of the
/// previous write still show how much of the file must be intact.
#[test]
fn damage_before_a_torn_write_is_refused() {
    let (disk, mut store) = running();
    let medium = |disk: &CrashDisk| disk.after_crash(Unsynced::Lost).get(Dir::Log, LOG).unwrap();
    let before = medium(&disk);
    store.append(zxid(31), &txns::create(&mut txns::empty_tree(), zxid(31), 3000)).unwrap();
    store.sync().unwrap();
    let after = medium(&disk);
    let sectors = (0..before.len()).step_by(SECTOR_BYTES).map(|start| start..start + SECTOR_BYTES);
    let written: Vec<_> = sectors.filter(|it| before[it.clone()] != after[it.clone()]).collect();
    assert!(written.len() > 5);
    for sector in written {
        // Only this sector of the write reached the disk.
        let mut torn = before.clone();
        torn[sector.clone()].copy_from_slice(&after[sector]);
        disk.put(Dir::Log, LOG, &torn);
        assert_eq!(open(&disk.after_crash(Unsynced::Lost)).unwrap().1.last, zxid(30));
        let offset = 16 + 3 * record_bytes();
        torn[offset + 40] ^= 1;
        disk.put(Dir::Log, LOG, &torn);
        refused(&disk, &[LOG, &format!("offset {offset}"), "durable"]);
    }
}
