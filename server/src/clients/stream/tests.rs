//! One connection over a real socket: its deadlines, its turns and its end.

use std::cell::RefCell;
use std::sync::atomic::Ordering::Relaxed;

use jute::request::{ConnectRequest, ReadRequest, RequestHeader};
use jute::txn::{SetDataTxn, Txn, TxnHeader};
use jute::{Encode, OpCode, Trailing};
use replica::shard::Limits;
use replica::{Changes, Client, ConnectionId, Input, SessionId, ShardId, ShardOutput};
use shell::ShardDriver;
use tokio::net::TcpListener;
use tokio::task::{JoinHandle, LocalSet};
use tree::{AclList, ApplyMode, Change, ChangeKind, DataTree, SharedTree};
use zab::Zxid;

use super::*;
use crate::newcomers::Newcomers;

/// A core that does nothing.
#[derive(Clone, Default)]
struct Nobody(Rc<RefCell<Vec<Input>>>);

impl CoreSink for Nobody {
    fn inputs(&self, inputs: &mut Vec<Input>) {
        self.0.borrow_mut().append(inputs);
    }
}

const VALUE_BYTES: usize = 1 << 20;

/// A shard that serves, with a value in the root.
fn shard() -> ShardLoop<Nobody> {
    let mut tree = DataTree::new(0);
    let header = TxnHeader { client_id: 9, cxid: 1, zxid: 1, time_ms: 0, op: OpCode::SetData };
    let data = vec![7; VALUE_BYTES];
    let txn = Txn::SetData(SetDataTxn { path: "/", data: Some(&data), version: 1 });
    tree.apply(&header, &txn, ApplyMode::Live, &mut Vec::new());
    let limits = Limits { output_bytes_max: 64 << 20, ..Limits::default() };
    let driver = ShardDriver::new(ShardId(0), limits, None, SharedTree::new(tree));
    let shard = ShardLoop::new(driver, Nobody::default());
    shard.hear(vec![ShardOutput::Serving { mark: 0 }]);
    shard
}

/// A connection that is served, and the client's end of it.
async fn connected(
    shard: &ShardLoop<Nobody>,
    newcomers: &Newcomers,
) -> (TcpStream, JoinHandle<()>) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let client = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
    let (stream, address) = listener.accept().await.unwrap();
    let (first, newcomer) = (BytesMut::new(), newcomers.admit(address.ip()));
    let serving = serve(stream, Arrival { address, first, newcomer }, shard.clone());
    (client, tokio::task::spawn_local(serving))
}

/// A port with so many places for those that have not greeted.
fn places(count: usize) -> Newcomers {
    Newcomers::new(count, count)
}

/// The same with a session, whose timeout is given.
async fn established(shard: &ShardLoop<Nobody>, timeout_ms: i32) -> (TcpStream, JoinHandle<()>) {
    established_among(shard, timeout_ms, &places(1)).await
}

async fn established_among(
    shard: &ShardLoop<Nobody>,
    timeout_ms: i32,
    newcomers: &Newcomers,
) -> (TcpStream, JoinHandle<()>) {
    let (mut client, serving) = connected(shard, newcomers).await;
    let request = ConnectRequest {
        protocol_version: 0,
        last_zxid_seen: 0,
        timeout_ms,
        session_id: 0,
        password: None,
        read_only: Trailing(None),
    };
    let mut out = BytesMut::new();
    jute::frame::write(&mut out, |out| request.encode(out));
    client.write_all(&out).await.unwrap();
    // The only task besides this one is the connection's.
    while !has_session(shard) {
        tokio::task::yield_now().await;
        let client = Client { shard: ShardId(0), connection: ConnectionId(0) };
        let (session, password) = (SessionId(5), [0; 16]);
        let established = ShardOutput::Established { client, session, timeout_ms, password };
        shard.hear(vec![established]);
    }
    (client, serving)
}

/// Whether the only connection has one.
fn has_session(shard: &ShardLoop<Nobody>) -> bool {
    shard.standing(ConnectionId(0)).timeout_ms.is_some()
}

/// What a client sends that asks for the root's value so many times.
fn reads(count: i32) -> BytesMut {
    requests(OpCode::GetData, count)
}

