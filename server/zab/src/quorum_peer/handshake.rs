//! Tells the layer above how far the handshakes between a leader and its learners have come.

use super::{QuorumPeer, Role};
use crate::capabilities::Capabilities;
use crate::ensemble::ServerId;
use crate::io::{LinkId, Phase};
use crate::zxid::Zxid;

impl QuorumPeer {
    /// Returns the id of the learner on `link`, if this leader is waiting for its ACKEPOCH.
    #[must_use]
    pub fn promising_learner(&self, link: LinkId) -> Option<ServerId> {
        if let Role::Leading(leading) = &self.role { leading.promising_learner(link) } else { None }
    }

    /// Returns the id of the learner on `link`, if this leader has sent it UPTODATE.
    #[must_use]
    pub fn up_to_date_learner(&self, link: LinkId) -> Option<ServerId> {
        let Role::Leading(leading) = &self.role else { return None };
        leading.up_to_date_learner(link)
    }

    /// Whether this server is a leader to whose epoch a quorum has promised.
    #[must_use]
    pub fn has_promised_quorum(&self) -> bool {
        matches!(&self.role, Role::Leading(leading) if leading.phase() != Phase::Discovery)
    }

    /// Returns the capabilities that this learner shares with its leader.
    #[must_use]
    pub fn leader_capabilities(&self) -> Capabilities {
        let Role::Following(following) = &self.role else { return Capabilities::NONE };
        following.capabilities()
    }

    /// Sets whether the recovered data has an ensemble id. If so, its first leader must prove that
    /// it continues this data, even if that leader is Apache ZooKeeper.
    pub fn set_has_ensemble_id(&mut self, has_id: bool) {
        self.server.has_ensemble_id = has_id;
    }

    /// Finds the last transaction that changes a znode, which decides what a leader may replace.
    /// `initial` is the zxid of the state machine, if none of its znodes was ever changed.
    pub fn find_last_change(&mut self, initial: Option<Zxid>, is_change: fn(&[u8]) -> bool) {
        self.server.find_last_change(initial, is_change);
    }

    /// Records that the next packet is a snapshot with the znodes of this server's whole log.
    pub fn on_equal_snapshot(&mut self) {
        if let Role::Following(following) = &mut self.role {
            following.has_equal_snapshot = true;
        }
    }

    /// Whether this learner waits for the history of a leader that may belong to another ensemble.
    #[must_use]
    pub fn awaits_unproven_history(&self) -> bool {
        matches!(&self.role, Role::Following(following) if following.awaits_unproven_history())
    }

    /// Returns the learners of this leader, each with the capabilities that both have.
    #[must_use]
    pub fn learner_capabilities(&self) -> Vec<(ServerId, Capabilities)> {
        let Role::Leading(leading) = &self.role else { return Vec::new() };
        leading.learner_capabilities()
    }

    /// Returns the capabilities that this leader shares with the learner on `link`.
    #[must_use]
    pub fn link_capabilities(&self, link: LinkId) -> Capabilities {
        let Role::Leading(leading) = &self.role else { return Capabilities::NONE };
        leading.link_capabilities(link)
    }

    /// Returns the id of this learner's leader, if `link` leads to it.
    #[must_use]
    pub fn leader_on(&self, link: LinkId) -> Option<ServerId> {
        let Role::Following(following) = &self.role else { return None };
        (following.link() == link).then(|| following.leader())
    }
}
