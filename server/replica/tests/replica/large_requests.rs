//! Tests the permits that limit how many large requests are read and in flight at a time.

use std::net::Ipv4Addr;

use bytes::BytesMut;
use jute::request::{SaslToken, SetDataRequest};
use jute::{ErrorCode, OpCode};
use replica::shard::{Limits, Load, Received};
use replica::{ConnectionId, Input, Outcome, SessionId};
use testkit::frames;

use crate::shard_fixture::ShardFixture;

const MEGABYTE: usize = 1_000_000;

/// A shard that lets two frames of the largest size arrive while it processes two others, and six
/// clients. The last client has a different IP.
struct Fixture {
    server: ShardFixture,
    /// For each client, the bytes still in its socket, and the bytes that are read but not
    /// consumed.
    sockets: [BytesMut; 6],
    inputs: [BytesMut; 6],
}

fn write(bytes: usize) -> BytesMut {
    let (data, mut frame) = (vec![1; bytes], BytesMut::new());
    let set = SetDataRequest { path: "/".into(), data: Some(&data), version: -1 };
    frames::push_request(1, OpCode::SetData, &set, &mut frame);
    frame
}

impl Fixture {
    fn new() -> Self {
        let pending_per_server = Load { requests: 100, bytes: 2 * MEGABYTE };
        let limits = Limits { pending_per_server, upload_bytes: 2 * MEGABYTE, ..Limits::default() };
        let mut server = ShardFixture::new(limits);
        for (client, host) in (0..).zip([1, 1, 1, 1, 1, 2]) {
            server.open(client, Ipv4Addr::new(127, 0, 0, host));
            server.establish(client, SessionId(client.cast_signed() + 1));
        }
        let mut fixture = Self { server, sockets: Default::default(), inputs: Default::default() };
        fixture.settle();
        fixture.at_core();
        fixture
    }

    fn send(&mut self, client: u64, bytes: &[u8]) {
        self.sockets[client as usize].extend_from_slice(bytes);
        self.run_slice(client);
        self.settle();
    }

    /// Reads like a server: in small amounts, for as long as the shard allows.
    fn run_slice(&mut self, client: u64) {
        let socket = &mut self.sockets[client as usize];
        let input = &mut self.inputs[client as usize];
        loop {
            while self.server.receive(client, input) == Ok(Received::Partial) {}
            self.server.output(client);
            if socket.is_empty() || !self.server.status(client).may_receive {
                return;
            }
            input.extend_from_slice(&socket.split_to(socket.len().min(16_000)));
        }
    }

    fn settle(&mut self) {
        while let woken @ [_, ..] = &self.server.shard.take_woken()[..] {
            woken.iter().for_each(|it| self.run_slice(it.0));
        }
    }

    /// Returns the clients whose writes were sent to the core since the last call.
    fn at_core(&mut self) -> Vec<u64> {
        let of_client = |input| match input {
            Input::Request { client, .. } => Some(client.connection.0),
            _ => None,
        };
        self.server.shard.take_for_core().into_iter().filter_map(of_client).collect()
    }

    fn respond(&mut self, client: u64) {
        self.server.reply(client, 1, 1, Outcome::Error(ErrorCode::BadVersion));
        self.settle();
    }

    /// Runs the timer `checks` times, a quarter of a tick each. Returns the clients that are
    /// closed.
    fn wait(&mut self, checks: usize) -> Vec<u64> {
        (0..checks).for_each(|_| self.server.on_timer());
        self.settle();
        (0..6).filter(|client| self.server.is_closing(*client)).collect()
    }
}

#[test]
fn large_writes_beyond_the_pool_are_queued_in_order() {
    let mut fixture = Fixture::new();
    (0..5).for_each(|number| fixture.send(number, &write(MEGABYTE)));
    assert_eq!(fixture.at_core(), [0, 1]);
    assert_eq!(fixture.inputs.each_ref().map(|input| input.len() / 100_000), [0, 0, 10, 10, 0, 0]);
    for (answered, next) in [(1, 2), (0, 3), (2, 4)] {
        fixture.respond(answered);
        assert_eq!(fixture.at_core(), [next]);
    }
}

#[test]
fn connection_queues_again_for_its_next_large_write() {
    let mut fixture = Fixture::new();
    (0..2).for_each(|number| fixture.send(number, &write(MEGABYTE)));
    fixture.send(2, &write(MEGABYTE));
    fixture.send(0, &write(MEGABYTE));
    assert_eq!(fixture.at_core(), [0, 1]);
    fixture.respond(0);
    assert_eq!(fixture.at_core(), [2]);
    fixture.respond(1);
    assert_eq!(fixture.at_core(), [0]);
}

#[test]
fn permit_is_released_with_the_response_despite_later_requests() {
    let mut fixture = Fixture::new();
    fixture.send(0, &[write(300_000), write(1)].concat());
    fixture.send(1, &write(MEGABYTE));
    [2, 3].into_iter().for_each(|number| fixture.send(number, &write(800_000)));
    assert_eq!(fixture.at_core(), [0, 0, 1, 2]);
    fixture.respond(0);
    assert_eq!(fixture.at_core(), [3]);
}

#[test]
fn permits_are_granted_round_robin_by_ip() {
    let (mut fixture, frame) = (Fixture::new(), write(MEGABYTE));
    (0..2).for_each(|number| fixture.send(number, &frame[..100_000]));
    (2..6).for_each(|number| fixture.send(number, &frame));
    fixture.send(0, &frame[100_000..]);
    [0, 2].into_iter().for_each(|number| fixture.respond(number));
    assert_eq!(fixture.at_core(), [0, 2, 3, 5]);
}

#[test]
fn slow_uploads_are_not_closed_and_delay_only_other_long_uploads() {
    let (mut fixture, frame) = (Fixture::new(), write(MEGABYTE));
    (0..2).for_each(|number| fixture.send(number, &frame[..100_000]));
    for (number, bytes) in [(5, MEGABYTE), (3, 60_000), (4, 100)] {
        fixture.send(number, &write(bytes));
    }
    assert_eq!((fixture.wait(100), fixture.at_core()), (vec![], vec![3, 4]));
    fixture.send(1, &frame[100_000..]);
    assert_eq!(fixture.at_core(), [1, 5]);
}

#[test]
fn closed_connection_holds_its_permit_until_the_core_responds() {
    let mut fixture = Fixture::new();
    (0..4).for_each(|number| fixture.send(number, &write(MEGABYTE)));
    [0, 2].into_iter().for_each(|number| fixture.server.shard.closed(ConnectionId(number)));
    fixture.settle();
    assert_eq!(fixture.at_core(), [0, 1]);
    fixture.respond(0);
    assert_eq!(fixture.at_core(), [3]);
}

/// A queued request pins its input buffer, including all other frames in that buffer.
#[test]
fn overtaking_frames_are_charged_to_the_next_request() {
    let (mut fixture, mut pair) = (Fixture::new(), write(1));
    frames::push_request(2, OpCode::Sasl, &SaslToken { token: Some(&[0; 15_000]) }, &mut pair);
    fixture.send(0, &pair.repeat(99));
    assert_eq!(fixture.at_core().len(), 71, "71 pairs reach the 1 MiB limit");
}

#[test]
fn large_handshake_is_rejected() {
    let mut fixture = Fixture::new();
    fixture.server.open(9, Ipv4Addr::LOCALHOST);
    let mut input = write(MEGABYTE).split_to(20_000);
    assert!(fixture.server.receive(9, &mut input).is_err());
}
