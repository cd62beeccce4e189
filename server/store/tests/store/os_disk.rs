//! Tests the store on a real file system.

use std::fs;
use std::os::unix::fs::{MetadataExt as _, PermissionsExt, symlink};
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;

use store::{Options, OsDisk, Recovered, SnapshotOutcome, Store};
use testkit::txns;
use zab::{Epoch, Epochs, Zxid};

fn open(data: &Path, log: &Path) -> store::Result<(Store, Recovered)> {
    let options = Options { segment_bytes: 64 * 1024, ..Options::default() };
    Store::open(Arc::new(OsDisk::open(data, log)?), options)
}

fn names(directory: &Path) -> Vec<String> {
    let entries = fs::read_dir(directory.join("version-2")).unwrap();
    let mut names: Vec<String> =
        entries.map(|entry| entry.unwrap().file_name().into_string().unwrap()).collect();
    names.sort();
    names
}

#[test]
fn history_is_recovered_after_a_restart() {
    let home = tempfile::tempdir().unwrap();
    let (data, log) = (home.path().join("a/data"), home.path().join("log"));
    let (mut store, found) = open(&data, &log).unwrap();
    let mut tree = found.tree;
    let epochs = Epochs { accepted: Epoch(1), current: Epoch(1) };
    store.save_epochs(epochs).unwrap();
    store.maintenance().prepare_segment().unwrap();
    for counter in 1..=100 {
        let zxid = Zxid::new(Epoch(1), counter);
        let payload = txns::create(&mut tree, zxid, 20);
        store.append(zxid, &payload).unwrap();
        if counter % 10 == 0 {
            assert_eq!(store.sync().unwrap(), zxid);
        }
        if counter == 50 {
            // Write the snapshot on its own thread, as the server does.
            let writer = store.begin_snapshot(tree.freeze()).unwrap();
            let written = std::thread::spawn(move || writer.write(&mut |_| {}));
            assert_eq!(written.join().unwrap().unwrap(), SnapshotOutcome::Durable);
        }
    }
    drop(store);
    let there = ["acceptedEpoch", "currentEpoch", "snapshot.0", "snapshot.100000032"];
    assert_eq!(names(&data), [&there[..], &["zab-log-exists", "zab-started", "zab.lock"]].concat());
    assert_eq!(names(&log), ["log.100000001", "zab-log", "zab-marker", "zab.lock"]);
    let (_, found) = open(&data, &log).unwrap();
    assert_eq!(found.last, Zxid::new(Epoch(1), 100));
    assert_eq!(found.tree.digest(), tree.digest());
    assert_eq!(found.epochs, epochs);
    assert_eq!(found.recent.len(), 100);
    // The unused preallocated space has been released.
    let size = fs::metadata(log.join("version-2/log.100000001")).unwrap().len();
    assert!(size < 32 * 1024, "{size}");
}

#[test]
fn directory_in_use_is_refused() {
    let home = tempfile::tempdir().unwrap();
    let (data, log) = (home.path().join("data"), home.path().join("log"));
    let first = OsDisk::open(&data, &log).unwrap();
    let error = OsDisk::open(&home.path().join("other"), &log).unwrap_err();
    assert!(error.to_string().contains("another process"), "{error}");
    assert!(error.to_string().contains("log/version-2"), "{error}");
    drop(first);
    OsDisk::open(&data, &log).unwrap();
}

#[test]
fn io_error_names_the_operation_and_the_path() {
    let home = tempfile::tempdir().unwrap();
    let blocked = home.path().join("blocked");
    fs::write(&blocked, b"").unwrap();
    let error = OsDisk::open(&blocked, &blocked).unwrap_err().to_string();
    assert!(error.contains("failed to create directory"), "{error}");
    assert!(error.contains("blocked/version-2"), "{error}");
}

/// Copies a data directory of Apache ZooKeeper 3.9.5 with 24 transactions. The snapshots go to
/// `snapshots` and the log goes to `logs`.
fn copy_apache_zookeeper_data(snapshots: &Path, logs: &Path) {
    let testdata = PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("testdata/java-3.9.5");
    for (directory, name) in
        [(snapshots, "snapshot.0"), (snapshots, "snapshot.14"), (logs, "log.1"), (logs, "log.15")]
    {
        fs::create_dir_all(directory.join("version-2")).unwrap();
        fs::copy(testdata.join(name), directory.join("version-2").join(name)).unwrap();
    }
}

/// Returns all paths below a directory, so that a test can check that none changed.
fn all_paths(directory: &Path) -> Vec<PathBuf> {
    let mut paths = Vec::new();
    for entry in fs::read_dir(directory).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() && !path.is_symlink() {
            paths.extend(all_paths(&path));
        }
        paths.push(path);
    }
    paths.sort();
    paths
}

