//! A leader and a learner in one process, over real sockets; or one of them and a raw socket.

use bytes::{Bytes, BytesMut};
use jute::Encode;
use shell::wire;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpListener;
use tree::DataTree;
use zab::{Epoch, Membership, Message};

use super::*;
use crate::peers::testing::{Heard, commit, member, run};

const LEADER: ServerId = ServerId(2);
const LEARNER: ServerId = ServerId(1);
const DIALED: LinkId = LinkId::DIALED;
const DIALED_NEXT: LinkId = LinkId(LinkId::DIALED.0 + 1);

fn limits() -> Limits {
    Limits {
        silence_limit: Duration::from_secs(10),
        queue_bytes_max: 64 << 20,
        packet_bytes_max: 1 << 20,
        hash_seed: 1,
    }
}

/// Links of one server; the leader listens on `port` as far as they know.
fn start(listener: TcpListener, port: u16, limits: Limits) -> (QuorumLinks, Heard) {
    start_of(Identity::default(), listener, port, limits)
}

fn start_of(
    identity: Identity,
    listener: TcpListener,
    port: u16,
    limits: Limits,
) -> (QuorumLinks, Heard) {
    let heard = Heard::default();
    let settings = Settings {
        members: [(LEARNER, member(1, 1)), (LEADER, member(port, 1))].into(),
        joiners: Joiners::Refused,
        connect_timeout: Duration::from_secs(5),
        dial_limit: Duration::from_secs(10),
        identity,
        limits,
    };
    (QuorumLinks::start(settings, listener.into(), heard.clone()), heard)
}

async fn listener() -> (TcpListener, u16) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let port = listener.local_addr().unwrap().port();
    (listener, port)
}

/// What a learner says first.
fn info(id: ServerId) -> PeerMessage {
    PeerMessage::Zab(Message::LearnerInfo {
        id,
        membership: Membership::Voter,
        accepted: Epoch(3),
        config_version: 0,
    })
}

fn greeting_of(id: ServerId) -> BytesMut {
    let mut bytes = BytesMut::new();
    wire::encode(&info(id), FarEnd::Leader, &mut bytes);
    bytes
}

/// A leader, a learner that dialed it and greeted, and the leader's id of the link.
async fn pair() -> ((QuorumLinks, Heard), (QuorumLinks, Heard), LinkId) {
    let (port_of_leader, port) = listener().await;
    let leader = start(port_of_leader, port, limits());
    let learner = start(listener().await.0, port, limits());
    learner.0.dial(DIALED, LEADER, Vec::new());
    assert!(matches!(learner.1.next().await, Input::LinkDialed { link: DIALED }));
    learner.0.send(DIALED, &info(LEARNER));
    let accepted = accepted(&leader.1).await;
    (leader, learner, accepted)
}

/// A link is accepted only with the greeting that came on it.
async fn accepted(heard: &Heard) -> LinkId {
    let link = match heard.next().await {
        Input::LinkAccepted { link } => link,
        other => panic!("{other:?}"),
    };
    match heard.message(link).await {
        PeerMessage::Zab(Message::LearnerInfo { id: LEARNER, accepted: Epoch(3), .. }) => link,
        other => panic!("{other:?}"),
    }
}

/// A leader and a raw socket that plays a learner, and has greeted.
async fn leader_and_socket(limits: Limits) -> ((QuorumLinks, Heard), TcpStream, LinkId) {
    let (listener, port) = listener().await;
    let leader = start(listener, port, limits);
    let mut socket = TcpStream::connect(("127.0.0.1", port)).await.unwrap();
    socket.write_all(&greeting_of(LEARNER)).await.unwrap();
    let link = accepted(&leader.1).await;
    (leader, socket, link)
}

/// Waits until the other side has hung up.
async fn hung_up(mut socket: TcpStream) {
    // A reset is an end as well.
    let _ = socket.read_to_end(&mut Vec::new()).await;
}

