//! The HTTP endpoints of zab-server, and the diagnostics that it logs for bad input.

use std::fs;
use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::process::Command;
use std::time::Duration;

use anyhow::{Result, ensure};
use client::{Acl, CreateMode, Watch};
use e2e::kubernetes::lab::series;
use e2e::local::clients::Clients;
use e2e::local::ensemble::Ensemble;
use e2e::local::server::Kind::Zab;
use e2e::local::server::{Server, TIMEOUT, binary};
use e2e::promtool;
use e2e::scratch::Scratch;
use e2e::wait::poll_for;
use testkit::wait::InTime as _;

#[test]
fn promtool_accepts_the_metrics_of_every_role() {
    let mut ensemble = Ensemble::new("http", &[Zab, Zab, Zab]).unwrap();
    ensemble.serve(&[1, 2, 3]).unwrap();
    let clients = Clients::new().unwrap();
    let (client, _events) = clients.connect(&ensemble.address(1)).unwrap();
    clients.wait(client.create("/a", b"", &[Acl::OPEN], CreateMode::Persistent)).unwrap();
    let mut roles = Vec::new();
    for id in ensemble.ids() {
        let role = ensemble.mode(id).unwrap();
        let server = ensemble.running(id).unwrap();
        assert_eq!(server.http_get("/livez").unwrap(), (200, "ok\n".to_owned()));
        assert_eq!(server.http_get("/readyz").unwrap().0, 200);
        let status: serde_json::Value =
            serde_json::from_str(&server.http_get("/status").unwrap().1).unwrap();
        assert_eq!(status["role"], role.as_str(), "{status}");
        check_metrics(server, &role).unwrap();
        roles.push(role);
    }
    roles.sort();
    assert_eq!(roles, ["follower", "follower", "leader"]);
}

#[test]
fn leader_and_followers_report_the_round_trips_between_them() {
    let mut ensemble = Ensemble::with_links("http-round-trips", &[Zab; 3]).unwrap();
    ensemble.links().delay_between_zones(Duration::from_millis(10));
    let leader = ensemble.serve(&[1, 2, 3]).unwrap();
    let follower = leader % 3 + 1;
    for (from, to) in [(leader, follower), (follower, leader)] {
        let name = format!("zab_peer_round_trip_seconds{{id=\"{to}\"}}");
        let read = || Ok(series(&ensemble.running(from)?.http_get("/metrics")?.1, &name));
        let seconds = poll_for(TIMEOUT, &name, read).unwrap();
        assert!(seconds >= 0.02, "{name} is {seconds} on server {from}");
    }
}

#[test]
fn standalone_server_reports_its_role() {
    let server = Server::temporary("http-one", Zab, "").unwrap();
    check_metrics(&server, "standalone").unwrap();
    assert_eq!(server.http_get("/livez").unwrap().0, 200);
    assert_eq!(server.http_get("/readyz").unwrap(), (200, "ok: standalone\n".to_owned()));
    let port = format!("clientPort={}\n", server.client_address().port());
    assert!(server.four_letter_word("conf").unwrap().contains(&port));
    assert!(server.four_letter_word("mntr").unwrap().contains("zk_server_state\tstandalone\n"));
}

#[test]
fn metrics_count_each_operation_and_measure_the_disk() {
    let server = Server::temporary("http-operations", Zab, "").unwrap();
    let clients = Clients::new().unwrap();
    let (client, _events) = clients.connect(&server.client_address().to_string()).unwrap();
    clients.wait(client.create("/a", b"", &[Acl::OPEN], CreateMode::Persistent)).unwrap();
    clients.wait(client.get_data("/a", Watch::No)).unwrap();
    // These reads may wait behind a write, or go to the core with the next one.
    let pair = || {
        futures::future::try_join(client.set_data("/a", b"", -1), client.get_data("/a", Watch::No))
    };
    clients.wait(futures::future::try_join_all([pair(), pair(), pair()])).unwrap();
    let size =
        Command::new("df").args(["-B1", "--output=size"]).arg(server.directory()).output_in_time();
    let size = String::from_utf8(size.unwrap().stdout).unwrap();
    let size: f64 = size.lines().last().unwrap().trim().parse().unwrap();
    poll_for(TIMEOUT, "the expected samples", || {
        let (_, metrics) = server.http_get("/metrics")?;
        let value = |name: String| {
            metrics.lines().find_map(|line| line.strip_prefix(&name)?.trim().parse::<f64>().ok())
        };
        let counts = ["create_session", "create", "set_data", "get_data", "delete"]
            .map(|it| value(format!("zab_operation_duration_seconds_count{{operation={it:?}}}")));
        ensure!(counts == [Some(1.0), Some(1.0), Some(3.0), Some(4.0), None], "{counts:?}");
        for directory in ["data", "log"] {
            let bytes = |name| value(format!("zab_disk_{name}_bytes{{directory={directory:?}}}"));
            let (free, found) = (bytes("free"), bytes("size"));
            ensure!(found == Some(size) && free > Some(0.0) && free <= found, "{free:?} {found:?}");
        }
        Ok(Some(()))
    })
    .unwrap();
}

