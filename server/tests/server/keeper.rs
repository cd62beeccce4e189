//! Keeper's extensions on a standalone server. The simulator checks their results under faults, and
//! `e2e/tests/interop/clients/clickhouse.rs` uses the real client.

use std::io::{Read as _, Write as _};

use bytes::{Buf as _, BytesMut};
use jute::data::{Acl, Stat};
use jute::keeper::{
    KeeperRead, KeeperReads, KeeperWrite, Member, Members, RemoveRecursiveRequest, XID_64_VERSION,
};
use jute::multi::{END, MultiHeader, MultiOp, MultiResponse, MultiResult};
use jute::request::{CheckVersionRequest, CreateRequest, GivenAcl, SetDataRequest};
use jute::response::{GetDataResponse, ListResponse, PathResponse};
use jute::{Decode as _, ErrorCode, OpCode, Reader};
use testkit::frames;

use crate::security::session::{Outcome, Session, all_for};
use crate::server::{Server, dial};

const ENABLED: &str = "zab.keeperExtensions=true\n";

fn data(session: &mut Session, path: &str) -> Outcome<Vec<u8>> {
    let body = session.call(OpCode::GetData, &KeeperRead::new(OpCode::GetData, path.into()))?;
    Ok(GetDataResponse::decode_all(&body).unwrap().data.unwrap().to_vec())
}

fn create_unless_present(path: &str) -> KeeperWrite<'_> {
    let acl = Some(vec![GivenAcl::OPEN]);
    KeeperWrite::CreateIfNotExists(CreateRequest { path: path.into(), data: None, acl, flags: 0 })
}

fn remove(path: &str) -> KeeperWrite<'_> {
    KeeperWrite::RemoveRecursive(RemoveRecursiveRequest { path: path.into(), limit: -1 })
}

fn write(session: &mut Session, write: &KeeperWrite<'_>) -> Outcome {
    session.call(write.op(), write).map(drop)
}

/// Creates the znodes in one multi.
fn create_all(session: &mut Session, paths: &[String]) {
    let members = Vec::from_iter(paths.iter().map(|it| Member::Keeper(create_unless_present(it))));
    session.call(OpCode::Multi, &Members(&members)).unwrap();
}

#[test]
fn extensions_are_unknown_by_default() {
    let server = Server::start("");
    let mut session = Session::anonymous(&server);
    assert_eq!(data(&mut session, "/keeper/feature_flags"), Err(ErrorCode::NoNode));
    session.create("/keeper", &[Acl::OPEN]).unwrap();
    let multi = Members(&[Member::Keeper(create_unless_present("/a"))]);
    assert_eq!(session.call(OpCode::Multi, &multi), Err(ErrorCode::MarshallingError));
    assert_eq!(write(&mut session, &create_unless_present("/a")), Err(ErrorCode::Unimplemented));
}

#[test]
fn server_describes_itself_below_keeper_and_lists_nothing_new() {
    let server =
        Server::start(&format!("{ENABLED}zab.availabilityZone=eu-1a\njute.maxbuffer=5000"));
    let mut session = Session::anonymous(&server);
    let names = ["feature_flags", "api_version", "max_request_size", "availability_zone"];
    let found = names.map(|name| data(&mut session, &format!("/keeper/{name}")).unwrap());
    assert_eq!(found, [&b"\xff\xf2"[..], b"2", b"33554432", b"eu-1a"]);
    assert_eq!(session.create("/keeper", &[Acl::OPEN]), Err(ErrorCode::BadArguments));
    let list = KeeperRead::new(OpCode::GetChildren, "/".into());
    let body = session.call(list.op, &list).unwrap();
    assert_eq!(ListResponse::decode_all(&body).unwrap().items, ["zookeeper"]);
}

