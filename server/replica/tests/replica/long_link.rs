//! Tests how much one connection may have in flight, by the round trip between the servers.

use std::collections::VecDeque;

use jute::OpCode;
use jute::request::SetDataRequest;
use replica::Outcome;
use replica::shard::{Limits, Load, Micros};
use tree::TxnResult;

use crate::shard_fixture::ShardFixture;

const REQUEST_BYTES: usize = 10_000;
const FIXED_REQUESTS: usize = 10;

/// Writes as fast as the shard reads, and returns the most requests in flight. A write takes
/// `round_trip_us`, after it has waited for a disk that needs `disk_us` for each.
fn most_in_flight(limits: Limits, round_trip_us: u64, disk_us: u64) -> usize {
    let mut fixture = ShardFixture::new(limits);
    fixture.connect(1);
    let data = vec![0; REQUEST_BYTES];
    let request = SetDataRequest { path: "/".into(), data: Some(&data), version: -1 };
    // The link was short at first. Ten single writes then show its new round trip.
    for (zxid, took_us) in (1..).zip([100].into_iter().chain([round_trip_us; 10])) {
        fixture.request(1, 1, OpCode::SetData, &request);
        fixture.now.0 += took_us;
        fixture.reply(1, 1, zxid, Outcome::Txn(TxnResult::Delete));
    }
    let mut due = VecDeque::new();
    let mut disk_free_at = 0;
    let mut most = 0;
    for zxid in 12..1_000 {
        while fixture.status(1).may_receive {
            fixture.request(1, 1, OpCode::SetData, &request);
            disk_free_at = disk_free_at.max(fixture.now.0) + disk_us;
            due.push_back(Micros(disk_free_at + round_trip_us));
        }
        most = most.max(due.len());
        // Without a delay, one sync often commits all that is in flight.
        let count = if round_trip_us < disk_us { due.len() } else { 1 };
        fixture.now = due[count - 1];
        for _ in due.drain(..count) {
            fixture.reply(1, 1, zxid, Outcome::Txn(TxnResult::Delete));
        }
        fixture.output(1);
        fixture.shard.take_for_core();
    }
    most
}

#[test]
fn connection_may_have_twice_its_rate_times_the_round_trip_in_flight() {
    let load = |requests| Load { requests: 1_000, bytes: requests * REQUEST_BYTES };
    let limits = Limits {
        pending_per_connection: load(FIXED_REQUESTS),
        pending_per_server: load(200),
        ..Limits::default()
    };
    let standalone = Limits { is_standalone: true, ..limits };
    let few_requests =
        Limits { pending_per_connection: Load { requests: 20, ..load(FIXED_REQUESTS) }, ..limits };
    for (case, limits, round_trip_us, disk_us, expected) in [
        ("no delay", limits, 100, 1_000, FIXED_REQUESTS..=FIXED_REQUESTS),
        ("a long link and a slow disk", limits, 30_000, 1_000, 58..=64),
        ("half of the server's bytes", limits, 30_000, 10, 100..=100),
        ("the limit on requests", few_requests, 30_000, 10, 20..=20),
        ("a standalone server", standalone, 30_000, 10, FIXED_REQUESTS..=FIXED_REQUESTS),
    ] {
        let most = most_in_flight(limits, round_trip_us, disk_us);
        assert!(expected.contains(&most), "{case}: {most} requests");
    }
}
