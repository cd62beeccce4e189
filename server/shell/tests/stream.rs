//! A client's connection, by a socket that takes so many bytes at a time.

#![allow(clippy::unwrap_used)]

use std::convert::Infallible;
use std::net::{IpAddr, Ipv4Addr};

use bytes::BytesMut;
use jute::codec::Encode;
use jute::data::Acl;
use jute::multi::{MultiOp, MultiRequest};
use jute::request::{
    ConnectRequest, PathRequest, ReadRequest, RequestHeader, SetDataRequest, SetWatches,
};
use jute::response::ReplyHeader;
use jute::txn::{CreateTxn, DeleteTxn, SetDataTxn, Txn, TxnHeader};
use jute::{Decode, OpCode, Reader, Trailing};
use replica::shard::{Limits, Load, Micros};
use replica::{Client, Input, Outcome, SessionId, ShardId, ShardOutput};
use shell::{Next, ShardDriver, Stream};
use tree::{ApplyMode, DataTree, SharedTree, TxnResult};
use zab::Zxid;

const NOW: Micros = Micros(0);

/// A shard, one client with a session, and what its socket has taken.
struct World {
    driver: ShardDriver,
    tree: SharedTree,
    stream: Stream,
    client: Client,
    taken: BytesMut,
}

impl World {
    /// The root holds so many bytes.
    fn new(limits: Limits, bytes: usize) -> Self {
        let mut tree = DataTree::new(0);
        let header = TxnHeader { client_id: 9, cxid: 1, zxid: 1, time_ms: 0, op: OpCode::SetData };
        let data = vec![7; bytes];
        let txn = Txn::SetData(SetDataTxn { path: "/", data: Some(&data), version: 1 });
        tree.apply(&header, &txn, ApplyMode::Live, &mut Vec::new());
        let tree = SharedTree::new(tree);
        let mut driver = ShardDriver::new(ShardId(0), limits, None, tree.clone());
        driver.on_core(NOW, [ShardOutput::Serving { mark: 0 }]);
        let connection = driver.open(IpAddr::V4(Ipv4Addr::LOCALHOST));
        let client = Client { shard: ShardId(0), connection };
        let stream = Stream::new(connection, BytesMut::new());
        let mut world = Self { driver, tree, stream, client, taken: BytesMut::new() };
        let request = ConnectRequest {
            protocol_version: 0,
            last_zxid_seen: 0,
            timeout_ms: 1000,
            session_id: 0,
            password: None,
            read_only: Trailing(None),
        };
        jute::frame::write(&mut world.stream.input, |out| request.encode(out));
        assert_eq!(world.turn(usize::MAX), Next::Word);
        let (session, timeout_ms, password) = (SessionId(5), 1000, [0; 16]);
        let established = ShardOutput::Established { client, session, timeout_ms, password };
        world.driver.on_core(NOW, [established]);
        assert_eq!(world.go_on(usize::MAX), Next::Input);
        assert_eq!(world.told(), [0], "the handshake");
        world
    }

    fn ask(&mut self, xid: i32, op: OpCode, body: &impl Encode) {
        jute::frame::write(&mut self.stream.input, |out| {
            RequestHeader { xid, op: op.code() }.encode(out);
            body.encode(out);
        });
    }

    fn get(&mut self, xid: i32) {
        self.ask(xid, OpCode::GetData, &ReadRequest { path: "/".into(), watch: false });
    }

    fn set(&mut self, xid: i32) {
        let set = SetDataRequest { path: "/".into(), data: Some(&[1; 100]), version: -1 };
        self.ask(xid, OpCode::SetData, &set);
    }

    /// The core refuses a write.
    fn refuse(&mut self, xid: i32) {
        let (client, zxid) = (self.client, Zxid(1));
        let outcome = Outcome::Txn(TxnResult::Error { code: -103 });
        self.driver.on_core(NOW, [ShardOutput::Reply { client, xid, zxid, outcome }]);
    }

    /// One turn with a socket that takes so many bytes.
    fn turn(&mut self, mut room: usize) -> Next {
        if self.stream.has_input() {
            self.stream.take_in(NOW, &mut self.driver).unwrap();
        }
        let taken = &mut self.taken;
        let Ok::<_, Infallible>((next, _)) = self.stream.give_out(&mut self.driver, |bytes| {
            let length = bytes.len().min(room);
            taken.extend_from_slice(&bytes[..length]);
            room -= length;
            Ok(length)
        });
        next
    }

