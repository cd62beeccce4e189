//! Tests large reads: they run in chunks, see one consistent state, and leave freeing to the
//! caller.

use std::convert::Infallible;
use std::net::Ipv4Addr;

use bytes::BytesMut;
use jute::data::Acl;
use jute::multi::{MultiOp, MultiRequest, MultiResponse, MultiResult};
use jute::request::{PathRequest, ReadRequest, xid};
use jute::response::ListResponse;
use jute::txn::{CreateTxn, DeleteTxn, Txn};
use jute::{Decode, OpCode, Reader};
use replica::shard::{Limits, Micros};
use replica::{ConnectionId, Outcome, SessionId};
use testkit::frames;

use crate::shard_fixture::ShardFixture;

fn six_clients() -> ShardFixture {
    six_clients_within(Limits::default())
}

/// Returns a shard with the clients 1 to 6, of which the last has a different IP.
fn six_clients_within(limits: Limits) -> ShardFixture {
    let mut fixture = ShardFixture::new(limits);
    (1..=5).for_each(|client| fixture.connect(client));
    fixture.open(6, Ipv4Addr::new(127, 0, 0, 2));
    fixture.establish(6, SessionId(6));
    fixture.commit_data("/", &[1; 900]);
    fixture
}

impl ShardFixture {
    fn read_root(&mut self, client: u64, times: usize) {
        let ops = vec![MultiOp::GetData(ReadRequest { path: "/".into(), watch: false }); times];
        self.request(client, 1, OpCode::MultiRead, &MultiRequest { ops });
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
fn long_values_arrive_whole_through_a_socket_that_is_often_full() {
    let mut fixture = six_clients();
    let data = Vec::from_iter((0..700_001_u32).map(|it| (it % 251) as u8));
    fixture.commit_data("/", &data);
    for socket_bytes in [1_000, 100_000, usize::MAX] {
        for xid in 1..=2 {
            let read = ReadRequest { path: "/".into(), watch: false };
            fixture.request(1, xid, OpCode::GetData, &read);
        }
        let mut output = BytesMut::new();
        while fixture.status(1).has_output {
            let mut room = socket_bytes;
            let Ok(_) = fixture.shard.flush(ConnectionId(1), |bytes| {
                let taken = bytes.len().min(room);
                room -= taken;
                output.extend_from_slice(&bytes[..taken]);
                Ok::<_, Infallible>(taken)
            });
        }
        let responses = frames::decode_replies(output);
        assert_eq!(responses.len(), 2);
        assert!(responses.iter().all(|(_, body)| body[4..][..data.len()] == data));
    }
}

#[test]
fn large_read_runs_in_chunks_against_one_snapshot() {
    let mut fixture = six_clients();
    fixture.read_root(1, 7500);
    assert_eq!(fixture.responses(1), []);
    fixture.commit_data("/", &[2]);
    assert!(fixture.finish_reads() > 30);
    let [(header, response)] = &fixture.responses(1)[..] else { panic!() };
    assert_eq!((header.zxid, values(response)), (1, vec![1; 7500]));
    assert!(fixture.status(1).may_receive);
}

#[test]
fn large_read_behind_another_request_is_measured_once_from_arrival_to_end() {
    let mut fixture = six_clients();
    fixture.request(1, 1, OpCode::Sync, &PathRequest { path: "/".into() });
    fixture.read_root(1, 7500);
    fixture.now = Micros(300);
    fixture.reply(1, 1, 1, Outcome::Synced);
    fixture.now = Micros(5000);
    fixture.resume();
    assert!(fixture.finish_reads() > 0);
    let latencies = fixture.shard.operation_latencies().used();
    let totals = Vec::from_iter(latencies.map(|(name, it)| (name, it.count(), it.sum_us())));
    assert_eq!(totals, [("create_session", 6, 0), ("sync", 1, 300), ("multi_read", 1, 5000)]);
}

#[test]
fn large_read_delays_later_events_but_not_earlier_output() {
    let mut fixture = six_clients();
    fixture.request(1, 1, OpCode::Exists, &ReadRequest { path: "/".into(), watch: true });
    fixture.read_root(1, 1000);
    fixture.commit_data("/", &[2]);
    assert_eq!(fixture.responses(1).len(), 1);
    assert!(!fixture.status(1).has_output, "no output is ready behind the gap");
    fixture.finish_reads();
    assert_eq!(fixture.zxids(1), [(1, 1), (xid::NOTIFICATION, 2)]);
}

/// Each large read holds its own frozen tree, which retains all overwritten values.
#[test]
fn large_reads_run_one_at_a_time_without_blocking_small_reads() {
    let mut fixture = six_clients();
    fixture.read_root(1, 1000);
    fixture.read_root(2, 1000);
    fixture.commit_data("/", &[2; 900]);
    fixture.read_root(3, 10);
    assert_eq!(values(&fixture.responses(3)[0].1), [2; 10]);
    fixture.finish_reads();
    assert_eq!(
        [1, 2].map(|client| values(&fixture.responses(client)[0].1)),
        [[1; 1000], [2; 1000]]
    );
}

#[test]
fn medium_read_does_not_wait_for_all_large_reads() {
    let mut fixture = six_clients();
    fixture.request(1, 1, OpCode::Exists, &ReadRequest { path: "/".into(), watch: true });
    (1..=2).for_each(|client| fixture.read_root(client, 15_000));
    fixture.read_root(3, 500);
    fixture.commit_data("/", &[2; 900]);
    (0..120).for_each(|_| fixture.run_read_chunk());
    assert_eq!(
        fixture.responses(3).len(),
        1,
        "answered after one large read, which takes 87 chunks"
    );
    fixture.finish_reads();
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
    let mut fixture = six_clients();
    fixture.read_root(1, 15_000);
    let has_response = |fixture: &mut ShardFixture| {
        for client in [2, 3] {
            fixture.responses(client);
            if fixture.status(client).may_receive {
                fixture.read_root(client, 500);
            }
        }
        fixture.run_read_chunk();
        !fixture.responses(1).is_empty()
    };
    assert!((0..200).any(|_| has_response(&mut fixture)));
}

#[test]
fn large_reads_are_served_round_robin_by_ip() {
    for results in [500, 5000] {
        let mut fixture = six_clients();
        (1..=6).for_each(|client| fixture.read_root(client, results));
        while fixture.responses(6).is_empty() {
            fixture.run_read_chunk();
        }
        assert_eq!(fixture.responses(5), [], "{results}");
    }
}

#[test]
fn queued_large_reads_count_as_outstanding_bytes() {
    let mut fixture = six_clients();
    (1..=2).for_each(|client| fixture.read_root(client, 1000));
    assert_eq!(fixture.shard.counters().outstanding_bytes, 2 * (8 + 1000 * 15 + 9));
}

#[test]
fn queue_advances_when_connections_close() {
    for gone in [&[1][..], &[2], &[1, 2]] {
        let mut fixture = six_clients();
        (1..=3).for_each(|client| fixture.read_root(client, 1000));
        gone.iter().for_each(|client| fixture.shard.closed(ConnectionId(*client)));
        fixture.finish_reads();
        assert_eq!(fixture.responses(3).len(), 1, "{gone:?}");
    }
}

#[test]
fn queued_read_waits_until_the_tree_is_readable() {
    let mut fixture = six_clients();
    fixture.request(2, 1, OpCode::Exists, &ReadRequest { path: "/".into(), watch: true });
    (1..=2).for_each(|client| fixture.read_root(client, 1000));
    let applied = fixture.change_root(2);
    fixture.finish_reads();
    assert_eq!(fixture.responses(2).len(), 1, "only the response to `exists`");
    fixture.on_core(applied);
    fixture.finish_reads();
    assert_eq!(fixture.zxids(2), [(xid::NOTIFICATION, 2), (1, 2)]);
}

#[test]
fn response_that_outgrows_the_budget_is_abandoned_while_it_is_built() {
    let mut fixture = six_clients_within(Limits { connection_bytes: 1 << 20, ..Limits::default() });
    fixture.read_root(1, 20_000);
    fixture.read_root(2, 500);
    assert!(fixture.finish_reads() < 15);
    assert!(fixture.is_closing(1));
    assert_eq!([1, 2].map(|client| fixture.responses(client).len()), [0, 1]);
}

#[test]
fn multi_read_of_znodes_with_long_acls_is_answered() {
    let mut fixture = six_clients();
    let (acl, data) = (vec![Acl::OPEN; 1500], Some(&[3][..]));
    let create = CreateTxn { path: "/a", data, acl, ephemeral: false, parent_cversion: 1 };
    fixture.commit(OpCode::Create, &Txn::Create(create));
    let ops = vec![MultiOp::GetData(ReadRequest { path: "/a".into(), watch: false }); 1000];
    fixture.request(1, 1, OpCode::MultiRead, &MultiRequest { ops });
    fixture.finish_reads();
    assert_eq!(values(&fixture.responses(1)[0].1), [3; 1000]);
}

#[test]
fn get_ephemerals_runs_in_chunks_against_one_snapshot() {
    let mut fixture = six_clients();
    let paths = fixture.create_ephemerals(25_000);
    fixture.request(1, 1, OpCode::GetEphemerals, &PathRequest { path: "/1".into() });
    fixture.delete("/19999");
    assert_eq!(fixture.finish_reads(), 3);
    let responses = fixture.responses(1);
    let list = ListResponse::decode(&mut Reader::new(&responses[0].1)).unwrap();
    assert_eq!(list.items, paths[10_000..20_000]);
}

/// Dropping the last reference frees all deleted names, which takes milliseconds for a million.
#[test]
fn child_list_retained_by_a_reader_is_dropped_by_the_caller() {
    let ends: [fn(&mut ShardFixture); 2] =
        [|fixture| drop(fixture.responses(1)), |fixture| fixture.shard.closed(ConnectionId(1))];
    for (end, is_listed) in ends.into_iter().flat_map(|end| [(end, true), (end, false)]) {
        let mut fixture = six_clients();
        let paths = fixture.create_ephemerals(3000);
        let op = if is_listed { OpCode::GetChildren } else { OpCode::Exists };
        fixture.request(1, 1, op, &ReadRequest { path: "/".into(), watch: false });
        paths.iter().for_each(|path| fixture.delete(path));
        end(&mut fixture);
        fixture.on_timer();
        assert_eq!(fixture.shard.take_deferred_drop().is_some(), is_listed);
    }
}

#[test]
fn frozen_tree_of_a_large_read_is_dropped_by_the_caller() {
    let mut fixture = six_clients();
    fixture.read_root(1, 1000);
    fixture.commit_data("/", &[2]);
    fixture.finish_reads();
    assert_eq!(fixture.tree.read().frozen_count(), 1);
    drop(fixture.shard.take_deferred_drop());
    assert_eq!(fixture.tree.read().frozen_count(), 0);
}
