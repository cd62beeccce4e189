//! Tests one shard: its limits, and its responses when core output arrives in an unusual order.

use std::net::{IpAddr, Ipv4Addr};

use bytes::BytesMut;
use jute::codec::Encode;
use jute::event::{EventType, KeeperState, WatcherEvent};
use jute::multi::{MultiOp, MultiRequest};
use jute::request::{
    AddWatchRequest, AuthPacket, PathRequest, ReadRequest, SetDataRequest, SetWatches, xid,
};
use jute::txn::{SetDataTxn, Txn, TxnHeader};
use jute::{ErrorCode, OpCode};
use replica::shard::{Limits, Load, Micros, Received};
use replica::{Changes, Client, ConnectionId, Outcome, SessionId, Shard, ShardId, ShardOutput};
use testkit::frames;
use tree::{AclList, ApplyMode, Change, ChangeKind, DataTree, TxnResult};
use zab::Zxid;

const CLIENT: Client = Client { shard: ShardId(0), connection: ConnectionId(1) };

/// Returns a shard with one client that has a session.
fn connected(tree: &DataTree) -> Shard {
    connected_within(tree, Limits::default())
}

fn connected_within(tree: &DataTree, limits: Limits) -> Shard {
    let mut shard = Shard::new(ShardId(0), limits, None);
    shard.on_core(Micros(0), tree, ShardOutput::Serving { generation: 0 });
    connect(&mut shard, tree, CLIENT, SessionId(5));
    shard
}

/// Connects another client with its own session.
fn connect(shard: &mut Shard, tree: &DataTree, client: Client, session: SessionId) {
    shard.open(client.connection, IpAddr::V4(Ipv4Addr::LOCALHOST));
    let mut frame = frames::connect();
    shard.receive(Micros(0), tree, client.connection, &mut frame).unwrap();
    let (timeout_ms, password) = (1000, [0; 16]);
    let established = ShardOutput::Established { client, session, timeout_ms, password };
    shard.on_core(Micros(0), tree, established);
    shard.flush(client.connection, frames::socket(&mut BytesMut::new())).unwrap();
}

fn receive(shard: &mut Shard, tree: &DataTree, mut bytes: BytesMut) {
    shard.receive(Micros(0), tree, CLIENT.connection, &mut bytes).unwrap();
}

fn request(shard: &mut Shard, tree: &DataTree, xid: i32, op: OpCode, body: &impl Encode) {
    let mut bytes = BytesMut::new();
    frames::push_request(xid, op, body, &mut bytes);
    receive(shard, tree, bytes);
    while shard.has_active_read() {
        shard.run_read_chunk(tree);
    }
}

fn set(shard: &mut Shard, tree: &DataTree, xid: i32) {
    request(
        shard,
        tree,
        xid,
        OpCode::SetData,
        &SetDataRequest { path: "/".into(), data: None, version: -1 },
    );
}

/// Resumes the shard until it has processed all core output.
fn drain_backlog(shard: &mut Shard, tree: &DataTree) {
    while shard.wants_to_resume() {
        shard.resume(Micros(0), tree);
    }
}

/// Returns all output of the client.
fn output(shard: &mut Shard) -> BytesMut {
    let mut all = BytesMut::new();
    shard.flush(CLIENT.connection, frames::socket(&mut all)).unwrap();
    all
}

/// Returns the memory that unsent output retains.
fn unsent_bytes(shard: &mut Shard, tree: &DataTree) -> u64 {
    shard.on_timer(tree);
    shard.counters().unsent_bytes
}

/// Returns the xid and zxid of each response since the last call.
fn responses(shard: &mut Shard) -> Vec<(i32, i64)> {
    frames::decode_replies(output(shard))
        .iter()
        .map(|(header, _)| (header.xid, header.zxid))
        .collect()
}

/// Commits a change to the root and returns it.
fn change(tree: &mut DataTree, zxid: i64) -> Changes {
    Changes::take(&mut frames::change_root(tree, zxid))
}

fn reply(xid: i32, zxid: i64, outcome: Outcome) -> ShardOutput {
    ShardOutput::Reply { client: CLIENT, xid, zxid: Zxid(zxid), outcome }
}

