//! Shows that neither the bytes nor the order of socket events can break an assertion of a relay.

use std::collections::BTreeSet;

use jute::OpCode;
use jute::moves::{self, Message, Obstacle, Watch, WatchType};
use jute::request::xid;
use relay::{Action, Credentials};
use testkit::{Random, frames};

use crate::fixture::{
    Fixture, GO_AWAY, PROGRESS, TIMEOUT_MS, answers, auth, connect_response, granted, message,
    reply, request, supported, write,
};

/// Most relays are closed after fewer events.
const EVENTS_MAX: usize = 60;

/// Whole frames, most of which are out of place in any one state.
struct Frames {
    from_client: Vec<Vec<u8>>,
    from_server: Vec<Vec<u8>>,
}

impl Frames {
    fn new() -> Self {
        let watch = || Watch { kind: WatchType::Data, path: "/a" };
        let from_client = vec![
            write(1),
            write(2),
            auth(1, "digest", b"a:b"),
            request(xid::PING, OpCode::Ping.code(), &0),
            request(2, OpCode::CloseSession.code(), &0),
            frames::connect().to_vec(),
            b"ruok".to_vec(),
        ];
        let from_server = vec![
            granted(TIMEOUT_MS),
            granted(0),
            connect_response(moves::OUTDATED_TIMEOUT_MS, moves::EXECUTED_SESSION_ID),
            supported(),
            answers(&[]),
            reply(1, 0, b""),
            reply(1, 78, b"ok"),
            reply(2, 79, b"ok"),
            reply(xid::PING, -1, b""),
            reply(xid::NOTIFICATION, 78, b"event"),
            message(&GO_AWAY),
            message(&PROGRESS),
            message(&Message::Alive(500)),
            message(&Message::Closing),
            message(&Message::Restored),
            message(&Message::Refused(Obstacle::MissedEvents)),
            message(&Message::Watches(vec![watch()])),
            message(&Message::WatchChanged(watch(), true)),
            message(&Message::WatchChanged(watch(), false)),
        ];
        Self { from_client, from_server }
    }
}

/// Returns one of `frames`, which is sometimes damaged or cut short.
fn pick_frame(frames: &[Vec<u8>], random: &mut Random) -> Vec<u8> {
    let mut frame = frames[random.below(frames.len() as u64) as usize].clone();
    let at = random.below(frame.len() as u64) as usize;
    match random.below(10) {
        0 => frame[at] = random.pick(&[0, 1, 11, 0x7f, 0xff]),
        1 => frame.truncate(at),
        _ => {}
    }
    frame
}

/// Plays a server that takes the session, so that a run gets past its handshakes. It sends some of
/// the frames only, which leaves the relay in the middle of one.
fn play_handshake(it: &mut Fixture, random: &mut Random) {
    it.relay.on_server_connected(it.now_ms, &Credentials::default(), [0; 16]);
    let reports = [message(&Message::Alive(500)), message(&PROGRESS)].concat();
    for frame in [granted(TIMEOUT_MS), supported(), message(&Message::Restored), reports] {
        it.sent();
        it.relay.on_server_input(it.now_ms, &frame);
        if random.one_in(8) {
            return;
        }
    }
}

fn play_event(it: &mut Fixture, frames: &Frames, random: &mut Random) {
    it.now_ms += random.pick(&[0, 0, 1, 300]);
    let now_ms = it.now_ms;
    match random.below(21) {
        0..=2 => it.relay.on_client_input(now_ms, &pick_frame(&frames.from_client, random)),
        3..=5 => it.relay.on_server_input(now_ms, &pick_frame(&frames.from_server, random)),
        6 => it.relay.on_silent_server_input(now_ms, &pick_frame(&frames.from_server, random)),
        7 => it.relay.on_silent_server_closed(),
        8 => it.relay.on_server_closed(now_ms, "reset"),
        9 => it.relay.on_server_connected(now_ms, &Credentials::default(), [0; 16]),
        10 => {
            let offered = it.relay.server_output().len() as u64;
            it.relay.on_server_written(random.below(offered + 1) as usize);
        }
        11..=12 => drop(it.sent()),
        13..=14 => {
            it.now_ms = now_ms.max(it.relay.wake_at_ms());
            it.relay.on_timer(it.now_ms);
        }
        15 if random.one_in(5) => it.relay.on_client_closed(now_ms),
        15..=16 => it.relay.on_server_input(now_ms, &message(&PROGRESS)),
        17 => drop(it.relay.move_nearer(now_ms, || Some("near"))),
        _ if !it.relay.is_granted() || it.relay.server_output().is_empty() => {
            play_handshake(it, random);
        }
        _ => it.relay.on_timer(now_ms),
    }
}

#[test]
fn events_in_any_order_break_no_invariant() {
    let frames = Frames::new();
    let mut reached = BTreeSet::new();
    for seed in 0..3_000 {
        let mut random = Random::new(seed);
        let mut it = match seed % 3 {
            0 => Fixture::new(),
            1 => Fixture::connected(),
            _ => Fixture::with_silent_server(),
        };
        let mut is_closed = false;
        for _ in 0..EVENTS_MAX {
            play_event(&mut it, &frames, &mut random);
            while let Some(action) = it.relay.next_action() {
                assert!(!is_closed, "seed {seed}: {action:?} follows Close");
                is_closed = matches!(action, Action::Close(_));
                reached.insert(match action {
                    Action::Dial { .. } => "dial",
                    Action::HangUp { .. } => "hang up",
                    Action::SetAside { avoid_ms: 0 } => "leave for a nearer server",
                    Action::SetAside { .. } => "set aside",
                    Action::Return => "return",
                    Action::Moved { is_after_crash: true, .. } => "move after a crash",
                    Action::Moved { is_after_crash: false, .. } => "move after GoAway",
                    Action::Close(_) => "close",
                });
            }
        }
    }
    assert_eq!(reached.len(), 8, "the runs reached only {reached:?}");
}
