//! A snapshot and the transactions after it reproduce the tree, also across servers.

use std::time::{Duration, Instant};

use backup::source::{Error, Event, Login, Position, Settings, SourceServers, Transactions};
use client::{Acl, Client, Config, CreateMode};
use jute::txn::decode_log_payload;
use testkit::launcher::voters;
use tree::{ApplyMode, DataTree};
use zab_server::core_loop::wall_ms;

use crate::server::{SUPERUSER, Server, WAIT_TIMEOUT};

pub(crate) fn settings(ports: &[u16], credentials: &str) -> Settings {
    let (user, password) = credentials.split_once(':').unwrap();
    Settings {
        servers: ports.iter().map(|port| format!("127.0.0.1:{port}")).collect(),
        tls: None,
        login: Some(Login { user: user.to_owned(), password: password.into() }),
        timeout: WAIT_TIMEOUT,
        site: None,
    }
}

fn source_of<'a>(servers: impl IntoIterator<Item = &'a Server>) -> SourceServers {
    let ports: Vec<u16> = servers.into_iter().map(|server| server.client_port).collect();
    SourceServers::new(settings(&ports, SUPERUSER))
}

pub(crate) async fn download(source: &SourceServers) -> (DataTree, Position) {
    let (mut snapshot, mut file) = (source.snapshot().await.unwrap(), Vec::new());
    while let Some(chunk) = snapshot.chunk().await.unwrap() {
        file.extend_from_slice(&chunk);
    }
    let (tree, _) = store::formats::read_snapshot(&file[..], 0).unwrap();
    assert_eq!(tree.last_zxid(), snapshot.position.zxid.0);
    assert_eq!(tree.node_count() as u64, snapshot.znodes);
    (tree, snapshot.position)
}

async fn connect(server: &Server) -> Client {
    let config = Config {
        connect_timeout_ms: WAIT_TIMEOUT.as_millis() as u64,
        session_timeout_ms: 40_000,
        ..Config::new(&server.address().to_string())
    };
    Client::connect(config).await.unwrap().0
}

async fn write(client: &Client, count: usize, bytes: usize) {
    let (data, mode) = (vec![7; bytes], CreateMode::PersistentSequential);
    let creates = (0..count).map(|_| client.create("/n", &data, &[Acl::OPEN], mode));
    futures::future::try_join_all(creates).await.unwrap();
}

/// Closes the session afterward, because its expiry would be a write at an unknown time.
async fn write_in_a_session(server: &Server) {
    let client = connect(server).await;
    write(&client, 20, 10).await;
    client.close().await.unwrap();
}

/// Applies transactions until a heartbeat covers the present.
async fn catch_up(stream: &mut Transactions, (tree, position): &mut (DataTree, Position)) {
    let now_ms = wall_ms();
    let _limit = testkit::wait::limit("a current heartbeat");
    loop {
        match stream.next().await.unwrap() {
            Event::Heartbeat { time_ms } if time_ms > now_ms => return,
            Event::Heartbeat { .. } => {}
            Event::Transactions(batch) => {
                for transaction in batch {
                    let it = decode_log_payload(&transaction.payload).unwrap();
                    assert_eq!(it.header.time_ms, transaction.time_ms);
                    tree.apply(&it.header, &it.txn, ApplyMode::Live, &mut Vec::new());
                    *position = Position::of_transaction(&transaction.payload);
                }
            }
        }
    }
}

async fn assert_current(source: &SourceServers, (tree, position): &(DataTree, Position)) {
    let (current, current_position) = download(source).await;
    assert_eq!((tree.node_count(), tree.digest()), (current.node_count(), current.digest()));
    assert!(position.matches(&current_position), "{position:?} is not {current_position:?}");
}

#[tokio::test]
async fn snapshot_during_writes_and_its_stream_reproduce_the_tree() {
    let server = Server::start("admin.snapshot.enabled=false");
    let (source, client) = (source_of([&server]), connect(&server).await);
    write(&client, 100, 2000).await;
    let (mut copy, ()) = tokio::join!(download(&source), write(&client, 200, 100));
    let mut stream = source.transactions(&copy.1).await.unwrap();
    assert_eq!((stream.server.role.as_str(), stream.server.ensemble), ("standalone", None));
    // These writes fill several log files, and each is larger than one batch of the stream.
    write(&client, 8, 500_000).await;
    client.delete("/missing", -1).await.unwrap_err();
    catch_up(&mut stream, &mut copy).await;
    assert_current(&source, &copy).await;
}

