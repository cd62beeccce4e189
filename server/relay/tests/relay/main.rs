//! Plays the client and the servers of one relay, which gets every input one byte at a time.

#![allow(clippy::unwrap_used, reason = "a panic fails the test")]

mod fixture;

mod any_order;
mod nearer;
mod silence;

use jute::data::Stat;
use jute::moves::{self, Condition, Message, Obstacle, Watch, WatchType};
use jute::request::{ReadRequest, xid};
use jute::response::GetDataResponse;
use jute::{Decode as _, Encode as _, OpCode};
use relay::{Action, Credentials, Owners, Reason, Servers};
use testkit::{Random, frames};

use crate::fixture::{
    Fixture, GO_AWAY, PROGRESS, TIMEOUT_MS, answers, auth, condition_of, granted, message,
    questions, reply, request, supported, write,
};

#[test]
fn move_sends_the_watches_and_then_exactly_the_unanswered_requests() {
    let mut it = Fixture::connected();
    let (ping, partial) = (request(xid::PING, OpCode::Ping.code(), &0), write(3));
    it.client(&[&write(1), &ping, &write(2), &partial[..14]].concat());
    // A heartbeat does not answer the ping.
    let passed = [reply(1, 70, b"ok"), reply(xid::PING, -1, b"")].concat();
    let watches = Message::Watches(vec![Watch { kind: WatchType::Persistent, path: "/a" }]);
    assert_eq!(it.server(&[passed.clone(), message(&watches), message(&GO_AWAY)].concat()), passed);
    assert_eq!(it.client(&partial[14..]), b"");
    let handover = [watches, GO_AWAY].map(|it| request(moves::XID, moves::OP, &it));
    assert_eq!(it.resume(), handover.concat());
    let event = reply(xid::NOTIFICATION, 78, b"event");
    assert_eq!(it.server(&[event.clone(), message(&Message::Restored)].concat()), event);
    assert_eq!(it.last_action(), Some(Action::Moved { took_ms: 0, is_after_crash: false }));
    assert_eq!(it.sent(), [ping, write(2), partial].concat());
}

#[test]
fn end_of_the_stream_without_a_whole_go_away_closes_the_client() {
    for length in 0..message(&GO_AWAY).len() {
        let mut it = Fixture::connected();
        assert_eq!(it.server(&message(&GO_AWAY)[..length]), b"");
        it.relay.on_server_closed(0, "reset");
        assert_eq!(it.closed(), Some(Reason::ServerLost));
    }
    let mut it = Fixture::connected_with(&answers(&[]));
    assert_eq!(it.client(&write(1)), write(1));
    it.relay.on_server_closed(0, "closed");
    assert_eq!(it.closed(), Some(Reason::UnsupportedServer));
}

#[test]
fn crash_moves_the_reported_watches_and_repeats_a_request_only_once() {
    let mut it = Fixture::connected();
    let watch = |path| Watch { kind: WatchType::Data, path };
    for (path, is_set) in [("/a", true), ("/b", true), ("/a", false)] {
        assert_eq!(it.server(&message(&Message::WatchChanged(watch(path), is_set))), b"");
    }
    it.server(&message(&PROGRESS));
    it.client(&write(1));
    it.relay.on_server_closed(0, "reset");
    let handover = [Message::Watches(vec![watch("/b")]), GO_AWAY];
    assert_eq!(it.resume(), handover.map(|it| request(moves::XID, moves::OP, &it)).concat());
    it.server(&[message(&Message::Restored), message(&PROGRESS)].concat());
    assert_eq!(it.last_action(), Some(Action::Moved { took_ms: 0, is_after_crash: true }));
    assert_eq!(it.sent(), write(1));
    it.relay.on_server_closed(0, "reset");
    assert_eq!(it.closed(), Some(Reason::ServerLost));
}

#[test]
fn crash_closes_the_client_if_anything_has_followed_the_last_progress() {
    let changed = Message::WatchChanged(Watch { kind: WatchType::Data, path: "/" }, true);
    let (event, response) = (reply(xid::NOTIFICATION, 78, b"event"), reply(1, 78, b"data"));
    let partial = response[..response.len() - 1].to_vec();
    for last in [event, response, partial, message(&changed), message(&Message::Closing)] {
        let mut it = Fixture::connected();
        it.client(&write(1));
        it.server(&[message(&PROGRESS), last].concat());
        it.relay.on_server_closed(0, "reset");
        assert_eq!(it.closed(), Some(Reason::ServerLost));
    }
}

