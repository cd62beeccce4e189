//! Tests the shard's side of a move through `zab proxy`, at the moments that are hard to hit.

use std::net::Ipv4Addr;

use bytes::BytesMut;
use jute::keeper::KeeperRead;
use jute::moves::{self, GoAway, Message, Watch, WatchType};
use jute::request::{AuthPacket, ReadRequest, RequestHeader, xid};
use jute::txn::{Txn, TxnHeader};
use jute::{Decode as _, Encode, OpCode};
use replica::shard::{Limits, Micros, SharedUsage};
use replica::{Changes, Client, ConnectionId, SessionId, Shard, ShardId, ShardOutput};
use testkit::frames;
use tree::{ApplyMode, DataTree};
use zab::Zxid;

const ID: ConnectionId = ConnectionId(1);
const GLOBAL: SessionId = SessionId(5);

/// A shard that serves since zxid 1, and replays one change in each time slice.
struct Fixture {
    shard: Shard,
    tree: DataTree,
    /// Another shard of the server, which has processed nothing.
    other: Shard,
}

impl Fixture {
    fn direct(session: SessionId) -> Self {
        Self::with(session, Limits::default())
    }

    fn with(session: SessionId, limits: Limits) -> Self {
        let limits = Limits { slice_cost_max: 1, connection_bytes: 1 << 20, ..limits };
        let usage = SharedUsage::new(2);
        let [shard, other] =
            [0, 1].map(|id| Shard::sharing(ShardId(id), limits, None, usage.clone()));
        let mut it = Self { shard, other, tree: DataTree::new(0) };
        it.create_session(GLOBAL);
        it.core(ShardOutput::Serving { generation: 0 });
        it.shard.open(ID, Ipv4Addr::LOCALHOST.into());
        it.receive(frames::connect());
        let client = Client { shard: ShardId(0), connection: ID };
        it.core(ShardOutput::Established { client, session, timeout_ms: 5000, password: [0; 16] });
        it.output();
        it
    }

    fn create_session(&mut self, session: SessionId) {
        let (op, zxid) = (OpCode::CreateSession, self.tree.last_zxid() + 1);
        let header = TxnHeader { client_id: session.0, cxid: 0, zxid, time_ms: 0, op };
        let txn = Txn::CreateSession { timeout_ms: 5000 };
        self.tree.apply(&header, &txn, ApplyMode::Live, &mut Vec::new());
    }

    fn proxied(session: SessionId) -> Self {
        let mut it = Self::direct(session);
        it.ask(moves::REQUEST);
        it
    }

    fn ask(&mut self, request: &[u8]) {
        let packet = AuthPacket { auth_type: 0, scheme: "ip".into(), auth: Some(request) };
        self.request(xid::AUTH, OpCode::Auth.code(), &packet);
        self.output();
    }

    fn core(&mut self, output: ShardOutput) {
        self.shard.begin_batch();
        self.shard.on_core(Micros(0), &self.tree, output);
    }

    fn receive(&mut self, mut bytes: BytesMut) {
        self.shard.receive(Micros(0), &self.tree, ID, &mut bytes).unwrap();
    }

    fn request(&mut self, xid: i32, op: i32, body: &impl Encode) {
        let mut bytes = BytesMut::new();
        jute::frame::write(&mut bytes, |out| {
            RequestHeader { xid, op }.encode(out);
            body.encode(out);
        });
        self.receive(bytes);
    }

    /// Changes the root, and returns the report for the shard.
    fn apply(&mut self) -> ShardOutput {
        let zxid = self.tree.last_zxid() + 1;
        let changes = Changes::take(&mut frames::change_root(&mut self.tree, zxid));
        ShardOutput::Applied { zxid: Zxid(zxid), changes }
    }

    fn change(&mut self, count: usize) {
        for _ in 0..count {
            let applied = self.apply();
            self.core(applied);
        }
    }