#[test]
fn skipping_acls_gives_no_identity_that_is_shown_or_forwarded() {
    let tree = DataTree::new(0);
    let everyone = Some(tree::acl::Superuser::Everyone);
    let mut shard = Shard::new(ShardId(0), Limits::default(), everyone);
    shard.on_core(Micros(0), &tree, ShardOutput::Serving { generation: 0 });
    connect(&mut shard, &tree, CLIENT, SessionId(5));
    request(&mut shard, &tree, 1, OpCode::WhoAmI, &0_i32);
    set(&mut shard, &tree, 2);
    for text in [format!("{:?}", output(&mut shard)), format!("{:?}", shard.take_for_core())] {
        assert!(text.contains("127.0.0.1") && !text.contains("super"), "{text}");
    }
}

#[test]
fn write_that_overtakes_a_sync_is_answered_after_it() {
    let tree = DataTree::new(0);
    let mut shard = connected(&tree);
    request(&mut shard, &tree, 1, OpCode::Sync, &PathRequest { path: "/".into() });
    set(&mut shard, &tree, 2);
    let failed = Outcome::Txn(TxnResult::Error { code: -101 });
    shard.on_core(Micros(0), &tree, reply(2, 7, failed));
    assert_eq!(responses(&mut shard), []);
    shard.on_core(Micros(0), &tree, reply(1, 8, Outcome::Synced));
    // The zxid never decreases, because a client remembers the last one.
    assert_eq!(responses(&mut shard), [(1, 8), (2, 8)]);
}

#[test]
fn read_behind_a_write_waits_for_the_events_of_visible_changes() {
    let mut tree = DataTree::new(0);
    let mut shard = connected(&tree);
    request(&mut shard, &tree, 1, OpCode::GetData, &ReadRequest { path: "/".into(), watch: true });
    assert_eq!(responses(&mut shard), [(1, 0)]);
    set(&mut shard, &tree, 2);
    request(&mut shard, &tree, 3, OpCode::GetData, &ReadRequest { path: "/".into(), watch: false });
    // The core has applied the client's write, which failed, and one more change. It now reports
    // both.
    let failed = Outcome::Txn(TxnResult::Error { code: -103 });
    let changes = change(&mut tree, 6);
    shard.on_core(
        Micros(0),
        &tree,
        ShardOutput::Applied { zxid: Zxid(5), changes: Changes::Few(None) },
    );
    shard.on_core(Micros(0), &tree, reply(2, 5, failed));
    assert_eq!(responses(&mut shard), [(2, 5)]);
    shard.on_core(Micros(0), &tree, ShardOutput::Applied { zxid: Zxid(6), changes });
    assert_eq!(responses(&mut shard), [(xid::NOTIFICATION, 6), (3, 6)]);
}

/// Half a megabyte of `setWatches` takes longer than a thousand pings, and the shell can check its
/// clock only between calls.
#[test]
fn receive_consumes_a_bounded_number_of_bytes() {
    let tree = DataTree::new(0);
    let mut shard = connected(&tree);
    let path = format!("/{}", "a".repeat(100 << 10));
    let mut bytes = BytesMut::new();
    for xid in 0..5 {
        let read = ReadRequest { path: path.as_str().into(), watch: false };
        frames::push_request(xid, OpCode::Exists, &read, &mut bytes);
    }
    let mut receive = || shard.receive(Micros(0), &tree, CLIENT.connection, &mut bytes).unwrap();
    for _ in 0..5 {
        assert_eq!(receive(), Received::Partial);
    }
    assert_eq!(receive(), Received::All);
}

/// Otherwise a thousand responses of 64 MiB could have to be built before the next write is
/// applied.
#[test]
fn queued_bulk_read_blocks_later_requests() {
    let tree = DataTree::new(0);
    let mut shard = connected(&tree);
    let may_receive = |shard: &Shard| shard.status(CLIENT.connection).may_receive;
    set(&mut shard, &tree, 1);
    request(&mut shard, &tree, 2, OpCode::GetData, &ReadRequest { path: "/".into(), watch: false });
    assert!(may_receive(&shard));
    request(&mut shard, &tree, 3, OpCode::GetEphemerals, &PathRequest { path: "/".into() });
    assert!(!may_receive(&shard));
    shard.on_core(Micros(0), &tree, reply(1, 7, Outcome::Txn(TxnResult::Error { code: -103 })));
    assert_eq!(responses(&mut shard), [(1, 7), (2, 7), (3, 7)]);
    assert!(may_receive(&shard));
}

