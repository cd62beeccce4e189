//! The log and the audit log in files of a limited size.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;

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
    fs::remove_file(path("zab_audit.log.1")).unwrap();
    create(10..20);
    fs::write(path("zab_audit.log.1.gz"), "").unwrap();
    create(20..25);
    fs::remove_file(path("zab_audit.log.1.gz")).unwrap();
    create(25..45);
    installation.expect("stop", true, "STOPPED");
    assert_eq!(path("zab_audit.log").metadata().unwrap().permissions().mode() & 0o777, 0o600);

    let [log, audit] = ["zookeeper-u-server-h.out", "zab_audit.log"].map(|name| {
        assert!(!path(&format!("{name}.3")).exists());
        [".1", ""].map(|it| fs::read_to_string(path(&format!("{name}{it}"))).unwrap()).concat()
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
fn rotation_goes_on_after_logrotate_has_compressed_with_a_delay() {
    let installation = Installation::serving(
        "ZAB_AUDIT_ENABLE=true ZAB_LOG_FILE_BYTES=500 ZAB_LOG_FILE_COUNT=99 USER=u HOSTNAME=h",
    );
    // logrotate moves the compressed files up, and leaves the server's own where they are.
    let old = ["1", "1.gz", "2", "2.gz", "3", "4.gz"];
    old.iter().for_each(|it| installation.write(&format!("logs/zab_audit.log.{it}"), it));
    installation.expect("start", true, "STARTED");
    installation.wait_until_serving();
    create(0..30);
    installation.expect("stop", true, "STOPPED");
    let files = fs::read_dir(installation.0.path().join("logs")).unwrap().flatten();
    let files = files.filter(|it| it.file_name().to_string_lossy().starts_with("zab_audit"));
    let texts = Vec::from_iter(files.map(|it| fs::read_to_string(it.path()).unwrap()));
    assert!(old.iter().all(|old| texts.iter().any(|it| it == old)), "{texts:?}");
    assert!(texts.iter().all(|it| it.len() < 1200 && !it.contains("failed")), "{texts:?}");
    assert_eq!(texts.concat().matches("operation=create").count(), 30);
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
