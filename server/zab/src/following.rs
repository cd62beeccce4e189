//! Phases 1 to 3 on a learner (follower or observer): promise to the epoch, adopt the leader's
//! history, and then log, acknowledge and deliver transactions.
//!
//! The learner makes the history durable, then `currentEpoch`, and only then acknowledges NEWLEADER
//! (ZOOKEEPER-3911, 4643, 4646). Uncommitted proposals that arrive during synchronization are
//! buffered outside the log until UPTODATE (ZOOKEEPER-4394). Their ACKs follow those of NEWLEADER
//! and UPTODATE (ZOOKEEPER-4685).

mod epoch;
mod history;
mod invariants;
mod pre_vote;
mod proposals;
mod reconfiguration;
mod refusal;
mod repetition;
mod reported_version;

use std::collections::VecDeque;

use bytes::Bytes;

use crate::capabilities::{Capabilities, Extensions};
use crate::config::Joiners;
use crate::configuration::Configuration;
use crate::durable::Durable;
use crate::ensemble::{Membership, ServerId};
use crate::io::{LinkId, MemberStatus, Output, Phase};
use crate::leader_monitor::LeaderMonitor;
use crate::message::{Affiliation, Message};
use crate::run::RunKind;
use crate::server::{SaveId, Server, Transition, close, send, send_ack, send_ack_of_epoch};
use crate::violation::LeaderViolation;
use crate::zxid::{Epoch, Epochs, Millis, Zxid};

/// The number of attempts to dial a leader, and the delay between them.
const DIALS_MAX: u32 = 5;
pub(crate) const DIAL_PAUSE_MS: u64 = 100;

/// The result of handling a packet. An error is the reason for closing the link.
type PacketResult = Result<(), LeaderViolation>;

/// The stage of a learner's connection to its leader.
///
/// ```text
/// Pausing ⇄ Dialing → AwaitingEpoch → Promising                    discovery
///                                             ↓
///           Adopted ← Adopting ← Receiving ← AwaitingPlan          synchronization
///              ↓         ↓
///               Broadcast
/// ```
///
/// `Promising` and `Adopting` wait for the local disk, and `Pausing` for a timer. The other stages
/// wait for the leader. `Adopted` is skipped if UPTODATE arrives during `Adopting`.
///
/// The learner returns to `Pausing` if its link fails before LEADERINFO, for at most `DIALS_MAX`
/// dials. It also does so to ask for other history than the leader has planned. Every other failure
/// ends the role, once a committed configuration change has been delivered.
#[derive(Clone, Debug, Hash)]
enum Stage {
    /// A dial failed, and the learner waits before the next attempt.
    Pausing { until: Millis },
    /// The link is not up yet.
    Dialing,
    /// FOLLOWERINFO or OBSERVERINFO was sent.
    AwaitingEpoch,
    /// The promise is being written to disk.
    Promising { save: SaveId, promise_counts: PromiseCounts },
    /// ACKEPOCH was sent. DIFF, TRUNC or SNAP must follow.
    AwaitingPlan,
    /// The leader's history is arriving.
    Receiving { buffered: VecDeque<BufferedProposal> },
    /// NEWLEADER arrived. The history and the epoch are being written to disk.
    Adopting { save: SaveId, buffered: VecDeque<BufferedProposal>, up_to_date: UpToDate },
    /// NEWLEADER was acknowledged.
    Adopted { epochs: Durable<Epochs>, buffered: VecDeque<BufferedProposal> },
    /// The learner is up to date. Transactions up to `acked` need no further ACK.
    Broadcast { acked: Durable<Zxid> },
}

/// Whether the leader may count this server's promise.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum PromiseCounts {
    Yes,
    /// This server promised to the epoch earlier, or it may not support this leader.
    No,
}

/// Whether UPTODATE arrived before the learner acknowledged NEWLEADER.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum UpToDate {
    Awaited,
    Received,
}

/// A proposal that arrived during synchronization and is not in the log yet.
#[derive(Clone, Debug, Hash)]
struct BufferedProposal {
    zxid: Zxid,
    payload: Bytes,
    committed: bool,
}

