//! What the clients of `zab proxy` notice when a server, the network or the proxy pauses.
//!
//! A paused server looks like a lost one, so a rule that hides crashes must not disconnect these
//! clients. `ZAB_SERVER` selects an earlier release, to compare the printed table.

use std::io::{Read as _, Write as _};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, RwLock};
use std::thread::{scope, sleep, spawn};
use std::time::{Duration, Instant};

use e2e::local::ensemble::Ensemble;
use e2e::local::proxy::LocalProxy;
use e2e::local::server::Kind::{self, Java, Zab};
use e2e::local::server::TIMEOUT;
use jute::OpCode;
use jute::request::{CreateRequest, GivenAcl, ReadRequest, SaslToken, SetDataRequest, xid};
use testkit::frames;
use testkit::raw_client::{Encoded, RawClient, open_socket};

const MEMBERS: [u8; 3] = [1, 2, 3];
const PAUSES_MS: [u64; 4] = [300, 1_500, 3_000, 5_000];

/// A server closes its connections once it has been cut off from its leader for this long.
const HOLD_MS: u64 = 3_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Paused {
    Follower,
    Leader,
    Network,
    Proxy,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Work {
    Idle,
    Reads,
    /// A response takes several socket writes, so a pause can start in its middle.
    LargeReads,
    Writes,
    /// Reads after a SASL request, which the proxy cannot repeat on another server.
    SaslReads,
}

/// Forwards loopback connections to `target`, except while `gate` is locked for writing.
fn forward(target: SocketAddr, gate: &Arc<RwLock<()>>) -> SocketAddr {
    let (listener, gate) = (TcpListener::bind("127.0.0.1:0").unwrap(), gate.clone());
    let address = listener.local_addr().unwrap();
    spawn(move || {
        for near in listener.incoming().flatten() {
            let Ok(far) = TcpStream::connect(target) else { continue };
            let copies = (far.try_clone().unwrap(), near.try_clone().unwrap());
            for (mut from, mut to) in [(near, far), copies] {
                let (gate, mut buffer) = (gate.clone(), vec![0; 16 << 10]);
                spawn(move || {
                    loop {
                        let length = from.read(&mut buffer).unwrap_or(0);
                        drop(gate.read());
                        if length == 0 || to.write_all(&buffer[..length]).is_err() {
                            return drop(to.shutdown(Shutdown::Both));
                        }
                    }
                });
            }
        }
    });
    address
}

/// Connects a client that gives up after two thirds of its timeout, as the libraries do.
fn connect(address: SocketAddr, timeout_ms: i32) -> RawClient {
    let patience = Duration::from_millis(2 * u64::from(timeout_ms.unsigned_abs()) / 3);
    RawClient::over(open_socket(address, patience).unwrap(), address, timeout_ms).unwrap()
}

/// Works until `stop` is set. Returns whether the client has kept its connection.
fn work(mut client: RawClient, work: Work, stop: &AtomicBool) -> bool {
    let ping_interval =
        Duration::from_millis(client.session().timeout_ms.unsigned_abs().into()) / 3;
    let read = |path: &'static str| ReadRequest { path: path.into(), watch: true };
    let write = SetDataRequest { path: "/".into(), data: None, version: -1 };
    let mut pinged = Instant::now();
    if work == Work::SaslReads {
        client.call(OpCode::Sasl, &SaslToken { token: Some(&[]) }).unwrap();
    }
    while !stop.load(Relaxed) {
        sleep(Duration::from_millis(50));
        let sent = match work {
            Work::Idle if pinged.elapsed() < ping_interval => continue,
            Work::Idle => {
                let mut ping = bytes::BytesMut::new();
                frames::push_request(xid::PING, OpCode::Ping, &Encoded([]), &mut ping);
                client.send_bytes(&ping);
                pinged = Instant::now();
                Ok(xid::PING)
            }
            Work::Reads | Work::SaslReads => client.send(OpCode::Exists, &read("/large")),
            Work::LargeReads => client.send(OpCode::GetData, &read("/large")),
            Work::Writes => client.send(OpCode::SetData, &write),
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

/// Runs the clients of each cell through `address` during `fault`. Returns each cell's timeout and
/// work, and how many of its three clients were disconnected.
fn run_cells(address: SocketAddr, fault: impl FnOnce()) -> Vec<(i32, Work, usize)> {
    let stop = &AtomicBool::new(false);
    scope(|scope| {
        let kinds = [Work::Idle, Work::Reads, Work::LargeReads, Work::Writes, Work::SaslReads];
        // The proxy gives each server one of the three clients of a cell.
        let cells = [6_000, 30_000].map(|timeout_ms| {
            kinds.map(|kind| {
                let clients = [(); 3].map(|()| connect(address, timeout_ms));
                (timeout_ms, kind, clients.map(|it| scope.spawn(move || work(it, kind, stop))))
            })
        });
        sleep(Duration::from_secs(1));
        fault();
        sleep(Duration::from_secs(2));
        stop.store(true, Relaxed);
        Vec::from_iter(cells.into_iter().flatten().map(|(timeout_ms, kind, clients)| {
            (timeout_ms, kind, clients.map(|it| usize::from(!it.join().unwrap())).iter().sum())
        }))
    })
}

/// Prints the table for an ensemble whose first leader is a `third` server, and checks its cells.
fn check_pauses(name: &str, third: Kind, lines: &str, faults: &[Paused]) {
    let config = format!("tickTime=2000\ninitLimit=10\nsyncLimit=5\npreAllocSize=1024\n{lines}");
    let mut failures = Vec::new();
    for &paused in faults {
        let directory = format!("proxy-pause-{name}-{paused:?}");
        let mut ensemble = Ensemble::configured(&directory, &[Zab, Zab, third], &config).unwrap();
        assert_eq!(ensemble.serve(&[2, 3]).unwrap(), 3);
        ensemble.start(1).unwrap();
        let (data, acl) = (vec![0; 200_000], Some(vec![GivenAcl::OPEN]));
        let create = CreateRequest { path: "/large".into(), data: Some(&data), acl, flags: 0 };
        let [server_gate, client_gate] = [(); 2].map(|()| Arc::new(RwLock::new(())));
        let servers =
            MEMBERS.map(|id| forward(ensemble.address(id).parse().unwrap(), &server_gate));
        for pause_ms in PAUSES_MS {
            let leader = ensemble.wait_until_healthy(&MEMBERS, TIMEOUT).unwrap();
            let proxy = LocalProxy::start(&servers.map(|it| it.to_string()).join(",")).unwrap();
            let address = forward(proxy.address.parse().unwrap(), &client_gate);
            connect(address, 30_000).call(OpCode::Create, &create).unwrap();
            let pause = Duration::from_millis(pause_ms);
            let cells = run_cells(address, || {
                if let Paused::Follower | Paused::Leader = paused {
                    let id = if paused == Paused::Leader { leader } else { leader % 3 + 1 };
                    ensemble.running(id).unwrap().pause().unwrap();
                    sleep(pause);
                    ensemble.running(id).unwrap().resume().unwrap();
                } else {
                    let is_proxy = paused == Paused::Proxy;
                    let _locked = (server_gate.write(), is_proxy.then(|| client_gate.write()));
                    sleep(pause);
                }
            });
            println!(
                "the proxy moved {} sessions, and closed {:?}",
                proxy.stats().moves,
                proxy.stats().closes
            );
            for (timeout_ms, kind, lost) in cells {
                let cell =
                    format!("{name} {paused:?} {pause_ms} ms, {kind:?}, timeout {timeout_ms} ms");
                println!("{cell}: {lost} of 3 disconnected");
                let is_server = matches!(paused, Paused::Follower | Paused::Leader);
                // With less time to spare, the result depends on the speed of the machine.
                let must_stay = pause_ms < HOLD_MS || (timeout_ms == 30_000 && !is_server);
                failures.extend((lost > 0 && must_stay).then_some(cell));
            }
        }
    }
    assert!(failures.is_empty(), "{failures:#?}");
}

#[test]
#[ignore = "takes two minutes; the stage interop_long runs it"]
fn short_pause_disconnects_no_client() {
    let faults = [Paused::Follower, Paused::Leader, Paused::Network, Paused::Proxy];
    check_pauses("global", Zab, "", &faults);
}

#[test]
#[ignore = "takes a minute; the stage interop_long runs it"]
fn short_pause_disconnects_no_local_session() {
    let lines = "localSessionsEnabled=true\nlocalSessionsUpgradingEnabled=true\n";
    check_pauses("local", Zab, lines, &[Paused::Follower, Paused::Network]);
}

#[test]
#[ignore = "takes a minute; the stage interop_long runs it"]
fn short_pause_disconnects_no_client_under_an_apache_leader() {
    check_pauses("apache", Java, "", &[Paused::Follower, Paused::Network]);
}
