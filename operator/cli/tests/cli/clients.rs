//! Stages incidents among twenty clients on three servers. The first row must name the culprit.

#![allow(clippy::unwrap_used, reason = "a panic fails the test")]

mod mixes;
mod privacy;

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use client::{Acl, Client, Config, CreateMode, Watch};
use jute::OpCode;
use jute::multi::MultiOp;
use jute::request::{AuthPacket, CreateRequest, DeleteRequest, GivenAcl, SetDataRequest};
use serde_json::{Value, json};
use testkit::raw_client::{RawClient, SessionState};
use testkit::wait::block_on;
use testkit::wait::poll_for;

use crate::server::{Server, runtime};
use crate::terminal::Terminal;

const WAIT: Duration = Duration::from_secs(120);
const OPEN: &str = "4lw.commands.whitelist=srvr,cons,wchp\nminSessionTimeout=1000\ntickTime=1000";

fn with_superuser(settings: &str) -> String {
    let digest = tree::acl::digest_id("super:secret");
    format!("{settings}\nDigestAuthenticationProvider.superDigest={digest}")
}

fn as_superuser(server: &Server, arguments: &[&str]) -> crate::command::Outcome {
    let mut command = server.command(&[arguments, &["--user=super", "--digest"]].concat());
    crate::command::run(command.env("ZABCLI_PASSWORD", "secret"), b"")
}

async fn connect(servers: &str, user: &str) -> Client {
    let config =
        Config { session_timeout_ms: 120_000, connect_timeout_ms: 120_000, ..Config::new(servers) };
    let (client, _) = Client::connect(config).await.unwrap();
    client.add_auth("digest", format!("{user}:password").as_bytes()).await.unwrap();
    client
}

async fn create(client: &Client, path: &str, mode: CreateMode) -> String {
    client.create(path, b"x", &[Acl::OPEN], mode).await.unwrap()
}

fn create_op(path: &str, mode: CreateMode) -> MultiOp<'_> {
    let (acl, flags) = (Some(vec![GivenAcl::OPEN]), mode.code());
    MultiOp::Create(CreateRequest { path: path.into(), data: None, acl, flags })
}

fn delete_op(path: &str) -> MultiOp<'_> {
    MultiOp::Delete(DeleteRequest { path: path.into(), version: -1 })
}

fn set_op<'a>(path: &'a str, data: &'a [u8]) -> MultiOp<'a> {
    MultiOp::SetData(SetDataRequest { path: path.into(), data: Some(data), version: -1 })
}

/// Clients on a thread of their own, until this is dropped.
struct Application(Arc<AtomicBool>, Option<JoinHandle<()>>);

impl Application {
    fn start(run: impl AsyncFnOnce(&dyn Fn() -> bool) + Send + 'static) -> Self {
        let stop = Arc::new(AtomicBool::new(false));
        let stopped = stop.clone();
        let is_running = move || !stopped.load(Ordering::Relaxed);
        Self(stop, Some(thread::spawn(move || block_on(run(&is_running)))))
    }
}

impl Drop for Application {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
        let ended = self.1.take().unwrap().join();
        assert!(ended.is_ok() || thread::panicking(), "a client failed");
    }
}

/// Three servers with nineteen ordinary clients. Each reads, watches, and takes a lock.
fn ensemble() -> ([Server; 3], Application) {
    let servers = Server::start_three(OPEN);
    servers[0]
        .shell("create /app\ncreate /app/config\ncreate /app/locks\ncreate /app/items\n")
        .success();
    let addresses = servers.each_ref().map(|it| it.address.clone());
    let (ready, is_ready) = std::sync::mpsc::channel();
    let others = Application::start(async move |is_running| {
        let mut clients = Vec::new();
        for number in 0..19 {
            clients.push(connect(&addresses[number % 3], &format!("app{number}")).await);
        }
        ready.send(()).unwrap();
        while is_running() {
            for client in &clients {
                client.get_data("/app/config", Watch::Set).await.unwrap();
                let lock =
                    create(client, "/app/locks/lock-", CreateMode::EphemeralSequential).await;
                client.delete(&lock, -1).await.unwrap();
            }
            tokio::time::sleep(Duration::from_millis(500)).await;
        }
    });
    is_ready.recv().unwrap();
    (servers, others)
}

/// Returns the first row. It asks one server, which must lead the command to the others.
fn first_row(servers: &[Server; 3], arguments: &[&str]) -> Value {
    let outcome = servers[0].run(&[arguments, &["--json"]].concat());
    let rows = outcome.json();
    outcome.success();
    rows.into_iter().next().unwrap()
}

