//! What the layer above contributes to fast failover, and what it must take from it.

use super::{QuorumPeer, Role};
use crate::io::LinkId;
use crate::zxid::Millis;

impl QuorumPeer {
    /// Records that a packet outside the Zab protocol arrived on `link`. Heartbeats may be queued
    /// behind many such packets.
    pub fn on_link_activity(&mut self, link: LinkId) {
        match &mut self.role {
            Role::Standalone | Role::Looking(_) => {}
            Role::Following(following) => following.on_link_activity(link),
            Role::Leading(leading) => leading.on_link_activity(link),
        }
    }

    /// Whether this server may be cut off from a quorum that elects another leader. A client that
    /// connects to it could then wait until `syncLimit`.
    #[must_use]
    pub fn may_be_cut_off(&self) -> bool {
        let server = &self.server;
        match &self.role {
            Role::Standalone | Role::Looking(_) => false,
            Role::Following(_) => server.failover.suspects_leader,
            Role::Leading(leading) => {
                server.failover.timeout.is_enabled()
                    && server.failover.is_supported_by_all(&server.configurations)
                    && !leading.hears_quorum(server)
            }
        }
    }

    /// Like [`Self::may_be_cut_off`], but only where a quorum could replace the leader before
    /// `syncLimit`. Otherwise no other server can serve this one's clients any better.
    #[must_use]
    pub fn is_without_quorum(&self) -> bool {
        self.may_be_cut_off()
            && self.server.failover.is_supported_by_all(&self.server.configurations)
    }

    /// Whether this leader and the learners on the links that have responded are a quorum.
    #[must_use]
    pub fn is_quorum_with(&self, has_responded: impl Fn(LinkId) -> bool) -> bool {
        let Role::Leading(leading) = &self.role else { return false };
        leading.is_quorum_with(&self.server, |progress| has_responded(progress.link))
    }

    /// Returns for how long a leader may be silent without being replaced.
    #[must_use]
    pub fn tolerated_silence_ms(&self) -> u64 {
        let failover = &self.server.failover;
        if failover.timeout.is_enabled()
            && failover.is_supported_by_all(&self.server.configurations)
        {
            failover.timeout.current_ms()
        } else {
            self.server.config.sync_limit_ms()
        }
    }

    /// Returns the time from which a leader counts the timeouts of sessions that it has not heard
    /// from. It is later than `now` while a leader that was replaced early may still serve them.
    #[must_use]
    pub fn session_timeouts_start(&self, now: Millis) -> Millis {
        now.max(self.server.failover.session_grace_until())
    }
}
