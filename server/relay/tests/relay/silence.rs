//! What a relay does when its server is silent.

use jute::OpCode;
use jute::moves::{self, Message};
use relay::{Action, Reason};

use crate::fixture::{
    Fixture, GO_AWAY, PROGRESS, connect_response, granted, message, reply, request, write,
};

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
        (EXECUTED, 8_000, false, 16_000),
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
