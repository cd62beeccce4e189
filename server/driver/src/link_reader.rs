//! Incrementally decodes the packets and snapshots received on a link between a leader and a
//! learner.

use bytes::{Bytes, BytesMut};
use jute::quorum::{self, NO_AUTHINFO, PacketType, QuorumPacket};
use jute::{Decode, Encode};
use replica::{AuthIds, Input, PeerMessage};
use store::EnsembleId;
use tree::DataTree;
use tree::snapshot::{FeedStatus, SnapshotError, TreeReader};
use zab::{LinkId, Message, RunKind, Zxid};

use crate::tree_stream::{BlockError, take_block};
use crate::wire::{self, Received, RemoteRole, SNAPSHOT_END, SNAPSHOT_END_LEN};

/// The size from which an incomplete packet counts as progress. A learner that waits for its
/// history takes progress for the start of a snapshot, and the packets before that are smaller.
const LARGE_PACKET_BYTES: usize = 1024;

/// The decoder for one quorum link.
#[derive(Debug)]
pub struct LinkReader {
    link: LinkId,
    remote: RemoteRole,
    expecting: Expecting,
    packet_bytes_max: usize,
    hash_seed: u64,
    ensemble: Option<EnsembleId>,
    /// The identities of the last REQUEST, which the next one usually has too.
    auth: AuthIds,
    /// The encoding of `auth`.
    encoded_auth: BytesMut,
    snapshot_parts: Vec<SnapshotPart>,
}

/// A part of a snapshot, for a caller that writes it to the disk while it arrives.
#[derive(Debug)]
pub enum SnapshotPart {
    /// The snapshot as of this zxid starts.
    Start(Zxid),
    /// The next bytes of the serialized tree.
    Bytes(Bytes),
    /// The tree is complete and valid.
    End {
        /// The digest of the tree.
        digest: i64,
    },
}

/// What the reader expects next.
#[derive(Debug)]
enum Expecting {
    Packets,
    Tree { to: Zxid, reader: Box<TreeReader>, is_compressed: bool },
    TreeEnd { to: Zxid, tree: Box<DataTree> },
}