/// The result of comparing [`Message::Common`] with this server's log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Comparison {
    /// Both logs have the same transaction.
    Equal,
    /// Both servers have that zxid only in a snapshot, as they do after a restore.
    BothInSnapshots,
    /// The transactions differ, but this server's history is disposable.
    Different,
    /// Only one log has the transaction.
    Impossible,
}

/// The newest transaction that both logs can have, and what comparing the two has shown.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct Common {
    zxid: Zxid,
    comparison: Comparison,
}

/// What a learner wants in place of its leader's plan. Each has the last zxid to keep.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Request {
    /// That transaction once more, which proves the leader's history. A snapshot does too.
    Repetition(Zxid),
    /// A snapshot that reaches at least that zxid.
    Snapshot(Zxid),
}

impl Request {
    fn kept(self) -> Zxid {
        let (Self::Repetition(kept) | Self::Snapshot(kept)) = self;
        kept
    }
}

/// The role of a follower or observer.
#[derive(Clone, Debug, Hash)]
pub(crate) struct Following {
    leader: ServerId,
    /// The link of the latest dial. Inputs for earlier links are ignored.
    link: LinkId,
    /// The number of dials so far.
    dials: u32,
    stage: Stage,
    /// The total payload size of the buffered proposals.
    buffered_bytes: usize,
    /// The epoch in LEADERINFO, or zero before that packet.
    epoch: Epoch,
    /// The zxid of the leader's last EARLYCOMMIT.
    announced: Zxid,
    /// When this role started.
    since: Millis,
    /// When the last packet from the leader arrived, other than a heartbeat.
    last_received_at: Millis,
    /// The capabilities that both ends of the link have.
    capabilities: Capabilities,
    /// See [`crate::QuorumPeer::set_yields_election`].
    pub(crate) yields_election: bool,
    monitor: LeaderMonitor,
    /// The role that this server announced in FOLLOWERINFO or OBSERVERINFO.
    handshake_role: Membership,
    /// The configuration that NEWLEADER carried.
    offered: Option<Configuration>,
    /// The next leader, if a reconfiguration named a different one.
    successor: Option<ServerId>,
    /// Whether the leader disconnected after committing a reconfiguration that is not delivered
    /// yet.
    leader_disconnected: bool,
    /// What the learner has asked for, after a TRUNC or DIFF that it cannot perform or verify.
    request: Option<Request>,
    /// Whether the snapshot on this link has the same znodes as this server.
    pub(crate) has_equal_snapshot: bool,
    /// Whether the leader on this link has this server's ensemble id.
    affiliation: Affiliation,
    /// The transaction that was compared on this link.
    common: Option<Common>,
    /// Whether this server has found that the leader lacks its history.
    has_refused: bool,
}

impl Following {
    pub(crate) fn start(
        server: &mut Server,
        leader: ServerId,
        now: Millis,
        outputs: &mut Vec<Output>,
    ) -> Self {
        assert_ne!(leader, server.id(), "a server does not follow itself");
        let link = server.next_link();
        outputs.push(Output::Dial { link, leader, address: server.address_of(leader) });
        Self {
            leader,
            link,
            dials: 1,
            stage: Stage::Dialing,
            buffered_bytes: 0,
            epoch: Epoch(0),
            announced: Zxid::ZERO,
            since: now,
            last_received_at: now,
            capabilities: Capabilities::NONE,
            yields_election: false,
            monitor: LeaderMonitor::new(&server.failover.timeout, now),
            handshake_role: server.membership(),
            offered: None,
            successor: None,
            leader_disconnected: false,
            request: None,
            has_equal_snapshot: false,
            affiliation: Affiliation::Unknown,
            common: None,
            has_refused: false,
        }
    }

    pub(crate) fn leader(&self) -> ServerId {
        self.leader
    }

    pub(crate) fn link(&self) -> LinkId {
        self.link
    }

    pub(crate) fn capabilities(&self) -> Capabilities {
        self.capabilities
    }

