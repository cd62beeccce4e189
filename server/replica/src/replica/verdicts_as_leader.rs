//! The leader's part of `verdicts.rs`: it polls, and keeps a tree that may be wrong from spreading.
//!
//! - The right servers could be unable to apply what a wrong leader proposes. A new leader that
//!   knows of a difference therefore pauses until the poll has cleared it.
//! - A wrong leader transfers leadership at once.
//! - A leader whose own files contradict its tree transfers it before a learner copies that tree.

use zab::{Capabilities, LinkId, Millis, Restrictions, ServerId};

use super::{Replica, Role};
use crate::io::{DigestMessage, Now, Output, Standing};
use crate::other_servers::digest_check::{Due, WAIT_MS_MAX, send};
use crate::other_servers::digest_poll::DigestPoll;

/// How long a wrong server leads before it transfers leadership, by the number of its transfers
/// that have failed. Each failure stops the writes for seconds, so the attempts become rare.
const TRANSFER_DELAYS_MS: [u64; 5] = [0, 0, 4_000, 16_000, 64_000];

impl Replica {
    /// Returns whether a poll about a difference follows.
    pub(super) fn start_checks_as_leader(&mut self) -> bool {
        let check = &mut self.digests;
        let has_doubt = check.has_doubt();
        check.polled_at = None;
        check.comparisons.differs = false;
        if has_doubt {
            check.leading.on_difference();
        } else if check.is_copy() {
            check.leading.request(Due::Poll);
        }
        has_doubt
    }

    /// Gives a learner the digest to compare before it serves. An idle ensemble has no transaction
    /// that would show a difference.
    pub(super) fn before_up_to_date(&mut self, link: LinkId, outputs: &mut Vec<Output>) {
        self.digests.leading.on_servers_changed();
        let is_capable =
            self.zab.learners_with(Capabilities::DIGESTS).values().any(|it| *it == link);
        if is_capable && !self.is_mid_transaction() {
            let zxid = self.applied();
            let digest = self.tree.read().digest();
            outputs.push(send(link, DigestMessage::Expected { zxid, digest }));
        }
    }

    /// Polls, pauses and transfers leadership as needed. Call it after each input.
    #[inline]
    pub(super) fn review_digests(&mut self, now: Now, outputs: &mut Vec<Output>) {
        let has_doubt = self.digests.has_doubt();
        if has_doubt && matches!(self.role, Role::Looking) {
            // A leader sends snapshots before it is established.
            self.restrict(now, Restrictions { is_paused: true, withholds_copies: true }, outputs);
        } else if self.digests.leading.due != Due::Nothing
            || (has_doubt && self.zab.has_withheld_copy())
        {
            self.review_poll(now, outputs);
        }
    }

    /// Makes the next review look at a deadline that has passed.
    pub(super) fn check_digest_deadline(&mut self, now: Now) {
        let leading = &mut self.digests.leading;
        if leading.wake_at.take_if(|at| *at <= now.monotonic).is_some() {
            leading.request(Due::Review);
        }
    }

    #[cold]
    fn review_poll(&mut self, now: Now, outputs: &mut Vec<Output>) {
        if self.digests.leading.due == Due::Poll {
            self.start_poll(outputs);
        }
        self.digests.leading.due = Due::Nothing;
        self.send_results(now, outputs);
        let Some(poll) = self.digests.leading.poll() else { return };
        let successors = self.successors(now, poll);
        // A voter that has yet to answer may turn out to be a successor.
        let may_have_successor =
            !successors.is_empty() || poll.silent().any(|id| self.is_eligible(now, id));
        let is_paused = self.must_pause(now, poll);
        let awaits_transfer = may_have_successor && self.must_withhold_copies();
        let withholds_copies = is_paused || awaits_transfer;
        if poll.is_settled() && self.verdict().is_none() && !is_paused {
            self.digests.leading.become_idle();
        }
        self.restrict(now, Restrictions { is_paused, withholds_copies }, outputs);
        let must_leave =
            self.is_out_of_service() || (awaits_transfer && self.zab.has_withheld_copy());
        let may_leave =
            self.digests.leading.poll().is_some() && self.transfer_at() <= now.monotonic;
        if must_leave && may_leave && !successors.is_empty() {
            self.start_transfer(now, successors);
        }
        let deadlines = [self.digests.leading.since.plus(WAIT_MS_MAX), self.transfer_at()];
        self.digests.leading.wake_at = deadlines.into_iter().filter(|at| now.monotonic < *at).min();
        self.process_zab_outputs(now, outputs);
    }