    /// Turns until the connection waits for something else than a turn or room.
    fn go_on(&mut self, room: usize) -> Next {
        loop {
            match self.turn(room) {
                Next::Turn | Next::Room => {}
                next => return next,
            }
        }
    }

    /// The xids of what the client has read since the last call.
    fn told(&mut self) -> Vec<i32> {
        let mut xids = Vec::new();
        while let Some(frame) = jute::frame::take(&mut self.taken, usize::MAX).unwrap() {
            xids.push(ReplyHeader::decode(&mut Reader::new(&frame)).unwrap().xid);
        }
        assert!(self.taken.is_empty(), "half an answer");
        xids
    }

    fn commit(&self, op: OpCode, txn: &Txn<'_>) {
        let mut tree = self.tree.write();
        let header =
            TxnHeader { client_id: 9, cxid: 1, zxid: tree.last_zxid() + 1, time_ms: 0, op };
        tree.apply(&header, txn, ApplyMode::Live, &mut Vec::new());
    }

    fn create(&self, path: &str, acl: Vec<Acl<'_>>, parent_cversion: i32) {
        let create = CreateTxn { path, data: None, acl, ephemeral: false, parent_cversion };
        self.commit(OpCode::Create, &Txn::Create(create));
    }

    fn unread_bytes(&mut self) -> u64 {
        self.driver.take_touched();
        self.driver.counters().unread_bytes
    }

    fn writes_at_core(&mut self) -> usize {
        let inputs = self.driver.take_for_core();
        inputs.iter().filter(|input| matches!(input, Input::Request { .. })).count()
    }
}

/// A client that asks much at once and then waits has nothing to send that would let it go on.
#[test]
fn whatever_a_socket_takes_at_a_time_all_is_said_in_order() {
    for (bytes, rooms) in [(0, &[1, 7, 1000][..]), (100_000, &[997, 100_000, usize::MAX])] {
        for room in rooms {
            for output_bytes_max in [1, 1 << 20] {
                let limits = Limits { output_bytes_max, ..Limits::default() };
                let mut world = World::new(limits, bytes);
                for xid in 1..=5 {
                    world.get(xid);
                }
                assert_eq!(world.go_on(*room), Next::Input);
                assert_eq!(world.told(), [1, 2, 3, 4, 5], "{room} bytes at a time");
            }
        }
    }
}

#[test]
fn reads_behind_a_write_wait_for_room() {
    let limits = Limits { output_bytes_max: 1 << 20, ..Limits::default() };
    let mut world = World::new(limits, 1 << 20);
    world.set(1);
    for xid in 2..8 {
        world.get(xid);
    }
    assert_eq!(world.turn(0), Next::Input, "it may ask more");
    world.refuse(1);
    assert_eq!(world.turn(10), Next::Room);
    assert_eq!(world.turn(0), Next::Room);
    assert_eq!(world.go_on(1 << 16), Next::Input);
    assert_eq!(world.told(), [1, 2, 3, 4, 5, 6, 7]);
}

#[test]
fn a_turn_ends_though_there_is_more_to_say() {
    let mut world = World::new(Limits::default(), 3 << 20);
    world.get(1);
    assert_eq!(world.turn(usize::MAX), Next::Turn);
    assert!(world.taken.len() < 1 << 20, "{} bytes in one turn", world.taken.len());
    assert_eq!(world.go_on(usize::MAX), Next::Input);
    assert_eq!(world.told(), [1]);
}

#[test]
fn a_connection_asks_only_so_much_of_the_core() {
    let pending = Load { requests: 100, bytes: 500 };
    let mut world = World::new(Limits { pending, ..Limits::default() }, 0);
    for xid in 1..=10 {
        world.set(xid);
    }
    // Each has a hundred bytes of data and some more.
    assert_eq!(world.turn(usize::MAX), Next::Word);
    assert_eq!(world.writes_at_core(), 4);
    for xid in 1..=10 {
        world.refuse(xid);
        world.go_on(usize::MAX);
    }
    assert_eq!(world.writes_at_core(), 6);
    assert_eq!(world.told(), (1..=10).collect::<Vec<_>>());
}

/// A client that reads slowly, and sends nothing while it does, is alive.
#[test]
fn who_takes_bytes_is_heard_of() {
    let mut world = World::new(Limits::default(), 1 << 20);
    world.get(1);
    assert_eq!(world.turn(100), Next::Room);
    assert!(world.driver.take_touched().is_some());
    assert_eq!(world.turn(0), Next::Room);
    assert!(world.driver.take_touched().is_none());
    assert_eq!(world.turn(100), Next::Room);
    assert!(world.driver.take_touched().is_some());
}

