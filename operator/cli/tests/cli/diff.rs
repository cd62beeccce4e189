//! `zab diff`.

use std::net::Ipv4Addr;
use std::process::Stdio;
use std::sync::atomic::{AtomicBool, Ordering};

use client::{Acl, Client, CreateMode};
use serde_json::json;
use testkit::wait::block_on;

use crate::command::{Outcome, run, word_after, zab};
use crate::server::{Server, runtime};

fn diff(arguments: &[&str]) -> Outcome {
    let mut command = zab(&["diff", "--connect-timeout=2m"]);
    run(command.args(arguments).env("ZABCLI_PASSWORD", "secret"), b"")
}

/// Returns the connect strings of the chroots `/l` and `/r`.
fn chroots(server: &Server) -> [String; 2] {
    ["l", "r"].map(|name| format!("{}/{name}", server.address))
}

#[test]
fn each_difference_has_one_line() {
    let server = Server::start("");
    // The walk has /a/b before /a-b, although a hyphen sorts before a slash.
    let script = "create /l\ncreate /l/a\ncreate /l/a/b\ncreate /l/a-b\ncreate /l/data old\n\
                  create /l/null\ncreate /l/order x ip:10.0.0.1:r,world:anyone:r\n\
                  create /l/perms x\ncreate /r\ncreate /r/a\ncreate /r/a-b\ncreate /r/data newer\n\
                  create /r/null ''\ncreate /r/order x world:anyone:r,ip:10.0.0.1:r\n\
                  create /r/perms x world:anyone:r\ncreate /r/z\u{202e}";
    server.shell(script).success();
    let [left, right] = chroots(&server);
    let outcome = diff(&[&left, &right]);
    let expected = "left-only  /a/b\ndata       /data: 3 bytes | 5 bytes\n\
                    data       /null: null | 0 bytes\n\
                    acl        /perms: world:anyone:cdrwa | world:anyone:r\n\
                    right-only /z\\u202e\n";
    assert_eq!(outcome.stdout, expected);
    assert!(outcome.failure(12).contains("5 differences in 9 znodes"));

    let side = |data: &str| json!({"dataLength": data.len(), "data": data, "encoding": "utf-8"});
    let line =
        json!({"kind": "data", "path": "/data", "left": side("old"), "right": side("newer")});
    assert_eq!(diff(&[&left, &right, "--path=/data", "--data", "--json"]).json(), [line]);
    assert_eq!(diff(&[&left, &right, "--path=/order"]).success(), "");
    assert_eq!(diff(&[&left, "--server", &right, "--path=/order"]).success(), "");
    diff(&[&left, &right, "--server", &right]).failure(2);
    assert!(diff(&[&left, &right, "--path=/a/b"]).failure(3).contains("right side"));

    let mut closed = zab(&["diff", &left, &right]).stdout(Stdio::piped()).spawn().unwrap();
    drop(closed.stdout.take());
    let _limit = testkit::wait::limit("zab diff with a closed output");
    assert_eq!(closed.wait().unwrap().code(), Some(12));
}

#[test]
fn stats_ephemerals_and_system_znodes_count_on_request() {
    let servers = [Server::start(""), Server::start("")];
    servers[0].shell("create /a x\ncreate /zookeeper/quota/a").success();
    servers[1].shell("create /a x\nset /a x\ncreate /kind ''").success();
    let runtime = runtime();
    let _owner = runtime.block_on(async {
        let address = &servers[0].address;
        let config = client::Config { session_timeout_ms: 120_000, ..client::Config::new(address) };
        let (owner, _) = Client::connect(config).await.unwrap();
        owner.create("/a/lock", b"", &[Acl::OPEN], CreateMode::Ephemeral).await.unwrap();
        owner.create("/kind", b"", &[Acl::OPEN], CreateMode::Ephemeral).await.unwrap();
        owner
    });
    let with =
        |options: &[&str]| diff(&[&[&*servers[0].address, &servers[1].address], options].concat());
    assert_eq!(with(&["--path=/a"]).success(), "");
    assert_eq!(with(&["--path=/a", "--ephemerals"]).stdout, "left-only  /a/lock\n");
    let stats = with(&["--path=/a", "--stats", "--json"]).json();
    assert!(stats.len() == 1 && stats[0]["right"]["dataVersion"] == 1, "{stats:?}");
    assert!(stats[0]["right"]["aclVersion"].is_null(), "{stats:?}");
    let kind = "ephemeral  /kind: ephemeral | persistent\n";
    assert_eq!(with(&[]).stdout, kind);
    assert_eq!(with(&["--system"]).stdout, format!("{kind}left-only  /zookeeper/quota/a\n"));
}

