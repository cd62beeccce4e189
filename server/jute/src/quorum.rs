//! The protocol between a leader and its learners. Packets follow each other without a length
//! prefix.

use bytes::{Buf, Bytes, BytesMut};

use crate::codec::{Decode, DecodeError, Encode, Reader, Trailing};
use crate::data::Id;
use crate::record::{numbers, record};

numbers! {
    /// The type of a [`QuorumPacket`]. Below, "leader" includes a follower that serves an observer.
    PacketType is "a quorum packet type" {
        /// Learner to leader: a client request. The data is a [`ForwardedRequest`].
        Request = 1,
        /// Leader to learner: a log payload to append.
        Proposal = 2,
        /// Learner to leader: the proposal with this zxid is durable on the learner.
        Ack = 3,
        /// Leader to learner: a quorum has acknowledged the proposal with this zxid.
        Commit = 4,
        /// A heartbeat from the leader, or the learner's response. The response lists the sessions
        /// that were active, as repeated [`SessionTouch`] records.
        Ping = 5,
        /// The learner's request to resume a client session, or the leader's response.
        Revalidate = 6,
        /// Leader to learner: completes a client's `sync` request.
        Sync = 7,
        /// Leader to observer: a proposal and its commit in one packet.
        Inform = 8,
        /// Leader to learner: commits a reconfiguration. The data is the id of the designated
        /// leader, as an int64.
        CommitAndActivate = 9,
        /// Leader to learner: the history is complete, so adopt the epoch. The data is the
        /// configuration text.
        NewLeader = 10,
        /// Learner to leader: the handshake of a follower. The data is a [`LearnerInfo`].
        FollowerInfo = 11,
        /// Leader to learner: start serving clients.
        UpToDate = 12,
        /// Leader to learner: the missing transactions follow.
        Diff = 13,
        /// Leader to learner: truncate the log after this zxid.
        Trunc = 14,
        /// Leader to learner: a full snapshot follows as a raw stream, outside any packet.
        Snap = 15,
        /// Learner to leader: the handshake of an observer.
        ObserverInfo = 16,
        /// Leader to learner: proposes the new epoch. The data is the protocol version, as an
        /// int32.
        LeaderInfo = 17,
        /// Learner to leader: accepts the new epoch. The data is the learner's current epoch as an
        /// int32, or -1.
        AckEpoch = 18,
        /// Leader to observer: `CommitAndActivate` and `Inform` in one packet.
        InformAndActivate = 19,
        /// Between zab-servers that have negotiated it: a learner's heartbeat, or the leader's
        /// echo. The zxid field holds the learner's clock, or -1 if the leader misses heartbeats.
        /// The number leaves room for new types of Apache ZooKeeper.
        Heartbeat = 64,
        /// Leader to follower, between zab-servers that have negotiated it: the proposals up to
        /// this zxid are committed once they are durable on the follower.
        EarlyCommit = 65,
    }
}

/// The protocol version in [`LearnerInfo`] and LEADERINFO.
pub const PROTOCOL_VERSION: i32 = 0x1_0000;

record! {
    /// One packet between a leader and a learner.
    QuorumPacket<'a> {
        packet_type: PacketType,
        zxid: i64,
        data: Option<&'a [u8]>,
        /// The client's identities, in a [`PacketType::Request`].
        authinfo: Option<Vec<Id<'a>>>,
    }
}

impl<'a> QuorumPacket<'a> {
    /// Creates a packet that has only a type and a zxid.
    #[must_use]
    pub const fn bare(packet_type: PacketType, zxid: i64) -> Self {
        Self { packet_type, zxid, data: None, authinfo: None }
    }

    /// Creates a packet with data.
    #[must_use]
    pub const fn with_data(packet_type: PacketType, zxid: i64, data: &'a [u8]) -> Self {
        Self { packet_type, zxid, data: Some(data), authinfo: None }
    }
}

/// Removes the first packet from `buffer` if it has only a type and a zxid, as most packets do.
/// Returns `None` and leaves `buffer` unchanged for any other packet, or an incomplete one.
pub fn take_bare(buffer: &mut BytesMut) -> Option<(PacketType, i64)> {
    let (packet, _) = buffer.split_first_chunk::<BARE_SIZE>()?;
    let (head, ends) = packet.split_at(BARE_SIZE - NO_DATA_NO_AUTHINFO.len());
    if ends != NO_DATA_NO_AUTHINFO {
        return None;
    }
    let mut reader = Reader::new(head);
    let packet_type = PacketType::decode(&mut reader).ok()?;
    let zxid = i64::decode(&mut reader).ok()?;
    buffer.advance(BARE_SIZE);
    Some((packet_type, zxid))
}

