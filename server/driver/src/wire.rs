//! Converts between the core's messages and wire packets. No other module knows both forms.
//!
//! The meaning of REVALIDATE and PING depends on the sender, so encoding and decoding both take the
//! role of the remote end.

mod digests;
mod extensions;
mod lease_updates;
mod notifications;
mod tree_budgets;

use bytes::{Buf, Bytes, BytesMut};
use jute::codec::{DecodeError, encode_length, encode_vector};
use jute::data::{Id, OwnedId};
use jute::moves::Condition;
use jute::quorum::{
    self, ForwardedRequest, LearnerInfo, PROTOCOL_VERSION, PacketType, QuorumPacket,
    RevalidateAnswer, SessionTouch,
};
use jute::{Decode, Encode, OpCode, Reader, Trailing};
use replica::{
    AuthIds, LeaseId, Order, PasswordState, PeerMessage, Request, Revalidation, SessionId,
};
use secrecy::ExposeSecret as _;
use store::EnsembleId;
use zab::{Epoch, Extensions, Membership, Message, Millis, RunKind, ServerId, Zxid};

pub use self::extensions::HANDSHAKE_BYTES_MAX;
pub use self::lease_updates::{decode_lease_update, encode_lease_update};
pub use self::notifications::{
    config_text_of, decode_notification, encode_notification, ensemble_of_notification,
};

/// The role of the server at the other end of a quorum link.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RemoteRole {
    /// The leader, which this server dialed.
    Leader,
    /// A learner, which dialed this server.
    Learner,
}

/// The data of a SNAP whose tree is compressed.
pub(crate) const COMPRESSED_SNAPSHOT: &[u8] = b"snappy";

/// A decoded packet.
#[derive(Debug)]
pub enum Received {
    /// A complete message.
    Message(PeerMessage),
    /// SNAP. The tree follows in the stream, and then [`SNAPSHOT_END`].
    Snapshot {
        /// The zxid of the snapshot.
        to: Zxid,
        /// Whether the tree is in compressed blocks.
        is_compressed: bool,
    },
}

/// The marker that follows a tree in the stream.
pub const SNAPSHOT_END: &str = "BenWasHere";

/// The encoded size of [`SNAPSHOT_END`], including its length prefix.
pub const SNAPSHOT_END_LEN: usize = 4 + SNAPSHOT_END.len();

/// The reason why a packet is invalid.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// The payload does not match the packet type.
    #[error("{packet}: {source}")]
    Malformed {
        /// The packet type.
        packet: PacketType,
        /// The decoding error.
        source: DecodeError,
    },
    /// The bytes are not a quorum packet.
    #[error(transparent)]
    NoPacket(#[from] DecodeError),
    /// A number in the packet is out of range.
    #[error("{packet}: expected {expected}, found {found}")]
    Number {
        /// The packet type.
        packet: PacketType,
        /// A description of the valid values.
        expected: &'static str,
        /// The value in the packet.
        found: i64,
    },
    /// The password state in the packet is malformed. The message omits it, because it has the key.
    #[error("{0}: the session password state is malformed")]
    Passwords(PacketType),
    /// A message about digests has an unknown kind, or data of another length.
    #[error("PING: the message about digests is malformed")]
    Digests,
    /// A lease has no number.
    #[error("PING: the lease is malformed")]
    Lease,
}

