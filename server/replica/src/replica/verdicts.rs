//! Finds the server whose tree is wrong, and takes it out of service.
//!
//! 1. **Compare.** A learner compares its tree with the leader's digest after each transaction, and
//!    when it has synchronized. A difference does not show which of the two is wrong.
//! 2. **Poll.** The learner asks for a poll, and the leader collects all digests at one zxid.
//! 3. **Decide.** If a quorum of voters has the same digest, every server with another one is
//!    *wrong*. Without such a quorum, nothing changes. A voter that has copied its tree from a
//!    leader does not count, until all voters have agreed.
//! 4. **Stop serving.** A wrong server closes its client connections and refuses new ones. It keeps
//!    its files and its vote, because it may have the only copy of a committed write. If it leads,
//!    it transfers leadership to a voter of that quorum.
//!
//! A server stores its [`TreeTrust`](crate::TreeTrust), because the voters that have judged it may
//! be gone after a restart. `verdicts_as_leader.rs` has the leader's part.

use jute::OpCode;
use jute::txn::TxnHeader;
use zab::{Capabilities, LinkId, Millis, ServerId, Zxid};

use super::{Recovered, Replica, Role};
use crate::config::Config;
use crate::io::{
    Contradiction, Decision, DigestAnswer, DigestMessage, Now, Output, Report, ShardOutput, Verdict,
};
use crate::other_servers::digest_check::{
    Comparisons, DigestCheck, Due, LeaderCheck, WAIT_MS_MAX, contradicts_log, send,
};

impl Replica {
    /// Compares a recovered tree with its own files, and reports a verdict that was stored.
    pub(super) fn check_recovered(
        recovered: &Recovered,
        config: &Config,
        outputs: &mut Vec<Output>,
    ) -> DigestCheck {
        let mut check = DigestCheck::new(recovered.trust.clone());
        if recovered.contradicts_snapshot {
            check.become_doubted(Contradiction::Snapshot, outputs);
        }
        if contradicts_log(&mut recovered.tree.write(), &recovered.history.recent) {
            check.become_doubted(Contradiction::Log, outputs);
        }
        if let Some(verdict) = check.verdict().cloned() {
            let keeps_serving = config.features.serves_when_wrong;
            outputs.push(Output::Report(Report::JudgedWrong { verdict, keeps_serving }));
        }
        check
    }

    /// Marks the tree of an empty learner as a copy. It gets the leader's whole log instead of a
    /// snapshot, and with it any record that has changed there.
    #[inline]
    pub(super) fn before_appending(&mut self, outputs: &mut Vec<Output>) {
        let is_synchronizing = matches!(self.role, Role::Looking) && !self.is_tree_unloaded;
        if is_synchronizing && self.applied() == Zxid::ZERO {
            self.digests.mark_as_copy(outputs);
        }
    }

    /// Returns the comparisons of the tree with the leader's digests.
    #[must_use]
    pub fn comparisons(&self) -> Comparisons {
        self.digests.comparisons
    }

    /// Returns the verdict that this server's tree is wrong, if there is one.
    #[must_use]
    pub fn verdict(&self) -> Option<&Verdict> {
        self.digests.verdict()
    }

    /// See [`TreeTrust::is_copy`](crate::TreeTrust::is_copy).
    #[must_use]
    pub fn has_copied_tree(&self) -> bool {
        self.digests.is_copy()
    }

    /// Returns the zxid of the newest verdict against any server that this process knows of.
    #[must_use]
    pub fn newest_verdict(&self) -> Option<Zxid> {
        self.digests.newest_verdict
    }

    /// Whether the server refuses clients because its tree is wrong.
    #[must_use]
    pub fn is_out_of_service(&self) -> bool {
        self.verdict().is_some() && !self.config.features.serves_when_wrong
    }

    /// Whether the server refuses new clients until a poll shows whose tree is wrong.
    #[must_use]
    pub fn awaits_verdict(&self, now: Millis) -> bool {
        now < self.digests.awaits_result_until
    }

