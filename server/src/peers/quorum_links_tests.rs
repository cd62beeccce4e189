//! Tests quorum links over real sockets: a leader against a learner, or either against a raw
//! socket.

use bytes::{Bytes, BytesMut};
use driver::wire;
use jute::Encode;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpListener;
use tree::DataTree;
use zab::{Epoch, Membership, Message};

use super::*;
use crate::peers::testing::{RecordingSink, commit, files, member, run};

const LEADER: ServerId = ServerId(2);
const LEARNER: ServerId = ServerId(1);
const DIALED: LinkId = LinkId::DIALED;
const DIALED_NEXT: LinkId = LinkId(LinkId::DIALED.0 + 1);

fn limits() -> LinkLimits {
    LinkLimits {
        stall_timeout: Duration::from_secs(10),
        queue_bytes_max: 64 << 20,
        packet_bytes_max: 1 << 20,
        hash_seed: 1,
    }
}

/// Starts the links of one server, configured with the leader at `port`.
fn start(listener: TcpListener, port: u16, limits: LinkLimits) -> (QuorumLinks, RecordingSink) {
    start_with_identity(EnsembleIdentity::default(), listener, port, limits)
}

fn start_with_identity(
    identity: EnsembleIdentity,
    listener: TcpListener,
    port: u16,
    limits: LinkLimits,
) -> (QuorumLinks, RecordingSink) {
    start_with_joiners(Joiners::Refused, identity, listener, port, limits)
}

fn start_with_joiners(
    joiners: Joiners,
    identity: EnsembleIdentity,
    listener: TcpListener,
    port: u16,
    limits: LinkLimits,
) -> (QuorumLinks, RecordingSink) {
    let sink = RecordingSink::default();
    let settings = QuorumSettings {
        members: [(LEARNER, member(1, 1)), (LEADER, member(port, 1))].into(),
        joiners,
        connect_timeout: Duration::from_secs(5),
        dial_limit: Duration::from_secs(10),
        identity,
        security: PeerSecurity::default(),
        limits,
        files: files(),
    };
    (QuorumLinks::start(settings, listener.into(), sink.clone()), sink)
}

async fn listener() -> (TcpListener, u16) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let port = listener.local_addr().unwrap().port();
    (listener, port)
}

/// Returns a learner's handshake message.
fn info(id: ServerId) -> PeerMessage {
    PeerMessage::Zab(Message::LearnerInfo {
        id,
        membership: Membership::Voter,
        accepted: Epoch(3),
        config_version: 0,
        extensions: zab::Extensions::default(),
    })
}

fn handshake_of(id: ServerId) -> BytesMut {
    let mut bytes = BytesMut::new();
    wire::encode(&info(id), RemoteRole::Leader, &mut bytes);
    bytes
}

/// Returns a leader, a learner that has completed its handshake, and the leader's id for the link.
async fn pair() -> ((QuorumLinks, RecordingSink), (QuorumLinks, RecordingSink), LinkId) {
    let (port_of_leader, port) = listener().await;
    let leader = start(port_of_leader, port, limits());
    let learner = start(listener().await.0, port, limits());
    learner.0.dial(DIALED, LEADER, Vec::new());
    assert!(matches!(learner.1.next().await, Input::LinkDialed { link: DIALED }));
    learner.0.send(DIALED, &info(LEARNER));
    let accepted = accepted(&leader.1).await;
    (leader, learner, accepted)
}

/// Waits for an accepted link and the handshake that must follow it.
async fn accepted(sink: &RecordingSink) -> LinkId {
    let link = match sink.next().await {
        Input::LinkAccepted { link } => link,
        other => panic!("{other:?}"),
    };
    match sink.message(link).await {
        PeerMessage::Zab(Message::LearnerInfo { id: LEARNER, accepted: Epoch(3), .. }) => link,
        other => panic!("{other:?}"),
    }
}

