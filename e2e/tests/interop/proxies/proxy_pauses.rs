//! What the clients of `zab proxy` notice when a server, the network or the proxy pauses.
//!
//! A paused server looks like a lost one, so a rule that hides crashes must not disconnect these
//! clients. Each test prints its rows of the table, and fails if it disconnects a client in a cell
//! in which the release of `proxy_pauses.txt` never did.

use std::net::SocketAddr;
use std::sync::RwLock;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::thread::{scope, sleep};
use std::time::{Duration, Instant};

use e2e::local::server::Kind::{Java, Zab};
use e2e::local::server::TIMEOUT;
use jute::OpCode;
use jute::request::{CreateRequest, GivenAcl, ReadRequest, SaslToken, SetDataRequest, xid};
use rustix::process::Signal;
use testkit::background::Background;
use testkit::forwarder::{Forwarder, Link, Switch};
use testkit::frames;
use testkit::raw_client::{Encoded, RawClient, open_socket};

use crate::proxies::proxy_process::{prepare_ensemble, start_proxy};

const BASELINE: &str = include_str!("proxy_pauses.txt");
const MEMBERS: [u8; 3] = [1, 2, 3];
const PAUSES_MS: [u64; 5] = [300, 1_500, 3_000, 5_000, 10_000];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Setup {
    Global,
    Local,
    /// Local sessions that have become global, because each has created an ephemeral znode.
    Upgraded,
    ApacheLeader,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Paused {
    Follower,
    Leader,
    /// The network between a follower and the other servers.
    FollowerLinks,
    LeaderLinks,
    /// The network between the proxy and all servers.
    Network,
    Proxy,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Work {
    Idle,
    Reads,
    /// A response takes several socket writes, so a pause of the network can start in its middle.
    LargeReads,
    Writes,
    /// Writes without a break just before the pause, so that it nearly always interrupts one.
    BusyWrites,
    /// Reads after a SASL request, which the proxy cannot repeat on another server.
    SaslReads,
}

/// The columns of the table.
const WORKS: [Work; 6] =
    [Work::Idle, Work::Reads, Work::LargeReads, Work::Writes, Work::BusyWrites, Work::SaslReads];

/// Each session timeout, with the number of disconnected clients for each work.
type Rows = [(i32, [usize; WORKS.len()]); 2];

/// How a test directs its clients.
#[derive(Default)]
struct Control {
    is_pause_near: AtomicBool,
    is_over: AtomicBool,
    /// Held during each request, except those of [`Work::BusyWrites`]. A server pauses between
    /// them, because a rare interrupted request would make a cell fail only in some runs.
    requests: RwLock<()>,
}

/// Stops the clients when it is dropped. After a panic, their scope would otherwise never end.
struct Stop<'a>(&'a Control);

impl Drop for Stop<'_> {
    fn drop(&mut self) {
        self.0.is_over.store(true, Relaxed);
    }
}

/// Connects a client that gives up after two thirds of its timeout, as the libraries do.
fn connect(address: SocketAddr, timeout_ms: i32) -> RawClient {
    let patience = Duration::from_millis(2 * u64::from(timeout_ms.unsigned_abs()) / 3);
    RawClient::over(open_socket(address, patience).unwrap(), address, timeout_ms).unwrap()
}

fn create(client: &mut RawClient, path: &str, data: &[u8], flags: i32) {
    let acl = Some(vec![GivenAcl::OPEN]);
    let request = CreateRequest { path: path.into(), data: Some(data), acl, flags };
    assert_eq!(client.call(OpCode::Create, &request).unwrap().err, 0);
}

