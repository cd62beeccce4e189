//! Tests that watches and events are never refused or lost, and that the shards close a connection
//! only when they exceed their shared memory budget.

use std::sync::mpsc::{Receiver, channel};

use bytes::BytesMut;
use jute::request::{AddWatchRequest, ReadRequest, SetWatches, xid};
use jute::{Encode, ErrorCode, OpCode};
use replica::shard::{Limits, Received, SharedUsage};
use replica::{Changes, ConnectionId, Shard, ShardId, ShardOutput};
use testkit::frames;
use zab::Zxid;

use crate::shard_fixture::{ShardFixture, empty_tree};

#[derive(Clone, Copy)]
struct Client {
    shard: usize,
    /// The id of the connection and of the session.
    number: u64,
}

/// The shards of one server.
struct Fixture {
    shards: Vec<ShardFixture>,
    /// The shards that another shard has woken.
    woken: Receiver<usize>,
}

impl Fixture {
    fn new(count: u16, limits: Limits) -> Self {
        let tree = empty_tree();
        let (wake, woken) = channel();
        let usage = SharedUsage::waking(count.into(), move |shard| wake.send(shard).unwrap());
        let start = |id| {
            let shard = Shard::sharing(ShardId(id), limits, None, usage.clone());
            ShardFixture::serving(ShardId(id), shard, tree.clone())
        };
        Self { shards: (0..count).map(start).collect(), woken }
    }

    fn with_budget(count: u16, connection_bytes: usize) -> Self {
        Self::new(count, Limits { connection_bytes, ..Limits::default() })
    }

    fn connect(&mut self, shard: usize, number: u64) -> Client {
        self.shards[shard].connect(number);
        Client { shard, number }
    }

    /// Sends a request, and runs all of its chunks.
    fn request(&mut self, client: Client, op: OpCode, body: &impl Encode) {
        let shard = &mut self.shards[client.shard];
        let mut input = BytesMut::new();
        frames::push_request(1, op, body, &mut input);
        while shard.receive(client.number, &mut input) == Ok(Received::Partial)
            || shard.status(client.number).has_runnable_reads
        {}
    }

    /// Sends the first `bytes` of a frame of 900 kB.
    fn start_upload(&mut self, client: Client, bytes: usize) {
        let mut input = BytesMut::from(&900_000_i32.to_be_bytes()[..]);
        input.resize(bytes, 0);
        self.shards[client.shard].receive(client.number, &mut input).unwrap();
    }

    /// Returns the xid and the error code of each frame since the last call.
    fn frames(&mut self, client: Client) -> Vec<(i32, i32)> {
        self.shards[client.shard].errors(client.number)
    }

    /// Sets `count` watches of about 10 kB each, on paths that no other client watches.
    fn watch(&mut self, client: Client, count: usize) {
        for number in 0..count {
            let path = format!("/{}-{number:09800}", client.number);
            self.request(
                client,
                OpCode::Exists,
                &ReadRequest { path: (&path).into(), watch: true },
            );
            let frames = self.frames(client);
            assert!(frames.iter().all(|frame| *frame == (1, ErrorCode::NoNode.code())));
        }
    }

    /// Applies one transaction that changes the root `count` times.
    fn change_root(&mut self, count: usize) {
        let tree = &self.shards[0].tree;
        let zxid = tree.read().last_zxid() + 1;
        let change = frames::change_root(&mut tree.write(), zxid).remove(0);
        for shard in &mut self.shards {
            let changes = Changes::take(&mut vec![change.clone(); count]);
            shard.on_core(ShardOutput::Applied { zxid: Zxid(zxid), changes });
            shard.drain_backlog();
        }
    }

    /// Runs each timer twice. Returns the sessions that were closed since the last call.
    fn closed(&mut self) -> Vec<i64> {
        for _ in 0..2 {
            self.shards.iter_mut().for_each(ShardFixture::on_timer);
        }
        let closed = self.shards.iter_mut().flat_map(|it| it.shard.take_closed_for_memory());
        closed.map(|it| it.session.0).collect()
    }
}

#[test]
fn one_connection_may_use_the_budget_of_all_shards() {
    let mut fixture = Fixture::with_budget(31, 1_000_000);
    let client = fixture.connect(7, 1);
    fixture.watch(client, 95);
    assert_eq!((fixture.closed(), fixture.shards[7].shard.counters().watches), (vec![], 95));
}

#[test]
fn connections_borrow_half_of_the_memory_that_the_tree_does_not_use() {
    let limits = Limits { connection_bytes: 100_000, tree_bytes: 1_000_000, ..Limits::default() };
    let mut fixture = Fixture::new(1, limits);
    let client = fixture.connect(0, 1);
    fixture.watch(client, 55);
    assert_eq!(fixture.closed(), []);
    fixture.watch(client, 62);
    assert_eq!(fixture.closed(), [1]);
}

