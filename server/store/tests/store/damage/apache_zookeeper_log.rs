//! Damage in an Apache ZooKeeper log, which has no watermarks.

use store::{Dir, Disk};
use testkit::Random;

use super::fixture::{LOG, SNAPSHOT, damage, intact, open, record_bytes, refused, zxid};

#[test]
fn hole_in_the_log_is_refused() {
    let record = record_bytes();
    let disk = intact();
    damage(&disk, Dir::Log, LOG, |bytes| {
        bytes[8..16].fill(0);
        bytes[16 + 3 * record..16 + 4 * record].fill(0);
    });
    refused(&disk, &[LOG, "no record", "a valid record follows at offset"]);
}

#[test]
fn bad_checksum_is_refused_even_in_the_last_record() {
    let record = record_bytes();
    for index in [0, 5, 9] {
        let disk = intact();
        damage(&disk, Dir::Log, LOG, |bytes| {
            bytes[8..16].fill(0);
            let end = 16 + 10 * record;
            bytes[end..].fill(0);
            bytes[16 + index * record + 50] ^= 1;
        });
        refused(&disk, &[LOG, "checksum"]);
    }
}

#[test]
fn length_past_the_end_of_the_file_is_not_a_torn_tail() {
    let record = record_bytes();
    let disk = intact();
    damage(&disk, Dir::Log, LOG, |bytes| {
        bytes[8..16].fill(0);
        bytes[16 + 4 * record + 8] = 0x10;
    });
    refused(&disk, &[LOG, "the file ends", "a valid record follows"]);
}

#[test]
fn gap_inside_a_log_file_is_refused() {
    let record = record_bytes();
    let disk = intact();
    damage(&disk, Dir::Log, LOG, |bytes| {
        bytes.drain(16 + 2 * record..16 + 3 * record);
        bytes[8..16].fill(0);
    });
    refused(&disk, &[LOG, "transaction 1:24 follows 1:22, expected 1:23"]);
}

#[test]
fn out_of_order_zxid_is_refused() {
    let record = record_bytes();
    let disk = intact();
    damage(&disk, Dir::Log, LOG, |bytes| {
        bytes[8..16].fill(0);
        bytes.copy_within(16 + record..16 + 2 * record, 16 + 2 * record);
    });
    refused(&disk, &[LOG, "transaction 1:22 is out of order: it comes after 1:22"]);
}

#[test]
fn torn_tail_is_refused_in_any_file_but_the_newest() {
    let disk = intact();
    disk.remove(Dir::Data, SNAPSHOT).unwrap();
    let record = record_bytes();
    // Use Apache ZooKeeper's format, because a closed zab-server file records where it ends.
    damage(&disk, Dir::Log, "log.10000000b", |bytes| {
        bytes[8..16].fill(0);
        bytes.truncate(16 + 9 * record + 20);
    });
    refused(&disk, &["log.10000000b", "the log continues in log.100000015"]);
}

#[test]
fn torn_tail_is_accepted_when_the_next_file_has_the_transaction() {
    // A server of either kind was killed while it wrote the last transaction of this file. Apache
    // ZooKeeper then started, left the torn tail in place, and logged the same zxid in a new file.
    let record = record_bytes();
    for dbid in [None, Some([0; 8])] {
        let disk = intact();
        disk.remove(Dir::Data, SNAPSHOT).unwrap();
        damage(&disk, Dir::Log, "log.10000000b", |bytes| {
            if let Some(dbid) = dbid {
                bytes[8..16].copy_from_slice(&dbid);
            }
            let end = 16 + 10 * record;
            bytes.truncate(end);
            bytes.resize(end + 100, 7);
            // A record whose length exceeds the bytes that were written.
            bytes[end + 8..end + 12].copy_from_slice(&1000_i32.to_be_bytes());
        });
        let (_, found) = open(&disk).unwrap();
        assert_eq!(found.last, zxid(30));
        assert!(found.report.torn_tail.is_none());
    }
}

#[test]
fn large_damaged_log_is_refused_quickly() {
    let record = record_bytes();
    let disk = intact();
    damage(&disk, Dir::Log, LOG, |bytes| {
        bytes[8..16].fill(0);
        bytes.truncate(16 + 3 * record);
        // Append random bytes, more than any single write has, and give them a plausible record
        // length.
        let mut random = Random::new(1);
        while bytes.len() < 16 << 20 {
            bytes.extend_from_slice(&random.number().to_be_bytes());
        }
        bytes[16 + 3 * record + 8..16 + 3 * record + 12].copy_from_slice(&5000_i32.to_be_bytes());
    });
    let start = std::time::Instant::now();
    refused(&disk, &[LOG, "offset"]);
    assert!(start.elapsed().as_secs() < 20, "took {:?}", start.elapsed());
}
