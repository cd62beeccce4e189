//! Reads that stand for thousands: made in pieces, of one moment, and freed by somebody else.

#![allow(clippy::unwrap_used)]

use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use jute::data::Acl;
use jute::multi::{MultiOp, MultiRequest, MultiResponse, MultiResult};
use jute::request::{PathRequest, ReadRequest, xid};
use jute::response::{ListResponse, ReplyHeader};
use jute::txn::{CreateTxn, DeleteTxn, SetDataTxn, Txn, TxnHeader};
use jute::{Decode, Encode, ErrorCode, OpCode, Reader};
use replica::shard::{Limits, Micros};
use replica::{Changes, Client, ConnectionId, SessionId, Shard, ShardId, ShardOutput};
use testkit::frames;
use tree::{ApplyMode, DataTree};
use zab::Zxid;

/// A shard with six clients, each with the session of its number; the last is on another host.
struct World {
    shard: Shard,
    tree: DataTree,
}

impl World {
    fn new() -> Self {
        let shard = Shard::new(ShardId(0), Limits::default(), None);
        let mut world = Self { shard, tree: DataTree::new(0) };
        world.hear(ShardOutput::Serving { mark: 0 });
        for number in 1..=6 {
            let client = Client { shard: ShardId(0), connection: ConnectionId(number) };
            let host = if number < 6 { 1 } else { 2 };
            world.shard.open(client.connection, IpAddr::V4(Ipv4Addr::new(127, 0, 0, host)));
            world.receive(number, frames::connect());
            let (session, password) = (SessionId(number.cast_signed()), [0; 16]);
            world.hear(ShardOutput::Established { client, session, timeout_ms: 1000, password });
            world.told(number);
        }
        world.set_root(&[1; 900]);
        world
    }

    fn hear(&mut self, output: ShardOutput) {
        self.shard.begin_batch();
        self.shard.on_core(Micros(0), &self.tree, output);
    }

    fn receive(&mut self, client: u64, mut bytes: BytesMut) {
        self.shard.receive(Micros(0), &self.tree, ConnectionId(client), &mut bytes).unwrap();
    }

    fn ask(&mut self, client: u64, op: OpCode, body: &impl Encode) {
        let mut bytes = BytesMut::new();
        frames::ask(1, op, body, &mut bytes);
        self.receive(client, bytes);
    }

    fn read_root(&mut self, client: u64, times: usize) {
        let ops = vec![MultiOp::GetData(ReadRequest { path: "/".into(), watch: false }); times];
        self.ask(client, OpCode::MultiRead, &MultiRequest { ops });
    }

    /// A transaction of the first client's.
    fn commit(&mut self, op: OpCode, txn: &Txn<'_>) {
        let (zxid, mut changes) = (self.tree.last_zxid() + 1, Vec::new());
        let header = TxnHeader { client_id: 1, cxid: 1, zxid, time_ms: 0, op };
        self.tree.apply(&header, txn, ApplyMode::Live, &mut changes);
        self.hear(ShardOutput::Applied { zxid: Zxid(zxid), changes: Changes::take(&mut changes) });
    }

    fn set_root(&mut self, data: &[u8]) {
        let set = SetDataTxn { path: "/", data: Some(data), version: 1 };
        self.commit(OpCode::SetData, &Txn::SetData(set));
    }

    fn create_ephemerals(&mut self, count: i32) -> Vec<String> {
        let paths = Vec::from_iter((0..count).map(|number| format!("/{number:05}")));
        for (path, parent_cversion) in paths.iter().zip(1..) {
            let acl = vec![Acl::OPEN];
            let create = CreateTxn { path, data: None, acl, ephemeral: true, parent_cversion };
            self.commit(OpCode::Create, &Txn::Create(create));
        }
        paths
    }

    fn delete(&mut self, path: &str) {
        self.commit(OpCode::Delete, &Txn::Delete(DeleteTxn { path }));
    }