    pub(crate) fn phase(&self) -> Phase {
        match self.stage {
            Stage::Pausing { .. }
            | Stage::Dialing
            | Stage::AwaitingEpoch
            | Stage::Promising { .. } => Phase::Discovery,
            Stage::AwaitingPlan
            | Stage::Receiving { .. }
            | Stage::Adopting { .. }
            | Stage::Adopted { .. } => Phase::Synchronization,
            Stage::Broadcast { .. } => Phase::Broadcast,
        }
    }

    /// Returns the time of the next timeout, heartbeat or dial attempt.
    pub(crate) fn wake_at(&self, server: &Server) -> Millis {
        let deadline = self.monitor.timer.or_earlier(self.deadline(server));
        match self.stage {
            Stage::Pausing { until } => until.min(deadline),
            _ => deadline,
        }
    }

    fn deadline(&self, server: &Server) -> Millis {
        match self.stage {
            Stage::Broadcast { .. } => self.last_received_at.plus(server.config.sync_limit_ms()),
            Stage::Pausing { .. } | Stage::Dialing => {
                self.since.plus(server.config.init_limit_ms())
            }
            // Discovery and a long history may each be slow, so every packet restarts the timeout.
            _ => self.last_received_at.plus(server.config.init_limit_ms()),
        }
    }

    pub(crate) fn on_tick(
        &mut self,
        server: &mut Server,
        now: Millis,
        outputs: &mut Vec<Output>,
    ) -> Option<Transition> {
        if server.is_disk_behind() && !matches!(self.stage, Stage::Broadcast { .. }) {
            // The link is not read while the disk is behind, so silence does not mean that the
            // leader is gone. A learner that serves clients must still time out, because their
            // sessions may have expired.
            self.last_received_at = now;
        }
        if now >= self.deadline(server) {
            self.leave("timed out waiting for the leader", outputs);
            return Some(Transition::Look);
        }
        if matches!(self.stage, Stage::Pausing { until } if now >= until) {
            self.link = server.next_link();
            self.dials += 1;
            self.stage = Stage::Dialing;
            let address = server.address_of(self.leader);
            outputs.push(Output::Dial { link: self.link, leader: self.leader, address });
        }
        self.monitor_leader(server, now, outputs)
    }

    /// Closes the link, if there is one.
    fn leave(&self, reason: &str, outputs: &mut Vec<Output>) {
        if !self.leader_disconnected && !matches!(self.stage, Stage::Pausing { .. }) {
            close(self.link, reason, outputs);
        }
    }

    pub(crate) fn on_link_dialed(
        &mut self,
        server: &Server,
        now: Millis,
        link: LinkId,
        outputs: &mut Vec<Output>,
    ) {
        if link != self.link || !matches!(self.stage, Stage::Dialing) {
            return;
        }
        self.last_received_at = now;
        self.stage = Stage::AwaitingEpoch;
        self.handshake_role = server.membership();
        let info = Message::LearnerInfo {
            id: server.id(),
            membership: self.handshake_role,
            accepted: server.epochs.accepted,
            config_version: reported_version::version(server, self.leader, self.dials).0,
            extensions: Extensions {
                required: server.required_of_leader(),
                ..server.failover.extensions(now)
            },
        };
        send(link, info, outputs);
    }

    pub(crate) fn on_link_down(
        &mut self,
        server: &Server,
        now: Millis,
        link: LinkId,
    ) -> Option<Transition> {
        if link != self.link {
            return None;
        }
        match self.stage {
            // The leader may not have finished its election yet.
            Stage::Dialing | Stage::AwaitingEpoch if self.dials < DIALS_MAX => {
                self.stage = Stage::Pausing { until: now.plus(DIAL_PAUSE_MS) };
                None
            }
            Stage::Pausing { .. } => None,
            _ if self.has_undelivered_change(server) => {
                self.leader_disconnected = true;
                None
            }
            _ => Some(Transition::Look),
        }
    }

    /// Restarts the timeout while a snapshot arrives, which can take longer than `initLimit`.
    pub(crate) fn on_link_progress(&mut self, now: Millis, link: LinkId) {
        if self.link_awaiting_plan() == Some(link) {
            self.last_received_at = now;
        }
    }

    /// Returns the link, if DIFF, TRUNC or a complete SNAP is the next thing to arrive on it.
    pub(crate) fn link_awaiting_plan(&self) -> Option<LinkId> {
        matches!(self.stage, Stage::AwaitingPlan).then_some(self.link)
    }

