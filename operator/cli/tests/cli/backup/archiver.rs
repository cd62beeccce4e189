//! `zab backup run` through stops, failures and other writers.

use super::setup::{PASSWORD, Store, count, standalone, text, voter};

const FAST: &str = "--interval=50ms";

#[test]
fn archiver_resumes_after_a_kill_and_stores_its_buffer_on_sigterm() {
    let (server, store) = (voter(""), Store::new());
    let archiver = store.archiver(&server, &[FAST]);
    archiver.catch_up();
    server.run(&["create", "/archived"]).success();
    let before = archiver.catch_up();
    assert_eq!(archiver.get("/livez").unwrap(), "ok\n");
    let metrics = archiver.get("/metrics").unwrap();
    for line in ["zab_backup_backups 1", r#"zab_backup_failures_total{operation="store"} 0"#] {
        assert!(metrics.lines().any(|it| it == line), "{metrics}");
    }
    let manual = include_str!("../../../../../docs/reference/archiver.md");
    for name in metrics.lines().filter_map(|line| line.strip_prefix("# TYPE ")?.split(' ').next()) {
        assert!(manual.contains(&format!("`{name}`")), "the manual lacks {name}");
    }
    drop(archiver);

    server.run(&["create", "/while-stopped"]).success();
    let archiver = store.archiver(&server, &["--interval=1h"]);
    let after = archiver.wait_for("an upload", |status| {
        status["ranges"][0]["toZxid"].is_string()
            && status["ranges"][0]["toZxid"] != before["archivedZxid"]
    });
    assert_eq!((&after["timeline"], &after["backups"]), (&before["timeline"], &before["backups"]));
    server.run(&["create", "/buffered"]).success();
    archiver.terminate();
    assert_eq!(store.restored(&["--to", "latest"]), ["/archived", "/buffered", "/while-stopped"]);
    assert_eq!(store.restored(&["--to", text(&before, "archivedUntil")]), ["/archived"]);
}

#[test]
#[cfg(all(target_os = "linux", target_env = "gnu"))]
fn archiver_returns_the_memory_of_large_segments() {
    let (server, store) = (voter(""), Store::new());
    let value = store.path("value");
    std::fs::write(&value, vec![b'x'; 900_000]).unwrap();
    let archiver = store.archiver(&server, &["--interval=1s"]);
    archiver.catch_up();
    let before_kib = archiver.memory_kib();
    for _burst in 0..3 {
        for _ in 0..12 {
            server.run(&["set", "/", "--file", value.to_str().unwrap()]).success();
        }
        archiver.catch_up();
    }
    // The archiver keeps the last transaction, and the buffers in which it arrived.
    let grown_kib = archiver.memory_kib().saturating_sub(before_kib);
    assert!(grown_kib < 8 << 10, "{grown_kib} KiB");
}

#[test]
fn history_finds_in_the_archive_what_no_log_has() {
    let (server, store) = (voter(""), Store::new());
    let archiver = store.archiver(&server, &[FAST]);
    archiver.catch_up();
    server.shell("create /gone\ndelete /gone\n").success();
    archiver.catch_up();
    let empty = standalone("4lw.commands.whitelist=srvr,cons,wchp");
    let actions = |store: &[&str]| {
        let rows = empty.run(&[&["history", "/gone", "--json"], store].concat()).json();
        Vec::from_iter(rows.iter().map(|row| text(row, "action").to_owned()))
    };
    assert_eq!(actions(&[]), [""; 0]);
    assert_eq!(actions(&[&store.url]), ["delete", "create"]);
}

