//! Tests a shard that is behind the tree: which connections lag, and which resume when it catches
//! up.

use bytes::BytesMut;
use jute::request::{ConnectRequest, DeleteRequest, ReadRequest, xid};
use jute::{Encode as _, OpCode, Trailing};
use replica::shard::{Limits, Load, Micros, Received};
use replica::{ConnectionId, Input, Lease, ShardOutput};
use testkit::frames;

use crate::fixture::{Fixture, NOW};

impl Fixture {
    /// Connects a client, which reads the response to its handshake.
    fn client(&mut self) -> ConnectionId {
        let connection = self.connect();
        assert_eq!(self.sent_xids(connection), [0], "the handshake");
        drop(self.driver.take_woken());
        connection
    }

    /// Sends `exists` with a watch. Returns the result and the input that was not consumed.
    fn exists(&mut self, connection: ConnectionId, xid: i32, path: &str) -> (Received, BytesMut) {
        self.request(
            connection,
            xid,
            OpCode::Exists,
            &ReadRequest { path: path.into(), watch: true },
        )
    }

    /// Returns the xids of the frames sent to a connection.
    fn sent_xids(&mut self, connection: ConnectionId) -> Vec<i32> {
        let mut output = BytesMut::new();
        let status = self.driver.flush(NOW, connection, frames::socket(&mut output)).unwrap();
        assert!(!status.is_closing);
        frames::decode_replies(output).iter().map(|(header, _)| header.xid).collect()
    }
}

#[test]
fn connection_lags_until_the_shard_catches_up_with_the_tree() {
    let mut fixture = Fixture::new();
    let (watcher, reader) = (fixture.client(), fixture.client());
    assert_eq!(fixture.exists(watcher, 1, "/").0, Received::All);
    assert_eq!(fixture.exists(watcher, 2, "/other").0, Received::All);
    let (first, second) = (fixture.change("/", 6), fixture.change("/", 7));
    let (received, mut bytes) = fixture.exists(reader, 3, "/");
    assert_eq!((received, fixture.sent_xids(reader)), (Received::Blocked, vec![]));
    // Processing only the first change does not make the tree readable.
    fixture.driver.on_core(NOW, [first]);
    assert_eq!(fixture.driver.take_woken(), [watcher]);
    assert!(fixture.driver.waits_for_core());
    fixture.driver.on_core(NOW, [second]);
    assert!(!fixture.driver.waits_for_core());
    assert_eq!(fixture.driver.take_woken(), [reader]);
    assert_eq!(fixture.driver.receive(NOW, reader, &mut bytes).unwrap(), Received::All);
    assert_eq!(fixture.sent_xids(reader), [3]);
    assert_eq!(fixture.sent_xids(watcher), [1, 2, xid::NOTIFICATION]);
}

#[test]
fn session_stays_alive_while_its_connection_lags() {
    let mut fixture = Fixture::new();
    let reader = fixture.client();
    fixture.tree.write().set_generation(1);
    fixture.driver.receive(NOW, reader, &mut BytesMut::zeroed(1)).unwrap();
    assert!(
        !fixture.driver.is_lagging(reader),
        "an incomplete frame waits for the client, not for the tree"
    );
    assert_eq!(fixture.exists(reader, 1, "/").0, Received::Blocked);
    for _ in 0..3 {
        assert!(fixture.driver.on_timer().is_some());
    }
}

#[test]
fn lagging_connection_gets_a_heartbeat_every_sixth_of_its_timeout() {
    let mut fixture = Fixture::with(Limits { tick_ms: 200, ..Limits::default() });
    let (reader, idle) = (fixture.client(), fixture.client());
    let watcher = fixture.client();
    fixture.exists(watcher, 1, "/");
    fixture.change("/", 6);
    assert_eq!(fixture.exists(reader, 1, "/").0, Received::Blocked);
    let heartbeats = [(); 8].map(|()| {
        drop(fixture.driver.on_timer());
        fixture.sent_xids(reader) == [xid::PING]
    });
    assert_eq!(heartbeats, [false, false, false, true, false, false, false, true]);
    assert_eq!(fixture.sent_xids(idle), []);

    fixture.tree.write().set_generation(1);
    (0..8).for_each(|_| drop(fixture.driver.on_timer()));
    assert_eq!(fixture.sent_xids(reader), [], "the server has lost its leader");
}

