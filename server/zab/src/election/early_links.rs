//! Holds the links of learners that have decided for this server before it has decided itself.
//!
//! Each link keeps its first packet. The leader's role takes the links over if this server wins.

use super::{EARLY_LINKS_MAX, Looking};
use crate::ensemble::Membership;
use crate::io::{LinkId, Output};
use crate::message::Message;
use crate::server::{Server, close};
use crate::zxid::Millis;

impl Looking {
    pub(crate) fn on_link_accepted(
        &mut self,
        server: &Server,
        link: LinkId,
        outputs: &mut Vec<Output>,
    ) {
        if server.lacks_required_history() {
            close(link, "another voter has a better history than this server", outputs);
        } else if !server.may_support_any() {
            // The learner decided before a restart. It would report no history while it waits.
            close(link, "this server cannot vote yet", outputs);
        } else if server.sync_wait.abstains {
            close(link, "this server waits for its disk before it votes", outputs);
        } else if server.abstains() || server.declines_leadership() {
            close(
                link,
                "this server failed to establish leadership and is backing off from elections",
                outputs,
            );
        } else if self.early_links.len() < EARLY_LINKS_MAX {
            self.early_links.insert(link, None);
        } else {
            close(link, "too many quorum connections while no leader is elected", outputs);
        }
    }

    pub(crate) fn on_link_down(&mut self, link: LinkId) {
        self.forget_link(link);
    }

    /// Forgets an early link. Returns whether it existed.
    fn forget_link(&mut self, link: LinkId) -> bool {
        let was_there = self.early_links.remove(&link).is_some();
        if self.early_links.values().all(Option::is_none) {
            self.awaited_since = None;
        }
        was_there
    }

    pub(crate) fn on_refuse(&mut self, link: LinkId, reason: &str, outputs: &mut Vec<Output>) {
        if self.forget_link(link) {
            close(link, reason, outputs);
        }
    }

    pub(crate) fn on_message(
        &mut self,
        now: Millis,
        link: LinkId,
        message: Message,
        outputs: &mut Vec<Output>,
    ) {
        match self.early_links.get_mut(&link) {
            Some(slot @ None) => {
                if matches!(message, Message::LearnerInfo { membership: Membership::Voter, .. }) {
                    self.awaited_since.get_or_insert(now);
                }
                *slot = Some(message);
            }
            Some(Some(_)) => {
                self.forget_link(link);
                close(link, "the learner sent a second packet before LEADERINFO", outputs);
            }
            None => {}
        }
    }
}