/// One client cannot starve the others: at the shard's limit, each connection may still have one
/// request.
#[test]
fn connection_without_pending_requests_is_never_throttled() {
    let tree = DataTree::new(0);
    let pending_per_server = Load { requests: 3, bytes: 1 << 20 };
    let mut shard = connected_within(&tree, Limits { pending_per_server, ..Limits::default() });
    let may_receive = |shard: &Shard| shard.status(CLIENT.connection).may_receive;
    for xid in 1..=3 {
        assert!(may_receive(&shard));
        set(&mut shard, &tree, xid);
    }
    assert!(!may_receive(&shard));
    let other = Client { connection: ConnectionId(2), ..CLIENT };
    connect(&mut shard, &tree, other, SessionId(6));
    assert!(shard.status(other.connection).may_receive);
    // The requests of a closed connection count until the core has answered them.
    shard.closed(CLIENT.connection);
    assert_eq!(shard.counters().outstanding, 3);
    let failed = || Outcome::Txn(TxnResult::Error { code: -103 });
    for xid in 1..=3 {
        shard.on_core(Micros(0), &tree, reply(xid, xid.into(), failed()));
    }
    let counters = shard.counters();
    assert_eq!((counters.outstanding, counters.outstanding_bytes), (0, 0));
}

/// The core may handle a request only after it has a leader again, which the shard does not know
/// yet.
#[test]
fn reply_after_loss_of_the_leader_is_discarded() {
    let tree = DataTree::new(0);
    let mut shard = connected(&tree);
    set(&mut shard, &tree, 1);
    shard.on_core(Micros(0), &tree, ShardOutput::Halted);
    shard.on_core(Micros(0), &tree, ShardOutput::Serving { generation: 0 });
    shard.on_core(Micros(0), &tree, reply(1, 7, Outcome::Txn(TxnResult::Error { code: -103 })));
    assert_eq!(responses(&mut shard), []);
    assert_eq!(shard.counters().outstanding, 0);
}

#[test]
fn tree_of_another_generation_is_not_read() {
    let mut tree = DataTree::new(0);
    let mut shard = connected(&tree);
    assert!(shard.may_read(&tree));
    // Committed changes may be read before the shard has processed them, if no watch is set.
    change(&mut tree, 6);
    assert!(shard.may_read(&tree));
    // The server has lost its leader and may apply uncommitted changes. The shard does not know
    // yet.
    tree.set_generation(1);
    assert!(!shard.may_read(&tree));
    shard.on_core(Micros(0), &tree, ShardOutput::Halted);
    shard.on_core(Micros(0), &tree, ShardOutput::Serving { generation: 1 });
    assert!(shard.may_read(&tree));
}

/// The client reconnected, and its new connection was assigned to another shard.
#[test]
fn session_resumed_on_another_shard_closes_its_old_connection() {
    let tree = DataTree::new(0);
    let mut shard = connected(&tree);
    let established = |session| ShardOutput::Established {
        client: Client { shard: ShardId(1), ..CLIENT },
        session,
        timeout_ms: 1000,
        password: [0; 16],
    };
    assert_eq!(established(SessionId(5)).shard(), None, "sent to all shards");
    shard.on_core(Micros(0), &tree, established(SessionId(6)));
    assert!(!shard.is_closing(CLIENT.connection), "a different session has no effect");
    shard.on_core(Micros(0), &tree, established(SessionId(5)));
    assert!(shard.is_closing(CLIENT.connection));
    assert_eq!(responses(&mut shard), [], "the old connection gets no output");
}

/// Sets the root's data to a value of size `bytes`.
fn fill_root(tree: &mut DataTree, bytes: usize) {
    let (zxid, op) = (tree.last_zxid() + 1, OpCode::SetData);
    let header = TxnHeader { client_id: 9, cxid: 1, zxid, time_ms: 0, op };
    let data = vec![7; bytes];
    let txn = Txn::SetData(SetDataTxn { path: "/", data: Some(&data), version: 1 });
    tree.apply(&header, &txn, ApplyMode::Live, &mut Vec::new());
}

/// Returns the xid and error code of each response since the last call.
fn errors(shard: &mut Shard) -> Vec<(i32, i32)> {
    frames::decode_replies(output(shard))
        .iter()
        .map(|(header, _)| (header.xid, header.err))
        .collect()
}

#[test]
fn response_too_large_for_a_frame_is_rejected_without_being_built() {
    let mut tree = DataTree::new(0);
    fill_root(&mut tree, 1 << 20);
    let mut shard = connected(&tree);
    let read = || MultiOp::GetData(ReadRequest { path: "/".into(), watch: false });
    let reads = |count| MultiRequest { ops: (0..count).map(|_| read()).collect() };
    request(&mut shard, &tree, 1, OpCode::MultiRead, &reads(2100));
    assert!(unsent_bytes(&mut shard, &tree) < 10_000);
    let refused = ErrorCode::MarshallingError.code();
    assert_eq!(errors(&mut shard), [(1, refused)]);
    request(&mut shard, &tree, 2, OpCode::MultiRead, &reads(70));
    assert_eq!(errors(&mut shard), [(2, 0)]);
    assert_eq!(shard.counters().responses_refused, 1);
}