async fn is_down(heard: &Heard, down: LinkId) {
    let input = heard.next().await;
    assert!(matches!(input, Input::LinkDown { link } if link == down), "{input:?}");
}

#[test]
fn messages_cross_in_order_and_the_end_is_reported_once() {
    run(async {
        let ((leader, by_leader), (learner, by_learner), accepted) = pair().await;
        assert!(accepted < LinkId::DIALED);
        for zxid in 1..=3 {
            leader.send(accepted, &commit(zxid));
        }
        for zxid in 1..=3 {
            assert_eq!(by_learner.commit(DIALED).await, zxid);
        }
        learner.send(DIALED, &commit(9));
        assert_eq!(by_leader.commit(accepted).await, 9);

        leader.send(accepted, &commit(4));
        leader.close(accepted, "enough");
        leader.send(accepted, &commit(5));
        assert_eq!(by_learner.commit(DIALED).await, 4, "what was sent before the end arrives");
        is_down(&by_learner, DIALED).await;
        learner.send(DIALED, &commit(10));
        learner.close(DIALED, "it is gone");
        sleep(Duration::from_millis(50)).await;
        assert!(by_leader.is_empty() && by_learner.is_empty());
    });
}

/// Else its memory would take what its disk does not.
#[test]
fn a_learner_whose_disk_is_behind_leaves_in_the_socket_what_comes() {
    run(async {
        let ((leader, _by_leader), (_learner, by_learner), accepted) = pair().await;
        by_learner.is_behind.set(true);
        leader.send(accepted, &commit(1));
        assert_eq!(by_learner.commit(DIALED).await, 1, "it was read before that was known");
        leader.send(accepted, &commit(2));
        sleep(Duration::from_millis(50)).await;
        assert!(by_learner.is_empty());
        by_learner.is_behind.set(false);
        assert_eq!(by_learner.commit(DIALED).await, 2);
    });
}

#[test]
fn a_learner_of_another_ensemble_is_refused_and_a_new_one_is_told() {
    run(async {
        let (port_of_leader, port) = listener().await;
        let ours = Identity::default();
        ours.follow(EnsembleId(1));
        let (leader, by_leader) = start_of(ours, port_of_leader, port, limits());

        let strange = Identity::default();
        strange.follow(EnsembleId(2));
        let (stranger, heard) = start_of(strange, listener().await.0, port, limits());
        stranger.dial(DIALED, LEADER, Vec::new());
        assert!(matches!(heard.next().await, Input::LinkDialed { link: DIALED }));
        stranger.send(DIALED, &info(LEARNER));
        is_down(&heard, DIALED).await;
        assert!(by_leader.is_empty());

        let (learner, heard) = start(listener().await.0, port, limits());
        learner.dial(DIALED, LEADER, Vec::new());
        assert!(matches!(heard.next().await, Input::LinkDialed { link: DIALED }));
        learner.send(DIALED, &info(LEARNER));
        let link = accepted(&by_leader).await;
        assert_eq!(leader.ensembles(|id| id == Some(LEARNER)), [None]);
        let ping = Message::Ping { zxid: Zxid(1), sessions: Bytes::new() };
        leader.send(link, &PeerMessage::Zab(ping));
        heard.message(DIALED).await;
        assert_eq!(learner.ensembles(|id| id.is_none()), [Some(EnsembleId(1))]);
    });
}

#[test]
fn a_leader_that_is_not_there_is_reported_after_five_tries() {
    run(async {
        let (nobody, port) = listener().await;
        drop(nobody);
        let (learner, heard) = start(listener().await.0, port, limits());
        let start = Instant::now();
        learner.dial(DIALED, LEADER, Vec::new());
        is_down(&heard, DIALED).await;
        // 100 + 200 + 400 + 800 ms of pauses.
        assert!(start.elapsed() >= Duration::from_millis(1500));
        learner.dial(DIALED_NEXT, ServerId(99), Vec::new());
        is_down(&heard, DIALED_NEXT).await;
    });
}