#[test]
fn largest_holder_on_any_shard_is_the_only_one_closed() {
    let mut fixture = Fixture::with_budget(3, 1_000_000);
    let [largest, small, growing] =
        [(2, 1), (0, 2), (1, 3)].map(|(at, id)| fixture.connect(at, id));
    fixture.watch(largest, 60);
    fixture.watch(small, 5);
    assert_eq!(fixture.closed(), []);
    fixture.watch(growing, 50);
    assert_eq!(fixture.closed(), [1]);
    // The watches of the closed connection are still in the table.
    assert_eq!((fixture.closed(), fixture.shards[2].shard.counters().watches), (vec![], 60));
}

#[test]
fn watches_are_bounded_without_the_timer() {
    let mut fixture = Fixture::with_budget(1, 1_000_000);
    let client = fixture.connect(0, 1);
    fixture.watch(client, 300);
    let counters = fixture.shards[0].shard.counters();
    assert!((100..120).contains(&counters.watches), "{} watches", counters.watches);
    assert_eq!(counters.closed_for_memory, 1);
}

#[test]
fn partial_request_counts_as_held_memory() {
    let mut fixture = Fixture::with_budget(1, 1_000_000);
    let [watcher, uploader] = [1, 2].map(|number| fixture.connect(0, number));
    fixture.watch(watcher, 40);
    fixture.start_upload(uploader, 700_000);
    assert_eq!(fixture.closed(), [2]);
}

#[test]
fn shards_get_permits_for_large_uploads_in_turn() {
    let mut fixture = Fixture::new(15, Limits { upload_bytes: 1, ..Limits::default() });
    let clients = [(9, 1), (5, 2), (9, 3), (2, 4)].map(|(at, id)| fixture.connect(at, id));
    for client in clients {
        fixture.start_upload(client, 100_000);
    }
    for Client { shard, number } in clients {
        let holders = (0..15).filter(|it| fixture.shards[*it].shard.counters().upload_bytes > 0);
        assert_eq!(Vec::from_iter(holders), [shard]);
        fixture.shards[shard].shard.closed(ConnectionId(number));
        for woken in fixture.woken.try_iter() {
            fixture.shards[woken].resume();
        }
    }
}

#[test]
fn output_that_was_sent_closes_no_connection_of_another_shard() {
    let mut fixture = Fixture::with_budget(2, 4 << 20);
    for client in [1, 2].map(|number| fixture.connect(0, number)) {
        fixture.request(client, OpCode::AddWatch, &AddWatchRequest { path: "/".into(), mode: 1 });
    }
    fixture.change_root(40_000);
    for number in [1, 2] {
        assert_eq!(fixture.frames(Client { shard: 0, number }).len(), 40_001);
    }
    assert!(fixture.shards[0].shard.has_freed_memory());
    fixture.shards[0].resume();
    let other = fixture.connect(1, 3);
    fixture.watch(other, 300);
    assert_eq!(fixture.closed(), []);
}

#[test]
fn watches_are_restored_without_events_when_the_budget_is_full() {
    let mut fixture = Fixture::with_budget(1, 1_000_000);
    let [largest, returning] = [1, 2].map(|number| fixture.connect(0, number));
    fixture.watch(largest, 95);
    let paths: Vec<_> = (0..2000).map(|number| format!("/missing-{number}")).collect();
    let exist = Some(paths.iter().map(Into::into).collect());
    let (data, child) = (Some(Vec::new()), Some(vec!["/".into()]));
    fixture.request(
        returning,
        OpCode::SetWatches,
        &SetWatches { relative_zxid: 0, data, exist, child },
    );
    assert_eq!((fixture.frames(returning), fixture.closed()), (vec![(1, 0)], vec![1]));
    assert_eq!(fixture.shards[0].shard.counters().watches, 95 + 2001);
}

#[test]
fn recursive_watches_are_accepted_at_any_depth() {
    let mut fixture = Fixture::new(1, Limits::default());
    for number in 1..=12 {
        let client = fixture.connect(0, number);
        for path in (1..=600).map(|depth| "/a".repeat(depth)) {
            fixture.request(
                client,
                OpCode::AddWatch,
                &AddWatchRequest { path: (&path).into(), mode: 1 },
            );
        }
        assert_eq!(fixture.frames(client), [(1, 0); 600]);
    }
}

#[test]
fn paused_watcher_gets_all_events_until_the_budget_is_exceeded() {
    let mut fixture = Fixture::with_budget(1, 6 << 20);
    let client = fixture.connect(0, 1);
    fixture.request(client, OpCode::AddWatch, &AddWatchRequest { path: "/".into(), mode: 1 });
    fixture.frames(client);
    (0..150).for_each(|_| fixture.change_root(1000));
    assert_eq!(fixture.closed(), []);
    assert!(fixture.frames(client) == vec![(xid::NOTIFICATION, 0); 150_000]);
    fixture.change_root(250_000);
    assert_eq!((fixture.closed(), fixture.frames(client)), (vec![1], vec![]));
}
