//! The leader's part of fast failover. It echoes heartbeats, and steps down before `syncLimit` if
//! it has been replaced.
//!
//! Silent followers alone never make it step down early. They may only be paused, and no other
//! server could lead without them either.

use super::{Leading, Stage};
use crate::ensemble::ServerId;
use crate::io::{FailoverEvent, LinkId, Output};
use crate::message::{Message, Notification, ServerState};
use crate::server::{Server, Transition, send};
use crate::zxid::Millis;

/// The number of intervals without data after which a learner is told so. One is normal, because
/// the two timers are not aligned. A false report is harmless, because the next echo cancels it.
const MISSING_AFTER_INTERVALS: u64 = 2;

impl Leading {
    pub(crate) fn on_link_activity(&mut self, link: LinkId) {
        if let Some(progress) = self.learners.at_link(link) {
            progress.silent_intervals = 0;
        }
    }

    /// Records whether `notification` shows that a later epoch has started.
    pub(super) fn check_for_later_leader(
        &mut self,
        server: &Server,
        from: ServerId,
        notification: &Notification,
    ) {
        if self.stage == Stage::Broadcast
            && notification.state == ServerState::Leading
            && notification.vote.epoch > self.epoch
            && server.configurations.is_voter(from)
        {
            self.later_leader = Some(from);
        }
    }

    /// Checks the learners, once per interval.
    pub(super) fn monitor(
        &mut self,
        server: &mut Server,
        now: Millis,
        outputs: &mut Vec<Output>,
    ) -> Option<Transition> {
        if !self.timer.fire(&mut server.failover.timeout, now) || self.stage != Stage::Broadcast {
            return None;
        }
        for progress in self.learners.iter_mut().filter(|progress| progress.sends_heartbeats()) {
            progress.silent_intervals += 1;
            // The learner may still receive packets, and would then never suspect this leader.
            if progress.silent_intervals >= MISSING_AFTER_INTERVALS {
                send(progress.link, Message::Heartbeat { sent_at: None }, outputs);
            }
            let timeout = &server.failover.timeout;
            let silent = progress.silent_intervals;
            let has_just_timed_out =
                timeout.is_exceeded_by(silent) && !timeout.is_exceeded_by(silent - 1);
            if has_just_timed_out && server.configurations.is_voter(progress.id) {
                let silent_ms = timeout.intervals_ms(silent);
                let event = FailoverEvent::FollowerSuspected { follower: progress.id, silent_ms };
                server.failover.report(event, outputs);
            }
        }
        let by = self.later_leader?;
        // Any peer can claim to lead, so a leader that still hears a quorum stays.
        if self.hears_quorum(server) {
            return None;
        }
        server.failover.report(FailoverEvent::Superseded { by }, outputs);
        Some(Transition::Look)
    }

    /// Whether a quorum has been heard within the failure timeout. The limit is one interval short
    /// of it, so that it is reached before the followers leave.
    pub(crate) fn hears_quorum(&self, server: &Server) -> bool {
        let timeout = &server.failover.timeout;
        self.is_quorum_with(server, |progress| {
            progress.is_synced() && !timeout.is_exceeded_by(progress.silent_intervals + 1)
        })
    }

    /// Returns the learners that have not timed out, if a quorum is among them.
    pub(crate) fn live_learners(&self, server: &Server) -> Option<Vec<ServerId>> {
        if self.stage != Stage::Broadcast || !self.hears_quorum(server) {
            return None;
        }
        let timeout = &server.failover.timeout;
        let live = self
            .learners
            .iter()
            .filter(|progress| !timeout.is_exceeded_by(progress.silent_intervals));
        Some(live.map(|progress| progress.id).collect())
    }
}
