//! Compares the JSON and the status codes of the commands that need no credentials.

use std::collections::BTreeSet;

use client::Watch;
use e2e::local::clients::Clients;
use e2e::local::ensemble::Ensemble;
use e2e::local::server::Kind::{Java, Zab};
use e2e::local::server::{ADMIN_SERVER, Server, TIMEOUT};
use e2e::scratch::free_port;
use e2e::wait::poll_for;
use serde_json::{Value, json};

use super::fixture::{LONG_SESSIONS, busy_client, get, layout, send, standalone};

/// The commands whose responses have the same keys and types, with their aliases.
const SAME_SHAPE: &str = "configuration conf config connections cons dirs dump get_trace_mask gtmk \
    hash is_read_only isro last_snapshot lsnp leader lead observers obsr \
    ruok server_stats srvr stats stat voting_view watch_summary wchs watches wchc watches_by_path \
    wchp zabstate connection_stat_reset crst observer_connection_stat_reset orst stat_reset srst";

/// The commands of which zab-server has only the keys that are not about Java.
const FEWER_KEYS: &str = "environment env envi monitor mntr system_properties sysp";

/// The requests whose responses are equal byte for byte on a standalone server.
const SAME_TEXT: &str = "ruok isro leader observers voting_view zabstate wchs crst orst srst gtmk \
    unknown ruok/ stmk stmk?traceMask=a%20b set_trace_mask?traceMask=-7 get_trace_mask snap";

/// Replaces each value by its type, and each key that is a number by `N`. Equal elements of an
/// array are merged.
fn shape(value: &Value) -> Value {
    match value {
        Value::Null => Value::Null,
        Value::Bool(_) => json!("boolean"),
        Value::Number(number) => json!(if number.is_f64() { "fraction" } else { "integer" }),
        Value::String(_) => json!("string"),
        Value::Array(items) => {
            json!(items.iter().map(|it| shape(it).to_string()).collect::<BTreeSet<_>>())
        }
        Value::Object(fields) => {
            // Apache ZooKeeper also lists expiry times that have no session left.
            let is_number = |key: &str| key.parse::<i64>().is_ok();
            let fields = fields.iter().filter(|(key, it)| !is_number(key) || **it != json!([]));
            let key = |key: &String| if is_number(key) { "N".to_owned() } else { key.clone() };
            fields.map(|(name, value)| (key(name), shape(value))).collect()
        }
    }
}

/// Returns the status, the content type, the command name and the shape of each response.
fn shapes(server: &Server) -> Vec<Value> {
    let describe = |command| {
        let reply = get(server, command);
        let json = reply.json();
        json!([command, reply.status, reply.header("content-type"), json["command"], shape(&json)])
    };
    SAME_SHAPE.split(' ').map(describe).collect()
}

fn assert_same_shapes(java: &[Value], zab: &[Value]) {
    for (java, zab) in java.iter().zip(zab) {
        assert!(java == zab, "Apache ZooKeeper:\n{java}\nzab-server:\n{zab}");
    }
}

fn assert_same_text(java: &Server, zab: &Server, command: &str) {
    let (java, zab) = (get(java, command), get(zab, command));
    assert_eq!((zab.status, zab.text()), (java.status, java.text()), "{command}");
}