/// Asserts that opening the directories fails, that the error contains every `expected` string, and
/// that no file is created or removed.
#[track_caller]
fn refused(home: &Path, data: &Path, log: &Path, expected: &[&str]) {
    let before = all_paths(home);
    let error =
        open(data, log).map(|(_, found)| found.last).expect_err("the open must fail").to_string();
    for part in expected {
        assert!(error.contains(part), "{error:?} does not contain {part:?}");
    }
    assert_eq!(all_paths(home), before);
}

#[test]
fn log_files_left_in_the_data_directory_are_refused() {
    let home = tempfile::tempdir().unwrap();
    let (data, log) = (home.path().join("data"), home.path().join("log"));
    copy_apache_zookeeper_data(&data, &data);
    let places = [data.join("version-2"), log.join("version-2")];
    let [from, to] = places.map(|place| place.display().to_string());
    refused(home.path(), &data, &log, &[&from, &to, "log.1", "Move all log.* files", "-after-"]);
    // Move only part of the log. A directory that is named like a log file must be ignored.
    fs::create_dir_all(log.join("version-2")).unwrap();
    fs::rename(data.join("version-2/log.1"), log.join("version-2/log.1")).unwrap();
    fs::create_dir(data.join("version-2/log.2")).unwrap();
    refused(home.path(), &data, &log, &["log.15"]);
    fs::rename(data.join("version-2/log.15"), log.join("version-2/log.15")).unwrap();
    let (_, found) = open(&data, &log).unwrap();
    assert_eq!(found.last, Zxid(0x18));
}

/// Opens the store, appends a transaction, and returns its zxid. `value` makes histories differ.
fn append_one(data: &Path, log: &Path, value: u8) -> Zxid {
    let (mut store, found) = open(data, log).unwrap();
    let zxid = found.last.next();
    // A transaction header: session, cxid, zxid, time and type (closeSession).
    let fields: [&[u8]; 5] =
        [&[value; 8], &[0; 4], &zxid.0.to_be_bytes(), &[0; 8], &(-11_i32).to_be_bytes()];
    store.append(zxid, &fields.concat().into()).unwrap();
    store.sync().unwrap()
}

fn copy_logs(from: &Path, to: &Path) {
    fs::create_dir_all(to.join("version-2")).unwrap();
    for name in names(from).iter().filter(|name| name.starts_with("log.")) {
        fs::copy(from.join("version-2").join(name), to.join("version-2").join(name)).unwrap();
    }
}

#[test]
fn log_files_copied_to_the_log_directory_are_quarantined() {
    let home = tempfile::tempdir().unwrap();
    let (data, log) = (home.path().join("data"), home.path().join("log"));
    copy_apache_zookeeper_data(&data, &data);
    let last = append_one(&data, &data, 1);
    copy_logs(&data, &log);
    assert_eq!(open(&data, &log).unwrap().1.last, last);
    assert!(data.join("copied-logs.1/log.15").exists());
    // If dataLogDir is removed, the old copies must not be mistaken for the whole log.
    refused(home.path(), &data, &data, &["not the log directory"]);

    // The first release kept logging and purging in dataLogDir, and ignored the copies.
    let stale = home.path().join("stale");
    copy_logs(&log, &stale);
    let last = append_one(&data, &log, 1);
    fs::remove_file(log.join("version-2/log.1")).unwrap();
    copy_logs(&stale, &data);
    assert_eq!(open(&data, &log).unwrap().1.last, last);
    assert!(data.join("copied-logs.2/log.1").exists());
}

#[test]
fn incomplete_or_diverged_copy_of_the_log_is_refused() {
    let home = tempfile::tempdir().unwrap();
    let [data, log, other] = ["data", "log", "other"].map(|name| home.path().join(name));
    copy_apache_zookeeper_data(&data, &data);
    copy_logs(&data, &log);
    append_one(&data, &data, 1);
    refused(home.path(), &data, &log, &["incomplete copy", "0:25", "backup directory"]);
    copy_apache_zookeeper_data(&other, &log);
    append_one(&other, &log, 2);
    refused(home.path(), &data, &log, &["diverge at transaction 0:25", "Do not copy"]);
}

/// Releases up to 0.9.0 have `--downgrade-data`, which removes the checksums and keeps the markers.
#[test]
fn directory_that_was_converted_to_plain_files_opens() {
    let home = tempfile::tempdir().unwrap();
    let (data, log) = (home.path().join("data"), home.path().join("log"));
    copy_apache_zookeeper_data(&data, &log);
    let last = append_one(&data, &log, 1);
    let newest = log.join("version-2/log.19");
    // The header, then one record of 32 bytes with its checksum, length and trailer.
    let mut plain = fs::read(&newest).unwrap()[..16 + 32 + 13].to_vec();
    plain[8..16].fill(0);
    fs::write(&newest, plain).unwrap();
    fs::write(log.join("version-2/zab-log"), "").unwrap();
    for name in ["acceptedEpoch", "currentEpoch"] {
        fs::write(data.join("version-2").join(name), "0").unwrap();
    }
    assert_eq!(open(&data, &log).unwrap().1.last, last);
}

