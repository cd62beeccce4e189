//! Tests what the client sends to a mock server.
#![allow(clippy::unwrap_used, reason = "test helpers panic on unexpected errors")]

use bytes::BytesMut;
use client::{Client, Config, Error, ErrorCode, Event, EventType, Events, Session, Stat, Watch};
use jute::event::{KeeperState, WatcherEvent};
use jute::frame;
use jute::request::{ConnectRequest, ReadRequest, RequestHeader, SetWatches, xid};
use jute::response::{ConnectResponse, ReplyHeader, StatResponse};
use jute::{Decode, Encode, OpCode, Reader, Trailing};
use testkit::wait::limit;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};

const SESSION: Session = Session { id: 0x1_0000_0001, password: [7; 16] };

/// The server side of one connection.
struct MockServer {
    socket: TcpStream,
    input: BytesMut,
}

impl MockServer {
    async fn accept(listener: &TcpListener) -> Self {
        let _limit = limit("a connection");
        let (socket, _) = listener.accept().await.unwrap();
        Self { socket, input: BytesMut::new() }
    }

    async fn frame(&mut self) -> bytes::Bytes {
        let _limit = limit("a frame");
        loop {
            if let Some(frame) = frame::take(&mut self.input, 1 << 20).unwrap() {
                return frame;
            }
            assert_ne!(
                self.socket.read_buf(&mut self.input).await.unwrap(),
                0,
                "the client disconnected"
            );
        }
    }

    /// Returns the header and body of the next request.
    async fn request(&mut self) -> (RequestHeader, bytes::Bytes) {
        let frame = self.frame().await;
        let mut reader = Reader::new(&frame);
        let header = RequestHeader::decode(&mut reader).unwrap();
        (header, frame.slice_ref(reader.rest()))
    }

    async fn send(&mut self, records: &[&dyn Fn(&mut BytesMut)]) {
        let mut out = BytesMut::new();
        frame::write(&mut out, |out| records.iter().for_each(|record| record(out)));
        self.socket.write_all(&out).await.unwrap();
    }

    async fn answer(&mut self, xid: i32, zxid: i64, err: i32) {
        self.send(&[&|out| ReplyHeader { xid, zxid, err }.encode(out)]).await;
    }

    /// Reads the connect request and accepts the session. A `timeout_ms` of 0 reports it as
    /// expired. Returns the session id and the last zxid from the request.
    async fn handshake(&mut self, timeout_ms: i32) -> (i64, i64) {
        let frame = self.frame().await;
        let request = ConnectRequest::decode_all(&frame).unwrap();
        let response = ConnectResponse {
            protocol_version: 0,
            timeout_ms,
            session_id: SESSION.id,
            password: Some(&SESSION.password),
            read_only: Trailing(Some(false)),
        };
        self.send(&[&|out| response.encode(out)]).await;
        (request.session_id, request.last_zxid_seen)
    }
}

async fn next(events: &mut Events) -> Option<Event> {
    let _limit = limit("an event");
    events.recv().await
}

async fn connected() -> (TcpListener, MockServer, Client, Events) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let config = Config::new(&listener.local_addr().unwrap().to_string());
    let serve = async {
        let mut peer = MockServer::accept(&listener).await;
        assert_eq!(peer.handshake(6000).await, (0, 0));
        peer
    };
    let (peer, client) = tokio::join!(serve, Client::connect(config));
    let (client, mut events) = client.unwrap();
    assert!(matches!(next(&mut events).await, Some(Event::Connected { .. })));
    (listener, peer, client, events)
}

#[tokio::test]
async fn requests_in_flight_fail_when_the_connection_breaks_and_are_not_sent_again() {
    let (listener, mut peer, client, mut events) = connected().await;
    let request = ReadRequest { path: "/a".into(), watch: false };
    let first = client.start(OpCode::Exists, &request);
    let second = client.start(OpCode::Exists, &request);
    let (header, _) = peer.request().await;
    assert_eq!(header, RequestHeader { xid: 1, op: OpCode::Exists.code() });
    peer.answer(1, 9, ErrorCode::NoNode.code()).await;
    assert_eq!(first.await.unwrap_err(), Error::Zookeeper(ErrorCode::NoNode));
    drop(peer);
    assert_eq!(second.await.unwrap_err(), Error::ConnectionLoss);
    assert_eq!(next(&mut events).await, Some(Event::Disconnected));

    let mut peer = MockServer::accept(&listener).await;
    assert_eq!(peer.handshake(6000).await, (SESSION.id, 9), "resumes with its last zxid");
    assert!(matches!(next(&mut events).await, Some(Event::Connected { .. })));
    let third = client.start(OpCode::Sync, &request);
    let (header, _) = peer.request().await;
    assert_eq!(header, RequestHeader { xid: 1, op: OpCode::Sync.code() });
    drop(third);
}

