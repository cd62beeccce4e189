//! How a learner reacts to a new configuration or to a change of leader.

use super::{Following, Stage};
use crate::ensemble::ServerId;
use crate::io::Output;
use crate::message::{Notification, ServerState};
use crate::server::{Server, Transition};
use crate::vote::Vote;
use crate::zxid::Zxid;

impl Following {
    /// Leaves the leader if the current configuration changed this server's role, or if its commit
    /// named another leader.
    pub(super) fn leave_if_reconfigured(
        &self,
        server: &Server,
        outputs: &mut Vec<Output>,
    ) -> Option<Transition> {
        if self.has_undelivered_change(server) {
            return None;
        }
        if let Some(leader) = self.successor {
            self.leave("leadership was transferred to another server", outputs);
            let vote = Vote { epoch: self.epoch, zxid: server.log.last(), leader };
            return Some(Transition::Transfer(vote));
        }
        let has_sent_handshake = !matches!(self.stage, Stage::Pausing { .. } | Stage::Dialing);
        if has_sent_handshake && server.membership() != self.handshake_role {
            self.leave("this server's role changed; reconnecting with the new role", outputs);
            return Some(Transition::Look);
        }
        self.leader_disconnected.then_some(Transition::Look)
    }

    /// Whether a committed reconfiguration still waits for the local disk. The client that
    /// requested it may be connected to this server, and must get its response before all clients
    /// are disconnected.
    pub(super) fn has_undelivered_change(&self, server: &Server) -> bool {
        let change = server.configurations.current.version;
        matches!(self.stage, Stage::Broadcast { .. })
            && server.log.delivered() < change
            && change <= server.log.committed()
    }

    /// Switches to another candidate if the prospective leader now votes for a better one. That
    /// candidate may be a voter only in a configuration that this server does not know. Each switch
    /// is to a strictly better vote, so the process terminates.
    pub(crate) fn on_notification(
        &self,
        server: &Server,
        from: ServerId,
        notification: &Notification,
        outputs: &mut Vec<Output>,
    ) -> Option<Transition> {
        let waits =
            matches!(self.stage, Stage::Pausing { .. } | Stage::Dialing | Stage::AwaitingEpoch);
        let wants_another = from == self.leader
            && notification.state == ServerState::Looking
            && notification.vote.leader != from
            && notification.vote > server.vote;
        if !waits || !wants_another {
            return None;
        }
        self.leave("the prospective leader now votes for another server", outputs);
        Some(Transition::Transfer(notification.vote))
    }

    /// Records the leader that COMMITANDACTIVATE or INFORMANDACTIVATE named.
    pub(super) fn on_leader_named(&mut self, leader: ServerId) {
        self.successor = (leader != self.leader).then_some(leader);
    }

    /// Adopts the configuration from NEWLEADER if it is committed. An Apache ZooKeeper leader may
    /// send one that is only proposed. Adopting that would put this server into an ensemble that
    /// may never exist.
    pub(super) fn adopt_offered(
        &mut self,
        server: &mut Server,
        adopted: Zxid,
        outputs: &mut Vec<Output>,
    ) {
        let Some(offered) = self.offered.take() else { return };
        let is_committed = offered.version <= adopted || offered.version.counter() == 0;
        if is_committed {
            server.configure(|configurations| configurations.adopt(offered), outputs);
        }
    }
}