/// Encodes a message for a peer with the role `to`, and appends it to `out`.
///
/// # Panics
/// If the message is `PeerMessage::Snapshot`, which is only ever received.
pub fn encode(message: &PeerMessage, to: RemoteRole, out: &mut BytesMut) {
    let bare = |packet, zxid| QuorumPacket::bare(packet, zxid);
    match message {
        PeerMessage::Zab(message) => encode_zab(message, to, out),
        PeerMessage::Snapshot { .. } => {
            panic!("PeerMessage::Snapshot cannot be encoded; use LinkQueue::push_snapshot")
        }
        PeerMessage::Request(request, order) => encode_request(request, *order, out),
        PeerMessage::Revalidate { session, timeout_ms, condition } => {
            let touch = SessionTouch { session_id: session.0, timeout_ms: *timeout_ms };
            QuorumPacket::with_data(PacketType::Revalidate, -1, &touch.to_bytes()).encode(out);
            add_condition(*condition, false, out);
        }
        PeerMessage::Revalidated { result, after } => {
            let Revalidation { session, valid, checked, is_executed } = result;
            let answer = RevalidateAnswer { session_id: session.0, valid: *valid }.to_bytes();
            let zxid = after.map_or(-1, |zxid| zxid.0);
            QuorumPacket::with_data(PacketType::Revalidate, zxid, &answer).encode(out);
            add_condition(*checked, *is_executed, out);
        }
        PeerMessage::Sync { after } => {
            bare(PacketType::Sync, after.map_or(0, |it| it.0)).encode(out)
        }
        PeerMessage::AckEpoch { current, last, passwords } => {
            encode_zab(&Message::AckEpoch { current: *current, last: *last }, to, out);
            add_identity(PASSWORDS_SCHEME, passwords.to_line().expose_secret(), out);
        }
        PeerMessage::Passwords(passwords) => {
            bare(PacketType::Ping, 0).encode(out);
            add_identity(PASSWORDS_SCHEME, passwords.to_line().expose_secret(), out);
        }
        PeerMessage::Lease { id, sessions } => {
            QuorumPacket::with_data(PacketType::Ping, id.link_name, sessions).encode(out);
            add_identity(LEASE_SCHEME, &id.number.to_string(), out);
        }
        PeerMessage::Digest(message) => {
            let (kind, data) = digests::encode(message);
            QuorumPacket::with_data(PacketType::Ping, digests::flags(message), &data).encode(out);
            add_identity(digests::SCHEME, kind, out);
        }
        PeerMessage::TreeBudgets(list) => {
            QuorumPacket::with_data(PacketType::Ping, 0, &tree_budgets::encode(list)).encode(out);
            add_identity(tree_budgets::SCHEME, "", out);
        }
    }
}

/// The auth scheme that makes a PING the request or the grant of a lease. The identity is
/// the number of the [`LeaseId`], and the zxid field is its link name.
const LEASE_SCHEME: &str = "lease";

/// The auth scheme that makes a PING a [`Message::Common`].
const COMMON_SCHEME: &str = "common-transaction";

/// The auth scheme under which ACKEPOCH and a leader's PING carry a [`PasswordState`].
const PASSWORDS_SCHEME: &str = "session-passwords";

/// The auth scheme under which REVALIDATE carries a [`Condition`], with commas between its fields.
const CONDITION_SCHEME: &str = "condition";

/// The field that follows those if a write contradicts the condition. Not every server reads it.
const EXECUTED_FIELD: &str = ",executed";

fn add_condition(condition: Option<Condition>, is_executed: bool, out: &mut BytesMut) {
    if let Some(Condition { after, attempt, is_strict }) = condition {
        let executed = if is_executed { EXECUTED_FIELD } else { "" };
        add_identity(CONDITION_SCHEME, &format!("{after},{attempt},{is_strict}{executed}"), out);
    }
}

/// Returns the condition in an identity list, and whether it has [`EXECUTED_FIELD`]. One that is
/// malformed counts as absent.
fn decode_condition(identities: Option<Vec<Id<'_>>>) -> Option<(Condition, bool)> {
    let found = identities?.into_iter().find(|it| it.scheme == CONDITION_SCHEME)?;
    let mut fields = found.id.split(',');
    let condition = Condition {
        after: fields.next()?.parse().ok()?,
        attempt: fields.next()?.parse().ok()?,
        is_strict: fields.next()?.parse().ok()?,
    };
    Some((condition, found.id.contains(EXECUTED_FIELD)))
}

/// Replaces the null identity list that ends the last packet in `out` with one identity.
fn add_identity(scheme: &str, id: &str, out: &mut BytesMut) {
    extend_identities(None, Id { scheme, id: id.into() }, out);
}

