//! Tests large reads: they run in chunks, see one consistent state, and leave freeing to the
//! caller.

use std::net::{IpAddr, Ipv4Addr};

use bytes::{Bytes, BytesMut};
use jute::data::Acl;
use jute::multi::{MultiOp, MultiRequest, MultiResponse, MultiResult};
use jute::request::{PathRequest, ReadRequest, xid};
use jute::response::{ListResponse, ReplyHeader};
use jute::txn::{CreateTxn, DeleteTxn, SetDataTxn, Txn, TxnHeader};
use jute::{Decode, Encode, OpCode, Reader};
use replica::shard::{Limits, Micros};
use replica::{Changes, Client, ConnectionId, Outcome, SessionId, Shard, ShardId, ShardOutput};
use testkit::frames;
use tree::{ApplyMode, DataTree};
use zab::Zxid;

/// A shard with six clients, whose session ids equal their numbers. The last client has a different
/// IP.
struct Fixture {
    shard: Shard,
    tree: DataTree,
}

impl Fixture {
    fn new() -> Self {
        Self::with(Limits::default())
    }

    fn with(limits: Limits) -> Self {
        let shard = Shard::new(ShardId(0), limits, None);
        let mut fixture = Self { shard, tree: DataTree::new(0) };
        fixture.on_core(ShardOutput::Serving { generation: 0 });
        for number in 1..=6 {
            let client = Client { shard: ShardId(0), connection: ConnectionId(number) };
            let host = if number < 6 { 1 } else { 2 };
            fixture.shard.open(client.connection, IpAddr::V4(Ipv4Addr::new(127, 0, 0, host)));
            fixture.receive(number, frames::connect());
            let (session, password) = (SessionId(number.cast_signed()), [0; 16]);
            fixture.on_core(ShardOutput::Established {
                client,
                session,
                timeout_ms: 1000,
                password,
            });
            fixture.responses(number);
        }
        fixture.set_root(&[1; 900]);
        fixture
    }

    fn on_core(&mut self, output: ShardOutput) {
        self.shard.begin_batch();
        self.shard.on_core(Micros(0), &self.tree, output);
    }

    fn receive(&mut self, client: u64, mut bytes: BytesMut) {
        self.shard.receive(Micros(0), &self.tree, ConnectionId(client), &mut bytes).unwrap();
    }

    fn request(&mut self, client: u64, op: OpCode, body: &impl Encode) {
        let mut bytes = BytesMut::new();
        frames::push_request(1, op, body, &mut bytes);
        self.receive(client, bytes);
    }

    fn read_root(&mut self, client: u64, times: usize) {
        let ops = vec![MultiOp::GetData(ReadRequest { path: "/".into(), watch: false }); times];
        self.request(client, OpCode::MultiRead, &MultiRequest { ops });
    }

    /// Commits a transaction of the first client.
    fn commit(&mut self, op: OpCode, txn: &Txn<'_>) {
        let (zxid, mut changes) = (self.tree.last_zxid() + 1, Vec::new());
        let header = TxnHeader { client_id: 1, cxid: 1, zxid, time_ms: 0, op };
        self.tree.apply(&header, txn, ApplyMode::Live, &mut changes);
        self.on_core(ShardOutput::Applied {
            zxid: Zxid(zxid),
            changes: Changes::take(&mut changes),
        });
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

    /// Runs all large reads to completion. Returns the number of chunks.
    fn finish(&mut self) -> usize {
        let mut chunks = 0;
        while self.shard.has_active_read() {
            self.shard.run_read_chunk(&self.tree);
            chunks += 1;
        }
        chunks
    }

    fn responses(&mut self, client: u64) -> Vec<(ReplyHeader, Bytes)> {
        let mut taken = BytesMut::new();
        self.shard.flush(ConnectionId(client), frames::socket(&mut taken)).unwrap();
        frames::decode_replies(taken)
    }
}

/// Returns the first byte of each value in a `multiRead` response.
fn values(response: &[u8]) -> Vec<u8> {
    let first = |result: &MultiResult<'_>| match result {
        MultiResult::GetData(it) => it.data.unwrap()[0],
        other => panic!("{other:?}"),
    };
    MultiResponse::decode(&mut Reader::new(response)).unwrap().results.iter().map(first).collect()
}

#[test]
fn large_read_runs_in_chunks_against_one_snapshot() {
    let mut fixture = Fixture::new();
    fixture.read_root(1, 7500);
    assert_eq!(fixture.responses(1), []);
    fixture.set_root(&[2]);
    assert!(fixture.finish() > 30);
    let [(header, response)] = &fixture.responses(1)[..] else { panic!() };
    assert_eq!((header.zxid, values(response)), (1, vec![1; 7500]));
    assert!(fixture.shard.status(ConnectionId(1)).may_receive);
}

