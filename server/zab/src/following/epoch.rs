//! Handles LEADERINFO and NEWLEADER, with which a learner promises to an epoch and then adopts it.

use super::{Following, PacketResult, PromiseCounts, Stage, UpToDate};
use crate::io::Output;
use crate::server::Server;
use crate::violation::LeaderViolation;
use crate::zxid::{Epoch, Epochs, Zxid};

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
        (self.epoch, self.common, self.has_equal_snapshot) = (epoch, None, false);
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
        let (save, promise_counts) = if epoch > accepted {
            let epochs = Epochs { accepted: epoch, ..server.epochs };
            let promise_counts = if server.may_support(server.vote) {
                PromiseCounts::Yes
            } else {
                PromiseCounts::No
            };
            (server.save_epochs(epochs, outputs), promise_counts)
        } else {
            (server.last_save(), PromiseCounts::No)
        };
        #[cfg(test)]
        let promise_counts = match crate::checker::Bug::CountsSecondPromise.is_injected() {
            true if current < epoch => PromiseCounts::Yes,
            _ => promise_counts,
        };
        self.stage = Stage::Promising { save, promise_counts };
        self.advance_stage(server, outputs);
        Ok(())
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
            crate::server::send(self.link, crate::Message::Ack { zxid: epoch.start() }, outputs);
        }
        self.stage = Stage::Adopting { save, buffered, up_to_date: UpToDate::Awaited };
        Ok(())
    }
}