/// Returns a leader and a raw socket that has completed a learner's handshake.
async fn leader_and_socket(
    limits: LinkLimits,
) -> ((QuorumLinks, RecordingSink), TcpStream, LinkId) {
    let (listener, port) = listener().await;
    let leader = start(listener, port, limits);
    let mut socket = TcpStream::connect(("127.0.0.1", port)).await.unwrap();
    socket.write_all(&handshake_of(LEARNER)).await.unwrap();
    let link = accepted(&leader.1).await;
    (leader, socket, link)
}

/// Waits until the peer closes the connection.
async fn wait_for_close(mut socket: TcpStream) {
    // A reset also counts as closed.
    let _ = socket.read_to_end(&mut Vec::new()).await;
}

async fn expect_down(sink: &RecordingSink, down: LinkId) {
    let input = sink.next().await;
    assert!(matches!(input, Input::LinkDown { link } if link == down), "{input:?}");
}

#[test]
fn messages_arrive_in_order_and_link_down_is_reported_once() {
    run(async {
        let ((leader, leader_sink), (learner, learner_sink), accepted) = pair().await;
        assert!(accepted < LinkId::DIALED);
        for zxid in 1..=3 {
            leader.send(accepted, &commit(zxid));
        }
        for zxid in 1..=3 {
            assert_eq!(learner_sink.commit(DIALED).await, zxid);
        }
        learner.send(DIALED, &commit(9));
        assert_eq!(leader_sink.commit(accepted).await, 9);

        leader.send(accepted, &commit(4));
        leader.close(accepted, "enough");
        leader.send(accepted, &commit(5));
        assert_eq!(learner_sink.commit(DIALED).await, 4, "packets queued before the close arrive");
        expect_down(&learner_sink, DIALED).await;
        learner.send(DIALED, &commit(10));
        learner.close(DIALED, "the link is already down");
        sleep(Duration::from_millis(50)).await;
        assert!(leader_sink.is_empty() && learner_sink.is_empty());
    });
}

/// Otherwise the learner would buffer in memory whatever its disk cannot keep up with.
#[test]
fn learner_stops_reading_while_its_disk_is_behind() {
    run(async {
        let ((leader, _by_leader), (_learner, learner_sink), accepted) = pair().await;
        learner_sink.is_behind.set(true);
        leader.send(accepted, &commit(1));
        assert_eq!(
            learner_sink.commit(DIALED).await,
            1,
            "the first packet is read before the core is consulted"
        );
        leader.send(accepted, &commit(2));
        sleep(Duration::from_millis(50)).await;
        assert!(learner_sink.is_empty());
        learner_sink.is_behind.set(false);
        assert_eq!(learner_sink.commit(DIALED).await, 2);
    });
}

#[test]
fn learner_of_another_ensemble_is_refused_and_a_new_learner_receives_the_id() {
    run(async {
        let (port_of_leader, port) = listener().await;
        let ours = EnsembleIdentity::default();
        ours.adopt_from_leader(EnsembleId(1));
        let (leader, leader_sink) = start_with_identity(ours, port_of_leader, port, limits());

        let other_identity = EnsembleIdentity::default();
        other_identity.adopt_from_leader(EnsembleId(2));
        let (outsider, sink) =
            start_with_identity(other_identity, listener().await.0, port, limits());
        outsider.dial(DIALED, LEADER, Vec::new());
        assert!(matches!(sink.next().await, Input::LinkDialed { link: DIALED }));
        outsider.send(DIALED, &info(LEARNER));
        expect_down(&sink, DIALED).await;
        assert!(leader_sink.is_empty());

        let (learner, sink) = start(listener().await.0, port, limits());
        learner.dial(DIALED, LEADER, Vec::new());
        assert!(matches!(sink.next().await, Input::LinkDialed { link: DIALED }));
        learner.send(DIALED, &info(LEARNER));
        let link = accepted(&leader_sink).await;
        assert_eq!(leader.reported_ensemble_ids(|id| id == Some(LEARNER)), [None]);
        let ping = Message::Ping { zxid: Zxid(1), sessions: Bytes::new() };
        leader.send(link, &PeerMessage::Zab(ping));
        sink.message(DIALED).await;
        assert_eq!(learner.reported_ensemble_ids(|id| id.is_none()), [Some(EnsembleId(1))]);
    });
}

