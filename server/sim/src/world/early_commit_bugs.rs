//! Implements the injected bugs in early commits.

use jute::OpCode;
use replica::{Input, PeerMessage, Replica};
use zab::{LinkId, MemberStatus, Membership, Message, Phase, Zxid};

use super::World;
use crate::injected_bugs::InjectedBug;

impl World {
    /// Returns the packets that a follower receives in addition to `input`.
    pub(super) fn forge_early_commits(&self, host: usize, input: &Input) -> Vec<Input> {
        let Input::Message { link, message: PeerMessage::Zab(message) } = input else {
            return Vec::new();
        };
        let Some(process) = &self.hosts[host].process else { return Vec::new() };
        let replica = process.core.replica();
        if replica.status().phase != Phase::Broadcast {
            return Vec::new();
        }
        let forged = match (self.injected_bug, message) {
            (Some(InjectedBug::AnnouncedBeforeFsync), Message::Propose { zxid, .. })
                if is_quorum_with_leader(replica) =>
            {
                vec![Message::EarlyCommit { zxid: *zxid }]
            }
            (Some(InjectedBug::CommittedBeforeOwnFsync), Message::EarlyCommit { zxid }) => {
                let counters = 1..=zxid.counter();
                counters.map(|it| Message::Commit { zxid: Zxid::new(zxid.epoch(), it) }).collect()
            }
            (Some(InjectedBug::EarlyCommitPassesChange), Message::EarlyCommit { zxid }) => {
                let change = replica.configurations().next.as_ref().map(|next| next.version);
                let passed = change.filter(|change| *change == zxid.next());
                Vec::from_iter(passed.map(|zxid| Message::EarlyCommit { zxid }))
            }
            _ => Vec::new(),
        };
        let to_input = |message| Input::Message { link: *link, message: PeerMessage::Zab(message) };
        forged.into_iter().map(to_input).collect()
    }

    /// Returns the link of an observer, if `input` is its `sync` for a leader that was replaced.
    pub(super) fn sync_of_observer(&self, host: usize, input: &Input) -> Option<LinkId> {
        let Input::Message { link, message: PeerMessage::Request(request, _) } = input else {
            return None;
        };
        let sender = self.hosts[self.far_end(host, *link)?].process.as_ref()?;
        let is_observer = matches!(
            sender.member_status,
            MemberStatus::Following { membership: Membership::Observer, .. }
        );
        let is_deposed_leader = self.check.is_deposed(host) && self.check.leads(host).is_some();
        (request.op == OpCode::Sync && is_observer && is_deposed_leader).then_some(*link)
    }
}

/// Whether this server and its leader are a quorum, so that the leader's sync is all that an
/// EARLYCOMMIT needs.
fn is_quorum_with_leader(replica: &Replica) -> bool {
    let status = replica.status();
    let members = replica.configurations();
    members.next.is_none()
        && status.leader.is_some_and(|leader| members.is_quorum(&[leader, status.id]))
}
