//! `zab proxy` before ensembles whose servers stop, crash, pause or are replaced.

use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::thread::{scope, sleep};
use std::time::Duration;

use ::proxy::Reason;
use e2e::local::ensemble::Ensemble;
use e2e::local::proxy::LocalProxy;
use e2e::local::reconfigurable::Change;
use e2e::local::server::Kind::{Java, Zab};
use e2e::local::server::TIMEOUT;
use jute::data::Stat;
use jute::request::{
    AddWatchRequest, AuthPacket, CreateRequest, GivenAcl, ReadRequest, SetDataRequest, xid,
};
use jute::{Decode as _, OpCode};
use testkit::raw_client::RawClient;
use testkit::wait::poll_for;

/// The default tick allows a session that outlasts the start of a JVM. With secret passwords, the
/// servers would disconnect all clients when Apache ZooKeeper joins.
const ZOO_CONFIG: &str = "tickTime=2000\ninitLimit=10\nsyncLimit=5\npreAllocSize=1024\n\
                          zab.sessionPasswords=derived\n";

fn write(client: &mut RawClient) {
    let request = SetDataRequest { path: "/".into(), data: None, version: -1 };
    assert_eq!(client.call(OpCode::SetData, &request).unwrap().err, 0);
}

#[test]
fn session_that_leaves_or_reaches_apache_zookeeper_reconnects_as_without_a_proxy() {
    let mut ensemble = Ensemble::configured("proxy-mixed", &[Java, Zab, Zab], ZOO_CONFIG).unwrap();
    ensemble.serve(&[2, 3]).unwrap();
    let proxy = LocalProxy::start(&ensemble.addresses(&[1, 2])).unwrap();
    let address = proxy.address.parse().unwrap();
    let mut client = RawClient::connect(address, 30_000).unwrap();
    for (from, to) in [(2, 1), (1, 2)] {
        ensemble.start(to).unwrap();
        ensemble.wait_until_healthy(&[1, 2, 3], TIMEOUT).unwrap();
        write(&mut client);
        let session = *client.session();
        ensemble.terminate(from).unwrap();
        assert_eq!(client.wait_until_closed().unwrap(), 0);
        client = RawClient::resume(address, &session).unwrap();
        write(&mut client);
    }
    let stats = proxy.stats();
    assert_eq!((stats.moves, stats.closes), (0, [(Reason::UnsupportedServer, 2)].into()));
}

/// Starts three servers, and a proxy for them.
fn start(name: &str) -> (Ensemble, LocalProxy) {
    let mut ensemble = Ensemble::configured(name, &[Zab; 3], ZOO_CONFIG).unwrap();
    ensemble.serve(&[1, 2, 3]).unwrap();
    ensemble.wait_until_healthy(&[1, 2, 3], TIMEOUT).unwrap();
    let proxy = LocalProxy::start(&ensemble.addresses(&[1, 2, 3])).unwrap();
    (ensemble, proxy)
}

fn connect(proxy: &LocalProxy) -> RawClient {
    RawClient::connect(proxy.address.parse().unwrap(), 40_000).unwrap()
}

/// Returns the server that has created the session of `client`.
fn first_server(client: &RawClient) -> u8 {
    client.session().id.to_be_bytes()[0]
}

#[test]
fn client_that_pauses_in_a_large_read_during_a_drain_moves() {
    let (mut ensemble, proxy) = start("proxy-slow-reader");
    let (mut client, data) = (connect(&proxy), vec![7; 1_000_000]);
    let large = SetDataRequest { path: "/".into(), data: Some(&data), version: -1 };
    assert_eq!(client.call(OpCode::SetData, &large).unwrap().err, 0);
    let read = ReadRequest { path: "/".into(), watch: false };
    let xids = [(); 30].map(|()| client.send(OpCode::GetData, &read).unwrap());
    let server = first_server(&client);
    scope(|scope| {
        // The responses first fill the sockets' buffers.
        sleep(Duration::from_secs(1));
        scope.spawn(|| ensemble.terminate(server).unwrap());
        sleep(Duration::from_secs(5));
        for xid in xids {
            assert!(client.receive(xid).unwrap().body[4..].starts_with(&data));
        }
    });
    write(&mut client);
    assert_eq!(proxy.stats().moves, 1);
}

