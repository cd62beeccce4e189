//! Clients with pipelined writes and all kinds of watches notice no move.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;

use client::{Acl, AddWatchMode, Client, Config, CreateMode, Event, EventType, Events, Id, Watch};
use futures::future::join_all;
use jute::OpCode;
use jute::request::{CreateRequest, DeleteRequest, GivenAcl, SetDataRequest};
use testkit::process::TIMEOUT;
use testkit::raw_client::{RawClient, exchange};
use testkit::wait::block_on;

use super::fixture::{Proxy, SESSION_TIMEOUT_MS, shed, superuser};
use crate::command::run;
use crate::server::Server;

/// The proxy spreads its clients, so each server starts with one writer and one watcher.
const WRITERS: usize = 3;
const WRITES_IN_FLIGHT: usize = 30;

/// The rounds of each writer whose znodes get a one-shot watch. They need several messages.
const WATCHED_ROUNDS: i32 = 2_000;

async fn connect(proxy: &Proxy) -> (Client, Events) {
    let session_timeout_ms = SESSION_TIMEOUT_MS.unsigned_abs();
    let config = Config { session_timeout_ms, ..Config::new(&proxy.address.to_string()) };
    let (client, mut events) = Client::connect(config).await.unwrap();
    assert!(matches!(events.recv().await, Some(Event::Connected { .. })));
    (client, events)
}

/// Writes in rounds, and returns their number. A write fails if it or an earlier one is lost,
/// repeated or reordered, or if the session loses its login.
async fn write(client: &Client, root: &str, stop: &AtomicBool) -> i32 {
    let (mut in_flight, mut round) = (VecDeque::new(), 0);
    while !stop.load(Ordering::Relaxed) {
        let (child, acl) = (format!("{root}/{round}"), Some(vec![GivenAcl::OPEN]));
        let create = CreateRequest { path: (&child).into(), data: None, acl, flags: 0 };
        let set = SetDataRequest { path: root.into(), data: None, version: round };
        in_flight.extend([
            client.start(OpCode::Create, &create),
            client.start(OpCode::Delete, &DeleteRequest { path: (&child).into(), version: 0 }),
            client.start(OpCode::SetData, &set),
        ]);
        while in_flight.len() > WRITES_IN_FLIGHT {
            in_flight.pop_front().unwrap().await.unwrap();
        }
        round += 1;
        tokio::time::sleep(Duration::from_millis(2)).await;
    }
    join_all(in_flight).await.into_iter().for_each(|result| drop(result.unwrap()));
    round
}

/// Sets other kinds of watches for each writer. Only a client with the login may read the roots.
async fn watch(client: &Client) {
    client.sync("/").await.unwrap();
    client.add_watch("/0", AddWatchMode::PersistentRecursive).await.unwrap();
    client.add_watch("/1", AddWatchMode::Persistent).await.unwrap();
    let exists = async |round| client.exists(&format!("/2/{round}"), Watch::Set).await.unwrap();
    join_all((0..WATCHED_ROUNDS).map(exists)).await;
    client.get_children("/", Watch::Set).await.unwrap();
    client.get_data("/", Watch::Set).await.unwrap();
}

fn expected(root: &str, round: i32, has_login: bool) -> Vec<(EventType, String)> {
    use EventType::{NodeChildrenChanged, NodeCreated, NodeDataChanged, NodeDeleted};
    let child = &*format!("{root}/{round}");
    let events = match root {
        "/0" => vec![(NodeCreated, child), (NodeDeleted, child), (NodeDataChanged, root)],
        "/1" => {
            [NodeChildrenChanged, NodeChildrenChanged, NodeDataChanged].map(|it| (it, root)).into()
        }
        _ => Vec::from_iter((round < WATCHED_ROUNDS).then_some((NodeCreated, child))),
    };
    let visible = events.into_iter().filter(|(_, path)| has_login || *path != root);
    visible.map(|(event, path)| (event, path.to_owned())).collect()
}

/// Returns the watch events so far, and fails at a disconnect.
fn received(events: &mut Events) -> Vec<(EventType, String)> {
    Vec::from_iter(std::iter::from_fn(|| match events.try_recv().ok()? {
        Event::Watch { event, path, .. } => Some((event, path)),
        other => panic!("a client noticed {other:?}"),
    }))
}