/// Appends `added` to the list `present` that ends the last packet in `out`.
fn extend_identities<'a>(present: Option<Vec<Id<'a>>>, added: Id<'a>, out: &mut BytesMut) {
    out.truncate(out.len() - present.to_bytes().len());
    Some(present.into_iter().flatten().chain([added]).collect::<Vec<_>>()).encode(out);
}

/// Returns the password state in a packet's identity list, if it has one.
fn decode_passwords(
    packet: PacketType,
    identities: Option<Vec<Id<'_>>>,
) -> Result<Option<Box<PasswordState>>, Error> {
    let found = identities.into_iter().flatten().find(|it| it.scheme == PASSWORDS_SCHEME);
    let parse = |it: Id<'_>| PasswordState::from_line(&it.id).map(Box::new);
    found.map(|it| parse(it).ok_or(Error::Passwords(packet))).transpose()
}

fn encode_zab(message: &Message, to: RemoteRole, out: &mut BytesMut) {
    let bare = |packet, zxid: Zxid| QuorumPacket::bare(packet, zxid.0);
    let packet = match message {
        Message::LearnerInfo { id, membership, accepted, config_version, extensions } => {
            let packet = match membership {
                Membership::Voter => PacketType::FollowerInfo,
                Membership::Observer => PacketType::ObserverInfo,
            };
            let info = LearnerInfo {
                server_id: id.0.cast_signed(),
                protocol_version: PROTOCOL_VERSION,
                config_version: Trailing(Some(*config_version)),
            };
            let data = info.to_bytes();
            let packet = QuorumPacket::with_data(packet, accepted.start().0, &data);
            return QuorumPacket { authinfo: extensions::encode(*extensions), ..packet }
                .encode(out);
        }
        Message::LeaderInfo { epoch, capabilities } => {
            let data = PROTOCOL_VERSION.to_be_bytes();
            let packet = QuorumPacket::with_data(PacketType::LeaderInfo, epoch.start().0, &data);
            let extensions = Extensions { capabilities: *capabilities, ..Extensions::default() };
            return QuorumPacket { authinfo: extensions::encode(extensions), ..packet }.encode(out);
        }
        Message::AckEpoch { current, last } => {
            let data = current.map_or(-1, |epoch| epoch.0.cast_signed()).to_be_bytes();
            return QuorumPacket::with_data(PacketType::AckEpoch, last.0, &data).encode(out);
        }
        Message::Common { zxid, header } => return encode_common(*zxid, header, out),
        Message::Diff { to } => bare(PacketType::Diff, *to),
        Message::Trunc { to } => bare(PacketType::Trunc, *to),
        Message::Snap { to, .. } => bare(PacketType::Snap, *to),
        Message::Propose { zxid, payload } => {
            QuorumPacket::with_data(PacketType::Proposal, zxid.0, payload)
        }
        Message::Ack { zxid } => bare(PacketType::Ack, *zxid),
        Message::Commit { zxid } => bare(PacketType::Commit, *zxid),
        Message::EarlyCommit { zxid } => bare(PacketType::EarlyCommit, *zxid),
        Message::Run(run) => {
            let packet = match run.kind() {
                RunKind::Ack => PacketType::Ack,
                RunKind::Commit => PacketType::Commit,
            };
            return run.zxids().for_each(|zxid| quorum::put_bare(packet, zxid.0, out));
        }
        Message::Inform { zxid, payload } => {
            QuorumPacket::with_data(PacketType::Inform, zxid.0, payload)
        }
        Message::CommitAndActivate { zxid, leader } => {
            let data = leader.0.to_be_bytes();
            return QuorumPacket::with_data(PacketType::CommitAndActivate, zxid.0, &data)
                .encode(out);
        }
        Message::InformAndActivate { zxid, leader, payload } => {
            let data = [&leader.0.to_be_bytes(), &payload[..]].concat();
            return QuorumPacket::with_data(PacketType::InformAndActivate, zxid.0, &data)
                .encode(out);
        }
        Message::NewLeader { epoch, config } => {
            QuorumPacket::with_data(PacketType::NewLeader, epoch.start().0, config)
        }
        Message::UpToDate => QuorumPacket::bare(PacketType::UpToDate, -1),
        // An Apache ZooKeeper leader fails if the data of a learner's PING is null instead of
        // empty.
        Message::Ping { zxid, sessions } => match to {
            RemoteRole::Leader => QuorumPacket::with_data(PacketType::Ping, zxid.0, sessions),
            RemoteRole::Learner => bare(PacketType::Ping, *zxid),
        },
        Message::Heartbeat { sent_at } => {
            QuorumPacket::bare(PacketType::Heartbeat, sent_at.map_or(-1, |at| at.0.cast_signed()))
        }
    };
    packet.encode(out);
}