    /// Brings a session that has seen `zxid`, with a watch on the root.
    fn arrive(&mut self, kind: Option<WatchType>, zxid: i64) {
        let watches = kind.map(|kind| Message::Watches(vec![Watch { kind, path: "/" }]));
        let go_away = GoAway { zxid, asked_for_keeper: false, uses_keeper: false };
        for message in watches.into_iter().chain([Message::GoAway(go_away)]) {
            self.request(moves::XID, moves::OP, &message);
        }
    }

    fn output(&mut self) -> BytesMut {
        let mut all = BytesMut::new();
        self.shard.flush(ID, frames::socket(&mut all)).unwrap();
        all
    }

    /// Gives the connection some time slices, and describes its output.
    fn run(&mut self, slices: usize) -> Vec<String> {
        (0..slices).for_each(|_| self.receive(BytesMut::new()));
        let replies = frames::decode_replies(self.output());
        Vec::from_iter(replies.iter().map(|(header, body)| match Message::decode_all(body) {
            _ if header.xid == xid::NOTIFICATION => format!("event {}", header.zxid),
            Ok(Message::GoAway(it)) => format!("GoAway {}", it.zxid),
            Ok(Message::Watches(watches)) => format!("{} {}", watches[0].kind, watches[0].path),
            Ok(Message::Progress(it)) => format!("Progress {} {}", it.go_away.zxid, it.answered),
            Ok(Message::WatchChanged(watch, is_set)) => format!("{} {is_set}", watch.kind),
            Ok(message) => format!("{message:?}"),
            Err(_) => format!("error {}", header.err),
        }))
    }
}

#[test]
fn changes_during_a_replay_follow_the_missed_ones() {
    let mut it = Fixture::proxied(GLOBAL);
    it.change(3);
    it.arrive(Some(WatchType::Persistent), 2);
    assert_eq!(it.run(1), ["event 3"]);
    it.change(1);
    assert_eq!(it.run(9), ["event 4", "event 5", "Restored"]);
    it.change(1);
    assert_eq!(it.run(9), ["event 6"]);
}

#[test]
fn each_change_is_replayed_once_whichever_shard_reaches_it_first() {
    // Each bit says whether the other shard catches up before one of the changes.
    for order in 0..16 {
        let mut it = Fixture::proxied(GLOBAL);
        let mut unprocessed = vec![ShardOutput::Serving { generation: 0 }];
        for bit in 0..4 {
            let applied = it.apply();
            unprocessed.push(applied.clone());
            if order >> bit & 1 == 1 {
                it.other.on_core_batch(Micros(0), &it.tree, unprocessed.drain(..));
            }
            if bit == 3 {
                it.arrive(Some(WatchType::Persistent), 2);
                assert!(it.run(9).is_empty());
            }
            it.core(applied);
        }
        it.other.on_core_batch(Micros(0), &it.tree, unprocessed);
        assert_eq!(it.run(9), ["event 3", "event 4", "event 5", "Restored"], "{order:b}");
    }
}

#[test]
fn one_shot_watch_fires_once_whenever_its_change_comes() {
    for (before, during) in [(0, 0), (0, 2), (2, 0), (2, 2)] {
        let mut it = Fixture::proxied(GLOBAL);
        it.change(before);
        it.arrive(Some(WatchType::Data), 1);
        it.change(during);
        let mut output = it.run(9);
        it.change(2);
        output.extend(it.run(9));
        output.sort();
        assert_eq!(output, ["Restored", "event 2"]);
    }
}

#[test]
fn gap_that_the_shard_has_forgotten_refuses_only_a_session_with_watches() {
    type Forget = fn(&mut Fixture);
    let cases: [(i64, Forget); 3] = [
        (0, |_| {}),
        (1, |it| it.change(5_000)),
        (1, |it| (0..30).for_each(|_| it.shard.on_timer(&it.tree))),
    ];
    for (zxid, forget) in cases {
        for (kind, result) in
            [(Some(WatchType::Child), "Refused(MissedEvents)"), (None, "Restored")]
        {
            let mut it = Fixture::proxied(GLOBAL);
            it.change(1);
            forget(&mut it);
            it.arrive(kind, zxid);
            assert_eq!(it.run(9), [result]);
        }
    }
}

