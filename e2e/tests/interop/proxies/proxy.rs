//! `zab proxy` before ensembles whose servers stop, crash, pause or are replaced.

mod zones;

use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::thread::{scope, sleep};
use std::time::{Duration, Instant};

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

/// Sets `path` about 20 times a second until `stop` is set, and returns the longest wait. Returns
/// `None` if the connection ends or stalls. A write that is executed twice fails on its version.
fn write_versions(mut client: RawClient, path: &str, stop: &AtomicBool) -> Option<Duration> {
    let mut longest = Duration::ZERO;
    for version in (0..).take_while(|_| !stop.load(Relaxed)) {
        let (request, sent) =
            (SetDataRequest { path: path.into(), data: None, version }, Instant::now());
        let response = client.call(OpCode::SetData, &request).ok()?;
        assert_eq!(response.err, 0, "{path} at version {version}");
        longest = longest.max(sent.elapsed());
        sleep(Duration::from_millis(50));
    }
    Some(longest)
}

/// Returns the number of events that a client gets before the response to a `sync`.
fn events(client: &mut RawClient) -> usize {
    client.send(OpCode::Sync, &"/").unwrap();
    let mut reply = || client.receive_reply().unwrap().expect("the client stays connected");
    std::iter::repeat_with(&mut reply).take_while(|it| it.xid == xid::NOTIFICATION).count()
}

/// Kills or stops a server under 30 writers and 3 watchers, and checks that no watcher notices.
/// Returns the longest wait of each writer of that server, or `None` if it was disconnected.
fn lose_server(is_leader: bool, is_silent: bool) -> Vec<Option<Duration>> {
    let (mut ensemble, proxy) = start(&format!("proxy-lost-{is_leader}-{is_silent}"));
    let paths = Vec::from_iter((0..30).map(|number| format!("/{number}")));
    let mut writers = Vec::from_iter(paths.iter().map(|_| connect(&proxy)));
    for (writer, path) in writers.iter_mut().zip(&paths) {
        let acl = Some(vec![GivenAcl::OPEN]);
        let create = CreateRequest { path: path.into(), data: None, acl, flags: 0 };
        assert_eq!(writer.call(OpCode::Create, &create).unwrap().err, 0);
    }
    // Each server gets one watcher, whose one-shot watch fires before the fault.
    let mut watchers = [(); 3].map(|()| connect(&proxy));
    for watcher in &mut watchers {
        events(watcher);
        watcher.call(OpCode::Exists, &ReadRequest { path: "/1".into(), watch: true }).unwrap();
        watcher.call(OpCode::AddWatch, &AddWatchRequest { path: "/0".into(), mode: 0 }).unwrap();
    }
    let leader = ensemble.leader().unwrap();
    let (lost, stop) = (if is_leader { leader } else { leader % 3 + 1 }, &AtomicBool::new(false));
    let waits = scope(|scope| {
        let start = |(client, path): (RawClient, &String)| {
            let (path, server) = (path.clone(), first_server(&client));
            sleep(Duration::from_millis(7));
            (server, scope.spawn(move || write_versions(client, &path, stop)))
        };
        let running = Vec::from_iter(writers.into_iter().zip(&paths).map(start));
        sleep(Duration::from_secs(1));
        if is_silent {
            ensemble.running(lost).unwrap().pause().unwrap();
            sleep(Duration::from_secs(3));
        }
        // A writer that has returned to the silent server would otherwise wait for its timeout.
        ensemble.kill(lost).unwrap();
        sleep(Duration::from_secs(1));
        stop.store(true, Relaxed);
        let waits = running.into_iter().map(|(server, it)| (server, it.join().unwrap()));
        Vec::from_iter(waits.filter(|(server, _)| *server == lost).map(|(_, wait)| wait))
    });
    for watcher in &mut watchers {
        let count = events(watcher);
        let read = ReadRequest { path: "/0".into(), watch: false };
        let stat = Stat::decode_all(&watcher.call(OpCode::Exists, &read).unwrap().body).unwrap();
        assert_eq!(count, stat.version as usize + 1);
    }
    waits
}

#[test]
fn crash_disconnects_no_watcher_and_repeats_no_write() {
    for is_leader in [false, true] {
        lose_server(is_leader, false);
    }
}

#[test]
fn sessions_leave_a_server_that_stays_silent() {
    for is_leader in [false, true] {
        let (ensemble, proxy) = start(&format!("proxy-silent-{is_leader}"));
        let leader = ensemble.leader().unwrap();
        let silent = if is_leader { leader } else { leader % 3 + 1 };
        let mut clients = std::iter::repeat_with(|| connect(&proxy));
        let mut client = clients.find(|it| first_server(it) == silent).unwrap();
        client.call(OpCode::AddWatch, &AddWatchRequest { path: "/".into(), mode: 0 }).unwrap();
        // The server says for the first time that it is alive.
        sleep(Duration::from_secs(2));
        ensemble.running(silent).unwrap().pause().unwrap();
        let set = SetDataRequest { path: "/".into(), data: None, version: 0 };
        let xid = client.send(OpCode::SetData, &set).unwrap();
        let replies = [(); 2].map(|()| client.receive_reply().unwrap().unwrap());
        assert_eq!(replies.map(|it| (it.xid, it.err)), [(xid::NOTIFICATION, 0), (xid, 0)]);
    }
}

#[test]
#[ignore = "takes two minutes, and needs an idle host; the stage applications runs it"]
fn nine_of_ten_writers_stay_connected_when_their_server_is_lost() {
    let (mut all_moved, mut all) = (0, 0);
    for (is_leader, is_silent) in [(false, false), (true, false), (false, true), (true, true)] {
        let waits = Vec::from_iter((0..8).flat_map(|_| lose_server(is_leader, is_silent)));
        let mut moved = Vec::from_iter(waits.iter().flatten());
        moved.sort();
        let (count, median, longest) = (moved.len(), moved[moved.len() / 2], moved.last());
        println!(
            "leader: {is_leader}, silent: {is_silent}: {count} of {} writers moved; \
             median pause {median:?}, longest {longest:?}",
            waits.len()
        );
        (all_moved, all) = (all_moved + count, all + waits.len());
    }
    assert!(10 * all_moved >= 9 * all);
}

#[test]
fn request_that_a_server_refuses_with_a_close_disconnects_its_client() {
    let (_ensemble, proxy) = start("proxy-refused-request");
    let mut client = connect(&proxy);
    client.send_bytes(b"\0\x20\0\0\0\0\0\x01\0\0\0\x05");
    assert_eq!(client.wait_until_closed().unwrap(), 0);
    assert!(proxy.stats().moves <= 1);
}
