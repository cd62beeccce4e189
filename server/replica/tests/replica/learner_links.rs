//! Tests that a leader accepts no request on a link until the learner has completed its handshake
//! and is in sync.

use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use jute::codec::Encode;
use jute::request::SetDataRequest;
use jute::{OpCode, OwnedId};
use replica::{
    Input, LogTask, Mode, Order, Output, PeerMessage, PeerTask, Report, Request, SessionId,
};
use zab::{Epoch, LinkId, MemberStatus, Membership, Message, ServerId, Zxid};

use crate::replica_fixture::{Core, config};

const LEADER: ServerId = ServerId(1);
const OBSERVER: ServerId = ServerId(2);
const LINK: LinkId = LinkId(7);

/// Returns server 1, the only voter, which leads epoch 1 and is serving. Server 2 is an observer
/// that has not joined yet.
fn start_leader() -> Core {
    let members = [(LEADER, Membership::Voter), (OBSERVER, Membership::Observer)];
    let mut leader = Core::start(config(&members, Mode::Ensemble));
    let leads = Report::StatusChanged(MemberStatus::Leading { epoch: Epoch(1) });
    let says_it_leads = |output: &Output| matches!(output, Output::Report(it) if *it == leads);
    assert!(leader.outputs.iter().any(says_it_leads));
    leader.handle(Input::LinkAccepted { link: LINK });
    leader.outputs.clear();
    leader
}

impl Core {
    fn receive(&mut self, message: PeerMessage) {
        self.handle(Input::Message { link: LINK, message });
    }

    fn start_handshake(&mut self) {
        self.receive(PeerMessage::Zab(Message::LearnerInfo {
            id: OBSERVER,
            membership: Membership::Observer,
            accepted: Epoch(0),
            config_version: 0,
            extensions: zab::Extensions::default(),
        }));
    }

    fn finish_sync(&mut self) {
        let last = Zxid::ZERO;
        self.receive(PeerMessage::Zab(Message::AckEpoch { current: Some(Epoch(0)), last }));
        self.receive(PeerMessage::Zab(Message::Ack { zxid: Epoch(1).start() }));
        let message = PeerMessage::Zab(Message::UpToDate);
        let expected = format!("{:?}", Output::Peer(PeerTask::Send { link: LINK, message }));
        assert!(self.outputs.iter().any(|output| format!("{output:?}") == expected));
    }

    fn appended(&self) -> usize {
        self.outputs
            .iter()
            .filter(|output| matches!(output, Output::Log(LogTask::Append { .. })))
            .count()
    }

    fn closed_link(&self) -> bool {
        self.outputs
            .iter()
            .any(|output| matches!(output, Output::Peer(PeerTask::Close { link: LINK, .. })))
    }
}

fn create_session() -> PeerMessage {
    let request = Request {
        session: SessionId(0xbad),
        xid: 0,
        op: OpCode::CreateSession,
        body: Bytes::copy_from_slice(&5000_i32.to_be_bytes()),
        auth: Arc::from([]),
    };
    PeerMessage::Request(request, Order::PerLink)
}

fn set_data_as_super() -> PeerMessage {
    let mut body = BytesMut::new();
    SetDataRequest { path: "/zookeeper/config".into(), data: Some(b"mine"), version: -1 }
        .encode(&mut body);
    let id = OwnedId { scheme: "super".to_owned(), id: String::new() };
    let request = Request {
        session: SessionId(0xbad),
        xid: 1,
        op: OpCode::SetData,
        body: body.freeze(),
        auth: Arc::from([id]),
    };
    PeerMessage::Request(request, Order::PerLink)
}

fn revalidate() -> PeerMessage {
    PeerMessage::Revalidate { session: SessionId(1), timeout_ms: 5000, condition: None }
}

fn touch() -> PeerMessage {
    let mut sessions = BytesMut::new();
    0xbad_i64.encode(&mut sessions);
    5000_i32.encode(&mut sessions);
    PeerMessage::Zab(Message::Ping { zxid: Zxid::ZERO, sessions: sessions.freeze() })
}

#[test]
fn link_is_closed_on_any_message_before_the_handshake() {
    for message in
        [create_session, set_data_as_super, revalidate, touch, || PeerMessage::Sync { after: None }]
    {
        let mut leader = start_leader();
        leader.receive(message());
        let outputs = format!("{:?}", leader.outputs);
        assert!(leader.closed_link() && leader.outputs.len() == 1, "{:?}: {outputs}", message());
        // Later messages on the closed link are ignored.
        leader.start_handshake();
        leader.receive(create_session());
        assert_eq!(leader.outputs.len(), 1, "{outputs}");
    }
}