#[test]
fn standalone_server_records_only_its_first_changes_until_a_proxy_connects() {
    for (before, after, result) in [
        (10, 0, "Restored"),
        (1_500, 0, "Refused(MissedEvents)"),
        (10, 1_500, "Restored"),
        (1_500, 1, "Restored"),
    ] {
        let mut it = Fixture::with(GLOBAL, Limits { is_standalone: true, ..Limits::default() });
        it.change(before);
        it.ask(moves::REQUEST);
        it.change(after);
        let zxid = it.tree.last_zxid();
        it.arrive(Some(WatchType::Persistent), zxid - 1);
        let event = (result == "Restored").then(|| format!("event {zxid}"));
        assert_eq!(it.run(9), Vec::from_iter(event.into_iter().chain([result.to_owned()])));
    }
}

#[test]
fn replay_crosses_blocks_and_fails_if_writes_overtake_it() {
    let mut it = Fixture::proxied(GLOBAL);
    it.change(1_000);
    it.arrive(Some(WatchType::PersistentRecursive), 257);
    assert_eq!(it.run(600), Vec::from_iter((258..858).map(|zxid| format!("event {zxid}"))));
    it.change(5_000);
    assert_eq!(it.run(9), ["Refused(MissedEvents)"]);
}

#[test]
fn go_away_waits_for_the_events_of_all_changes_in_the_tree() {
    let mut it = Fixture::proxied(GLOBAL);
    it.arrive(Some(WatchType::Persistent), 1);
    assert_eq!(it.run(9), ["Restored"]);
    let applied = it.apply();
    it.core(ShardOutput::Draining);
    assert!(it.run(9).is_empty());
    it.core(applied);
    assert_eq!(it.run(9), ["event 2", "Persistent /", "GoAway 2"]);
    it.change(1);
    assert!(it.run(9).is_empty() && it.shard.is_closing(ID));
}

#[test]
fn watch_on_the_data_of_children_fires_in_place_of_moving() {
    let mut it = Fixture::proxied(GLOBAL);
    it.tree.set_keeper(Some(tree::keeper::KeeperInfo::default()));
    let op = OpCode::FilteredListWithStatsAndData;
    it.request(1, op.code(), &KeeperRead { watch: true, ..KeeperRead::new(op, "/".into()) });
    while it.shard.has_active_read() {
        it.shard.run_read_chunk(&it.tree);
    }
    assert_eq!(it.run(9).len(), 1);
    it.core(ShardOutput::Draining);
    assert_eq!(it.run(9), ["event -1", "GoAway 1"]);
}

#[test]
fn clickhouse_is_rebalanced_only_behind_a_proxy() {
    for (mut it, movable) in [(Fixture::direct(GLOBAL), 0), (Fixture::proxied(GLOBAL), 1)] {
        let read = ReadRequest { path: "/keeper/feature_flags".into(), watch: false };
        it.request(1, OpCode::GetData.code(), &read);
        assert_eq!(it.shard.unmovable_connections(), 1 - movable);
        assert_eq!(it.shard.shed(1, false), movable);
    }
}

#[test]
fn connection_whose_session_has_moved_gets_no_go_away() {
    let (mut proxied, mut direct) = (Fixture::proxied(GLOBAL), Fixture::direct(GLOBAL));
    proxied.core(ShardOutput::SessionMoved { session: GLOBAL });
    direct.core(ShardOutput::SessionMoved { session: GLOBAL });
    assert!(proxied.shard.is_closing(ID) && !direct.shard.is_closing(ID));
    proxied.core(ShardOutput::Draining);
    assert!(proxied.run(9).is_empty());
    let packet = AuthPacket { auth_type: 0, scheme: "ip".into(), auth: Some(moves::REQUEST) };
    direct.request(xid::AUTH, OpCode::Auth.code(), &packet);
    assert!(direct.shard.is_closing(ID));
}

