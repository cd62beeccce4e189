//! Phase 1 on the leader: choose a new epoch and collect a quorum of promises for it.
//!
//! The new epoch is higher than every epoch accepted by a quorum of voters. The quorums of any two
//! leaders therefore share a voter that rejects the older leader. A quorum must then acknowledge
//! the epoch, and none of its voters may have a better history than the leader.

use std::collections::{BTreeMap, BTreeSet};

use crate::configuration::Configurations;
use crate::ensemble::ServerId;
use crate::zxid::{EPOCHS_AHEAD_MAX, Epoch};

/// The promises that a prospective leader has collected.
#[derive(Clone, Debug, Default, Hash)]
pub(crate) struct Discovery {
    /// The `acceptedEpoch` that each voter has reported, this server included.
    accepted: BTreeMap<ServerId, Epoch>,
    /// The voters whose promise to the new epoch counts.
    acknowledged: BTreeSet<ServerId>,
    /// Voters whose ACKEPOCH does not count, because they promised to this epoch earlier and that
    /// promise never arrived.
    promised_earlier: BTreeSet<ServerId>,
}

impl Discovery {
    /// Records the last epoch that a voter accepted.
    pub(crate) fn on_info(&mut self, id: ServerId, accepted: Epoch) {
        self.accepted.insert(id, accepted);
    }

    /// Records that a voter promised to the new epoch and is not ahead of the leader.
    pub(crate) fn on_ack(&mut self, id: ServerId) {
        self.acknowledged.insert(id);
    }

    /// Records that a voter had already accepted this epoch, so that its promise does not count.
    pub(crate) fn on_promised_earlier(&mut self, id: ServerId) {
        self.promised_earlier.insert(id);
    }

    /// Forgets a voter that disconnected before the new epoch was chosen.
    pub(crate) fn forget(&mut self, id: ServerId) {
        self.accepted.remove(&id);
    }

    /// Returns the new epoch, once a quorum of voters has reported its accepted epochs. It is
    /// higher than the leader's `own` promise, even if the leader has no vote.
    ///
    /// The new epoch is also higher than the epoch in the configuration version. For a proposed
    /// configuration, the quorum's promises already ensure that. But an administrator may write a
    /// configuration by hand to recover from the surviving servers, and its version then covers the
    /// epochs that the lost servers may have started.
    pub(crate) fn new_epoch(&self, configurations: &Configurations, own: Epoch) -> Option<Epoch> {
        if !configurations.is_quorum(self.accepted.keys()) {
            return None;
        }
        let voters = self.accepted.iter().filter(|(id, _)| configurations.is_voter(**id));
        let accepted = voters.map(|(_, accepted)| *accepted).max()?.max(own);
        let config_epoch = configurations.current.version.epoch();
        let highest = if config_epoch.is_plausible(accepted, EPOCHS_AHEAD_MAX) {
            config_epoch.max(accepted)
        } else {
            accepted
        };
        Some(highest.next())
    }

    /// Whether a quorum has responded but too few of its promises count. A new epoch would succeed.
    pub(crate) fn needs_new_epoch(&self, configurations: &Configurations) -> bool {
        configurations.is_quorum(self.acknowledged.union(&self.promised_earlier))
            && !self.is_acknowledged(configurations)
    }

    /// Whether a quorum of voters has promised to the new epoch.
    pub(crate) fn is_acknowledged(&self, configurations: &Configurations) -> bool {
        configurations.is_quorum(&self.acknowledged)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::Config;
    use crate::ensemble::{Ensemble, Membership};

    #[test]
    fn new_epoch_exceeds_the_promise_of_a_leader_without_a_vote() {
        let members = [(ServerId(1), Membership::Observer), (ServerId(2), Membership::Voter)];
        let configurations = Config::for_test(Ensemble::new(members)).configurations;
        let mut discovery = Discovery::default();
        discovery.on_info(ServerId(2), Epoch(3));
        assert_eq!(discovery.new_epoch(&configurations, Epoch(5)), Some(Epoch(6)));
    }
}