#[test]
fn a_leader_that_is_no_member_yet_is_where_others_say() {
    run(async {
        let (_leader, port) = listener().await;
        let (learner, heard) = start(listener().await.0, port, limits());
        let place = HostPort { host: "127.0.0.1".to_owned(), port };
        learner.dial(DIALED, ServerId(99), vec![place]);
        assert!(matches!(heard.next().await, Input::LinkDialed { link: DIALED }));
    });
}

#[test]
fn a_dial_that_was_given_up_reports_nothing() {
    run(async {
        let (listener_of_leader, port) = listener().await;
        let (learner, heard) = start(listener().await.0, port, limits());
        learner.dial(DIALED, LEADER, Vec::new());
        learner.close(DIALED, "changed our mind");
        learner.dial(DIALED_NEXT, LEADER, Vec::new());
        assert!(matches!(heard.next().await, Input::LinkDialed { link: DIALED_NEXT }));
        assert!(heard.is_empty());
        drop(listener_of_leader);
    });
}

#[test]
fn a_snapshot_crosses_whole_and_in_its_place() {
    run(async {
        let ((leader, by_leader), (_learner, by_learner), accepted) = pair().await;
        let mut tree = DataTree::new(3);
        let text: Vec<u8> = (0..3_000_000u32).map(|i| (i % 251) as u8).collect();
        tree.set_config(&text, 5, 0);
        let to = Zxid(77);
        leader.send(accepted, &commit(1));
        leader.send_snapshot(accepted, to, tree.freeze());
        leader.send(accepted, &commit(2));
        tree.set_config(b"changed meanwhile", 6, 0);
        assert_eq!(by_learner.commit(DIALED).await, 1);
        let received = match by_learner.message(DIALED).await {
            PeerMessage::Snapshot { to: Zxid(77), tree } => tree,
            other => panic!("{other:?}"),
        };
        assert_eq!(received.get("/zookeeper/config").unwrap().data(), Some(&text[..]));
        assert_eq!(received.node_count(), tree.node_count());
        assert_eq!(by_learner.commit(DIALED).await, 2);
        assert!(by_leader.saw_progress() && by_learner.saw_progress());
    });
}

#[test]
fn a_snapshot_has_the_bytes_that_java_expects() {
    run(async {
        let ((leader, _), mut socket, link) = leader_and_socket(limits()).await;
        leader.send_snapshot(link, Zxid(0x1_0000_0005), DataTree::new(3).freeze());
        leader.close(link, "done");
        let mut all = Vec::new();
        socket.read_to_end(&mut all).await.unwrap();
        let head = [0, 0, 0, 15, 0, 0, 0, 1, 0, 0, 0, 5];
        assert_eq!(all[..12], head);
        // No sessions follow the two nulls, and the tree ends in "/" before the mark.
        assert_eq!(all[12..24], [255, 255, 255, 255, 255, 255, 255, 255, 0, 0, 0, 0]);
        assert!(all.ends_with(b"\0\0\0\x01/\0\0\0\x0aBenWasHere"));
    });
}

#[test]
fn a_snapshot_without_its_mark_ends_the_link() {
    run(async {
        let (port_of_leader, port) = listener().await;
        let (learner, heard) = start(listener().await.0, port, limits());
        learner.dial(DIALED, LEADER, Vec::new());
        let (mut leader, _) = port_of_leader.accept().await.unwrap();
        assert!(matches!(heard.next().await, Input::LinkDialed { link: DIALED }));
        let mut bytes = BytesMut::new();
        let snap = PeerMessage::Zab(Message::snap(Zxid(5)));
        wire::encode(&snap, FarEnd::Learner, &mut bytes);
        let mut writer = tree::snapshot::TreeWriter::new(DataTree::new(3).freeze());
        writer.next_chunk(usize::MAX, &mut bytes);
        "BenWasGone".encode(&mut bytes);
        leader.write_all(&bytes).await.unwrap();
        is_down(&heard, DIALED).await;
    });
}