/// A client should leave a server whose disk is stuck, but not one that is only busy.
#[test]
fn delayed_write_gets_heartbeats_only_while_the_core_progresses() {
    let mut fixture = Fixture::new();
    let writer = fixture.client();
    let delete = DeleteRequest { path: "/a".into(), version: -1 };
    fixture.request(writer, 1, OpCode::Delete, &delete);
    (0..10).for_each(|_| drop(fixture.driver.on_timer()));
    assert_eq!(fixture.sent_xids(writer), []);
    for zxid in 1..=2 {
        let change = fixture.change("/", zxid);
        fixture.driver.on_core(NOW, [change]);
        drop(fixture.driver.on_timer());
    }
    assert_eq!(fixture.sent_xids(writer), [xid::PING]);
}

#[test]
fn throttled_session_stays_alive_while_the_tree_is_unreadable() {
    let pending_per_connection = Load { requests: 1, bytes: 1 };
    let mut fixture = Fixture::with(Limits { pending_per_connection, ..Limits::default() });
    let (writer, silent) = (fixture.client(), fixture.client());
    fixture.exists(silent, 1, "/");
    let delete = DeleteRequest { path: "/a".into(), version: -1 };
    assert_eq!(fixture.request(writer, 1, OpCode::Delete, &delete).0, Received::Blocked);
    drop(fixture.driver.on_timer());
    assert!(fixture.driver.on_timer().is_none(), "a stuck disk must not keep a session alive");
    fixture.change("/", 6);
    for _ in 0..3 {
        assert!(fixture.driver.on_timer().is_some());
    }
    assert_eq!(fixture.driver.take_woken(), [writer; 2], "for lagging, and for its heartbeat");
}

#[test]
fn connection_closed_while_lagging_is_not_woken() {
    let mut fixture = Fixture::new();
    let (watcher, reader) = (fixture.client(), fixture.client());
    assert_eq!(fixture.exists(watcher, 1, "/").0, Received::All);
    let change = fixture.change("/", 6);
    assert_eq!(fixture.exists(reader, 3, "/").0, Received::Blocked);
    fixture.driver.closed(reader);
    fixture.driver.on_core(NOW, [change]);
    assert_eq!(fixture.driver.take_woken(), [watcher]);
}

/// Opens a connection to a server at zxid 5 that has a lease. Returns it with its connect request.
fn open_having_seen(fixture: &mut Fixture, last_zxid_seen: i64) -> (ConnectionId, BytesMut) {
    let lease = Lease { since: zab::Millis(0), tolerated_silence_ms: 500 };
    let applied = fixture.change("/", 5);
    fixture.driver.on_core(NOW, [applied, ShardOutput::Lease(Some(lease))]);
    let request = ConnectRequest {
        protocol_version: 0,
        last_zxid_seen,
        timeout_ms: 1000,
        session_id: 0,
        password: Some(&[0; 16]),
        read_only: Trailing(None),
    };
    let mut input = BytesMut::new();
    request.to_bytes()[..].encode(&mut input);
    (fixture.driver.open(std::net::Ipv4Addr::LOCALHOST.into()), input)
}

#[test]
fn handshake_that_is_slightly_ahead_waits_for_its_zxid() {
    let first_of_next_epoch = (1 << 32) + 1;
    for zxid in [6, first_of_next_epoch] {
        let mut fixture = Fixture::new();
        let (connection, mut input) = open_having_seen(&mut fixture, zxid);
        assert_eq!(fixture.driver.receive(NOW, connection, &mut input), Ok(Received::Blocked));
        assert!(fixture.driver.take_for_core().is_empty());
        assert!(fixture.driver.waits_for_core());
        let applied = fixture.change("/", zxid);
        fixture.driver.on_core(NOW, [applied]);
        assert_eq!(fixture.driver.take_woken(), [connection]);
        fixture.driver.receive(NOW, connection, &mut input).unwrap();
        assert!(matches!(fixture.driver.take_for_core()[..], [Input::Connect { .. }]));
    }
}

#[test]
fn handshake_is_refused_if_its_zxid_does_not_arrive_or_is_far_ahead() {
    let mut fixture = Fixture::new();
    let (connection, mut input) = open_having_seen(&mut fixture, 6);
    assert_eq!(fixture.driver.receive(NOW, connection, &mut input), Ok(Received::Blocked));
    let refusal = fixture.driver.receive(Micros(250_000), connection, &mut input).unwrap_err();
    assert!(refusal.0.starts_with("client has seen zxid 0x6,"), "{refusal:?}");

    for zxid in [1_000_000, 1 << 32, (1 << 32) + 1_000_000] {
        let mut fixture = Fixture::new();
        let (connection, mut input) = open_having_seen(&mut fixture, zxid);
        assert!(fixture.driver.receive(NOW, connection, &mut input).is_err(), "{zxid:#x}");
    }
}