#[test]
fn what_a_socket_has_not_taken_counts_as_unread_and_is_given_up() {
    let mut world = World::new(Limits { unread_bytes_of_all: 40_000, ..Limits::default() }, 900);
    (1..=20).for_each(|xid| world.get(xid));
    assert_eq!(world.turn(10), Next::Room);
    world.driver.take_touched();
    assert_eq!(world.go_on(1000), Next::Input);
    (1..=50).for_each(|xid| world.get(xid));
    assert_eq!(world.turn(0), Next::Room);
    // It takes no clock to notice: anybody's request does.
    let other = world.driver.open(IpAddr::V4(Ipv4Addr::LOCALHOST));
    world.driver.receive(NOW, other, &mut BytesMut::new()).unwrap();
    assert_eq!(world.turn(0), Next::End);
}

/// Memory is given back when all is taken, and not byte by byte.
#[test]
fn who_reads_all_but_the_last_bytes_keeps_all() {
    let mut world = World::new(Limits::default(), 900);
    (1..=200).for_each(|xid| world.get(xid));
    while world.stream.has_input() {
        world.stream.take_in(NOW, &mut world.driver).unwrap();
    }
    assert_eq!(world.turn(198_000), Next::Room);
    assert!(world.unread_bytes() > 198_000);
    assert_eq!(world.go_on(1000), Next::Input);
    assert_eq!(world.unread_bytes(), 0);
}

#[test]
fn a_byte_behind_a_long_request_does_not_keep_its_memory() {
    let mut world = World::new(Limits::default(), 0);
    world.stream.input.reserve(1 << 20);
    let path = "/".repeat(500_000);
    world.ask(1, OpCode::Exists, &ReadRequest { path: (&path).into(), watch: false });
    world.stream.input.extend_from_slice(&[0]);
    assert_eq!(world.go_on(usize::MAX), Next::Input);
    assert_eq!((world.stream.input.len(), world.stream.input.capacity()), (1, 1));
}

/// Thousands of honest watchers have that room, and an event in it, at the same moment.
#[test]
fn the_room_that_an_idle_connection_keeps_is_not_held_against_it() {
    let mut world = World::new(Limits::default(), 100_000);
    world.get(1);
    assert_eq!(world.go_on(usize::MAX), Next::Input);
    world.ask(2, OpCode::Exists, &ReadRequest { path: "/".into(), watch: false });
    assert_eq!(world.turn(0), Next::Room);
    assert!(world.unread_bytes() < 1000);
}

/// One word of the core may answer the writes of thousands of connections.
#[test]
fn reads_that_have_waited_for_a_write_are_made_in_turns() {
    let mut world = World::new(Limits::default(), 15_000);
    world.set(1);
    (2..=100).for_each(|xid| world.get(xid));
    world.go_on(0);
    let before = world.driver.sent();
    world.refuse(1);
    assert!((2..50).contains(&(world.driver.sent() - before)));
    assert_eq!(world.go_on(usize::MAX), Next::Input);
    assert_eq!(world.told(), (1..=100).collect::<Vec<_>>());
}

/// They would all be made at once, before the write behind them is applied.
#[test]
fn only_so_many_reads_wait_in_a_row() {
    for (reads, writes_at_core) in [(127, 3), (128, 1)] {
        let mut world = World::new(Limits::default(), 0);
        for _ in 0..3 {
            world.set(1);
            (0..reads).for_each(|_| world.get(2));
        }
        world.go_on(usize::MAX);
        assert_eq!(world.writes_at_core(), writes_at_core, "{reads} reads in a row");
    }
}

#[test]
fn a_read_that_is_answered_makes_room_in_its_row() {
    let mut world = World::new(Limits::default(), 0);
    for xid in 1..=200 {
        world.ask(xid, OpCode::Sync, &PathRequest { path: "/".into() });
        world.get(0);
    }
    assert_eq!(world.go_on(usize::MAX), Next::Word);
    assert_eq!(world.writes_at_core(), 128);
    world.refuse(1);
    assert_eq!(world.go_on(usize::MAX), Next::Word);
    assert_eq!(world.writes_at_core(), 1);
}

#[test]
fn no_write_waits_behind_a_short_list_of_watches_either() {
    let mut world = World::new(Limits::default(), 0);
    let watches = SetWatches { relative_zxid: 0, data: None, exist: None, child: None };
    world.set(1);
    world.ask(2, OpCode::SetWatches, &watches);
    world.set(3);
    assert_eq!(world.go_on(usize::MAX), Next::Word);
    assert_eq!(world.writes_at_core(), 1);
}