    /// Records a transaction that was applied under a leader. `is_equal` says whether the tree has
    /// the digest in the transaction, if there is one.
    #[inline]
    pub(super) fn after_comparing(
        &mut self,
        now: Now,
        header: &TxnHeader,
        is_equal: Option<bool>,
        outputs: &mut Vec<Output>,
    ) {
        let comparisons = &mut self.digests.comparisons;
        if let Some(is_equal) = is_equal {
            comparisons.transactions += 1;
            comparisons.since_ms.get_or_insert(now.wall_ms);
            if !is_equal || self.digests.has_doubt() {
                self.on_doubtful_transaction(Zxid(header.zxid), is_equal, outputs);
            }
        } else if header.op != OpCode::Error {
            comparisons.without_digest += 1;
        }
        if self.digests.polled_at.is_some() {
            self.answer_poll_if_due(outputs);
        }
    }

    #[cold]
    fn on_doubtful_transaction(&mut self, zxid: Zxid, is_equal: bool, outputs: &mut Vec<Output>) {
        let has_changed = self.record_comparison(zxid, is_equal, outputs);
        if has_changed && matches!(self.role, Role::Leader(_)) {
            // While writes overlap, each digest follows from the one before and not from the tree.
            // So no learner sees that the leader's tree has changed.
            self.digests.leading.on_difference();
        } else if has_changed {
            self.send_to_leader(DigestMessage::RequestPoll, outputs);
        }
        if is_equal {
            self.on_equal_to_leader(outputs);
        }
    }

    /// Trusts a leader that cannot poll, or a verdict would never end. Under any other leader, only
    /// a poll ends it, because that leader may have a copy of the wrong tree.
    fn on_equal_to_leader(&mut self, outputs: &mut Vec<Output>) {
        let can_poll = self.zab.leader_capabilities().contains(Capabilities::DIGESTS);
        if matches!(self.role, Role::Learner(_)) && !can_poll {
            self.trust_tree(outputs);
        }
    }

    /// Returns whether the previous comparison had another result.
    fn record_comparison(&mut self, zxid: Zxid, is_equal: bool, outputs: &mut Vec<Output>) -> bool {
        let comparisons = &mut self.digests.comparisons;
        let has_changed = comparisons.differs == is_equal;
        comparisons.differs = !is_equal;
        if !is_equal {
            comparisons.mismatches += 1;
            comparisons.first_mismatch.get_or_insert(zxid);
            outputs.extend(has_changed.then_some(Output::Report(Report::DigestMismatch { zxid })));
        }
        has_changed
    }

    /// Starts the checks of a new role. Call it before the server serves in that role.
    pub(super) fn start_digest_checks(&mut self, now: Now, outputs: &mut Vec<Output>) {
        let until = now.monotonic.plus(WAIT_MS_MAX);
        self.digests.leading = LeaderCheck::new(now.monotonic);
        let expected = self.digests.expected.take();
        let is_polled = match self.role {
            Role::Looking => false,
            Role::Leader(_) => self.start_checks_as_leader(),
            Role::Learner(_) => self.start_checks_as_learner(expected, outputs),
        };
        let waits = is_polled && !self.config.features.serves_when_wrong;
        self.digests.awaits_result_until = if waits { until } else { Millis(0) };
    }

    /// Compares the synchronized tree. Returns whether a poll about a difference follows.
    fn start_checks_as_learner(
        &mut self,
        expected: Option<(Zxid, i64)>,
        outputs: &mut Vec<Output>,
    ) -> bool {
        if let Some((zxid, digest)) = expected.filter(|(zxid, _)| *zxid == self.applied()) {
            let is_equal = self.tree.write().check_digest(digest);
            self.record_comparison(zxid, is_equal, outputs);
            if is_equal {
                self.on_equal_to_leader(outputs);
            }
        }
        self.consider_leader();
        self.answer_poll_if_due(outputs);
        if self.digests.has_doubt() {
            return self.send_to_leader(DigestMessage::RequestPoll, outputs);
        }
        if self.digests.is_copy() {
            self.send_to_leader(DigestMessage::RequestConfirmation, outputs);
        }
        false
    }

    /// Makes a wrong learner let a right voter succeed a wrong leader. Two wrong voters could
    /// otherwise pass the leadership back and forth.
    fn consider_leader(&mut self) {
        let Role::Learner(learner) = &self.role else { return };
        let leader = self.zab.leader_on(learner.link);
        let verdict = self.verdict().filter(|_| self.is_out_of_service());
        let is_right = |leader| verdict.is_none_or(|it| it.agreeing.contains(&leader));
        let has_right_leader = leader.is_some_and(is_right);
        self.zab.set_yields_election(!has_right_leader);
        if has_right_leader {
            self.digests.transfers = 0;
        }
    }

