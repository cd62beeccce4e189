//! The workloads. Both kinds of server have their default limits and about 1 GiB of memory.

use std::borrow::Cow;
use std::net::SocketAddr;
use std::time::Duration;

use bytes::Bytes;
use e2e::abuse::abusive_client::{Request, create, open_create, request, watch_recursively};
use e2e::local::java;
use e2e::local::server::{Kind, Program, Server};
use e2e::scratch::Scratch;
use e2e::{commands, repository};
use futures::future::join_all;
use jute::data::{Acl, CreateMode, Id, permission};
use jute::event::{EventType, WatcherEvent};
use jute::multi::{MultiOp, MultiRequest, MultiResponse, MultiResult};
use jute::request::{CreateRequest, PathRequest, ReadRequest, SetWatches, xid};
use jute::response::GetDataResponse;
use jute::{Decode, ErrorCode, OpCode};
use tokio::time::sleep;

use super::connection::{Connection, Options};

/// Declares a module with one test per kind of server for each workload.
macro_rules! against_both {
    ($($(#[$attribute:meta])* $workload:ident: $lines:literal;)*) => {$(
        mod $workload {
            use super::{Kind, serve};

            #[test]
            $(#[$attribute])*
            fn zab_server() {
                serve(Kind::Zab, stringify!($workload), $lines, super::$workload);
            }

            #[test]
            #[ignore = "checks the test and not zab-server; make test-long runs it"]
            fn zookeeper() {
                serve(Kind::Java, stringify!($workload), $lines, super::$workload);
            }
        }
    )*};
}

against_both! {
    #[ignore = "sets 1.2 million watches; make test-long runs it"]
    tree_cache_is_complete_beside_many_watches: "";
    one_client_sets_half_a_million_watches: "zab.ioShards=31\n";
    #[ignore = "sets 1.2 million watches; make test-long runs it"]
    reconnect_beside_many_watches_causes_no_event: "";
    paused_recursive_watcher_gets_all_events: "";
    #[ignore = "delivers 3.2 million events; make test-long runs it"]
    all_watchers_see_a_large_session_end: "";
    #[ignore = "takes 80 s; make test-long runs it"]
    slow_reader_keeps_its_session: "";
    multi_read_of_20_megabytes_is_answered: "";
    #[ignore = "takes 18 s; make test-long runs it"]
    slow_uploads_all_succeed: "";
    session_owns_120_000_ephemerals: "";
    long_path_and_long_acl_are_accepted: "";
}

fn serve(kind: Kind, name: &str, lines: &str, workload: impl AsyncFnOnce(SocketAddr)) {
    let scratch = Scratch::new(&format!("limits-{name}-{kind:?}")).unwrap();
    let program = match kind {
        // This is the heap that `zkServer.sh` gives by default.
        Kind::Java => Program::Java(vec!["-Xmx1000m".to_owned()]),
        Kind::Zab => Program::of(kind).unwrap(),
    };
    let zoo_cfg = &format!("tickTime=2000\nzab.memoryBytes={}\n{lines}", 1 << 30);
    let server = Server::serve(&program, scratch.path(), zoo_cfg).unwrap();
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    runtime.block_on(workload(server.client_address()));
}

async fn connect(server: SocketAddr) -> Connection {
    Connection::open(server, Options::default()).await
}

async fn connect_many(server: SocketAddr, count: usize, options: Options) -> Vec<Connection> {
    let mut connections = Vec::new();
    for number in 0..count {
        // The first address is left to the test's other clients.
        connections
            .push(Connection::open(server, Options { number: 50 + number, ..options }).await);
    }
    connections
}

fn read(op: OpCode, path: &str, watch: bool) -> Request {
    request(op, &ReadRequest { path: path.into(), watch })
}

fn paths(prefix: &str, count: usize) -> Vec<String> {
    (0..count).map(|number| format!("{prefix}{number:06}")).collect()
}

async fn create_all(client: &mut Connection, paths: &[String], mode: CreateMode) {
    let multi = |paths: &[String]| {
        let creates = paths.iter().map(|path| MultiOp::Create(open_create(path, b"", mode)));
        request(OpCode::Multi, &MultiRequest { ops: creates.collect() })
    };
    for multi in paths.chunks(500).map(multi) {
        let body = client.call(multi).await.body;
        let results = MultiResponse::decode_all(&body).unwrap().results;
        assert!(results.iter().all(|it| matches!(it, MultiResult::Create(_))), "{results:?}");
    }
}

/// Waits for the next frame, checks that it is an event of this type, and returns its path.
async fn event(client: &mut Connection, expected: EventType) -> String {
    let reply = client.receive().await;
    assert_eq!(reply.header.xid, xid::NOTIFICATION, "{reply:?}");
    let event = WatcherEvent::decode_all(&reply.body).unwrap();
    assert_eq!(event.event, expected, "{event:?}");
    event.path.to_owned()
}

/// Returns 200 clients that each watch the same 6,000 znodes.
async fn many_watchers(server: SocketAddr) -> Vec<Connection> {
    let paths = paths("/watched-", 6000);
    create_all(&mut connect(server).await, &paths, CreateMode::Persistent).await;
    let watches = Vec::from_iter(paths.iter().map(|path| read(OpCode::GetData, path, true)));
    let mut watchers = connect_many(server, 200, Options::default()).await;
    for watcher in &mut watchers {
        watcher.expect_all(&watches, 0).await;
    }
    watchers
}

async fn tree_cache_is_complete_beside_many_watches(server: SocketAddr) {
    let jars = java::jars_of("curator-recipes-5.9.0", include_str!("pom.xml")).unwrap();
    let mut client = connect(server).await;
    client.call(create("/cached", b"", CreateMode::Persistent)).await;
    create_all(&mut client, &paths("/cached/", 3000), CreateMode::Persistent).await;
    let mut watchers = many_watchers(server).await;
    let run_cache = move || {
        let source = repository().join("e2e/tests/interop/faults/limits/TreeCacheSize.java");
        let (jars, server) = (format!("{}/*", jars.display()), server.to_string());
        let arguments = ["-cp", &jars, source.to_str().unwrap(), &server, "/cached"];
        commands::run(Duration::from_secs(120), "java", &arguments).unwrap()
    };
    let output = tokio::task::spawn_blocking(run_cache).await.unwrap();
    assert_eq!(output.lines().find(|line| line.starts_with("size ")), Some("size 3001"));
    for watcher in &mut watchers {
        watcher.call(read(OpCode::Exists, "/", false)).await;
    }
}

async fn one_client_sets_half_a_million_watches(server: SocketAddr) {
    let paths = paths("/missing-", 500_000);
    let mut watcher = connect(server).await;
    let watches = Vec::from_iter(paths.iter().map(|path| read(OpCode::Exists, path, true)));
    watcher.expect_all(&watches, ErrorCode::NoNode.code()).await;
    for path in [&paths[0], &paths[499_999]] {
        connect(server).await.call(create(path, b"", CreateMode::Persistent)).await;
        assert_eq!(event(&mut watcher, EventType::NodeCreated).await, *path);
    }
}

async fn reconnect_beside_many_watches_causes_no_event(server: SocketAddr) {
    let _watchers = many_watchers(server).await;
    let paths = paths("/missing-", 6000);
    let mut before = connect(server).await;
    let relative_zxid = before.call(read(OpCode::Exists, "/", false)).await.header.zxid;
    let session = Some(before.session);
    drop(before);
    let mut watcher = Connection::open(server, Options { session, ..Options::default() }).await;
    let exist = Some(paths.iter().map(|path| path.as_str().into()).collect());
    let watches = SetWatches { relative_zxid, data: Some(vec![]), exist, child: Some(vec![]) };
    watcher.call(request(OpCode::SetWatches, &watches)).await;
    watcher.call(request(OpCode::Sync, &PathRequest { path: "/".into() })).await;
    connect(server).await.call(create(&paths[5999], b"", CreateMode::Persistent)).await;
    assert_eq!(event(&mut watcher, EventType::NodeCreated).await, paths[5999]);
}

async fn paused_recursive_watcher_gets_all_events(server: SocketAddr) {
    let mut watcher = connect(server).await;
    watcher.call(watch_recursively("/")).await;
    // With names this long, the events do not fit into the socket buffers.
    let paths = paths(&format!("/{}", "x".repeat(1000)), 12_000);
    let creates = Vec::from_iter(paths.iter().map(|it| create(it, b"", CreateMode::Persistent)));
    let mut writer = connect(server).await;
    tokio::join!(writer.expect_all(&creates, 0), sleep(Duration::from_secs(9)));
    for path in paths {
        assert_eq!(event(&mut watcher, EventType::NodeCreated).await, path);
    }
}

async fn all_watchers_see_a_large_session_end(server: SocketAddr) {
    let paths = paths("/ephemeral-", 16_000);
    let mut owner = connect(server).await;
    create_all(&mut owner, &paths, CreateMode::Ephemeral).await;
    let mut watchers = connect_many(server, 200, Options::default()).await;
    for watcher in &mut watchers {
        watcher.call(watch_recursively("/")).await;
    }
    owner.send(&[(OpCode::CloseSession, Bytes::new())]);
    let watch = async |watcher: &mut Connection| {
        let mut deleted = Vec::new();
        for _ in &paths {
            deleted.push(event(watcher, EventType::NodeDeleted).await);
        }
        deleted.sort_unstable();
        assert!(deleted == paths, "the events name other znodes");
        watcher.call(read(OpCode::Exists, "/", false)).await;
    };
    join_all(watchers.iter_mut().map(watch)).await;
}

async fn slow_reader_keeps_its_session(server: SocketAddr) {
    let options = Options { session_timeout: Duration::from_secs(10), ..Options::default() };
    let mut reader = Connection::open(server, options).await;
    let value = vec![7; 50_000];
    reader.call(create("/value", &value, CreateMode::Ephemeral)).await;
    reader.send(&vec![read(OpCode::GetData, "/value", false); 160]);
    for _ in 0..160 {
        let body = reader.response().await.body;
        assert!(GetDataResponse::decode_all(&body).unwrap().data == Some(&value));
        // One value every half second is 100 kB/s.
        sleep(Duration::from_millis(500)).await;
    }
    reader.call(read(OpCode::Exists, "/value", false)).await;
}

async fn multi_read_of_20_megabytes_is_answered(server: SocketAddr) {
    let (paths, mut client) = (paths("/ledger-", 40), connect(server).await);
    for (byte, path) in (0..).zip(&paths) {
        client.call(create(path, &vec![byte; 500_000], CreateMode::Persistent)).await;
    }
    let get = |path| MultiOp::GetData(ReadRequest { path, watch: false });
    let ops = paths.iter().map(|path| get(path.as_str().into())).collect();
    let body = client.call(request(OpCode::MultiRead, &MultiRequest { ops })).await.body;
    let results = MultiResponse::decode_all(&body).unwrap().results;
    assert_eq!(results.len(), 40);
    for (byte, result) in (0..).zip(results) {
        let MultiResult::GetData(response) = result else { panic!("{result:?}") };
        assert!(response.data == Some(&vec![byte; 500_000]), "znode {byte}");
    }
}

async fn slow_uploads_all_succeed(server: SocketAddr) {
    let options = Options { bytes_per_second: Some(50_000), ..Options::default() };
    let mut clients = connect_many(server, 90, options).await;
    let upload = create("/upload-", &vec![7; 900_000], CreateMode::PersistentSequential);
    join_all(clients.iter_mut().map(|client| client.call(upload.clone()))).await;
}

async fn session_owns_120_000_ephemerals(server: SocketAddr) {
    let paths = paths("/ephemeral-", 120_000);
    let mut owner = connect(server).await;
    create_all(&mut owner, &paths, CreateMode::Ephemeral).await;
    owner.call((OpCode::CloseSession, Bytes::new())).await;
    let reads = paths.iter().step_by(101).map(|path| read(OpCode::Exists, path, false));
    connect(server).await.expect_all(&Vec::from_iter(reads), ErrorCode::NoNode.code()).await;
}

async fn long_path_and_long_acl_are_accepted(server: SocketAddr) {
    let mut client = connect(server).await;
    let path = format!("/{}", "x".repeat(69_999));
    client.call(create(&path, b"", CreateMode::Persistent)).await;
    client.call(read(OpCode::Exists, &path, false)).await;

    let user = |number: u32| Acl {
        perms: permission::ALL,
        id: Id { scheme: "digest", id: Cow::Owned(format!("user-{number}:{}=", "x".repeat(27))) },
    };
    let users = Vec::from_iter((0..1500).map(user));
    let acl = Some(users.iter().map(Into::into).collect());
    let record = CreateRequest { acl, ..open_create("/shared", b"", CreateMode::Persistent) };
    client.call(request(OpCode::Create, &record)).await;
    client.expect_all(&[read(OpCode::GetData, "/shared", false)], ErrorCode::NoAuth.code()).await;
}
