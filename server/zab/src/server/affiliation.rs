//! Decides what a server believes of a peer that may belong to another ensemble. An address and a
//! server id prove nothing, because both are reused.

use super::Server;
use crate::capabilities::Capabilities;
use crate::configuration::Configuration;
use crate::ensemble::ServerId;
use crate::io::Output;
use crate::message::{Affiliation, Notification};
use crate::rejoin_backoff::RejoinBackoff;
use crate::zxid::{Epoch, Zxid};

impl Server {
    /// Records whether a member's latest notification has this server's ensemble id.
    pub(crate) fn record_affiliation(&mut self, from: ServerId, notification: &Notification) {
        let is_same = notification.affiliation == Affiliation::SameEnsemble;
        if is_same && self.configurations.is_member(from) {
            self.same_ensemble.insert(from);
        } else {
            self.same_ensemble.remove(&from);
        }
    }

    /// Returns the affiliation of the server that sent LEADERINFO with the capabilities `link`.
    /// Returns `None` if that cannot be the server that sent the notifications of `leader`.
    pub(crate) fn affiliation_of_leader(
        &self,
        leader: ServerId,
        link: Capabilities,
    ) -> Option<Affiliation> {
        if link.contains(Capabilities::SAME_ENSEMBLE) {
            return Some(Affiliation::SameEnsemble);
        }
        (!self.same_ensemble.contains(&leader)).then_some(Affiliation::Unknown)
    }

    /// Adopts another server's configuration if it is newer. Returns whether it was adopted.
    ///
    /// The sender must have this server's ensemble id, be a member, or be listed in this server's
    /// configuration files. Any other sender may belong to another ensemble, such as a restored
    /// copy with a higher version.
    pub(crate) fn learn_configuration(
        &mut self,
        from: ServerId,
        notification: &Notification,
        outputs: &mut Vec<Output>,
    ) -> bool {
        let is_same = notification.affiliation == Affiliation::SameEnsemble;
        let is_trusted = is_same
            || self.configurations.is_member(from)
            || self.config.configured_ids.contains(&from);
        if !is_trusted {
            return false;
        }
        self.peer_configurations.insert(from, notification.configuration.clone());
        self.peer_configurations.retain(|id, _| self.configurations.is_member(*id));
        let newer = self.configurations.newer(self.config.codec, &notification.configuration);
        let Some(newer) = newer else { return false };
        if !is_same && self.is_foreign(from, &newer) {
            return false;
        }
        let is_adopted = self.configure(|configurations| configurations.adopt(newer), outputs);
        if is_adopted {
            // A forced recovery makes a refused leader acceptable.
            self.rejoin = RejoinBackoff::default();
        }
        is_adopted
    }

    /// Whether this server knows no member of `theirs` besides its sender. Addresses without a
    /// version prove nothing, because each server's file may differ.
    fn is_foreign(&self, sender: ServerId, theirs: &Configuration) -> bool {
        let own = &self.configurations.current;
        let mut others = theirs.quorum_addresses.iter().filter(|(id, _)| **id != sender);
        // An interrupted first synchronization leaves only a leader's data, and no ensemble id.
        let last = self.log.last();
        let is_unfinished_copy = self.epochs.current == Epoch(0) && last.is_from_ensemble();
        own.version > Zxid::ZERO
            && last > Zxid::ZERO
            && !is_unfinished_copy
            && others.all(|(id, address)| own.quorum_addresses.get(id) != Some(address))
    }
}