/// Appends a packet that has only a type and a zxid, with a single copy.
#[inline]
pub fn put_bare(packet_type: PacketType, zxid: i64, out: &mut BytesMut) {
    let mut packet = [0; BARE_SIZE];
    packet[..4].copy_from_slice(&packet_type.code().to_be_bytes());
    packet[4..12].copy_from_slice(&zxid.to_be_bytes());
    packet[12..].copy_from_slice(&NO_DATA_NO_AUTHINFO);
    out.extend_from_slice(&packet);
}

/// The encoding of null `data` and null `authinfo`: two lengths of -1.
const NO_DATA_NO_AUTHINFO: [u8; 8] = [0xff; 8];
const BARE_SIZE: usize = 4 + 8 + NO_DATA_NO_AUTHINFO.len();

/// The encoding of null `authinfo`.
pub const NO_AUTHINFO: &[u8] = &[0xff; 4];

/// Removes the first packet from `buffer` if it has the type `packet_type`, at most `limit` bytes
/// of data, and the encoded identities `authinfo`. Returns its zxid and its data, without copying.
/// Returns `None` and leaves `buffer` unchanged for any other packet, or an incomplete one.
#[inline]
pub fn take_data(
    buffer: &mut BytesMut,
    packet_type: PacketType,
    authinfo: &[u8],
    limit: usize,
) -> Option<(i64, Bytes)> {
    let (zxid, rest) =
        buffer.strip_prefix(&packet_type.code().to_be_bytes())?.split_first_chunk()?;
    let (length, rest) = rest.split_first_chunk()?;
    let length = usize::try_from(i32::from_be_bytes(*length)).ok().filter(|it| *it <= limit)?;
    if !rest.get(length..)?.starts_with(authinfo) {
        return None;
    }
    let (zxid, head_size) = (i64::from_be_bytes(*zxid), buffer.len() - rest.len());
    buffer.advance(head_size);
    let data = buffer.split_to(length).freeze();
    buffer.advance(authinfo.len());
    Some((zxid, data))
}

/// Removes the first packet from `buffer` and returns it still encoded, without copying. Returns
/// `None` and leaves `buffer` unchanged if the packet is incomplete.
///
/// Returns an error if the bytes are not a valid packet, or if the packet cannot be complete within
/// `limit` bytes.
pub fn take_packet(buffer: &mut BytesMut, limit: usize) -> Result<Option<Bytes>, DecodeError> {
    let mut reader = Reader::with_length_limit(buffer, limit);
    match skip_packet(&mut reader) {
        Ok(()) => {
            let size = reader.offset();
            Ok(Some(buffer.split_to(size).freeze()))
        }
        Err(error) if error.is_truncated() && buffer.len() < limit => Ok(None),
        Err(error) => Err(error),
    }
}

/// The maximum number of identities in a packet. The limit bounds CPU time, because the list is
/// scanned again whenever more of the packet arrives.
const IDENTITIES_MAX: usize = 4096;

/// Advances `reader` past one packet. Fails at the first invalid field, even if the packet is
/// incomplete.
fn skip_packet(reader: &mut Reader<'_>) -> Result<(), DecodeError> {
    PacketType::decode(reader).map_err(|error| error.named("QuorumPacket.packet_type"))?;
    i64::decode(reader)?;
    reader.buffer().map_err(|error| error.named("QuorumPacket.data"))?;
    let count = reader.length_within(IDENTITIES_MAX);
    let count = count.map_err(|error| error.named("QuorumPacket.authinfo"))?;
    for _ in 0..count.unwrap_or(0) {
        Id::decode(reader)?;
    }
    Ok(())
}

record! {
    /// The data of FOLLOWERINFO and OBSERVERINFO.
    #[derive(Copy)]
    LearnerInfo {
        server_id: i64,
        protocol_version: i32,
        /// The version of the learner's configuration. Absent before Apache ZooKeeper 3.5.
        config_version: Trailing<i64>,
    }
}

record! {
    /// The data of a learner's REVALIDATE, and one entry in a learner's PING.
    #[derive(Copy)]
    SessionTouch { session_id: i64, timeout_ms: i32 }
}

record! {
    /// The data of the leader's REVALIDATE.
    #[derive(Copy)]
    RevalidateAnswer { session_id: i64, valid: bool }
}

/// Decodes the list of sessions in a learner's PING.
pub fn decode_touches(mut data: &[u8]) -> Result<Vec<SessionTouch>, DecodeError> {
    let mut touches = Vec::with_capacity(data.len() / 12);
    while data.has_remaining() {
        let mut reader = Reader::new(data);
        touches.push(SessionTouch::decode(&mut reader)?);
        data = reader.rest();
    }
    Ok(touches)
}

