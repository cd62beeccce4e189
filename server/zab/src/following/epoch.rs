//! Handles LEADERINFO and NEWLEADER, with which a learner promises to an epoch and then adopts it.

use super::{Following, PacketResult, PromiseCounts, Request, Stage, UpToDate};
use crate::durable::Durable;
use crate::io::Output;
use crate::message::Message;
use crate::server::{Server, send};
use crate::violation::LeaderViolation;
use crate::zxid::{Epoch, Epochs, Zxid};

/// The last zxid of a log that shares nothing with any other. An Apache ZooKeeper server without a
/// database reports it.
const NO_HISTORY: Zxid = Zxid(-1);

impl Following {
    pub(super) fn on_leader_info(
        &mut self,
        server: &mut Server,
        epoch: Epoch,
        outputs: &mut Vec<Output>,
    ) -> PacketResult {
        if !matches!(self.stage, Stage::AwaitingEpoch) {
            return Err(LeaderViolation::OutOfOrder { packet: "LEADERINFO" });
        }
        self.epoch = epoch;
        self.common = None;
        self.has_equal_snapshot = false;
        let affiliation = server.affiliation_of_leader(self.leader, self.capabilities);
        self.affiliation = affiliation.ok_or(LeaderViolation::OtherServer)?;
        let Epochs { accepted, current } = server.epochs;
        if epoch < current && !self.may_get_new_epoch(server) && server.last_change() > Zxid::ZERO {
            return Err(LeaderViolation::EarlierEpoch { epoch, current });
        }
        if epoch < accepted {
            return Err(LeaderViolation::StaleEpoch { epoch, accepted });
        }
        // Allow a large jump, because a new server may be joining an old ensemble.
        if !epoch.is_plausible(accepted, u32::MAX) {
            return Err(LeaderViolation::ImplausibleEpoch { epoch, accepted });
        }
        let is_new_promise = epoch > accepted;
        let counts = is_new_promise && server.may_support(server.vote);
        #[cfg(test)]
        let counts =
            counts || (crate::checker::Bug::CountsSecondPromise.is_injected() && current < epoch);
        let promise_counts = if counts { PromiseCounts::Yes } else { PromiseCounts::No };
        let save = if is_new_promise {
            server.save_epochs(Epochs { accepted: epoch, ..server.epochs }, outputs)
        } else {
            server.last_save()
        };
        self.stage = Stage::Promising { save, promise_counts };
        self.advance_stage(server, outputs);
        Ok(())
    }

    /// Sends ACKEPOCH, now that the promise in `epochs` is on disk.
    pub(super) fn send_ack_epoch(
        &mut self,
        server: &Server,
        epochs: Durable<Epochs>,
        promise_counts: PromiseCounts,
        outputs: &mut Vec<Output>,
    ) {
        assert_eq!(epochs.get().accepted, self.epoch, "ACKEPOCH follows a durable promise");
        let counts = promise_counts == PromiseCounts::Yes;
        let current = counts.then_some(epochs.get().current);
        let is_checked = server.may_support_any() || !server.comparison.reported.is_empty();
        assert!(
            current.is_none_or(|current| is_checked && current < self.epoch),
            "a promise counts only for a new epoch and from a trusted or compared database"
        );
        // Only a promise that does not count may report less than the vote did.
        if counts {
            self.request = self.request.map(|request| Request::Snapshot(request.kept()));
        }
        let last = match self.request {
            Some(Request::Repetition(kept)) => Zxid(kept.0 - 1),
            Some(Request::Snapshot(_)) if !counts => NO_HISTORY,
            _ => server.reported_summary().last,
        };
        self.stage = Stage::AwaitingPlan;
        send(self.link, Message::AckEpoch { current, last }, outputs);
    }

    pub(super) fn on_new_leader(
        &mut self,
        server: &mut Server,
        epoch: Epoch,
        outputs: &mut Vec<Output>,
    ) -> PacketResult {
        let Stage::Receiving { buffered } = &mut self.stage else {
            return Err(LeaderViolation::OutOfOrder { packet: "NEWLEADER" });
        };
        if epoch != self.epoch {
            return Err(LeaderViolation::EpochMismatch { epoch, promised: self.epoch });
        }
        assert_eq!(
            server.durable_epochs().accepted,
            epoch,
            "a learner adopts the epoch it promised"
        );
        let buffered = std::mem::take(buffered);
        let epochs = Epochs { current: epoch, ..server.epochs };
        let save = server.save_epochs(epochs, outputs);
        #[cfg(test)]
        if crate::checker::Bug::AcksNewLeaderEarly.is_injected() {
            send(self.link, Message::Ack { zxid: epoch.start() }, outputs);
        }
        self.stage = Stage::Adopting { save, buffered, up_to_date: UpToDate::Awaited };
        Ok(())
    }
}