#[track_caller]
fn assert_names(row: &Value, operation: &str, path: &str) {
    let named = ["user", "address", "operation", "path"].map(|key| row[key].as_str().unwrap());
    assert_eq!(named, ["digest:culprit", "127.0.0.1", operation, path], "{row}");
}

/// Starts the culprit on the last server, and returns when it has done `steps_min` steps.
fn culprit(
    servers: &[Server; 3],
    steps_min: u32,
    step: impl AsyncFn(&Client, u32) + Send + 'static,
) -> Application {
    let (address, (ready, is_ready)) = (servers[2].address.clone(), std::sync::mpsc::channel());
    let culprit = Application::start(async move |is_running| {
        let client = connect(&address, "culprit").await;
        for number in (0..).take_while(|_| is_running()) {
            step(&client, number).await;
            if number == steps_min {
                ready.send(()).unwrap();
            }
        }
    });
    is_ready.recv().unwrap();
    culprit
}

#[test]
fn top_names_the_client_that_floods() {
    let (servers, _others) = ensemble();
    let _culprit = culprit(&servers, 1000, async |client, number| {
        client.exists(&format!("/app/items/{}/state", number % 500), Watch::No).await.unwrap();
    });
    for by in ["client", "user", "path"] {
        assert_names(&first_row(&servers, &["top", "--by", by]), "exists", "/app/items/*");
    }
    let mut terminal = Terminal::start(servers[0].command(&["top"]));
    terminal.expect("Servers: 3, connections: 20").expect("digest:culprit").press("ps");
    terminal.expect("by path, sorted by in").expect("/app/items/*").press("q").finish(0);
}

#[test]
fn top_names_the_subtree_that_grows_although_others_create_more() {
    let (servers, _others) = ensemble();
    let _culprit = culprit(&servers, 3, async |client, _| {
        create(client, "/app/items/job-", CreateMode::PersistentSequential).await;
        tokio::time::sleep(Duration::from_millis(100)).await;
    });
    let row = first_row(&servers, &["top", "--by=path", "--sort=growth"]);
    assert_names(&row, "create", "/app/items/job-#");
    assert!((1.0..=11.0).contains(&row["growthPerSecond"].as_f64().unwrap()), "{row}");
    for largest in ["subtrees", "children"] {
        assert_eq!(first_row(&servers, &["du", "--largest", largest])["path"], "/app/items");
    }
}

#[test]
fn top_counts_each_member_of_a_multi() {
    let (servers, _others) = ensemble();
    let _culprit = culprit(&servers, 30, async |client, _| {
        let mut ops =
            vec![create_op("/app/locks/x", CreateMode::Persistent), delete_op("/app/locks/x")];
        ops.extend(vec![create_op("/app/items/job-", CreateMode::PersistentSequential); 10]);
        ops.extend(vec![set_op("/app", b""); 200]);
        client.multi(ops).await.unwrap();
        tokio::time::sleep(Duration::from_millis(100)).await;
    });
    assert_names(&first_row(&servers, &["top", "--sort=growth"]), "create", "/app/items/job-#");
    assert_names(&first_row(&servers, &["top"]), "setData", "/app");
}