#[test]
fn only_a_client_that_has_read_the_flags_gets_keepers_multi_read() {
    let server = Server::start(ENABLED);
    let mut session = Session::anonymous(&server);
    let missing = [KeeperRead::new(OpCode::GetData, "/missing".into())];
    let body = session.call(OpCode::MultiRead, &KeeperReads(&missing)).unwrap();
    let no_node = ErrorCode::NoNode.code();
    assert_eq!(MultiResponse::decode_all(&body).unwrap().results, [MultiResult::Error(no_node)]);

    data(&mut session, "/keeper/feature_flags").unwrap();
    // So many parts take several chunks.
    let paths = Vec::from_iter((0..5000).map(|it| format!("/{it}")));
    let watch = |op, path| KeeperRead { watch: true, ..KeeperRead::new(op, path) };
    let mut reads = Vec::from_iter(paths.iter().map(|it| watch(OpCode::Exists, it.into())));
    reads.push(watch(OpCode::FilteredList, "/".into()));
    let body = session.call(OpCode::MultiRead, &KeeperReads(&reads)).unwrap();
    let reader = &mut Reader::new(&body);
    for _ in &paths {
        let failed = MultiHeader { op: OpCode::Exists.code(), done: false, err: no_node };
        assert_eq!(MultiHeader::decode(reader), Ok(failed));
    }
    assert_eq!(MultiHeader::decode(reader).unwrap().err, 0);
    assert_eq!(ListResponse::decode(reader).unwrap().items, ["zookeeper"]);
    assert_eq!(Stat::decode(reader).unwrap().num_children, 1);
    assert_eq!(MultiHeader::decode_all(reader.rest()), Ok(END));
    session.create("/4999", &[Acl::OPEN]).unwrap();
    assert_eq!(session.take_events(), ["/4999", "/"]);
}

#[test]
fn multi_read_may_exceed_the_limit_for_writes() {
    let server = Server::start(ENABLED);
    let mut session = Session::anonymous(&server);
    data(&mut session, "/keeper/feature_flags").unwrap();
    let paths = Vec::from_iter((0..100_000).map(|it| format!("/{it:0150}")));
    let read = |path| KeeperRead { watch: true, ..KeeperRead::new(OpCode::GetData, path) };
    let reads = Vec::from_iter(paths.iter().map(|it| read(it.into())));
    let body = session.call(OpCode::MultiRead, &KeeperReads(&reads)).unwrap();
    let reader = &mut Reader::new(&body);
    for _ in &paths {
        assert_eq!(MultiHeader::decode(reader).unwrap().err, ErrorCode::NoNode.code());
    }
    assert_eq!(MultiHeader::decode_all(reader.rest()), Ok(END));

    let large = vec![7; 1 << 20];
    let set = SetDataRequest { path: "/".into(), data: Some(&large), version: -1 };
    assert_eq!(session.call(OpCode::SetData, &set), Err(ErrorCode::BadArguments));
    assert_eq!(data(&mut session, "/"), Ok(Vec::new()));
}

#[test]
fn removal_that_is_too_large_or_not_permitted_removes_nothing() {
    let server = Server::start(&format!("{ENABLED}audit.enable=true"));
    let mut session = Session::anonymous(&server);
    let long = "n".repeat(1000);
    let paths = Vec::from_iter((0..600).map(|it| format!("/large/{long}{it}")));
    create_all(&mut session, &["/large", "/a", "/a/b", "/a/d"].map(String::from));
    create_all(&mut session, &paths);
    session.create("/a/c", &[all_for("ip", "192.0.2.1")]).unwrap();
    assert_eq!(write(&mut session, &remove("/large")), Err(ErrorCode::NotEmpty));
    assert_eq!(write(&mut session, &remove("/a")), Err(ErrorCode::NoAuth));
    assert_eq!(write(&mut session, &remove("/zookeeper")), Err(ErrorCode::BadArguments));

    let list = KeeperRead { limit: u32::MAX, ..KeeperRead::new(OpCode::ListRecursive, "/".into()) };
    let body = session.call(list.op, &list).unwrap();
    let listed = ListResponse::decode_all(&body).unwrap().items;
    assert_eq!(listed[..5], ["/a", "/large", "/zookeeper", "/a/b", "/a/d"]);
    assert_eq!(listed.iter().filter(|it| it.starts_with("/large/")).count(), paths.len());

    let members = [remove("/a"), remove("/a"), create_unless_present("/large")].map(Member::Keeper);
    let body = Session::superuser(&server).call(OpCode::Multi, &Members(&members)).unwrap();
    let created = MultiResult::Create(PathResponse { path: "/large" });
    let results = MultiResponse::decode_all(&body).unwrap().results;
    assert_eq!(results, [MultiResult::Delete, MultiResult::Delete, created]);
    assert_eq!(session.get_data("/a"), Err(ErrorCode::NoNode));
}