    pub(crate) fn on_refuse(
        &mut self,
        link: LinkId,
        reason: &str,
        outputs: &mut Vec<Output>,
    ) -> Option<Transition> {
        if link != self.link {
            return None;
        }
        self.leave(reason, outputs);
        Some(Transition::Look)
    }

    pub(crate) fn on_message(
        &mut self,
        server: &mut Server,
        now: Millis,
        link: LinkId,
        message: Message,
        outputs: &mut Vec<Output>,
    ) -> Option<Transition> {
        if link != self.link || matches!(self.stage, Stage::Dialing | Stage::Pausing { .. }) {
            return None;
        }
        if !matches!(message, Message::Heartbeat { .. }) {
            self.last_received_at = now;
            self.monitor.on_data();
        }
        match self.step(server, now, message, outputs) {
            Ok(()) => self.leave_if_reconfigured(server, outputs),
            Err(violation) => Some(self.on_violation(server, violation, outputs)),
        }
    }

    fn step(
        &mut self,
        server: &mut Server,
        now: Millis,
        message: Message,
        outputs: &mut Vec<Output>,
    ) -> PacketResult {
        if let Some(Request::Repetition(kept)) = self.request
            && matches!(self.stage, Stage::Receiving { .. })
        {
            return self.on_repetition(server, kept, &message, outputs);
        }
        #[cfg(test)]
        if crate::checker::Bug::SavesEpochBeforeHistory.is_injected()
            && matches!(self.stage, Stage::AwaitingPlan)
        {
            server.save_epochs(Epochs { current: self.epoch, ..server.epochs }, outputs);
        }
        match message {
            Message::LeaderInfo { epoch, capabilities } => {
                self.capabilities = server.failover.capabilities().negotiate(capabilities);
                self.on_leader_info(server, epoch, outputs)
            }
            Message::Common { zxid, header } => self.on_common(server, zxid, &header),
            Message::Diff { .. } => self.on_diff(server, outputs),
            Message::Trunc { to } => self.on_trunc(server, to, outputs),
            Message::Snap { to, configuration } => {
                self.on_snap(server, to, &configuration, outputs)
            }
            Message::Propose { zxid, payload } => self.on_propose(server, zxid, payload, outputs),
            Message::Commit { zxid } => self.on_commit(server, zxid, outputs),
            Message::Run(run) if run.kind() == RunKind::Commit => {
                run.zxids().try_for_each(|zxid| self.on_commit(server, zxid, outputs))
            }
            Message::EarlyCommit { zxid } => self.on_early_commit(server, zxid, outputs),
            Message::Inform { zxid, payload } => {
                self.on_propose(server, zxid, payload, outputs)?;
                self.on_commit(server, zxid, outputs)
            }
            Message::CommitAndActivate { .. } | Message::InformAndActivate { .. }
                if server.config.joiners == Joiners::Refused =>
            {
                Err(LeaderViolation::ReconfigDisabled)
            }
            Message::CommitAndActivate { zxid, leader } => {
                self.on_commit(server, zxid, outputs)?;
                self.on_leader_named(leader);
                Ok(())
            }
            Message::InformAndActivate { zxid, leader, payload } => {
                self.on_propose(server, zxid, payload, outputs)?;
                self.on_commit(server, zxid, outputs)?;
                self.on_leader_named(leader);
                Ok(())
            }
            Message::NewLeader { epoch, config } => {
                self.offered = server.config.codec.decode_text(&config);
                self.on_new_leader(server, epoch, outputs)
            }
            Message::UpToDate => self.on_up_to_date(server, outputs),
            Message::Ping { zxid, .. } => {
                // An Apache ZooKeeper leader treats any other packet before the ACK of NEWLEADER as
                // a failed handshake.
                if matches!(self.stage, Stage::Adopted { .. } | Stage::Broadcast { .. }) {
                    send(self.link, Message::Ping { zxid, sessions: Bytes::new() }, outputs);
                }
                Ok(())
            }
            Message::Heartbeat { sent_at } => self.on_heartbeat(server, now, sent_at),
            Message::LearnerInfo { .. }
            | Message::AckEpoch { .. }
            | Message::Ack { .. }
            | Message::Run(_) => Err(LeaderViolation::LearnerPacket),
        }
    }