#[test]
fn large_read_behind_another_request_is_measured_once_from_arrival_to_end() {
    let mut fixture = Fixture::new();
    fixture.request(1, OpCode::Sync, &PathRequest { path: "/".into() });
    fixture.read_root(1, 7500);
    let client = Client { shard: ShardId(0), connection: ConnectionId(1) };
    let reply = ShardOutput::Reply { client, xid: 1, zxid: Zxid(1), outcome: Outcome::Synced };
    fixture.shard.begin_batch();
    fixture.shard.on_core(Micros(300), &fixture.tree, reply);
    fixture.shard.resume(Micros(5000), &fixture.tree);
    assert!(fixture.finish() > 0);
    let latencies = fixture.shard.operation_latencies().used();
    let totals = Vec::from_iter(latencies.map(|(name, it)| (name, it.count(), it.sum_us())));
    assert_eq!(totals, [("create_session", 6, 0), ("sync", 1, 300), ("multi_read", 1, 5000)]);
}

#[test]
fn large_read_delays_later_events_but_not_earlier_output() {
    let mut fixture = Fixture::new();
    fixture.request(1, OpCode::Exists, &ReadRequest { path: "/".into(), watch: true });
    fixture.read_root(1, 1000);
    fixture.set_root(&[2]);
    assert_eq!(fixture.responses(1).len(), 1);
    assert!(!fixture.shard.status(ConnectionId(1)).has_output, "no output is ready behind the gap");
    fixture.finish();
    let order =
        Vec::from_iter(fixture.responses(1).iter().map(|(header, _)| (header.xid, header.zxid)));
    assert_eq!(order, [(1, 1), (xid::NOTIFICATION, 2)]);
}

/// Each large read holds its own frozen tree, which retains all overwritten values.
#[test]
fn large_reads_run_one_at_a_time_without_blocking_small_reads() {
    let mut fixture = Fixture::new();
    fixture.read_root(1, 1000);
    fixture.read_root(2, 1000);
    fixture.set_root(&[2; 900]);
    fixture.read_root(3, 10);
    assert_eq!(values(&fixture.responses(3)[0].1), [2; 10]);
    fixture.finish();
    assert_eq!(
        [1, 2].map(|client| values(&fixture.responses(client)[0].1)),
        [[1; 1000], [2; 1000]]
    );
}

#[test]
fn medium_read_does_not_wait_for_all_large_reads() {
    let mut fixture = Fixture::new();
    fixture.request(1, OpCode::Exists, &ReadRequest { path: "/".into(), watch: true });
    (1..=2).for_each(|client| fixture.read_root(client, 15_000));
    fixture.read_root(3, 500);
    fixture.set_root(&[2; 900]);
    (0..120).for_each(|_| fixture.shard.run_read_chunk(&fixture.tree));
    assert_eq!(
        fixture.responses(3).len(),
        1,
        "answered after one large read, which takes 87 chunks"
    );
    fixture.finish();
    let [_, (event, _), (_, response)] = &fixture.responses(1)[..] else { panic!() };
    assert_eq!(
        (event.xid, values(response)),
        (xid::NOTIFICATION, vec![2; 15_000]),
        "the requeued read restarted"
    );
    assert_eq!(fixture.responses(2).len(), 1);
}

#[test]
fn medium_reads_do_not_starve_large_reads() {
    let mut fixture = Fixture::new();
    fixture.read_root(1, 15_000);
    let has_response = |fixture: &mut Fixture| {
        for client in [2, 3] {
            fixture.responses(client);
            if fixture.shard.status(ConnectionId(client)).may_receive {
                fixture.read_root(client, 500);
            }
        }
        fixture.shard.run_read_chunk(&fixture.tree);
        !fixture.responses(1).is_empty()
    };
    assert!((0..200).any(|_| has_response(&mut fixture)));
}

#[test]
fn large_reads_are_served_round_robin_by_ip() {
    for results in [500, 5000] {
        let mut fixture = Fixture::new();
        (1..=6).for_each(|client| fixture.read_root(client, results));
        while fixture.responses(6).is_empty() {
            fixture.shard.run_read_chunk(&fixture.tree);
        }
        assert_eq!(fixture.responses(5), [], "{results}");
    }
}