#[test]
fn unreachable_leader_is_reported_after_five_tries() {
    run(async {
        let (closed, port) = listener().await;
        drop(closed);
        let (learner, sink) = start(listener().await.0, port, limits());
        let start = Instant::now();
        learner.dial(DIALED, LEADER, Vec::new());
        expect_down(&sink, DIALED).await;
        // The pauses are 100 + 200 + 400 + 800 ms.
        assert!(start.elapsed() >= Duration::from_millis(1500));
        learner.dial(DIALED_NEXT, ServerId(99), Vec::new());
        expect_down(&sink, DIALED_NEXT).await;
    });
}

#[test]
fn non_member_leader_is_dialed_at_the_announced_address() {
    run(async {
        let (_leader, port) = listener().await;
        let (learner, sink) = start(listener().await.0, port, limits());
        let address = HostPort { host: "127.0.0.1".to_owned(), port };
        learner.dial(DIALED, ServerId(99), vec![address]);
        assert!(matches!(sink.next().await, Input::LinkDialed { link: DIALED }));
    });
}

#[test]
fn cancelled_dial_reports_nothing() {
    run(async {
        let (listener_of_leader, port) = listener().await;
        let (learner, sink) = start(listener().await.0, port, limits());
        learner.dial(DIALED, LEADER, Vec::new());
        learner.close(DIALED, "dial cancelled");
        learner.dial(DIALED_NEXT, LEADER, Vec::new());
        assert!(matches!(sink.next().await, Input::LinkDialed { link: DIALED_NEXT }));
        assert!(sink.is_empty());
        drop(listener_of_leader);
    });
}

#[test]
fn snapshot_arrives_complete_and_in_order() {
    [false, true].into_iter().for_each(transfer_snapshot);
}

fn transfer_snapshot(is_compressed: bool) {
    run(async {
        let ((leader, leader_sink), (_learner, learner_sink), accepted) = pair().await;
        let mut tree = DataTree::new(3);
        let text: Vec<u8> = (0..3_000_000u32).map(|i| (i % 251) as u8).collect();
        tree.set_config(&text, 5, 0);
        let to = Zxid(77);
        leader.send(accepted, &commit(1));
        leader.send_snapshot(accepted, to, tree.freeze(), is_compressed);
        leader.send(accepted, &commit(2));
        tree.set_config(b"changed meanwhile", 6, 0);
        assert_eq!(learner_sink.commit(DIALED).await, 1);
        let received = match learner_sink.message(DIALED).await {
            PeerMessage::Snapshot { to: Zxid(77), tree } => tree,
            other => panic!("{other:?}"),
        };
        assert_eq!(received.get("/zookeeper/config").unwrap().data(), Some(&text[..]));
        assert_eq!(received.node_count(), tree.node_count());
        assert_eq!(learner_sink.commit(DIALED).await, 2);
        assert!(leader_sink.saw_progress() && learner_sink.saw_progress());
    });
}

#[test]
fn snapshot_has_the_bytes_that_zookeeper_expects() {
    run(async {
        let ((leader, _), mut socket, link) = leader_and_socket(limits()).await;
        leader.send_snapshot(link, Zxid(0x1_0000_0005), DataTree::new(3).freeze(), false);
        leader.close(link, "done");
        let mut all = Vec::new();
        socket.read_to_end(&mut all).await.unwrap();
        let head = [0, 0, 0, 15, 0, 0, 0, 1, 0, 0, 0, 5];
        assert_eq!(all[..12], head);
        // Two null fields are followed by a session count of 0. The tree ends with "/" and the
        // marker.
        assert_eq!(all[12..24], [255, 255, 255, 255, 255, 255, 255, 255, 0, 0, 0, 0]);
        assert!(all.ends_with(b"\0\0\0\x01/\0\0\0\x0aBenWasHere"));
    });
}

