//! Tests servers with host names while DNS is slow, failing or unresponsive.
//!
//! Each test has its own network namespace and runs the only DNS server in it.

use std::fmt::Write as _;
use std::net::UdpSocket;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread;
use std::time::Duration;

use parking_lot::Mutex;

use super::harness::{Server, enter_network_namespace, exchange, start_three, wait_for};
use super::stored_members::{self, Form::Plain, Outcome};

/// Points the system's resolver at the test. An unanswered lookup takes 150 s, which is longer than
/// any wait of a test.
const USE_TEST_DNS: &str = "file=$(mktemp)\n\
    printf 'nameserver 127.0.0.1\\noptions timeout:30 attempts:5\\n' > $file\n\
    mount --bind $file /etc/resolv.conf\nrm $file\nfile=$(mktemp)\n\
    echo 'hosts: files dns' > $file\nmount --bind $file /etc/nsswitch.conf\nrm $file";

#[derive(Clone, Copy, PartialEq, Eq)]
enum Mode {
    Healthy,
    /// Answers after 600 ms.
    Slow,
    /// Answers SERVFAIL.
    Failing,
    Silent,
}

/// A DNS server that resolves `zkN.test` to `127.0.0.1N`.
struct Dns {
    mode: Mutex<Mode>,
    unanswered: AtomicUsize,
}

impl Dns {
    fn start(mode: Mode) -> Arc<Self> {
        let dns = Arc::new(Self { mode: Mutex::new(mode), unanswered: AtomicUsize::new(0) });
        let (socket, shared) = (Arc::new(UdpSocket::bind("127.0.0.1:53").unwrap()), dns.clone());
        thread::spawn(move || {
            let mut query = [0; 512];
            while let Ok((length, from)) = socket.recv_from(&mut query) {
                let mode = *shared.mode.lock();
                if mode == Mode::Silent {
                    shared.unanswered.fetch_add(1, Ordering::Relaxed);
                    continue;
                }
                let (socket, response) = (socket.clone(), response(&query[..length], mode));
                thread::spawn(move || {
                    if mode == Mode::Slow {
                        thread::sleep(Duration::from_millis(600));
                    }
                    socket.send_to(&response, from).unwrap();
                });
            }
        });
        dns
    }
}

/// The response to a query with one question (RFC 1035, section 4.1).
fn response(query: &[u8], mode: Mode) -> Vec<u8> {
    let mut response = query.to_vec();
    let code = if mode == Mode::Failing { 2 } else { 0 };
    response[2..4].copy_from_slice(&[0x81, 0x80 | code]);
    let asks_for_ipv4 = query.ends_with(&[0, 1, 0, 1]);
    if let (0, true, [3, b'z', b'k', digit, ..]) = (code, asks_for_ipv4, &query[12..]) {
        // One answer: the name of the question, type A, class IN, TTL 0, four bytes.
        response[7] = 1;
        response.extend([0xc0, 12, 0, 1, 0, 1, 0, 0, 0, 0, 0, 4]);
        response.extend([127, 0, 0, 10 + digit - b'0']);
    }
    response
}

fn named_ensemble() -> String {
    let mut lines =
        "tickTime=500\ninitLimit=20\nsyncLimit=10\nmetricsProvider.httpPort=0\n".to_owned();
    for id in 1..=3 {
        writeln!(lines, "server.{id}=zk{id}.test:2888:3888;{}", 2180 + id).unwrap();
    }
    lines
}

fn has_mode(id: usize, mode: &str) -> bool {
    let answer = exchange(&format!("127.0.0.1:{}", 2180 + id), "srvr");
    answer.is_some_and(|it| it.contains(&format!("Mode: {mode}")))
}

/// Waits until one of `ids` leads and the others follow. Returns the leader.
fn wait_for_leader(ids: &[usize]) -> usize {
    wait_for("a leader that all follow", || {
        let leader = ids.iter().copied().find(|id| has_mode(*id, "leader"))?;
        ids.iter().all(|id| *id == leader || has_mode(*id, "follower")).then_some(leader)
    })
}

