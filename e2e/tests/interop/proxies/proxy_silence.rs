//! `zab proxy` before a server that is lost during a write, is cut off, or has upgraded a session.

use std::net::SocketAddr;
use std::thread::sleep;
use std::time::{Duration, Instant};

use e2e::local::ensemble::Ensemble;
use e2e::local::server::Kind::Zab;
use e2e::local::server::TIMEOUT;
use jute::data::Stat;
use jute::request::{AddWatchRequest, CreateRequest, GivenAcl, ReadRequest, SetDataRequest};
use jute::{Decode as _, OpCode};
use testkit::forwarder::Link;
use testkit::process::Process;
use testkit::raw_client::RawClient;
use testkit::wait::poll_for;

use crate::proxies::proxy_process::{prepare_ensemble, start_proxy};

const SESSION_TIMEOUT_MS: i32 = 30_000;

/// Three servers and a proxy, with one client whose session is on `server`.
struct Fixture {
    client: RawClient,
    server: u8,
    /// Another server, which keeps its quorum.
    other: u8,
    address: SocketAddr,
    _proxy: Process,
    ensemble: Ensemble,
}

impl Fixture {
    fn start(name: &str, lines: &str, is_on_leader: bool) -> Self {
        let mut ensemble = prepare_ensemble(&format!("{name}-{is_on_leader}"), [Zab; 3], lines);
        ensemble.serve(&[1, 2, 3]).unwrap();
        let leader = ensemble.wait_until_healthy(&[1, 2, 3], TIMEOUT).unwrap();
        let follower = leader % 3 + 1;
        let (server, other) = if is_on_leader { (leader, follower) } else { (follower, leader) };
        let (_proxy, address) = start_proxy(&ensemble, &ensemble.addresses(&[1, 2, 3]));
        // The proxy takes the servers in turn. A session's id starts with that of its server.
        let mut clients = (0..3).map(|_| RawClient::connect(address, SESSION_TIMEOUT_MS).unwrap());
        let client = clients.find(|it| it.session().id.to_be_bytes()[0] == server).unwrap();
        Self { client, server, other, address, _proxy, ensemble }
    }

    /// Connects to the other server directly, once that serves.
    fn direct(&self) -> RawClient {
        let address = self.ensemble.address(self.other).parse().unwrap();
        let connect = || Ok(RawClient::connect(address, SESSION_TIMEOUT_MS).ok());
        poll_for(TIMEOUT, "a session on the other server", connect).unwrap()
    }

    /// Checks that the client gets `count` events and no more, and that it can still write.
    fn expect_events(&mut self, count: usize) {
        (0..count).for_each(|_| self.client.receive_event().unwrap());
        let xid = self.client.send(OpCode::SetData, &set("/zookeeper")).unwrap();
        let reply = self.client.receive_reply().unwrap().unwrap();
        assert_eq!((reply.xid, reply.err), (xid, 0));
    }
}

fn set(path: &str) -> SetDataRequest<'_> {
    SetDataRequest { path: path.into(), data: None, version: -1 }
}

fn root_version(client: &mut RawClient) -> i32 {
    let read = ReadRequest { path: "/".into(), watch: false };
    Stat::decode_all(&client.call(OpCode::Exists, &read).unwrap().body).unwrap().version
}

#[test]
fn client_is_disconnected_six_seconds_after_its_follower_is_lost_in_a_write() {
    let mut it = Fixture::start("proxy-lost-response", "", false);
    let (mut direct, leader) = (it.direct(), it.other);
    // The server says for the first time that it is alive.
    sleep(Duration::from_secs(1));
    // The follower passes the write on, but does not learn of its commit.
    it.ensemble.links().set(leader, it.server, Link::Silent);
    it.client.send(OpCode::SetData, &set("/")).unwrap();
    poll_for(TIMEOUT, "the write", || Ok((root_version(&mut direct) == 1).then_some(()))).unwrap();
    it.ensemble.running(it.server).unwrap().pause().unwrap();
    let (lost, session) = (Instant::now(), *it.client.session());
    assert_eq!(it.client.wait_until_closed().unwrap(), 0);
    // The server's last message came up to half a second before the loss.
    let waited = lost.elapsed();
    assert!((5..9).contains(&waited.as_secs()), "the client has waited for {waited:?}");
    assert_eq!(root_version(&mut RawClient::resume(it.address, &session).unwrap()), 1);
}

#[test]
fn leader_that_pauses_in_a_write_for_eight_seconds_keeps_its_client() {
    let mut it = Fixture::start("proxy-paused-write", "", true);
    let (mut direct, links) = (it.direct(), it.ensemble.links());
    // The server says for the first time that it is alive.
    sleep(Duration::from_secs(1));
    // The followers log the write, but the leader does not learn that.
    let followers = [1, 2, 3].into_iter().filter(|id| *id != it.server);
    followers.for_each(|id| links.set(id, it.server, Link::Silent));
    let write = SetDataRequest { data: Some(b"in flight"), version: 0, ..set("/") };
    let xid = it.client.send(OpCode::SetData, &write).unwrap();
    let is_logged = || Ok(it.ensemble.log_files_contain(it.other, b"in flight")?.then_some(()));
    poll_for(TIMEOUT, "a follower to log the write", is_logged).unwrap();
    it.ensemble.running(it.server).unwrap().pause().unwrap();
    links.heal();
    sleep(Duration::from_secs(8));
    assert_eq!(root_version(&mut direct), 1);
    it.ensemble.running(it.server).unwrap().resume().unwrap();
    assert_eq!(it.client.receive(xid).unwrap().err, 0);
}

#[test]
fn watcher_leaves_a_server_that_is_cut_off_and_misses_no_event() {
    for is_on_leader in [false, true] {
        let mut it = Fixture::start("proxy-cut-off", "", is_on_leader);
        it.client.call(OpCode::AddWatch, &AddWatchRequest { path: "/".into(), mode: 0 }).unwrap();
        let mut direct = it.direct();
        it.ensemble.links().set_between(&[it.server], Link::Silent);
        // If the leader is cut off, the other server holds these writes through the election.
        for _ in 0..3 {
            assert_eq!(direct.call(OpCode::SetData, &set("/")).unwrap().err, 0);
        }
        it.expect_events(3);
    }
}

#[test]
fn upgraded_session_moves_with_its_watches_when_its_server_is_killed() {
    let lines = "localSessionsEnabled=true\nlocalSessionsUpgradingEnabled=true\n";
    for is_on_leader in [false, true] {
        let mut it = Fixture::start("proxy-upgraded", lines, is_on_leader);
        it.client.call(OpCode::Exists, &ReadRequest { path: "/".into(), watch: true }).unwrap();
        let acl = Some(vec![GivenAcl::OPEN]);
        let lock = CreateRequest { path: "/lock".into(), data: None, acl, flags: 1 };
        assert_eq!(it.client.call(OpCode::Create, &lock).unwrap().err, 0);
        it.ensemble.kill(it.server).unwrap();
        assert_eq!(it.direct().call(OpCode::SetData, &set("/")).unwrap().err, 0);
        it.expect_events(1);
        assert_eq!(it.client.call(OpCode::SetData, &set("/lock")).unwrap().err, 0);
    }
}