#[test]
fn snapshot_without_end_marker_closes_the_link() {
    run(async {
        let (port_of_leader, port) = listener().await;
        let (learner, sink) = start(listener().await.0, port, limits());
        learner.dial(DIALED, LEADER, Vec::new());
        let (mut leader, _) = port_of_leader.accept().await.unwrap();
        assert!(matches!(sink.next().await, Input::LinkDialed { link: DIALED }));
        let mut bytes = BytesMut::new();
        let snap = PeerMessage::Zab(Message::snap(Zxid(5)));
        wire::encode(&snap, RemoteRole::Learner, &mut bytes);
        let mut writer = tree::snapshot::TreeWriter::new(DataTree::new(3).freeze());
        writer.next_chunk(usize::MAX, &mut bytes);
        "BenWasGone".encode(&mut bytes);
        leader.write_all(&bytes).await.unwrap();
        expect_down(&sink, DIALED).await;
    });
}

#[test]
fn invalid_packet_closes_the_link_after_earlier_packets_are_delivered() {
    run(async {
        let ((_leader, sink), mut socket, link) = leader_and_socket(limits()).await;
        let mut bytes = BytesMut::new();
        wire::encode(&commit(1), RemoteRole::Leader, &mut bytes);
        bytes.extend_from_slice(&[0, 0, 3, 231, 0, 0, 0, 0, 0, 0, 0, 0]);
        socket.write_all(&bytes).await.unwrap();
        assert_eq!(sink.commit(link).await, 1);
        expect_down(&sink, link).await;

        let ((_leader, sink), mut socket, link) = leader_and_socket(limits()).await;
        let mut bytes = BytesMut::new();
        let snap = PeerMessage::Zab(Message::snap(Zxid(5)));
        wire::encode(&snap, RemoteRole::Leader, &mut bytes);
        socket.write_all(&bytes).await.unwrap();
        expect_down(&sink, link).await;
    });
}

#[test]
fn packets_may_arrive_byte_by_byte() {
    run(async {
        let ((_leader, sink), mut socket, link) = leader_and_socket(limits()).await;
        socket.set_nodelay(true).unwrap();
        let mut bytes = BytesMut::new();
        wire::encode(&commit(1), RemoteRole::Leader, &mut bytes);
        wire::encode(&commit(2), RemoteRole::Leader, &mut bytes);
        for byte in bytes {
            socket.write_all(&[byte]).await.unwrap();
            tokio::task::yield_now().await;
        }
        assert_eq!(sink.commit(link).await, 1);
        assert_eq!(sink.commit(link).await, 2);
        drop(socket);
        expect_down(&sink, link).await;
    });
}

fn large_proposal() -> PeerMessage {
    let payload = Bytes::from(vec![0; 1 << 20]);
    PeerMessage::Zab(Message::Propose { zxid: Zxid(1), payload })
}

#[test]
fn learner_is_disconnected_when_its_queue_overflows() {
    run(async {
        let limits = LinkLimits { queue_bytes_max: 8 << 20, ..limits() };
        let ((leader, sink), socket, link) = leader_and_socket(limits).await;
        for _ in 0..9 {
            leader.send(link, &large_proposal());
        }
        expect_down(&sink, link).await;
        drop(socket);
    });
}

#[test]
fn learner_that_stops_reading_is_disconnected_after_the_timeout() {
    run(async {
        let limits = LinkLimits { stall_timeout: Duration::from_millis(300), ..limits() };
        let ((leader, sink), socket, link) = leader_and_socket(limits).await;
        let start = Instant::now();
        for _ in 0..32 {
            leader.send(link, &large_proposal());
        }
        expect_down(&sink, link).await;
        assert!(start.elapsed() >= Duration::from_millis(300));
        drop(socket);
    });
}

#[test]
fn handshake_may_arrive_split_and_together_with_the_next_packet() {
    run(async {
        let (listener, port) = listener().await;
        let (_leader, sink) = start(listener, port, limits());
        let mut socket = TcpStream::connect(("127.0.0.1", port)).await.unwrap();
        socket.set_nodelay(true).unwrap();
        let mut bytes = handshake_of(LEARNER);
        let rest = bytes.split_off(bytes.len() - 1);
        for byte in bytes {
            socket.write_all(&[byte]).await.unwrap();
            tokio::task::yield_now().await;
        }
        let mut end = rest;
        wire::encode(&commit(1), RemoteRole::Leader, &mut end);
        socket.write_all(&end).await.unwrap();
        let link = accepted(&sink).await;
        assert_eq!(sink.commit(link).await, 1);
    });
}