/// A value that is shared with the tree or with other responses counts only in proportion.
#[test]
fn largest_slow_consumer_is_closed_at_the_memory_budget() {
    let mut tree = DataTree::new(0);
    let limits = Limits { connection_bytes: 1 << 20, ..Limits::default() };
    let mut shard = connected_within(&tree, limits);
    let read = |shard: &mut Shard, tree: &DataTree, connections: std::ops::Range<u64>| {
        let end = connections.end;
        for connection in connections {
            let client = Client { connection: ConnectionId(connection), ..CLIENT };
            connect(shard, tree, client, SessionId(connection.cast_signed()));
            let mut bytes = BytesMut::new();
            let root = ReadRequest { path: "/".into(), watch: false };
            frames::push_request(1, OpCode::GetData, &root, &mut bytes);
            shard.receive(Micros(0), tree, client.connection, &mut bytes).unwrap();
        }
        shard.on_timer(tree);
        let is_closing = |it: &u64| shard.is_closing(ConnectionId(*it));
        (10..end).filter(is_closing).collect::<Vec<_>>()
    };
    fill_root(&mut tree, 300_000);
    assert_eq!(read(&mut shard, &tree, 10..30), []);
    for (connection, bytes) in (30..).zip([400_000, 500_000]) {
        fill_root(&mut tree, bytes);
        assert_eq!(read(&mut shard, &tree, connection..connection + 1), []);
    }
    fill_root(&mut tree, 200_000);
    assert_eq!(read(&mut shard, &tree, 32..33), [31]);
    assert_eq!(shard.counters().closed_for_memory, 1);
}

/// Each such response is retained until the client reads it, and a server has many clients.
#[test]
fn large_multi_read_is_answered_and_retains_bounded_memory() {
    let read = || MultiOp::GetData(ReadRequest { path: "/".into(), watch: false });
    let reads = |count| MultiRequest { ops: (0..count).map(|_| read()).collect() };
    for (value_bytes, count) in [(15_000, 1_000), (500, 10_000), (500_000, 40)] {
        let mut tree = DataTree::new(0);
        fill_root(&mut tree, value_bytes);
        let mut shard = connected(&tree);
        request(&mut shard, &tree, 1, OpCode::MultiRead, &reads(count));
        let retained = unsent_bytes(&mut shard, &tree);
        assert!(retained < 12 << 20, "{retained} bytes are retained");
        assert_eq!(errors(&mut shard), [(1, 0)], "{count} values of {value_bytes} bytes");
    }
}

#[test]
fn identities_per_connection_are_limited() {
    let tree = DataTree::new(0);
    let mut shard = connected(&tree);
    let mut xid = 0;
    while !shard.is_closing(CLIENT.connection) {
        xid += 1;
        let proof = format!("user-{xid}:password");
        let packet =
            AuthPacket { auth_type: 0, scheme: "digest".into(), auth: Some(proof.as_bytes()) };
        request(&mut shard, &tree, xid, OpCode::Auth, &packet);
    }
    assert!((200..1000).contains(&xid), "{xid} identities");
    let failed = (xid, ErrorCode::AuthFailed.code());
    assert_eq!(errors(&mut shard).last(), Some(&failed));
    assert_eq!(shard.counters().identities_refused, 1);
}

#[test]
fn long_event_path_is_encoded_lazily_and_counts_as_unsent() {
    let tree = DataTree::new(0);
    let mut shard = connected(&tree);
    let parent = format!("/{}", "x".repeat(60_000));
    request(
        &mut shard,
        &tree,
        1,
        OpCode::AddWatch,
        &AddWatchRequest { path: (&parent).into(), mode: 0 },
    );
    let (kind, path) = (ChangeKind::Created, format!("{parent}/a").into());
    let change = Change { zxid: 1, kind, path, acl: AclList::OPEN, parent_acl: AclList::OPEN };
    let fire = |shard: &mut Shard, count| {
        let changes = Changes::take(&mut vec![change.clone(); count]);
        shard.begin_batch();
        shard.on_core(Micros(0), &tree, ShardOutput::Applied { zxid: Zxid(1), changes });
        drain_backlog(shard, &tree);
    };
    fire(&mut shard, 2);
    let (event, state) = (EventType::NodeChildrenChanged, KeeperState::SyncConnected);
    let expected = WatcherEvent { event, state, path: &parent }.to_bytes();
    assert!(frames::decode_replies(output(&mut shard))[2].1.ends_with(&expected));
    fire(&mut shard, 100);
    assert!(unsent_bytes(&mut shard, &tree) < 1 << 20);
    assert_eq!(responses(&mut shard).len(), 100);
}