#[test]
fn delayed_write_of_a_client_that_has_left_for_another_proxy_has_no_effect() {
    let (mut ensemble, old_proxy) = start("proxy-delayed-write");
    let set = |data| SetDataRequest { path: "/".into(), data: Some(data), version: -1 };
    for is_on_leader in [false, true] {
        let leader = ensemble.wait_until_healthy(&[1, 2, 3], TIMEOUT).unwrap();
        let mut clients = std::iter::repeat_with(|| connect(&old_proxy));
        let mut old = clients.find(|it| (first_server(it) == leader) == is_on_leader).unwrap();
        let server = first_server(&old);
        let new_proxy = LocalProxy::start(&ensemble.address(server % 3 + 1)).unwrap();
        let mut new = RawClient::resume(new_proxy.address.parse().unwrap(), old.session()).unwrap();
        assert_eq!(new.call(OpCode::SetData, &set(b"newer")).unwrap().err, 0);
        ensemble.terminate(server).unwrap();
        assert!(old.call(OpCode::SetData, &set(b"older")).is_err());
        ensemble.start(server).unwrap();
        let read = ReadRequest { path: "/".into(), watch: false };
        assert!(new.call(OpCode::GetData, &read).unwrap().body[4..].starts_with(b"newer"));
        write(&mut new);
    }
}

#[test]
fn resume_that_a_paused_server_passes_on_late_has_no_effect() {
    let (all, config) = ([1, 2, 3, 4, 5], format!("{ZOO_CONFIG}syncLimit=30\n"));
    let mut ensemble = Ensemble::configured("proxy-paused", &[Zab; 5], &config).unwrap();
    ensemble.serve(&all).unwrap();
    let leader = ensemble.wait_until_healthy(&all, TIMEOUT).unwrap();
    let [stopped, paused] = [0, 1].map(|after| (leader + after) % 5 + 1);
    let proxy = LocalProxy::start(&ensemble.addresses(&[leader, stopped, paused])).unwrap();
    // The proxy takes the two other servers in turn, so it dials the paused one for some sessions.
    let mut clients = Vec::from_iter((0..12).map(|_| connect(&proxy)));
    clients.retain(|client| first_server(client) == stopped);
    ensemble.running(paused).unwrap().pause().unwrap();
    ensemble.terminate(stopped).unwrap();
    // The sessions stay idle, so only the later attempt shows that the earlier one is outdated.
    let have_moved = || Ok((proxy.stats().moves == clients.len() as u64).then_some(()));
    poll_for(TIMEOUT, "the moves", have_moved).unwrap();
    ensemble.running(paused).unwrap().resume().unwrap();
    write(&mut RawClient::connect(ensemble.address(paused).parse().unwrap(), 40_000).unwrap());
    clients.iter_mut().for_each(write);
}

#[test]
fn session_outlives_the_replacement_of_all_members() {
    let mut ensemble = Ensemble::reconfigurable("proxy-replaced", &[Zab; 6]).unwrap();
    ensemble.set(&[1, 2, 3, 4, 5, 6], "maxSessionTimeout", "40000");
    (1..=3).for_each(|id| ensemble.start_among(id, &[1, 2, 3]).unwrap());
    ensemble.wait_until_new_leader(&[1, 2, 3]).unwrap();
    let given = ensemble.addresses(&[1, 2, 3]);
    let proxy = LocalProxy::start(&given).unwrap();
    proxy.learn_members(&given);
    let mut client = connect(&proxy);
    let login = AuthPacket { auth_type: 0, scheme: "digest".into(), auth: Some(b"super:secret") };
    assert_eq!(client.call(OpCode::Auth, &login).unwrap().err, 0);
    for (old, new) in [(1, 4), (2, 5), (3, 6)] {
        ensemble.start_among(new, &[old, old + 1, old + 2, new]).unwrap();
        ensemble.wait_until_serving(&[new]).unwrap();
        let (line, id) = (ensemble.member_line(new, "participant"), old.to_string());
        let change = Change { joining: Some(&line), leaving: Some(&id), ..Change::NONE };
        assert_eq!(client.call(OpCode::Reconfig, &change.request()).unwrap().err, 0);
        ensemble.terminate(old).unwrap();
        write(&mut client);
    }
    assert!(proxy.stats().closes.is_empty());
}