#[test]
fn non_members_and_malformed_handshakes_get_no_link() {
    run(async {
        let (listener, port) = listener().await;
        let (_leader, sink) = start(listener, port, limits());
        let mut request = BytesMut::new();
        wire::encode(&commit(1), RemoteRole::Leader, &mut request);
        let garbage = BytesMut::from(&b"GET / HTTP/1.1\r\n\r\n"[..]);
        for handshake in [handshake_of(ServerId(9)), request, garbage] {
            let mut socket = TcpStream::connect(("127.0.0.1", port)).await.unwrap();
            socket.write_all(&handshake).await.unwrap();
            wait_for_close(socket).await;
        }
        assert!(sink.is_empty());
    });
}

#[test]
fn unlisted_observer_gets_a_link_unless_it_belongs_to_another_ensemble() {
    run(async {
        let (listener, port) = listener().await;
        let ours = EnsembleIdentity::default();
        ours.adopt_from_leader(EnsembleId(1));
        let (leader, sink) = start_with_identity(ours, listener, port, limits());
        let connect = async |ensemble| {
            let info = PeerMessage::Zab(Message::LearnerInfo {
                id: ServerId(9),
                membership: Membership::Observer,
                accepted: Epoch(0),
                config_version: 0,
                extensions: zab::Extensions::default(),
            });
            let mut handshake = BytesMut::new();
            wire::encode(&info, RemoteRole::Leader, &mut handshake);
            wire::add_ensemble(&info, RemoteRole::Leader, EnsembleId(ensemble), &mut handshake);
            let mut socket = TcpStream::connect(("127.0.0.1", port)).await.unwrap();
            socket.write_all(&handshake).await.unwrap();
            socket
        };
        wait_for_close(connect(2).await).await;
        assert!(sink.is_empty());
        let _observer = connect(1).await;
        assert!(matches!(sink.next().await, Input::LinkAccepted { .. }));
        assert_eq!(leader.reported_ensemble_ids(|_| true), []);
    });
}

#[test]
fn ensemble_id_of_a_learner_counts_unless_it_is_an_unlisted_observer() {
    use Membership::{Observer, Voter};
    run(async {
        for (id, membership, counts) in
            [(LEARNER, Observer, true), (ServerId(9), Voter, true), (ServerId(9), Observer, false)]
        {
            let ((listener, port), identity) = (listener().await, EnsembleIdentity::default());
            let (leader, sink) =
                start_with_joiners(Joiners::Accepted, identity, listener, port, limits());
            let (accepted, config_version) = (Epoch(0), 0);
            let info = PeerMessage::Zab(Message::LearnerInfo {
                id,
                membership,
                accepted,
                config_version,
                extensions: zab::Extensions::default(),
            });
            let mut handshake = BytesMut::new();
            wire::encode(&info, RemoteRole::Leader, &mut handshake);
            wire::add_ensemble(&info, RemoteRole::Leader, EnsembleId(1), &mut handshake);
            let mut socket = TcpStream::connect(("127.0.0.1", port)).await.unwrap();
            socket.write_all(&handshake).await.unwrap();
            assert!(matches!(sink.next().await, Input::LinkAccepted { .. }));
            let reported = leader.reported_ensemble_ids(|_| true);
            assert_eq!(reported.contains(&Some(EnsembleId(1))), counts, "{id} {membership:?}");
        }
    });
}