#[tokio::test]
async fn stream_reports_another_history_and_a_purged_log() {
    // Each write fills a log file.
    let [server, other] = [(); 2].map(|()| Server::start("preAllocSize=1\n"));
    let (source, client) = (source_of([&server]), connect(&server).await);
    write(&client, 2, 1).await;
    let (_, position) = download(&source).await;
    let other_client = connect(&other).await;
    for expected in ["ends with", "differs at"] {
        let error = source_of([&other]).transactions(&position).await.unwrap_err();
        assert!(matches!(&error, Error::Diverged(it) if it.contains(expected)), "{error}");
        write(&other_client, 2, 2).await;
    }
    let stream = source_of([&other, &server]).transactions(&position).await.unwrap();
    assert!(stream.server.address.ends_with(&format!(":{}", server.client_port)));
    for _ in 0..4 {
        write(&client, 1, 1).await;
        let header = format!("Authorization: digest {SUPERUSER}");
        assert_eq!(server.http("GET /commands/snapshot?streaming=false", &[&header]).0, 200);
    }
    let error = source.transactions(&position).await.unwrap_err();
    assert!(matches!(error, Error::Purged(_)), "{error}");
}

#[tokio::test]
async fn unread_snapshots_are_limited_and_do_not_block_writes() {
    let server = Server::start("");
    let (source, client) = (source_of([&server]), connect(&server).await);
    // The snapshot is larger than the socket buffers.
    write(&client, 48, 1_000_000).await;
    let (mut first, _second) = (source.snapshot().await.unwrap(), source.snapshot().await.unwrap());
    let error = source.snapshot().await.unwrap_err();
    assert!(
        matches!(&error, Error::Unavailable(it) if it.contains("already sending 2")),
        "{error}"
    );
    write(&client, 1, 1).await;
    drop(server);
    let end = loop {
        match first.chunk().await {
            Ok(Some(_)) => {}
            end => break end,
        }
    };
    assert!(matches!(&end, Err(Error::Unavailable(it)) if it.contains("interrupted")), "{end:?}");
}

#[tokio::test]
async fn streams_are_limited_and_end_when_the_server_stops() {
    let mut server = Server::start("");
    let source = source_of([&server]);
    let (_, position) = download(&source).await;
    let opened = futures::future::try_join_all((0..8).map(|_| source.transactions(&position)));
    let streams = opened.await.unwrap();
    let error = source.transactions(&position).await.unwrap_err();
    assert!(
        matches!(&error, Error::Unavailable(it) if it.contains("already sending 8")),
        "{error}"
    );
    server.process.terminate().unwrap();
    for mut stream in streams {
        let _limit = testkit::wait::limit("the stream to end");
        while stream.next().await.is_ok() {}
        assert!(matches!(stream.next().await, Err(Error::Unavailable(_))));
    }
}

/// Starts three voters, and waits until all have the ensemble id. Returns the leader last.
async fn start_ensemble() -> Vec<Server> {
    // The followers of a paused leader must stay without a leader until it is killed.
    let lines = voters(3) + "tickTime=2000\ninitLimit=30\nsyncLimit=30\nzab.failureTimeoutMs=0\n";
    let spawn = |id| Server::spawn(tempfile::tempdir().unwrap(), &lines, &[("ZAB_MYID", id)]);
    let mut servers = Vec::from(["1", "2", "3"].map(spawn));
    let start = Instant::now();
    for server in &servers {
        while !source_of([server]).info().await.is_ok_and(|info| info.ensemble.is_some()) {
            assert!(start.elapsed() < WAIT_TIMEOUT, "no ensemble id: {}", server.log());
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    }
    servers.sort_by_cached_key(|server| server.word("srvr").contains("Mode: leader"));
    servers
}

#[tokio::test]
async fn cut_off_follower_sends_no_heartbeat_and_the_stream_continues_in_the_next_epoch() {
    let mut servers = start_ensemble().await;
    let source = source_of(servers.iter().rev());
    let mut copy = download(&source).await;
    let mut stream = source.transactions(&copy.1).await.unwrap();
    let first = stream.server.clone();
    assert_eq!(first.role, "follower");
    write_in_a_session(&servers[2]).await;
    catch_up(&mut stream, &mut copy).await;

    servers[2].process.pause().unwrap();
    let paused_ms = wall_ms();
    let heartbeats_end = async |stream: &mut Transactions| {
        let _limit = testkit::wait::limit("the heartbeats to end");
        while let Ok(event) = stream.next().await {
            assert!(matches!(event, Event::Heartbeat { time_ms } if time_ms <= paused_ms));
        }
    };
    // A follower with a leader would send two heartbeats in this time.
    let _ = tokio::time::timeout(Duration::from_millis(1200), heartbeats_end(&mut stream)).await;
    drop(servers.pop());
    heartbeats_end(&mut stream).await;

    for server in &servers {
        write_in_a_session(server).await;
    }
    let mut stream = source.transactions(&copy.1).await.unwrap();
    assert!(stream.server.epoch > first.epoch && stream.server.ensemble == first.ensemble);
    catch_up(&mut stream, &mut copy).await;
    for server in &servers {
        assert_current(&source_of([server]), &copy).await;
    }
}