fn requests(op: OpCode, count: i32) -> BytesMut {
    let mut out = BytesMut::new();
    for xid in 0..count {
        jute::frame::write(&mut out, |out| {
            RequestHeader { xid, op: op.code() }.encode(out);
            ReadRequest { path: "/".into(), watch: false }.encode(out);
        });
    }
    out
}

/// Waits until the client's end of the socket is full.
async fn is_stuck(shard: &ShardLoop<Nobody>) {
    let sent = || shard.counters().bytes_sent.load(Relaxed);
    let (mut last, mut unchanged) = (0, 0);
    while last == 0 || unchanged < 100 {
        tokio::task::yield_now().await;
        unchanged = if sent() == last { unchanged + 1 } else { 0 };
        last = sent();
    }
}

async fn in_local_set(test: impl Future<Output = ()>) {
    LocalSet::new().run_until(test).await;
}

#[tokio::test(flavor = "current_thread")]
async fn half_a_connect_frame_is_closed() {
    in_local_set(async {
        let shard = shard();
        let (mut client, serving) = connected(&shard, &places(1)).await;
        client.write_all(&[0, 0, 0, 44, 0, 0]).await.unwrap();
        tokio::time::pause();
        serving.await.unwrap();
    })
    .await;
}

/// However many addresses a host has, those that say nothing leave room for those that do.
#[tokio::test(flavor = "current_thread")]
async fn whoever_has_not_greeted_gives_way_to_the_next() {
    in_local_set(async {
        let (shard, places) = (shard(), places(1));
        let (_client, served) = established_among(&shard, 60_000, &places).await;
        let (mut first, serving) = connected(&shard, &places).await;
        first.write_all(&[0, 0, 0, 44, 0, 0]).await.unwrap();
        let start = Instant::now();
        let (_second, waiting) = connected(&shard, &places).await;
        serving.await.unwrap();
        assert!(start.elapsed() < HANDSHAKE_TIMEOUT / 2);
        assert!(!waiting.is_finished() && !served.is_finished());
    })
    .await;
}

/// A client that leaves a connection open costs a descriptor for a moment, and nothing else.
#[tokio::test(flavor = "current_thread")]
async fn a_connection_that_was_ended_leaves_its_shard_before_its_client_does() {
    in_local_set(async {
        let shard = shard();
        let (_client, serving) = established(&shard, 60_000).await;
        assert!(has_session(&shard));
        shard.hear(vec![ShardOutput::SessionClosed { session: SessionId(5) }]);
        while has_session(&shard) {
            yield_now().await;
        }
        assert!(!serving.is_finished());
    })
    .await;
}

/// What a request costs shows on the clock only: a turn is as long as others can wait.
#[tokio::test(flavor = "current_thread")]
async fn a_turn_ends_when_its_time_is_over() {
    in_local_set(async {
        let shard = shard();
        let (_client, _serving) = established(&shard, 60_000).await;
        let mut stream = Stream::new(ConnectionId(0), requests(OpCode::Exists, 500_000));
        shard.take_in(&mut stream).map_err(|fault| fault.0).unwrap();
        assert!(stream.has_more_input());
    })
    .await;
}

#[tokio::test(flavor = "current_thread")]
async fn turns_that_fail_take_of_the_round_like_others() {
    in_local_set(async {
        let (shard, places) = (shard(), places(20));
        let mut crowd = Vec::new();
        while crowd.len() < 20 {
            crowd.push(connected(&shard, &places).await);
        }
        for (client, _) in &mut crowd {
            client.write_all(&[0x7f; 4]).await.unwrap();
        }
        let mut rounds = 0;
        while !crowd.iter().all(|(_, serving)| serving.is_finished()) {
            yield_now().await;
            rounds += 1;
        }
        assert!(rounds >= 9, "two in each, and not all in {rounds}");
    })
    .await;
}

#[tokio::test(flavor = "current_thread")]
async fn a_session_without_a_byte_for_its_timeout_leaves_its_connection() {
    in_local_set(async {
        let shard = shard();
        let (_client, serving) = established(&shard, 6000).await;
        tokio::time::pause();
        let start = Instant::now();
        serving.await.unwrap();
        let silent = start.elapsed().as_secs();
        assert!((5..=6).contains(&silent), "{silent} s of a clock that only this test moves");
    })
    .await;
}

