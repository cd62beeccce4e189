//! What a link may do: nothing before the learner behind it has greeted and is in step, whatever
//! comes on it.

#![allow(clippy::unwrap_used)]

mod fresh;

use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use jute::codec::Encode;
use jute::request::SetDataRequest;
use jute::{OpCode, OwnedId};
use replica::{
    Input, LogTask, Mode, Now, Order, Output, PeerMessage, PeerTask, Replica, Report, Request,
    SessionId,
};
use zab::{Epoch, LinkId, Membership, Message, Millis, ServerId, Standing, Zxid};

const LEADER: ServerId = ServerId(1);
const OBSERVER: ServerId = ServerId(2);
const LINK: LinkId = LinkId(7);

/// Server 1, the only voter, leads epoch 1 and serves. Server 2 is an observer that is not there
/// yet.
struct Leader {
    replica: Replica,
    now_ms: u64,
    said: Vec<Output>,
}

impl Leader {
    fn new() -> Self {
        let members = [(LEADER, Membership::Voter), (OBSERVER, Membership::Observer)];
        let config = fresh::config(&members, Mode::Ensemble);
        let (replica, _, outputs) = fresh::start(config, Now::default());
        let mut leader = Self { replica, now_ms: 0, said: Vec::new() };
        leader.take(outputs);
        let leads = Report::Became(Standing::Leading { epoch: Epoch(1) });
        assert!(
            leader.said.iter().any(|it| matches!(it, Output::Report(report) if *report == leads))
        );
        leader.give(Input::LinkAccepted { link: LINK });
        leader.said.clear();
        leader
    }

    fn give(&mut self, input: Input) {
        let now = Now { monotonic: Millis(self.now_ms), wall_ms: 0 };
        let mut outputs = Vec::new();
        self.replica.handle(now, input, &mut outputs);
        self.take(outputs);
    }

    /// Everything that is to be stored is stored at once.
    fn take(&mut self, outputs: Vec<Output>) {
        for output in outputs {
            let stored = match &output {
                Output::Log(LogTask::Append { append, .. }) => {
                    Some(Input::Durable { append: *append })
                }
                Output::Log(LogTask::SaveEpochs { epochs }) => {
                    Some(Input::EpochsSaved { epochs: *epochs })
                }
                _ => None,
            };
            self.said.push(output);
            stored.into_iter().for_each(|input| self.give(input));
        }
    }

    fn hear(&mut self, message: PeerMessage) {
        self.give(Input::Message { link: LINK, message });
    }

    fn greets(&mut self) {
        self.hear(PeerMessage::Zab(Message::LearnerInfo {
            id: OBSERVER,
            membership: Membership::Observer,
            accepted: Epoch(0),
            config_version: 0,
        }));
    }

    fn is_synchronized(&mut self) {
        let last = Zxid::ZERO;
        self.hear(PeerMessage::Zab(Message::AckEpoch { current: Some(Epoch(0)), last }));
        self.hear(PeerMessage::Zab(Message::Ack { zxid: Epoch(1).start() }));
        let message = PeerMessage::Zab(Message::UpToDate);
        let expected = format!("{:?}", Output::Peer(PeerTask::Send { link: LINK, message }));
        assert!(self.said.iter().any(|output| format!("{output:?}") == expected));
    }

    fn appended(&self) -> usize {
        self.said
            .iter()
            .filter(|output| matches!(output, Output::Log(LogTask::Append { .. })))
            .count()
    }

