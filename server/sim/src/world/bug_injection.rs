//! Implements the injected bugs that alter the inputs and outputs of the production code.

use bytes::{Bytes, BytesMut};
use jute::data::{Acl, CreateMode};
use jute::multi::{MultiOp, MultiRequest, MultiResponse};
use jute::request::{
    AddWatchRequest, CreateRequest, PathRequest, ReadRequest, ReconfigRequest, SetDataRequest,
    SetWatches, SetWatches2,
};
use jute::response::{CountResponse, ReplyHeader, StatResponse};
use jute::txn::{CreateTxn, SetAclTxn, Txn, TxnHeader};
use jute::{Decode, Encode, OpCode, OwnedId, Reader};
use membership::TextCodec;
use replica::{Changes, Input, Outcome, PeerMessage, Request, SessionId, ShardOutput};
use store::Recovered;
use tree::{AclList, ApplyMode, ChangeKind, TxnResult};
use zab::{Configuration, ConfigurationCodec, MemberStatus, Message, Zxid};

use super::World;
use crate::check::Side;
use crate::client::{ClientRequest, Sent};
use crate::injected_bugs::{BugState, InjectedBug};

/// The number of proposals before a reconfiguration whose ACKs are forged too, since they may be
/// outstanding.
const ACKS_FORGED: u32 = 50;

/// Returns the packets to send instead of `message`, or `None` to send it unchanged.
pub(super) fn packet(
    injected_bug: InjectedBug,
    bug_state: &mut BugState,
    member_status: MemberStatus,
    message: &Message,
) -> Option<Vec<Message>> {
    let leads = matches!(member_status, MemberStatus::Leading { .. });
    match (injected_bug, message) {
        (_, Message::Run(_)) => {
            let altered = |single| {
                packet(injected_bug, bug_state, member_status, &single).unwrap_or(vec![single])
            };
            Some(message.clone().into_packets().flat_map(altered).collect())
        }
        (InjectedBug::ProposalSkipped, Message::Propose { .. })
            if leads && bug_state.is_due(20) =>
        {
            Some(Vec::new())
        }
        (InjectedBug::InformSkipped, Message::Inform { .. }) if bug_state.is_due(20) => {
            Some(Vec::new())
        }
        (InjectedBug::ProposalAltered, Message::Propose { zxid, payload }) if leads => {
            let mut altered = BytesMut::from(&payload[..]);
            // The timestamp follows the session, the xid and the zxid.
            let last_of_time = 8 + 4 + 8 + 7;
            altered[last_of_time] ^= 1;
            Some(vec![Message::Propose { zxid: *zxid, payload: altered.freeze() }])
        }
        (InjectedBug::CommitOutOfOrder, Message::Commit { zxid })
            if leads && bug_state.is_due(20) =>
        {
            Some(vec![Message::Commit { zxid: zxid.next() }])
        }
        (InjectedBug::AckSkipped, Message::Ack { zxid }) if zxid.counter() > 0 => {
            bug_state.is_due(2).then(Vec::new)
        }
        (InjectedBug::UpToDateEarly, Message::NewLeader { .. }) if !leads => {
            Some(vec![message.clone(), Message::UpToDate])
        }
        (InjectedBug::UpToDateEarly, Message::UpToDate) => Some(Vec::new()),
        (InjectedBug::DiffLacksLast, _) => diff(bug_state, message),
        _ => None,
    }
}

/// Holds back each transaction of a DIFF until the next one, so that the last is never sent.
fn diff(bug_state: &mut BugState, message: &Message) -> Option<Vec<Message>> {
    match message {
        Message::Diff { .. } => {
            bug_state.delayed.clear();
            bug_state.opportunities = 1;
            None
        }
        Message::NewLeader { .. } => {
            bug_state.delayed.clear();
            bug_state.opportunities = 0;
            None
        }
        Message::Propose { .. } if bug_state.opportunities == 1 => {
            let before = std::mem::take(&mut bug_state.delayed);
            bug_state.delayed.push(message.clone());
            Some(before)
        }
        Message::Commit { .. } if bug_state.opportunities == 1 => {
            bug_state.delayed.push(message.clone());
            Some(Vec::new())
        }
        _ => None,
    }
}

