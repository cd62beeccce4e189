//! Client frames. The input is what one connection sends to a standalone server, so the requests
//! are decoded, prepared, applied and answered.

#[allow(dead_code, reason = "other tests use the rest")]
#[path = "../../replica/tests/replica/replica_fixture.rs"]
mod replica_fixture;

use std::net::Ipv4Addr;

use bytes::BytesMut;
use jute::data::Stat;
use jute::keeper::{
    CheckStatRequest, KeeperRead, KeeperReads, KeeperWrite, Member, Members, RemoveRecursiveRequest,
};
use jute::request::{CheckVersionRequest, CreateRequest, DeleteRequest, GivenAcl};
use jute::{OpCode, Text};
use replica::shard::Limits;
use replica::{Config, ConnectionId, Features, Mode};
use testkit::frames;
use zab::{Membership, ServerId};

use self::replica_fixture::Server;
use crate::seeds::{framed, recorded};

const CONNECTION: ConnectionId = ConnectionId(1);

/// Sends the input after a valid handshake if its first byte is even, and in its place otherwise.
pub(crate) fn run(input: &[u8]) {
    let Some((&first, rest)) = input.split_first() else { return };
    let mut server = Server::start(config(), Limits::default());
    server.shard.open(CONNECTION, Ipv4Addr::LOCALHOST.into());
    let mut output = BytesMut::new();
    if first % 2 == 0 {
        send(&mut server, frames::connect(), &mut output);
    }
    send(&mut server, rest.into(), &mut output);
    while jute::frame::take(&mut output, usize::MAX).expect("lengths are valid").is_some() {}
    assert!(output.is_empty(), "the server sent a partial frame");
    assert!(server.core.tree.read().is_consistent(), "a transaction is partly applied");
}

/// Returns the recorded handshake, and each run of three recorded requests.
pub(crate) fn seeds() -> Vec<Vec<u8>> {
    let frames = recorded(include_str!("../../jute/testdata/session.hex"), ">");
    let frames: Vec<_> = frames.iter().map(|body| framed(body)).collect();
    let requests = frames[1..].windows(3).map(|run| [vec![0], run.concat()].concat());
    requests.chain([[&[1], &frames[0][..]].concat()]).chain(keeper_seeds()).collect()
}

/// Returns a session with each of Keeper's extensions, and one with 64-bit xids.
fn keeper_seeds() -> [Vec<u8>; 2] {
    let create = |path: &'static str| {
        let acl = Some(vec![GivenAcl::OPEN]);
        KeeperWrite::CreateIfNotExists(CreateRequest {
            path: path.into(),
            data: None,
            acl,
            flags: 0,
        })
    };
    let (path, version) = (Text::new("/a"), -1);
    let writes = [
        KeeperWrite::CheckNotExists(CheckVersionRequest { path: path.clone(), version }),
        create("/a"),
        create("/a/b"),
        KeeperWrite::TryRemove(DeleteRequest { path: path.clone(), version }),
        KeeperWrite::RemoveRecursive(RemoveRecursiveRequest { path: path.clone(), limit: 9 }),
        KeeperWrite::CheckStat(CheckStatRequest { path, version, stat: Stat::default() }),
    ];
    let reads = [OpCode::FilteredList, OpCode::FilteredListWithStatsAndData, OpCode::ListRecursive]
        .map(|op| KeeperRead { with_data: true, limit: 9, ..KeeperRead::new(op, "/".into()) });
    let mut session = BytesMut::from(&[0][..]);
    let flags = KeeperRead::new(OpCode::GetData, tree::keeper::FEATURE_FLAGS.into());
    frames::push_request(1, flags.op, &flags, &mut session);
    writes.iter().for_each(|it| frames::push_request(2, it.op(), it, &mut session));
    frames::push_request(
        3,
        OpCode::Multi,
        &Members(&writes.map(Member::Keeper)[..5]),
        &mut session,
    );
    reads.iter().for_each(|it| frames::push_request(4, it.op, it, &mut session));
    frames::push_request(5, OpCode::MultiRead, &KeeperReads(&reads), &mut session);
    let mut long_xids = frames::connect_with_long_xids();
    frames::push_long_request(1 << 40, flags.op, &flags, &mut long_xids);
    [session.to_vec(), [&[1], &long_xids[..]].concat()]
}

/// Offers `input` to the shard until the shard stops consuming it.
fn send(server: &mut Server, mut input: BytesMut, output: &mut BytesMut) {
    while !input.is_empty() && !server.shard.is_closing(CONNECTION) {
        let before = input.len();
        let received = server.receive(CONNECTION, &mut input);
        server.flush(CONNECTION, output);
        if received.is_err() || input.len() == before {
            return;
        }
    }
}

fn config() -> Config {
    let features = Features {
        extended_types: true,
        enforce_quota: true,
        audit: true,
        keeper: Some(tree::keeper::KeeperInfo::default()),
        ..Features::default()
    };
    let config = replica_fixture::config(&[(ServerId(0), Membership::Voter)], Mode::Standalone);
    Config { sessions_max: 1000, features, ..config }
}
