//! The stream readers accept what the server writes, and refuse every damaged byte.

use std::io::{self, ErrorKind, Read as _, Write as _};
use std::sync::Arc;

use bytes::Bytes;
use store::formats::{Compressor, LogReader, LogWriter, SnapshotChunks, read_snapshot};
use store::{Compression, Dir, Options, Store};
use testkit::{CrashDisk, txns};
use zab::Zxid;

fn snapshot(data_bytes: usize) -> (Vec<u8>, i64) {
    let mut tree = txns::empty_tree();
    (1..=3).for_each(|zxid| drop(txns::create(&mut tree, Zxid(zxid), data_bytes)));
    (SnapshotChunks::new(tree.freeze(), Zxid(3)).flatten().collect(), tree.digest())
}

fn read_log(file: &[u8]) -> io::Result<Vec<(Zxid, Bytes)>> {
    LogReader::new(file)?.collect()
}

#[test]
fn streamed_snapshot_is_read_back_and_starts_a_server() {
    let (plain, digest) = snapshot(50_000);
    for (compression, name) in [
        (Compression::None, "snapshot.3"),
        (Compression::Gzip, "snapshot.3.gz"),
        (Compression::Snappy, "snapshot.3.snappy"),
    ] {
        let mut compressor = Compressor::new(compression, Vec::new());
        compressor.write_all(&plain).unwrap();
        let file = compressor.finish().unwrap();
        let (tree, recorded) = read_snapshot(compression.decoder(&file[..]), 0).unwrap();
        assert_eq!((tree.last_zxid(), tree.digest(), recorded), (3, digest, Some(digest)));
        let disk = CrashDisk::default();
        disk.put(Dir::Data, name, &file);
        let (_, recovered) = Store::open(Arc::new(disk), Options::default()).unwrap();
        assert_eq!((recovered.last, recovered.tree.digest()), (Zxid(3), digest));
    }
}

#[test]
fn snapshot_with_any_changed_byte_is_refused() {
    let (file, _) = snapshot(5);
    for offset in 0..file.len() {
        let mut damaged = file.clone();
        damaged[offset] ^= 0x10;
        for input in [&damaged[..], &file[..offset]] {
            let error = read_snapshot(input, 0).unwrap_err();
            assert_eq!(error.kind(), ErrorKind::InvalidData, "{offset}: {error}");
        }
    }
}

#[test]
fn failure_of_the_input_is_not_reported_as_damage() {
    let home = tempfile::tempdir().unwrap();
    let (file, unreadable) = (snapshot(5).0, std::fs::File::open(home.path()).unwrap());
    let error = read_snapshot(file[..100].chain(unreadable), 0).unwrap_err();
    assert_eq!(error.kind(), ErrorKind::IsADirectory);
}

#[test]
fn log_is_read_back_and_a_damaged_or_partial_record_is_refused() {
    let (mut tree, mut writer) = (txns::empty_tree(), LogWriter::new(Vec::new()).unwrap());
    let records = [Zxid(1), Zxid(2)].map(|zxid| (zxid, txns::create(&mut tree, zxid, 5)));
    writer.append(&records[0].1).unwrap();
    let second_starts = writer.get_mut().len();
    writer.append(&records[1].1).unwrap();
    let file = writer.into_inner();
    assert_eq!(read_log(&file).unwrap(), records);
    for offset in 0..file.len() {
        let mut damaged = file.clone();
        damaged[offset] ^= 0x10;
        assert_eq!(read_log(&damaged).unwrap_err().kind(), ErrorKind::InvalidData, "{offset}");
        let is_between_records = [16, second_starts].contains(&offset);
        assert_eq!(read_log(&file[..offset]).is_ok(), is_between_records, "{offset}");
    }
}
