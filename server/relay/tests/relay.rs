//! Plays the client and the servers of one relay, which gets every input one byte at a time.

#![allow(clippy::unwrap_used, reason = "a panic fails the test")]

use jute::data::Stat;
use jute::moves::{
    self, Condition, GoAway, Message, Obstacle, Progress, Trailer, Watch, WatchType,
};
use jute::request::{AuthPacket, ConnectRequest, ReadRequest, SaslToken, xid};
use jute::response::{ConnectResponse, GetDataResponse, ReplyHeader};
use jute::{Decode as _, Encode, OpCode, Reader, Trailing};
use relay::{Action, Credentials, Owners, Reason, Relay, Servers, Settings};
use testkit::{Random, frames};

const TIMEOUT_MS: i32 = 9_000;
const GO_AWAY: Message<'_> =
    Message::GoAway(GoAway { zxid: 77, asked_for_keeper: false, uses_keeper: false });

const PROGRESS: Message<'_> = Message::Progress(Progress {
    go_away: GoAway { zxid: 77, asked_for_keeper: false, uses_keeper: false },
    answered: 70,
});

fn frame(parts: &[&[u8]]) -> Vec<u8> {
    parts.concat().as_slice().to_bytes().to_vec()
}

fn request(xid: i32, op: i32, body: &impl Encode) -> Vec<u8> {
    frame(&[&xid.to_bytes(), &op.to_bytes(), &body.to_bytes()])
}

fn write(xid: i32) -> Vec<u8> {
    request(xid, OpCode::SetData.code(), &xid)
}

fn auth(xid: i32, scheme: &str, auth: &[u8]) -> Vec<u8> {
    let packet = AuthPacket { auth_type: 0, scheme: scheme.into(), auth: Some(auth) };
    request(xid, OpCode::Auth.code(), &packet)
}

fn reply(xid: i32, zxid: i64, body: &[u8]) -> Vec<u8> {
    frame(&[&ReplyHeader { xid, zxid, err: 0 }.to_bytes(), body])
}

fn message(message: &Message<'_>) -> Vec<u8> {
    reply(moves::XID, 0, &message.to_bytes())
}

fn granted(timeout_ms: i32) -> Vec<u8> {
    connect_response(timeout_ms, 5)
}

fn connect_response(timeout_ms: i32, session_id: i64) -> Vec<u8> {
    let (password, read_only) = (Some(&[7; 16][..]), Trailing(None));
    let response =
        ConnectResponse { protocol_version: 0, timeout_ms, session_id, password, read_only };
    frame(&[&response.to_bytes()])
}

/// Returns the requests with which the proxy finds out what a server supports.
fn questions() -> Vec<u8> {
    [moves::REQUEST_2, moves::REQUEST].map(|it| auth(xid::AUTH, "ip", it)).concat()
}

/// Returns the responses to those, from a server that knows the requests in `known`.
fn answers(known: &[&[u8]]) -> Vec<u8> {
    let body = |it| {
        if known.contains(&it) { SaslToken { token: Some(it) }.to_bytes().to_vec() } else { vec![] }
    };
    [moves::REQUEST_2, moves::REQUEST].map(|it| reply(xid::AUTH, 0, &body(it))).concat()
}

fn supported() -> Vec<u8> {
    answers(&[moves::REQUEST_2, moves::REQUEST])
}

fn condition_of(opening: &[u8]) -> Option<Condition> {
    let reader = &mut Reader::new(&opening[4..]);
    ConnectRequest::decode(reader).unwrap();
    Trailer::parse(reader.rest()).map(|it| it.condition)
}

struct Fixture {
    relay: Relay,
    now_ms: u64,
}

impl Fixture {
    fn new() -> Self {
        Self { relay: Relay::new(0, Settings::default()), now_ms: 0 }
    }

    /// Returns a relay with a session. `answer` is the response to its request for a `GoAway`.
    fn connected_with(answer: &[u8]) -> Self {
        let mut it = Self::new();
        assert_eq!(it.client(&frames::connect()), b"");
        assert_eq!(it.connect(), frames::connect());
        assert_eq!(it.server(&granted(TIMEOUT_MS)), b"");
        assert_eq!(it.sent(), questions());
        assert_eq!(it.server(answer), granted(TIMEOUT_MS));
        it
    }

    /// Returns a relay that has set its server aside, with `write(1)` unanswered.
    fn with_silent_server() -> Self {
        let mut it = Self::connected();
        it.server(&[message(&Message::Alive(500)), message(&PROGRESS)].concat());
        it.client(&write(1));
        it.wait();
        assert!(matches!(it.relay.next_action(), Some(Action::SetAside { .. })));
        assert_eq!(it.now_ms, 1_200);
        it
    }

    fn connected() -> Self {
        Self::connected_with(&supported())
    }

    /// Passes bytes from the client, and returns what the server gets.
    fn client(&mut self, bytes: &[u8]) -> Vec<u8> {
        bytes.chunks(1).for_each(|byte| self.relay.on_client_input(self.now_ms, byte));
        self.sent()
    }

    fn sent(&mut self) -> Vec<u8> {
        let output = self.relay.server_output().to_vec();
        self.relay.on_server_written(output.len());
        output
    }

    /// Passes bytes from the server, and returns what the client gets.
    fn server(&mut self, bytes: &[u8]) -> Vec<u8> {
        bytes.chunks(1).for_each(|byte| self.relay.on_server_input(self.now_ms, byte));
        let output = self.relay.client_output().to_vec();
        self.relay.on_client_written(self.now_ms, output.len());
        output
    }