#[tokio::test]
async fn armed_watches_are_set_again_on_the_next_connection_and_fired_ones_are_not() {
    let (listener, mut peer, client, mut events) = connected().await;
    let serve = async {
        for (xid, zxid) in [(1, 4), (2, 5)] {
            let (header, _) = peer.request().await;
            assert_eq!(header.xid, xid);
            let stat = StatResponse { stat: Stat::default() };
            let header = ReplyHeader { xid, zxid, err: 0 };
            peer.send(&[&|out| header.encode(out), &|out| stat.encode(out)]).await;
        }
        peer.request().await;
        peer.answer(3, 5, ErrorCode::NoNode.code()).await;
    };
    let ask = async {
        client.exists("/fires", Watch::Set).await.unwrap();
        client.exists("/stays", Watch::Set).await.unwrap();
        assert_eq!(client.exists("/none", Watch::Set).await, Ok(None));
    };
    tokio::join!(serve, ask);
    let event = EventType::NodeDataChanged;
    let header = ReplyHeader { xid: xid::NOTIFICATION, zxid: 6, err: 0 };
    let body = WatcherEvent { event, state: KeeperState::SyncConnected, path: "/fires" };
    peer.send(&[&|out| header.encode(out), &|out| body.encode(out)]).await;
    let fired = Event::Watch { event, path: "/fires".into(), zxid: 6 };
    assert_eq!(next(&mut events).await, Some(fired));
    drop(peer);

    let mut peer = MockServer::accept(&listener).await;
    assert_eq!(
        peer.handshake(6000).await,
        (SESSION.id, 5),
        "events must not advance the last zxid"
    );
    let (header, record) = peer.request().await;
    assert_eq!((header.xid, header.op), (xid::SET_WATCHES, OpCode::SetWatches.code()));
    let only = |path: &'static str| Some(vec![path.into()]);
    let (data, exist, child) = (only("/stays"), only("/none"), Some(vec![]));
    let expected = SetWatches { relative_zxid: 5, data, exist, child };
    assert_eq!(SetWatches::decode_all(&record), Ok(expected));
    drop(client);
}

#[tokio::test]
async fn expired_session_fails_every_later_request() {
    let (listener, peer, client, mut events) = connected().await;
    drop(peer);
    let mut peer = MockServer::accept(&listener).await;
    peer.handshake(0).await;
    assert_eq!(next(&mut events).await, Some(Event::Disconnected));
    assert_eq!(next(&mut events).await, Some(Event::Expired));
    assert_eq!(client.sync("/").await, Err(Error::SessionExpired));
    assert_eq!(next(&mut events).await, None);
}

#[tokio::test]
async fn session_of_a_read_only_server_is_not_resumed() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let config = Config::new(&listener.local_addr().unwrap().to_string());
    let serve = async {
        let mut peer = MockServer::accept(&listener).await;
        let frame = peer.frame().await;
        let read_only = ConnectRequest::decode_all(&frame).unwrap().read_only;
        let (timeout_ms, password) = (6000, Some(&SESSION.password[..]));
        let response =
            ConnectResponse { protocol_version: 0, timeout_ms, session_id: 9, password, read_only };
        peer.send(&[&|out| response.encode(out)]).await;
        peer
    };
    let (peer, client) = tokio::join!(serve, Client::connect_allowing_read_only(config));
    let (client, mut events) = client.unwrap();
    assert!(matches!(next(&mut events).await, Some(Event::Connected { session_id: 9, .. })));
    assert!(client.is_read_only());
    drop(peer);

    let mut peer = MockServer::accept(&listener).await;
    assert_eq!(peer.handshake(6000).await, (0, 0));
    assert_eq!(next(&mut events).await, Some(Event::Disconnected));
    assert!(matches!(next(&mut events).await, Some(Event::Connected { .. })));
    assert!(!client.is_read_only());
}

#[tokio::test]
async fn idle_session_pings_every_third_of_its_timeout() {
    let (_listener, mut peer, client, _events) = connected().await;
    tokio::time::pause();
    let start = tokio::time::Instant::now();
    let (header, _) = peer.request().await;
    assert_eq!((header.xid, header.op), (xid::PING, OpCode::Ping.code()));
    let waited = start.elapsed().as_millis();
    assert!((1900..=2100).contains(&waited), "{waited} ms");
    drop(client);
}

/// One host name may resolve to several servers. If the current server and the next one are both
/// unresponsive, the client must reach a third before its session times out.
#[tokio::test]
async fn session_survives_two_unresponsive_servers_behind_one_name() {
    let (listener, _silent, client, _events) = connected().await;
    tokio::time::pause();
    let start = tokio::time::Instant::now();
    let _also_silent = MockServer::accept(&listener).await;
    let mut third = MockServer::accept(&listener).await;
    assert_eq!(third.handshake(6000).await.0, SESSION.id);
    let waited = start.elapsed().as_millis();
    assert!(waited < 6000, "{waited} ms");
    drop(client);
}

/// A dropped client would otherwise take its session back from a client that has resumed it.
#[tokio::test]
async fn client_dropped_between_attempts_does_not_reconnect() {
    let (listener, peer, client, mut events) = connected().await;
    drop(peer);
    assert_eq!(next(&mut events).await, Some(Event::Disconnected));
    drop(client);
    tokio::select! {
        biased;
        _ = listener.accept() => panic!("the dropped client reconnected"),
        event = next(&mut events) => assert_eq!(event, None),
    }
}