/// Sets `path` about 20 times a second until `stop` is set or the connection ends.
/// Returns whether the connection has lasted. A write that is executed twice fails on its version.
fn write_versions(mut client: RawClient, path: &str, stop: &AtomicBool) -> bool {
    for version in (0..).take_while(|_| !stop.load(Relaxed)) {
        let request = SetDataRequest { path: path.into(), data: None, version };
        let Ok(response) = client.call(OpCode::SetData, &request) else { return false };
        assert_eq!(response.err, 0, "{path} at version {version}");
        sleep(Duration::from_millis(50));
    }
    true
}

/// Returns the number of events that a client gets before the response to a `sync`.
fn events(client: &mut RawClient) -> usize {
    client.send(OpCode::Sync, &"/").unwrap();
    let mut reply = || client.receive_reply().unwrap().expect("the client stays connected");
    std::iter::repeat_with(&mut reply).take_while(|it| it.xid == xid::NOTIFICATION).count()
}

#[test]
fn crash_disconnects_no_watcher_and_repeats_no_write() {
    for is_leader in [false, true] {
        let (mut ensemble, proxy) = start(&format!("proxy-crash-{is_leader}"));
        let paths = Vec::from_iter((0..30).map(|number| format!("/{number}")));
        let mut writers = Vec::from_iter(paths.iter().map(|_| connect(&proxy)));
        for (writer, path) in writers.iter_mut().zip(&paths) {
            let acl = Some(vec![GivenAcl::OPEN]);
            let create = CreateRequest { path: path.into(), data: None, acl, flags: 0 };
            assert_eq!(writer.call(OpCode::Create, &create).unwrap().err, 0);
        }
        // Each server gets one watcher, whose one-shot watch fires before the crash.
        let mut watchers = [(); 3].map(|()| connect(&proxy));
        for watcher in &mut watchers {
            events(watcher);
            watcher.call(OpCode::Exists, &ReadRequest { path: "/1".into(), watch: true }).unwrap();
            watcher
                .call(OpCode::AddWatch, &AddWatchRequest { path: "/0".into(), mode: 0 })
                .unwrap();
        }
        let leader = ensemble.leader().unwrap();
        let (killed, stop) =
            (if is_leader { leader } else { leader % 3 + 1 }, &AtomicBool::new(false));
        let hit = writers.iter().filter(|it| first_server(it) == killed).count();
        let lost = scope(|scope| {
            let start = |(client, path): (RawClient, &String)| {
                let path = path.clone();
                sleep(Duration::from_millis(7));
                scope.spawn(move || write_versions(client, &path, stop))
            };
            let running = Vec::from_iter(writers.into_iter().zip(&paths).map(start));
            sleep(Duration::from_secs(1));
            ensemble.kill(killed).unwrap();
            sleep(Duration::from_secs(1));
            stop.store(true, Relaxed);
            running.into_iter().map(|it| it.join().unwrap()).filter(|it| !it).count()
        });
        println!("leader: {is_leader}, {lost} of {hit} writers lost, {:?}", proxy.stats());
        for watcher in &mut watchers {
            let count = events(watcher);
            let read = ReadRequest { path: "/0".into(), watch: false };
            let stat =
                Stat::decode_all(&watcher.call(OpCode::Exists, &read).unwrap().body).unwrap();
            assert_eq!(count, stat.version as usize + 1);
        }
    }
}

#[test]
fn request_that_a_server_refuses_with_a_close_disconnects_its_client() {
    let (_ensemble, proxy) = start("proxy-refused-request");
    let mut client = connect(&proxy);
    client.send_bytes(b"\0\x20\0\0\0\0\0\x01\0\0\0\x05");
    assert_eq!(client.wait_until_closed().unwrap(), 0);
    assert!(proxy.stats().moves <= 1);
}
