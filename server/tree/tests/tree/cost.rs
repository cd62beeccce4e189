//! The cost of a request must depend on the size of its response or its changes, and not on the
//! size of the tree.

use crate::support::Server;
use jute::data::{CreateMode, permission};
use jute::multi::{MultiOp, MultiRequest};
use jute::request::{CheckVersionRequest, CreateRequest, GivenAcl, GivenId};
use jute::txn::{Txn, decode_log_payload};
use jute::{Encode, OpCode, OwnedId};

const SESSION: i64 = 7;

/// Returns a server with one session that owns `count` ephemeral znodes.
fn with_ephemerals(count: usize) -> Server {
    let mut server = Server::default();
    server.prepare(SESSION, OpCode::CreateSession, &4000_i32.to_be_bytes());
    let paths: Vec<_> = (0..count).map(|number| format!("/ephemeral-{number:08}")).collect();
    for paths in paths.chunks(10_000) {
        let creates = paths.iter().map(|path| {
            let (path, acl) = (path.as_str().into(), Some(vec![GivenAcl::OPEN]));
            let flags = CreateMode::Ephemeral.code();
            MultiOp::Create(CreateRequest { path, data: None, acl, flags })
        });
        let multi = MultiRequest { ops: creates.collect() };
        server.prepare(SESSION, OpCode::Multi, &multi.to_bytes());
        server.apply_all();
    }
    server
}

/// Scanning all of the session's znodes for each request would take minutes.
#[test]
fn get_ephemerals_visits_only_matching_paths() {
    let server = with_ephemerals(100_000);
    for _ in 0..100_000 {
        assert_eq!(server.tree.get_ephemerals(SESSION, "/nothing").rest().count(), 0);
        assert_eq!(server.tree.get_ephemerals(SESSION, "/ephemeral-0000123").rest().count(), 10);
    }
    assert_eq!(server.tree.get_ephemerals(SESSION, " ").rest().count(), 100_000);
}

/// A client can send closeSession many times before the first one commits. Scanning all of the
/// session's znodes for each request would take minutes.
#[test]
fn repeated_close_session_lists_no_ephemerals() {
    let mut server = with_ephemerals(9_000);
    let mut end = || {
        let payload = server.prepare(SESSION, OpCode::CloseSession, &[]);
        match decode_log_payload(&payload).unwrap().txn {
            Txn::CloseSession { paths } => paths.unwrap().len(),
            other => panic!("{other:?}"),
        }
    };
    assert_eq!(end(), 9_000);
    for _ in 0..200_000 {
        assert_eq!(end(), 0);
    }
}

#[test]
fn session_can_own_120_000_ephemerals() {
    let mut server = with_ephemerals(120_000);
    assert_eq!(server.tree.ephemeral_count(), 120_000);
    server.prepare(SESSION, OpCode::CloseSession, &[]);
    server.apply_all();
    assert_eq!(server.tree.node_count(), 4);
}

#[test]
fn acl_of_1_500_users_is_accepted_and_can_be_checked_by_a_large_multi() {
    let mut server = with_ephemerals(0);
    let users: Vec<_> = (0..1500).map(|it| tree::acl::digest_id(&format!("user-{it}:x"))).collect();
    let ids = users.iter().map(|user| GivenId { scheme: "digest".into(), id: user.into() });
    let acl = Some(ids.map(|id| GivenAcl { perms: permission::ALL, id }).collect());
    let create = CreateRequest { path: "/a".into(), data: None, acl, flags: 0 };
    server.prepare(SESSION, OpCode::Create, &create.to_bytes());
    assert_eq!(server.apply_all(), "0x1 session created\n0x2 created /a\n");

    server.ids.insert(SESSION, vec![OwnedId { scheme: "digest".into(), id: users[1499].clone() }]);
    let check = || MultiOp::Check(CheckVersionRequest { path: "/a".into(), version: -1 });
    let multi = MultiRequest { ops: (0..1000).map(|_| check()).collect() };
    server.prepare(SESSION, OpCode::Multi, &multi.to_bytes());
    assert_eq!(server.apply_all().matches("checked").count(), 1000);
}