/// Works until the test is over. Returns whether the client has kept its connection.
fn work(mut client: RawClient, work: Work, control: &Control) -> bool {
    let ping_interval =
        Duration::from_millis(client.session().timeout_ms.unsigned_abs().into()) / 3;
    let read = ReadRequest { path: "/large".into(), watch: true };
    let write = SetDataRequest { path: "/".into(), data: None, version: -1 };
    let mut pinged = Instant::now();
    if work == Work::SaslReads {
        client.call(OpCode::Sasl, &SaslToken { token: Some(&[]) }).unwrap();
    }
    while !control.is_over.load(Relaxed) {
        if work != Work::BusyWrites || !control.is_pause_near.load(Relaxed) {
            sleep(Duration::from_millis(if work == Work::LargeReads { 200 } else { 50 }));
        }
        let _request = (work != Work::BusyWrites).then(|| control.requests.read());
        let sent = match work {
            Work::Idle if pinged.elapsed() < ping_interval => continue,
            Work::Idle => {
                let mut ping = bytes::BytesMut::new();
                frames::push_request(xid::PING, OpCode::Ping, &Encoded([]), &mut ping);
                client.send_bytes(&ping);
                pinged = Instant::now();
                Ok(xid::PING)
            }
            Work::Reads | Work::SaslReads => client.send(OpCode::Exists, &read),
            Work::LargeReads => client.send(OpCode::GetData, &read),
            Work::Writes | Work::BusyWrites => client.send(OpCode::SetData, &write),
        };
        if !sent.is_ok_and(|xid| succeeds(&mut client, xid)) {
            return false;
        }
    }
    client.send(OpCode::CloseSession, &Encoded([])).is_ok_and(|xid| succeeds(&mut client, xid))
}

/// Waits for the response to `xid`. A server that keeps a client waiting sends heartbeats first.
fn succeeds(client: &mut RawClient, xid: i32) -> bool {
    let mut replies = std::iter::from_fn(|| client.receive_reply().ok()?);
    replies.find(|it| it.xid == xid).is_some_and(|it| it.err == 0)
}

/// Runs three clients for each timeout and work through `address` during `fault`.
fn run_rows(setup: Setup, address: SocketAddr, fault: impl FnOnce(&Control)) -> Rows {
    let control = &Control::default();
    scope(|scope| {
        let stop = Stop(control);
        let start = |timeout_ms, kind| {
            let mut client = connect(address, timeout_ms);
            if setup == Setup::Upgraded {
                let path = format!("/lock-{}", client.session().id);
                create(&mut client, &path, b"", 1);
            }
            scope.spawn(move || work(client, kind, control))
        };
        // The proxy gives each server one of the three clients of a cell.
        let rows = [6_000, 30_000].map(|ms| (ms, WORKS.map(|it| [(); 3].map(|()| start(ms, it)))));
        // A proxy looks for silence only after the server's first periodic message.
        sleep(Duration::from_secs(1));
        control.is_pause_near.store(true, Relaxed);
        sleep(Duration::from_millis(100));
        fault(control);
        sleep(Duration::from_secs(2));
        drop(stop);
        rows.map(|(timeout_ms, cells)| {
            let lost = cells.map(|it| it.map(|client| usize::from(!client.join().unwrap())));
            (timeout_ms, lost.map(|it| it.iter().sum()))
        })
    })
}

/// Returns the cells of a row that have lost a client, although they never did in the baseline.
fn worse_cells(row: &str, lost: [usize; WORKS.len()]) -> Vec<String> {
    let Some(recorded) = BASELINE.lines().find_map(|line| line.strip_prefix(row)) else {
        return vec![format!("{row} is not in proxy_pauses.txt")];
    };
    let recorded = Vec::from_iter(recorded.split_whitespace().map(|it| it.parse::<u32>().unwrap()));
    let worse = (0..WORKS.len()).filter(|&column| recorded[column] == 0 && lost[column] > 0);
    worse.map(|column| format!("{row} {:?}", WORKS[column])).collect()
}

