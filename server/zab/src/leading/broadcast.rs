//! Phase 3 on the leader: proposes transactions, and commits those that a quorum has on disk.

use bytes::Bytes;

use super::{Leading, Stage};
use crate::io::Output;
use crate::server::Server;
use crate::zxid::{Millis, Zxid};

impl Leading {
    /// Commits, in order, the transactions that a quorum has on disk.
    pub(super) fn commit(&mut self, server: &mut Server, now: Millis, outputs: &mut Vec<Output>) {
        assert_eq!(self.stage, Stage::Broadcast, "only an established leader commits proposals");
        while server.log.committed() < server.log.last() {
            let acked = self.learners.quorum_acked(server, server.log.durable());
            let change = server.configurations.next.as_ref().map(|next| next.version);
            // A reconfiguration has commit packets of its own, so `end` stops before it.
            let mut end = server.log.committed();
            let mut activated = None;
            for entry in server.log.entries_after(end).take_while(|entry| entry.zxid <= acked) {
                assert!(
                    entry.zxid.follows(end),
                    "commit of {} leaves a gap after {end}",
                    entry.zxid
                );
                if change == Some(entry.zxid) {
                    if !self.must_delay_activation(server, entry) {
                        activated = Some(entry);
                    }
                    break;
                }
                end = entry.zxid;
            }
            self.learners.send_commits(&server.log, end, outputs);
            if let Some(entry) = activated {
                end = entry.zxid;
                let leader = self.successor.unwrap_or(server.id());
                self.learners.send_activation(leader, end, &entry.payload, outputs);
            }
            debug_assert!(
                end == server.log.committed() || self.learners.is_durable_on_quorum(server, end),
                "a transaction is committed only when a quorum has it on disk"
            );
            if end > server.log.committed() {
                self.committed_at = now;
            }
            server.commit(end, outputs);
            if change != Some(end) {
                break;
            }
            debug_assert_eq!(
                server.configurations.current.version, end,
                "the commit of a reconfiguration activates it"
            );
            self.transfer_if_reconfigured(server, now);
            // Later transactions need only a quorum of the new configuration, so recompute it.
        }
        server.log.deliver_committed(outputs);
    }

    /// Returns the zxid of the next proposal, or `None` if proposals are not accepted now.
    pub(crate) fn next_zxid(&self, server: &Server) -> Option<Zxid> {
        if self.stage != Stage::Broadcast || self.transfer.is_some() || self.restrictions.is_paused
        {
            return None;
        }
        let last = server.log.last();
        let counter = if last.epoch() == self.epoch { last.counter() } else { 0 };
        (counter < server.config.epoch_length_max).then(|| Zxid::new(self.epoch, counter + 1))
    }

    /// Sends a proposal before it is durable locally, so that all disks write in parallel.
    pub(crate) fn propose(
        &mut self,
        server: &mut Server,
        payload: Bytes,
        outputs: &mut Vec<Output>,
    ) -> Zxid {
        let zxid =
            self.next_zxid(server).expect("only a leader in the broadcast phase may propose");
        assert_eq!(server.epochs.accepted, self.epoch, "a proposing leader has no later promise");
        self.learners.send_proposal(zxid, &payload, outputs);
        server.append(zxid, payload, outputs);
        zxid
    }
}
