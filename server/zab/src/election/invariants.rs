//! The conditions that a looking server meets between two inputs.

use super::{EARLY_LINKS_MAX, Looking};
use crate::message::ServerState;
use crate::server::Server;
use crate::zxid::Zxid;

impl Looking {
    /// Checks the state of the election. It does nothing in a release build.
    pub(crate) fn assert_invariants(&self, server: &Server) {
        debug_assert!(!server.is_serving(), "a looking server serves no clients");
        debug_assert!(
            self.first_round <= server.round,
            "an election does not return to older rounds"
        );
        debug_assert!(self.proposal >= self.initial, "a server adopts only better votes");
        debug_assert!(
            self.finalize_at.is_none() || self.has_candidate(),
            "the finalize wait runs only for a candidate"
        );
        debug_assert!(self.early_links.len() <= EARLY_LINKS_MAX, "the early links are bounded");
        debug_assert!(
            self.awaited_since.is_none() || self.early_links.values().any(Option::is_some),
            "a voter that waits for this server to lead has an early link"
        );
        for id in self.received.keys().chain(self.settled.keys()) {
            debug_assert_ne!(*id, server.id(), "a server does not count its own vote twice");
            debug_assert!(server.configurations.is_member(*id), "only votes of members are kept");
        }
        for other in self.received.values().filter(|it| it.state == ServerState::Looking) {
            debug_assert_eq!(other.round, server.round, "a looking vote counts only in its round");
            debug_assert!(other.vote.zxid >= Zxid::ZERO, "a vote without weight is not counted");
            debug_assert!(server.may_support_any(), "a server without a vote counts no votes");
        }
        debug_assert!(
            self.settled.values().all(|other| other.state != ServerState::Looking),
            "a looking server does not count as settled"
        );
    }
}