    fn hung_up(&self) -> bool {
        self.said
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
    PeerMessage::Request(request, Order::OfLink)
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
    PeerMessage::Request(request, Order::OfLink)
}

fn revalidate() -> PeerMessage {
    PeerMessage::Revalidate { session: SessionId(1), timeout_ms: 5000 }
}

fn touch() -> PeerMessage {
    let mut sessions = BytesMut::new();
    0xbad_i64.encode(&mut sessions);
    5000_i32.encode(&mut sessions);
    PeerMessage::Zab(Message::Ping { zxid: Zxid::ZERO, sessions: sessions.freeze() })
}

#[test]
fn a_link_that_has_not_greeted_may_do_nothing() {
    for message in [create_session, set_data_as_super, revalidate, touch, || PeerMessage::Sync] {
        let mut leader = Leader::new();
        leader.hear(message());
        let said = format!("{:?}", leader.said);
        assert!(leader.hung_up() && leader.said.len() == 1, "{:?}: {said}", message());
        // And there is nothing behind it any more.
        leader.greets();
        leader.hear(create_session());
        assert_eq!(leader.said.len(), 1, "{said}");
    }
}

#[test]
fn a_learner_that_is_not_in_step_may_not_forward_anything() {
    for message in [create_session, set_data_as_super, revalidate, || PeerMessage::Sync] {
        let mut leader = Leader::new();
        leader.greets();
        leader.hear(message());
        assert!(leader.hung_up() && leader.appended() == 0, "{:?}: {:?}", message(), leader.said);
    }
}

#[test]
fn a_learner_that_is_in_step_forwards_what_its_clients_want() {
    let mut leader = Leader::new();
    leader.greets();
    leader.is_synchronized();
    leader.hear(create_session());
    leader.hear(set_data_as_super());
    leader.hear(touch());
    leader.hear(revalidate());
    assert!(!leader.hung_up(), "{:?}", leader.said);
    // The last asks for a session that is over: a majority says so before the client is told.
    assert_eq!(leader.appended(), 3);
}

#[test]
fn only_a_learner_that_is_in_step_keeps_sessions_alive() {
    let mut leader = Leader::new();
    leader.greets();
    leader.is_synchronized();
    leader.hear(create_session());
    // Another link says that it hears of the session, and does not say who it is.
    let stranger = LinkId(8);
    leader.give(Input::LinkAccepted { link: stranger });
    leader.give(Input::Message { link: stranger, message: touch() });
    let expired = |said: &[Output]| {
        said.iter().any(|it| matches!(it, Output::Report(Report::SessionExpired { .. })))
    };
    for second in 1..=12 {
        leader.now_ms = second * 1000;
        leader.hear(PeerMessage::Zab(Message::Ping { zxid: Zxid::ZERO, sessions: Bytes::new() }));
        leader.give(Input::Message { link: stranger, message: touch() });
        leader.give(Input::Tick);
    }
    assert!(expired(&leader.said));
    assert!(!leader.hung_up(), "{:?}", leader.said);
}

#[test]
fn a_server_that_is_not_a_member_is_no_learner() {
    let mut leader = Leader::new();
    leader.hear(PeerMessage::Zab(Message::LearnerInfo {
        id: ServerId(9),
        membership: Membership::Observer,
        accepted: Epoch(0),
        config_version: 0,
    }));
    assert!(leader.hung_up() && leader.said.len() == 1, "{:?}", leader.said);
}

/// A Java learner forwards what it has not read. The answer is the error transaction that Java's
/// own leader would give, if it could.
#[test]
fn a_forwarded_request_that_cannot_be_read_is_answered_and_the_leader_goes_on() {
    let mut leader = Leader::new();
    leader.greets();
    leader.is_synchronized();
    leader.hear(create_session());
    let PeerMessage::Request(whole, order) = set_data_as_super() else { unreachable!() };
    let request = Request { body: whole.body.slice(..5), ..whole };
    leader.hear(PeerMessage::Request(request, order));
    leader.hear(set_data_as_super());
    assert!(!leader.hung_up(), "{:?}", leader.said);
    let errors = leader.said.iter().filter_map(|output| match output {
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
fn a_ping_whose_sessions_cannot_be_read_ends_the_link() {
    let mut leader = Leader::new();
    leader.greets();
    leader.is_synchronized();
    let ping = |sessions: &'static [u8]| {
        let sessions = Bytes::from_static(sessions);
        PeerMessage::Zab(Message::Ping { zxid: Zxid::ZERO, sessions })
    };
    leader.hear(ping(&[0; 12]));
    assert!(!leader.hung_up());
    leader.hear(ping(&[0; 13]));
    assert!(leader.hung_up());
}
