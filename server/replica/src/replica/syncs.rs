//! Answers `sync` on the leader, and releases the responses that [`crate::roles::deferred`] holds.

use zab::{ConfirmationRound, LinkId, QuorumPeer, Zxid};

use super::{Replica, Role};
use crate::io::{Now, Outcome, Output, PeerMessage, PeerTask};
use crate::request::Origin;
use crate::roles::deferred::{Barrier, DeferredReply};
use crate::roles::proposal_queue::QueuedRequest;

impl Replica {
    /// Defers the response to a `sync` until a quorum has confirmed this leader and the proposals
    /// in flight are committed. A read after that response sees every write that any leader
    /// acknowledged before the `sync` was sent.
    pub(super) fn sync_as_leader(
        &mut self,
        now: Now,
        sync: QueuedRequest,
        outputs: &mut Vec<Output>,
    ) {
        let Role::Leader(leader) = &mut self.role else { return };
        let early_link = match sync.origin {
            Origin::Learner(link, _) if self.zab.commits_early(link) => Some(link),
            _ => None,
        };
        let round = if early_link.is_some_and(|link| self.zab.is_quorum_with(|it| it == link)) {
            Some(ConfirmationRound::UNNEEDED)
        } else {
            self.zab.confirm_leadership(&mut self.from_zab)
        };
        assert!(round.is_some(), "a server that serves as the leader is established");
        let barrier = Barrier { after: self.zab.last_logged(), round };
        debug_assert!(sync.reads.is_none(), "reads travel with a write, not with a sync");
        match sync.origin {
            Origin::Client(client) => {
                let (xid, outcome) = (sync.request.xid, Outcome::Synced);
                leader
                    .deferred
                    .push_reply(barrier, DeferredReply { client, xid, reads: None, outcome });
            }
            Origin::Learner(link, _) => {
                let after = early_link.map(|_| barrier.after);
                leader.deferred.push_message(link, barrier, PeerMessage::Sync { after });
                self.release_messages(link, self.zab.committed(), outputs);
            }
            Origin::Server => {}
        }
        self.process_zab_outputs(now, outputs);
        self.release_confirmed(outputs);
    }

    /// Sends the responses that waited only for a round that is now confirmed.
    pub(super) fn release_confirmed(&mut self, outputs: &mut Vec<Output>) {
        if let Role::Leader(leader) = &mut self.role
            && leader.deferred.take_confirmed(|round| self.zab.is_confirmed(round))
        {
            self.release_all_messages(outputs);
            self.release_replies(outputs);
        }
    }

    /// Sends all learners the messages that are due.
    pub(super) fn release_all_messages(&mut self, outputs: &mut Vec<Output>) {
        let Role::Leader(leader) = &self.role else { return };
        for link in leader.deferred.links() {
            self.release_messages(link, self.zab.committed(), outputs);
        }
    }

    /// Sends a learner the messages that are due after the COMMIT of `committed`.
    pub(super) fn release_messages(
        &mut self,
        link: LinkId,
        committed: Zxid,
        outputs: &mut Vec<Output>,
    ) {
        while let Role::Leader(leader) = &mut self.role
            && let Some(message) =
                leader.deferred.take_message(link, |it| is_due(&self.zab, link, committed, it))
        {
            outputs.push(PeerTask::Send { link, message }.into());
        }
    }

    /// Sends a learner the messages that must precede the COMMIT or EARLYCOMMIT of `zxid`.
    pub(super) fn release_messages_before(
        &mut self,
        link: LinkId,
        zxid: Zxid,
        outputs: &mut Vec<Output>,
    ) {
        while let Role::Leader(leader) = &mut self.role
            && let Some(message) = leader.deferred.take_message(link, |it| it.after < zxid)
        {
            outputs.push(PeerTask::Send { link, message }.into());
        }
    }

    /// Sends local clients the responses that are due.
    pub(super) fn release_replies(&mut self, outputs: &mut Vec<Output>) {
        while let Role::Leader(leader) = &mut self.role
            && let unapplied = leader.oldest_unapplied()
            && let Some(reply) = leader.deferred.take_reply(|it| {
                unapplied.is_none_or(|zxid| it.after < zxid) && is_confirmed(&self.zab, it)
            })
        {
            self.send_deferred_reply(reply, outputs);
        }
    }

    /// Sends local clients the responses that must precede the transaction `zxid`.
    pub(super) fn release_replies_before(&mut self, zxid: Zxid, outputs: &mut Vec<Output>) {
        while let Role::Leader(leader) = &mut self.role
            && let Some(reply) = leader.deferred.take_reply(|it| it.after < zxid)
        {
            self.send_deferred_reply(reply, outputs);
        }
    }

    fn send_deferred_reply(&mut self, reply: DeferredReply, outputs: &mut Vec<Output>) {
        let DeferredReply { client, xid, reads, outcome } = reply;
        if let Some(reads) = reads {
            self.answer_reads(client, &reads, outputs);
        }
        self.reply(client, xid, self.applied(), outcome, outputs);
    }
}

/// Whether a message may be sent to a learner that has the commits up to `committed`. A follower
/// that commits early waits for the barrier itself.
fn is_due(zab: &QuorumPeer, link: LinkId, committed: Zxid, barrier: Barrier) -> bool {
    if zab.commits_early(link) {
        barrier.round.is_none_or(|round| zab.is_confirmed_with(round, link))
    } else {
        barrier.after <= committed && is_confirmed(zab, barrier)
    }
}

fn is_confirmed(zab: &QuorumPeer, barrier: Barrier) -> bool {
    barrier.round.is_none_or(|round| zab.is_confirmed(round))
}
