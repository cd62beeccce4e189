//! What a leader's layer above must know about the followers that commit early.

use super::{QuorumPeer, Role};
use crate::confirmation::ConfirmationRound;
use crate::io::LinkId;

impl QuorumPeer {
    /// Whether the learner on `link` may commit a proposal before this leader has sent its COMMIT.
    #[must_use]
    pub fn commits_early(&self, link: LinkId) -> bool {
        matches!(&self.role, Role::Leading(leading) if leading.commits_early(link))
    }

    /// Like [`Self::is_confirmed`], for a `sync` that the learner on `link` has forwarded. If that
    /// learner is a voter, it need not respond to the round.
    #[must_use]
    pub fn is_confirmed_with(&self, round: ConfirmationRound, link: LinkId) -> bool {
        let Role::Leading(leading) = &self.role else { return false };
        leading.is_confirmed_with(&self.server, round, link)
    }
}