#[test]
fn watches_are_set_and_removed_in_chunks_without_missing_events() {
    let paths: Vec<_> = (0..20_000).map(|number| format!("/{number:05}")).collect();
    let named = || paths.iter().map(|path| path.as_str().into());
    for (child, code) in [(Some(Vec::new()), 0), (None, ErrorCode::MarshallingError.code())] {
        let mut tree = DataTree::new(0);
        let mut shard = connected(&tree);
        let (data, exist) = (Some(vec!["/".into()]), Some(named().collect()));
        request(
            &mut shard,
            &tree,
            1,
            OpCode::SetWatches,
            &SetWatches { relative_zxid: 0, data, exist, child },
        );
        let mut slices = 0;
        while shard.status(CLIENT.connection).has_runnable_reads {
            assert!(!shard.status(CLIENT.connection).may_receive);
            receive(&mut shard, &tree, BytesMut::new());
            slices += 1;
            assert!(shard.counters().watches <= 2000 * slices as u64);
            let changes = change(&mut tree, slices);
            shard.on_core(Micros(0), &tree, ShardOutput::Applied { zxid: Zxid(slices), changes });
        }
        assert_eq!(errors(&mut shard), [(xid::NOTIFICATION, 0), (1, code)]);
        for left in (0..10).rev() {
            assert_eq!(shard.unwatch_chunk(CLIENT.connection), left > 0);
            assert_eq!(shard.counters().watches, 2000 * left);
        }
    }
}

#[test]
fn watches_are_listed_in_pages_without_child_watches() {
    let tree = DataTree::new(0);
    let mut shard = connected(&tree);
    let paths: Vec<_> = (0..3000).map(|number| format!("/{number:04}")).collect();
    for (path, mode) in paths.iter().flat_map(|path| [(path, 0), (path, 1)]) {
        request(
            &mut shard,
            &tree,
            1,
            OpCode::AddWatch,
            &AddWatchRequest { path: path.into(), mode },
        );
    }
    request(
        &mut shard,
        &tree,
        2,
        OpCode::GetChildren,
        &ReadRequest { path: "/".into(), watch: true },
    );
    let (first, next) = shard.data_watches(Default::default());
    let (second, end) = shard.data_watches(next.unwrap());
    let expected = paths.iter().map(|path| (SessionId(5), path.as_str().into()));
    assert_eq!(([first, second].concat(), end), (expected.collect(), None));
}

#[test]
fn statistics_record_responses_events_and_latency() {
    let mut tree = DataTree::new(0);
    let mut shard = connected(&tree);
    request(
        &mut shard,
        &tree,
        1,
        OpCode::GetData,
        &ReadRequest { path: "/zookeeper".into(), watch: false },
    );
    request(&mut shard, &tree, 2, OpCode::Exists, &ReadRequest { path: "/".into(), watch: true });
    set(&mut shard, &tree, 3);
    let changes = change(&mut tree, 6);
    shard.on_core(Micros(0), &tree, ShardOutput::Applied { zxid: Zxid(6), changes });
    shard.on_core(Micros(700), &tree, reply(3, 6, Outcome::Error(ErrorCode::BadVersion)));
    let activity = shard.take_activity();
    let sent_bytes = output(&mut shard).len() as u64;
    assert_eq!(activity.responses.sum + activity.events.sum + 4 * 4, sent_bytes);
    assert_eq!(activity.notified.map(|it| it.sum), [0, 0, 1, 0]);
    assert_eq!(activity.reads.into_map()["zookeeper"].sum, 10 + 68);
    let traffic = shard.connections().next().unwrap().traffic;
    assert_eq!((traffic.last_op, traffic.last_xid), (Some(OpCode::SetData), Some(3)));
    assert_eq!((traffic.latency_us.count, traffic.latency_us.max), (4, 700));
    shard.reset_connection_traffic();
    assert_eq!(shard.connections().next().unwrap().traffic, Default::default());
}
