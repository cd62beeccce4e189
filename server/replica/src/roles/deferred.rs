//! The leader's responses that need no transaction but have a fixed place among the transactions.
//!
//! Each response follows the proposals that were in flight when its request arrived, and precedes
//! all later ones. The response to a `sync` also waits until a quorum has confirmed the leader. The
//! commit of a later proposal is such a confirmation, so it never has to wait for a `sync`.
//!
//! A follower that commits early gets its response as soon as that is confirmed, with the zxid of
//! its place. The EARLYCOMMIT of a later proposal confirms that follower's `sync` too.

use std::collections::{BTreeMap, VecDeque};

use zab::{ConfirmationRound, LinkId, Zxid};

use crate::io::{Outcome, PeerMessage};
use crate::reads::PipelinedReads;
use crate::request::Client;

/// The condition for sending a response.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Barrier {
    /// The newest proposal when the request arrived.
    pub(crate) after: Zxid,
    /// The round that must confirm the leader, for a `sync`.
    pub(crate) round: Option<ConfirmationRound>,
}

/// A response to a client of the leader.
#[derive(Debug)]
pub(crate) struct DeferredReply {
    pub(crate) client: Client,
    pub(crate) xid: i32,
    /// The reads to answer before the response.
    pub(crate) reads: Option<Box<PipelinedReads>>,
    pub(crate) outcome: Outcome,
}

/// The deferred responses, in the order of their requests.
#[derive(Debug, Default)]
pub(crate) struct Deferred {
    replies: VecDeque<(Barrier, DeferredReply)>,
    /// SYNC and REVALIDATE for each learner. The learner orders SYNC relative to the session's
    /// other requests. REVALIDATE is deferred so that a client that moved to the learner does not
    /// receive the result of a request that it sent through its previous server.
    messages: BTreeMap<LinkId, VecDeque<(Barrier, PeerMessage)>>,
    /// The rounds that a response waits for, oldest first.
    unconfirmed: VecDeque<ConfirmationRound>,
}

impl Deferred {
    pub(crate) fn push_reply(&mut self, barrier: Barrier, reply: DeferredReply) {
        assert!(
            self.replies.back().is_none_or(|(last, _)| last.after <= barrier.after),
            "responses are deferred in the order of their barriers"
        );
        self.await_round(barrier);
        self.replies.push_back((barrier, reply));
    }

    pub(crate) fn push_message(&mut self, link: LinkId, barrier: Barrier, message: PeerMessage) {
        self.await_round(barrier);
        let messages = self.messages.entry(link).or_default();
        assert!(
            messages.back().is_none_or(|(last, _)| last.after <= barrier.after),
            "a learner's messages are deferred in the order of their barriers"
        );
        messages.push_back((barrier, message));
    }

    fn await_round(&mut self, barrier: Barrier) {
        if barrier.round > self.unconfirmed.back().copied() {
            self.unconfirmed.extend(barrier.round);
        }
    }

    /// Forgets the rounds that are now confirmed. Returns whether there were any.
    pub(crate) fn take_confirmed(
        &mut self,
        is_confirmed: impl Fn(ConfirmationRound) -> bool,
    ) -> bool {
        let before = self.unconfirmed.len();
        while self.unconfirmed.pop_front_if(|round| is_confirmed(*round)).is_some() {}
        self.unconfirmed.len() < before
    }

    /// Removes and returns the oldest response to a client if `is_due` accepts its barrier.
    pub(crate) fn take_reply(&mut self, is_due: impl Fn(Barrier) -> bool) -> Option<DeferredReply> {
        self.replies.pop_front_if(|(barrier, _)| is_due(*barrier)).map(|(_, reply)| reply)
    }

    /// Removes and returns the oldest message for `link` if `is_due` accepts its barrier.
    pub(crate) fn take_message(
        &mut self,
        link: LinkId,
        is_due: impl Fn(Barrier) -> bool,
    ) -> Option<PeerMessage> {
        let messages = self.messages.get_mut(&link)?;
        let due = messages.pop_front_if(|(barrier, _)| is_due(*barrier));
        if messages.is_empty() {
            self.messages.remove(&link);
        }
        due.map(|(_, message)| message)
    }

    /// Whether no response is deferred.
    pub(crate) fn is_empty(&self) -> bool {
        self.replies.is_empty() && self.messages.is_empty()
    }

    /// Returns the links that have deferred messages.
    pub(crate) fn links(&self) -> Vec<LinkId> {
        self.messages.keys().copied().collect()
    }

    pub(crate) fn forget_link(&mut self, link: LinkId) {
        self.messages.remove(&link);
    }

    /// Returns the number of unanswered `sync`s.
    pub(crate) fn sync_count(&self) -> usize {
        let replies = self.replies.iter().map(|(barrier, _)| barrier);
        let messages = self.messages.values().flatten().map(|(barrier, _)| barrier);
        replies.chain(messages).filter(|barrier| barrier.round.is_some()).count()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each of two learners has 200,000 deferred syncs. Scanning all of them at every commit would
    /// take hours.
    #[test]
    fn pipelined_syncs_are_released_in_linear_time() {
        let mut deferred = Deferred::default();
        let (links, zxids) = ([LinkId(1), LinkId(2)], (1..=200_000).map(Zxid));
        for after in zxids.clone() {
            for link in links {
                let message = PeerMessage::Sync { after: None };
                deferred.push_message(link, Barrier { after, round: None }, message);
            }
        }
        for zxid in zxids {
            for link in links {
                assert!(deferred.take_message(link, |it| it.after <= zxid).is_some());
                assert!(deferred.take_message(link, |it| it.after <= zxid).is_none());
            }
        }
    }
}
