//! One relay, and the frames of its client and its servers.

use jute::moves::{self, Condition, GoAway, Message, Progress, Trailer};
use jute::request::{AuthPacket, ConnectRequest, SaslToken, xid};
use jute::response::{ConnectResponse, ReplyHeader};
use jute::{Decode as _, Encode, OpCode, Reader, Trailing};
use relay::{Action, Credentials, Reason, Relay, Settings};
use testkit::frames;

pub(crate) const TIMEOUT_MS: i32 = 9_000;
pub(crate) const GO_AWAY: Message<'_> =
    Message::GoAway(GoAway { zxid: 77, asked_for_keeper: false, uses_keeper: false });

pub(crate) const PROGRESS: Message<'_> = Message::Progress(Progress {
    go_away: GoAway { zxid: 77, asked_for_keeper: false, uses_keeper: false },
    answered: 70,
});

pub(crate) fn frame(parts: &[&[u8]]) -> Vec<u8> {
    parts.concat().as_slice().to_bytes().to_vec()
}

pub(crate) fn request(xid: i32, op: i32, body: &impl Encode) -> Vec<u8> {
    frame(&[&xid.to_bytes(), &op.to_bytes(), &body.to_bytes()])
}

pub(crate) fn write(xid: i32) -> Vec<u8> {
    request(xid, OpCode::SetData.code(), &xid)
}

pub(crate) fn auth(xid: i32, scheme: &str, auth: &[u8]) -> Vec<u8> {
    let packet = AuthPacket { auth_type: 0, scheme: scheme.into(), auth: Some(auth) };
    request(xid, OpCode::Auth.code(), &packet)
}

pub(crate) fn reply(xid: i32, zxid: i64, body: &[u8]) -> Vec<u8> {
    frame(&[&ReplyHeader { xid, zxid, err: 0 }.to_bytes(), body])
}

pub(crate) fn message(message: &Message<'_>) -> Vec<u8> {
    reply(moves::XID, 0, &message.to_bytes())
}

pub(crate) fn granted(timeout_ms: i32) -> Vec<u8> {
    connect_response(timeout_ms, 5)
}

pub(crate) fn connect_response(timeout_ms: i32, session_id: i64) -> Vec<u8> {
    let (password, read_only) = (Some(&[7; 16][..]), Trailing(None));
    let response =
        ConnectResponse { protocol_version: 0, timeout_ms, session_id, password, read_only };
    frame(&[&response.to_bytes()])
}

/// Returns the requests with which the proxy finds out what a server supports.
pub(crate) fn questions() -> Vec<u8> {
    [moves::REQUEST_2, moves::REQUEST].map(|it| auth(xid::AUTH, "ip", it)).concat()
}

/// Returns the responses to those, from a server that knows the requests in `known`.
pub(crate) fn answers(known: &[&[u8]]) -> Vec<u8> {
    let body = |it| {
        if known.contains(&it) { SaslToken { token: Some(it) }.to_bytes().to_vec() } else { vec![] }
    };
    [moves::REQUEST_2, moves::REQUEST].map(|it| reply(xid::AUTH, 0, &body(it))).concat()
}

pub(crate) fn supported() -> Vec<u8> {
    answers(&[moves::REQUEST_2, moves::REQUEST])
}

pub(crate) fn condition_of(opening: &[u8]) -> Option<Condition> {
    let reader = &mut Reader::new(&opening[4..]);
    ConnectRequest::decode(reader).unwrap();
    Trailer::parse(reader.rest()).map(|it| it.condition)
}

pub(crate) struct Fixture {
    pub(crate) relay: Relay,
    pub(crate) now_ms: u64,
}

impl Fixture {
    pub(crate) fn new() -> Self {
        Self { relay: Relay::new(0, Settings::default()), now_ms: 0 }
    }

    /// Returns a relay with a session. `answer` is the response to its request for a `GoAway`.
    pub(crate) fn connected_with(answer: &[u8]) -> Self {
        let mut it = Self::new();
        assert_eq!(it.client(&frames::connect()), b"");
        assert_eq!(it.connect(), frames::connect());
        assert_eq!(it.server(&granted(TIMEOUT_MS)), b"");
        assert_eq!(it.sent(), questions());
        assert_eq!(it.server(answer), granted(TIMEOUT_MS));
        it
    }

    /// Returns a relay that has set its server aside, with `write(1)` unanswered.
    pub(crate) fn with_silent_server() -> Self {
        let mut it = Self::connected();
        it.server(&[message(&Message::Alive(500)), message(&PROGRESS)].concat());
        it.client(&write(1));
        it.wait();
        assert!(matches!(it.relay.next_action(), Some(Action::SetAside { .. })));
        assert_eq!(it.now_ms, 1_200);
        it
    }

    pub(crate) fn connected() -> Self {
        Self::connected_with(&supported())
    }

    /// Passes bytes from the client, and returns what the server gets.
    pub(crate) fn client(&mut self, bytes: &[u8]) -> Vec<u8> {
        bytes.chunks(1).for_each(|byte| self.relay.on_client_input(self.now_ms, byte));
        self.sent()
    }

    pub(crate) fn sent(&mut self) -> Vec<u8> {
        let output = self.relay.server_output().to_vec();
        self.relay.on_server_written(output.len());
        output
    }

    /// Passes bytes from the server, and returns what the client gets.
    pub(crate) fn server(&mut self, bytes: &[u8]) -> Vec<u8> {
        bytes.chunks(1).for_each(|byte| self.relay.on_server_input(self.now_ms, byte));
        let output = self.relay.client_output().to_vec();
        self.relay.on_client_written(self.now_ms, output.len());
        output
    }

    pub(crate) fn last_action(&mut self) -> Option<Action> {
        std::iter::from_fn(|| self.relay.next_action()).last()
    }

    pub(crate) fn closed(&mut self) -> Option<Reason> {
        let Action::Close(close) = self.last_action()? else { return None };
        Some(close.reason)
    }

    pub(crate) fn wait(&mut self) {
        self.now_ms = self.relay.wake_at_ms();
        self.relay.on_timer(self.now_ms);
    }

    /// Completes the dial, and returns what the server gets first.
    pub(crate) fn connect(&mut self) -> Vec<u8> {
        assert!(matches!(self.last_action(), Some(Action::Dial { .. })));
        self.relay.on_server_connected(self.now_ms, &Credentials::default(), [0; 16]);
        self.sent()
    }

    /// Plays a new server until it has the old one's messages, and returns those.
    pub(crate) fn resume(&mut self) -> Vec<u8> {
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
