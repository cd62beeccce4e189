//! The leader's part in elections: it helps looking servers to find it.

use super::{Leading, Stage};
use crate::ensemble::ServerId;
use crate::io::Output;
use crate::message::{Notification, ServerState};
use crate::server::{Server, Transition, next_round};
use crate::vote::{StateSummary, Vote};
use crate::zxid::{Epoch, Millis, Zxid};

impl Leading {
    /// Notifies the unconnected voters, which may still be looking, that this server leads. It is
    /// sent only when the state changes; [`Leading::prompt_looking_voters`] explains why.
    pub(super) fn announce(&self, server: &Server, outputs: &mut Vec<Output>) {
        for voter in server.configurations.voters() {
            if voter != server.id() && !self.learners.contains(voter) {
                let notification = Box::new(server.settled_notification());
                outputs.push(Output::Notify { to: voter, notification });
            }
        }
    }

    /// Responds to an election notification and records whether the sender is looking.
    pub(crate) fn on_notification(
        &mut self,
        server: &mut Server,
        now: Millis,
        from: ServerId,
        notification: &Notification,
        outputs: &mut Vec<Output>,
    ) -> Option<Transition> {
        server.respond_as_settled(now, from, notification, outputs);
        self.check_for_later_leader(server, from, notification);
        // Two kinds of voters are never prompted. One without a database adopts no vote, and a
        // message would only delay its next resend. One with an empty history adopts any vote. It
        // may have lost what a later leader committed with its help, so it must see the other votes
        // before it gives this server a quorum.
        let history =
            StateSummary { current: notification.vote.epoch, last: notification.vote.zxid };
        let empty_history = StateSummary { current: Epoch(0), last: Zxid::ZERO };
        let is_looking = notification.state == ServerState::Looking
            && history > empty_history
            && server.configurations.is_voter(from)
            && from != server.id();
        if is_looking {
            self.looking_voters.insert(from, notification.round);
        } else {
            self.looking_voters.remove(&from);
        }
        // The voters that elected this server have changed to a better vote, and will not connect.
        let has_lost = self.stage == Stage::Gathering
            && notification.state == ServerState::Leading
            && notification.round >= server.round
            && notification.vote > server.vote
            && server.configurations.is_voter(from);
        (has_lost || self.has_lost_electors(server, from, notification)).then_some(Transition::Look)
    }

    /// Whether this prospective leader needs `from`, which has restarted without a vote since the
    /// election. That voter waits for a history, which only a looking server reports.
    fn has_lost_electors(&self, server: &mut Server, from: ServerId, heard: &Notification) -> bool {
        let asks =
            heard.vote.zxid < Zxid::ZERO && heard.history.is_some_and(|it| it.wants_response);
        if self.stage == Stage::Broadcast || !asks || !server.election_participants.contains(&from)
        {
            return false;
        }
        server.election_participants.retain(|id| *id != from);
        let mut remaining = server.configurations.voters();
        remaining.retain(|id| {
            *id == server.id()
                || server.election_participants.contains(id)
                || (*id != from && self.learners.contains(*id))
        });
        !server.configurations.is_quorum(&remaining)
    }

    /// Sends each looking voter a LOOKING vote for this server, in the round after the voter's own.
    ///
    /// The new round makes the voter broadcast again. A LEADING notification would not: a looking
    /// Apache ZooKeeper server resends only after a period without any message, up to a minute.
    /// Repeated notifications would keep it from ever querying the followers, whose votes it also
    /// needs. If two servers are a quorum, its own vote and this one already decide the election.
    pub(super) fn prompt_looking_voters(&mut self, server: &Server, outputs: &mut Vec<Output>) {
        let learners = &self.learners;
        self.looking_voters.retain(|id, _| !learners.contains(*id));
        let vote = Vote { epoch: self.epoch, zxid: server.log.last(), leader: server.id() };
        for (id, round) in &self.looking_voters {
            let round = next_round(*round);
            let notification = Box::new(server.notification(ServerState::Looking, vote, round));
            outputs.push(Output::Notify { to: *id, notification });
        }
    }
}