#[test]
fn a_packet_that_means_nothing_ends_the_link_after_those_before_it() {
    run(async {
        let ((_leader, heard), mut socket, link) = leader_and_socket(limits()).await;
        let mut bytes = BytesMut::new();
        wire::encode(&commit(1), FarEnd::Leader, &mut bytes);
        bytes.extend_from_slice(&[0, 0, 3, 231, 0, 0, 0, 0, 0, 0, 0, 0]);
        socket.write_all(&bytes).await.unwrap();
        assert_eq!(heard.commit(link).await, 1);
        is_down(&heard, link).await;

        let ((_leader, heard), mut socket, link) = leader_and_socket(limits()).await;
        let mut bytes = BytesMut::new();
        let snap = PeerMessage::Zab(Message::snap(Zxid(5)));
        wire::encode(&snap, FarEnd::Leader, &mut bytes);
        socket.write_all(&bytes).await.unwrap();
        is_down(&heard, link).await;
    });
}

#[test]
fn packets_may_come_in_any_pieces() {
    run(async {
        let ((_leader, heard), mut socket, link) = leader_and_socket(limits()).await;
        socket.set_nodelay(true).unwrap();
        let mut bytes = BytesMut::new();
        wire::encode(&commit(1), FarEnd::Leader, &mut bytes);
        wire::encode(&commit(2), FarEnd::Leader, &mut bytes);
        for byte in bytes {
            socket.write_all(&[byte]).await.unwrap();
            tokio::task::yield_now().await;
        }
        assert_eq!(heard.commit(link).await, 1);
        assert_eq!(heard.commit(link).await, 2);
        drop(socket);
        is_down(&heard, link).await;
    });
}

fn large_proposal() -> PeerMessage {
    let payload = Bytes::from(vec![0; 1 << 20]);
    PeerMessage::Zab(Message::Propose { zxid: Zxid(1), payload })
}

#[test]
fn a_learner_that_does_not_keep_up_is_cut_off() {
    run(async {
        let limits = Limits { queue_bytes_max: 8 << 20, ..limits() };
        let ((leader, heard), socket, link) = leader_and_socket(limits).await;
        for _ in 0..9 {
            leader.send(link, &large_proposal());
        }
        is_down(&heard, link).await;
        drop(socket);
    });
}

#[test]
fn a_learner_that_takes_nothing_is_cut_off_in_time() {
    run(async {
        let limits = Limits { silence_limit: Duration::from_millis(300), ..limits() };
        let ((leader, heard), socket, link) = leader_and_socket(limits).await;
        let start = Instant::now();
        for _ in 0..32 {
            leader.send(link, &large_proposal());
        }
        is_down(&heard, link).await;
        assert!(start.elapsed() >= Duration::from_millis(300));
        drop(socket);
    });
}

#[test]
fn a_greeting_may_come_in_any_pieces_and_with_what_follows() {
    run(async {
        let (listener, port) = listener().await;
        let (_leader, heard) = start(listener, port, limits());
        let mut socket = TcpStream::connect(("127.0.0.1", port)).await.unwrap();
        socket.set_nodelay(true).unwrap();
        let mut bytes = greeting_of(LEARNER);
        let rest = bytes.split_off(bytes.len() - 1);
        for byte in bytes {
            socket.write_all(&[byte]).await.unwrap();
            tokio::task::yield_now().await;
        }
        let mut end = rest;
        wire::encode(&commit(1), FarEnd::Leader, &mut end);
        socket.write_all(&end).await.unwrap();
        let link = accepted(&heard).await;
        assert_eq!(heard.commit(link).await, 1);
    });
}

