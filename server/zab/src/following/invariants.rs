//! The conditions that a learner meets between two inputs, and when it starts to serve.

use std::collections::VecDeque;

use super::{BufferedProposal, Following, Stage};
use crate::io::MemberStatus;
use crate::server::Server;

impl Following {
    /// Checks the state of the learner. It does nothing in a release build.
    pub(crate) fn assert_invariants(&self, server: &Server) {
        debug_assert_eq!(
            server.vote.leader, self.leader,
            "a learner reports the leader it follows"
        );
        debug_assert_eq!(
            server.is_serving(),
            matches!(self.stage, Stage::Broadcast { .. }),
            "a learner serves clients exactly in the broadcast phase"
        );
        let must_leave = self.leader_disconnected || self.successor.is_some();
        debug_assert!(
            !must_leave || self.has_undelivered_change(server),
            "a learner stays with a former leader only to deliver a reconfiguration"
        );
        debug_assert!(
            server.failover.suspects_leader || self.monitor.agreeing.is_empty(),
            "pre-votes count only during the suspicion in which they arrived"
        );
        debug_assert!(
            !self.monitor.agreeing.contains(&server.id()),
            "a learner counts its own pre-vote only while its vote has weight"
        );
        self.assert_epochs(server);
        match &self.stage {
            Stage::Receiving { buffered }
            | Stage::Adopting { buffered, .. }
            | Stage::Adopted { buffered, .. } => self.assert_buffered(server, buffered),
            Stage::Broadcast { acked } => {
                server.assert_broadcast_invariants(self.epoch);
                debug_assert_eq!(
                    *acked,
                    server.log.durable(),
                    "no durable entry waits for its ACK"
                );
                let reported = match server.member_status() {
                    MemberStatus::Following { leader, epoch, .. } => Some((leader, epoch)),
                    MemberStatus::Looking | MemberStatus::Leading { .. } => None,
                };
                debug_assert_eq!(
                    reported,
                    Some((self.leader, self.epoch)),
                    "the member status names the leader and its epoch"
                );
            }
            _ => {}
        }
    }

    fn assert_epochs(&self, server: &Server) {
        let saved = server.durable_epochs();
        match self.stage {
            Stage::Pausing { .. } | Stage::Dialing | Stage::AwaitingEpoch => {}
            Stage::Promising { .. } => {
                debug_assert_eq!(server.epochs.accepted, self.epoch, "the promise is being saved");
            }
            Stage::AwaitingPlan | Stage::Receiving { .. } | Stage::Adopting { .. } => {
                debug_assert_eq!(saved.accepted, self.epoch, "history follows a durable promise");
            }
            Stage::Adopted { .. } | Stage::Broadcast { .. } => {
                debug_assert_eq!(saved.current, self.epoch, "an acknowledged epoch is durable");
            }
        }
    }

    fn assert_buffered(&self, server: &Server, buffered: &VecDeque<BufferedProposal>) {
        let Some(first) = buffered.front() else {
            debug_assert_eq!(self.buffered_bytes, 0, "an empty proposal buffer counts no bytes");
            return;
        };
        debug_assert!(first.zxid.follows(server.log.last()), "buffered proposals continue the log");
        debug_assert!(
            !first.committed || !matches!(self.stage, Stage::Receiving { .. }),
            "a proposal that is committed before NEWLEADER is in the log"
        );
    }

    /// Checks that the log is the adopted history, and that `buffered` can be appended to it.
    pub(super) fn assert_ready_to_serve(
        &self,
        server: &Server,
        buffered: &VecDeque<BufferedProposal>,
    ) {
        let log = &server.log;
        assert!(log.is_settled(), "a learner starts to serve only when its whole log is durable");
        assert_eq!(log.delivered(), log.last(), "a learner applies its history before it serves");
        debug_assert_eq!(
            self.buffered_bytes,
            buffered.iter().map(|it| it.payload.len()).sum::<usize>(),
            "the buffer's byte count is the size of its proposals"
        );
        debug_assert!(
            buffered.iter().skip_while(|earlier| earlier.committed).all(|later| !later.committed),
            "buffered proposals are committed in order"
        );
    }
}