fn encode_common(zxid: Zxid, header: &[u8], out: &mut BytesMut) {
    QuorumPacket::with_data(PacketType::Ping, zxid.0, header).encode(out);
    add_identity(COMMON_SCHEME, "", out);
}

/// The zxid with which a REQUEST declares [`Order::PerSession`]. Apache ZooKeeper writes -1 in this
/// field and never reads it.
const PER_SESSION_ORDER: Zxid = Zxid::ZERO;

/// Encodes a REQUEST field by field, which avoids copying a large body twice.
fn encode_request(request: &Request, order: Order, out: &mut BytesMut) {
    const HEAD_LEN: usize = 8 + 4 + 4;
    PacketType::Request.encode(out);
    let zxid = match order {
        Order::PerSession => PER_SESSION_ORDER.0,
        Order::PerLink => -1,
    };
    zxid.encode(out);
    encode_length(HEAD_LEN + request.body.len(), out);
    let forwarded = ForwardedRequest {
        session_id: request.session.0,
        cxid: request.xid,
        op: request.op.code(),
        body: &request.body,
    };
    forwarded.encode(out);
    encode_identities(&request.auth, out);
}

/// Encodes the identity list that ends a REQUEST. As in Apache ZooKeeper, the server's own requests
/// have a null list. A client's request always has at least one identity.
pub(crate) fn encode_identities(auth: &[OwnedId], out: &mut BytesMut) {
    match auth {
        [] => out.extend_from_slice(quorum::NO_AUTHINFO),
        _ => encode_vector(auth.iter().map(OwnedId::as_id), out),
    }
}

/// The auth scheme under which a packet carries its sender's ensemble id.
const ENSEMBLE_SCHEME: &str = "ensemble";

/// Adds the ensemble id to the last packet in `out`, if that is a learner's handshake or a leader's
/// PING.
///
/// The id goes into the identity list at the end of the packet. Apache ZooKeeper decodes that list
/// in every packet but ignores it in these.
pub fn add_ensemble(
    message: &PeerMessage,
    to: RemoteRole,
    ensemble: EnsembleId,
    out: &mut BytesMut,
) {
    let present = match message {
        PeerMessage::Zab(Message::LearnerInfo { extensions, .. }) => {
            extensions::encode(*extensions)
        }
        PeerMessage::Zab(Message::Ping { .. }) if to == RemoteRole::Learner => None,
        _ => return,
    };
    extend_identities(
        present,
        Id { scheme: ENSEMBLE_SCHEME, id: ensemble.to_string().into() },
        out,
    );
}

/// Returns the sender's ensemble id, if the packet carries one.
#[must_use]
pub fn ensemble_of(packet: &[u8]) -> Option<EnsembleId> {
    match PacketType::decode(&mut Reader::new(packet)).ok()? {
        PacketType::FollowerInfo | PacketType::ObserverInfo | PacketType::Ping => {
            let identities = QuorumPacket::decode_all(packet).ok()?.authinfo?;
            identities.iter().find(|it| it.scheme == ENSEMBLE_SCHEME)?.id.parse().ok()
        }
        _ => None,
    }
}

/// Returns the kind of run that a packet without data can be part of.
pub(crate) fn run_kind(packet: PacketType) -> Option<RunKind> {
    match packet {
        PacketType::Ack => Some(RunKind::Ack),
        PacketType::Commit => Some(RunKind::Commit),
        _ => None,
    }
}

