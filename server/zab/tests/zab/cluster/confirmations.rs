//! Leadership confirmations, and the check that none is stale.

use zab::{ConfirmationRound, Epoch, MemberStatus, ServerId};

use super::Cluster;
use crate::awaited::Awaited;

impl Cluster {
    /// Asks a leader to confirm its leadership.
    pub(crate) fn confirm(&mut self, id: ServerId) -> Option<ConfirmationRound> {
        let newest = self.servers.values().filter_map(|it| epoch(it.member_status)).max()?;
        let mut outputs = Vec::new();
        let round = self.server(id).peer.as_mut()?.confirm_leadership(&mut outputs)?;
        let status = self.servers[&id].member_status;
        self.confirmations.push(Awaited { id, round, status, newest });
        self.execute(id, outputs);
        Some(round)
    }

    /// Traces and checks the confirmations that are complete.
    pub(super) fn check_confirmations(&mut self) {
        self.confirmations.retain(|Awaited { id, round, status, newest }| {
            let server = &self.servers[id];
            let Some(peer) = server.peer.as_ref().filter(|_| server.member_status == *status)
            else {
                return false;
            };
            let is_confirmed = peer.is_confirmed(*round);
            if is_confirmed {
                assert_eq!(epoch(*status), Some(*newest), "s{id} confirms a stale leadership");
                self.trace.push(format!("s{id} confirmed round {}", round.0));
            }
            !is_confirmed
        });
    }
}

fn epoch(status: MemberStatus) -> Option<Epoch> {
    match status {
        MemberStatus::Looking => None,
        MemberStatus::Leading { epoch } | MemberStatus::Following { epoch, .. } => Some(epoch),
    }
}