/// Runs one pause on a new ensemble, because servers tolerate more silence after an earlier one.
fn run_pause(setup: Setup, paused: Paused, pause: Duration) -> Rows {
    let kinds = [Zab, Zab, if setup == Setup::ApacheLeader { Java } else { Zab }];
    let lines = match setup {
        Setup::Global | Setup::ApacheLeader => "",
        Setup::Local | Setup::Upgraded => {
            "localSessionsEnabled=true\nlocalSessionsUpgradingEnabled=true\n"
        }
    };
    let mut ensemble = prepare_ensemble(&format!("pause-{setup:?}-{paused:?}"), kinds, lines);
    assert_eq!(ensemble.serve(&[2, 3]).unwrap(), 3);
    let mut creator = connect(ensemble.address(3).parse().unwrap(), 30_000);
    create(&mut creator, "/large", &vec![0; 200_000], 0);
    ensemble.start(1).unwrap();
    assert_eq!(ensemble.wait_until_healthy(&MEMBERS, TIMEOUT).unwrap(), 3);
    let id = if matches!(paused, Paused::Leader | Paused::LeaderLinks) { 3 } else { 1 };
    let (background, network) = (Background::new().unwrap(), Switch::default());
    let servers = MEMBERS.map(|id| {
        let forwarder = Forwarder::to(ensemble.address(id).parse().unwrap());
        forwarder.switched_by(&network).start(&background).unwrap().to_string()
    });
    let (proxy, address) = start_proxy(&ensemble, &servers.join(","));
    run_rows(setup, address, |control| {
        let wait = || {
            control.is_pause_near.store(false, Relaxed);
            sleep(pause);
        };
        match paused {
            Paused::Follower | Paused::Leader => {
                let between_requests = control.requests.write();
                ensemble.running(id).unwrap().pause().unwrap();
                drop(between_requests);
                wait();
                ensemble.running(id).unwrap().resume().unwrap();
            }
            Paused::FollowerLinks | Paused::LeaderLinks => {
                let between_requests = control.requests.write();
                ensemble.links().set_between(&[id], Link::Silent);
                drop(between_requests);
                wait();
                ensemble.links().heal();
            }
            Paused::Network => {
                network.set(Link::Silent);
                wait();
                network.set(Link::Healthy);
            }
            Paused::Proxy => {
                proxy.pause().unwrap();
                wait();
                proxy.signal(Signal::CONT).unwrap();
            }
        }
    })
}

/// Prints and checks the rows of one setup.
fn check_pauses(setup: Setup, faults: &[Paused]) {
    let mut failures = Vec::new();
    for (&paused, pause_ms) in faults.iter().flat_map(|it| PAUSES_MS.map(|ms| (it, ms))) {
        for (timeout_ms, lost) in run_pause(setup, paused, Duration::from_millis(pause_ms)) {
            let (setup, paused) = (format!("{setup:?}"), format!("{paused:?}"));
            let row = format!("{setup:12} {paused:13} {pause_ms:5} {timeout_ms:5} |");
            println!("{row}{}", lost.map(|it| format!("{it:3}")).concat());
            failures.extend(worse_cells(&row, lost));
        }
    }
    assert!(failures.is_empty(), "these cells are worse than the baseline: {failures:#?}");
}

#[test]
#[ignore = "takes two minutes; the stage interop_long runs it"]
fn paused_process_disconnects_no_more_clients_than_before() {
    check_pauses(Setup::Global, &[Paused::Follower, Paused::Leader, Paused::Proxy]);
}

#[test]
#[ignore = "takes two minutes; the stage interop_long runs it"]
fn paused_network_disconnects_no_more_clients_than_before() {
    check_pauses(Setup::Global, &[Paused::FollowerLinks, Paused::LeaderLinks, Paused::Network]);
}

#[test]
#[ignore = "takes two minutes; the stage interop_long runs it"]
fn pause_disconnects_no_more_local_sessions_than_before() {
    check_pauses(Setup::Local, &[Paused::Follower, Paused::Network]);
}

#[test]
#[ignore = "takes two minutes; the stage interop_long runs it"]
fn pause_disconnects_no_more_upgraded_sessions_than_before() {
    check_pauses(Setup::Upgraded, &[Paused::Follower, Paused::Network]);
}

#[test]
#[ignore = "takes two minutes; the stage interop_long runs it"]
fn pause_under_an_apache_leader_disconnects_no_more_clients_than_before() {
    check_pauses(Setup::ApacheLeader, &[Paused::Follower, Paused::Network]);
}