/// Decodes a complete packet from a peer with the role `from`. Payloads share the memory of
/// `packet`.
///
/// # Errors
/// If the packet is invalid. The link must then be closed.
pub fn decode(packet: &Bytes, from: RemoteRole) -> Result<Received, Error> {
    let QuorumPacket { packet_type, zxid, data, authinfo } = QuorumPacket::decode_all(packet)?;
    let zxid = Zxid(zxid);
    let bytes = data.unwrap_or_default();
    let malformed = |source| Error::Malformed { packet: packet_type, source };
    let payload = || packet.slice_ref(bytes);
    let message = match packet_type {
        PacketType::FollowerInfo | PacketType::ObserverInfo => decode_learner_info(
            packet_type,
            zxid,
            bytes,
            extensions::decode(&authinfo.unwrap_or_default()),
        )
        .map_err(malformed)?,
        PacketType::LeaderInfo => {
            let capabilities = extensions::decode(&authinfo.unwrap_or_default()).capabilities;
            Message::LeaderInfo { epoch: zxid.epoch(), capabilities }
        }
        PacketType::Heartbeat => {
            Message::Heartbeat { sent_at: u64::try_from(zxid.0).ok().map(Millis) }
        }
        PacketType::AckEpoch => {
            let epoch = i32::decode_all(bytes).map_err(malformed)?;
            let (current, last) = (current_epoch(epoch)?, zxid);
            if let Some(passwords) = decode_passwords(packet_type, authinfo)? {
                return Ok(Received::Message(PeerMessage::AckEpoch { current, last, passwords }));
            }
            Message::AckEpoch { current, last }
        }
        PacketType::Diff => Message::Diff { to: zxid },
        PacketType::Trunc => Message::Trunc { to: zxid },
        PacketType::Snap => {
            return Ok(Received::Snapshot {
                to: zxid,
                is_compressed: bytes == COMPRESSED_SNAPSHOT,
            });
        }
        PacketType::Proposal => Message::Propose { zxid, payload: payload() },
        PacketType::Ack => Message::Ack { zxid },
        PacketType::Commit => Message::Commit { zxid },
        PacketType::EarlyCommit => Message::EarlyCommit { zxid },
        PacketType::Inform => Message::Inform { zxid, payload: payload() },
        PacketType::NewLeader => Message::NewLeader { epoch: zxid.epoch(), config: payload() },
        PacketType::UpToDate => Message::UpToDate,
        PacketType::Ping => return decode_ping(zxid, payload(), authinfo).map(Received::Message),
        PacketType::CommitAndActivate => {
            let leader = i64::decode_all(bytes).map_err(malformed)?;
            Message::CommitAndActivate { zxid, leader: ServerId(leader.cast_unsigned()) }
        }
        PacketType::InformAndActivate => {
            let mut reader = Reader::new(bytes);
            let leader = i64::decode(&mut reader).map_err(malformed)?;
            let payload = payload().slice(reader.offset()..);
            Message::InformAndActivate { zxid, leader: ServerId(leader.cast_unsigned()), payload }
        }
        PacketType::Request => {
            let auth = authinfo.unwrap_or_default().iter().map(OwnedId::from).collect();
            return decode_request(zxid, payload(), auth).map(Received::Message);
        }
        PacketType::Revalidate => {
            let message = decode_revalidate(zxid, bytes, decode_condition(authinfo), from);
            return message.map(Received::Message).map_err(malformed);
        }
        PacketType::Sync => {
            return Ok(Received::Message(PeerMessage::Sync { after: barrier(zxid) }));
        }
    };
    Ok(Received::Message(PeerMessage::Zab(message)))
}