#[test]
fn top_shows_refused_reconnects_and_the_bytes_of_events() {
    let server = Server::start(OPEN);
    let address: SocketAddr = server.address.parse().unwrap();
    let _clients = Application::start(async move |is_running| {
        let path = format!("/{}", "w".repeat(100));
        let watcher = connect(&address.to_string(), "watcher").await;
        watcher.add_watch(&path, jute::event::AddWatchMode::Persistent).await.unwrap();
        let writer = connect(&address.to_string(), "writer").await;
        create(&writer, &path, CreateMode::Persistent).await;
        let expired = SessionState { id: 7, ..SessionState::new(4000) };
        while is_running() {
            writer.set_data(&path, b"", -1).await.unwrap();
            let refusal = RawClient::dial(address, WAIT).unwrap().handshake(&expired).unwrap();
            assert_eq!(refusal.unwrap().timeout_ms, 0);
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    });
    let first = |sort| server.run(&["top", "--json", "--sort", sort]).json().remove(0);
    assert_eq!(first("errors")["operation"], "reconnect");
    let row = first("out");
    assert_eq!([&row["user"], &row["operation"]], ["digest:watcher", "watchEvent"], "{row}");
}

#[test]
fn top_says_which_servers_it_cannot_find() {
    let servers = Server::start_three_with(OPEN, |_| String::new());
    let error = servers[0].run(&["top"]).failure(7);
    assert!(error.contains("client port of server.2 and server.3"), "{error}");
    let all = servers.each_ref().map(|it| it.address.clone()).join(",");
    servers[0].run(&["top", "--server", &all]).success();
}

#[test]
fn history_keeps_the_order_within_a_multi() {
    let server = Server::start(OPEN);
    block_on(async {
        let client = connect(&server.address, "app").await;
        create(&client, "/a", CreateMode::Persistent).await;
        let again = create_op("/a", CreateMode::Persistent);
        client
            .multi(vec![delete_op("/a"), again, set_op("/a", b""), set_op("/a", b"")])
            .await
            .unwrap();
    });
    let rows = server.run(&["history", "/a", "--json", "--limit=4"]).json();
    let actions = Vec::from_iter(rows.iter().map(|row| row["action"].as_str().unwrap()));
    assert_eq!(actions, ["setData", "setData", "create", "delete"]);
}

#[test]
fn history_names_a_long_session_after_short_ones_have_filled_the_journal() {
    let server = Server::start(OPEN);
    let user = || server.run(&["history", "/a", "--json"]).json()[0]["user"].clone();
    let (runtime, journal) = (runtime(), server.data_directory().join("zab-clients.jsonl"));
    let client = runtime.block_on(connect(&server.address, "culprit"));
    runtime.block_on(create(&client, "/a", CreateMode::Persistent));
    assert_eq!(user(), "digest:culprit");
    // A full file without the culprit's line, as many short sessions leave it.
    std::fs::write(journal, vec![b'x'; 8 << 20]).unwrap();
    assert_eq!(user(), "digest:culprit", "while it is connected");
    user();
    runtime.block_on(client.delete("/a", -1)).unwrap();
    runtime.block_on(client.close()).unwrap();
    assert_eq!(user(), "digest:culprit", "after it has left");
}

#[test]
fn top_names_the_client_that_leaks_child_watches() {
    let (servers, _others) = ensemble();
    let _culprit = culprit(&servers, 200, async |client, number| match number {
        ..200 => {
            let path =
                create(client, &format!("/app/items/{number}"), CreateMode::Persistent).await;
            client.get_children(&path, Watch::Set).await.unwrap();
        }
        _ => tokio::time::sleep(Duration::from_millis(100)).await,
    });
    let row = first_row(&servers, &["top", "--sort=watches"]);
    assert_names(&row, "childWatch", "/app/items/*");
    assert_eq!(row["watches"], 200.0);
}

#[test]
fn history_names_the_client_that_deleted_after_it_has_gone_and_its_server_has_restarted() {
    let (mut servers, others) = ensemble();
    servers[0].shell("create /app/items/a\nset /app/items/a 1\n").success();
    block_on(async {
        let client = connect(&servers[2].address, "culprit").await;
        client.delete("/app/items/a", 7).await.unwrap_err();
        client.delete("/app/items/a", -1).await.unwrap();
        client.close().await.unwrap();
    });
    let check = |servers: &[Server; 3]| {
        let rows = servers[0].run(&["history", "/app/items/a", "--json"]).json();
        let named =
            Vec::from_iter(rows.iter().map(|it| json!([it["action"], it["user"], it["address"]])));
        let expected = [("delete", "digest:culprit"), ("setData", ""), ("create", "")];
        assert_eq!(named, expected.map(|(action, user)| json!([action, user, "127.0.0.1"])));
    };
    check(&servers);
    drop(others);
    servers[2].stop();
    servers[2].resume();
    check(&servers);
}

#[test]
fn log_and_history_name_the_client_whose_session_expired() {
    let (servers, _others) = ensemble();
    let address: SocketAddr = servers[2].address.parse().unwrap();
    let mut client = RawClient::connect(address, 4000).unwrap();
    let login =
        AuthPacket { auth_type: 0, scheme: "digest".into(), auth: Some(b"culprit:password") };
    client.call(OpCode::Auth, &login).unwrap();
    let (acl, flags) = (Some(vec![GivenAcl::OPEN]), CreateMode::Ephemeral.code());
    client
        .call(OpCode::Create, &CreateRequest { path: "/leader".into(), data: None, acl, flags })
        .unwrap();
    drop(client);
    let line = poll_for(WAIT, "the line about the expiry", || {
        Ok(servers[2].log().lines().find(|it| it.contains("lost its session")).map(str::to_owned))
    });
    let line = line.unwrap();
    assert!(line.contains(r#"address=127.0.0.1 user="digest:culprit" timeout_ms=4000"#), "{line}");
    let silent_ms: u64 = line.rsplit("last_contact_ms_ago=").next().unwrap().parse().unwrap();
    assert!(silent_ms >= 3900, "{line}");
    let row = first_row(&servers, &["history", "/leader"]);
    assert_eq!([&row["action"], &row["user"]], ["expireSession", "digest:culprit"]);
}

#[test]
fn large_value_and_large_response_are_logged_with_their_path() {
    let server = Server::start("");
    block_on(async {
        let client = connect(&server.address, "culprit").await;
        client
            .create("/big", &vec![0; 800 << 10], &[Acl::OPEN], CreateMode::Persistent)
            .await
            .unwrap();
        client.get_data("/big", Watch::No).await.unwrap();
    });
    for start in ["the value of a znode is close to", "large response"] {
        let has_line =
            || server.log().lines().any(|it| it.contains(start) && it.contains(r#"path="/big""#));
        poll_for(WAIT, start, || Ok(has_line().then_some(()))).unwrap();
    }
    assert_eq!(server.run(&["du", "--largest=values", "--json"]).json()[0]["path"], "/big");
}

#[test]
fn paths_and_users_stay_text() {
    let server = Server::start(&with_superuser(OPEN));
    let _culprit = Application::start({
        let address = server.address.clone();
        async move |is_running| {
            let client = connect(&address, "\u{1b}[2Juser").await;
            while is_running() {
                client.exists("/\u{1b}]0;title\u{7}", Watch::No).await.unwrap();
            }
        }
    });
    let table = poll_for(WAIT, "a row", || {
        Ok(Some(as_superuser(&server, &["top"]).success()).filter(|it| it.contains("title")))
    });
    let table = table.unwrap();
    assert!(table.contains(r"digest:\u001b[2Juser") && !table.contains('\u{1b}'), "{table}");
}

#[test]
fn rebalance_needs_the_superuser_and_moves_clients_without_ending_their_sessions() {
    let mut servers = Server::start_three(&with_superuser(OPEN));
    let all = servers.each_ref().map(|it| it.address.clone()).join(",");
    servers[2].stop();
    servers[..2].iter_mut().for_each(Server::wait_until_serving);
    let (ready, is_ready) = std::sync::mpsc::channel();
    let clients = Application::start(async move |is_running| {
        let mut clients = Vec::new();
        for _ in 0..21 {
            clients.push(connect(&all, "app").await);
        }
        ready.send(()).unwrap();
        while is_running() {
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
        for client in clients {
            client.exists("/", Watch::No).await.unwrap();
        }
    });
    is_ready.recv().unwrap();
    as_superuser(&servers[0], &["rebalance", "--yes"]).failure(8);
    servers[2].resume();
    assert!(servers[0].run(&["rebalance", "--yes"]).failure(5).contains("may close connections"));
    let mut command = servers[0].command(&["rebalance", "--yes", "--json", "--user=super"]);
    let error = crate::command::run(command.env("ZABCLI_PASSWORD", "secret"), b"").failure(5);
    let option = crate::command::word_after(&error, "TLS; pass ");
    let outcome = crate::command::run(command.arg(option), b"");
    let steps = outcome.json();
    outcome.success();
    let counts = |step: &Value| {
        servers.each_ref().map(|it| step["connections"][&it.address].as_u64().unwrap())
    };
    assert_eq!((counts(&steps[0])[2], counts(&steps[steps.len() - 1])), (0, [7; 3]), "{steps:?}");
    drop(clients);
}

#[test]
fn rebalance_leaves_clickhouse_connected_and_closes_no_more_than_it_announces() {
    let servers = Server::start_three(&with_superuser(OPEN));
    let address: SocketAddr = servers[0].address.parse().unwrap();
    let flags = jute::request::ReadRequest { path: "/keeper/feature_flags".into(), watch: false };
    let mut clickhouse = [(); 2].map(|()| RawClient::connect(address, 120_000).unwrap());
    clickhouse.iter_mut().for_each(|it| drop(it.call(OpCode::GetData, &flags).unwrap()));
    // This client knows only one server, so it always returns.
    let (ready, is_ready) = std::sync::mpsc::channel();
    let _other = Application::start(async move |is_running| {
        let _client = connect(&address.to_string(), "app").await;
        ready.send(()).unwrap();
        while is_running() {
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    });
    is_ready.recv().unwrap();
    let outcome = as_superuser(&servers[0], &["rebalance", "--yes", "--json"]);
    let closed = outcome.json().last().unwrap()["closed"].as_u64().unwrap();
    assert!((1..=4).contains(&closed), "{closed}");
    clickhouse.iter_mut().for_each(|it| drop(it.call(OpCode::GetData, &flags).unwrap()));
}