/// Prepares a create and returns its error code, or 0 on success.
fn create(server: &mut Server, path: &str, mode: CreateMode) -> i32 {
    let (path, acl) = (path.into(), Some(vec![GivenAcl::OPEN]));
    let create = CreateRequest { path, data: None, acl, flags: mode.code() };
    let payload = server.prepare(SESSION, OpCode::Create, &create.to_bytes());
    match decode_log_payload(&payload).unwrap().txn {
        Txn::Error { code } => code,
        _ => 0,
    }
}

#[test]
fn close_session_records_no_pending_change_per_ephemeral() {
    let mut server = with_ephemerals(1000);
    server.prepare(SESSION, OpCode::CloseSession, &[]);
    assert_eq!(server.prep.outstanding_len(), 2, "one change each for the session and the parent");
    // The znodes stay deleted even if a learner creates a session with the same id.
    for _ in 0..2 {
        server.prepare(SESSION, OpCode::CreateSession, &4000_i32.to_be_bytes());
        assert_eq!(create(&mut server, "/ephemeral-00000007", CreateMode::Ephemeral), 0);
        server.prepare(SESSION, OpCode::CloseSession, &[]);
    }
    // Applying also verifies the digests that were predicted during preparation.
    server.apply_all();
    assert_eq!((server.tree.node_count(), server.prep.outstanding_len()), (4, 0));
}

#[test]
fn path_of_70_000_bytes_is_accepted() {
    let mut server = with_ephemerals(0);
    let path = format!("/{}", "x".repeat(69_999));
    assert_eq!(create(&mut server, &path, CreateMode::Ephemeral), 0);
    server.apply_all();
    assert!(server.tree.get(&path).is_some());
}

/// Counting the subtree for each new stats znode would take minutes.
#[test]
fn new_quota_does_not_visit_its_subtree() {
    let mut server = with_ephemerals(0);
    let children = (0..20_000).map(|number| format!("create /a/{number} xy"));
    let quota = "create /zookeeper/quota/a | create /zookeeper/quota/a/zookeeper_limits";
    let stats = "/zookeeper/quota/a/zookeeper_stats";
    for members in [
        format!("create /a | {quota} | {}", children.collect::<Vec<_>>().join("|")),
        format!("create {stats} | delete {stats} | ").repeat(10_000) + "create " + stats,
    ] {
        let (op, body) = crate::support::multi_body(&members).unwrap();
        server.prepare(SESSION, op, &body);
        server.apply_all();
    }
    assert_eq!(server.tree.get(stats).unwrap().data(), Some(&b"count=20001,bytes=40000"[..]));
}

#[test]
fn digest_log_keeps_every_128th_zxid_up_to_1_024_entries() {
    let mut server = with_ephemerals(0);
    for number in 1..=1030 {
        for zxid in [number * 128, number * 128 + 1] {
            server.zxid = zxid - 1;
            let (op, body) = crate::support::multi_body("set / x").unwrap();
            server.prepare(SESSION, op, &body);
            server.apply_all();
            let is_logged = server.tree.digest_log().last() == Some((zxid, server.tree.digest()));
            assert_eq!(is_logged, zxid % 128 == 0);
        }
    }
    let zxids: Vec<_> = server.tree.digest_log().map(|(zxid, _)| zxid / 128).collect();
    assert_eq!(zxids, (7..=1030).collect::<Vec<_>>());
}

#[test]
fn long_path_costs_extra_on_create_and_on_close_session() {
    let mut server = with_ephemerals(100);
    assert_eq!(server.prep.take_path_operations(), 0);
    create(&mut server, &format!("/{}", "x".repeat(4095)), CreateMode::Ephemeral);
    assert_eq!(server.prep.take_path_operations(), 120);
    server.apply_all();
    server.prepare(SESSION, OpCode::CloseSession, &[]);
    assert_eq!(server.prep.take_path_operations(), 120);
}
