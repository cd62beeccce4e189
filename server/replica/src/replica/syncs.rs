//! Answers `sync` on the leader, and releases the responses that [`crate::roles::deferred`] holds.

use zab::{LinkId, QuorumPeer, Zxid};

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
        let round = self.zab.confirm_leadership(&mut self.from_zab);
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
                leader.deferred.push_message(link, barrier, PeerMessage::Sync)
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
            for link in leader.deferred.links() {
                self.release_messages(link, self.zab.committed(), outputs);
            }
            self.release_replies(outputs);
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
            && let Some(message) = leader
                .deferred
                .take_message(link, |it| it.after <= committed && is_confirmed(&self.zab, it))
        {
            outputs.push(PeerTask::Send { link, message }.into());
        }
    }

    /// Sends a learner the messages that must precede the COMMIT of `zxid`.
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

fn is_confirmed(zab: &QuorumPeer, barrier: Barrier) -> bool {
    barrier.round.is_none_or(|round| zab.is_confirmed(round))
}