    fn start_poll(&mut self, outputs: &mut Vec<Output>) {
        // No server has applied more. A follower may have passed this leader's last commit.
        let zxid = self.zab.last_logged();
        let links = self.zab.learners_with(Capabilities::DIGESTS);
        outputs.extend(links.values().map(|link| send(*link, DigestMessage::Poll { zxid })));
        self.digests.leading.become_polling(DigestPoll::new(zxid, self.config.zab.id, links));
        self.digests.polled_at = Some(zxid);
        self.answer_poll_if_due(outputs);
    }

    fn send_results(&mut self, now: Now, outputs: &mut Vec<Output>) {
        let incapable = self.incapable_learners();
        let Some(poll) = self.digests.leading.poll_mut() else { return };
        let mut own = None;
        for (id, result) in poll.take_results(self.zab.configurations(), &incapable) {
            match poll.links.get(&id) {
                Some(link) if self.zab.has_up_to_date_learner(*link) => {
                    outputs.push(send(*link, result));
                }
                _ if id == self.config.zab.id => own = Some(result),
                _ => {}
            }
        }
        let has_wrong_quorum = poll.has_wrong_quorum(self.zab.configurations());
        if let Some(result) = own {
            self.on_poll_result(now, result, outputs);
        }
        if has_wrong_quorum && self.verdict().is_some() {
            self.trust_tree(outputs);
            // This poll may have ended the verdicts of the others. The next one then decides.
            self.digests.leading.request(Due::Poll);
        }
    }

    /// Returns the learners that take no part in polls.
    fn incapable_learners(&self) -> Vec<ServerId> {
        let mut learners = self.zab.learner_capabilities();
        learners.retain(|(_, shared)| !shared.contains(Capabilities::DIGESTS));
        learners.into_iter().map(|(id, _)| id).collect()
    }

    /// Returns the voters that should lead instead of this server.
    fn successors(&self, now: Now, poll: &DigestPoll) -> Vec<ServerId> {
        let mut successors = match self.digests.standing() {
            Standing::Trusted => Vec::new(),
            Standing::Doubted(_) => poll.less_doubted(),
            Standing::Wrong(verdict) => poll.successors(verdict),
        };
        successors.retain(|id| self.is_eligible(now, *id));
        successors
    }

    fn is_eligible(&self, now: Now, id: ServerId) -> bool {
        self.zab.is_eligible_successor(now.monotonic, id)
    }

    /// A learner that needs a copy waits only for the transfers that have no delay.
    fn must_withhold_copies(&self) -> bool {
        *self.digests.standing() != Standing::Trusted
            && self.transfer_delay_ms() == 0
            && !self.config.features.serves_when_wrong
    }

    fn transfer_delay_ms(&self) -> u64 {
        TRANSFER_DELAYS_MS[self.digests.transfers.min(TRANSFER_DELAYS_MS.len() - 1)]
    }

    /// Returns the earliest time of the next leadership transfer.
    fn transfer_at(&self) -> Millis {
        let leading = &self.digests.leading;
        leading.transfer_deadline().unwrap_or(leading.since.plus(self.transfer_delay_ms()))
    }

    fn start_transfer(&mut self, now: Now, successors: Vec<ServerId>) {
        self.digests.transfers += 1;
        // A transfer that has not happened after `syncLimit` has failed.
        let retry_ms = self.config.zab.sync_limit_ms().max(self.transfer_delay_ms());
        self.digests.leading.become_transferring(now.monotonic.plus(retry_ms));
        self.zab.transfer_to(now.monotonic, successors, &mut self.from_zab);
    }

    fn must_pause(&self, now: Now, poll: &DigestPoll) -> bool {
        let leading = &self.digests.leading;
        if now.monotonic >= leading.since.plus(WAIT_MS_MAX) {
            return false;
        }
        let members = self.zab.configurations();
        self.verdict().is_some()
            || (leading.is_disputed && poll.may_outvote_leader(members, &self.incapable_learners()))
    }

    fn restrict(&mut self, now: Now, restrictions: Restrictions, outputs: &mut Vec<Output>) {
        if !self.config.features.serves_when_wrong {
            self.zab.restrict(now.monotonic, restrictions, &mut self.from_zab);
            self.process_zab_outputs(now, outputs);
        }
    }
}
