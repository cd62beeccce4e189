//! Checks every message against the bytes that Apache ZooKeeper 3.9 sends, and round-trips it.

use zab::{Capabilities, Notification, PreVote, ServerState, Vote};

use super::*;

const TXN: &[u8] = b"txn bytes";

fn bytes_of(hex: &str) -> Bytes {
    let hex: Vec<u8> = hex.bytes().filter(u8::is_ascii_hexdigit).collect();
    let byte = |pair: &[u8]| u8::from_str_radix(std::str::from_utf8(pair).unwrap(), 16).unwrap();
    hex.chunks(2).map(byte).collect()
}

fn encoded(message: &PeerMessage, to: RemoteRole) -> Bytes {
    let mut out = BytesMut::new();
    encode(message, to, &mut out);
    out.freeze()
}

/// Returns the role of the sender, as seen by a recipient with the role `to`.
fn sender(to: RemoteRole) -> RemoteRole {
    match to {
        RemoteRole::Leader => RemoteRole::Learner,
        RemoteRole::Learner => RemoteRole::Leader,
    }
}

fn request() -> Request {
    Request {
        session: SessionId(0x0100_0000_0000_00ab),
        xid: 7,
        op: OpCode::SetData,
        body: Bytes::from_static(b"body"),
        auth: [OwnedId { scheme: "ip".to_owned(), id: "::1".to_owned() }].into(),
    }
}