#[test]
fn volume_that_reports_no_blocks_has_unknown_size() {
    assert_eq!(store::volume_bytes(Path::new("/proc")), None);
    assert!(store::volume_bytes(Path::new(env!("CARGO_MANIFEST_DIR"))) > Some(0));
}

#[test]
fn swapped_directories_are_refused() {
    let home = tempfile::tempdir().unwrap();
    let (data, log) = (home.path().join("data"), home.path().join("log"));
    copy_apache_zookeeper_data(&data, &log);
    let keys = ["dataDir=", "dataLogDir=", "are swapped", "log.1", "snapshot."];
    refused(home.path(), &log, &data, &keys);
    assert_eq!(open(&data, &log).unwrap().1.last, Zxid(0x18));
    // The check also applies after zab-server has used the directories.
    refused(home.path(), &log, &data, &keys);
}

#[test]
fn snapshots_and_epochs_in_the_log_directory_are_refused() {
    let home = tempfile::tempdir().unwrap();
    let (data, log) = (home.path().join("data"), home.path().join("log"));
    copy_apache_zookeeper_data(&log, &log);
    fs::create_dir_all(data.join("version-2")).unwrap();
    refused(home.path(), &data, &log, &["dataDir=", "snapshot.", "Move all snapshot.* files"]);
    for name in ["snapshot.0", "snapshot.14"] {
        fs::rename(log.join("version-2").join(name), data.join("version-2").join(name)).unwrap();
    }
    for epoch in ["acceptedEpoch", "currentEpoch"] {
        fs::write(log.join("version-2").join(epoch), "3").unwrap();
    }
    // Leaving the epoch files behind would break the server's promise.
    refused(home.path(), &data, &log, &["dataDir=", "Epoch in this directory"]);
    for epoch in ["acceptedEpoch", "currentEpoch"] {
        fs::copy(log.join("version-2").join(epoch), data.join("version-2").join(epoch)).unwrap();
    }
    let (_, found) = open(&data, &log).unwrap();
    assert_eq!((found.last, found.epochs.accepted), (Zxid(0x18), Epoch(3)));
}

#[test]
fn directory_configured_one_level_too_deep_is_refused() {
    let home = tempfile::tempdir().unwrap();
    let data = home.path().join("data");
    copy_apache_zookeeper_data(&data, &data);
    let inner = data.join("version-2");
    let advice = format!("Set dataDir to {}, without version-2", data.display());
    refused(home.path(), &inner, &inner, &["log.", &advice]);
    refused(home.path(), &home.path().join("new"), &inner, &["log.", "Set dataLogDir to "]);
    // Another application's `log.1` is ignored.
    fs::write(data.join("log.1"), "INFO started").unwrap();
    let linked = home.path().join("linked");
    symlink(&data, &linked).unwrap();
    // A symbolic link to dataDir counts as the same directory.
    assert_eq!(open(&data, &linked).unwrap().1.last, Zxid(0x18));
}

#[test]
fn stray_snapshot_is_refused_only_when_it_is_newer() {
    let home = tempfile::tempdir().unwrap();
    let data = home.path().join("data");
    copy_apache_zookeeper_data(&data, &data);
    let copy = data.join("snapshot.14");
    fs::copy(data.join("version-2/snapshot.14"), &copy).unwrap();
    assert_eq!(open(&data, &data).unwrap().1.last, Zxid(0x18));
    assert_eq!(store::unknown_files(&data, &data), [copy.as_path()]);
    // A stray snapshot that is newer than all others was probably meant to be loaded.
    fs::rename(&copy, data.join("snapshot.99")).unwrap();
    refused(home.path(), &data, &data, &["found snapshot.99 in this directory", "version-2"]);
}

#[test]
fn snapshots_without_any_log_are_detected() {
    let home = tempfile::tempdir().unwrap();
    let (data, log) = (home.path().join("data"), home.path().join("log"));
    copy_apache_zookeeper_data(&data, &log);
    let lacks_log = |log: &Path| store::placement::lacks_log(&data, log).unwrap();
    assert!(lacks_log(&data) && lacks_log(&home.path().join("new")));
    assert!(!lacks_log(&log));
    // Once zab-server has used the directory, the log marker detects a missing log instead.
    open(&data, &log).unwrap();
    assert!(!lacks_log(&data));
    fs::remove_file(data.join("version-2/zab-log-exists")).unwrap();
    fs::remove_file(data.join("version-2/snapshot.14")).unwrap();
    assert!(!lacks_log(&data), "no log is expected before the first transaction");
}

