//! Detects a silent leader, and leaves it once a quorum has lost it too.
//!
//! A learner that serves clients sends a heartbeat in every interval, and the leader echoes it.
//! Before that, the link may be silent while a disk is written, so the learner queries the leader's
//! election port instead.
//!
//! After the failure timeout the learner *suspects* the leader. It keeps following and serving, and
//! asks the voters in every interval whether they have lost the leader too. This is the *pre-vote*.
//! A server whose own link is bad finds no quorum, and therefore disturbs no other server.

use super::{Following, PacketResult, Stage};
use crate::capabilities::Capabilities;
use crate::ensemble::ServerId;
use crate::io::{FailoverEvent, LinkId, Output};
use crate::message::{Message, Notification, ServerState};
use crate::server::{Server, Transition, send};
use crate::violation::LeaderViolation;
use crate::zxid::{Millis, Zxid};

/// The number of silent intervals after which a learner that does not serve yet queries its leader.
/// Most handshakes are over sooner.
const QUERY_AFTER_INTERVALS: u64 = 2;

/// For how many intervals packets do not count after the leader has reported missing heartbeats.
/// The leader repeats that report in each of its intervals, which may be late.
const ONE_WAY_INTERVALS: u64 = 3;

impl Following {
    pub(crate) fn on_link_activity(&mut self, link: LinkId) {
        if link == self.link {
            self.monitor.on_data();
        }
    }

    fn is_serving(&self) -> bool {
        matches!(self.stage, Stage::Broadcast { .. })
    }

    fn sends_heartbeats(&self) -> bool {
        self.is_serving()
            && self.capabilities.contains(Capabilities::HEARTBEATS)
            && !self.leader_disconnected
    }

    /// Whether a working leader would be heard in every interval.
    fn expects_responses(&self, server: &Server) -> bool {
        if self.is_serving() {
            // The link is not read while the disk is behind.
            self.sends_heartbeats() && !server.is_disk_behind()
        } else {
            server.failover.is_supported_by(self.leader) == Some(true)
        }
    }

    /// Handles the leader's echo of a heartbeat, or its report that heartbeats are missing.
    pub(super) fn on_heartbeat(
        &mut self,
        server: &mut Server,
        now: Millis,
        sent_at: Option<Millis>,
    ) -> PacketResult {
        if !self.capabilities.contains(Capabilities::HEARTBEATS) {
            return Err(LeaderViolation::UnexpectedHeartbeat);
        }
        let monitor = &mut self.monitor;
        let Some(sent_at) = sent_at else {
            monitor.one_way_intervals = ONE_WAY_INTERVALS;
            return Ok(());
        };
        monitor.one_way_intervals = 0;
        monitor.silent_intervals = 0;
        // Measure one heartbeat per round trip. The echoes that queued up during an outage would
        // otherwise look like delays of every length.
        if sent_at >= monitor.measured_at {
            monitor.measured_at = now;
            server.failover.timeout.observe(now, now.since(sent_at));
        }
        Ok(())
    }

    /// Sends a heartbeat and checks the leader, once per interval.
    pub(super) fn monitor_leader(
        &mut self,
        server: &mut Server,
        now: Millis,
        outputs: &mut Vec<Output>,
    ) -> Option<Transition> {
        if !self.monitor.timer.fire(&mut server.failover.timeout, now) {
            return None;
        }
        if self.sends_heartbeats() {
            send(self.link, Message::Heartbeat { sent_at: Some(now) }, outputs);
        }
        if !self.expects_responses(server) {
            self.monitor.silent_intervals = 0;
        }
        self.end_suspicion_after_contact(server, outputs);
        self.monitor.served_intervals += u64::from(self.is_serving());
        self.monitor.one_way_intervals = self.monitor.one_way_intervals.saturating_sub(1);
        self.monitor.silent_intervals += 1;
        if server.failover.suspects_leader
            || server.failover.timeout.is_exceeded_by(self.monitor.silent_intervals)
        {
            self.ask_voters(server, outputs);
            return self.leave_if_quorum_agrees(server, now, outputs);
        }
        if !self.is_serving() && self.monitor.silent_intervals >= QUERY_AFTER_INTERVALS {
            query(server, self.leader, outputs);
        }
        None
    }