#[test]
fn server_without_quorum_is_live_but_not_ready() {
    let mut ensemble = Ensemble::new("http-alone", &[Zab, Zab, Zab]).unwrap();
    ensemble.start(1).unwrap();
    let server = ensemble.running(1).unwrap();
    let ready = || server.http_get("/readyz").map(Some);
    let (status, reason) = poll_for(TIMEOUT, "a response from /readyz", ready).unwrap();
    assert_eq!(status, 503, "{reason}");
    assert!(reason.len() > 5, "the response gives no reason: {reason:?}");
    assert_eq!(server.http_get("/livez").unwrap().0, 200);
}

#[test]
fn bad_frame_closes_only_its_connection_and_logs_one_line() {
    let mut server = Server::temporary("http-frames", Zab, "").unwrap();
    server.wait_for_line(&["ZooKeeper audit is"]).unwrap();
    let clients = Clients::new().unwrap();
    let (client, _events) = clients.connect(&server.client_address().to_string()).unwrap();
    let session = client.session().unwrap();

    // Before the handshake: an excessive length, a negative length, and a malformed connect
    // request.
    let too_long = 0x0200_0000_i32.to_be_bytes().to_vec();
    let negative = (-2_i32).to_be_bytes().to_vec();
    let nonsense = framed(&[0xff; 9]);
    // After the handshake: a frame too short for a header, and one larger than `jute.maxbuffer`. A
    // malformed body after a valid header is not among the cases. It gets an error response and the
    // connection stays open, as in Apache ZooKeeper.
    let headless = [handshake(), framed(&[0, 0])].concat();
    let oversized = [handshake(), 0x0010_0000_i32.to_be_bytes().to_vec()].concat();
    let cases = [
        ("too long", too_long),
        ("negative", negative),
        ("nonsense", nonsense),
        ("headless", headless),
        ("oversized", oversized),
    ];
    for (name, bytes) in cases {
        let before = server.log().lines().count();
        let mut socket = TcpStream::connect(server.client_address()).unwrap();
        let own = socket.local_addr().unwrap().to_string();
        socket.set_read_timeout(Some(Duration::from_secs(10))).unwrap();
        socket.write_all(&bytes).unwrap();
        // A reset also counts as closed.
        let end = socket.read_to_end(&mut Vec::new());
        let timed_out = end.is_err_and(|error| error.kind() == std::io::ErrorKind::WouldBlock);
        assert!(!timed_out, "{name}: the connection is still open");
        let log = server.log();
        let lines: Vec<_> = log.lines().skip(before).collect();
        assert_eq!(lines.len(), 1, "{name}: {lines:#?}");
        assert!(lines[0].contains("WARN") && lines[0].contains(&own), "{name}: {lines:#?}");
    }
    // The well-behaved connection is unaffected.
    clients.wait(client.create("/a", b"", &[Acl::OPEN], CreateMode::Persistent)).unwrap();
    assert_eq!(client.session(), Some(session));
    assert!(clients.wait(client.exists("/a", Watch::No)).unwrap().is_some());
    assert_eq!(server.http_get("/livez").unwrap().0, 200);
    server.kill().unwrap();
}

#[test]
fn idle_peer_connections_are_closed_and_do_not_block_members() {
    let zoo_cfg = "tickTime=500\ninitLimit=20\nsyncLimit=10\ncnxTimeout=2000\n";
    let mut ensemble = Ensemble::configured("http-silent", &[Zab; 3], zoo_cfg).unwrap();
    let leader = ensemble.serve(&[1, 2, 3]).unwrap();
    let follower = ensemble.ids().find(|id| *id != leader).unwrap();
    ensemble.kill(follower).unwrap();
    // Open more connections than there are handshake slots. Each sends nothing or a partial
    // handshake.
    let mut idle = Vec::new();
    for address in ensemble.peer_addresses(leader).repeat(100) {
        let mut socket = testkit::raw_client::open_socket(address, TIMEOUT).unwrap();
        socket.write_all(&[0; 3][..idle.len() / 2 % 4]).unwrap();
        idle.push(socket);
    }
    ensemble.start(follower).unwrap();
    ensemble.wait_until_serving(&[follower]).unwrap();
    for mut socket in idle {
        // A reset also counts as closed.
        let end = socket.read_to_end(&mut Vec::new());
        let timed_out = end.is_err_and(|error| error.kind() == std::io::ErrorKind::WouldBlock);
        assert!(!timed_out, "{:?} is still open", socket.peer_addr());
    }
}

