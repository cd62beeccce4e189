//! Checks that the current server opens the data directories of earlier releases without losing
//! anything.

use std::fmt::Write as _;
use std::fs;
use std::path::Path;
use std::time::{Duration, Instant};

use client::{Acl, Client, CreateMode, ErrorCode, Id, Session, Watch, permission};
use jute::multi::MultiOp;
use jute::request::{CheckVersionRequest, DeleteRequest, ReconfigRequest, SetDataRequest};
use serde_json::{Value, json};

use super::harness::{
    Server, WAIT_TIMEOUT, block_on, enter_network_namespace, status, three_members, wait_for,
};
use super::releases::{current_binary, recorded, subdirectories, to_record, write};

/// The log files are short to keep the fixtures small. The digest is that of `super:test`.
const COMMON: &str = "dataDir=data\npreAllocSize=8\nsnapCount=40\nmaxSessionTimeout=600000\n\
    DigestAuthenticationProvider.superDigest=super:D/InIHSb7yEEbrWz8b9l71RjZJU=\n";

#[test]
#[ignore = "needs namespaces for the recorded ports; the stage namespaces runs it"]
fn data_of_every_release_opens_without_loss() {
    if !enter_network_namespace("") {
        return;
    }
    for fixture in recorded().iter().flat_map(|release| subdirectories(release)) {
        let name = fixture.display();
        let expected = fs::read(fixture.join("expected.json")).unwrap();
        let expected: Value = serde_json::from_slice(&expected).unwrap();
        let home = tempfile::tempdir().unwrap();
        copy(&fixture, home.path());
        let servers = start(current_binary(), home.path());
        for server in &servers {
            // Each member must recover everything from its own disk, before it can sync from
            // another.
            let last = i64::from_str_radix(&expected["last_zxid"].as_str().unwrap()[2..], 16);
            server.wait_for_line(&["recovered", &format!("last={} ", zab::Zxid(last.unwrap()))]);
            assert!(!server.log().contains("digest of the data differs"), "{name}");
        }
        block_on(async {
            let session = Session {
                id: expected["session"].as_i64().unwrap(),
                password: serde_json::from_value(expected["password"].clone()).unwrap(),
            };
            for id in 1..=servers.len() as u64 {
                let client = connect(id, Some(session)).await;
                assert_eq!(read_tree(&client).await, expected["znodes"], "{name}, server {id}");
                let voters = voter_ids(&status(id).unwrap());
                assert_eq!(voters, expected["voters"], "{name}, server {id}");
            }
            let client = connect(1, Some(session)).await;
            client.create("/new", b"", &[Acl::OPEN], CreateMode::Persistent).await.unwrap();
        });
    }
}

#[test]
#[ignore = "needs the binary of a release: testdata/releases/record runs it"]
fn record_data() {
    if !enter_network_namespace("") {
        return;
    }
    let (binary, release) = to_record();
    let members = three_members("127.0.0.1", "");
    for (name, count, lines) in [
        ("standalone", 1, "clientPort=2181\n".to_owned()),
        ("log-directory", 1, "clientPort=2181\ndataLogDir=log\n".to_owned()),
        ("ensemble", 3, members.clone()),
        ("reconfigured", 3, members + "reconfigEnabled=true\n"),
    ] {
        let home = tempfile::tempdir().unwrap();
        let zoo_cfg = |id| format!("{COMMON}{lines}metricsProvider.httpPort={}\n", 7000 + id);
        for id in 1..=count {
            write(&home.path().join(format!("{id}/zoo.cfg")), zoo_cfg(id));
            write(&home.path().join(format!("{id}/data/myid")), id.to_string());
        }
        let servers = start(&binary, home.path());
        let mut expected = None;
        block_on(async { expected = fill(home.path(), name == "reconfigured").await });
        drop(servers);
        let Some(expected) = expected else { continue };
        let fixture = release.join(name);
        let _ = fs::remove_dir_all(&fixture);
        // Two of three servers are a quorum. Each gets its original `zoo.cfg`, as on a read-only
        // mount, so only the data shows the reconfiguration.
        for id in 1..=count.min(2) {
            for directory in subdirectories(&home.path().join(id.to_string())) {
                copy(
                    &directory,
                    &fixture.join(id.to_string()).join(directory.file_name().unwrap()),
                );
            }
            write(&fixture.join(format!("{id}/zoo.cfg")), zoo_cfg(id));
        }
        write(&fixture.join("expected.json"), format!("{expected:#}\n"));
    }
}

