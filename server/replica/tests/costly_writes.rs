//! A leader prepares one piece of what is asked at once, and then its peers are heard: also when
//! the requests are short, and what makes them costly is an ACL.

#![allow(clippy::unwrap_used)]

mod fresh;

use jute::codec::Encode;
use jute::data::permission;
use jute::multi::{MultiOp, MultiRequest};
use jute::request::{CheckVersionRequest, CreateRequest, GivenAcl, GivenId, SetDataRequest};
use jute::{OpCode, OwnedId};
use replica::{
    Client, Config, ConnectionId, Input, LogTask, Mode, Now, Output, Replica, Request, SessionId,
    ShardId,
};
use zab::{Membership, ServerId};

/// Requests that are sent at once.
const ASKED: usize = 200;

/// A standalone server with one session, which has proved 300 identities, and `/long`, whose list
/// has 1000 entries.
struct Leader {
    replica: Replica,
    identities: Vec<OwnedId>,
}

impl Leader {
    fn new() -> Self {
        let config = fresh::config(&[(ServerId(1), Membership::Voter)], Mode::Standalone);
        let config = Config { piece_operations: 64, proposed_bytes_max: 1 << 25, ..config };
        let (replica, ..) = fresh::start(config, Now::default());
        let names: Vec<_> = (0..1000).map(|number| format!("user{number}:x")).collect();
        let proved = |name: &String| OwnedId { scheme: "digest".to_owned(), id: name.clone() };
        let mut leader = Self { replica, identities: names[..300].iter().map(proved).collect() };
        leader.ask(OpCode::CreateSession, &4000_i32, 1);
        let acl = Some(names.iter().map(|name| given("digest", name)).collect());
        leader.ask(
            OpCode::Create,
            &CreateRequest { path: "/long".into(), data: None, acl, flags: 0 },
            1,
        );
        leader.go_on();
        leader
    }

    /// How many of these requests are proposed before the server is told to go on. Its disk is as
    /// fast as can be, but comes last.
    fn ask(&mut self, op: OpCode, body: &impl Encode, times: usize) -> usize {
        let client = Client { shard: ShardId(0), connection: ConnectionId(1) };
        let (body, auth) = (body.to_bytes(), self.identities.as_slice().into());
        let request = Request { session: SessionId(7), xid: 1, op, body, auth };
        let input = || Input::Request { client, request: request.clone(), reads: None };
        self.take(std::iter::repeat_with(input).take(times).collect())
    }

    /// How many are proposed until there is nothing more to do.
    fn go_on(&mut self) -> usize {
        let mut proposed = 0;
        while self.replica.wants_to_go_on() {
            proposed += self.take(vec![Input::GoOn]);
        }
        proposed
    }

    fn take(&mut self, inputs: Vec<Input>) -> usize {
        let (before, mut outputs) = (self.replica.counters().proposed, Vec::new());
        for input in inputs {
            self.replica.handle(Now::default(), input, &mut outputs);
        }
        for output in outputs {
            if let Output::Log(LogTask::Append { append, .. }) = output {
                self.replica.handle(Now::default(), Input::Durable { append }, &mut Vec::new());
            }
        }
        usize::try_from(self.replica.counters().proposed - before).unwrap()
    }
}

fn given<'a>(scheme: &'a str, id: &'a str) -> GivenAcl<'a> {
    GivenAcl { perms: permission::ALL, id: GivenId { scheme: scheme.into(), id: id.into() } }
}

/// How many are proposed at once; the others must follow.
fn at_once(op: OpCode, body: &impl Encode) -> usize {
    let mut leader = Leader::new();
    let first = leader.ask(op, body, ASKED);
    assert_eq!(first + leader.go_on(), ASKED);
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
fn plain_writes_wait_for_no_turn() {
    assert_eq!(at_once(OpCode::SetData, &set("/")), ASKED);
}

#[test]
fn writes_that_go_through_a_long_list_take_turns() {
    assert_eq!(at_once(OpCode::SetData, &set("/long")), 4);
}

#[test]
fn creates_whose_list_stands_for_many_identities_take_turns_even_if_they_fail() {
    let acl = Some(vec![given("auth", "")]);
    let create = CreateRequest { path: "/missing/a".into(), data: None, acl, flags: 0 };
    assert_eq!(at_once(OpCode::Create, &create), 2);
}

#[test]
fn multis_that_are_shorter_than_a_piece_take_turns() {
    assert_eq!(at_once(OpCode::Multi, &checks("/", 20)), 4);
}

#[test]
fn a_short_multi_that_goes_through_long_lists_is_cut() {
    assert_eq!(at_once(OpCode::Multi, &checks("/long", 20)), 0);
}
