//! How a learner leaves a leader that it cannot follow.

use super::{Following, Stage};
use crate::ensemble::Membership;
use crate::io::{LinkId, Obstacle, Output};
use crate::message::Affiliation;
use crate::rejoin_backoff::Cause;
use crate::server::{AvoidedLeader, Server, Transition};
use crate::violation::LeaderViolation;
use crate::zxid::{Epoch, Millis};

impl Following {
    pub(crate) fn on_violation(
        &mut self,
        server: &Server,
        violation: LeaderViolation,
        outputs: &mut Vec<Output>,
    ) -> Transition {
        let reason = violation.to_string();
        self.leave(&reason, outputs);
        let obstacle = self.obstacle(server, violation);
        // A promise ends with the leader's next epoch, which must not find this server in a pause.
        self.has_refused = obstacle.is_some_and(|it| it != Obstacle::Promise);
        if let Some(obstacle) = obstacle {
            outputs.push(Output::LeaderRefused { leader: self.leader, reason, obstacle });
        }
        Transition::Look
    }

    /// Whether the leader starts a new epoch for a later promise of this server.
    pub(super) fn may_get_new_epoch(&self, server: &Server) -> bool {
        self.affiliation == Affiliation::SameEnsemble && server.membership() == Membership::Voter
    }

    /// Returns the cause of `violation`, if no further attempt in the leader's epoch removes it.
    fn obstacle(&self, server: &Server, violation: LeaderViolation) -> Option<Obstacle> {
        use LeaderViolation as Violation;
        match violation {
            Violation::StaleEpoch { .. } if !self.may_get_new_epoch(server) => {
                Some(Obstacle::Promise)
            }
            Violation::OtherTransaction { .. } if self.affiliation == Affiliation::SameEnsemble => {
                Some(Obstacle::Data)
            }
            Violation::LosesCommitted { .. } => Some(Obstacle::Data),
            Violation::EarlierEpoch { .. }
            | Violation::OtherTransaction { .. }
            | Violation::UnrelatedSnapshot => Some(Obstacle::OtherHistory),
            _ => None,
        }
    }

    /// Records the end of this role, if it has not served. The dials before LEADERINFO have pauses
    /// of their own.
    pub(crate) fn delay_next_attempt(&self, server: &mut Server, now: Millis) {
        if self.has_refused {
            server.rejoin.begin(now, self.leader, Cause::Refused(self.affiliation));
        } else if self.epoch > Epoch(0) && !matches!(self.stage, Stage::Broadcast { .. }) {
            let cause = Cause::Failed { epoch: self.epoch, last: server.log.last() };
            server.rejoin.begin(now, self.leader, cause);
        }
    }

    pub(crate) fn avoid_leader(&self, server: &mut Server, link: LinkId) -> bool {
        if link != self.link {
            return false;
        }
        server.avoided_leader = Some(AvoidedLeader { id: self.leader, epoch: self.epoch });
        server.is_outdated = true;
        true
    }
}