#[test]
fn an_unread_list_counts_for_the_names_that_the_tree_has_no_more() {
    let mut world = World::new(Limits::default(), 0);
    let paths = Vec::from_iter((0..100).map(|number| format!("/p/{number:060000}")));
    world.create("/p", vec![Acl::OPEN], 1);
    let create = |world: &World, first| {
        paths.iter().zip(first..).for_each(|(path, at)| world.create(path, vec![Acl::OPEN], at));
    };
    let delete = |world: &World, paths: &[String]| {
        paths
            .iter()
            .for_each(|path| world.commit(OpCode::Delete, &Txn::Delete(DeleteTxn { path })));
    };
    create(&world, 1);
    world.ask(1, OpCode::GetChildren, &ReadRequest { path: "/p".into(), watch: false });
    world.turn(0);
    let megabytes = |world: &mut World| world.unread_bytes() / 1_000_000;
    assert_eq!(megabytes(&mut world), 0);
    delete(&world, &paths[..50]);
    assert_eq!(megabytes(&mut world), 3);
    delete(&world, &paths[50..]);
    create(&world, 101);
    assert_eq!(megabytes(&mut world), 6);
}

/// Each is short, and so is its answer. The caller looks at its clock between two pieces.
#[test]
fn a_read_that_has_gone_through_long_acls_ends_its_piece() {
    let mut world = World::new(Limits::default(), 0);
    world.create("/a", vec![Acl::OPEN; 3000], 1);
    let read = MultiOp::GetChildren(ReadRequest { path: "/a".into(), watch: false });
    let reads = MultiRequest { ops: vec![read; 40] };
    (1..=5).for_each(|xid| world.ask(xid, OpCode::MultiRead, &reads));
    assert_eq!(world.turn(usize::MAX), Next::Turn);
    assert_eq!(world.told(), [1]);
}

#[test]
fn a_long_answer_is_made_in_the_turns_of_the_shard_and_not_of_its_client() {
    let mut world = World::new(Limits::default(), 900);
    let read = MultiOp::GetData(ReadRequest { path: "/".into(), watch: false });
    world.ask(1, OpCode::MultiRead, &MultiRequest { ops: vec![read; 1000] });
    world.get(2);
    assert_eq!(world.go_on(usize::MAX), Next::Word);
    drop(world.driver.take_woken());
    while world.driver.wants_to_go_on() {
        world.driver.go_on(NOW);
    }
    assert_eq!(world.driver.take_woken(), [world.client.connection]);
    assert_eq!(world.go_on(usize::MAX), Next::Input);
    assert_eq!(world.told(), [1, 2]);
}

#[test]
fn only_a_few_plain_requests_are_taken_for_little() {
    let is_little = |reads, op| {
        let mut world = World::new(Limits::default(), 0);
        (0..reads).for_each(|xid| world.get(xid));
        world.ask(9, op, &0_i32);
        world.stream.asks_for_little()
    };
    let cases = [(7, OpCode::Ping), (8, OpCode::Ping), (1, OpCode::MultiRead)];
    assert_eq!(cases.map(|(reads, op)| is_little(reads, op)), [true, false, false]);
}

/// A client that adds to a queue and lists it, again and again, and waits for neither.
#[test]
fn what_unread_lists_of_one_parent_share_counts_once() {
    let mut world = World::new(Limits::default(), 0);
    let add = |world: &World, at: i32| world.create(&format!("/{at:0100}"), vec![Acl::OPEN], at);
    (1..200).for_each(|at| add(&world, at));
    for at in 200..300 {
        add(&world, at);
        world.ask(at, OpCode::GetChildren, &ReadRequest { path: "/".into(), watch: false });
        world.stream.take_in(NOW, &mut world.driver).unwrap();
    }
    assert!(world.unread_bytes() < 1_700_000, "the least that a list counts for, a hundred times");
}

/// To look at all that is unread may take as long as a thousand reads.
#[test]
fn a_long_answer_that_is_not_copied_is_no_reason_to_look_at_all_connections() {
    let mut world =
        World::new(Limits { unread_bytes_of_all: 800_000, ..Limits::default() }, 200_000);
    for xid in 1..=5 {
        world.get(xid);
        world.stream.take_in(NOW, &mut world.driver).unwrap();
    }
    assert_eq!(world.driver.counters().unread_bytes, 0, "as when it was last looked at");
}