/// Writes a snapshot and a log tail, and returns a description of the result. Returns `None` if the
/// release cannot reconfigure.
async fn fill(home: &Path, reconfigure: bool) -> Option<Value> {
    let client = connect(1, None).await;
    write_every_kind(&client, "/in-snapshot").await;
    let has_snapshot = |server: &Path| {
        let names = fs::read_dir(server.join("data/version-2")).unwrap();
        let mut names = names.map(|entry| entry.unwrap().file_name().into_string().unwrap());
        names.any(|name| name.starts_with("snapshot.") && zxid_counter(&name) > 0)
    };
    let start = Instant::now();
    while !subdirectories(home).iter().all(|server| has_snapshot(server)) {
        assert!(start.elapsed() < WAIT_TIMEOUT, "no snapshot was written");
        client.set_data("/in-snapshot", b"changed", -1).await.unwrap();
        tokio::time::sleep(Duration::from_millis(200)).await;
    }
    if reconfigure {
        let request = ReconfigRequest {
            joining: jute::Text::NULL,
            leaving: "3".into(),
            new_members: jute::Text::NULL,
            current_config_id: -1,
        };
        match client.reconfig(&request).await {
            Err(client::Error::Zookeeper(ErrorCode::ReconfigDisabled)) => return None,
            // The connection ends when the leader changes.
            Ok(_) | Err(client::Error::ConnectionLoss) => {}
            Err(error) => panic!("reconfig: {error}"),
        }
        wait_for("two voters", || status(1).filter(|it| voter_ids(it) == json!([1, 2])));
    }
    let session = client.session();
    drop(client);
    let client = connect(1, session).await;
    write_every_kind(&client, "/in-log").await;
    let znodes = read_tree(&client).await;
    let last_zxid = json!(format!("{:#x}", client.last_zxid()));
    for id in 1..=subdirectories(home).len().min(2) as u64 {
        wait_for("the last write", || status(id).filter(|it| it["last_durable"] == last_zxid));
    }
    let Session { id, password } = client.session().unwrap();
    let voters = voter_ids(&status(1).unwrap());
    Some(json!({
        "last_zxid": last_zxid, "session": id, "password": password, "voters": voters,
        "znodes": znodes,
    }))
}

fn zxid_counter(snapshot: &str) -> u32 {
    u64::from_str_radix(&snapshot["snapshot.".len()..], 16).map_or(0, |zxid| zxid as u32)
}

async fn write_every_kind(client: &Client, root: &str) {
    let path = |name: &str| format!("{root}/{name}");
    let readers = Acl { perms: permission::READ, id: Id { scheme: "ip", id: "10.0.0.0/8".into() } };
    let owner = Acl { perms: permission::ALL, id: Id { scheme: "digest", id: "owner:x".into() } };
    client.create(root, b"", &[Acl::OPEN], CreateMode::Persistent).await.unwrap();
    for (name, mode) in [
        ("größe", CreateMode::Persistent),
        ("deleted", CreateMode::Persistent),
        ("sequential-", CreateMode::PersistentSequential),
        ("ephemeral", CreateMode::Ephemeral),
    ] {
        client.create(&path(name), &[0, 255], &[Acl::OPEN], mode).await.unwrap();
    }
    client.set_acl(&path("größe"), &[readers, owner], 0).await.unwrap();
    let (changed, deleted) = (path("ephemeral"), path("deleted"));
    let multi = vec![
        MultiOp::Check(CheckVersionRequest { path: root.into(), version: 0 }),
        MultiOp::SetData(SetDataRequest { path: (&*changed).into(), data: None, version: 0 }),
        MultiOp::Delete(DeleteRequest { path: (&*deleted).into(), version: 0 }),
    ];
    client.multi(multi).await.unwrap();
    // A refused write and a closed session are transactions too.
    client.delete(&deleted, -1).await.unwrap_err();
    let other = connect(1, None).await;
    other.create(&path("closed"), b"", &[Acl::OPEN], CreateMode::Ephemeral).await.unwrap();
    other.close().await.unwrap();
}

/// Returns one line for each znode. Omits `/zookeeper/config`, which each server writes locally.
async fn read_tree(client: &Client) -> Value {
    client.sync("/").await.unwrap();
    let (mut znodes, mut open) = (serde_json::Map::new(), vec!["/".to_owned()]);
    while let Some(path) = open.pop() {
        let (data, stat) = client.get_data(&path, Watch::No).await.unwrap();
        let mut line = format!("data={:?} stat={:?}", data.as_deref(), stat_fields(&stat));
        for entry in client.get_acl(&path).await.unwrap().0 {
            write!(line, " {}:{}={}", entry.scheme, entry.id, entry.perms).unwrap();
        }
        let children = client.get_children(&path, Watch::No).await.unwrap();
        let children = children.iter().map(|name| format!("{}/{name}", path.trim_end_matches('/')));
        open.extend(children.filter(|child| child != "/zookeeper/config"));
        znodes.insert(path, line.into());
    }
    znodes.into()
}

fn stat_fields(stat: &client::Stat) -> ([i64; 6], [i32; 5]) {
    (
        [stat.czxid, stat.mzxid, stat.pzxid, stat.ctime_ms, stat.mtime_ms, stat.ephemeral_owner],
        [stat.version, stat.cversion, stat.aversion, stat.data_length, stat.num_children],
    )
}

fn voter_ids(status: &Value) -> Value {
    status["voters"].as_array().unwrap().iter().map(|voter| voter["id"].clone()).collect()
}

async fn connect(id: u64, session: Option<Session>) -> Client {
    wait_for("a server to serve", || status(id).filter(|it| it["clients"]["serving"] == true));
    let defaults = client::Config::new(&format!("127.0.0.1:{}", 2180 + id));
    let config = client::Config { session, session_timeout_ms: 600_000, ..defaults };
    let (client, _) = Client::connect(config).await.unwrap();
    client.add_auth("digest", b"super:test").await.unwrap();
    client
}

fn start(binary: &Path, home: &Path) -> Vec<Server> {
    subdirectories(home).iter().map(|server| Server::start_in(binary, server, &[])).collect()
}

fn copy(from: &Path, to: &Path) {
    for entry in fs::read_dir(from).unwrap() {
        let path = entry.unwrap().path();
        let target = to.join(path.file_name().unwrap());
        if path.is_dir() { copy(&path, &target) } else { write(&target, fs::read(path).unwrap()) }
    }
}