    fn last_action(&mut self) -> Option<Action> {
        std::iter::from_fn(|| self.relay.next_action()).last()
    }

    fn closed(&mut self) -> Option<Reason> {
        let Action::Close(close) = self.last_action()? else { return None };
        Some(close.reason)
    }

    fn wait(&mut self) {
        self.now_ms = self.relay.wake_at_ms();
        self.relay.on_timer(self.now_ms);
    }

    /// Completes the dial, and returns what the server gets first.
    fn connect(&mut self) -> Vec<u8> {
        assert!(matches!(self.last_action(), Some(Action::Dial { .. })));
        self.relay.on_server_connected(self.now_ms, &Credentials::default(), [0; 16]);
        self.sent()
    }

    /// Plays a new server until it has the old one's messages, and returns those.
    fn resume(&mut self) -> Vec<u8> {
        let opening = self.connect();
        let reader = &mut Reader::new(&opening[4..]);
        let asked = ConnectRequest::decode(reader).unwrap();
        let trailer = Trailer::parse(reader.rest()).unwrap();
        assert_eq!(
            (asked.session_id, trailer.last_zxid_seen, asked.timeout_ms),
            (5, 77, TIMEOUT_MS)
        );
        // A server that ignores the trailer must refuse a strict move.
        assert_eq!(asked.last_zxid_seen, if trailer.condition.is_strict { i64::MAX } else { 77 });
        assert_eq!(self.server(&granted(TIMEOUT_MS)), b"");
        self.sent();
        assert_eq!(self.server(&supported()), b"");
        self.sent()
    }
}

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
fn silent_server_loses_the_session_to_one_that_grants_it() {
    let mut it = Fixture::with_silent_server();
    assert_eq!(it.resume(), request(moves::XID, moves::OP, &GO_AWAY));
    assert!(!it.relay.wants_silent_server_input());
    it.server(&message(&Message::Restored));
    assert_eq!(it.last_action(), Some(Action::Moved { took_ms: 0, is_after_crash: true }));
    assert_eq!(it.sent(), write(1));
}

#[test]
fn silent_server_keeps_the_session_unless_another_one_grants_it() {
    let response = reply(1, 78, b"ok");
    for end in ["refused", "expired", "answer while dialing", "answer in a handshake"] {
        let mut it = Fixture::with_silent_server();
        assert_eq!(it.client(&write(2)), b"");
        if end != "answer while dialing" {
            it.connect();
        }
        match end {
            "refused" => drop(it.server(&granted(moves::OUTDATED_TIMEOUT_MS))),
            "expired" => drop(it.server(&granted(0))),
            _ => it.relay.on_silent_server_input(it.now_ms, &response[..3]),
        }
        while it.relay.wake_at_ms() <= 2_200 {
            assert_eq!(end, "answer in a handshake");
            it.wait();
        }
        assert_eq!(it.last_action(), Some(Action::Return), "{end}");
        assert_eq!(it.sent(), write(2));
        let rest = &response[if end.starts_with("answer") { 3 } else { 0 }..];
        assert_eq!(it.server(rest), response);
    }
}

#[test]
fn silent_server_is_given_up_only_after_the_leader_has_reported_a_write() {
    const EXECUTED: i64 = moves::EXECUTED_SESSION_ID;
    // In the last row, the refusal ends a pause of the whole network.
    for (session_id, refused_ms, answers, closed_ms) in [
        (EXECUTED, 1_200, false, 6_000),
        (EXECUTED, 1_200, true, 19_200),
        (0, 1_200, false, 19_200),
        (EXECUTED, 8_000, false, 12_000),
    ] {
        let mut it = Fixture::with_silent_server();
        it.connect();
        it.now_ms = refused_ms;
        it.server(&connect_response(moves::OUTDATED_TIMEOUT_MS, session_id));
        assert_eq!((it.last_action(), it.client(&write(2))), (Some(Action::Return), write(2)));
        if answers {
            assert_eq!(it.server(&reply(1, 78, b"ok")), reply(1, 78, b"ok"));
        }
        it.wait();
        let reason = if closed_ms == 19_200 { Reason::Idle } else { Reason::ServerLost };
        assert_eq!((it.now_ms, it.closed()), (closed_ms, Some(reason)));
    }
}

#[test]
fn silence_that_follows_an_overdue_ping_does_not_renew_the_session() {
    let mut it = Fixture::connected();
    it.now_ms = 2_900;
    it.server(&[message(&Message::Alive(500)), message(&PROGRESS)].concat());
    it.relay.on_timer(8_000);
    assert_eq!(it.last_action(), None);
    it.now_ms = 8_000;
    it.client(&write(1));
    assert_eq!(it.relay.wake_at_ms(), 9_200);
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
fn silence_has_no_effect_on_a_session_that_cannot_move() {
    let (login, half) = (request(1, OpCode::Sasl.code(), &0), &reply(2, 78, b"data")[..21]);
    let reports = [message(&Message::Alive(500)), message(&PROGRESS)].concat();
    let draining = message(&Message::Watches(Vec::new()));
    for from_server in [[&reply(1, 0, b"")[..], &reports], [&reports, half], [&reports, &draining]]
    {
        let mut it = Fixture::connected();
        it.client(&[login.clone(), write(2)].concat());
        it.server(&from_server.concat());
        it.relay.on_timer(5_000);
        assert_eq!((it.last_action(), it.relay.wake_at_ms()), (None, 18_000));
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
        servers.avoid('b', 6_000 + avoid_ms);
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
        servers.avoid(address.clone(), 1_000);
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