#[test]
fn crash_sends_no_request_if_the_leader_refuses_the_condition() {
    let mut it = Fixture::connected();
    it.server(&message(&PROGRESS));
    it.client(&write(1));
    it.relay.on_server_closed(0, "reset");
    let condition = |attempt| Some(Condition { after: 70, attempt, is_strict: true });
    assert_eq!(condition_of(&it.connect()), condition(0));
    it.relay.on_server_closed(0, "closed");
    it.wait();
    assert_eq!(condition_of(&it.connect()), condition(1));
    it.server(&granted(moves::OUTDATED_TIMEOUT_MS));
    assert_eq!((it.closed(), it.sent()), (Some(Reason::ServerLost), vec![]));
}

#[test]
fn client_that_has_sent_nothing_for_its_timeout_does_not_move() {
    for (now_ms, closed) in [(9_000, None), (9_001, Some(Reason::Idle))] {
        let mut it = Fixture::connected();
        it.now_ms = now_ms;
        it.server(&message(&GO_AWAY));
        assert_eq!(it.closed(), closed);
    }
}

#[test]
fn crash_closes_a_client_with_too_many_watches() {
    let (mut it, path) = (Fixture::connected(), "a".repeat(1 << 20));
    for length in 0..17 {
        let watch = Watch { kind: WatchType::Data, path: &path[length..] };
        it.relay.on_server_input(0, &message(&Message::WatchChanged(watch, true)));
    }
    it.server(&message(&PROGRESS));
    it.relay.on_server_closed(0, "reset");
    assert_eq!(it.closed(), Some(Reason::ServerLost));
}

#[test]
fn move_tries_another_server_until_one_has_sent_an_event() {
    let mut it = Fixture::connected();
    it.server(&message(&GO_AWAY));
    let handover = it.resume();
    for failure in [GO_AWAY, Message::Refused(Obstacle::MissedEvents)] {
        it.server(&message(&failure));
        it.wait();
        assert_eq!(it.resume(), handover);
    }
    it.server(&reply(xid::NOTIFICATION, 78, b"event"));
    it.relay.on_server_closed(it.now_ms, "reset");
    assert_eq!(it.closed(), Some(Reason::NoServer));
}

#[test]
fn silent_server_is_abandoned_early_only_if_that_attempt_has_a_condition() {
    for (known, has_conditions, wait_ms) in
        [(supported(), true, 500), (answers(&[moves::REQUEST]), false, 1_500)]
    {
        let mut it = Fixture::connected_with(&known);
        it.server(&message(&GO_AWAY));
        let expected = |attempt| has_conditions.then_some((77, attempt));
        let numbers = |it: Condition| (it.after, it.attempt);
        assert_eq!(condition_of(&it.connect()).map(numbers), expected(0));
        it.wait();
        assert_eq!(it.now_ms, wait_ms);
        it.wait();
        assert_eq!(condition_of(&it.connect()).map(numbers), expected(1));
    }
}

#[test]
fn move_answers_no_ping_and_ends_after_a_third_of_the_timeout() {
    let mut it = Fixture::connected();
    it.server(&message(&GO_AWAY));
    it.client(&request(xid::PING, OpCode::Ping.code(), &0));
    while it.closed().is_none() {
        it.wait();
    }
    assert_eq!((it.now_ms, it.server(b""), it.sent()), (3_000, vec![], vec![]));
}

#[test]
fn move_that_changes_or_loses_the_session_closes_the_client() {
    for (timeout_ms, reason) in [
        (0, Reason::Expired),
        (4_000, Reason::SessionChanged),
        (moves::OUTDATED_TIMEOUT_MS, Reason::SessionChanged),
    ] {
        let mut it = Fixture::connected();
        it.server(&message(&GO_AWAY));
        it.connect();
        assert_eq!((it.server(&granted(timeout_ms)), it.closed()), (vec![], Some(reason)));
    }
}

#[test]
fn reconnecting_client_learns_that_its_session_has_expired() {
    let mut it = Fixture::new();
    it.client(&frames::connect());
    it.connect();
    assert_eq!((it.server(&granted(0)), it.closed()), (granted(0), Some(Reason::Expired)));
}

