//! How a learner leaves a leader that it cannot follow.

use super::{Following, Stage};
use crate::io::{LinkId, Output};
use crate::rejoin_backoff::Cause;
use crate::server::{Server, Transition};
use crate::violation::LeaderViolation;
use crate::zxid::{Epoch, Millis};

impl Following {
    pub(crate) fn on_violation(
        &mut self,
        violation: LeaderViolation,
        outputs: &mut Vec<Output>,
    ) -> Transition {
        let reason = violation.to_string();
        self.leave(&reason, outputs);
        self.has_refused = violation.is_refusal();
        if self.has_refused {
            outputs.push(Output::LeaderRefused { leader: self.leader, reason });
        }
        Transition::Look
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
        if link == self.link {
            server.avoided_leader = Some((self.leader, self.epoch));
            server.is_outdated = true;
        }
        link == self.link
    }
}