#[test]
fn strangers_get_no_link() {
    run(async {
        let (listener, port) = listener().await;
        let (_leader, heard) = start(listener, port, limits());
        let mut request = BytesMut::new();
        wire::encode(&commit(1), FarEnd::Leader, &mut request);
        let garbage = BytesMut::from(&b"GET / HTTP/1.1\r\n\r\n"[..]);
        for greeting in [greeting_of(ServerId(9)), request, garbage] {
            let mut socket = TcpStream::connect(("127.0.0.1", port)).await.unwrap();
            socket.write_all(&greeting).await.unwrap();
            hung_up(socket).await;
        }
        assert!(heard.is_empty());
    });
}

#[test]
fn no_number_of_idle_strangers_keeps_a_learner_out() {
    run(async {
        let (listener, port) = listener().await;
        let (_leader, heard) = start(listener, port, limits());
        let mut idle = Vec::new();
        for _ in 0..1100 {
            idle.push(TcpStream::connect(("127.0.0.1", port)).await.unwrap());
        }
        let mut socket = TcpStream::connect(("127.0.0.1", port)).await.unwrap();
        socket.write_all(&greeting_of(LEARNER)).await.unwrap();
        accepted(&heard).await;
        // Those that came first are not there any more.
        hung_up(idle.remove(0)).await;
    });
}

/// A connection from an address that no member has.
async fn from_elsewhere(port: u16) -> TcpStream {
    let socket = tokio::net::TcpSocket::new_v4().unwrap();
    socket.bind("127.0.0.9:0".parse().unwrap()).unwrap();
    socket.connect(([127, 0, 0, 1], port).into()).await.unwrap()
}

#[test]
fn nobody_passes_for_a_member_that_is_away() {
    run(async {
        let (port_of_leader, port) = listener().await;
        let (leader, heard) = start(port_of_leader, port, limits());
        let mut stranger = from_elsewhere(port).await;
        stranger.write_all(&greeting_of(LEARNER)).await.unwrap();
        hung_up(stranger).await;
        assert!(heard.is_empty());
        // Behind an address translation a member comes from elsewhere, and answers where it is.
        let (_elections, election_port) = listener().await;
        leader.reach([(LEARNER, member(1, election_port))].into());
        let mut translated = from_elsewhere(port).await;
        translated.write_all(&greeting_of(LEARNER)).await.unwrap();
        accepted(&heard).await;
    });
}

#[test]
fn a_link_from_a_members_own_address_is_not_superseded_from_elsewhere() {
    run(async {
        let (listener, port) = listener().await;
        let (_leader, heard) = start(listener, port, limits());
        let mut member = TcpStream::connect(("127.0.0.1", port)).await.unwrap();
        member.write_all(&greeting_of(LEARNER)).await.unwrap();
        accepted(&heard).await;
        let mut stranger = from_elsewhere(port).await;
        stranger.write_all(&greeting_of(LEARNER)).await.unwrap();
        hung_up(stranger).await;
        assert!(heard.is_empty());
        // The member itself may come again: the core decides which link counts.
        let mut again = TcpStream::connect(("127.0.0.1", port)).await.unwrap();
        again.write_all(&greeting_of(LEARNER)).await.unwrap();
        accepted(&heard).await;
    });
}

#[test]
fn a_member_whose_name_does_not_resolve_is_admitted_by_its_ensemble_id() {
    run(async {
        let ours = Identity::default();
        ours.follow(EnsembleId(1));
        let (port_of_leader, port) = listener().await;
        let (leader, by_leader) = start_of(ours.clone(), port_of_leader, port, limits());
        let mut unresolved = member(1, 1);
        // The lookup of a name with a NUL fails before any query is sent.
        unresolved.addresses[0].host = "learner\0".to_owned();
        leader.reach([(LEARNER, unresolved)].into());
        let (learner, heard) = start_of(ours, listener().await.0, port, limits());
        learner.dial(DIALED, LEADER, Vec::new());
        assert!(matches!(heard.next().await, Input::LinkDialed { link: DIALED }));
        learner.send(DIALED, &info(LEARNER));
        accepted(&by_leader).await;
    });
}