#[test]
fn standalone_server_matches_apache_zookeeper() {
    let clients = Clients::new().unwrap();
    let [java, zab] = &[Java, Zab].map(|kind| standalone("admin-standalone", kind, LONG_SESSIONS));
    let busy = [java, zab].map(|server| busy_client(&clients, server));
    for (client, _) in &busy {
        // `hash` lists every 128th zxid.
        for _ in 0..128 {
            clients.wait(client.set_data("/ephemeral", b"", -1)).unwrap();
        }
    }
    for pointer in
        ["/node_count", "/server_stats/last_processed_zxid", "/connections/0/packets_sent"]
    {
        let [java, zab] = [java, zab].map(|it| get(it, "stats").json().pointer(pointer).cloned());
        assert_eq!(zab, java, "{pointer}");
    }
    assert_eq!(get(zab, "hash").json()["digests"][0]["zxid"], 128);
    poll_for(TIMEOUT, "the snapshot at startup", || {
        Ok((get(zab, "last_snapshot").json()["timestamp"].as_i64() > Some(0)).then_some(()))
    })
    .unwrap();
    assert_same_shapes(&shapes(java), &shapes(zab));
    for command in SAME_TEXT.split(' ') {
        assert_same_text(java, zab, command);
    }
    // Only a standalone Apache ZooKeeper reports its configuration.
    for command in ["initial_configuration", "icfg"] {
        assert_eq!(shape(&get(zab, command).json()), shape(&get(java, command).json()));
    }
    for command in FEWER_KEYS.split(' ') {
        let [java, zab] = [java, zab].map(|server| get(server, command).json());
        assert_eq!(zab["command"], java["command"]);
        let shared = zab.as_object().unwrap().iter().filter(|(key, _)| java.get(key).is_some());
        let compared =
            shared.inspect(|(key, it)| assert_eq!(shape(it), shape(&java[key]), "{key}"));
        assert!(compared.count() > 5, "{command}");
    }
    for request in ["GET /commands", "GET /commands/", "POST /commands"] {
        let [java, zab] = [java, zab].map(|it| send(it.admin_address().unwrap(), request, "", &[]));
        assert_eq!((zab.status, zab.text()), (java.status, java.text()), "{request}");
    }
    for request in ["GET /other", "GET /commandsruok", "POST /commands/ruok", "PUT /commands/ruok"]
    {
        let [java, zab] = [java, zab].map(|it| send(it.admin_address().unwrap(), request, "", &[]));
        assert!(zab.status >= 400 && zab.status / 100 == java.status / 100, "{request}: {zab:?}");
    }
}

#[test]
fn ensemble_members_match_apache_zookeeper() {
    let [java, zab] = [[Zab, Java, Zab], [Java, Zab, Zab]].map(|kinds| {
        let name = format!("admin-led-by-{:?}", kinds[1]);
        let mut ensemble = Ensemble::with_lines(&name, &kinds, ADMIN_SERVER).unwrap();
        let [quorum, election] = ensemble.peer_addresses(3);
        for id in [1, 2, 3] {
            ensemble.add_lines(id, &format!("server.3={quorum}:{}:observer\n", election.port()));
            ensemble.start(id).unwrap();
        }
        ensemble.wait_until_serving(&[1, 2, 3]).unwrap();
        assert_eq!(ensemble.mode(2).as_deref(), Some("leader"), "the highest voter id leads");
        ensemble
    });
    let clients = Clients::new().unwrap();
    let _busy = [&java, &zab].map(|it| busy_client(&clients, it.running(2).unwrap()));
    for ensemble in [&java, &zab] {
        ensemble.wait_until_in_sync(&[1, 2, 3]).unwrap();
        let [one, two] = [1, 2].map(|id| {
            let server = ensemble.running(id).unwrap();
            let mut view = get(server, "voting_view").json();
            // Each server knows only its own client address.
            let own = &mut view["current_config"][id.to_string()]["client_address"];
            assert_eq!(std::mem::replace(own, json!("")), server.client_address().to_string());
            view
        });
        assert_eq!(one, two);
    }
    let observers = || get(zab.running(2).unwrap(), "observers").json()["observers"][0].clone();
    let before = observers();
    assert_eq!(before["sid"], 3);
    get(zab.running(2).unwrap(), "orst");
    assert!(observers()["packets_sent"].as_u64() < before["packets_sent"].as_u64());

    // Each ensemble has a leader of one kind and a follower of the other.
    for (java, zab) in [(java.running(2), zab.running(2)), (zab.running(1), java.running(1))] {
        let (java, zab) = (java.unwrap(), zab.unwrap());
        assert_same_shapes(&shapes(java), &shapes(zab));
        assert_same_text(java, zab, "leader");
        for key in ["myid", "is_leader", "voting", "zabstate", "zab_counter"] {
            assert_eq!(
                get(zab, "zabstate").json()[key],
                get(java, "zabstate").json()[key],
                "{key}"
            );
        }
    }
}

#[test]
fn server_without_a_leader_matches_apache_zookeeper() {
    let kinds = [Java, Zab, Zab, Zab, Zab];
    let mut ensemble = Ensemble::with_lines("admin-looking", &kinds, ADMIN_SERVER).unwrap();
    for id in [1, 2] {
        ensemble.start(id).unwrap();
        let address = ensemble.running(id).unwrap().admin_address().unwrap();
        poll_for(TIMEOUT, "the AdminServer", || e2e::http::get(address, "/commands").map(Some))
            .unwrap();
    }
    let [java, zab] = [1, 2].map(|id| ensemble.running(id).unwrap());
    for command in SAME_SHAPE.split(' ').chain(["snapshot", "stmk?traceMask=1"]) {
        assert_same_text(java, zab, command);
    }
    assert_eq!(get(zab, "monitor").status, get(java, "monitor").status);
}