async fn application(proxy: &Proxy, started: impl FnOnce(), stop: &AtomicBool) {
    let roots: [_; WRITERS] = ["/0", "/1", "/2"];
    let (mut writers, mut watchers) = (Vec::new(), Vec::new());
    let own = [Acl { perms: client::permission::ALL, id: Id { scheme: "auth", id: "".into() } }];
    for root in roots {
        let (client, events) = connect(proxy).await;
        client.add_auth("digest", b"app:secret").await.unwrap();
        client.create(root, b"", &own, CreateMode::Persistent).await.unwrap();
        writers.push((client, events, root));
    }
    for has_login in [true, false, true] {
        let (client, events) = connect(proxy).await;
        if has_login {
            client.add_auth("digest", b"app:secret").await.unwrap();
        }
        watch(&client).await;
        watchers.push((client, events, has_login));
    }
    started();
    let rounds = join_all(writers.iter().map(|(client, _, root)| write(client, root, stop))).await;
    for (client, events, root) in &mut writers {
        client.set_data("/", b"", -1).await.unwrap();
        client.create("/end", b"", &own, CreateMode::PersistentSequential).await.unwrap();
        assert_eq!(received(events), [], "{root}");
    }
    for (client, events, has_login) in &mut watchers {
        client.sync("/").await.unwrap();
        let events = received(events);
        for (root, rounds) in roots.iter().zip(&rounds) {
            let mut seen = events.iter().filter(|(_, path)| path.starts_with(root));
            for event in (0..*rounds).flat_map(|round| expected(root, round, *has_login)) {
                assert_eq!(seen.next(), Some(&event));
            }
            assert_eq!(seen.next(), None);
        }
        let last = Vec::from_iter(events.iter().filter(|it| it.1 == "/").map(|it| it.0));
        assert_eq!(last, [EventType::NodeDataChanged, EventType::NodeChildrenChanged]);
    }
    println!("rounds: {rounds:?}");
}

/// Runs `disturb` while the application works through a proxy.
fn unnoticed(settings: &str, disturb: impl FnOnce(&mut [Server; 3], &Proxy)) {
    let mut servers = Server::start_three(&(superuser() + settings));
    let shared = Arc::new((Proxy::before(&servers), AtomicBool::new(false)));
    let ((started, has_started), own) = (std::sync::mpsc::channel(), shared.clone());
    let running = thread::spawn(move || {
        block_on(application(&own.0, || started.send(()).unwrap(), &own.1));
    });
    has_started.recv().unwrap();
    disturb(&mut servers, &shared.0);
    shared.1.store(true, Ordering::Relaxed);
    let result = running.join();
    assert!(result.is_ok(), "{}", servers.each_ref().map(Server::log).join("\n"));
}

fn leader(servers: &[Server]) -> usize {
    let status = |it: &Server| exchange(it.address.parse().unwrap(), "srvr", TIMEOUT).unwrap();
    servers.iter().position(|it| status(it).contains("Mode: leader")).unwrap()
}

fn restart_all(servers: &mut [Server; 3], proxy: &Proxy) {
    let leader = leader(servers);
    for index in [leader + 1, leader + 2, leader] {
        servers[index % 3].terminate();
        servers[index % 3].resume();
    }
    assert!(proxy.metric("moves_total") >= 6);
}

#[test]
#[ignore = "takes several seconds; run by `make test-all`"]
fn rolling_restart_is_not_noticed() {
    unnoticed("zab.ioShards=1", restart_all);
}

#[test]
#[ignore = "takes several seconds; run by `make test-all`"]
fn rolling_restart_with_several_shards_is_not_noticed() {
    unnoticed("zab.ioShards=3", restart_all);
}

#[test]
fn rebalancing_is_not_noticed() {
    unnoticed("zab.ioShards=2", |servers, proxy| {
        for server in servers.iter().cycle().take(12) {
            thread::sleep(Duration::from_millis(100));
            shed(server, 100);
        }
        proxy.wait_for_moves(6);
    });
}

#[test]
#[ignore = "takes several seconds; run by `make test-all`"]
fn removal_of_a_follower_or_the_leader_is_not_noticed() {
    for after_leader in [1, 0] {
        unnoticed("reconfigEnabled=true\nstandaloneEnabled=false", |servers, proxy| {
            let index = (leader(servers) + after_leader) % 3;
            let mut shell =
                servers[(index + 1) % 3].command(&["shell", "--user=super", "--digest"]);
            let script = format!("reconfig -remove {}", index + 1);
            run(shell.env("ZABCLI_PASSWORD", "secret"), script.as_bytes()).success();
            servers[index].wait_until_serving();
            servers[index].terminate();
            assert!(proxy.metric("moves_total") >= 1);
        });
    }
}

#[test]
fn member_that_was_not_given_takes_the_session_unless_the_proxy_has_a_binding() {
    let (mut servers, directory) = (Server::start_three(""), tempfile::tempdir().unwrap());
    let follower = (leader(&servers) + 1) % 3;
    let given = &mut servers[follower];
    std::fs::write(directory.path().join("connect-string"), &given.address).unwrap();
    let options = [["--server", &given.address], ["--binding", directory.path().to_str().unwrap()]];
    let [learning, bound] = options.map(|it| Proxy::start(&it));
    let mut moved = learning.connect();
    let mut left = RawClient::connect(bound.address, 4_000).unwrap();
    given.terminate();
    assert_eq!(moved.call(OpCode::Sync, &"/").unwrap().err, 0);
    assert!(left.call(OpCode::Sync, &"/").is_err());
}