    /// Makes all that waits; in how many pieces.
    fn finish(&mut self) -> usize {
        let mut pieces = 0;
        while self.shard.is_making() {
            self.shard.make_piece(&self.tree);
            pieces += 1;
        }
        pieces
    }

    fn told(&mut self, client: u64) -> Vec<(ReplyHeader, Bytes)> {
        let mut taken = BytesMut::new();
        self.shard.give_out(ConnectionId(client), frames::socket(&mut taken)).unwrap();
        frames::told(taken)
    }
}

/// The first byte of each value in the answer to a `multiRead`.
fn values(answer: &[u8]) -> Vec<u8> {
    let first = |result: &MultiResult<'_>| match result {
        MultiResult::GetData(it) => it.data.unwrap()[0],
        other => panic!("{other:?}"),
    };
    MultiResponse::decode(&mut Reader::new(answer)).unwrap().results.iter().map(first).collect()
}

#[test]
fn a_long_answer_is_made_in_pieces_and_shows_one_moment() {
    let mut world = World::new();
    world.read_root(1, 7500);
    assert_eq!(world.told(1), []);
    world.set_root(&[2]);
    assert!(world.finish() > 30);
    let [(header, answer)] = &world.told(1)[..] else { panic!() };
    assert_eq!((header.zxid, values(answer)), (1, vec![1; 7500]));
    assert!(world.shard.standing(ConnectionId(1)).may_receive);
}

#[test]
fn what_was_said_before_leaves_and_events_of_later_changes_wait_behind_it() {
    let mut world = World::new();
    world.ask(1, OpCode::Exists, &ReadRequest { path: "/".into(), watch: true });
    world.read_root(1, 1000);
    world.set_root(&[2]);
    assert_eq!(world.told(1).len(), 1);
    assert!(!world.shard.standing(ConnectionId(1)).has_output, "nothing that could be written");
    world.finish();
    let order = Vec::from_iter(world.told(1).iter().map(|(header, _)| (header.xid, header.zxid)));
    assert_eq!(order, [(1, 1), (xid::NOTIFICATION, 2)]);
}

/// Each keeps a tree of its own, and with it all that is replaced.
#[test]
fn one_is_made_at_a_time_and_short_ones_do_not_wait_for_it() {
    let mut world = World::new();
    world.read_root(1, 1000);
    world.read_root(2, 1000);
    world.set_root(&[2; 900]);
    world.read_root(3, 10);
    assert_eq!(values(&world.told(3)[0].1), [2; 10]);
    world.finish();
    assert_eq!([1, 2].map(|client| values(&world.told(client)[0].1)), [[1; 1000], [2; 1000]]);
}

#[test]
fn who_asks_for_some_pieces_does_not_wait_for_all_of_those_who_ask_for_many() {
    let mut world = World::new();
    world.ask(1, OpCode::Exists, &ReadRequest { path: "/".into(), watch: true });
    (1..=2).for_each(|client| world.read_root(client, 15_000));
    world.read_root(3, 500);
    world.set_root(&[2; 900]);
    (0..120).for_each(|_| world.shard.make_piece(&world.tree));
    assert_eq!(world.told(3).len(), 1, "after one of them, which takes 87 pieces");
    world.finish();
    let [_, (event, _), (_, answer)] = &world.told(1)[..] else { panic!() };
    assert_eq!((event.xid, values(answer)), (xid::NOTIFICATION, vec![2; 15_000]), "begun anew");
    assert_eq!(world.told(2).len(), 1);
}

#[test]
fn nor_do_those_who_ask_for_some_keep_the_others_waiting_for_ever() {
    let mut world = World::new();
    world.read_root(1, 15_000);
    let has_answer = |world: &mut World| {
        for client in [2, 3] {
            world.told(client);
            if world.shard.standing(ConnectionId(client)).may_receive {
                world.read_root(client, 500);
            }
        }
        world.shard.make_piece(&world.tree);
        !world.told(1).is_empty()
    };
    assert!((0..200).any(|_| has_answer(&mut world)));
}