/// A decoding error, after which the link must be closed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum LinkDecodeError {
    /// A packet is invalid.
    #[error(transparent)]
    Packet(#[from] wire::Error),
    /// A snapshot is invalid.
    #[error(transparent)]
    Tree(#[from] SnapshotError),
    /// A compressed snapshot is invalid.
    #[error(transparent)]
    Block(#[from] BlockError),
    /// A learner sent a snapshot, which only a leader may do.
    #[error("a learner sent a snapshot")]
    SnapshotFromLearner,
    /// A snapshot is not followed by the end marker.
    #[error("the snapshot is not followed by the end marker {SNAPSHOT_END:?}")]
    NoEndMark,
}

/// Whether [`LinkReader::decode`] can continue or needs more input.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Step {
    Again,
    NeedMore,
}

impl LinkReader {
    /// Creates the decoder for a link to `remote`. `packet_bytes_max` limits the size of each
    /// packet field. `hash_seed` is passed to [`DataTree::new`] for received trees.
    #[must_use]
    pub fn new(link: LinkId, remote: RemoteRole, packet_bytes_max: usize, hash_seed: u64) -> Self {
        let expecting = Expecting::Packets;
        let (auth, encoded_auth) = (AuthIds::default(), BytesMut::from(NO_AUTHINFO));
        Self {
            link,
            remote,
            expecting,
            packet_bytes_max,
            hash_seed,
            ensemble: None,
            auth,
            encoded_auth,
            snapshot_parts: Vec::new(),
        }
    }

    /// Returns the ensemble id that the peer has reported, if any.
    #[must_use]
    pub fn ensemble(&self) -> Option<EnsembleId> {
        self.ensemble
    }

    /// Returns the parts of a snapshot that the last call of [`decode`](Self::decode) consumed.
    pub fn take_snapshot_parts(&mut self) -> Vec<SnapshotPart> {
        std::mem::take(&mut self.snapshot_parts)
    }

    /// Decodes all complete messages in `buffer` into `inputs`, and consumes any partial snapshot
    /// data. Returns whether a snapshot or a large packet made progress, which the caller should
    /// report to the core.
    ///
    /// # Errors
    /// The reason to close the link. Messages decoded before the error are in `inputs`.
    pub fn decode(
        &mut self,
        buffer: &mut BytesMut,
        inputs: &mut Vec<Input>,
    ) -> Result<bool, LinkDecodeError> {
        self.snapshot_parts.clear();
        let mut has_snapshot_progress = false;
        loop {
            has_snapshot_progress |= matches!(self.expecting, Expecting::Tree { .. });
            if self.step(buffer, inputs)? == Step::NeedMore {
                return Ok(has_snapshot_progress || buffer.len() >= LARGE_PACKET_BYTES);
            }
        }
    }

    /// Consumes the next packet, snapshot chunk or end marker from `buffer`.
    fn step(
        &mut self,
        buffer: &mut BytesMut,
        inputs: &mut Vec<Input>,
    ) -> Result<Step, LinkDecodeError> {
        match std::mem::replace(&mut self.expecting, Expecting::Packets) {
            Expecting::Packets => self.packet(buffer, inputs),
            Expecting::Tree { to, mut reader, is_compressed } => {
                let mut block = if is_compressed { take_block(buffer)? } else { None };
                if is_compressed && block.is_none() || !is_compressed && buffer.is_empty() {
                    self.expecting = Expecting::Tree { to, reader, is_compressed };
                    return Ok(Step::NeedMore);
                }
                let bytes = block.as_mut().unwrap_or(buffer);
                let status = reader.feed(bytes)?;
                let consumed;
                (consumed, self.expecting) = match status {
                    FeedStatus::NeedMore => {
                        (bytes.len(), Expecting::Tree { to, reader, is_compressed })
                    }
                    FeedStatus::Done { consumed } => {
                        (consumed, Expecting::TreeEnd { to, tree: Box::new(reader.finish(to.0)?) })
                    }
                };
                self.snapshot_parts.push(SnapshotPart::Bytes(bytes.split_to(consumed).freeze()));
                Ok(Step::Again)
            }
            Expecting::TreeEnd { to, tree } if buffer.len() < SNAPSHOT_END_LEN => {
                self.expecting = Expecting::TreeEnd { to, tree };
                Ok(Step::NeedMore)
            }
            Expecting::TreeEnd { to, tree } => {
                let mark = buffer.split_to(SNAPSHOT_END_LEN);
                if <&str>::decode_all(&mark) != Ok(SNAPSHOT_END) {
                    return Err(LinkDecodeError::NoEndMark);
                }
                self.snapshot_parts.push(SnapshotPart::End { digest: tree.digest() });
                let message = PeerMessage::Snapshot { to, tree };
                inputs.push(Input::Message { link: self.link, message });
                Ok(Step::Again)
            }
        }
    }

    fn packet(
        &mut self,
        buffer: &mut BytesMut,
        inputs: &mut Vec<Input>,
    ) -> Result<Step, LinkDecodeError> {
        let (link, limit) = (self.link, self.packet_bytes_max);
        // The four packets of every write bypass the general decoder, which parses a packet twice.
        loop {
            if let Some((packet_type, zxid)) = quorum::take_bare(buffer) {
                let Some(kind) = wire::run_kind(packet_type) else {
                    let packet = QuorumPacket::bare(packet_type, zxid).to_bytes();
                    return self.decode_packet(&packet, inputs);
                };
                self.push_in_run(kind, Zxid(zxid), inputs);
            } else if let Some((zxid, payload)) =
                quorum::take_data(buffer, PacketType::Proposal, NO_AUTHINFO, limit)
            {
                let message = PeerMessage::Zab(Message::Propose { zxid: Zxid(zxid), payload });
                inputs.push(Input::Message { link, message });
            } else if let Some((zxid, data)) =
                quorum::take_data(buffer, PacketType::Request, &self.encoded_auth, limit)
            {
                let message = wire::decode_request(Zxid(zxid), data, self.auth.clone())?;
                inputs.push(Input::Message { link, message });
            } else {
                break;
            }
        }
        match quorum::take_packet(buffer, limit).map_err(wire::Error::from)? {
            Some(packet) => self.decode_packet(&packet, inputs),
            None => Ok(Step::NeedMore),
        }
    }

    /// Adds an ACK or a COMMIT, as part of the previous input if it continues that input's run.
    fn push_in_run(&self, kind: RunKind, zxid: Zxid, inputs: &mut Vec<Input>) {
        if let Some(Input::Message { link, message: PeerMessage::Zab(previous) }) =
            inputs.last_mut()
            && *link == self.link
            && previous.extend_run(kind, zxid)
        {
            return;
        }
        let message = PeerMessage::Zab(Message::single(kind, zxid));
        inputs.push(Input::Message { link: self.link, message });
    }

    fn decode_packet(
        &mut self,
        packet: &Bytes,
        inputs: &mut Vec<Input>,
    ) -> Result<Step, LinkDecodeError> {
        if let Some(reported) = wire::ensemble_of(packet) {
            self.ensemble = Some(reported);
        }
        match wire::decode(packet, self.remote)? {
            Received::Message(message) => {
                if let PeerMessage::Request(request, _) = &message {
                    self.auth = request.auth.clone();
                    self.encoded_auth.clear();
                    wire::encode_identities(&self.auth, &mut self.encoded_auth);
                }
                inputs.push(Input::Message { link: self.link, message });
            }
            Received::Snapshot { to, is_compressed } if self.remote == RemoteRole::Leader => {
                self.snapshot_parts.push(SnapshotPart::Start(to));
                let reader = Box::new(TreeReader::new(self.hash_seed));
                self.expecting = Expecting::Tree { to, reader, is_compressed };
            }
            Received::Snapshot { .. } => return Err(LinkDecodeError::SnapshotFromLearner),
        }
        Ok(Step::Again)
    }
}

#[cfg(test)]
mod tests {
    use jute::{OpCode, OwnedId};
    use replica::{Order, Request, SessionId};

    use super::*;

    /// Encodes `messages` and decodes them from pieces of `piece_bytes`.
    fn transfer(messages: &[PeerMessage], piece_bytes: usize) -> Vec<PeerMessage> {
        let mut sent = BytesMut::new();
        messages.iter().for_each(|it| wire::encode(it, RemoteRole::Leader, &mut sent));
        let mut reader = LinkReader::new(LinkId(1), RemoteRole::Learner, 1024, 0);
        let (mut buffer, mut inputs) = (BytesMut::new(), Vec::new());
        for piece in sent.chunks(piece_bytes) {
            buffer.extend_from_slice(piece);
            reader.decode(&mut buffer, &mut inputs).unwrap();
        }
        assert!(buffer.is_empty());
        let message = |input| match input {
            Input::Message { message, .. } => message,
            other => panic!("{other:?}"),
        };
        inputs.into_iter().map(message).collect()
    }

    #[test]
    fn each_request_keeps_its_own_identities() {
        let request = |users: &[&str]| {
            let id = |user: &&str| OwnedId { scheme: "digest".to_owned(), id: (*user).to_owned() };
            let (body, auth) = (Bytes::from_static(b"body"), users.iter().map(id).collect());
            let request =
                Request { session: SessionId(1), xid: 2, op: OpCode::SetData, body, auth };
            PeerMessage::Request(request, Order::PerSession)
        };
        let users: [&[&str]; 9] =
            [&[], &["a"], &["a"], &["b"], &["b", "c"], &["b"], &["bc"], &[], &[]];
        let sent = users.map(request);
        for piece_bytes in [1, 7, usize::MAX] {
            assert_eq!(format!("{:?}", transfer(&sent, piece_bytes)), format!("{sent:?}"));
        }
    }

    #[test]
    fn consecutive_packets_of_one_kind_become_a_run() {
        let ack = |zxid| Message::Ack { zxid: Zxid(zxid) };
        let commit = |zxid| Message::Commit { zxid: Zxid(zxid) };
        let sent = [
            ack(0),
            ack(1),
            ack(2),
            ack(3),
            ack(5),
            commit(6),
            commit(7),
            Message::UpToDate,
            commit(8),
        ];
        let received = transfer(&sent.clone().map(PeerMessage::Zab), usize::MAX);
        let counts = Vec::from_iter(received.iter().map(PeerMessage::packet_count));
        assert_eq!(counts, [1, 3, 1, 2, 1, 1]);
        let packets = |message| match message {
            PeerMessage::Zab(message) => message.into_packets(),
            other => panic!("{other:?}"),
        };
        assert_eq!(Vec::from_iter(received.into_iter().flat_map(packets)), sent);
    }
}