#[test]
fn client_with_64_bit_xids_gets_each_back() {
    let server = Server::start(ENABLED);
    let mut socket = dial(server.client_port).unwrap();
    let large = vec![7; 300_000];
    let set = SetDataRequest { path: "/".into(), data: Some(&large), version: -1 };
    let get = KeeperRead { watch: true, ..KeeperRead::new(OpCode::GetData, "/".into()) };
    let mut input = frames::connect_with_long_xids();
    frames::push_long_request(1 << 40, OpCode::SetData, &set, &mut input);
    frames::push_long_request(1 << 41, OpCode::GetData, &get, &mut input);
    frames::push_long_request(-2, OpCode::Ping, &0_i32, &mut input);
    frames::push_long_request(3, OpCode::SetData, &set, &mut input);
    frames::push_long_request(i64::MAX, OpCode::CloseSession, &0_i32, &mut input);
    socket.write_all(&input).unwrap();
    let mut output = Vec::new();
    socket.read_to_end(&mut output).unwrap();

    let mut output = BytesMut::from(&output[..]);
    let mut frames = std::iter::from_fn(|| jute::frame::take(&mut output, usize::MAX).unwrap());
    assert_eq!(frames.next().unwrap().get_i32(), XID_64_VERSION);
    let replies = Vec::from_iter(frames.map(|mut it| (it.get_i64(), it.len() > large.len())));
    let xids = [1 << 40, 1 << 41, -2, -1, 3, i64::MAX];
    assert_eq!(replies, xids.map(|xid| (xid, xid == 1 << 41)));
    assert!(output.is_empty());
}

#[test]
fn full_tree_gives_only_clickhouse_a_code_that_its_older_releases_know() {
    for (lines, probe, is_served) in [
        ("", "/keeper/feature_flags", false),
        (ENABLED, "/keeper/feature_flags", true),
        ("", "/apps/orders/keeper/feature_flags", false),
        (ENABLED, "/orders/keeper/feature_flags", false),
        (ENABLED, "/orders/keeper/api_version", false),
    ] {
        let server = Server::start(&format!("{lines}zab.treeBytes=1048576"));
        let (mut session, value) = (Session::anonymous(&server), "v".repeat(500_000));
        let mut fill = |number: u32| {
            session.create(&format!("/{number}"), &[Acl::OPEN])?;
            session.set_data(&format!("/{number}"), &value)
        };
        assert_eq!((0..9).find_map(|it| fill(it).err()), Some(ErrorCode::QuotaExceeded));
        let set = SetDataRequest { path: "/".into(), data: Some(value.as_bytes()), version: -1 };
        let check = CheckVersionRequest { path: "/".into(), version: -1 };
        let multi = [MultiOp::Check(check), MultiOp::SetData(set)].map(Member::Standard);
        assert_eq!(data(&mut session, "/zookeeper/feature_flags"), Err(ErrorCode::NoNode));
        for code in [ErrorCode::QuotaExceeded, ErrorCode::BadArguments] {
            assert_eq!(session.set_data("/", &value), Err(code));
            let body = session.call(OpCode::Multi, &Members(&multi)).unwrap();
            let results = MultiResponse::decode_all(&body).unwrap().results;
            assert_eq!(results, [0, code.code()].map(MultiResult::Error));
            assert_eq!(session.delete("/missing"), Err(ErrorCode::NoNode));
            assert_eq!(data(&mut session, probe).is_ok(), is_served);
        }
    }
}

#[test]
fn only_the_watch_of_a_list_with_data_fires_for_the_data_of_a_child() {
    let server = Server::start(ENABLED);
    let mut session = Session::anonymous(&server);
    create_all(&mut session, &["/a", "/a/b", "/a/b/c"].map(String::from));
    let list = |op| KeeperRead { watch: true, with_data: true, ..KeeperRead::new(op, "/a".into()) };
    let (with_data, names) =
        (list(OpCode::FilteredListWithStatsAndData), list(OpCode::FilteredList));
    session.call(names.op, &names).unwrap();
    session.set_data("/a/b", "1").unwrap();
    session.call(with_data.op, &with_data).unwrap();
    ["/a", "/a/b/c"].iter().for_each(|path| session.set_data(path, "2").unwrap());
    assert_eq!(session.take_events(), [""; 0]);
    (0..2).for_each(|_| session.set_data("/a/b", "3").unwrap());
    assert_eq!(session.take_events(), ["/a"]);
    session.call(with_data.op, &with_data).unwrap();
    session.create("/a/d", &[Acl::OPEN]).unwrap();
    assert_eq!(session.take_events(), ["/a"]);
}