#[test]
fn read_only_server_matches_apache_zookeeper_and_is_not_ready() {
    let lines = format!("{ADMIN_SERVER}-Dreadonlymode.enabled=true\n");
    let kinds = [Java, Zab, Zab, Zab, Zab];
    let mut ensemble = Ensemble::with_lines("admin-read-only", &kinds, &lines).unwrap();
    for id in [1, 2] {
        ensemble.start(id).unwrap();
    }
    let [java, zab] = [1, 2].map(|id| ensemble.running(id).unwrap());
    for server in [java, zab] {
        let is_read_only = || Ok((server.four_letter_word("isro")? == "ro").then_some(()));
        poll_for(TIMEOUT, "read-only mode", is_read_only).unwrap();
    }
    assert_same_shapes(&shapes(java), &shapes(zab));
    for command in ["is_read_only", "leader", "voting_view", "zabstate"] {
        assert_same_text(java, zab, command);
    }
    for word in ["srvr", "stat", "conf", "dump"] {
        let [java, zab] = [java, zab].map(|it| layout(it, word));
        assert_eq!(zab, java, "{word}");
    }
    assert_eq!(zab.http_get("/readyz").unwrap().0, 503);
    let status: Value = serde_json::from_str(&zab.http_get("/status").unwrap().1).unwrap();
    assert_eq!(
        (&status["clients"]["serving"], &status["role"]),
        (&json!(false), &json!("looking"))
    );
}

#[test]
fn long_lists_merge_the_watches_of_all_shards() {
    let (clients, paths) = (Clients::new().unwrap(), 3000);
    let server = &standalone("admin-lists", Zab, "zab.ioShards=3\n");
    let sessions = [(); 3].map(|()| clients.connect(&server.client_address().to_string()).unwrap());
    for (client, _) in &sessions {
        let names: Vec<String> = (0..paths).map(|number| format!("/watched-{number}")).collect();
        let watches = names.iter().map(|path| client.exists(path, Watch::Set));
        clients.wait(futures::future::try_join_all(watches)).unwrap();
    }
    let summary = format!("3 connections watching {paths} paths\nTotal watches:{}\n", 3 * paths);
    assert_eq!(server.four_letter_word("wchs").unwrap(), summary);
    for (word, key, groups, each) in [
        ("wchc", "session_id_to_watched_paths", 3, paths),
        ("wchp", "path_to_session_ids", paths, 3),
    ] {
        let json = get(server, word).json();
        let sizes = json[key].as_object().unwrap().values().map(|it| it.as_array().unwrap().len());
        assert_eq!(sizes.collect::<Vec<_>>(), vec![each; groups], "{word}");
        let text = server.four_letter_word(word).unwrap();
        let items = text.lines().filter(|line| line.starts_with('\t')).count();
        assert_eq!((text.lines().count() - items - 1, items), (groups, groups * each), "{word}");
    }
}

#[test]
fn admin_server_can_share_the_port_of_the_metrics_and_use_another_url() {
    let port = free_port();
    let lines =
        format!("admin.serverPort={port}\nmetricsProvider.httpPort={port}\nadmin.commandURL=/a\n");
    let _zab = standalone("admin-shared", Zab, &lines);
    let status = |request| send(([127, 0, 0, 1], port).into(), request, "", &[]).status;
    let requests = ["GET /a/ruok", "GET /metrics", "GET /readyz", "GET /commands/ruok"];
    assert_eq!(requests.map(status), [200, 200, 200, 404]);
}

#[test]
fn server_starts_even_if_the_admin_port_is_taken() {
    let taken = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let lines = format!("admin.serverPort={}\n", taken.local_addr().unwrap().port());
    let zab = standalone("admin-taken", Zab, &lines);
    zab.wait_for_line(&["failed to listen on admin.serverPort"]).unwrap();
    assert_eq!(zab.mode().as_deref(), Some("standalone"));
}