#[test]
fn archiver_leaves_no_gap_when_the_store_and_then_the_server_fail() {
    let (mut server, store) = (standalone(""), Store::new());
    // Replacing a link is atomic, so the archiver never finds the store's path free.
    let point_store_at = |name: &str| {
        std::os::unix::fs::symlink(store.path(name), store.path("link")).expect("it is writable");
        std::fs::rename(store.path("link"), &store.url).expect("it is writable");
    };
    std::fs::create_dir(store.path("directory")).unwrap();
    std::fs::write(store.path("file"), "").unwrap();
    point_store_at("directory");
    let archiver = store.archiver(&server, &[FAST]);
    archiver.catch_up();

    point_store_at("file");
    server.run(&["create", "/during-outage"]).success();
    assert!(text(&archiver.wait_for_reason("StoreUnavailable"), "message").contains(&store.url));
    server.stop();
    server.resume();
    server.run(&["create", "/after-restart"]).success();
    point_store_at("directory");
    let status = archiver.catch_up();
    assert_eq!((count(&status, "ranges"), count(&status, "gaps")), (1, 0));
    assert_eq!(store.restored(&["--to", "latest"]), ["/after-restart", "/during-outage"]);
}

#[test]
fn archiver_reads_a_changed_password() {
    let (server, store) = (standalone(""), Store::new());
    server.write("password", "outdated-password");
    let archiver = store.archiver(&server, &[FAST]);
    let status = archiver.wait_for_reason("SourceUnavailable");
    server.write("password", PASSWORD);
    archiver.wait_for_reason("Archiving");
    let output = format!("{status}{}", archiver.log());
    assert!(!output.contains("outdated-password") && !output.contains(PASSWORD), "{output}");
}

#[test]
fn archiver_adopts_a_created_backup_and_prunes_the_older_one() {
    let (server, store) = (voter(""), Store::new());
    let archiver = store.archiver(&server, &[FAST, "--keep-last=1"]);
    archiver.catch_up();
    server.run(&["create", "/before"]).success();
    let created = store.backup(&server);
    server.run(&["create", "/after"]).success();
    let status = archiver.wait_for("the new backup", |status| {
        status["lastBackup"] == created && status["backups"] == 1
    });
    assert_eq!(status["timeline"], created["timeline"]);
    archiver.terminate();
    assert_eq!(store.restored(&["--to", "latest"]), ["/after", "/before"]);
    store.run(&["backup", "verify"]).success();
}

#[test]
fn two_archivers_keep_the_archive_intact_and_keep_what_either_keeps() {
    let (server, store) = (voter(""), Store::new());
    store.backup(&server);
    let settings = [["--interval=70ms", "--keep-for=1h"], ["--interval=20ms", "--keep-last=1"]];
    let [keeping, pruning] = settings.map(|[interval, retention]| {
        let archiver = store.archiver(&server, &[interval, retention, "--backup-interval=300ms"]);
        archiver.catch_up();
        archiver
    });
    let start = keeping.catch_up();
    let mut paths = Vec::new();
    for archiver in [&keeping, &pruning].into_iter().cycle().take(4) {
        paths.push(format!("/{}", paths.len()));
        server.run(&["create", &paths[paths.len() - 1]]).success();
        let backups = archiver.wait_for_reason("Archiving")["lastBackup"].clone();
        archiver.wait_for("another backup", |status| status["lastBackup"] != backups);
    }
    let archive = store.list().remove(0);
    assert_eq!((count(&archive, "gaps"), count(&archive, "problems")), (0, 0), "{archive}");
    assert_eq!(store.restored(&["--to", text(&start, "archivedUntil")]), [""; 0]);
    store.run(&["backup", "verify"]).success();

    // The retention of a killed archiver expires.
    drop(keeping);
    pruning.wait_for("pruning", |status| status["backups"] == 1);
    pruning.terminate();
    assert_eq!(store.restored(&["--to", "latest"]), paths);
    store.run(&["backup", "verify"]).success();
}

mod azure {
    use testkit::azure::{ACCOUNT, ACCOUNT_KEY, AzureServer, CONTAINER};

    use super::*;

