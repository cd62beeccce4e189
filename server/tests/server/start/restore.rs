//! A copy of an ensemble's data directories is started beside the original, as after a restore into
//! another namespace.

use std::fmt::Write as _;
use std::fs;
use std::path::Path;
use std::process::Command;

use client::{Acl, CreateMode, Watch};

use super::harness::{
    Server, block_on, client_of, election_port, enter_network_namespace, http_get, http_port,
    peer_address, quorum_port, standalone, status, wait_for, wait_for_ensemble_id,
};
use super::tls_fixture::Fixture;

const NEW_ID: &str = "000000000000000000000000000000b2";
/// The names of both ensembles resolve to the loopback address.
const HOSTS: &str = "hosts=$(mktemp)
for n in 1 2 3; do echo 127.0.0.1 x-$n.x-peers.old.svc x-$n.x-peers.new.svc; done > $hosts
mount --bind $hosts /etc/hosts
rm $hosts";

/// Writes the member list of `namespace`. Server N has the ports of number `offset + N`.
fn write_members(home: &Path, namespace: &str, offset: u64, last_lines: &str) {
    let mut text = String::new();
    for id in 1..=3 {
        let (host, number) = (format!("x-{id}.x-peers.{namespace}.svc"), offset + id);
        writeln!(text, "server.{id}={host}:{}:{};{}", 2280 + number, 2380 + number, 2180 + number)
            .unwrap();
    }
    // Kubernetes replaces the file in one step too.
    fs::write(home.join("next"), text + last_lines).unwrap();
    fs::rename(home.join("next"), home.join(format!("{namespace}.members"))).unwrap();
}

fn start(home: &Path, namespace: &str, offset: u64) -> Vec<Server> {
    let members = home.join(format!("{namespace}.members"));
    let start = |id: u64| {
        let settings = format!(
            "tickTime=500\ninitLimit=20\nsyncLimit=10\nreconfigEnabled=true\n\
             dynamicConfigFile={}\nmetricsProvider.httpPort={}\n",
            members.display(),
            7000 + offset + id
        );
        Server::start(home, &format!("{namespace}-{id}"), Some(id), &settings)
    };
    (1..=3).map(start).collect()
}

fn create(number: u64, path: &str) {
    block_on(async {
        let client = client_of(number).await;
        client.create(path, b"", &[Acl::OPEN], CreateMode::Persistent).await.unwrap();
    });
}

/// Which of `paths` exist on a server.
fn existing<'a>(number: u64, paths: &[&'a str]) -> Vec<&'a str> {
    let mut found = Vec::new();
    block_on(async {
        let client = client_of(number).await;
        client.sync("/").await.unwrap();
        for path in paths {
            found.extend(client.exists(path, Watch::No).await.unwrap().map(|_| *path));
        }
    });
    found
}

#[test]
#[ignore = "needs namespaces for its /etc/hosts; the stage namespaces runs it"]
fn restored_copy_waits_for_a_new_id_and_then_runs_apart_from_the_original() {
    if !enter_network_namespace(HOSTS) {
        return;
    }
    let home = tempfile::tempdir().unwrap();
    let home = home.path();
    write_members(home, "old", 0, "# operator:\n");
    let original = start(home, "old", 0);
    create(1, "/backed-up");
    let old_id = wait_for_ensemble_id(1);
    for id in 1..=3 {
        let id_file = home.join(format!("old-{id}/version-2/zab-ensemble"));
        wait_for("the id on disk", || id_file.exists().then_some(()));
    }
    drop(original);
    for id in 1..=3 {
        let (from, to) = (home.join(format!("old-{id}")), home.join(format!("new-{id}")));
        assert!(Command::new("cp").arg("-a").args([from, to]).status().unwrap().success());
    }
    let _original = start(home, "old", 0);

    write_members(home, "new", 10, "# operator:\n");
    let copy = start(home, "new", 10);
    for number in 11..=13 {
        let metrics = || http_get(&format!("127.0.0.1:{}", 7000 + number), "/metrics");
        let metrics = wait_for("the metrics of the copy", metrics);
        assert!(metrics.contains("zab_hold_info{reason=\"restored\"} 1"), "{metrics}");
        assert_eq!(wait_for_ensemble_id(number), old_id);
    }
    create(1, "/only-original");

    let directive = format!("version=2719ffffffff\n# operator: restore={old_id}:{NEW_ID}:10010\n");
    write_members(home, "new", 10, &directive);
    create(11, "/only-copy");
    let paths = ["/backed-up", "/only-original", "/only-copy"];
    for id in 1..=3 {
        assert_eq!(existing(id, &paths), ["/backed-up", "/only-original"]);
        assert_eq!(existing(10 + id, &paths), ["/backed-up", "/only-copy"]);
        assert_eq!(wait_for_ensemble_id(id), old_id);
        assert_eq!(wait_for_ensemble_id(10 + id), NEW_ID);
    }
    block_on(async {
        let config = client_of(11).await.get_data("/zookeeper/config", Watch::No).await.unwrap();
        assert!(!format!("{config:?}").contains("old.svc"), "{config:?}");
    });

    // An operator that was rolled back drops the directive.
    drop(copy);
    write_members(home, "new", 10, "# operator:\n");
    let _copy = start(home, "new", 10);
    assert_eq!(existing(12, &paths), ["/backed-up", "/only-copy"]);
    assert_eq!(status(12).unwrap()["ensemble_id"], NEW_ID);
}

#[test]
fn copy_of_a_site_does_not_start_while_its_address_leads_to_the_original() {
    let fixture = Fixture::new();
    let start = |name: &str, number: u64| {
        let members = fixture.path(&format!("{name}.members"));
        let lines = format!("server.1={}\nserver.2={}\n", peer_address(1), peer_address(2));
        let ports = format!("{}:{}", quorum_port(number), election_port(number));
        fs::write(&members, format!("{lines}# operator: peer-ports={ports}\n")).unwrap();
        let settings = format!(
            "dynamicConfigFile={}\n{}metricsProvider.httpPort={}\nsslQuorum=true\n\
             initLimit=10\nsyncLimit=5\nssl.quorum.keyStore.location={}\n\
             ssl.quorum.trustStore.location={}\n",
            members.display(),
            standalone(number),
            http_port(number),
            fixture.path("key.pem").display(),
            fixture.path("trust.pem").display()
        );
        Server::start(fixture.home.path(), name, Some(1), &settings)
    };
    let original = start("original", 1);
    original.wait_for_line(&["started", "server=1"]);
    let mut copy = start("copy", 11);
    assert!(!copy.wait_for_exit().success());
    let address = format!("127.0.0.1:{}", election_port(1));
    copy.wait_for_line(&[&format!("another server answers at this server's address {address}")]);
}
