//! Archives of servers whose history does not continue the archived one.

use std::net::TcpListener;
use std::process::Command;

use super::setup::{Store, count, standalone, text, voter, wait_for};
use crate::command::word_after;

const FAST: &str = "--interval=50ms";

#[test]
fn recreated_server_gets_its_own_archive_with_or_without_an_ensemble_id() {
    for start in [standalone, voter] {
        let store = Store::new();
        let [old, new] = ["/old", "/new"].map(|path| {
            let server = start("");
            server.run(&["create", path]).success();
            let first = store.backup(&server);
            server.run(&["create", "/both"]).success();
            let second = store.backup(&server);
            let archiver = store.archiver(&server, &[FAST, "--keep-last=1"]);
            archiver.wait_for("pruning", |it| it["lastBackup"] == second && it["backups"] == 1);
            assert_eq!(first["ensemble"], second["ensemble"]);
            text(&first, "ensemble").to_owned()
        });
        assert_eq!(store.restored(&["--to=latest", "--ensemble-id", &old]), ["/both", "/old"]);
        assert_eq!(store.restored(&["--to=latest", "--ensemble-id", &new]), ["/both", "/new"]);
        let error = store.run(&["backup", "prune", "--keep-last=1", "--yes"]).failure(2);
        assert!(error.contains(&old) && error.contains(&new), "{error}");
        let option = word_after(&error, "Choose one with ");
        store.run(&["backup", "prune", "--keep-last=1", "--yes", option, &old]).success();
    }
}

#[test]
fn older_copy_of_the_data_starts_a_new_timeline() {
    let (mut server, store) = (voter(""), Store::new());
    let archiver = store.archiver(&server, &[FAST]);
    archiver.catch_up();
    server.stop();
    let (data, copy) = (server.data_directory(), store.path("copy"));
    assert!(Command::new("cp").arg("-a").args([&data, &copy]).status().unwrap().success());
    server.resume();
    server.run(&["create", "/lost"]).success();
    let old = archiver.catch_up();

    server.stop();
    std::fs::remove_dir_all(&data).unwrap();
    std::fs::rename(&copy, &data).unwrap();
    server.resume();
    server.run(&["create", "/other"]).success();
    let new = archiver.catch_up();
    assert_eq!(new["ensemble"], old["ensemble"]);
    assert_ne!(new["timeline"], old["timeline"]);
    assert_eq!(store.restored(&["--to", "latest"]), ["/other"]);
    assert_eq!(store.restored(&["--to", text(&old, "archivedUntil")]), ["/lost"]);
}

#[test]
fn backup_of_a_discarded_history_is_not_continued() {
    let (mut server, store) = (standalone(""), Store::new());
    server.run(&["create", "/kept"]).success();
    let name = ["--ensemble-id=name", FAST];
    let archiver = store.archiver(&server, &name);
    let old = archiver.catch_up();
    archiver.terminate();
    server.stop();
    let (data, copy) = (server.data_directory(), store.path("copy"));
    assert!(Command::new("cp").arg("-a").args([&data, &copy]).status().unwrap().success());
    server.resume();
    server.run(&["create", "/lost"]).success();
    store.create(&server, &name[..1]).success();

    server.stop();
    std::fs::remove_dir_all(&data).unwrap();
    std::fs::rename(&copy, &data).unwrap();
    server.resume();
    server.run(&["create", "/other"]).success();
    assert_ne!(store.archiver(&server, &name).catch_up()["timeline"], old["timeline"]);
    assert_eq!(store.restored(&["--to", "latest"]), ["/kept", "/other"]);
}

#[test]
fn purged_log_starts_a_new_timeline_after_a_reported_gap() {
    let (server, store) = (voter("snapCount=10"), Store::new());
    let first = store.backup(&server);
    let end = i64::from_str_radix(&text(&first, "zxid")[2..], 16).unwrap();
    server.run(&["create", "/counter"]).success();
    wait_for("the log to be purged", || {
        server.shell(&"set /counter x\n".repeat(20)).success();
        let files = std::fs::read_dir(server.data_directory().join("version-2")).unwrap();
        let starts = files.flatten().filter_map(|file| {
            i64::from_str_radix(file.file_name().to_str()?.strip_prefix("log.")?, 16).ok()
        });
        let oldest = starts.min();
        if oldest > Some(end + 1) { Ok(()) } else { Err(format!("the log starts at {oldest:?}")) }
    });
    // A hung server may still have the log, but the archiver does not wait for it.
    let hung = TcpListener::bind("127.0.0.1:0").unwrap();
    let servers = format!("--server={},{}", hung.local_addr().unwrap(), server.address);
    let status = store.archiver(&server, &[FAST, &servers]).catch_up();
    assert_ne!(status["timeline"], first["timeline"]);
    assert_eq!((count(&status, "ranges"), &status["gaps"][0]["fromTime"]), (2, &first["time"]));
    assert!(store.run(&["backup", "list"]).success().contains("\nGap: "));
    assert_eq!(store.restored(&["--to", "latest"]), ["/counter"]);
}
