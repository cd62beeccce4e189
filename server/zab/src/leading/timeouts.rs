//! Pings the learners twice per tick, and applies `initLimit` and `syncLimit` to them and to the
//! leader itself.

use super::{Leading, Stage, half_tick_ms};
use crate::io::Output;
use crate::learners::LogEnd;
use crate::server::{Server, Transition};
use crate::zxid::Millis;

impl Leading {
    pub(crate) fn on_tick(
        &mut self,
        server: &mut Server,
        now: Millis,
        outputs: &mut Vec<Output>,
    ) -> Option<Transition> {
        if now >= self.ping_at {
            self.ping_at = now.plus(half_tick_ms(server));
            self.ping_rounds += 1;
            if let Some(transition) = self.on_half_tick(server, now, outputs) {
                return Some(transition);
            }
        }
        self.monitor(server, now, outputs).or_else(|| self.advance(server, now, outputs))
    }

    fn on_half_tick(
        &mut self,
        server: &mut Server,
        now: Millis,
        outputs: &mut Vec<Output>,
    ) -> Option<Transition> {
        let init_ms = server.config.init_limit_ms();
        let sync_ms = server.config.sync_limit_ms();
        self.learners.drop_idle_unidentified(now, init_ms, outputs);
        while let Some(claimant) = self.learners.take_overdue_claimant(now, server.config.tick_ms) {
            if let Some(transition) = self.admit_claimant(server, claimant, now, outputs) {
                return Some(transition);
            }
        }
        let overdue = self.take_overdue_log_end(now, sync_ms);
        self.learners.drop_laggards(now, init_ms, sync_ms, overdue, outputs);
        let transition = if self.stage == Stage::Broadcast {
            self.check_broadcast(server, now, overdue, outputs)
        } else {
            self.check_stage_timeout(server, now, outputs)
        };
        if transition.is_some() {
            return transition;
        }
        self.log_ends.push_back(LogEnd { at: now, zxid: server.log.last() });
        self.learners.send_pings(server.log.last(), outputs);
        None
    }

    /// Removes the log ends that are older than `limit_ms`, and returns the newest of them.
    fn take_overdue_log_end(&mut self, now: Millis, limit_ms: u64) -> Option<LogEnd> {
        let mut overdue = None;
        while let Some(end) = self.log_ends.pop_front_if(|end| now.since(end.at) > limit_ms) {
            overdue = Some(end);
        }
        overdue
    }

    /// Starts an election if this prospective leader has been in its stage for too long.
    fn check_stage_timeout(
        &self,
        server: &mut Server,
        now: Millis,
        outputs: &mut Vec<Output>,
    ) -> Option<Transition> {
        // A voter cannot repeat a lost promise for the same epoch, so retry early with a new epoch.
        let needs_new_epoch = self.stage == Stage::AwaitingPromises
            && self.discovery.needs_new_epoch(&server.configurations);
        let limit_ms =
            if needs_new_epoch { server.config.tick_ms } else { server.config.init_limit_ms() };
        if now.since(self.stage_since) <= limit_ms {
            return None;
        }
        if !needs_new_epoch && server.is_dispensable() {
            server.start_backoff(now, outputs);
        }
        Some(Transition::Look)
    }

    /// Steps down if this established leader's disk or its quorum has failed. Otherwise it prompts
    /// the looking voters, and starts a transfer that the configuration requires.
    fn check_broadcast(
        &mut self,
        server: &Server,
        now: Millis,
        overdue: Option<LogEnd>,
        outputs: &mut Vec<Output>,
    ) -> Option<Transition> {
        let reached = server.log.durable().get().max(server.log.delivered());
        if overdue.is_some_and(|end| reached < end.zxid) {
            // Writes wait for the local disk. A leader that cannot log must step down and must not
            // be reelected.
            return Some(self.transfer_leadership(server).unwrap_or(Transition::Look));
        }
        let is_full_tick = self.ping_rounds.is_multiple_of(2);
        if is_full_tick {
            if !server.configurations.is_quorum(&self.learners.acking(server, None)) {
                return Some(Transition::Look);
            }
            if self.transfer.is_none() {
                self.prompt_looking_voters(server, outputs);
            }
        }
        self.transfer_if_reconfigured(server, now);
        None
    }
}
