//! Long requests of many connections: only so many at a time are read, and on their way.

#![allow(clippy::unwrap_used)]

use std::net::{IpAddr, Ipv4Addr};

use bytes::BytesMut;
use jute::multi::{MultiOp, MultiRequest};
use jute::request::{ReadRequest, SaslToken, SetDataRequest};
use jute::{ErrorCode, OpCode};
use replica::shard::{Limits, Load, Micros, Received};
use replica::{Client, ConnectionId, Input, Outcome, SessionId, Shard, ShardId, ShardOutput};
use testkit::frames;
use tree::DataTree;
use zab::Zxid;

const MEGABYTE: usize = 1_000_000;

/// A shard with room for two of the longest frames, and six clients, of which the last is on
/// another host.
struct World {
    shard: Shard,
    tree: DataTree,
    /// What each has sent and is not read; what is read and not taken.
    sockets: [BytesMut; 6],
    inputs: [BytesMut; 6],
}

fn client(number: usize) -> Client {
    Client { shard: ShardId(0), connection: ConnectionId(number as u64) }
}

fn write(bytes: usize) -> BytesMut {
    let (data, mut frame) = (vec![1; bytes], BytesMut::new());
    let set = SetDataRequest { path: "/".into(), data: Some(&data), version: -1 };
    frames::ask(1, OpCode::SetData, &set, &mut frame);
    frame
}

impl World {
    fn new() -> Self {
        let pending_of_all = Load { requests: 100, bytes: MEGABYTE };
        let shard = Shard::new(ShardId(0), Limits { pending_of_all, ..Limits::default() }, None);
        let (sockets, inputs) = Default::default();
        let mut world = Self { shard, tree: DataTree::new(0), sockets, inputs };
        world.hear(ShardOutput::Serving { mark: 0 });
        for (number, session) in (0..6).zip((1..).map(SessionId)) {
            let (client, password) = (client(number), [0; 16]);
            let host = if number < 5 { 1 } else { 2 };
            world.shard.open(client.connection, IpAddr::V4(Ipv4Addr::new(127, 0, 0, host)));
            world.send(number, &frames::connect());
            world.hear(ShardOutput::Established { client, session, timeout_ms: 1000, password });
        }
        world.at_core();
        world
    }

    fn hear(&mut self, output: ShardOutput) {
        self.shard.on_core(Micros(0), &self.tree, output);
        self.settle();
    }

    fn send(&mut self, number: usize, bytes: &[u8]) {
        self.sockets[number].extend_from_slice(bytes);
        self.turn(number);
        self.settle();
    }

    /// Reads as a server does: a little at a time, for as long as it may.
    fn turn(&mut self, number: usize) {
        let (connection, input) = (client(number).connection, &mut self.inputs[number]);
        loop {
            while self.shard.receive(Micros(0), &self.tree, connection, input) == Ok(Received::Some)
            {
            }
            let mut taken = BytesMut::new();
            let standing = self.shard.give_out(connection, frames::socket(&mut taken)).unwrap();
            let socket = &mut self.sockets[number];
            if socket.is_empty() || !standing.may_receive {
                return;
            }
            input.extend_from_slice(&socket.split_to(socket.len().min(16_000)));
        }
    }

    fn settle(&mut self) {
        while let woken @ [_, ..] = &self.shard.take_woken()[..] {
            woken.iter().for_each(|it| self.turn(usize::try_from(it.0).unwrap()));
        }
    }

    /// Whose writes the core was given since the last call.
    fn at_core(&mut self) -> Vec<u64> {
        let of_client = |input| match input {
            Input::Request { client, .. } => Some(client.connection.0),
            _ => None,
        };
        self.shard.take_for_core().into_iter().filter_map(of_client).collect()
    }

    fn answer(&mut self, number: usize) {
        let outcome = Outcome::Error(ErrorCode::BadVersion);
        self.hear(ShardOutput::Reply { client: client(number), xid: 1, zxid: Zxid(1), outcome });
    }

    /// Lets so many quarters of a tick pass; who is closed then.
    fn wait(&mut self, looks: usize) -> Vec<usize> {
        (0..looks).for_each(|_| self.shard.look_at_long_frames(&self.tree));
        self.settle();
        (0..6).filter(|number| self.shard.is_closing(client(*number).connection)).collect()
    }
}

#[test]
fn of_a_crowd_with_long_writes_only_some_are_read_and_the_others_in_their_order() {
    let mut world = World::new();
    (0..5).for_each(|number| world.send(number, &write(MEGABYTE)));
    assert_eq!(world.at_core(), [0, 1]);
    assert!(world.inputs.iter().all(|input| input.len() <= 32_000));
    for (answered, next) in [(1, 2), (0, 3), (2, 4)] {
        world.answer(answered);
        assert_eq!(world.at_core(), [next]);
    }
}

#[test]
fn shorter_ones_do_not_wait_for_them() {
    let mut world = World::new();
    for (number, bytes) in [MEGABYTE, MEGABYTE, MEGABYTE, 100_000, 100].into_iter().enumerate() {
        world.send(number, &write(bytes));
    }
    assert_eq!(world.at_core(), [0, 1, 3, 4]);
}