fn alter_request(injected_bug: InjectedBug, bug_state: &mut BugState, request: &mut Request) {
    let body = request.body.clone();
    let mut reader = Reader::new(&body);
    let is_reconfig = request.op == OpCode::Reconfig;
    let is_create = matches!(request.op, OpCode::Create | OpCode::Create2);
    match injected_bug {
        InjectedBug::AclNotChecked => {
            let id = OwnedId { scheme: "super".to_owned(), id: String::new() };
            request.auth = request.auth.iter().cloned().chain([id]).collect();
        }
        InjectedBug::MultiHalfDone | InjectedBug::CheckIgnored if request.op == OpCode::Multi => {
            if let Ok(MultiRequest { mut ops }) = Decode::decode(&mut reader) {
                match injected_bug {
                    InjectedBug::CheckIgnored => ops.iter_mut().for_each(ignore_check),
                    _ => ops.truncate(ops.len().div_ceil(2)),
                }
                request.body = MultiRequest { ops }.to_bytes();
            }
        }
        InjectedBug::SequenceForgotten | InjectedBug::EphemeralMadePersistent if is_create => {
            if let Ok(create) = CreateRequest::decode(&mut reader) {
                let mode = CreateMode::from_code(create.flags);
                let mode = match (injected_bug, mode) {
                    (InjectedBug::SequenceForgotten, Some(CreateMode::EphemeralSequential)) => {
                        CreateMode::Ephemeral
                    }
                    (InjectedBug::SequenceForgotten, Some(CreateMode::PersistentSequential))
                    | (InjectedBug::EphemeralMadePersistent, Some(CreateMode::Ephemeral)) => {
                        CreateMode::Persistent
                    }
                    _ => return,
                };
                request.body = CreateRequest { flags: mode.code(), ..create }.to_bytes();
            }
        }
        InjectedBug::ContainerMadePersistent if request.op == OpCode::CreateContainer => {
            if let Ok(create) = CreateRequest::decode(&mut reader) {
                request.op = OpCode::Create2;
                let flags = CreateMode::Persistent.code();
                request.body = CreateRequest { flags, ..create }.to_bytes();
            }
        }
        InjectedBug::VersionIgnored | InjectedBug::LargeValueCut
            if request.op == OpCode::SetData =>
        {
            if let Ok(mut set) = SetDataRequest::decode(&mut reader) {
                if injected_bug == InjectedBug::VersionIgnored {
                    set.version = -1;
                } else {
                    set.data = set.data.map(|data| &data[..data.len().min(4 << 10)]);
                }
                request.body = set.to_bytes();
            }
        }
        InjectedBug::VersionOfMembersIgnored if is_reconfig => {
            if let Ok(change) = ReconfigRequest::decode(&mut reader) {
                request.body = ReconfigRequest { current_config_id: -1, ..change }.to_bytes();
            }
        }
        InjectedBug::AskedBehindClose => {
            if request.op == OpCode::CloseSession && request.xid != 0 {
                bug_state.closing.insert(request.session);
            } else if bug_state.closing.contains(&request.session) {
                request.session = SessionId(request.session.0 + 1);
            }
        }
        _ => {}
    }
}

fn ignore_check(op: &mut MultiOp<'_>) {
    if let MultiOp::Check(check) = op {
        check.version = -1;
    }
}

/// Bugs in reconfiguration.
impl World {
    /// Forges all learners' ACKs of a pending reconfiguration once either the old or the new
    /// members have a majority.
    fn forge_acks_of_change(&self, host: usize) -> Vec<Input> {
        let side = match self.injected_bug {
            Some(InjectedBug::NewMembersDecideAlone) => Side::After,
            Some(InjectedBug::OldMembersDecideAlone) => Side::Before,
            _ => return Vec::new(),
        };
        let Some(process) = &self.hosts[host].process else { return Vec::new() };
        let next = process.core.replica().configurations().next.as_ref();
        let Some(version) = next.map(|it| it.version) else { return Vec::new() };
        let leads = process.member_status == MemberStatus::Leading { epoch: version.epoch() };
        if !leads || self.check.has_majority(version, side) != Some(true) {
            return Vec::new();
        }
        let links = process.links.keys().filter(|link| !link.is_dialed());
        let counters = version.counter().saturating_sub(ACKS_FORGED).max(1)..=version.counter();
        let acks = links.flat_map(|link| counters.clone().map(|counter| (*link, counter)));
        let ack = |(link, counter)| {
            let zxid = Zxid::new(version.epoch(), counter);
            Input::Message { link, message: PeerMessage::Zab(Message::Ack { zxid }) }
        };
        acks.map(ack).collect()
    }
}

