//! The log and the audit log in files of a limited size.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::PathBuf;

use client::{Acl, Client, CreateMode};

use super::harness::{block_on, client_address};
use super::scripts::Installation;

fn create(numbers: std::ops::Range<u32>) {
    block_on(async {
        let client = Client::connect(client::Config::new(&client_address(1))).await.unwrap().0;
        for number in numbers {
            let path = format!("/{number}");
            client.create(&path, b"", &[Acl::OPEN], CreateMode::Persistent).await.unwrap();
        }
    });
}

/// Returns the files that match `NAME.*`, sorted by name.
fn archives(installation: &Installation, name: &str) -> Vec<PathBuf> {
    let files = fs::read_dir(installation.0.path().join("logs")).unwrap().flatten();
    let files =
        files.filter(|it| it.file_name().to_string_lossy().starts_with(&format!("{name}.")));
    let mut paths = Vec::from_iter(files.map(|it| it.path()));
    paths.sort();
    paths
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux, like zkServer.sh")]
fn script_rotates_both_logs_although_an_administrator_changes_old_files() {
    let installation = Installation::serving(
        "ZAB_AUDIT_ENABLE=true ZAB_LOG_FILE_BYTES=500 ZAB_LOG_FILE_COUNT=2 USER=u HOSTNAME=h",
    );
    let path = |name: &str| installation.0.path().join("logs").join(name);
    installation.expect("start", true, "STARTED");
    installation.wait_until_serving();
    fs::set_permissions(path("zab_audit.log"), fs::Permissions::from_mode(0o600)).unwrap();
    create(0..10);
    fs::remove_file(archives(&installation, "zab_audit.log").last().unwrap()).unwrap();
    create(10..45);
    installation.expect("stop", true, "STOPPED");
    assert_eq!(path("zab_audit.log").metadata().unwrap().permissions().mode() & 0o777, 0o600);

    let [log, audit] = ["zookeeper-u-server-h.out", "zab_audit.log"].map(|name| {
        let archives = archives(&installation, name);
        assert!(archives.len() <= 2, "{archives:?}");
        [archives.last().unwrap(), &path(name)].map(|it| fs::read_to_string(it).unwrap()).concat()
    });
    assert!(log.contains("stopped") && !log.contains("operation="), "{log}");
    assert!(audit.contains("znode=/44\t") && audit.len() < 1500, "{audit}");
    assert!(audit.lines().all(|it| it.contains("\tresult=")), "{audit}");
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux, like zkServer.sh")]
fn unusable_log_variable_stops_the_start() {
    for name in ["ZAB_LOG_FILE", "ZAB_AUDIT_LOG_FILE", "ZAB_LOG_FILE_BYTES", "ZAB_LOG_FILE_COUNT"] {
        let installation =
            Installation::serving(&format!("ZAB_AUDIT_ENABLE=true {name}=/none/log"));
        installation.expect("start-foreground", false, &format!("variable {name}: "));
        installation.expect("check", false, "/none/log");
    }
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux, like zkServer.sh")]
fn rotation_deletes_only_its_own_archives_and_reuses_no_number() {
    let installation = Installation::serving(
        "ZAB_AUDIT_ENABLE=true ZAB_LOG_FILE_BYTES=500 ZAB_LOG_FILE_COUNT=1 USER=u HOSTNAME=h",
    );
    let others = ["1", "1.gz", "2", "2027-01-04", "20270104.gz", "zab-1", "zab-999999.gz", "zab-x"];
    for extension in others.iter().chain(&["zab-000002"]) {
        installation.write(&format!("logs/zab_audit.log.{extension}"), extension);
    }
    installation.expect("start", true, "STARTED");
    installation.wait_until_serving();
    create(0..30);
    installation.expect("stop", true, "STOPPED");
    let mut own = archives(&installation, "zab_audit.log");
    for extension in others {
        let path = installation.0.path().join(format!("logs/zab_audit.log.{extension}"));
        assert_eq!(fs::read_to_string(&path).unwrap(), extension);
        own.retain(|it| *it != path);
    }
    let [own] = &own[..] else { panic!("{own:?}") };
    assert!(own.to_string_lossy().contains(".log.zab-10000"), "{own:?}");
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux, like zkServer.sh")]
fn failed_start_is_printed_although_the_log_has_a_file() {
    let installation = Installation::serving("");
    let log = installation.0.path().join("own.log");
    installation.write("conf/java.env", &format!("ZAB_LOG_FILE={}", log.display()));
    installation.write("data/version-2/snapshot.1", "damaged");
    installation.expect("start-foreground", false, "failed to read any snapshot");
    installation.expect("start", false, "failed to read any snapshot");
    let logged = fs::read_to_string(log).unwrap();
    assert_eq!(logged.matches("failed to read any snapshot").count(), 2, "{logged}");
}
