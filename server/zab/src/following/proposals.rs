//! Handles PROPOSAL and COMMIT on a learner, during synchronization and in the broadcast phase.

use bytes::Bytes;

use super::{BufferedProposal, Following, PacketResult, Stage};
use crate::io::Output;
use crate::server::Server;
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
        let end = buffered
            .as_ref()
            .and_then(|buffered| buffered.back())
            .map_or(server.log.last(), |last| last.zxid);
        match buffered {
            // Skip the duplicate. A leader may start forwarding at or below the zxid of its SNAP.
            Some(_) if zxid <= end => return Ok(()),
            None if zxid <= end => {
                server.avoided_leader = Some((self.leader, self.epoch));
                return Err(LeaderViolation::DuplicateProposal { zxid });
            }
            _ => {}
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
                match buffered.get_mut(buffered.partition_point(|buffered| buffered.committed)) {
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
}