#[test]
fn addresses_take_turns() {
    for results in [500, 5000] {
        let mut world = World::new();
        (1..=6).for_each(|client| world.read_root(client, results));
        while world.told(6).is_empty() {
            world.shard.make_piece(&world.tree);
        }
        assert_eq!(world.told(5), [], "{results}");
    }
}

#[test]
fn who_waits_for_a_long_answer_takes_no_credit_from_writers() {
    let mut world = World::new();
    (1..=2).for_each(|client| world.read_root(client, 1000));
    assert_eq!(world.shard.counters().outstanding_bytes, 0);
}

#[test]
fn the_line_goes_on_whoever_leaves_it() {
    for gone in [&[1][..], &[2], &[1, 2]] {
        let mut world = World::new();
        (1..=3).for_each(|client| world.read_root(client, 1000));
        gone.iter().for_each(|client| world.shard.closed(ConnectionId(*client)));
        world.finish();
        assert_eq!(world.told(3).len(), 1, "{gone:?}");
    }
}

#[test]
fn the_next_in_line_does_not_begin_with_a_tree_that_may_not_be_read() {
    let mut world = World::new();
    world.ask(2, OpCode::Exists, &ReadRequest { path: "/".into(), watch: true });
    (1..=2).for_each(|client| world.read_root(client, 1000));
    let changes = Changes::take(&mut frames::change_root(&mut world.tree, 2));
    world.finish();
    assert_eq!(world.told(2).len(), 1, "only the answer to `exists`");
    world.hear(ShardOutput::Applied { zxid: Zxid(2), changes });
    world.finish();
    let order = Vec::from_iter(world.told(2).iter().map(|(header, _)| (header.xid, header.zxid)));
    assert_eq!(order, [(xid::NOTIFICATION, 2), (1, 2)]);
}

#[test]
fn an_answer_that_is_refused_half_way_leaves_no_memory_behind() {
    let mut world = World::new();
    world.read_root(1, 20_000);
    world.finish();
    world.shard.close_greediest(&world.tree);
    assert!(world.shard.counters().unread_bytes < 1000);
    assert_eq!(world.told(1)[0].0.err, ErrorCode::MarshallingError.code());
    assert_eq!(world.shard.counters().answers_refused, 1);
}

#[test]
fn many_ephemerals_are_listed_in_pieces_as_they_were() {
    let mut world = World::new();
    let paths = world.create_ephemerals(25_000);
    world.ask(1, OpCode::GetEphemerals, &PathRequest { path: "/1".into() });
    world.delete("/19999");
    assert_eq!(world.finish(), 3);
    let told = world.told(1);
    let list = ListResponse::decode(&mut Reader::new(&told[0].1)).unwrap();
    assert_eq!(list.items, paths[10_000..20_000]);
}

/// Who frees the last name frees all that were deleted: a tenth of a second for a million.
#[test]
fn what_a_reader_alone_has_kept_is_left_to_the_caller_to_free() {
    let ends: [fn(&mut World); 2] =
        [|world| drop(world.told(1)), |world| world.shard.closed(ConnectionId(1))];
    for end in ends {
        let mut world = World::new();
        let paths = world.create_ephemerals(3000);
        let name = Arc::downgrade(world.tree.ephemerals_of(1).next().unwrap());
        world.ask(1, OpCode::GetChildren, &ReadRequest { path: "/".into(), watch: false });
        paths.iter().for_each(|path| world.delete(path));
        end(&mut world);
        world.shard.close_greediest(&world.tree);
        assert!(name.strong_count() > 0);
        drop(world.shard.take_litter());
        assert_eq!(name.strong_count(), 0);
    }
}

#[test]
fn so_is_the_tree_of_a_long_answer() {
    let mut world = World::new();
    let value = Arc::downgrade(world.tree.get("/").unwrap().shared_data().unwrap());
    world.read_root(1, 1000);
    world.set_root(&[2]);
    world.finish();
    assert!(value.strong_count() > 0);
    drop(world.shard.take_litter());
    assert_eq!(value.strong_count(), 0);
}