    /// Returns whether this server has a leader that understands the message.
    fn send_to_leader(&self, message: DigestMessage, outputs: &mut Vec<Output>) -> bool {
        let Role::Learner(learner) = &self.role else { return false };
        let is_capable = self.zab.leader_capabilities().contains(Capabilities::DIGESTS);
        outputs.extend(is_capable.then(|| send(learner.link, message)));
        is_capable
    }

    pub(super) fn on_digest_message(
        &mut self,
        now: Now,
        link: LinkId,
        message: DigestMessage,
        outputs: &mut Vec<Output>,
    ) {
        match message {
            DigestMessage::Expected { zxid, digest } => self.digests.expect(zxid, digest),
            DigestMessage::RequestPoll => self.digests.leading.on_difference(),
            DigestMessage::RequestConfirmation => self.digests.leading.request(Due::Poll),
            DigestMessage::Poll { zxid } => {
                self.digests.polled_at = Some(zxid);
                self.answer_poll_if_due(outputs);
            }
            DigestMessage::Answer(answer) => {
                if let Some(learner) = self.zab.up_to_date_learner(link) {
                    self.on_answer(learner, answer);
                }
            }
            DigestMessage::Undecided | DigestMessage::Decided(_) => {
                self.on_poll_result(now, message, outputs);
            }
        }
    }

    pub(super) fn answer_poll_if_due(&mut self, outputs: &mut Vec<Output>) {
        let zxid = self.applied();
        if matches!(self.role, Role::Looking)
            || self.is_mid_transaction()
            || self.digests.polled_at.take_if(|at| *at <= zxid).is_none()
        {
            return;
        }
        let answer = DigestAnswer {
            zxid,
            digest: self.tree.read().digest(),
            wrong_since: self.verdict().map(|it| it.zxid),
            contradiction: self.digests.contradiction(),
            is_copy: self.digests.is_copy(),
        };
        if !self.send_to_leader(DigestMessage::Answer(answer), outputs) {
            self.on_answer(self.config.zab.id, answer);
        }
    }

    fn on_answer(&mut self, from: ServerId, answer: DigestAnswer) {
        let leading = &mut self.digests.leading;
        let Some(poll) = leading.poll_mut() else { return };
        poll.record(from, answer);
        // A learner that was still synchronizing has passed the zxid of the poll.
        let is_late = poll.zxid < answer.zxid && answer.zxid <= self.zab.last_logged();
        leading.request(if is_late { Due::Poll } else { Due::Review });
    }

    pub(super) fn on_poll_result(
        &mut self,
        now: Now,
        result: DigestMessage,
        outputs: &mut Vec<Output>,
    ) {
        self.digests.awaits_result_until = Millis(0);
        let DigestMessage::Decided(decision) = result else { return };
        let Decision { verdict, is_wrong, is_unanimous, newest_verdict } = decision;
        self.digests.newest_verdict = self.digests.newest_verdict.max(newest_verdict);
        if is_wrong {
            self.accept_verdict(now, verdict, outputs);
        } else {
            self.trust_tree(outputs);
        }
        if is_unanimous {
            self.digests.confirm_copy(outputs);
        }
        self.consider_leader();
    }

    fn accept_verdict(&mut self, now: Now, verdict: Verdict, outputs: &mut Vec<Output>) {
        let is_new = self.verdict().is_none();
        self.digests.become_wrong(verdict.clone(), outputs);
        if is_new {
            let keeps_serving = self.config.features.serves_when_wrong;
            self.digests.leading.since = now.monotonic;
            outputs.extend((!keeps_serving).then_some(Output::Shard(ShardOutput::CutOff)));
            outputs.push(Output::Report(Report::JudgedWrong { verdict, keeps_serving }));
        }
    }

    /// Ends the doubt or the verdict.
    pub(super) fn trust_tree(&mut self, outputs: &mut Vec<Output>) {
        if self.verdict().is_some() {
            self.zab.set_yields_election(false);
            outputs.push(Output::Report(Report::VerdictEnded));
        }
        self.digests.become_trusted(outputs);
    }
}
