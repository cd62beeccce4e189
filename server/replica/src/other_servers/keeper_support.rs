//! Which servers have Keeper's extensions.
//!
//! A leader sees that in each learner's handshake, and tells its learners with each lease. The next
//! leader therefore knows it also of a server that is down.

use std::collections::BTreeSet;

use bytes::{Buf as _, Bytes};
use zab::{Capabilities, Ensemble, ServerId};

use crate::io::KeeperStatus;

#[derive(Debug, Default)]
pub(crate) struct KeeperSupport {
    /// The servers that had the extensions when a leader last saw them.
    servers: BTreeSet<ServerId>,
    /// The status that the tree and the log have.
    pub(crate) status: Option<KeeperStatus>,
}

impl KeeperSupport {
    /// Updates the servers from a leader's own links.
    pub(crate) fn observe(
        &mut self,
        leader: ServerId,
        learners: &[(ServerId, Capabilities)],
        ensemble: &Ensemble,
    ) {
        self.servers.retain(|id| ensemble.is_member(*id));
        for (id, capabilities) in learners {
            match capabilities.contains(Capabilities::KEEPER) {
                true => self.servers.insert(*id),
                false => self.servers.remove(id),
            };
        }
        self.servers.insert(leader);
    }

    /// Encodes the servers for a lease.
    pub(crate) fn encode(&self) -> Bytes {
        self.servers.iter().flat_map(|id| id.0.to_be_bytes()).collect()
    }

    /// Replaces the servers with those in a lease.
    pub(crate) fn adopt(&mut self, mut encoded: &[u8]) {
        self.servers = std::iter::from_fn(|| encoded.try_get_u64().ok()).map(ServerId).collect();
    }

    /// Returns a voter that is not known to have the extensions.
    pub(crate) fn lacking_voter(&self, ensemble: &Ensemble) -> Option<ServerId> {
        ensemble.voters().difference(&self.servers).next().copied()
    }
}