#[test]
fn members_are_reported_when_they_change() {
    let mut it = Fixture::proxied(GLOBAL);
    it.ask(moves::REQUEST_2);
    for (version, is_reported) in [(1, true), (1, false), (2, true)] {
        it.tree.set_config(b"a", version, 0);
        it.shard.on_timer(&it.tree);
        assert_eq!(it.run(9).contains(&"Members([97])".to_owned()), is_reported);
    }
}

#[test]
fn progress_follows_the_watches_and_waits_for_a_tree_that_a_watch_has_seen() {
    let mut it = Fixture::proxied(GLOBAL);
    it.ask(moves::REQUEST_2);
    let (applied, read) = (it.apply(), |watch| ReadRequest { path: "/".into(), watch });
    it.request(1, OpCode::Exists.code(), &read(false));
    assert_eq!(it.run(0)[1..], ["Progress 2 1"]);
    it.request(2, OpCode::Exists.code(), &read(true));
    assert_eq!(it.run(0)[1..], ["Data true"]);
    it.core(applied);
    assert_eq!([it.run(0), it.run(0)].concat(), ["Progress 2 2"]);
    it.change(1);
    assert_eq!(it.run(0), ["event 3", "Data false", "Progress 3 3"]);
    it.request(3, OpCode::Sync.code(), &"/");
    it.change(1);
    assert!(it.run(0).is_empty());
    it.core(ShardOutput::SessionMoved { session: GLOBAL });
    assert_eq!(it.run(0), ["Closing"]);
}

#[test]
fn progress_is_not_reported_for_a_session_that_no_other_server_knows() {
    for (session, is_standalone) in [(SessionId(6), false), (GLOBAL, true)] {
        let mut it = Fixture::with(session, Limits { is_standalone, ..Limits::default() });
        it.ask(moves::REQUEST_2);
        it.change(1);
        assert!(it.run(0).is_empty());
    }
}

#[test]
fn upgraded_session_reports_its_earlier_watches_and_then_its_progress() {
    let (mut it, session) = (Fixture::proxied(SessionId(6)), SessionId(6));
    it.ask(moves::REQUEST_2);
    it.request(1, OpCode::Exists.code(), &ReadRequest { path: "/".into(), watch: true });
    assert_eq!(it.run(0).len(), 1);
    it.create_session(session);
    for reports in [&["Data true", "Progress 2 2"][..], &[]] {
        it.core(ShardOutput::SessionUpgraded { session });
        it.core(ShardOutput::Applied { zxid: Zxid(2), changes: Changes::take(&mut Vec::new()) });
        assert_eq!(it.run(0), reports);
    }
    it.change(1);
    assert_eq!(it.run(0), ["event 3", "Data false", "Progress 3 3"]);
}

#[test]
fn server_that_is_cut_off_ends_with_its_progress_in_place_of_closing() {
    use ShardOutput::{CutOff, Halted, Holding};
    for (outputs, holds_connections, reports) in [
        (vec![CutOff], true, &["Progress 2 2"][..]),
        (vec![Halted], true, &["Progress 2 2"]),
        (vec![Holding, Halted], true, &[]),
        (vec![Halted], false, &["Closing"]),
    ] {
        let mut it = Fixture::with(GLOBAL, Limits { holds_connections, ..Limits::default() });
        it.ask(moves::REQUEST);
        it.ask(moves::REQUEST_2);
        it.change(1);
        outputs.into_iter().for_each(|output| it.core(output));
        assert!(it.shard.is_closing(ID));
        assert_eq!(it.run(0), reports);
    }
}

#[test]
fn local_session_gets_no_go_away() {
    let mut it = Fixture::proxied(SessionId(6));
    assert_eq!([it.shard.shed(1, false), it.shard.shed(1, false)], [1, 0]);
    assert_eq!(it.run(9), ["Refused(LocalSession)"]);
}

#[test]
fn direct_client_neither_gets_nor_sends_these_messages() {
    let mut it = Fixture::direct(GLOBAL);
    it.core(ShardOutput::Draining);
    assert!(it.shard.is_closing(ID) && it.run(9).is_empty());
    let mut it = Fixture::direct(GLOBAL);
    it.arrive(None, 1);
    assert_eq!(it.run(9), ["error -6"]);
}