    #[test]
    #[ignore = "needs Azurite; the stage azure runs it"]
    fn container_is_archived_to_pruned_verified_and_restored_from() {
        let (container, server, mut store) = (AzureServer::start(), voter(""), Store::new());
        store.url = format!("az://{CONTAINER}/prefix");
        store.environment = vec![
            ("ZABCLI_STORE_ENDPOINT", container.endpoint()),
            ("AZURE_STORAGE_ACCOUNT_NAME", ACCOUNT.to_owned()),
            ("AZURE_STORAGE_ACCOUNT_KEY", ACCOUNT_KEY.to_owned()),
        ];
        let archiver = store.archiver(&server, &[FAST, "--keep-last=1"]);
        archiver.catch_up();
        server.run(&["create", "/in-backup"]).success();
        let created = store.backup(&server);
        archiver.wait_for("pruning", |it| it["lastBackup"] == created && it["backups"] == 1);
        server.run(&["create", "/in-log"]).success();
        archiver.catch_up();
        archiver.terminate();
        store.run(&["backup", "verify"]).success();
        assert_eq!(store.restored(&["--to", "latest"]), ["/in-backup", "/in-log"]);
    }
}

mod s3 {
    use testkit::background::Background;
    use testkit::forwarder::{Forwarder, Handling};
    use testkit::s3::{ACCESS_KEY_ID, S3Server, SECRET_ACCESS_KEY};

    use super::*;

    #[test]
    #[ignore = "needs SeaweedFS; the stage s3 runs it"]
    fn archiver_reads_changed_keys_and_continues_without_deletes() {
        let (bucket, server, mut store) = (S3Server::start(), voter(""), Store::new());
        let keys = store.path("");
        std::fs::write(keys.join("AWS_ACCESS_KEY_ID"), ACCESS_KEY_ID).unwrap();
        std::fs::write(keys.join("AWS_SECRET_ACCESS_KEY"), "outdated-key").unwrap();
        store.url = format!("s3://{}/prefix", testkit::s3::BUCKET);
        store.environment = vec![
            ("ZABCLI_STORE_ENDPOINT", bucket.endpoint()),
            ("ZABCLI_STORE_CREDENTIALS", keys.display().to_string()),
        ];
        let archiver = store.archiver(&server, &[FAST, "--keep-last=1"]);
        let status = archiver.wait_for_reason("StoreUnavailable");
        assert!(text(&status, "message").contains("403 Forbidden"), "{status}");
        std::fs::write(keys.join("AWS_SECRET_ACCESS_KEY"), SECRET_ACCESS_KEY).unwrap();
        archiver.catch_up();
        let created = store.backup(&server);
        server.run(&["create", "/archived"]).success();
        archiver.wait_for("pruning", |it| it["lastBackup"] == created && it["backups"] == 1);
        archiver.terminate();
        assert_eq!(store.restored(&["--to", "latest"]), ["/archived"]);

        let background = Background::new().unwrap();
        let gateway = Forwarder::to(bucket.address()).start_with(&background, |_| refuse_deletes());
        store.environment[0].1 = format!("http://{}", gateway.unwrap());
        let archiver = store.archiver(&server, &[FAST, "--keep-last=1"]);
        store.backup(&server);
        archiver.wait_for("a refusal", |it| text(it, "message").contains("cannot delete"));
        server.run(&["create", "/refused"]).success();
        archiver.catch_up();
        archiver.terminate();
        assert_eq!(store.restored(&["--to", "latest"]), ["/archived", "/refused"]);
    }

    /// Spoils the signature of each DELETE, so that the server responds with 403.
    fn refuse_deletes() -> Handling {
        Handling::FilterOutbound(Box::new(|bytes| {
            if bytes.starts_with(b"DELETE ") {
                *bytes = String::from_utf8_lossy(bytes).replace("Signature=", "Signature=0").into();
            }
            true
        }))
    }
}

#[test]
fn former_primary_site_writes_no_backup() {
    let (server, store) = (standalone(""), Store::new());
    server.run(&["create", "/zookeeper/sites", r#"{"primary":"west"}"#]).success();
    let archiver = store.archiver(&server, &[FAST, "--site=east"]);
    let status = archiver.wait_for_reason("SourceUnavailable");
    assert!(text(&status, "message").contains("site west manages the backups"), "{status}");
    assert_eq!(count(&status, "ranges"), 0);
    server.run(&["set", "/zookeeper/sites", r#"{"primary":"east"}"#]).success();
    archiver.catch_up();
}