/// The data of REQUEST: a client request that a learner forwards to the leader.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ForwardedRequest<'a> {
    /// The session that sent the request.
    pub session_id: i64,
    /// The xid of the request.
    pub cxid: i32,
    /// The opcode of the request.
    pub op: i32,
    /// The request record as the client sent it. It takes up the rest of the packet's data.
    pub body: &'a [u8],
}

impl Encode for ForwardedRequest<'_> {
    fn encode(&self, out: &mut BytesMut) {
        self.session_id.encode(out);
        self.cxid.encode(out);
        self.op.encode(out);
        out.extend_from_slice(self.body);
    }
}

impl<'a> Decode<'a> for ForwardedRequest<'a> {
    fn decode(reader: &mut Reader<'a>) -> Result<Self, DecodeError> {
        let header = |error: DecodeError| error.named("ForwardedRequest");
        Ok(Self {
            session_id: i64::decode(reader).map_err(header)?,
            cxid: i32::decode(reader).map_err(header)?,
            op: i32::decode(reader).map_err(header)?,
            body: reader.take_rest(),
        })
    }
}

/// The magic number of a [`QuorumAuthPacket`].
pub const QUORUM_AUTH_MAGIC: i64 = 0u64.wrapping_sub(0xa0db_cafe_cafe_1234) as i64;

record! {
    /// A SASL message between servers, on election and learner connections.
    QuorumAuthPacket<'a> {
        /// Always [`QUORUM_AUTH_MAGIC`].
        magic: i64,
        /// 0 while in progress, 1 on success, and -1 on error.
        status: i32,
        token: Option<&'a [u8]>,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The identities are scanned again whenever more of the packet arrives, so they are limited.
    #[test]
    fn packet_with_too_many_identities_is_rejected() {
        let packet = |count| {
            let id = Id { scheme: "", id: "".into() };
            let authinfo = Some(vec![id; count]);
            QuorumPacket { authinfo, ..QuorumPacket::bare(PacketType::Request, 1) }.to_bytes()
        };
        let taken = |count| take_packet(&mut BytesMut::from(&packet(count)[..]), 1 << 20);
        assert!(taken(IDENTITIES_MAX).unwrap().is_some());
        assert!(taken(IDENTITIES_MAX + 1).is_err());
    }

    #[test]
    fn take_data_accepts_only_the_expected_complete_packet() {
        let proposal = QuorumPacket::with_data(PacketType::Proposal, 7, b"data");
        let take = |bytes: &[u8], limit| {
            let mut buffer = BytesMut::from(bytes);
            (take_data(&mut buffer, PacketType::Proposal, NO_AUTHINFO, limit), buffer.freeze())
        };
        let whole = proposal.to_bytes();
        let expected = (Some((7, Bytes::from_static(b"data"))), Bytes::from_static(b"next"));
        assert_eq!(take(&[&whole[..], b"next"].concat(), 4), expected);
        assert_eq!(take(&whole, 3), (None, whole.clone()));
        let others = [
            QuorumPacket { packet_type: PacketType::Inform, ..proposal.clone() },
            QuorumPacket { data: None, ..proposal.clone() },
            QuorumPacket { authinfo: Some(Vec::new()), ..proposal },
        ];
        let incomplete = (0..whole.len()).map(|length| whole.slice(..length));
        for other in others.iter().map(Encode::to_bytes).chain(incomplete) {
            assert_eq!(take(&other, 4), (None, other.clone()));
        }
    }

    #[test]
    fn take_bare_accepts_only_complete_packets_without_data() {
        let encoded = |packet: QuorumPacket<'_>| BytesMut::from(&packet.to_bytes()[..]);
        let mut bare = encoded(QuorumPacket::bare(PacketType::Commit, 7));
        let mut cut = bare.clone();
        cut.truncate(BARE_SIZE - 1);
        bare.extend_from_slice(b"next");
        assert_eq!(take_bare(&mut bare), Some((PacketType::Commit, 7)));
        assert_eq!(&bare[..], b"next");
        let mut unknown = encoded(QuorumPacket::bare(PacketType::Commit, 7));
        unknown[3] = 99;
        for mut other in [
            cut,
            unknown,
            encoded(QuorumPacket::with_data(PacketType::Ping, 7, b"")),
            encoded(QuorumPacket {
                packet_type: PacketType::Request,
                zxid: -1,
                data: None,
                authinfo: Some(Vec::new()),
            }),
        ] {
            let before = other.clone();
            assert_eq!(take_bare(&mut other), None);
            assert_eq!(other, before);
        }
    }
}
