//! Tests members whose logs have lost acknowledged writes, and the repairs that `zab repair`
//! makes.

use std::fs;
use std::path::Path;
use std::thread::sleep;
use std::time::Duration;

use client::{Acl, CreateMode, Watch};
use store::offline::{self, Directories, Plan, Repair};
use zab::Epoch;

use super::harness::{
    Server, block_on, client_address, client_of, member_line, standalone, start_three, status,
    three_members_with_http, wait_for, wait_for_ensemble_id,
};

const NO_VOTE: &[&str] = &["ERROR", "no vote", "damaged-1.*", "is damaged at offset"];

/// Creates `/first` and `/last` in an ensemble of three and kills the servers. Returns the ensemble
/// id.
fn write_and_kill(home: &Path) -> String {
    let _servers = start_three(home, three_members_with_http);
    for id in 1..=3 {
        wait_for("the ensemble id on disk", || {
            fs::metadata(home.join(format!("{id}/version-2/zab-ensemble"))).ok()
        });
    }
    block_on(async {
        let client = client_of(1).await;
        for path in ["/first", "/last"] {
            client.create(path, b"", &[Acl::OPEN], CreateMode::Persistent).await.unwrap();
        }
    });
    assert!((1..=3).all(|id| has(id, "/last")));
    wait_for_ensemble_id(1)
}

fn has(id: u64, path: &str) -> bool {
    let mut found = None;
    block_on(async { found = client_of(id).await.exists(path, Watch::No).await.unwrap() });
    found.is_some()
}

/// Overwrites the path `/last` in a log file with zeros, and returns the name of the file.
fn damage(home: &Path, id: u64) -> String {
    for entry in fs::read_dir(home.join(format!("{id}/version-2"))).unwrap().flatten() {
        let name = entry.file_name().into_string().unwrap();
        let mut bytes = fs::read(entry.path()).unwrap();
        if name.starts_with("log.")
            && let Some(at) = bytes.windows(5).position(|it| it == b"/last")
        {
            bytes[at..at + 5].fill(0);
            fs::write(entry.path(), bytes).unwrap();
            return name;
        }
    }
    panic!("no log file of server {id} contains /last");
}

fn start(home: &Path, id: u64) -> Server {
    Server::start(home, &id.to_string(), Some(id), &three_members_with_http(id))
}

fn assert_no_leader(servers: &[Server], ensemble: &str) {
    servers.iter().for_each(|server| server.wait_for_line(&["started", "clients"]));
    // This is many times the duration of an election. On a busy machine the check is weaker, but it
    // never fails spuriously.
    sleep(Duration::from_secs(1));
    for (id, _) in (1..).zip(servers) {
        let status = status(id).unwrap();
        assert_eq!(status["phase"], "election");
        assert_eq!(status["ensemble_id"], ensemble);
        assert_ne!(status["accepted_epoch"], 0);
    }
}

#[test]
fn member_with_a_damaged_log_resyncs_like_one_that_lost_its_disk() {
    let home = tempfile::tempdir().unwrap();
    let home = home.path();
    let ensemble = write_and_kill(home);
    let quarantined = home.join(format!("1/version-2/damaged-1.{}", damage(home, 1)));

    let alone = format!("standaloneEnabled=false\n{}", member_line(1));
    let two = three_members_with_http(1).replace("server.3", "#");
    for lines in [&standalone(1), &alone, &two] {
        let mut needed = Server::start(home, "1", Some(1), lines);
        assert_eq!(needed.wait_for_exit().code(), Some(3), "{}", needed.log());
        assert!(!quarantined.exists());
    }

    let mut servers = vec![start(home, 1), start(home, 2)];
    servers[0].wait_for_line(NO_VOTE);
    assert_no_leader(&servers, &ensemble);
    servers.push(start(home, 3));
    assert!(has(1, "/last"));

    // With only two servers running, a quorum needs the vote of server 1.
    servers.clear();
    let _servers = [start(home, 1), start(home, 2)];
    assert!(has(1, "/last") && quarantined.exists());
}

#[test]
fn ensemble_with_all_logs_damaged_waits_and_can_be_repaired() {
    let home = tempfile::tempdir().unwrap();
    let home = home.path();
    let ensemble = write_and_kill(home);
    for id in 1..=3 {
        damage(home, id);
    }
    for _ in 0..2 {
        let servers = start_three(home, |id| three_members_with_http(id) + "db.autocreate=true\n");
        servers.iter().for_each(|server| server.wait_for_line(NO_VOTE));
        assert_no_leader(&servers, &ensemble);
    }
    let mut alone = Server::start(home, "1", None, &standalone(1));
    assert_eq!(alone.wait_for_exit().code(), Some(3), "{}", alone.log());

    (1..=3).for_each(|id| truncate(home, id));
    let _servers = start_three(home, three_members_with_http);
    assert!(has(1, "/first") && !has(1, "/last"));
}

fn repair(home: &Path, id: u64, plan: impl Fn(&Directories) -> Plan) {
    let directories = Directories::configured(&home.join(id.to_string()), None);
    let mut repair = Repair::start(&directories, &plan(&directories), "").unwrap();
    while repair.advance().unwrap() {}
}

fn truncate(home: &Path, id: u64) {
    repair(home, id, |directories| offline::plan_repair(directories, None).unwrap());
}

#[test]
fn truncation_keeps_the_writes_of_an_intact_server_of_an_earlier_epoch() {
    let home = tempfile::tempdir().unwrap();
    let home = home.path();
    write_and_kill(home);
    let mut without_first = [start(home, 2), start(home, 3)];
    for (id, server) in (2..).zip(&mut without_first) {
        server.wait_until_serving(&client_address(id));
    }
    drop(without_first);
    for id in [2, 3] {
        damage(home, id);
        start(home, id).wait_for_line(NO_VOTE);
        truncate(home, id);
    }
    let _servers = [start(home, 1), start(home, 2)];
    assert!(has(2, "/last"));
}

/// Two servers that have accepted such an epoch would elect each other, which cannot be repaired.
#[test]
fn implausible_accepted_epoch_is_refused_at_startup_and_can_be_repaired() {
    let home = tempfile::tempdir().unwrap();
    let home = home.path();
    write_and_kill(home);
    let file = |id: u64, name: &str| home.join(format!("{id}/version-2/{name}"));
    for id in [2, 3] {
        fs::write(file(id, "acceptedEpoch"), "2147483645").unwrap();
        let mut server = start(home, id);
        assert_eq!(server.wait_for_exit().code(), Some(3), "{}", server.log());
        assert!(server.log().contains("is implausibly far ahead of currentEpoch"));
        let current = fs::read_to_string(file(id, "currentEpoch")).unwrap();
        let epoch = Epoch(current.lines().next().unwrap().parse().unwrap());
        repair(home, id, |directories| offline::plan_repair(directories, Some(epoch)).unwrap());
    }
    let _servers = [start(home, 2), start(home, 3)];
    assert!(has(2, "/last"));

    // With a leader, a resync is the repair.
    fs::write(file(1, "acceptedEpoch"), "2147483645").unwrap();
    repair(home, 1, |directories| offline::plan_resync(directories).unwrap());
    let first = start(home, 1);
    first.wait_for_line(&["no vote", "zab repair --resync"]);
    assert!(has(1, "/last"));
}