#[test]
fn unknown_files_are_left_untouched() {
    let home = tempfile::tempdir().unwrap();
    let data = home.path().join("data");
    let inner = data.join("version-2");
    copy_apache_zookeeper_data(&data, &data);
    for directory in ["lost+found", ".snapshot", "snapshot.99", "log.16", "old.tmp"] {
        fs::create_dir(inner.join(directory)).unwrap();
    }
    symlink("nowhere", inner.join("dangling")).unwrap();
    symlink("nowhere", inner.join("log.17")).unwrap();
    fs::write(inner.join("notes.tmp"), "mine").unwrap();
    fs::write(inner.join("currentEpoch.tmp"), "").unwrap();
    let before = all_paths(&inner);
    let (_, found) = open(&data, &data).unwrap();
    assert_eq!(found.last, Zxid(0x18));
    let after = all_paths(&inner);
    let gone: Vec<_> = before.iter().filter(|it| !after.contains(it)).collect();
    assert_eq!(gone, [&inner.join("currentEpoch.tmp")], "only the temporary store file is removed");
}

#[test]
fn empty_compressed_snapshot_is_skipped_when_the_log_covers_it() {
    let home = tempfile::tempdir().unwrap();
    let data = home.path().join("data");
    copy_apache_zookeeper_data(&data, &data);
    for name in ["snapshot.18.gz", "snapshot.17.snappy"] {
        fs::write(data.join("version-2").join(name), "").unwrap();
    }
    let (_, found) = open(&data, &data).unwrap();
    assert_eq!((found.last, found.report.snapshots_skipped.len()), (Zxid(0x18), 2));
    // One that the log does not reach holds what nothing else has.
    fs::write(data.join("version-2/snapshot.19.gz"), "").unwrap();
    refused(home.path(), &data, &data, &["snapshot.19.gz", "compressed", "lost"]);
}

/// The environment variable that passes the data directory to the unprivileged child process.
const UNPRIVILEGED: &str = "ZAB_TEST_UNPRIVILEGED";

#[test]
fn read_only_files_are_read() {
    if let Some(data) = std::env::var_os(UNPRIVILEGED) {
        let data = PathBuf::from(data);
        let written = fs::OpenOptions::new().write(true).open(data.join("version-2/foreign"));
        assert!(written.is_err(), "the child process can write to read-only files");
        assert_eq!(open(&data, &data).unwrap().1.last, Zxid(0x18));
        return;
    }
    let home = tempfile::tempdir().unwrap();
    let data = home.path().join("data");
    let inner = data.join("version-2");
    copy_apache_zookeeper_data(&data, &data);
    fs::write(inner.join("foreign"), "").unwrap();
    fs::write(inner.join("secret"), "").unwrap();
    for (name, mode) in
        [("snapshot.14", 0o444), ("log.1", 0o444), ("foreign", 0o444), ("secret", 0)]
    {
        fs::set_permissions(inner.join(name), fs::Permissions::from_mode(mode)).unwrap();
    }
    // The tests may run as root, which ignores file permissions, so rerun this test unprivileged.
    let test_binary = home.path().join("itself");
    fs::copy(std::env::current_exe().unwrap(), &test_binary).unwrap();
    let mut command = Command::new(test_binary);
    let is_root = fs::OpenOptions::new().write(true).open(inner.join("foreign")).is_ok();
    if is_root {
        for path in all_paths(home.path()).iter().map(PathBuf::as_path).chain([home.path()]) {
            std::os::unix::fs::chown(path, Some(65_534), Some(65_534)).unwrap();
        }
        command.uid(65_534).gid(65_534);
    }
    command.args(["--exact", "os_disk::read_only_files_are_read"]);
    let output = command.env(UNPRIVILEGED, &data).output().unwrap();
    let report = String::from_utf8_lossy(&output.stdout);
    assert!(report.contains(" 1 passed"), "{report}");
}

#[test]
fn file_after_large_writes_has_all_its_blocks_and_survives_a_crash() {
    let home = tempfile::tempdir().unwrap();
    let options = Options { segment_bytes: 2 << 20, ..Options::default() };
    let start = || Store::open(Arc::new(OsDisk::open(home.path(), home.path())?), options);
    let (mut store, mut found) = start().unwrap();
    for counter in 1..=20 {
        store.maintenance().prepare_segment().unwrap();
        let prepared = home.path().join("version-2/prepared-log").metadata().unwrap();
        assert_eq!(prepared.len(), options.segment_bytes);
        assert!(prepared.blocks() * 512 >= prepared.len(), "a sparse file hides a full volume");
        let payload = txns::create(&mut found.tree, Zxid(counter), 500_000);
        store.append(Zxid(counter), &payload).unwrap();
        store.sync().unwrap();
    }
    drop(store);
    assert_eq!(start().unwrap().1.tree.digest(), found.tree.digest());
}