#[tokio::test(flavor = "current_thread")]
async fn a_client_that_is_not_listened_to_is_not_taken_for_silent() {
    in_local_set(async {
        let shard = shard();
        let (mut client, serving) = established(&shard, 6000).await;
        shard.hear(vec![ShardOutput::Serving { mark: 1 }]);
        client.write_all(&reads(1)).await.unwrap();
        while !shard.is_lagging(ConnectionId(0)) {
            tokio::task::yield_now().await;
        }
        tokio::time::pause();
        tokio::time::sleep(Duration::from_secs(60)).await;
        assert!(!serving.is_finished());
    })
    .await;
}

/// Each look counts against those whose long frames have not come, and nothing was read meanwhile.
#[tokio::test(flavor = "current_thread")]
async fn a_shard_that_was_paused_does_not_make_up_for_the_looks_that_it_has_missed() {
    in_local_set(async {
        let (shard, every) = (shard(), Duration::from_secs(1));
        let (_client, _serving) = established(&shard, 60_000).await;
        tokio::time::pause();
        tokio::task::spawn_local(shard.clone().keep_reporting(every));
        yield_now().await;
        tokio::time::advance(every * 10 + every / 2).await;
        yield_now().await;
        let connections = &shard.counters().connections;
        assert_eq!(connections.swap(0, Relaxed), 1, "each look publishes the numbers");
        tokio::time::sleep(every * 3 / 4).await;
        assert_eq!(connections.load(Relaxed), 0);
    })
    .await;
}

#[tokio::test(flavor = "current_thread")]
async fn a_connection_hears_its_end_while_its_client_takes_nothing() {
    in_local_set(async {
        let shard = shard();
        let (mut client, serving) = established(&shard, 60_000).await;
        client.write_all(&reads(40)).await.unwrap();
        is_stuck(&shard).await;
        shard.hear(vec![ShardOutput::Halted]);
        tokio::time::pause();
        let start = Instant::now();
        serving.await.unwrap();
        assert!(start.elapsed() < Duration::from_secs(60), "a clock that only this test moves");
    })
    .await;
}

/// What comes up for a client while its socket is full is sent when there is room, though the
/// client says nothing more.
#[tokio::test(flavor = "current_thread")]
async fn an_event_that_comes_while_the_socket_is_full_is_not_left_lying() {
    in_local_set(async {
        let shard = shard();
        let (mut client, serving) = established(&shard, 60_000).await;
        let mut out = BytesMut::new();
        jute::frame::write(&mut out, |out| {
            RequestHeader { xid: 99, op: OpCode::Exists.code() }.encode(out);
            ReadRequest { path: "/x".into(), watch: true }.encode(out);
        });
        out.extend_from_slice(&reads(40));
        client.write_all(&out).await.unwrap();
        is_stuck(&shard).await;
        let change = Change {
            zxid: 2,
            kind: ChangeKind::Created,
            path: "/x".into(),
            acl: AclList::OPEN,
            parent_acl: AclList::OPEN,
        };
        shard.hear(vec![ShardOutput::Applied {
            zxid: Zxid(2),
            changes: Changes::Few(Some(change)),
        }]);
        // The connection's task hears of it while it can write nothing.
        is_stuck(&shard).await;
        tokio::time::pause();
        let start = Instant::now();
        // The clock moves when no task has anything to do; the system may still be passing
        // bytes on then.
        tokio::task::spawn_local(async {
            for _ in 0..1_000_000 {
                yield_now().await;
            }
        });
        let mut input = BytesMut::new();
        let mut is_told = false;
        while !is_told && client.read_buf(&mut input).await.unwrap() > 0 {
            while let Some(frame) = jute::frame::take(&mut input, usize::MAX).unwrap() {
                is_told |= frame.starts_with(&jute::request::xid::NOTIFICATION.to_be_bytes());
            }
        }
        assert!(is_told, "the connection was closed as silent before");
        assert!(start.elapsed() < Duration::from_secs(1), "a clock that only this test moves");
        serving.abort();
    })
    .await;
}