#[test]
fn queued_large_reads_count_as_outstanding_bytes() {
    let mut fixture = Fixture::new();
    (1..=2).for_each(|client| fixture.read_root(client, 1000));
    assert_eq!(fixture.shard.counters().outstanding_bytes, 2 * (8 + 1000 * 15 + 9));
}

#[test]
fn queue_advances_when_connections_close() {
    for gone in [&[1][..], &[2], &[1, 2]] {
        let mut fixture = Fixture::new();
        (1..=3).for_each(|client| fixture.read_root(client, 1000));
        gone.iter().for_each(|client| fixture.shard.closed(ConnectionId(*client)));
        fixture.finish();
        assert_eq!(fixture.responses(3).len(), 1, "{gone:?}");
    }
}

#[test]
fn queued_read_waits_until_the_tree_is_readable() {
    let mut fixture = Fixture::new();
    fixture.request(2, OpCode::Exists, &ReadRequest { path: "/".into(), watch: true });
    (1..=2).for_each(|client| fixture.read_root(client, 1000));
    let changes = Changes::take(&mut frames::change_root(&mut fixture.tree, 2));
    fixture.finish();
    assert_eq!(fixture.responses(2).len(), 1, "only the response to `exists`");
    fixture.on_core(ShardOutput::Applied { zxid: Zxid(2), changes });
    fixture.finish();
    let order =
        Vec::from_iter(fixture.responses(2).iter().map(|(header, _)| (header.xid, header.zxid)));
    assert_eq!(order, [(xid::NOTIFICATION, 2), (1, 2)]);
}

#[test]
fn response_that_outgrows_the_budget_is_abandoned_while_it_is_built() {
    let mut fixture = Fixture::with(Limits { connection_bytes: 1 << 20, ..Limits::default() });
    fixture.read_root(1, 20_000);
    fixture.read_root(2, 500);
    assert!(fixture.finish() < 15);
    assert!(fixture.shard.is_closing(ConnectionId(1)));
    assert_eq!([1, 2].map(|client| fixture.responses(client).len()), [0, 1]);
}

#[test]
fn multi_read_of_znodes_with_long_acls_is_answered() {
    let mut fixture = Fixture::new();
    let (acl, data) = (vec![Acl::OPEN; 1500], Some(&[3][..]));
    let create = CreateTxn { path: "/a", data, acl, ephemeral: false, parent_cversion: 1 };
    fixture.commit(OpCode::Create, &Txn::Create(create));
    let ops = vec![MultiOp::GetData(ReadRequest { path: "/a".into(), watch: false }); 1000];
    fixture.request(1, OpCode::MultiRead, &MultiRequest { ops });
    fixture.finish();
    assert_eq!(values(&fixture.responses(1)[0].1), [3; 1000]);
}

#[test]
fn get_ephemerals_runs_in_chunks_against_one_snapshot() {
    let mut fixture = Fixture::new();
    let paths = fixture.create_ephemerals(25_000);
    fixture.request(1, OpCode::GetEphemerals, &PathRequest { path: "/1".into() });
    fixture.delete("/19999");
    assert_eq!(fixture.finish(), 3);
    let responses = fixture.responses(1);
    let list = ListResponse::decode(&mut Reader::new(&responses[0].1)).unwrap();
    assert_eq!(list.items, paths[10_000..20_000]);
}

/// Dropping the last reference frees all deleted names, which takes milliseconds for a million.
#[test]
fn child_list_retained_by_a_reader_is_dropped_by_the_caller() {
    let ends: [fn(&mut Fixture); 2] =
        [|fixture| drop(fixture.responses(1)), |fixture| fixture.shard.closed(ConnectionId(1))];
    for (end, is_listed) in ends.into_iter().flat_map(|end| [(end, true), (end, false)]) {
        let mut fixture = Fixture::new();
        let paths = fixture.create_ephemerals(3000);
        let op = if is_listed { OpCode::GetChildren } else { OpCode::Exists };
        fixture.request(1, op, &ReadRequest { path: "/".into(), watch: false });
        paths.iter().for_each(|path| fixture.delete(path));
        end(&mut fixture);
        fixture.shard.on_timer(&fixture.tree);
        assert_eq!(fixture.shard.take_deferred_drop().is_some(), is_listed);
    }
}

#[test]
fn frozen_tree_of_a_large_read_is_dropped_by_the_caller() {
    let mut fixture = Fixture::new();
    fixture.read_root(1, 1000);
    fixture.set_root(&[2]);
    fixture.finish();
    assert_eq!(fixture.tree.frozen_count(), 1);
    drop(fixture.shard.take_deferred_drop());
    assert_eq!(fixture.tree.frozen_count(), 0);
}