#[test]
fn unreadable_znode_is_never_equal_and_each_side_has_its_login() {
    let store =
        |name: &str| format!("{}/../../server/tls/testdata/{name}", env!("CARGO_MANIFEST_DIR"));
    let port = testkit::free_port(Ipv4Addr::LOCALHOST);
    let server = Server::start(&format!(
        "secureClientPort={port}\nsecureClientPortAddress=127.0.0.1\nssl.clientAuth=none\n\
         ssl.keyStore.location={}\nssl.trustStore.location={}",
        store("p256.pem"),
        store("ca.crt"),
    ));
    let [alice, bob] = ["alice:secret", "bob:other"].map(tree::acl::digest_id);
    let both = format!("digest:{alice}:cdrwa,digest:{bob}:cdrwa");
    let mut script = "addauth digest alice:secret\n".to_owned();
    for root in ["/l", "/r"] {
        script += &format!(
            "create {root}\ncreate {root}/closed x {both}\ncreate {root}/closed/child\n\
             create {root}/masked x world:anyone:r,digest:{alice}:a,digest:{bob}:a\n"
        );
    }
    server.shell(&script).success();
    let [left, right] = chroots(&server);
    let outcome = diff(&[&left, &right, "--left-user=alice", "--left-digest", "--json"]);
    let lines = outcome.json();
    let denied =
        json!({"kind": "unreadable", "path": "/closed", "left": "readable", "right": "denied"});
    assert!(
        lines.len() == 2 && lines[0] == denied && lines[1]["kind"] == "hidden-acl",
        "{lines:?}"
    );
    outcome.failure(7);
    assert_eq!(diff(&[&left, &right]).failure(7).matches("2 znodes could not be read").count(), 1);

    let password = format!("--right-password-file={}", server.write("password", "other"));
    let trusted = format!("--right-tls-ca={}", store("ca.crt"));
    let secure = format!("127.0.0.1:{port}/r");
    let common = [&*left, &secure, "--user=alice", "--digest", &trusted];
    diff(&common).success();
    diff(&[&common[..], &["--right-user=bob", "--right-digest", &password]].concat()).success();
    diff(&[&common[..], &["--right-user=bob", "--right-digest"]].concat()).failure(7);
}

#[test]
fn file_is_named_as_one_unless_it_has_the_name_of_a_host() {
    let server = Server::start("");
    std::fs::create_dir(server.directory().join("copy")).unwrap();
    let with_file = |name: &str| {
        server.write(name, "");
        run(server.command(&["diff", name]).current_dir(server.directory()), b"")
    };
    for name in ["tree.jsonl", "tree.jsonl.gz", "copy/currentEpoch", "snapshot.0", "log.1a"] {
        assert!(with_file(name).failure(2).contains(&format!("{name} is a file")), "{name}");
    }
    with_file(&server.address).success();
    server.write("127.0.0.1", "");
    // The option is refused for files, and fails for a server before anything is sent.
    let mut command = server.command(&["diff", "127.0.0.1", "--left-user=alice"]);
    let error = run(command.current_dir(server.directory()), b"").failure(2);
    assert!(error.contains("needs a password"), "{error}");
}

#[test]
fn copy_of_the_files_is_a_side() {
    let logs = tempfile::tempdir().unwrap();
    let logs = logs.path().to_str().unwrap();
    let mut stopped = Server::start(&format!("dataLogDir={logs}"));
    let running = Server::start("");
    for (server, value) in [(&stopped, "old"), (&running, "new")] {
        let script =
            format!("create /app\ncreate /app/a\ncreate /app/a/b {value}\ncreate /app/a-b");
        server.shell(&script).success();
    }
    stopped.stop();
    let files = stopped.data_directory().display().to_string();
    let error = diff(&[&running.address, &files]).failure(3);
    let log_option = [word_after(&error, "separate dataLogDir in "), logs];
    let with = |words: &[&str]| diff(&[words, &log_option].concat());
    let changed = |path: &str| format!("data       {path}: \"new\" | \"old\"\n");
    assert_eq!(with(&[&running.address, &files, "-d"]).stdout, changed("/app/a/b"));
    let chroot = format!("{}/app", running.address);
    assert_eq!(with(&[&chroot, &files, "-d"]).stdout, changed("/a/b"));
    with(&[&format!("{chroot}/a-b"), &files, "--right-chroot=/app/a-b"]).success();
    with(&[&files, &files, "--left-log-dir", logs, "--stats", "--system"]).success();
    with(&[&running.address, &files, "--path=/missing"]).failure(3);
    with(&[&running.address, &files, "--right-user=alice"]).failure(2);
    assert!(diff(&[&running.address, "./missing"]).failure(3).contains("./missing"));
}

/// Overwrites `/l/busy`, and creates and deletes children of `/l/queue`, until `is_done`.
async fn keep_writing(address: &str, is_done: &AtomicBool) -> client::Result<()> {
    let (client, _) = Client::connect(client::Config::new(address)).await?;
    for count in (0_u64..).take_while(|_| !is_done.load(Ordering::Relaxed)) {
        client.set_data("/l/busy", count.to_string().as_bytes(), -1).await?;
        let mode = CreateMode::PersistentSequential;
        let path = client.create("/l/queue/", b"", &[Acl::OPEN], mode).await?;
        client.delete(&path, -1).await?;
    }
    Ok(())
}

#[test]
fn znode_under_writes_is_read_again() {
    let server = Server::start("");
    let script = "create /l\ncreate /l/busy\ncreate /l/queue\ncreate /r\ncreate /r/busy x\n\
                  create /r/queue";
    server.shell(script).success();
    let [left, right] = chroots(&server);
    let is_done = AtomicBool::new(false);
    let outcome = std::thread::scope(|scope| {
        scope.spawn(|| block_on(keep_writing(&server.address, &is_done)).unwrap());
        let outcome = diff(&[&left, &right]);
        is_done.store(true, Ordering::Relaxed);
        outcome
    });
    assert_eq!(outcome.stdout, "changing   /busy\n");
    assert!(outcome.failure(7).contains("0 differences"));
}