/// A message, the role of its recipient, and its bytes in hexadecimal.
type Golden = (PeerMessage, RemoteRole, &'static str);

/// Returns the test case for a Zab packet.
fn zab(message: Message, to: RemoteRole, hex: &'static str) -> Golden {
    (PeerMessage::Zab(message), to, hex)
}

/// Returns the packets of the discovery and synchronization phases.
fn synchronization() -> Vec<Golden> {
    use RemoteRole::{Leader, Learner};
    let zxid = Zxid::new(Epoch(2), 5);
    let info = |membership| Message::LearnerInfo {
        id: ServerId(3),
        membership,
        accepted: Epoch(2),
        config_version: 1 << 32,
        extensions: zab::Extensions::default(),
    };
    vec![
        zab(
            info(Membership::Voter),
            Leader,
            "0000000b 0000000200000000 00000014 0000000000000003 00010000 0000000100000000 \
             ffffffff",
        ),
        zab(
            info(Membership::Observer),
            Leader,
            "00000010 0000000200000000 00000014 0000000000000003 00010000 0000000100000000 \
             ffffffff",
        ),
        zab(
            Message::CommitAndActivate { zxid, leader: ServerId(3) },
            Learner,
            "00000009 0000000200000005 00000008 0000000000000003 ffffffff",
        ),
        zab(
            Message::InformAndActivate {
                zxid,
                leader: ServerId(3),
                payload: Bytes::from_static(&[1, 2]),
            },
            Learner,
            "00000013 0000000200000005 0000000a 0000000000000003 0102 ffffffff",
        ),
        zab(
            Message::LeaderInfo { epoch: Epoch(3), capabilities: zab::Capabilities::NONE },
            Learner,
            "00000011 0000000300000000 00000004 00010000 ffffffff",
        ),
        zab(
            Message::AckEpoch { current: Some(Epoch(2)), last: zxid },
            Leader,
            "00000012 0000000200000005 00000004 00000002 ffffffff",
        ),
        zab(
            Message::AckEpoch { current: None, last: zxid },
            Leader,
            "00000012 0000000200000005 00000004 ffffffff ffffffff",
        ),
        zab(Message::Diff { to: zxid }, Learner, "0000000d 0000000200000005 ffffffff ffffffff"),
        zab(Message::Trunc { to: zxid }, Learner, "0000000e 0000000200000005 ffffffff ffffffff"),
    ]
}

/// Returns the packets of the broadcast phase and of the layer above Zab.
fn broadcast() -> Vec<Golden> {
    use RemoteRole::{Leader, Learner};
    let payload = Bytes::from_static(TXN);
    let zxid = Zxid::new(Epoch(2), 5);
    let session = SessionId(0x0100_0000_0000_00ab);
    vec![
        zab(
            Message::Propose { zxid, payload: payload.clone() },
            Learner,
            "00000002 0000000200000005 00000009 74786e206279746573 ffffffff",
        ),
        zab(Message::Ack { zxid }, Leader, "00000003 0000000200000005 ffffffff ffffffff"),
        zab(Message::Commit { zxid }, Learner, "00000004 0000000200000005 ffffffff ffffffff"),
        zab(
            Message::Inform { zxid, payload },
            Learner,
            "00000008 0000000200000005 00000009 74786e206279746573 ffffffff",
        ),
        zab(
            Message::NewLeader { epoch: Epoch(3), config: Bytes::from_static(b"version=0") },
            Learner,
            "0000000a 0000000300000000 00000009 76657273696f6e3d30 ffffffff",
        ),
        zab(Message::UpToDate, Learner, "0000000c ffffffffffffffff ffffffff ffffffff"),
        zab(
            Message::Ping { zxid, sessions: Bytes::new() },
            Learner,
            "00000005 0000000200000005 ffffffff ffffffff",
        ),
        zab(
            Message::Ping { zxid, sessions: Bytes::new() },
            Leader,
            "00000005 0000000200000005 00000000 ffffffff",
        ),
        (
            PeerMessage::Request(request(), Order::PerSession),
            Leader,
            "00000001 0000000000000000 00000014 01000000000000ab 00000007 00000005 626f6479 \
             00000001 00000002 6970 00000003 3a3a31",
        ),
        (
            PeerMessage::Request(request(), Order::PerLink),
            Leader,
            "00000001 ffffffffffffffff 00000014 01000000000000ab 00000007 00000005 626f6479 \
             00000001 00000002 6970 00000003 3a3a31",
        ),
        (
            PeerMessage::Revalidate { session, timeout_ms: 4000, condition: None },
            Leader,
            "00000006 ffffffffffffffff 0000000c 01000000000000ab 00000fa0 ffffffff",
        ),
        (
            PeerMessage::Revalidated { result: alive(session), after: None },
            Learner,
            "00000006 ffffffffffffffff 00000009 01000000000000ab 01 ffffffff",
        ),
        (PeerMessage::Sync { after: None }, Learner, "00000007 0000000000000000 ffffffff ffffffff"),
    ]
}

fn alive(session: SessionId) -> Revalidation {
    Revalidation { session, valid: true, checked: None, is_executed: false }
}

fn budgets() -> Vec<Golden> {
    vec![(
        PeerMessage::TreeBudgets(vec![(ServerId(3), 4096)]),
        RemoteRole::Leader,
        "00000005 0000000000000000 00000010 0000000000000003 0000000000001000 \
         00000001 0000000c 747265652d62756467657473 00000000",
    )]
}

fn early_commits() -> Vec<Golden> {
    let zxid = Zxid(0x1_0000_0002);
    let result = alive(SessionId(0x0100_0000_0000_00ab));
    vec![
        (
            PeerMessage::Zab(Message::EarlyCommit { zxid }),
            RemoteRole::Learner,
            "00000041 0000000100000002 ffffffff ffffffff",
        ),
        (
            PeerMessage::Sync { after: Some(zxid) },
            RemoteRole::Learner,
            "00000007 0000000100000002 ffffffff ffffffff",
        ),
        (
            PeerMessage::Revalidated { result, after: Some(zxid) },
            RemoteRole::Learner,
            "00000006 0000000100000002 00000009 01000000000000ab 01 ffffffff",
        ),
    ]
}

fn conditions() -> Vec<Golden> {
    use RemoteRole::{Leader, Learner};
    let session = SessionId(0x0100_0000_0000_00ab);
    vec![
        (
            PeerMessage::Revalidate {
                session,
                timeout_ms: 4000,
                condition: Some(Condition { after: 7, attempt: 1, is_strict: true }),
            },
            Leader,
            "00000006 ffffffffffffffff 0000000c 01000000000000ab 00000fa0 \
             00000001 00000009 636f6e646974696f6e 00000008 372c312c74727565",
        ),
        (
            PeerMessage::Revalidated {
                result: Revalidation {
                    session,
                    valid: false,
                    checked: Some(Condition { after: 7, attempt: 1, is_strict: true }),
                    is_executed: true,
                },
                after: None,
            },
            Learner,
            "00000006 ffffffffffffffff 00000009 01000000000000ab 00 \
             00000001 00000009 636f6e646974696f6e 00000011 372c312c747275652c6578656375746564",
        ),
    ]
}

#[test]
fn messages_match_zookeeper_bytes_and_round_trip() {
    let all = [synchronization(), broadcast(), conditions(), early_commits(), budgets()];
    for (message, to, hex) in all.into_iter().flatten() {
        let bytes = bytes_of(hex);
        assert_eq!(encoded(&message, to), bytes, "{message:?}");
        let Received::Message(read) = decode(&bytes, sender(to)).unwrap() else {
            panic!("{message:?} was decoded as a snapshot");
        };
        assert_eq!(format!("{read:?}"), format!("{message:?}"));
        assert_eq!(encoded(&read, to), bytes, "{message:?}");
    }
}

#[test]
fn snap_packet_announces_a_tree() {
    let message = PeerMessage::Zab(Message::snap(Zxid(9)));
    let bytes = encoded(&message, RemoteRole::Learner);
    assert_eq!(bytes, bytes_of("0000000f 0000000000000009 ffffffff ffffffff"));
    let read = decode(&bytes, RemoteRole::Leader).unwrap();
    assert!(matches!(read, Received::Snapshot { to: Zxid(9), .. }), "{read:?}");
}

#[test]
fn learner_info_before_3_5_has_no_configuration_version() {
    let short = bytes_of("0000000b 0000000200000000 0000000c 0000000000000003 00010000 ffffffff");
    let Ok(Received::Message(PeerMessage::Zab(info))) = decode(&short, RemoteRole::Learner) else {
        panic!("failed to decode a 12-byte learner info");
    };
    let expected = Message::LearnerInfo {
        id: ServerId(3),
        membership: Membership::Voter,
        accepted: Epoch(2),
        config_version: 0,
        extensions: zab::Extensions::default(),
    };
    assert_eq!(info, expected);
}

#[test]
fn zookeeper_server_without_a_database_has_accepted_epoch_zero() {
    let info = bytes_of(
        "0000000b ffffffff00000000 00000014 0000000000000003 00010000 0000000000000000 ffffffff",
    );
    let Ok(Received::Message(PeerMessage::Zab(info))) = decode(&info, RemoteRole::Learner) else {
        panic!("failed to decode FOLLOWERINFO");
    };
    assert!(matches!(info, Message::LearnerInfo { accepted: Epoch(0), .. }), "{info:?}");
}

#[test]
fn malformed_packet_error_names_the_packet_and_field() {
    for (hex, message) in [
        (
            "0000000b 0000000200000000 00000008 0000000000000003 ffffffff",
            "FollowerInfo: LearnerInfo.protocol_version at byte 8: expected 4 bytes, 0 are left",
        ),
        (
            "00000012 0000000200000005 00000004 fffffffe ffffffff",
            "AckEpoch: expected an epoch or -1, found -2",
        ),
        (
            "00000009 0000000200000005 00000004 00000001 ffffffff",
            "CommitAndActivate: value at byte 0: expected 8 bytes, 4 are left",
        ),
        (
            "00000001 ffffffffffffffff 00000010 01000000000000ab 00000007 000003e7 ffffffff",
            "Request: ForwardedRequest.op at byte 0: expected an operation, found 999",
        ),
    ] {
        let error = decode(&bytes_of(hex), RemoteRole::Learner).unwrap_err();
        assert_eq!(error.to_string(), message);
    }
}

#[test]
fn notification_matches_zookeeper_bytes_and_round_trips() {
    let notification = Notification {
        state: ServerState::Leading,
        vote: Vote { epoch: Epoch(2), zxid: Zxid::new(Epoch(2), 5), leader: ServerId(3) },
        round: 4,
        configuration: Bytes::from_static(b"version=0"),
        leader_address: None,
        pre_vote: None,
        history: None,
        sender_state: None,
        affiliation: zab::Affiliation::Unknown,
    };
    let framed = encode_notification(&notification, "version=0");
    let bytes = bytes_of(
        "00000035 00000002 0000000000000003 0000000200000005 0000000000000004 0000000000000002 \
         00000002 00000009 76657273696f6e3d30",
    );
    assert_eq!(framed, bytes);
    assert_eq!(decode_notification(&bytes[4..]), Ok(notification));
}

#[test]
fn overflowed_election_round_is_read_as_zero() {
    let bytes = bytes_of(
        "00000000 0000000000000003 0000000200000005 8000000000000000 0000000000000002 00000002 \
         00000000",
    );
    assert_eq!(decode_notification(&bytes).unwrap().round, 0);
}

#[test]
fn empty_vote_of_a_zookeeper_observer_loses_to_every_other_vote() {
    let bytes = bytes_of(
        "00000000 8000000000000000 8000000000000000 0000000000000001 8000000000000000 00000002 \
         00000000",
    );
    let vote = decode_notification(&bytes).unwrap().vote;
    let least = Vote { epoch: Epoch(0), zxid: Zxid(0), leader: ServerId(1) };
    assert!(vote < least);
    // The original leader id is preserved.
    assert_eq!(vote.leader.0.cast_signed(), i64::MIN);
}

/// Apache ZooKeeper decodes the identity list of every packet, but uses it only in REQUEST.
#[test]
fn handshake_carries_the_ensemble_id_in_a_field_zookeeper_ignores() {
    let info = Message::LearnerInfo {
        id: ServerId(3),
        membership: Membership::Voter,
        accepted: Epoch(2),
        config_version: 1 << 32,
        extensions: zab::Extensions::default(),
    };
    let handshake = PeerMessage::Zab(info);
    let mut out = BytesMut::new();
    encode(&handshake, RemoteRole::Leader, &mut out);
    assert_eq!(ensemble_of(&out), None);
    let before = out.len() - 4;
    add_ensemble(&handshake, RemoteRole::Leader, EnsembleId(0xe5), &mut out);
    let identity = bytes_of("00000001 00000008 656e73656d626c65 00000020");
    assert_eq!(out[before..][..identity.len()], identity);
    assert!(out.ends_with(b"000000000000000000000000000000e5"));
    assert_eq!(ensemble_of(&out), Some(EnsembleId(0xe5)));
    let read = decode(&out.freeze(), RemoteRole::Learner).unwrap();
    assert!(matches!(read, Received::Message(PeerMessage::Zab(Message::LearnerInfo { .. }))));
}

/// Apache ZooKeeper parses the configuration as a properties file, which ignores comments.
#[test]
fn password_state_travels_in_the_identity_list_and_never_in_an_error() {
    let key = "ab".repeat(32);
    let state = || {
        let line = format!("switches=1 derived-for= key={key}");
        Box::new(PasswordState::from_line(&line).unwrap())
    };
    let (current, last) = (Some(Epoch(2)), Zxid(7));
    for (message, to, from, packet_type) in [
        (
            PeerMessage::AckEpoch { current, last, passwords: state() },
            RemoteRole::Leader,
            RemoteRole::Learner,
            PacketType::AckEpoch,
        ),
        (
            PeerMessage::Passwords(state()),
            RemoteRole::Learner,
            RemoteRole::Leader,
            PacketType::Ping,
        ),
    ] {
        let mut out = BytesMut::new();
        encode(&message, to, &mut out);
        add_ensemble(&message, to, EnsembleId(0xe5), &mut out);
        assert_eq!(QuorumPacket::decode_all(&out).unwrap().packet_type, packet_type);
        match decode(&out.clone().freeze(), from).unwrap() {
            Received::Message(PeerMessage::AckEpoch { current: epoch, last: zxid, passwords }) => {
                assert_eq!((epoch, zxid, passwords), (current, last, state()));
            }
            Received::Message(PeerMessage::Passwords(passwords)) => assert_eq!(passwords, state()),
            other => panic!("decoded {other:?}"),
        }
        *out.last_mut().unwrap() = b'x';
        assert_eq!(decode(&out.freeze(), from).unwrap_err(), Error::Passwords(packet_type));
    }
}

#[test]
fn handshake_carries_the_extensions_beside_the_ensemble_id() {
    let capabilities = Capabilities::HEARTBEATS;
    let learner_info = Message::LearnerInfo {
        id: ServerId(3),
        membership: Membership::Voter,
        accepted: Epoch(2),
        config_version: 0,
        extensions: Extensions { capabilities, session_grace_ms: 9400, ..Default::default() },
    };
    let offered = ["capabilities:heartbeats", "session-grace-ms:9400"];
    let ensemble = format!("ensemble:{}", EnsembleId(0xe5));
    for (message, to, expected) in [
        (learner_info, RemoteRole::Leader, vec![offered[0], offered[1], &ensemble]),
        (
            Message::LeaderInfo { capabilities, epoch: Epoch(3) },
            RemoteRole::Learner,
            vec![offered[0]],
        ),
    ] {
        let (sent, mut out) = (PeerMessage::Zab(message.clone()), BytesMut::new());
        encode(&sent, to, &mut out);
        add_ensemble(&sent, to, EnsembleId(0xe5), &mut out);
        let identities = QuorumPacket::decode_all(&out).unwrap().authinfo.unwrap();
        let found: Vec<_> =
            identities.iter().map(|it| format!("{}:{}", it.scheme, it.id)).collect();
        assert_eq!(found, expected);
        let read = decode(&out.freeze(), sender(to)).unwrap();
        assert!(matches!(read, Received::Message(PeerMessage::Zab(it)) if it == message));
    }
}

#[test]
fn unknown_capability_is_ignored() {
    let identities = vec![Id { scheme: "capabilities", id: "later,heartbeats".into() }];
    assert_eq!(extensions::decode(&identities).capabilities, Capabilities::HEARTBEATS);
}

#[test]
fn heartbeat_carries_the_learners_clock_in_the_zxid_field() {
    for (sent_at, hex) in [
        (Some(Millis(7)), "00000040 0000000000000007 ffffffff ffffffff"),
        (None, "00000040 ffffffffffffffff ffffffff ffffffff"),
    ] {
        let message = Message::Heartbeat { sent_at };
        assert_eq!(encoded(&PeerMessage::Zab(message.clone()), RemoteRole::Learner), bytes_of(hex));
        let read = decode(&bytes_of(hex), RemoteRole::Leader).unwrap();
        assert!(matches!(read, Received::Message(PeerMessage::Zab(it)) if it == message));
    }
}

/// Earlier releases keep everything before the ensemble line as the configuration.
#[test]
fn notification_carries_the_pre_vote_in_a_comment_after_the_ensemble_line() {
    for (ensemble, suspects, wants_response, end) in [
        (None, false, false, "version=0\n#ensemble=\n#pre-vote="),
        (None, false, true, "version=0\n#ensemble=\n#pre-vote=wants-response"),
        (Some(EnsembleId(0xe5)), true, true, "00e5\n#pre-vote=suspects,wants-response"),
    ] {
        let notification = Notification {
            state: ServerState::Following,
            vote: Vote { epoch: Epoch(1), zxid: Zxid(7), leader: ServerId(2) },
            round: 4,
            configuration: Bytes::from_static(b"version=0"),
            pre_vote: Some(PreVote { suspects, wants_response }),
            history: None,
            sender_state: None,
            affiliation: zab::Affiliation::Unknown,
            leader_address: None,
        };
        let framed = encode_notification(&notification, &config_text_of(ensemble, "version=0"));
        assert!(framed.ends_with(end.as_bytes()), "{framed:?}");
        assert_eq!(ensemble_of_notification(&framed[4..]), ensemble);
        assert_eq!(decode_notification(&framed[4..]), Ok(notification));
    }
}

#[test]
fn notification_carries_the_ensemble_id_in_a_comment() {
    let vote = Vote { epoch: Epoch(1), zxid: Zxid(7), leader: ServerId(2) };
    let configuration = Bytes::from_static(b"version=0");
    let state = ServerState::Looking;
    let mut notification = Notification {
        state,
        vote,
        round: 4,
        configuration,
        leader_address: None,
        pre_vote: None,
        history: None,
        sender_state: None,
        affiliation: zab::Affiliation::Unknown,
    };
    let text = config_text_of(Some(EnsembleId(0xe5)), "version=0");
    assert_eq!(text, "version=0\n#ensemble=000000000000000000000000000000e5");
    let framed = encode_notification(&notification, &text);
    assert_eq!(ensemble_of_notification(&framed[4..]), Some(EnsembleId(0xe5)));
    assert_eq!(decode_notification(&framed[4..]), Ok(notification.clone()));
    let framed = encode_notification(&notification, &config_text_of(None, "version=0"));
    assert_eq!(ensemble_of_notification(&framed[4..]), None);
    // Another comment carries the candidate's address if the configuration does not list it.
    notification.leader_address = Some(Bytes::from_static(b"zk4:2888"));
    let framed = encode_notification(&notification, &text);
    assert!(framed.ends_with(b"e5\n#leader=zk4:2888"));
    assert_eq!(decode_notification(&framed[4..]), Ok(notification));
    assert_eq!(ensemble_of_notification(&framed[4..]), Some(EnsembleId(0xe5)));
}

#[test]
fn lease_is_a_ping_with_the_scheme_lease() {
    let sent = LeaseId { link_name: 7, number: 2 };
    let hex = "00000005 0000000000000007 00000001 73 00000001 00000005 6c65617365 00000001 32";
    let message = PeerMessage::Lease { id: sent, sessions: Bytes::from_static(b"s") };
    for to in [RemoteRole::Leader, RemoteRole::Learner] {
        assert_eq!(encoded(&message, to), bytes_of(hex));
        let read = decode(&bytes_of(hex), sender(to)).unwrap();
        let Received::Message(PeerMessage::Lease { id, sessions }) = read else { panic!() };
        assert_eq!((id, &sessions[..]), (sent, &b"s"[..]));
    }
}

#[test]
fn lease_update_has_the_layout_of_a_notification() {
    let id = LeaseId { link_name: 7, number: 2 };
    let mut update =
        replica::LeaseUpdate { epoch: Epoch(4), id, sent_at: Millis(3), payload: "s".into() };
    let frame = bytes_of(
        "00000029 6c656173 0000000000000007 0000000000000002 0000000000000003 0000000000000004 \
         00000001 73",
    );
    assert_eq!(encode_lease_update(&update).as_ref(), Some(&frame));
    assert_eq!(decode_lease_update(&frame.slice(4..)).as_ref(), Some(&update));
    assert_eq!(decode_lease_update(&frame.slice(4..43)), None);
    update.payload = vec![0; jute::frame::ELECTION_FRAME_LIMIT].into();
    assert_eq!(encode_lease_update(&update), None);
}

#[test]
fn required_history_travels_in_the_handshake() {
    let required = zab::StateSummary { current: Epoch(3), last: Zxid::new(Epoch(2), 7) };
    let info = PeerMessage::Zab(Message::LearnerInfo {
        id: ServerId(1),
        membership: Membership::Voter,
        accepted: Epoch(0),
        config_version: 0,
        extensions: Extensions { required, ..Extensions::default() },
    });
    let mut packet = BytesMut::new();
    encode(&info, RemoteRole::Leader, &mut packet);
    let received = decode(&packet.freeze(), RemoteRole::Learner).unwrap();
    assert_eq!(format!("{received:?}"), format!("{:?}", Received::Message(info)));
}