#[test]
fn unsynced_learner_cannot_forward_requests() {
    for message in
        [create_session, set_data_as_super, revalidate, || PeerMessage::Sync { after: None }]
    {
        let mut leader = start_leader();
        leader.start_handshake();
        leader.receive(message());
        assert!(
            leader.closed_link() && leader.appended() == 0,
            "{:?}: {:?}",
            message(),
            leader.outputs
        );
    }
}

#[test]
fn synced_learner_forwards_client_requests() {
    let mut leader = start_leader();
    leader.start_handshake();
    leader.finish_sync();
    leader.receive(create_session());
    leader.receive(set_data_as_super());
    leader.receive(touch());
    leader.receive(revalidate());
    assert!(!leader.closed_link(), "{:?}", leader.outputs);
    // The last message revalidates an expired session. A majority confirms that before the client
    // is answered.
    assert_eq!(leader.appended(), 3);
}

#[test]
fn only_synced_learners_keep_sessions_alive() {
    let mut leader = start_leader();
    leader.start_handshake();
    leader.finish_sync();
    leader.receive(create_session());
    // Another link reports the session as active without a handshake.
    let unknown_link = LinkId(8);
    leader.handle(Input::LinkAccepted { link: unknown_link });
    leader.handle(Input::Message { link: unknown_link, message: touch() });
    let expired = |outputs: &[Output]| {
        outputs.iter().any(|it| matches!(it, Output::Report(Report::SessionExpired { .. })))
    };
    for second in 1..=12 {
        leader.now_ms = second * 1000;
        leader
            .receive(PeerMessage::Zab(Message::Ping { zxid: Zxid::ZERO, sessions: Bytes::new() }));
        leader.handle(Input::Message { link: unknown_link, message: touch() });
        leader.handle(Input::Tick);
    }
    assert!(expired(&leader.outputs));
    assert!(!leader.closed_link(), "{:?}", leader.outputs);
}

#[test]
fn non_member_is_rejected_as_learner() {
    let mut leader = start_leader();
    leader.receive(PeerMessage::Zab(Message::LearnerInfo {
        id: ServerId(9),
        membership: Membership::Voter,
        accepted: Epoch(0),
        config_version: 0,
        extensions: zab::Extensions::default(),
    }));
    assert!(leader.closed_link() && leader.outputs.len() == 1, "{:?}", leader.outputs);
}

/// An Apache ZooKeeper learner forwards requests without decoding them. The leader responds with
/// the error transaction that an Apache ZooKeeper leader would produce if it handled this case.
#[test]
fn malformed_forwarded_request_gets_an_error_and_keeps_the_link() {
    let mut leader = start_leader();
    leader.start_handshake();
    leader.finish_sync();
    leader.receive(create_session());
    let PeerMessage::Request(whole, order) = set_data_as_super() else { unreachable!() };
    let request = Request { body: whole.body.slice(..5), ..whole };
    leader.receive(PeerMessage::Request(request, order));
    leader.receive(set_data_as_super());
    assert!(!leader.closed_link(), "{:?}", leader.outputs);
    let errors = leader.outputs.iter().filter_map(|output| match output {
        Output::Log(LogTask::Append { payload, .. }) => {
            match jute::txn::decode_log_payload(payload).unwrap().txn {
                jute::txn::Txn::Error { code } => Some(code),
                _ => None,
            }
        }
        _ => None,
    });
    let errors: Vec<_> = errors.collect();
    assert_eq!(errors, [jute::ErrorCode::MarshallingError.code()]);
    assert_eq!(leader.appended(), 3);
}

#[test]
fn ping_with_a_malformed_session_list_closes_the_link() {
    let mut leader = start_leader();
    leader.start_handshake();
    leader.finish_sync();
    let ping = |sessions: &'static [u8]| {
        let sessions = Bytes::from_static(sessions);
        PeerMessage::Zab(Message::Ping { zxid: Zxid::ZERO, sessions })
    };
    leader.receive(ping(&[0; 12]));
    assert!(!leader.closed_link());
    leader.receive(ping(&[0; 13]));
    assert!(leader.closed_link());
}