/// Returns the configuration codec of a server with dynamic membership.
pub(super) fn codec(injected_bug: Option<InjectedBug>) -> &'static dyn ConfigurationCodec {
    match injected_bug {
        Some(InjectedBug::GroupsIgnored) => &LineIgnoringCodec(&["group", "weight"]),
        Some(InjectedBug::WeightsIgnored) => &LineIgnoringCodec(&["weight"]),
        _ => &TextCodec,
    }
}

/// A faulty codec that computes quorums without the lines that start with these prefixes.
#[derive(Debug)]
struct LineIgnoringCodec(&'static [&'static str]);

impl LineIgnoringCodec {
    fn misread(&self, correct: Configuration) -> Configuration {
        let text = String::from_utf8_lossy(&correct.text);
        let is_seen = |line: &&str| !self.0.iter().any(|key| line.starts_with(key));
        let seen: String = text.split_inclusive('\n').filter(is_seen).collect();
        let wrong = TextCodec
            .decode_text(&seen.into())
            .expect("a configuration must stay valid without its groups and weights");
        Configuration { ensemble: wrong.ensemble, ..correct }
    }
}

impl ConfigurationCodec for LineIgnoringCodec {
    fn decode_payload(&self, payload: &Bytes) -> Option<Configuration> {
        TextCodec.decode_payload(payload).map(|it| self.misread(it))
    }

    fn decode_text(&self, text: &Bytes) -> Option<Configuration> {
        TextCodec.decode_text(text).map(|it| self.misread(it))
    }

    fn with_version(&self, configuration: &Configuration, version: Zxid) -> Configuration {
        self.misread(TextCodec.with_version(configuration, version))
    }
}

/// Bugs in failure detection.
impl World {
    /// Forges pings from a leader that is gone, or session activity of a client that is gone.
    pub(super) fn inject_keepalives(&mut self, host: usize) {
        let Some(injected_bug) = self.injected_bug else { return };
        let links = self.half_open_links(host);
        let Some(process) = &self.hosts[host].process else { return };
        let inputs = match injected_bug {
            InjectedBug::SilenceUnnoticed
                if matches!(process.member_status, MemberStatus::Following { .. }) =>
            {
                let ping = Message::Ping { zxid: Zxid::ZERO, sessions: Bytes::new() };
                let message =
                    |link| Input::Message { link, message: PeerMessage::Zab(ping.clone()) };
                links.into_iter().map(message).collect()
            }
            InjectedBug::ConnectionIsLife => {
                let is_open = |(client, attempt, _): &&(usize, u32, SessionId)| {
                    process.connection_of(*client, *attempt).is_some()
                };
                let lost = process.bug_state.lost_clients.iter().filter(is_open);
                vec![Input::Touched {
                    sessions: lost.map(|(.., session)| *session).collect(),
                    without_login: Vec::new(),
                }]
            }
            _ => return,
        };
        self.inputs(host, inputs);
    }
}