fn decode_ping(
    zxid: Zxid,
    sessions: Bytes,
    identities: Option<Vec<Id<'_>>>,
) -> Result<PeerMessage, Error> {
    if let Some(lease) = identities.iter().flatten().find(|it| it.scheme == LEASE_SCHEME) {
        let number = lease.id.parse().map_err(|_| Error::Lease)?;
        let id = LeaseId { link_name: zxid.0, number };
        return Ok(PeerMessage::Lease { id, sessions });
    }
    if let Some(kind) = identities.iter().flatten().find(|it| it.scheme == digests::SCHEME) {
        return digests::decode(&kind.id, zxid.0, &sessions)
            .map(PeerMessage::Digest)
            .ok_or(Error::Digests);
    }
    if identities.iter().flatten().any(|it| it.scheme == tree_budgets::SCHEME) {
        return Ok(PeerMessage::TreeBudgets(tree_budgets::decode(&sessions)));
    }
    if identities.iter().flatten().any(|it| it.scheme == COMMON_SCHEME) {
        return Ok(PeerMessage::Zab(Message::Common { zxid, header: sessions }));
    }
    Ok(match decode_passwords(PacketType::Ping, identities)? {
        Some(passwords) => PeerMessage::Passwords(passwords),
        None => PeerMessage::Zab(Message::Ping { zxid, sessions }),
    })
}

fn decode_learner_info(
    packet: PacketType,
    zxid: Zxid,
    data: &[u8],
    extensions: Extensions,
) -> Result<Message, DecodeError> {
    let info = LearnerInfo::decode_all(data)?;
    Ok(Message::LearnerInfo {
        id: ServerId(info.server_id.cast_unsigned()),
        membership: match packet {
            PacketType::FollowerInfo => Membership::Voter,
            _ => Membership::Observer,
        },
        // An Apache ZooKeeper server that never had a database sends -1.
        accepted: zxid.max(Zxid::ZERO).epoch(),
        config_version: info.config_version.0.unwrap_or(0),
        extensions,
    })
}

/// Decodes the epoch in ACKEPOCH, where -1 means none.
fn current_epoch(epoch: i32) -> Result<Option<Epoch>, Error> {
    match u32::try_from(epoch) {
        Ok(epoch) => Ok(Some(Epoch(epoch))),
        Err(_) if epoch == -1 => Ok(None),
        Err(_) => Err(Error::Number {
            packet: PacketType::AckEpoch,
            expected: "an epoch or -1",
            found: epoch.into(),
        }),
    }
}

/// Decodes a REQUEST from its zxid, its data and its identities.
#[inline]
pub(crate) fn decode_request(
    zxid: Zxid,
    mut data: Bytes,
    auth: AuthIds,
) -> Result<PeerMessage, Error> {
    let malformed = |source| Error::Malformed { packet: PacketType::Request, source };
    let ForwardedRequest { session_id, cxid, op, body } =
        ForwardedRequest::decode_all(&data).map_err(malformed)?;
    // Name the field in the error if the number is not an operation code.
    let op = OpCode::decode_all(&op.to_be_bytes())
        .map_err(|error| malformed(error.named("ForwardedRequest.op")))?;
    let head_len = data.len() - body.len();
    data.advance(head_len);
    let request = Request { session: SessionId(session_id), xid: cxid, op, body: data, auth };
    let order = if zxid == PER_SESSION_ORDER { Order::PerSession } else { Order::PerLink };
    Ok(PeerMessage::Request(request, order))
}

/// Returns the transaction that SYNC or REVALIDATE follows. Other leaders send 0 or -1 there.
fn barrier(zxid: Zxid) -> Option<Zxid> {
    (zxid > Zxid::ZERO).then_some(zxid)
}

fn decode_revalidate(
    zxid: Zxid,
    data: &[u8],
    condition: Option<(Condition, bool)>,
    from: RemoteRole,
) -> Result<PeerMessage, DecodeError> {
    let (condition, is_executed) = condition.map_or((None, false), |it| (Some(it.0), it.1));
    Ok(match from {
        RemoteRole::Learner => {
            let touch = SessionTouch::decode_all(data)?;
            let session = SessionId(touch.session_id);
            PeerMessage::Revalidate { session, timeout_ms: touch.timeout_ms, condition }
        }
        RemoteRole::Leader => {
            let answer = RevalidateAnswer::decode_all(data)?;
            let session = SessionId(answer.session_id);
            let result =
                Revalidation { session, valid: answer.valid, checked: condition, is_executed };
            PeerMessage::Revalidated { result, after: barrier(zxid) }
        }
    })
}

#[cfg(test)]
#[path = "wire_tests.rs"]
mod tests;
