//! The leader's part of early commits, by which a write through a follower takes one round trip.
//!
//! Suppose that the leader of three voters has synced 1:5. It *announces* that zxid to both
//! followers, and each commits it as soon as its own disk has it too.
//!
//! A follower can therefore have committed more than its leader. A voter that reconnects is
//! synchronized only up to the leader's committed zxid, which could remove a copy that such a
//! commit has counted. So it waits until the leader has committed everything that it had announced
//! at the voter's ACKEPOCH. If that takes too long, the leader steps down: the next one adopts its
//! whole log.

use super::Leading;
use crate::ensemble::ServerId;
use crate::io::{FailoverEvent, LinkId, Output};
use crate::progress::Progress;
use crate::server::{Server, Transition};
use crate::zxid::{Millis, Zxid};

impl Leading {
    /// Tells the followers which proposals lack only their own sync.
    pub(super) fn announce_commits(&mut self, server: &Server, outputs: &mut Vec<Output>) {
        // A reconfiguration has commit packets of its own, and changes the quorums after it.
        let end = match &server.configurations.next {
            Some(next) => server.log.newest_up_to(Zxid(next.version.0 - 1)).unwrap_or(Zxid::ZERO),
            None => server.log.last(),
        };
        if server.log.committed() < end {
            let sent = self.learners.send_early_commits(server, end, outputs);
            self.announced = self.announced.max(sent);
        }
    }

    /// Returns the highest zxid whose commit, on any server, may have counted the disk of `id`.
    pub(super) fn commits_relying_on(&self, server: &Server, id: ServerId) -> Zxid {
        let announced = self.announced;
        #[cfg(test)]
        let announced = crate::checker::remembered_announcement(announced, server, id);
        if server.configurations.is_voter(id) {
            announced.max(server.log.committed())
        } else {
            server.log.committed()
        }
    }

    /// Steps down if a voter waits for commits that the other disks do not provide.
    pub(super) fn step_down_if_rejoin_is_blocked(
        &mut self,
        server: &mut Server,
        now: Millis,
        outputs: &mut Vec<Output>,
    ) -> Option<Transition> {
        let committed = server.log.committed();
        if self.announced <= committed {
            return None;
        }
        let waiting = self.learners.iter().filter(|it| it.awaits_commit_after(committed));
        let longest = waiting.min_by_key(|it| it.since)?;
        let stalled_ms = now.since(longest.since.max(self.committed_at));
        if self.learners.is_synced_quorum(server, true)
            && stalled_ms < server.failover.timeout.current_ms()
        {
            return None;
        }
        server.failover.report(FailoverEvent::RejoinBlocked { voter: longest.id }, outputs);
        // A leader whose own disk is the obstacle could win the election, and then not lead.
        let is_disk_stalled = server.log.durable().get() < self.announced;
        let transfer = is_disk_stalled.then(|| self.abandon_for_stalled_disk(server)).flatten();
        Some(transfer.unwrap_or(Transition::Look))
    }

    pub(crate) fn commits_early(&self, link: LinkId) -> bool {
        self.learners.find(link).is_some_and(Progress::commits_early)
    }
}
