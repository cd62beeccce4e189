//! Lets the exhaustive check reset parts of a looking server's state.

use super::Server;
use crate::election_backoff::ElectionBackoff;
use crate::rejoin_backoff::RejoinBackoff;
use crate::{Epoch, Vote, Zxid};

impl Server {
    /// Restarts the statistics and the ids of saves and links. A looking server holds no such id.
    pub(crate) fn reset_counters(&mut self) {
        self.saves_requested = self.saves_pending.len() as u64;
        self.links_dialed = 0;
        self.elections = 0;
        self.election_ms = 0;
    }

    /// Resets the state that affects only when an election ends and which server wins it.
    pub(crate) fn reset_election(&mut self) {
        self.round = 0;
        self.hand_off = None;
        self.backoff = ElectionBackoff::default();
        self.rejoin = RejoinBackoff::default();
        self.vote = Vote { epoch: Epoch(0), zxid: Zxid(-1), leader: self.id() };
        self.stepped_down_for.clear();
    }
}
