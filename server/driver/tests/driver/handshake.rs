//! A leader refuses a larger handshake from a learner, and so does the previous release.

use bytes::BytesMut;
use driver::wire::{self, HANDSHAKE_BYTES_MAX, Received, RemoteRole};
use replica::PeerMessage;
use store::EnsembleId;
use zab::{Capabilities, Epoch, Extensions, Membership, Message, ServerId, StateSummary, Zxid};

#[test]
fn largest_handshake_of_a_learner_fits_and_keeps_its_extensions() {
    let named =
        "heartbeats,leases,keeper,lease-updates,history-check,conditions,digests,early-commit";
    let extensions = Extensions {
        capabilities: Capabilities::from_names(named.split(',')).with_numbered(u64::MAX),
        session_grace_ms: 999_999_999,
        required: StateSummary { current: Epoch(i32::MAX.cast_unsigned()), last: Zxid(i64::MAX) },
    };
    assert!(extensions.capabilities.contains(Capabilities::COMPRESSED_SNAP));
    let sent = Message::LearnerInfo {
        id: ServerId(3),
        membership: Membership::Voter,
        accepted: Epoch(2),
        config_version: 0,
        extensions,
    };
    let (message, mut bytes) = (PeerMessage::Zab(sent.clone()), BytesMut::new());
    wire::encode(&message, RemoteRole::Leader, &mut bytes);
    wire::add_ensemble(&message, RemoteRole::Leader, EnsembleId(1), &mut bytes);
    assert!(bytes.len() <= HANDSHAKE_BYTES_MAX, "{} bytes", bytes.len());
    let received = wire::decode(&bytes.freeze(), RemoteRole::Learner).unwrap();
    assert!(matches!(received, Received::Message(PeerMessage::Zab(it)) if it == sent));
}