impl World {
    /// Alters an input for the core. Returns the inputs to deliver instead, and an optional forged
    /// output for a shard.
    pub(super) fn alter_input(
        &mut self,
        host: usize,
        mut input: Input,
    ) -> (Vec<Input>, Option<ShardOutput>) {
        if self.injected_bug == Some(InjectedBug::ObserverConfirmsSync)
            && let Some(link) = self.sync_of_observer(host, &input)
        {
            self.send_packet(host, link, &PeerMessage::Sync { after: None });
            return (Vec::new(), None);
        }
        let forged = self.forge_early_commits(host, &input);
        if !forged.is_empty() {
            return ([input].into_iter().chain(forged).collect(), None);
        }
        let is_one_missing =
            self.check.members.voters().any(|host| self.hosts[host].process.is_none());
        let is_deposed_leader = self.check.is_deposed(host) && self.check.leads(host).is_some();
        let (Some(injected_bug), Some(process)) =
            (self.injected_bug, &mut self.hosts[host].process)
        else {
            return (vec![input], None);
        };
        let bug_state = &mut process.bug_state;
        if let Input::Connect { connect, .. } = &mut input
            && let Some(condition) = &mut connect.condition
            && injected_bug == InjectedBug::WriteRepeatedAfterCrash
        {
            condition.after = i64::MAX;
        }
        match &mut input {
            Input::Message { message: PeerMessage::Zab(message), .. }
                if let Some(acks) =
                    message.as_run().filter(|it| it.kind() == zab::RunKind::Ack) =>
            {
                if injected_bug == InjectedBug::AllMustAcknowledge {
                    let counts = acks.first().counter() == 0 || !is_one_missing;
                    return (if counts { vec![input] } else { Vec::new() }, None);
                }
                let forged = self.forge_acks_of_change(host);
                return ([input].into_iter().chain(forged).collect(), None);
            }
            Input::Message { message: PeerMessage::Request(..), .. }
                if injected_bug == InjectedBug::RequestsSwapped =>
            {
                return (bug_state.swap(input), None);
            }
            Input::Message { link, message: PeerMessage::Request(request, order) } => {
                if injected_bug == InjectedBug::RequestTwice
                    && request.op != OpCode::Sync
                    && bug_state.is_due(20)
                {
                    let message = PeerMessage::Request(request.clone(), *order);
                    let again = Input::Message { link: *link, message };
                    return (vec![input, again], None);
                }
                alter_request(injected_bug, bug_state, request);
            }
            Input::Request { client, request, reads } => {
                let follows = matches!(process.member_status, MemberStatus::Following { .. });
                let (client, xid) = (*client, request.xid);
                let is_at_once = match injected_bug {
                    InjectedBug::SyncAnsweredAtOnce => follows,
                    InjectedBug::SyncWithoutQuorum => is_deposed_leader,
                    _ => false,
                };
                if is_at_once && request.op == OpCode::Sync {
                    let zxid = Zxid(process.tree.read().last_zxid());
                    let outcome = Outcome::Synced;
                    return (Vec::new(), Some(ShardOutput::Reply { client, xid, zxid, outcome }));
                }
                let known = self.check.model.committed(request.session.0, xid).first();
                if injected_bug == InjectedBug::AnsweredByOlder
                    && request.op == OpCode::Delete
                    && reads.is_none()
                    && let Some(older) = known
                {
                    let (zxid, outcome) = (Zxid(older.zxid), Outcome::Txn(TxnResult::Delete));
                    return (Vec::new(), Some(ShardOutput::Reply { client, xid, zxid, outcome }));
                }
                alter_request(injected_bug, bug_state, request);
            }
            _ => {}
        }
        (vec![input], None)
    }

    /// Alters the changes that the core sends to a shard.
    pub(super) fn alter_events(&self, outputs: &mut [ShardOutput]) {
        let alter = |changes: &Changes| {
            let mut changes = changes.as_slice().to_vec();
            match self.injected_bug {
                Some(InjectedBug::EarlyPiecesUntold) => changes.clear(),
                Some(InjectedBug::EventsLost) => {
                    changes.retain(|it| it.kind != ChangeKind::Deleted)
                }
                _ => {
                    for change in &mut changes {
                        (change.acl, change.parent_acl) = (AclList::OPEN, AclList::OPEN);
                    }
                }
            }
            Changes::take(&mut changes)
        };
        for output in outputs {
            if let (
                Some(InjectedBug::EventsLost | InjectedBug::EventsLeak),
                ShardOutput::Applied { changes, .. },
            )
            | (Some(InjectedBug::EarlyPiecesUntold), ShardOutput::Applying { changes }) =
                (self.injected_bug, output)
            {
                *changes = alter(changes);
            }
        }
    }

