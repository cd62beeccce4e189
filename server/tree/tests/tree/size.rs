//! A transaction must never exceed the size that peers accept, however much its request expands.

use crate::support::Server;
use bytes::BytesMut;
use jute::multi::{MultiOp, MultiRequest};
use jute::request::{CreateRequest, GivenAcl, GivenId, SetDataRequest};
use jute::{Encode, ErrorCode, OpCode, OwnedId};
use tree::TxnResult;

/// The largest record that Apache ZooKeeper accepts by default, from its peers and from its own
/// log.
const JAVA_BYTES_MAX: usize = 2 * 0xf_ffff;

const SESSION: i64 = 7;

fn with_session() -> Server {
    let mut server = Server::default();
    server.prepare(SESSION, OpCode::CreateSession, &4000_i32.to_be_bytes());
    server.apply_all();
    server
}

fn encoded(record: &impl Encode) -> BytesMut {
    let mut body = BytesMut::new();
    record.encode(&mut body);
    body
}

#[test]
fn close_session_with_many_long_paths_fits_the_peer_limit() {
    let mut server = with_session();
    for name in 0..90 {
        let path = format!("/{name}{}", "x".repeat(60_000));
        let create = CreateRequest {
            path: path.as_str().into(),
            data: None,
            acl: Some(vec![GivenAcl::OPEN]),
            flags: 1,
        };
        server.prepare(SESSION, OpCode::Create, &encoded(&create));
    }
    // Close the session while creates are still outstanding.
    let before = server.tree.node_count();
    server.apply_next(&mut String::new());
    let close = server.prepare(SESSION, OpCode::CloseSession, &[]);
    assert!(close.len() < JAVA_BYTES_MAX, "{} bytes", close.len());
    // Applying also verifies the digest that was predicted during preparation.
    server.apply_all();
    assert_eq!((server.tree.ephemeral_count(), server.tree.node_count()), (0, before));
}

#[test]
fn multi_whose_acls_expand_too_much_is_rejected() {
    let mut server = with_session();
    let digest_id =
        |n| OwnedId { scheme: "digest".into(), id: format!("user-{n}:{}", "h".repeat(28)) };
    server.ids.insert(SESSION, (0..200).map(digest_id).collect());
    let acl = || vec![GivenAcl { perms: 31, id: GivenId { scheme: "auth".into(), id: "".into() } }];
    let creates = |count: usize| {
        let paths: Vec<_> = (0..count).map(|n| format!("/n{n}")).collect();
        fn create<'a>(path: &'a String, acl: Vec<GivenAcl<'a>>) -> MultiOp<'a> {
            MultiOp::Create(CreateRequest {
                path: path.into(),
                data: None,
                acl: Some(acl),
                flags: 0,
            })
        }
        encoded(&MultiRequest { ops: paths.iter().map(|path| create(path, acl())).collect() })
    };
    let (many, few) = (creates(1000), creates(10));
    let before = server.tree.node_count();
    let refused = server.prepare(SESSION, OpCode::Multi, &many);
    assert!(refused.len() < JAVA_BYTES_MAX, "{} bytes", refused.len());
    let Some(TxnResult::Multi(members)) = server.apply_next(&mut String::new()) else { panic!() };
    let code = ErrorCode::InvalidAcl.code();
    assert!(members.contains(&TxnResult::Error { code }));
    assert_eq!(server.tree.node_count(), before);
    server.prepare(SESSION, OpCode::Multi, &few);
    server.apply_all();
    assert_eq!(server.tree.node_count(), before + 10);
}

/// The history keeps thousands of transactions, and counts only their lengths.
#[test]
fn failed_large_write_makes_no_transaction_retain_a_large_buffer() {
    let mut server = with_session();
    let mut set = |bytes: usize| {
        let data = vec![0; bytes];
        let request = SetDataRequest { path: "/missing".into(), data: Some(&data), version: -1 };
        server.prepare(SESSION, OpCode::SetData, &encoded(&request))
    };
    let [before, failed, after] = [10, 500_000, 10].map(&mut set);
    drop(server);
    assert_eq!(before.as_ptr_range().end, after.as_ptr(), "the small ones share their buffer");
    assert!(failed.is_unique() && BytesMut::from(failed).capacity() < 100);
}
