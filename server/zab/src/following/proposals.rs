//! Handles PROPOSAL, COMMIT and EARLYCOMMIT on a learner, during synchronization and in the
//! broadcast phase.

use bytes::Bytes;

use super::{BufferedProposal, Following, PacketResult, Stage};
use crate::capabilities::Capabilities;
use crate::io::Output;
use crate::server::{AvoidedLeader, Server};
use crate::violation::LeaderViolation;
use crate::zxid::Zxid;

impl Following {
    pub(super) fn on_propose(
        &mut self,
        server: &mut Server,
        zxid: Zxid,
        payload: Bytes,
        outputs: &mut Vec<Output>,
    ) -> PacketResult {
        let buffered = match &mut self.stage {
            Stage::Receiving { buffered }
            | Stage::Adopting { buffered, .. }
            | Stage::Adopted { buffered, .. } => Some(buffered),
            Stage::Broadcast { .. } => None,
            _ => return Err(LeaderViolation::OutOfOrder { packet: "PROPOSAL" }),
        };
        let newest_buffered = buffered.as_ref().and_then(|buffered| buffered.back());
        let end = newest_buffered.map_or(server.log.last(), |proposal| proposal.zxid);
        if zxid <= end {
            if buffered.is_some() {
                // Skip the duplicate. A leader may start forwarding at or below its SNAP's zxid.
                return Ok(());
            }
            server.avoided_leader = Some(AvoidedLeader { id: self.leader, epoch: self.epoch });
            return Err(LeaderViolation::DuplicateProposal { zxid });
        }
        if !zxid.follows(end) || zxid.counter() == 0 || zxid.epoch() > self.epoch {
            return Err(LeaderViolation::ProposalGap { zxid, end });
        }
        match buffered {
            // The learner keeps what is durable, and fetches the rest when it reconnects.
            Some(_) if self.buffered_bytes >= server.config.backlog_bytes_max() => {
                return Err(LeaderViolation::BufferOverflow);
            }
            Some(buffered) => {
                self.buffered_bytes += payload.len();
                buffered.push_back(BufferedProposal { zxid, payload, committed: false });
            }
            None => server.append(zxid, payload, outputs),
        }
        Ok(())
    }

    pub(super) fn on_commit(
        &mut self,
        server: &mut Server,
        zxid: Zxid,
        outputs: &mut Vec<Output>,
    ) -> PacketResult {
        match &mut self.stage {
            Stage::Receiving { buffered } => {
                if zxid <= server.log.last() {
                    return Ok(());
                }
                match buffered.pop_front() {
                    Some(head) if head.zxid == zxid => {
                        self.buffered_bytes -= head.payload.len();
                        server.append(zxid, head.payload, outputs);
                        Ok(())
                    }
                    _ => Err(LeaderViolation::CommitNotOldest { zxid }),
                }
            }
            Stage::Adopting { buffered, .. } | Stage::Adopted { buffered, .. } => {
                if zxid <= server.log.last() {
                    return Ok(());
                }
                // Writing a large snapshot takes long, so the buffer may be too long for a scan.
                let oldest_pending = buffered.partition_point(|proposal| proposal.committed);
                match buffered.get_mut(oldest_pending) {
                    Some(head) if head.zxid == zxid => {
                        head.committed = true;
                        Ok(())
                    }
                    _ => Err(LeaderViolation::CommitNotOldest { zxid }),
                }
            }
            Stage::Broadcast { .. } => {
                let committed = server.log.committed();
                if zxid <= committed {
                    return Ok(());
                }
                if server.log.first_after(committed) != Some(zxid) {
                    return Err(LeaderViolation::CommitNotNext { zxid, committed });
                }
                server.commit(zxid, outputs);
                server.log.deliver_committed(outputs);
                Ok(())
            }
            _ => Err(LeaderViolation::OutOfOrder { packet: "COMMIT" }),
        }
    }

    pub(super) fn on_early_commit(
        &mut self,
        server: &mut Server,
        zxid: Zxid,
        outputs: &mut Vec<Output>,
    ) -> PacketResult {
        let is_expected = matches!(self.stage, Stage::Broadcast { .. })
            && self.capabilities.contains(Capabilities::EARLY_COMMIT)
            && server.log.newest_up_to(zxid) == Some(zxid);
        if !is_expected {
            return Err(LeaderViolation::OutOfOrder { packet: "EARLYCOMMIT" });
        }
        self.announced = zxid;
        self.commit_announced(server, outputs);
        Ok(())
    }

    /// Commits the announced proposals that are on the local disk, and delivers what is committed.
    pub(super) fn commit_announced(&self, server: &mut Server, outputs: &mut Vec<Output>) {
        let zxid = self.announced.min(server.log.durable().get());
        #[cfg(test)]
        let zxid = if crate::checker::Bug::CommitsBeforeSync.is_injected() {
            self.announced
        } else {
            zxid
        };
        if zxid > server.log.committed() {
            server.commit(zxid, outputs);
        }
        server.log.deliver_committed(outputs);
    }
}