    fn ask_voters(&self, server: &mut Server, outputs: &mut Vec<Output>) {
        let is_first = !server.failover.suspects_leader;
        server.failover.suspects_leader = true;
        if is_first {
            let leader = self.leader;
            let silent_ms = self.silent_ms(server);
            server.failover.report(FailoverEvent::LeaderSuspected { leader, silent_ms }, outputs);
        }
        for voter in server.configurations.voters() {
            // A voter without pre-votes is asked once, because it may have been upgraded. Repeated
            // messages would keep a looking Apache ZooKeeper server from resending its vote.
            let may_respond = is_first || server.failover.is_supported_by(voter) != Some(false);
            if voter != server.id() && may_respond {
                query(server, voter, outputs);
            }
        }
    }

    fn silent_ms(&self, server: &Server) -> u64 {
        server.failover.timeout.intervals_ms(self.monitor.silent_intervals)
    }

    fn end_suspicion_after_contact(&mut self, server: &mut Server, outputs: &mut Vec<Output>) {
        if self.monitor.silent_intervals == 0 && server.failover.suspects_leader {
            server.failover.suspects_leader = false;
            self.monitor.agreeing.clear();
            server.failover.report(FailoverEvent::LeaderRecovered { leader: self.leader }, outputs);
        }
    }

    /// Counts a notification as a sign of the leader's life, or as a pre-vote.
    pub(crate) fn on_pre_vote(
        &mut self,
        server: &mut Server,
        now: Millis,
        from: ServerId,
        notification: &Notification,
        outputs: &mut Vec<Output>,
    ) -> Option<Transition> {
        if from == self.leader && !self.is_serving() {
            self.monitor.silent_intervals = 0;
        }
        self.end_suspicion_after_contact(server, outputs);
        if !server.failover.suspects_leader
            || from == server.id()
            || !server.configurations.is_voter(from)
        {
            return None;
        }
        if has_lost(self.leader, notification) {
            self.monitor.agreeing.insert(from);
        } else {
            self.monitor.agreeing.remove(&from);
        }
        self.leave_if_quorum_agrees(server, now, outputs)
    }

    fn leave_if_quorum_agrees(
        &self,
        server: &mut Server,
        now: Millis,
        outputs: &mut Vec<Output>,
    ) -> Option<Transition> {
        debug_assert!(
            server.failover.suspects_leader,
            "a learner abandons only a suspected leader"
        );
        let own = server.may_vote().then_some(server.id());
        let agreeing = self.monitor.agreeing.iter().chain(&own);
        if !server.configurations.is_quorum(agreeing) {
            return None;
        }
        if server.has_vote() && !server.failover.is_supported_by_all(&server.configurations) {
            return None;
        }
        let leader = self.leader;
        let silent_ms = self.silent_ms(server);
        let failover = &mut server.failover;
        failover.on_abandoned(leader, Millis(now.0.saturating_sub(silent_ms)));
        failover.extend_session_grace(self.last_received_at.plus(server.config.sync_limit_ms()));
        // Taking over may keep every new leader busy for longer than the timeout. Without a longer
        // timeout, no leader would last.
        let heard_for = self.monitor.served_intervals.saturating_sub(self.monitor.silent_intervals);
        if !failover.timeout.is_exceeded_by(heard_for) {
            failover.timeout.double(now);
        }
        failover.report(FailoverEvent::LeaderAbandoned { leader, silent_ms }, outputs);
        self.leave("a quorum has lost contact with the leader", outputs);
        Some(Transition::Look)
    }
}

/// Sends this server's state to `to`, and requests a response.
fn query(server: &Server, to: ServerId, outputs: &mut Vec<Output>) {
    let mut notification = Box::new(server.settled_notification());
    if let Some(pre_vote) = &mut notification.pre_vote {
        pre_vote.wants_response = true;
    }
    outputs.push(Output::Notify { to, notification });
}

/// Whether the sender of `notification` has lost `leader`, and can help to replace it.
fn has_lost(leader: ServerId, notification: &Notification) -> bool {
    notification.pre_vote.is_some_and(|pre_vote| match notification.state {
        ServerState::Looking => notification.vote.zxid >= Zxid::ZERO,
        ServerState::Following | ServerState::Leading | ServerState::Observing => {
            pre_vote.suspects || notification.vote.leader != leader
        }
    })
}