    fn on_up_to_date(&mut self, server: &mut Server, outputs: &mut Vec<Output>) -> PacketResult {
        match &mut self.stage {
            Stage::Adopting { up_to_date, .. } => {
                *up_to_date = UpToDate::Received;
                Ok(())
            }
            Stage::Adopted { epochs, buffered } => {
                let epochs = *epochs;
                let buffered = std::mem::take(buffered);
                self.serve(server, epochs, buffered, outputs);
                Ok(())
            }
            _ => Err(LeaderViolation::OutOfOrder { packet: "UPTODATE" }),
        }
    }

    /// Continues with the work that waited for a report from the store.
    pub(crate) fn advance(
        &mut self,
        server: &mut Server,
        outputs: &mut Vec<Output>,
    ) -> Option<Transition> {
        self.advance_stage(server, outputs);
        self.leave_if_reconfigured(server, outputs)
    }

    fn advance_stage(&mut self, server: &mut Server, outputs: &mut Vec<Output>) {
        if matches!(self.stage, Stage::Receiving { .. } | Stage::Adopting { .. }) {
            // Deliver the history as it becomes durable, so that a long one does not stay in
            // memory. If the leader fails before a quorum has it, the following truncation rebuilds
            // the tree.
            server.log.deliver_durable(outputs);
        }
        match &mut self.stage {
            Stage::Promising { save, promise_counts } => {
                if let Some(epochs) = server.saved(*save) {
                    let promise_counts = *promise_counts;
                    self.send_ack_epoch(server, epochs, promise_counts, outputs);
                }
            }
            Stage::Adopting { save, buffered, up_to_date } => {
                let Some(epochs) = server.saved(*save) else { return };
                if !server.log.is_settled() {
                    return;
                }
                assert_eq!(epochs.get().current, self.epoch, "an epoch is durable before its ACK");
                server.on_synchronized();
                send_ack_of_epoch(self.link, epochs, outputs);
                let buffered = std::mem::take(buffered);
                if *up_to_date == UpToDate::Received {
                    self.serve(server, epochs, buffered, outputs);
                } else {
                    self.stage = Stage::Adopted { epochs, buffered };
                }
            }
            Stage::Broadcast { acked } => {
                if self.handshake_role == Membership::Voter {
                    for zxid in server.log.durable_after(acked.get()) {
                        assert!(zxid.get().follows(acked.get()), "ACKs skip no proposal");
                        send_ack(self.link, zxid, outputs);
                        *acked = zxid;
                    }
                    debug_assert_eq!(
                        *acked,
                        server.log.durable(),
                        "each durable entry gets an ACK"
                    );
                }
                *acked = server.log.durable();
                self.commit_announced(server, outputs);
            }
            _ => {}
        }
    }

    /// Handles UPTODATE: commits the adopted history, starts serving, and appends the buffered
    /// proposals to the log.
    fn serve(
        &mut self,
        server: &mut Server,
        epochs: Durable<Epochs>,
        buffered: VecDeque<BufferedProposal>,
        outputs: &mut Vec<Output>,
    ) {
        self.assert_ready_to_serve(server, &buffered);
        send_ack_of_epoch(self.link, epochs, outputs);
        // This is the whole log, because proposals since NEWLEADER were buffered.
        let adopted = server.log.durable();
        server.commit(adopted.get(), outputs);
        self.adopt_offered(server, adopted.get(), outputs);
        server.vote.epoch = self.epoch;
        self.stage = Stage::Broadcast { acked: adopted };
        server.set_member_status(
            MemberStatus::Following {
                leader: self.leader,
                epoch: self.epoch,
                membership: server.membership(),
            },
            outputs,
        );
        for BufferedProposal { zxid, payload, committed } in buffered {
            server.append(zxid, payload, outputs);
            if committed {
                server.commit(zxid, outputs);
            }
        }
        server.log.deliver_committed(outputs);
    }
}

#[cfg(test)]
mod tests;
