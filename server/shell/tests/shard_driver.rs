//! A shard that is behind the tree: who waits, and who goes on when it has caught up.

#![allow(clippy::unwrap_used)]

use std::net::{IpAddr, Ipv4Addr};

use bytes::BytesMut;
use jute::OpCode;
use jute::request::{DeleteRequest, ReadRequest, xid};
use replica::shard::{Limits, Load, Micros, Received};
use replica::{Changes, Client, ConnectionId, SessionId, ShardId, ShardOutput};
use shell::ShardDriver;
use testkit::frames;
use tree::{DataTree, SharedTree};
use zab::Zxid;

const NOW: Micros = Micros(0);

struct World {
    driver: ShardDriver,
    tree: SharedTree,
}

impl World {
    fn new() -> Self {
        Self::with(Limits::default())
    }

    fn with(limits: Limits) -> Self {
        let tree = SharedTree::new(DataTree::new(0));
        let mut driver = ShardDriver::new(ShardId(0), limits, None, tree.clone());
        driver.on_core(NOW, [ShardOutput::Serving { mark: 0 }]);
        Self { driver, tree }
    }

    /// A client with a session.
    fn client(&mut self) -> ConnectionId {
        let connection = self.driver.open(IpAddr::V4(Ipv4Addr::LOCALHOST));
        let mut frame = frames::connect();
        assert_eq!(self.driver.receive(NOW, connection, &mut frame).unwrap(), Received::Held);
        let client = Client { shard: ShardId(0), connection };
        let session = SessionId(5 + connection.0.cast_signed());
        let established =
            ShardOutput::Established { client, session, timeout_ms: 1000, password: [0; 16] };
        self.driver.on_core(NOW, [established]);
        assert_eq!(self.told(connection), [0], "the handshake");
        drop(self.driver.take_woken());
        connection
    }

    /// Looks for a znode; what became of that, and the bytes that are left.
    fn look(&mut self, connection: ConnectionId, xid: i32, path: &str) -> (Received, BytesMut) {
        let mut bytes = BytesMut::new();
        ask(xid, path, &mut bytes);
        (self.driver.receive(NOW, connection, &mut bytes).unwrap(), bytes)
    }

    /// The core changes the root; its word of that.
    fn change(&mut self, zxid: i64) -> ShardOutput {
        let mut changes = frames::change_root(&mut self.tree.write(), zxid);
        ShardOutput::Applied { zxid: Zxid(zxid), changes: Changes::take(&mut changes) }
    }

    /// The xids of what a connection was told.
    fn told(&mut self, connection: ConnectionId) -> Vec<i32> {
        let mut output = BytesMut::new();
        assert!(!self.driver.give_out(connection, frames::socket(&mut output)).unwrap().is_closing);
        xids(output)
    }
}

/// Adds a request that looks for a znode and watches it.
fn ask(xid: i32, path: &str, out: &mut BytesMut) {
    frames::ask(xid, OpCode::Exists, &ReadRequest { path: path.into(), watch: true }, out);
}

fn xids(output: BytesMut) -> Vec<i32> {
    frames::told(output).iter().map(|(header, _)| header.xid).collect()
}

#[test]
fn a_connection_lags_until_the_core_has_told_of_all_the_tree_shows() {
    let mut world = World::new();
    let (watcher, reader) = (world.client(), world.client());
    assert_eq!(world.look(watcher, 1, "/").0, Received::All);
    assert_eq!(world.look(watcher, 2, "/other").0, Received::All);
    let (first, second) = (world.change(6), world.change(7));
    let (received, mut bytes) = world.look(reader, 3, "/");
    assert_eq!((received, world.told(reader)), (Received::Held, vec![]));
    // Half of the news is not enough.
    world.driver.on_core(NOW, [first]);
    assert_eq!(world.driver.take_woken(), [watcher]);
    world.driver.on_core(NOW, [second]);
    assert_eq!(world.driver.take_woken(), [reader]);
    assert_eq!(world.driver.receive(NOW, reader, &mut bytes).unwrap(), Received::All);
    assert_eq!(world.told(reader), [3]);
    assert_eq!(world.told(watcher), [1, 2, xid::NOTIFICATION]);
}

#[test]
fn a_session_lives_for_as_long_as_its_connection_lags() {
    let mut world = World::new();
    let reader = world.client();
    world.tree.write().set_mark(1);
    world.driver.receive(NOW, reader, &mut BytesMut::zeroed(1)).unwrap();
    assert!(!world.driver.is_lagging(reader), "a part of a frame waits for its client");
    assert_eq!(world.look(reader, 1, "/").0, Received::Held);
    for _ in 0..3 {
        assert!(world.driver.take_touched().is_some());
    }
}

#[test]
fn so_does_one_that_was_held_back_for_its_writes_before() {
    let pending = Load { requests: 1, bytes: 1 };
    let mut world = World::with(Limits { pending, ..Limits::default() });
    let (writer, _silent) = (world.client(), world.client());
    let mut bytes = BytesMut::new();
    frames::ask(1, OpCode::Delete, &DeleteRequest { path: "/a".into(), version: -1 }, &mut bytes);
    assert_eq!(world.driver.receive(NOW, writer, &mut bytes).unwrap(), Received::Held);
    drop(world.driver.take_touched());
    assert!(world.driver.take_touched().is_none(), "a stuck disk keeps no session alive");
    world.tree.write().set_mark(1);
    for _ in 0..3 {
        assert!(world.driver.take_touched().is_some());
    }
    assert_eq!(world.driver.take_woken(), [writer]);
}

#[test]
fn a_connection_that_ends_while_it_lags_is_forgotten() {
    let mut world = World::new();
    let (watcher, reader) = (world.client(), world.client());
    assert_eq!(world.look(watcher, 1, "/").0, Received::All);
    let change = world.change(6);
    assert_eq!(world.look(reader, 3, "/").0, Received::Held);
    world.driver.closed(reader);
    world.driver.on_core(NOW, [change]);
    assert_eq!(world.driver.take_woken(), [watcher]);
}