    /// Returns the request that the server receives instead of `request`.
    pub(super) fn alter_client_request(&self, mut request: ClientRequest) -> ClientRequest {
        let body = request.body.clone();
        let mut reader = Reader::new(&body);
        match (self.injected_bug, request.op) {
            (Some(InjectedBug::WatchForgotten), OpCode::GetData | OpCode::Exists) => {
                if let Ok(ReadRequest { path, .. }) = Decode::decode(&mut reader) {
                    request.body = ReadRequest { path, watch: false }.to_bytes();
                }
            }
            (
                Some(
                    injected_bug @ (InjectedBug::RecursiveTakenForPersistent
                    | InjectedBug::PersistentTakenForRecursive),
                ),
                OpCode::AddWatch,
            ) => {
                if let Ok(AddWatchRequest { path, .. }) = Decode::decode(&mut reader) {
                    let mode = i32::from(injected_bug == InjectedBug::PersistentTakenForRecursive);
                    request.body = AddWatchRequest { path, mode }.to_bytes();
                }
            }
            (Some(InjectedBug::RemoveWatchesIgnored), OpCode::RemoveWatches) => {
                request.op = OpCode::CheckWatches;
            }
            (Some(InjectedBug::RearmedSilently), OpCode::SetWatches) => {
                if let Ok(lists) = SetWatches::decode(&mut reader) {
                    request.body = SetWatches { relative_zxid: i64::MAX, ..lists }.to_bytes();
                }
            }
            (Some(InjectedBug::RearmedSilently), OpCode::SetWatches2) => {
                if let Ok(lists) = SetWatches2::decode(&mut reader) {
                    request.body = SetWatches2 { relative_zxid: i64::MAX, ..lists }.to_bytes();
                }
            }
            _ => {}
        }
        request
    }

    /// Returns the response that the client receives instead of `frame`, or `None` to leave it
    /// unchanged.
    pub(super) fn alter_response(&self, sent: Option<&Sent>, frame: &[u8]) -> Option<Bytes> {
        let (injected_bug, sent) = (self.injected_bug?, sent?);
        let mut reader = Reader::new(frame);
        let header = ReplyHeader::decode(&mut reader).ok()?;
        if header.err != 0 || header.xid != sent.xid {
            return None;
        }
        let mut out = BytesMut::new();
        header.encode(&mut out);
        match (injected_bug, sent.op) {
            (InjectedBug::MultiReadShort, OpCode::MultiRead) => {
                let MultiResponse { mut results } = Decode::decode(&mut reader).ok()?;
                results.pop();
                MultiResponse { results }.encode(&mut out);
            }
            (InjectedBug::GrandchildrenUncounted, OpCode::GetAllChildrenNumber) => {
                let PathRequest { path } = Decode::decode(&mut Reader::new(&sent.body)).ok()?;
                let path = path.or_empty();
                if path == "/" {
                    return None;
                }
                let count = self.check.model.at(path, header.zxid)?.stat().num_children;
                CountResponse { count }.encode(&mut out);
            }
            (InjectedBug::StatOfChildrenStale, OpCode::Exists) => {
                let StatResponse { mut stat } = Decode::decode(&mut reader).ok()?;
                stat.pzxid = stat.czxid;
                StatResponse { stat }.encode(&mut out);
            }
            _ => return None,
        }
        Some(out.freeze())
    }
}

/// Alters the recovered state before the core receives it.
pub(super) fn recovered(injected_bug: Option<InjectedBug>, found: &mut Recovered) {
    if injected_bug == Some(InjectedBug::ForgottenPromise) {
        found.epochs.accepted = found.epochs.current;
    }
    let tree = &mut found.tree;
    let zxid = tree.last_zxid();
    let header = |op| TxnHeader { client_id: 1, cxid: 0, zxid, time_ms: 1, op };
    let mut changes = Vec::new();
    match injected_bug {
        Some(InjectedBug::AclLostOnRestart) => {
            let guarded = ["/g", "/g/k", "/g/l", "/g/m", "/g/n"];
            for path in guarded {
                let Some(version) = tree.get(path).map(|it| it.stat().aversion) else { continue };
                let txn = Txn::SetAcl(SetAclTxn { path, acl: vec![Acl::OPEN], version });
                tree.apply(&header(OpCode::SetAcl), &txn, ApplyMode::Replay, &mut changes);
            }
        }
        Some(InjectedBug::EphemeralKept) => {
            let txn = CreateTxn {
                path: "/kept",
                data: None,
                acl: vec![Acl::OPEN],
                ephemeral: true,
                parent_cversion: -1,
            };
            tree.apply(&header(OpCode::Create), &Txn::Create(txn), ApplyMode::Replay, &mut changes);
        }
        _ => {}
    }
}