#[test]
fn configuration_error_names_file_line_key_and_expected_value() {
    let scratch = Scratch::new("http-config").unwrap();
    let file = scratch.path().join("zoo.cfg");
    let cases = [
        ("dataDir=/tmp/zab\nclientPort=twelve\n", vec!["zoo.cfg", "2", "clientPort", "twelve"]),
        ("clientPort=2181\n", vec!["zoo.cfg", "dataDir"]),
        ("dataDir=/tmp/zab\nclientPort=2181\nserver.1=nowhere\n", vec!["3", "server.1", "nowhere"]),
    ];
    let refused = |text: &str, variable: Option<(&str, &str)>, words: &[&str]| {
        fs::write(&file, text).unwrap();
        let mut command = Command::new(binary().unwrap());
        let output = command.arg(&file).envs(variable).output_in_time().unwrap();
        let stderr = String::from_utf8_lossy(&output.stderr);
        assert_eq!(output.status.code(), Some(2), "{stderr}");
        let line = stderr.lines().find(|line| line.contains("ERROR")).unwrap_or_default();
        assert!(words.iter().all(|word| line.contains(word)), "expected {words:?} in {stderr}");
    };
    for (text, words) in cases {
        refused(text, None, &words);
    }
    let good = "dataDir=/tmp/zab\nclientPort=2181\n";
    let words = ["ZAB_TICK_TIME", "tickTime", "fast", "milliseconds"];
    refused(good, Some(("ZAB_TICK_TIME", "fast")), &words);
    let words = ["zoo.cfg", "ssl.keyStore.location", "missing", "secureClientPort"];
    refused(&format!("{good}secureClientPort=2281\n"), None, &words);
}

#[test]
fn bind_error_names_the_address() {
    let server = Server::temporary("http-taken", Zab, "").unwrap();
    let scratch = Scratch::new("http-late").unwrap();
    let port = server.client_address().port();
    let mut late = Server::start_standalone(Zab, scratch.path(), port).unwrap();
    assert_eq!(late.wait_for_exit().unwrap().code(), Some(1), "{}", late.log());
    let output = late.log();
    let line = output.lines().find(|line| line.contains("ERROR")).unwrap();
    assert!(line.contains(&format!("127.0.0.1:{port}")) && line.contains("in use"), "{line}");
}

#[test]
fn damaged_log_is_rejected_and_torn_tail_is_truncated() {
    let mut server = Server::temporary("http-damage", Zab, "").unwrap();
    let clients = Clients::new().unwrap();
    let (client, _events) = clients.connect(&server.client_address().to_string()).unwrap();
    for path in ["/first", "/second", "/third"] {
        clients.wait(client.create(path, &[7; 100], &[Acl::OPEN], CreateMode::Persistent)).unwrap();
    }
    server.kill().unwrap();
    let log = fs::read_dir(server.data_directory().join("version-2"))
        .unwrap()
        .map(|file| file.unwrap().path())
        .find(|path| {
            path.file_name().is_some_and(|name| name.to_string_lossy().starts_with("log."))
        })
        .unwrap();
    let intact = fs::read(&log).unwrap();
    let at = |text: &[u8]| intact.windows(text.len()).position(|part| part == text).unwrap();

    let mut damaged = intact.clone();
    damaged[at(b"/second") + 2] ^= 1;
    fs::write(&log, &damaged).unwrap();
    let port = server.client_address().port();
    let mut refused = Server::start_standalone(Zab, server.directory(), port).unwrap();
    let status = refused.wait_for_exit().unwrap();
    assert_eq!(status.code(), Some(3), "{}", refused.log());
    let output = refused.log();
    let line = output.lines().find(|line| line.contains("ERROR")).unwrap();
    assert!(line.contains(log.to_str().unwrap()) && line.contains("offset"), "{line}");

    // Simulate a torn write by cutting the newest log in the middle of its last transaction.
    fs::write(&log, &intact[..at(b"/third") + 3]).unwrap();
    let cut = Server::serve_standalone(Zab, server.directory(), "").unwrap();
    let (client, _events) = clients.connect(&cut.client_address().to_string()).unwrap();
    let there = |path| clients.wait(client.exists(path, Watch::No)).unwrap().is_some();
    assert!(there("/second") && !there("/third"));
}

fn check_metrics(server: &Server, role: &str) -> Result<()> {
    let (status, metrics) = server.http_get("/metrics")?;
    ensure!(status == 200, "{metrics}");
    let own = format!("zab_role{{role=\"{role}\"}} 1\n");
    ensure!(metrics.contains(&own), "expected {own} in {metrics}");
    // ZooKeeper's names break the naming conventions. The module `metrics` compares those findings.
    let mut findings = promtool::findings(&metrics)?;
    findings.retain(|it| it.starts_with("zab_") || it.starts_with("process_"));
    ensure!(findings.is_empty(), "promtool: {findings:#?}");
    Ok(())
}

fn framed(body: &[u8]) -> Vec<u8> {
    let length = i32::try_from(body.len()).expect("the frame is small");
    [&length.to_be_bytes(), body].concat()
}

/// Returns a connect request for a new session with a timeout of 10 s.
fn handshake() -> Vec<u8> {
    let mut body = vec![0; 12];
    body.extend(10_000_i32.to_be_bytes());
    body.extend([0; 8]);
    body.extend(16_i32.to_be_bytes());
    body.extend([0; 16]);
    body.push(0);
    framed(&body)
}
