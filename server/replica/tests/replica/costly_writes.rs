//! Checks that a leader yields to its peers after preparing one chunk of requests, even if the
//! requests are small and only their ACLs make them expensive.

use jute::codec::Encode;
use jute::data::permission;
use jute::multi::{MultiOp, MultiRequest};
use jute::request::{CheckVersionRequest, CreateRequest, GivenAcl, GivenId, SetDataRequest};
use jute::{OpCode, OwnedId};
use replica::{Client, Config, ConnectionId, Input, Request, SessionId, ShardId};

use crate::replica_fixture::{Core, standalone_config};

/// The number of requests that are sent at once.
const REQUEST_COUNT: usize = 200;

/// A standalone server with one session that has 300 identities, and a znode `/long` whose ACL has
/// 1,000 entries.
struct Leader {
    core: Core,
    identities: Vec<OwnedId>,
}

impl Leader {
    fn new() -> Self {
        let config =
            Config { chunk_operations: 64, proposed_bytes_max: 1 << 25, ..standalone_config() };
        let core = Core::start(config);
        let names: Vec<_> = (0..1000).map(|number| format!("user{number}:x")).collect();
        let proved = |name: &String| OwnedId { scheme: "digest".to_owned(), id: name.clone() };
        let mut leader = Self { core, identities: names[..300].iter().map(proved).collect() };
        leader.submit(OpCode::CreateSession, &4000_i32, 1);
        let acl = Some(names.iter().map(|name| acl_entry("digest", name)).collect());
        leader.submit(
            OpCode::Create,
            &CreateRequest { path: "/long".into(), data: None, acl, flags: 0 },
            1,
        );
        leader.core.resume();
        leader
    }

    /// Submits a request `times` times, in one batch.
    fn submit(&mut self, op: OpCode, body: &impl Encode, times: usize) {
        let client = Client { shard: ShardId(0), connection: ConnectionId(1) };
        let (body, auth) = (body.to_bytes(), self.identities.as_slice().into());
        let request = Request { session: SessionId(7), xid: 1, op, body, auth };
        let input = || Input::Request { client, request: request.clone(), reads: None };
        self.core.handle_batch(std::iter::repeat_with(input).take(times));
    }

    fn proposed(&self) -> usize {
        self.core.replica.counters().proposed.try_into().unwrap()
    }
}

fn acl_entry<'a>(scheme: &'a str, id: &'a str) -> GivenAcl<'a> {
    GivenAcl { perms: permission::ALL, id: GivenId { scheme: scheme.into(), id: id.into() } }
}

/// Returns how many requests are proposed before the first yield, and checks that the rest follow.
fn proposed_before_yield(op: OpCode, body: &impl Encode) -> usize {
    let mut leader = Leader::new();
    let before = leader.proposed();
    leader.submit(op, body, REQUEST_COUNT);
    let first = leader.proposed() - before;
    leader.core.resume();
    assert_eq!(leader.proposed() - before, REQUEST_COUNT);
    first
}

fn set(path: &str) -> SetDataRequest<'_> {
    SetDataRequest { path: path.into(), data: None, version: -1 }
}

fn checks(path: &str, count: usize) -> MultiRequest<'_> {
    let check = || MultiOp::Check(CheckVersionRequest { path: path.into(), version: -1 });
    MultiRequest { ops: std::iter::repeat_with(check).take(count).collect() }
}

#[test]
fn plain_writes_are_proposed_without_yielding() {
    assert_eq!(proposed_before_yield(OpCode::SetData, &set("/")), REQUEST_COUNT);
}

#[test]
fn writes_checked_against_a_long_acl_yield() {
    assert_eq!(proposed_before_yield(OpCode::SetData, &set("/long")), 4);
}

#[test]
fn creates_that_expand_many_identities_yield_even_if_they_fail() {
    let acl = Some(vec![acl_entry("auth", "")]);
    let create = CreateRequest { path: "/missing/a".into(), data: None, acl, flags: 0 };
    assert_eq!(proposed_before_yield(OpCode::Create, &create), 2);
}

#[test]
fn multis_smaller_than_a_chunk_yield() {
    assert_eq!(proposed_before_yield(OpCode::Multi, &checks("/", 20)), 4);
}

#[test]
fn small_multi_checked_against_long_acls_is_split() {
    assert_eq!(proposed_before_yield(OpCode::Multi, &checks("/long", 20)), 0);
}
