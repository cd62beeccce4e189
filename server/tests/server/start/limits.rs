//! Tests the limits that can be observed only in a complete server process.

use std::collections::VecDeque;
use std::net::{SocketAddr, TcpStream};
use std::path::Path;
use std::sync::mpsc::{Receiver, RecvTimeoutError, channel};
use std::time::Duration;

use jute::OpCode;
use jute::request::SetDataRequest;
use rustix::process::Signal;
use testkit::process;

use super::harness::{
    Server, block_on, client_of, client_port, election_port, http_address, http_get, http_port,
    quorum_port, start_three, status, status_at, three_members_with_http, wait_for,
    wait_for_ensemble_id,
};

/// Starts three servers and waits until they are in sync. Returns them with their ids, the leader
/// first.
fn ensemble(home: &Path, more: &str) -> Vec<(u64, Server)> {
    let mut servers: Vec<_> =
        (1..).zip(start_three(home, |id| three_members_with_http(id) + more)).collect();
    wait_for_ensemble_id(1);
    let leader = wait_for("a leader", || status(1)?["leader_id"].as_u64());
    servers.sort_by_key(|(id, _)| *id != leader);
    servers
}

/// Timeouts so long that no paused server or idle session is dropped.
const LONG_TIMEOUTS: &str =
    "initLimit=600\nsyncLimit=600\nminSessionTimeout=300000\nmaxSessionTimeout=300000\n";

fn signal(server: &Server, signal: Signal) {
    server.process.signal(signal).unwrap();
}

fn metric(id: u64, name: &str) -> Option<u64> {
    let body = http_get(&http_address(id), "/metrics")?;
    body.lines().find_map(|line| line.strip_prefix(name)?.trim().parse().ok())
}

#[test]
fn link_queue_overflow_is_counted() {
    let home = tempfile::tempdir().unwrap();
    let servers = ensemble(home.path(), &format!("{LONG_TIMEOUTS}zab.linkQueueBytes=2000000\n"));
    let overflows = || metric(servers[0].0, "zab_links_overflowed_total").unwrap();
    assert_eq!(overflows(), 0);
    signal(&servers[1].1, Signal::STOP);
    block_on(async {
        let client = client_of(servers[0].0).await;
        // This is far more than the socket buffers on both sides can hold.
        for _ in (0..200).take_while(|_| overflows() == 0) {
            client.set_data("/", &vec![0; 500_000], -1).await.unwrap();
        }
    });
    assert_eq!(overflows(), 1);
}

#[test]
fn outstanding_request_limit_is_shared_by_the_shards() {
    let home = tempfile::tempdir().unwrap();
    let servers = ensemble(
        home.path(),
        &format!("{LONG_TIMEOUTS}zab.ioShards=4\nglobalOutstandingLimit=40\n"),
    );
    let leader = servers[0].0;
    block_on(async {
        // A connection goes to the shard with the fewest, so each shard gets one.
        let mut clients = Vec::new();
        for _ in 0..4 {
            clients.push(client_of(leader).await);
        }
        servers[1..].iter().for_each(|(_, follower)| signal(follower, Signal::STOP));
        let write = SetDataRequest { path: "/".into(), data: None, version: -1 };
        let mut responses = Vec::new();
        // The first client takes the whole limit. Each other one may still have one request.
        for (expected, client) in (40..).zip(&clients) {
            responses.extend((0..100).map(|_| client.start(OpCode::SetData, &write)));
            // The client sends while another thread waits.
            let address = http_address(leader);
            let taken = move || {
                status_at(&address)?["outstanding_requests"].as_u64().filter(|it| *it >= expected)
            };
            let taken = tokio::task::spawn_blocking(move || wait_for("requests", taken));
            assert_eq!(taken.await.unwrap(), expected);
        }
        servers[1..].iter().for_each(|(_, follower)| signal(follower, Signal::CONT));
        for response in responses {
            response.await.unwrap();
        }
    });
}

/// Keeps opening idle connections to `ports` until the sender of `end` is dropped.
fn flood(ports: [u16; 4], end: &Receiver<()>) {
    let (mut sockets, pause) = (VecDeque::new(), Duration::from_millis(20));
    while end.recv_timeout(pause) == Err(RecvTimeoutError::Timeout) {
        for port in ports {
            let address = SocketAddr::from(([127, 0, 0, 1], port));
            sockets.extend(TcpStream::connect_timeout(&address, pause));
        }
        // The test process must not run out of descriptors too.
        sockets.drain(..sockets.len().saturating_sub(400));
    }
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs prlimit")]
fn servers_elect_a_leader_while_a_flood_exhausts_their_descriptors() {
    let home = tempfile::tempdir().unwrap();
    zab_server::runtime::descriptors::raise_open_files_max();
    let mut servers = ensemble(home.path(), "zab.ioShards=1\n");
    let leader = servers.remove(0);
    let mut floods = Vec::new();
    for &(id, ref server) in &servers {
        // Lower the limit after startup, so that the server's descriptor reserve does not help.
        // This simulates a system that has run out of descriptors.
        let limit = ["--nofile=64", "--pid", &server.process.id().to_string()];
        assert!(process::command("prlimit").args(limit).status().unwrap().success());
        let ports = [client_port, quorum_port, election_port, http_port].map(|port| port(id));
        let (running, end) = channel();
        std::thread::spawn(move || flood(ports, &end));
        floods.push(running);
        server.wait_for_line(&["Too many open files"]);
    }
    let roles = |server: &Server| {
        let log = server.log();
        log.matches(" leading ").count() + log.matches(" following ").count()
    };
    let before = [roles(&servers[0].1), roles(&servers[1].1)];
    drop(leader);
    for ((_, server), before) in servers.iter().zip(before) {
        wait_for("a new leader", || (roles(server) > before).then_some(()));
    }
    drop(floods);
    block_on(async {
        for (id, _) in &servers {
            client_of(*id).await.set_data("/", b"on", -1).await.unwrap();
        }
    });
}