#[test]
fn auth_that_overtakes_a_request_with_its_xid_is_repeated_once() {
    let mut it = Fixture::connected();
    it.client(&[write(1), auth(1, "digest", b"a:b"), auth(2, "digest", b"a:b")].concat());
    it.server(&[reply(1, 0, b""), reply(2, 0, b""), reply(1, 9, b""), message(&GO_AWAY)].concat());
    it.connect();
    it.server(&granted(TIMEOUT_MS));
    let expected = [auth(xid::AUTH, "digest", b"a:b"), questions()];
    assert_eq!(it.sent(), expected.concat());
    let answers = [reply(xid::AUTH, 0, b""), supported(), message(&Message::Restored)];
    assert_eq!((it.server(&answers.concat()), it.sent()), (vec![], vec![]));
    assert_eq!(it.last_action(), Some(Action::Moved { took_ms: 0, is_after_crash: false }));
}

#[test]
fn sasl_of_the_client_passes_but_does_not_move() {
    let mut it = Fixture::connected();
    let token = request(1, OpCode::Sasl.code(), &"token");
    assert_eq!((it.client(&token), it.server(&reply(1, 0, b"x"))), (token, reply(1, 0, b"x")));
    it.server(&message(&GO_AWAY));
    assert_eq!(it.closed(), Some(Reason::ClientLogin));
}

#[test]
fn malformed_request_closes_the_connection_and_never_reaches_the_server() {
    let lengths = [-1, 0, 7, i32::MAX].map(|length| length.to_bytes().to_vec());
    let reserved = [write(-1), write(-2), write(moves::XID), request(1, moves::OP, &GO_AWAY)];
    for bytes in lengths.iter().chain(&reserved) {
        let mut it = Fixture::connected();
        assert_eq!((it.client(bytes), it.closed()), (vec![], Some(Reason::Malformed)));
    }
}

#[test]
fn buffers_stop_growing_when_one_side_does_not_keep_up() {
    let mut it = Fixture::connected();
    let (large, mut count) = (request(1, OpCode::SetData.code(), &&[0_u8; 100_000][..]), 0);
    while it.relay.wants_client_input() && count < 100 {
        it.relay.on_client_input(0, &large);
        it.sent();
        count += 1;
    }
    assert_eq!(count, 22);
    // A response passes before it is complete.
    it.relay.on_server_input(0, &reply(1, 1, &vec![0; 1 << 20])[..300_000]);
    assert!(it.relay.wants_client_input() && !it.relay.wants_server_input());
    assert_eq!(it.server(b"").len(), 300_000);
    assert!(it.relay.wants_server_input());
}

#[test]
fn ensemble_tracker_sees_no_client_addresses() {
    let config = |text: &str| {
        let mut stat = Stat::decode_all(&[0; Stat::SIZE]).unwrap();
        stat.data_length = text.len() as i32;
        reply(1, 1, &GetDataResponse { data: Some(text.as_bytes()), stat }.to_bytes())
    };
    let real = "server.1=a:1:2:participant;a:2181\nversion=1";
    for (watch, seen) in [(true, "server.1=a:1:2:participant\nversion=1"), (false, real)] {
        let mut it = Fixture::connected();
        let read = ReadRequest { path: "/zookeeper/config".into(), watch };
        it.client(&request(1, OpCode::GetData.code(), &read));
        assert_eq!(it.server(&config(real)), config(seen));
    }
}

#[test]
fn server_that_a_client_gave_up_on_is_tried_last() {
    let mut it = Fixture::connected();
    it.client(&write(1));
    it.relay.on_client_closed(6_000);
    let Some(Action::HangUp { avoid_ms }) = it.relay.next_action() else { panic!("no hang-up") };
    for turn in 0..6 {
        let (mut servers, mut tried) = (Servers::new(turn), Vec::new());
        servers.avoid(6_000, 'b', avoid_ms);
        let order = [(); 4].map(|()| servers.choose(8_000, &['a', 'b', 'c'], &mut tried).unwrap());
        assert!(order[0] != order[1] && order[2] == 'b' && order[3] != 'b', "{order:?}");
    }
}