#[test]
fn learner_link_counts_its_packets() {
    run(async {
        let ((leader, leader_sink), (learner, learner_sink), link) = pair().await;
        leader.send(link, &commit(1));
        leader.send(link, &commit(2));
        let counts = || {
            let [it] = leader.learner_links()[..] else { panic!("expected one learner") };
            (it.id, it.queued_packets, it.packets_sent, it.packets_received)
        };
        assert_eq!(counts(), (LEARNER, 2, 0, 0));
        assert_eq!(learner_sink.commit(DIALED).await, 1);
        learner.send(DIALED, &PeerMessage::Zab(Message::Ack { zxid: Zxid(1) }));
        leader_sink.message(link).await;
        assert_eq!(counts(), (LEARNER, 0, 2, 1));
        assert_eq!(learner.learner_links(), []);
        assert_eq!(leader.link_queues()[0].1.wait.count(), 1);
    });
}

#[test]
fn idle_connections_do_not_lock_out_a_learner() {
    run(async {
        let (listener, port) = listener().await;
        let (_leader, sink) = start(listener, port, limits());
        let mut idle = Vec::new();
        for _ in 0..1100 {
            idle.push(TcpStream::connect(("127.0.0.1", port)).await.unwrap());
        }
        let mut socket = TcpStream::connect(("127.0.0.1", port)).await.unwrap();
        socket.write_all(&handshake_of(LEARNER)).await.unwrap();
        accepted(&sink).await;
        // The oldest idle connections were evicted.
        wait_for_close(idle.remove(0)).await;
    });
}

/// Connects from an address that no member has.
async fn from_elsewhere(port: u16) -> TcpStream {
    let socket = tokio::net::TcpSocket::new_v4().unwrap();
    socket.bind("127.0.0.9:0".parse().unwrap()).unwrap();
    socket.connect(([127, 0, 0, 1], port).into()).await.unwrap()
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs loopback addresses other than 127.0.0.1")]
fn absent_member_cannot_be_impersonated() {
    run(async {
        let (port_of_leader, port) = listener().await;
        let (leader, sink) = start(port_of_leader, port, limits());
        let mut outsider = from_elsewhere(port).await;
        outsider.write_all(&handshake_of(LEARNER)).await.unwrap();
        wait_for_close(outsider).await;
        assert!(sink.is_empty());
        // A member behind NAT connects from another address, but is reachable at its configured
        // one.
        let (_elections, election_port) = listener().await;
        leader.set_members([(LEARNER, member(1, election_port))].into());
        let mut translated = from_elsewhere(port).await;
        translated.write_all(&handshake_of(LEARNER)).await.unwrap();
        accepted(&sink).await;
    });
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs loopback addresses other than 127.0.0.1")]
fn link_from_the_member_address_is_not_replaced_from_another_address() {
    run(async {
        let (listener, port) = listener().await;
        let (_leader, sink) = start(listener, port, limits());
        let mut member = TcpStream::connect(("127.0.0.1", port)).await.unwrap();
        member.write_all(&handshake_of(LEARNER)).await.unwrap();
        accepted(&sink).await;
        let mut outsider = from_elsewhere(port).await;
        outsider.write_all(&handshake_of(LEARNER)).await.unwrap();
        wait_for_close(outsider).await;
        assert!(sink.is_empty());
        // The member itself may connect again. The core then decides which link to keep.
        let mut again = TcpStream::connect(("127.0.0.1", port)).await.unwrap();
        again.write_all(&handshake_of(LEARNER)).await.unwrap();
        accepted(&sink).await;
    });
}

#[test]
fn member_whose_name_does_not_resolve_is_admitted_by_its_ensemble_id() {
    run(async {
        let ours = EnsembleIdentity::default();
        ours.adopt_from_leader(EnsembleId(1));
        let (port_of_leader, port) = listener().await;
        let (leader, leader_sink) =
            start_with_identity(ours.clone(), port_of_leader, port, limits());
        let mut unresolved = member(1, 1);
        // The lookup of a name with a NUL fails before any query is sent.
        unresolved.addresses[0].host = "learner\0".to_owned();
        leader.set_members([(LEARNER, unresolved)].into());
        let (learner, sink) = start_with_identity(ours, listener().await.0, port, limits());
        learner.dial(DIALED, LEADER, Vec::new());
        assert!(matches!(sink.next().await, Input::LinkDialed { link: DIALED }));
        learner.send(DIALED, &info(LEARNER));
        accepted(&leader_sink).await;
    });
}
