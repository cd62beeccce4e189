//! Tests the permits that limit how many large requests are read and in flight at a time.

use std::net::{IpAddr, Ipv4Addr};

use bytes::BytesMut;
use jute::request::{SaslToken, SetDataRequest};
use jute::{ErrorCode, OpCode};
use replica::shard::{Limits, Load, Micros, Received};
use replica::{Client, ConnectionId, Input, Outcome, SessionId, Shard, ShardId, ShardOutput};
use testkit::frames;
use tree::DataTree;
use zab::Zxid;

const MEGABYTE: usize = 1_000_000;

/// A shard that lets two frames of the largest size arrive while it processes two others, and six
/// clients. The last client has a different IP.
struct Fixture {
    shard: Shard,
    tree: DataTree,
    /// For each client, the bytes still in its socket, and the bytes that are read but not
    /// consumed.
    sockets: [BytesMut; 6],
    inputs: [BytesMut; 6],
}

fn client(number: usize) -> Client {
    Client { shard: ShardId(0), connection: ConnectionId(number as u64) }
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
        let shard = Shard::new(
            ShardId(0),
            Limits { pending_per_server, upload_bytes: 2 * MEGABYTE, ..Limits::default() },
            None,
        );
        let (sockets, inputs) = Default::default();
        let mut fixture = Self { shard, tree: DataTree::new(0), sockets, inputs };
        fixture.on_core(ShardOutput::Serving { generation: 0 });
        for (number, session) in (0..6).zip((1..).map(SessionId)) {
            let (client, password) = (client(number), [0; 16]);
            let host = if number < 5 { 1 } else { 2 };
            fixture.shard.open(client.connection, IpAddr::V4(Ipv4Addr::new(127, 0, 0, host)));
            fixture.send(number, &frames::connect());
            fixture.on_core(ShardOutput::Established {
                client,
                session,
                timeout_ms: 1000,
                password,
            });
        }
        fixture.at_core();
        fixture
    }

    fn on_core(&mut self, output: ShardOutput) {
        self.shard.on_core(Micros(0), &self.tree, output);
        self.settle();
    }

    fn send(&mut self, number: usize, bytes: &[u8]) {
        self.sockets[number].extend_from_slice(bytes);
        self.run_slice(number);
        self.settle();
    }

    /// Reads like a server: in small amounts, for as long as the shard allows.
    fn run_slice(&mut self, number: usize) {
        let (connection, input) = (client(number).connection, &mut self.inputs[number]);
        loop {
            while self.shard.receive(Micros(0), &self.tree, connection, input)
                == Ok(Received::Partial)
            {}
            let mut taken = BytesMut::new();
            let status = self.shard.flush(connection, frames::socket(&mut taken)).unwrap();
            let socket = &mut self.sockets[number];
            if socket.is_empty() || !status.may_receive {
                return;
            }
            input.extend_from_slice(&socket.split_to(socket.len().min(16_000)));
        }
    }

    fn settle(&mut self) {
        while let woken @ [_, ..] = &self.shard.take_woken()[..] {
            woken.iter().for_each(|it| self.run_slice(usize::try_from(it.0).unwrap()));
        }
    }

    /// Returns the clients whose writes were sent to the core since the last call.
    fn at_core(&mut self) -> Vec<u64> {
        let of_client = |input| match input {
            Input::Request { client, .. } => Some(client.connection.0),
            _ => None,
        };
        self.shard.take_for_core().into_iter().filter_map(of_client).collect()
    }

    fn respond(&mut self, number: usize) {
        let outcome = Outcome::Error(ErrorCode::BadVersion);
        self.on_core(ShardOutput::Reply { client: client(number), xid: 1, zxid: Zxid(1), outcome });
    }

    /// Runs the timer `checks` times, a quarter of a tick each. Returns the clients that are
    /// closed.
    fn wait(&mut self, checks: usize) -> Vec<usize> {
        (0..checks).for_each(|_| self.shard.on_timer(&self.tree));
        self.settle();
        (0..6).filter(|number| self.shard.is_closing(client(*number).connection)).collect()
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
    [0, 2].into_iter().for_each(|number| fixture.shard.closed(client(number).connection));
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
    fixture.shard.open(ConnectionId(9), IpAddr::V4(Ipv4Addr::LOCALHOST));
    let mut input = write(MEGABYTE).split_to(20_000);
    assert!(fixture.shard.receive(Micros(0), &fixture.tree, ConnectionId(9), &mut input).is_err());
}