#[test]
fn reported_members_are_tried_one_at_a_time_after_all_given_addresses() {
    let mut it = Fixture::connected();
    let text = "server.1=a:1:2:participant;given:7\nserver.2=b:1:2:observer;0.0.0.0:7\n\
                server.3=[fd00::1]:1:2:participant;[::]:7\nserver.4=d:1:2:participant\nversion=1";
    assert_eq!(it.server(&message(&Message::Members(text.as_bytes()))), b"");
    let (mut servers, mut tried, given) = (Servers::new(0), Vec::new(), ["given:7".to_owned()]);
    servers.learned = it.relay.take_members().unwrap();
    let order = [(); 4].map(|()| {
        let address = servers.choose_again(0, &given, &mut tried).unwrap();
        servers.avoid(0, address.clone(), 1_000);
        address
    });
    assert_eq!(order, ["given:7", "[fd00::1]:7", "given:7", "b:7"]);
}

#[test]
fn old_connection_of_a_client_that_has_reconnected_does_not_move() {
    let (mut owners, old, new) = (Owners::default(), Fixture::connected(), Fixture::connected());
    owners.on_granted(1, &old.relay);
    assert!(owners.check(0, 1, &old.relay).is_ok());
    owners.on_granted(2, &new.relay);
    assert!(owners.check(0, 1, &old.relay).is_err());
    owners.on_closed(0, 1, &old.relay, Reason::Client);
    assert!(owners.check(0, 2, &new.relay).is_ok());
    owners.on_closed(0, 2, &new.relay, Reason::Client);
    assert!(owners.check(0, 1, &old.relay).is_err());
}

#[test]
fn session_with_a_refused_login_is_not_renewed_for_ever() {
    let (mut owners, mut first, mut it) = (Owners::default(), Fixture::connected(), Fixture::new());
    first.server(&message(&GO_AWAY));
    it.client(&first.connect());
    let blocked = (0..30).filter(|second| {
        let is_blocked = owners.check(second * 1000, 1, &it.relay).is_err();
        owners.on_closed(second * 1000, 1, &it.relay, Reason::LoginRefused);
        is_blocked
    });
    assert_eq!(Vec::from_iter(blocked), Vec::from_iter(9..27));
    owners.on_granted(2, &first.relay);
    assert!(owners.check(40_000, 3, &it.relay).is_ok());
}

#[test]
fn moved_session_keeps_the_digest_from_before_a_rotation() {
    let mut it = Fixture::new();
    it.client(&frames::connect());
    let logins = ["a:old", "a:new"];
    for count in 1..=2 {
        let credentials = Credentials { sasl: None, digests: vec![logins[count - 1].into()] };
        it.relay.on_server_connected(0, &credentials, [0; 16]);
        it.sent();
        it.server(&granted(TIMEOUT_MS));
        let sent = logins[..count].iter().flat_map(|it| auth(xid::AUTH, "digest", it.as_bytes()));
        assert!(it.sent().starts_with(&Vec::from_iter(sent)));
        it.server(&[reply(xid::AUTH, 0, b""), supported(), message(&GO_AWAY)].concat());
    }
}

#[test]
fn four_letter_word_that_a_stopping_server_drops_goes_to_another() {
    let mut it = Fixture::new();
    it.client(b"ruok");
    assert_eq!(it.connect(), b"ruok");
    it.relay.on_server_closed(0, "closed");
    it.wait();
    assert_eq!((it.connect(), it.server(b"imok")), (b"ruok".to_vec(), b"imok".to_vec()));
    it.relay.on_server_closed(it.now_ms, "closed");
    assert_eq!(it.closed(), Some(Reason::Client));
}

#[test]
fn damaged_conversation_ends_without_a_panic() {
    let from_client = [frames::connect().to_vec(), write(1), write(2)];
    let start = [granted(TIMEOUT_MS), supported()];
    let rest = [reply(1, 1, b""), message(&GO_AWAY)];
    let from_server = [&start[..], &rest, &start, &[message(&Message::Restored)]].concat();
    for seed in 0..2_000 {
        let (mut it, mut random) = (Fixture::new(), Random::new(seed));
        for (index, mut bytes) in from_client.iter().chain(&from_server).cloned().enumerate() {
            if random.one_in(6) {
                let at = random.below(bytes.len() as u64) as usize;
                bytes[at] = random.pick(&[0, 1, 11, 0x7f, 0xff]);
            }
            drop(if index < from_client.len() { it.client(&bytes) } else { it.server(&bytes) });
            it.relay.on_server_connected(0, &Credentials::default(), [0; 16]);
            it.sent();
        }
        (0..20).for_each(|_| it.wait());
        assert!(it.closed().is_some(), "seed {seed}");
    }
}