/// Starts three servers, changes the mode of DNS, kills the leader and waits for a new one.
fn fail_over(home: &Path, before: Mode, after: Mode) -> (Arc<Dns>, Vec<Server>) {
    let dns = Dns::start(before);
    let mut servers = start_three(home, |_| named_ensemble());
    let mut ids = vec![1, 2, 3];
    let leader = wait_for_leader(&ids);
    *dns.mode.lock() = after;
    drop(servers.remove(leader - 1));
    ids.remove(leader - 1);
    wait_for_leader(&ids);
    (dns, servers)
}

fn terminate(server: &mut Server) {
    assert!(server.process.terminate().unwrap().success(), "{}", server.log());
}

#[test]
#[ignore = "needs namespaces for its DNS server; the stage namespaces runs it"]
fn ensemble_starts_and_fails_over_while_lookups_are_slow() {
    if enter_network_namespace(USE_TEST_DNS) {
        let home = tempfile::tempdir().unwrap();
        fail_over(home.path(), Mode::Slow, Mode::Slow);
    }
}

#[test]
#[ignore = "needs namespaces for its DNS server; the stage namespaces runs it"]
fn ensemble_fails_over_while_lookups_fail() {
    if enter_network_namespace(USE_TEST_DNS) {
        let home = tempfile::tempdir().unwrap();
        let (_dns, servers) = fail_over(home.path(), Mode::Healthy, Mode::Failing);
        servers[0].wait_for_line(&["WARN", "using its last known address", ".test"]);
    }
}

#[test]
#[ignore = "needs namespaces for its DNS server; the stage namespaces runs it"]
fn ensemble_fails_over_and_stops_while_lookups_hang() {
    if enter_network_namespace(USE_TEST_DNS) {
        let home = tempfile::tempdir().unwrap();
        let (_dns, mut servers) = fail_over(home.path(), Mode::Healthy, Mode::Silent);
        terminate(&mut servers[0]);
    }
}

#[test]
#[ignore = "needs namespaces for its DNS server; the stage namespaces runs it"]
fn sigterm_stops_a_server_that_is_resolving_an_address_to_listen_on() {
    if !enter_network_namespace(USE_TEST_DNS) {
        return;
    }
    let dns = Dns::start(Mode::Silent);
    let http =
        "clientPort=2181\nmetricsProvider.httpPort=7001\nmetricsProvider.httpHost=zk1.test\n";
    let clients = "clientPort=2181\nclientPortAddress=zk1.test\n";
    for lines in [http, clients, &named_ensemble()] {
        let home = tempfile::tempdir().unwrap();
        dns.unanswered.store(0, Ordering::Relaxed);
        let mut server = Server::start(home.path(), "1", Some(1), lines);
        wait_for("a lookup", || (dns.unanswered.load(Ordering::Relaxed) > 0).then_some(()));
        terminate(&mut server);
    }
}

#[test]
#[ignore = "needs namespaces for its DNS server; the stage namespaces runs it"]
fn member_starts_although_one_of_its_addresses_does_not_resolve() {
    if enter_network_namespace(USE_TEST_DNS) {
        let (home, _dns) = (tempfile::tempdir().unwrap(), Dns::start(Mode::Healthy));
        let members = named_ensemble().replace(";2181", "|none.test:2888:3888;2181");
        let _servers =
            start_three(home.path(), |_| format!("multiAddress.enabled=true\n{members}"));
        wait_for_leader(&[1, 2, 3]);
    }
}

#[test]
#[ignore = "needs namespaces for its DNS server; the stage namespaces runs it"]
fn check_of_the_stored_members_waits_for_slow_lookups_but_not_for_hanging_ones() {
    if !enter_network_namespace(USE_TEST_DNS) {
        return;
    }
    let dns = Dns::start(Mode::Healthy);
    for (mode, stored, outcome) in [
        (Mode::Slow, "127.0.0.1N:2888:3888", Outcome::Starts),
        (Mode::Slow, "127.0.0.2N:2888:3888", Outcome::Refuses("ZAB_USE_MEMBERS=file")),
        (Mode::Failing, "127.0.0.1N:2888:3888", Outcome::Warns(None)),
        (Mode::Silent, "127.0.0.1N:2888:3888", Outcome::Warns(None)),
    ] {
        *dns.mode.lock() = mode;
        let case = (stored, "zkN.test:2888:3888", Plain, outcome);
        stored_members::run(case, || *dns.mode.lock() = Mode::Healthy);
    }
}