#[test]
fn who_goes_on_writing_stands_in_line_again() {
    let mut world = World::new();
    (0..3).for_each(|number| world.send(number, &[write(MEGABYTE), write(MEGABYTE)].concat()));
    assert_eq!(world.at_core(), [0, 1]);
    world.answer(0);
    assert_eq!(world.at_core(), [2]);
    world.answer(1);
    assert_eq!(world.at_core(), [0]);
}

#[test]
fn a_ticket_goes_back_with_the_answer_whatever_is_asked_behind() {
    let mut world = World::new();
    world.send(0, &[write(300_000), write(1)].concat());
    world.send(1, &write(MEGABYTE));
    [2, 3].into_iter().for_each(|number| world.send(number, &write(800_000)));
    assert_eq!(world.at_core(), [0, 0, 1, 2]);
    world.answer(0);
    assert_eq!(world.at_core(), [3]);
}

#[test]
fn addresses_take_turns() {
    let mut world = World::new();
    (0..6).for_each(|number| world.send(number, &write(MEGABYTE)));
    [0, 1, 2].into_iter().for_each(|number| world.answer(number));
    assert_eq!(world.at_core(), [0, 1, 2, 3, 5]);
}

#[test]
fn who_hangs_up_makes_no_room_before_the_core_is_done_with_it() {
    let mut world = World::new();
    (0..4).for_each(|number| world.send(number, &write(MEGABYTE)));
    [0, 2].into_iter().for_each(|number| world.shard.closed(client(number).connection));
    world.settle();
    assert_eq!(world.at_core(), [0, 1]);
    world.answer(0);
    assert_eq!(world.at_core(), [3]);
}

#[test]
fn a_frame_that_does_not_come_is_given_up_when_others_wait_and_only_then() {
    let (mut world, frame) = (World::new(), write(MEGABYTE));
    (0..2).for_each(|number| world.send(number, &frame[..20_000]));
    assert_eq!(world.wait(100), []);
    world.send(2, &frame);
    world.send(1, &frame[20_000..200_000]);
    assert_eq!(world.wait(4), []);
    assert_eq!(world.wait(1), [0]);
    assert_eq!((world.at_core(), world.shard.counters().long_frames_closed), (vec![2], 1));
}

#[test]
fn a_host_that_has_all_tickets_gives_one_up_after_a_tick_to_a_host_that_has_none() {
    let (mut world, frame) = (World::new(), write(MEGABYTE));
    (0..4).for_each(|number| world.send(number, &frame[..20_000]));
    let drip = |world: &mut World, eighth: usize| {
        let part = &frame[20_000 + eighth * 130_000..][..130_000];
        (0..2).for_each(|number| world.send(number, part));
        world.wait(4)
    };
    assert_eq!([0, 1].map(|eighth| drip(&mut world, eighth)), [[], []], "its own may wait");
    world.send(5, &frame);
    assert_eq!((drip(&mut world, 2), world.at_core()), (vec![0], vec![5]));
}

#[test]
fn so_it_does_when_they_are_those_of_reads_that_wait_to_be_made() {
    let mut world = World::new();
    let ops = vec![MultiOp::GetData(ReadRequest { path: "/".into(), watch: false }); 68_000];
    let mut frame = BytesMut::new();
    frames::ask(1, OpCode::MultiRead, &MultiRequest { ops }, &mut frame);
    (0..2).for_each(|number| world.send(number, &frame));
    world.send(5, &write(MEGABYTE));
    assert_eq!(world.wait(4), []);
    assert_eq!((world.wait(1), world.at_core()), (vec![0], vec![5]));
}

#[test]
fn but_not_when_it_is_the_core_that_takes_long() {
    let mut world = World::new();
    [0, 1, 5].into_iter().for_each(|number| world.send(number, &write(MEGABYTE)));
    assert_eq!(world.wait(100), []);
}

#[test]
fn nor_does_the_time_count_in_which_it_was_not_read() {
    let mut world = World::new();
    world.send(0, &[&write(1)[..], &write(MEGABYTE)[..20_000]].concat());
    [1, 5].into_iter().for_each(|number| world.send(number, &write(MEGABYTE)));
    assert_eq!(world.wait(100), []);
    world.answer(0);
    assert_eq!((world.wait(4), world.wait(1)), (vec![], vec![0]));
}

/// A request that waits keeps the buffer that it came in, with all that came beside it.
#[test]
fn what_overtakes_a_request_that_waits_counts_with_the_next() {
    let (mut world, mut pair) = (World::new(), write(1));
    frames::ask(2, OpCode::Sasl, &SaslToken { token: Some(&[0; 15_000]) }, &mut pair);
    world.send(0, &pair.repeat(99));
    assert_eq!(world.at_core().len(), 68, "a megabyte");
}

#[test]
fn a_stranger_gets_no_room_for_a_long_handshake() {
    let mut world = World::new();
    world.shard.open(ConnectionId(9), IpAddr::V4(Ipv4Addr::LOCALHOST));
    let mut input = write(MEGABYTE).split_to(20_000);
    assert!(world.shard.receive(Micros(0), &world.tree, ConnectionId(9), &mut input).is_err());
}
