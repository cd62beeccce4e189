//! Phases 1 to 3 on the leader: win a quorum for a new epoch, synchronize the learners, and then
//! propose and commit transactions.

mod broadcast;
mod catch_up;
mod confirmation;
mod early_commit;
mod heartbeats;
mod invariants;
mod liveness;
mod notifications;
mod packets;
mod timeouts;
mod transfer;

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use bytes::Bytes;

use crate::capabilities::Capabilities;
use crate::config::Joiners;
use crate::configuration::{Configuration, Configurations};
use crate::confirmation::Rounds;
use crate::discovery::Discovery;
use crate::ensemble::ServerId;
use crate::failure_timeout::HeartbeatTimer;
use crate::io::{LearnerStatus, LinkId, MemberStatus, Output, Phase, Restrictions};
use crate::learners::{Learners, LogEnd};
use crate::message::Message;
use crate::progress::{self, Progress};
use crate::server::{SaveId, Server, TransferTrigger, Transition, close, send};
use crate::vote::StateSummary;
use crate::zxid::{EPOCH_MAX, Epoch, Epochs, Millis, Zxid};

/// The stage of a leader in establishing its epoch.
///
/// A leader passes through all stages in the order below, and never returns to one. If a stage
/// before `Broadcast` outlasts `initLimit`, the server starts another election.
///
/// The first three stages are discovery, and the next two are synchronization. Each learner has a
/// [`progress::Stage`] of its own, because it can connect during any stage of the leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Stage {
    /// Waiting for a quorum of FOLLOWERINFO.
    Gathering,
    /// The leader's own promise to the new epoch is being written to disk.
    Promising { save: SaveId },
    /// LEADERINFO was sent. Waiting for a quorum of ACKEPOCH.
    AwaitingPromises,
    /// Waiting until the leader's own log is durable and the state machine is not being rebuilt.
    Settling { save: SaveId },
    /// Waiting for a quorum of NEWLEADER ACKs. The save of `currentEpoch` is the leader's own ACK.
    Synchronizing { save: SaveId },
    /// Leadership is established.
    Broadcast,
}

/// A leadership transfer that waits for the outstanding proposals.
#[derive(Clone, Copy, Debug, Hash)]
struct PendingTransfer {
    /// The deadline for committing the outstanding proposals.
    until: Millis,
    trigger: TransferTrigger,
}

/// The role of a prospective or established leader.
#[derive(Clone, Debug, Hash)]
pub(crate) struct Leading {
    learners: Learners,
    discovery: Discovery,
    stage: Stage,
    /// When the stage started, or a voter last received part of a snapshot. The stage's timeout
    /// counts from then.
    stage_since: Millis,
    /// The new epoch. It is not set during `Stage::Gathering`.
    epoch: Epoch,
    /// This server's history at the time of its election.
    summary: StateSummary,
    /// The time of the next round of pings. There are two per tick.
    ping_at: Millis,
    /// The number of rounds of pings so far. Every second round checks the quorum.
    ping_rounds: u64,
    /// The end of the log at each recent round of pings, oldest first. It gives the age of an
    /// unacknowledged proposal.
    log_ends: VecDeque<LogEnd>,
    /// When a proposal was last committed.
    committed_at: Millis,
    /// The leadership transfer in progress.
    transfer: Option<PendingTransfer>,
    /// The server that takes over when the last proposed configuration is committed.
    successor: Option<ServerId>,
    /// The voters that a transfer chooses before any other.
    preferred_targets: Vec<ServerId>,
    /// See [`crate::QuorumPeer::restrict`].
    pub(crate) restrictions: Restrictions,
    /// See [`crate::QuorumPeer::has_withheld_copy`].
    pub(crate) has_withheld_copy: bool,
    /// This server's quorum address at the time of its election.
    quorum_address: Option<Bytes>,
    /// The configuration from the files, with the version that its first leader assigns.
    first_configuration: Option<Configuration>,
    /// The links for which a log lookup on disk is running. Their learners may have disconnected.
    log_lookups: BTreeSet<LinkId>,
    /// The election round of each looking voter that is not connected yet.
    looking_voters: BTreeMap<ServerId, u64>,
    /// The leadership confirmation rounds.
    rounds: Rounds,
    timer: HeartbeatTimer,
    /// A voter that has reported leading a later epoch.
    later_leader: Option<ServerId>,
}

impl Leading {
    pub(crate) fn start(
        server: &mut Server,
        early_links: BTreeMap<LinkId, Option<Message>>,
        now: Millis,
        outputs: &mut Vec<Output>,
    ) -> (Self, Option<Transition>) {
        assert!(server.may_vote(), "only a server whose vote has weight becomes a leader");
        let mut leading = Self {
            learners: Learners::default(),
            discovery: Discovery::default(),
            stage: Stage::Gathering,
            stage_since: now,
            epoch: Epoch(0),
            summary: server.summary(),
            ping_at: now.plus(half_tick_ms(server)),
            ping_rounds: 0,
            log_ends: VecDeque::new(),
            committed_at: now,
            transfer: None,
            successor: None,
            preferred_targets: Vec::new(),
            restrictions: Restrictions::default(),
            has_withheld_copy: false,
            quorum_address: quorum_address(server),
            first_configuration: None,
            log_lookups: BTreeSet::new(),
            looking_voters: BTreeMap::new(),
            rounds: Rounds::default(),
            timer: HeartbeatTimer::start(&server.failover.timeout, now),
            later_leader: None,
        };
        leading.discovery.on_info(server.id(), server.promised());
        leading.announce(server, outputs);
        for link in early_links.keys() {
            leading.learners.add_unidentified(*link, now);
        }
        for (link, message) in early_links {
            if let Some(message) = message
                && let Some(transition) = leading.on_message(server, now, link, message, outputs)
            {
                return (leading, Some(transition));
            }
        }
        let transition = leading.advance(server, now, outputs);
        (leading, transition)
    }

    pub(crate) fn phase(&self) -> Phase {
        match self.stage {
            Stage::Gathering | Stage::Promising { .. } | Stage::AwaitingPromises => {
                Phase::Discovery
            }
            Stage::Settling { .. } | Stage::Synchronizing { .. } => Phase::Synchronization,
            Stage::Broadcast => Phase::Broadcast,
        }
    }

    /// Returns the lowest zxid after which a catching-up learner still needs history.
    pub(crate) fn oldest_catch_up_zxid(&self) -> Option<Zxid> {
        let sent = |progress: &Progress| match progress.stage {
            progress::Stage::CatchingUp { sent } => Some(sent),
            _ => None,
        };
        self.learners.iter().filter_map(sent).min()
    }

    pub(crate) fn learner_status(&self) -> Vec<LearnerStatus> {
        self.learners.status()
    }

    pub(crate) fn wake_at(&self) -> Millis {
        let next = self.timer.or_earlier(self.ping_at);
        self.transfer.map_or(next, |leaving| leaving.until.min(next))
    }

    /// Closes all learner links.
    pub(crate) fn leave(&mut self, reason: &str, outputs: &mut Vec<Output>) {
        self.learners.drop_all(reason, outputs);
    }

    fn enter(&mut self, stage: Stage, now: Millis) {
        assert!(stage.follows(self.stage), "a leader passes through its stages in order");
        self.stage = stage;
        self.stage_since = now;
    }

    pub(crate) fn on_link_accepted(&mut self, now: Millis, link: LinkId) {
        self.learners.add_unidentified(link, now);
    }

    pub(crate) fn on_link_down(
        &mut self,
        server: &mut Server,
        now: Millis,
        link: LinkId,
        outputs: &mut Vec<Output>,
    ) -> Option<Transition> {
        let id = self.learners.forget_link(link)?;
        if self.stage == Stage::Gathering {
            self.discovery.forget(id);
        }
        let claimant = self.learners.take_claimant(id)?;
        self.admit_claimant(server, claimant, now, outputs)
    }

    /// Admits a claimant after the old link with its id has closed or timed out.
    fn admit_claimant(
        &mut self,
        server: &mut Server,
        claimant: Progress,
        now: Millis,
        outputs: &mut Vec<Output>,
    ) -> Option<Transition> {
        let link = claimant.link;
        let progress = Progress { since: now, last_received_at: now, ..claimant };
        match self.admit(server, progress, now, outputs) {
            Ok(transition) => transition,
            Err(violation) => {
                close(link, violation.to_string(), outputs);
                None
            }
        }
    }

    pub(crate) fn on_refuse(&mut self, link: LinkId, reason: &str, outputs: &mut Vec<Output>) {
        if self.learners.take_unidentified(link) {
            close(link, reason, outputs);
        } else if let Some(id) = self.learners.at_link(link).map(|progress| progress.id) {
            self.learners.drop_learner(id, reason, outputs);
            if self.stage == Stage::Gathering {
                self.discovery.forget(id);
            }
        }
    }

    /// Returns the learner on `link`, if its ACKEPOCH is due.
    pub(crate) fn promising_learner(&self, link: LinkId) -> Option<ServerId> {
        let progress = self.learners.find(link)?;
        (progress.stage == progress::Stage::Promising).then_some(progress.id)
    }

    pub(crate) fn learner_capabilities(&self) -> Vec<(ServerId, Capabilities)> {
        self.learners.iter().map(|it| (it.id, it.capabilities)).collect()
    }

    pub(crate) fn link_capabilities(&self, link: LinkId) -> Capabilities {
        self.learners.find(link).map_or(Capabilities::NONE, |progress| progress.capabilities)
    }

    /// Returns the learners that were sent UPTODATE and have `capabilities`.
    pub(crate) fn learners_with(&self, capabilities: Capabilities) -> BTreeMap<ServerId, LinkId> {
        let is_wanted = |progress: &&Progress| {
            progress.stage == progress::Stage::UpToDate
                && progress.capabilities.contains(capabilities)
        };
        self.learners
            .iter()
            .filter(is_wanted)
            .map(|progress| (progress.id, progress.link))
            .collect()
    }

    /// Returns the learner on `link`, if it was sent UPTODATE.
    pub(crate) fn up_to_date_learner(&self, link: LinkId) -> Option<ServerId> {
        let progress = self.learners.find(link)?;
        (progress.stage == progress::Stage::UpToDate).then_some(progress.id)
    }

    pub(crate) fn on_message(
        &mut self,
        server: &mut Server,
        now: Millis,
        link: LinkId,
        message: Message,
        outputs: &mut Vec<Output>,
    ) -> Option<Transition> {
        if let Some(progress) = self.learners.at_link(link) {
            progress.silent_intervals = 0;
            if matches!(message, Message::Heartbeat { sent_at: Some(_) })
                && progress.sends_heartbeats()
            {
                send(link, message, outputs);
                return None;
            }
            progress.last_received_at = now;
            progress.probe_pending = false;
            let id = progress.id;
            self.learners.drop_claimant(
                id,
                "a learner with this id is already connected and responding",
                outputs,
            );
            match self.step(server, now, id, link, message, outputs) {
                Ok(transition) => return transition,
                Err(violation) => self.learners.drop_learner(id, &violation.to_string(), outputs),
            }
        } else if self.learners.take_unidentified(link) {
            match self.on_learner_info(server, now, link, message, outputs) {
                Ok(transition) => return transition,
                Err(violation) => close(link, violation.to_string(), outputs),
            }
        }
        None
    }

    /// Sends LEADERINFO to all learners that wait for it.
    fn send_leader_info(&mut self, server: &Server, now: Millis, outputs: &mut Vec<Output>) {
        assert_eq!(
            server.durable_epochs().accepted,
            self.epoch,
            "a leader announces an epoch only after its own promise is durable"
        );
        for progress in self.learners.iter_mut() {
            if progress.stage == progress::Stage::Informed {
                let info =
                    Message::LeaderInfo { epoch: self.epoch, capabilities: progress.capabilities };
                send(progress.link, info, outputs);
                progress.enter(progress::Stage::Promising, now);
            }
        }
    }

    /// Advances through all stages whose conditions are met.
    pub(crate) fn advance(
        &mut self,
        server: &mut Server,
        now: Millis,
        outputs: &mut Vec<Output>,
    ) -> Option<Transition> {
        loop {
            let before = self.stage;
            match before {
                Stage::Gathering => self.try_promise(server, now, outputs),
                Stage::Promising { save } if server.saved(save).is_some() => {
                    self.enter(Stage::AwaitingPromises, now);
                    self.send_leader_info(server, now, outputs);
                    self.discovery.on_ack(server.id());
                }
                Stage::AwaitingPromises
                    if self.discovery.is_acknowledged(&server.configurations) =>
                {
                    let epochs = Epochs { current: self.epoch, ..server.epochs };
                    let save = server.save_epochs(epochs, outputs);
                    self.enter(Stage::Settling { save }, now);
                }
                Stage::Settling { save } if server.log.is_settled() => {
                    // The whole log is the initial history of the epoch. Deliver it before it is
                    // committed, because a snapshot for a learner must contain it. If this leader
                    // fails, the following truncation rebuilds the tree.
                    server.log.deliver_durable(outputs);
                    self.first_configuration = first_configuration(server, self.epoch);
                    self.enter(Stage::Synchronizing { save }, now);
                }
                Stage::Synchronizing { save } => {
                    self.synchronize_promised(server, now, outputs);
                    let is_own_epoch_saved = server.saved(save).is_some();
                    #[cfg(test)]
                    let is_own_epoch_saved = is_own_epoch_saved
                        || crate::checker::Bug::CountsOwnEpochEarly.is_injected();
                    if self.learners.is_synced_quorum(server, is_own_epoch_saved) {
                        self.establish(server, now, outputs);
                    }
                }
                Stage::Broadcast => {
                    self.send_up_to_date(now, outputs);
                    self.commit(server, now, outputs);
                    self.announce_commits(server, now, outputs);
                    self.advance_rounds(server, outputs);
                    self.synchronize_promised(server, now, outputs);
                    self.transfer_if_weightless(server, now, outputs);
                    let transfer = self.try_transfer(server, now, outputs);
                    return transfer
                        .or_else(|| self.step_down_if_rejoin_is_blocked(server, now, outputs));
                }
                Stage::Promising { .. } | Stage::AwaitingPromises | Stage::Settling { .. } => {}
            }
            if self.stage == before {
                return None;
            }
        }
    }

    fn try_promise(&mut self, server: &mut Server, now: Millis, outputs: &mut Vec<Output>) {
        if let Some(epoch) = self.discovery.new_epoch(&server.configurations, server.promised())
            && epoch <= EPOCH_MAX
        {
            assert!(epoch > server.promised(), "a new epoch is higher than every known promise");
            self.epoch = epoch;
            let save = server.save_epochs(Epochs { accepted: epoch, ..server.epochs }, outputs);
            self.enter(Stage::Promising { save }, now);
        }
    }

    /// Commits the initial history and starts serving, once a quorum has adopted that history.
    fn establish(&mut self, server: &mut Server, now: Millis, outputs: &mut Vec<Output>) {
        self.assert_ready_to_establish(server);
        // A leader that was elected by a comparison of histories may not have saved its epoch yet.
        server.on_synchronized();
        server.commit(server.log.last(), outputs);
        if let Some(first) = self.first_configuration.take() {
            server.configure(|it| it.adopt(first), outputs);
        }
        server.vote.epoch = self.epoch;
        self.enter(Stage::Broadcast, now);
        server.set_member_status(MemberStatus::Leading { epoch: self.epoch }, outputs);
        self.transfer_if_reconfigured(server, now);
        self.announce(server, outputs);
    }

    fn send_up_to_date(&mut self, now: Millis, outputs: &mut Vec<Output>) {
        debug_assert_eq!(self.stage, Stage::Broadcast, "only an established leader sends UPTODATE");
        for progress in self.learners.iter_mut() {
            if progress.stage == progress::Stage::Synced {
                send(progress.link, Message::UpToDate, outputs);
                progress.enter(progress::Stage::UpToDate, now);
            }
        }
    }
}

/// Returns this server's quorum address from the current configuration, or else from the next.
fn quorum_address(server: &Server) -> Option<Bytes> {
    let Configurations { current, next } = &server.configurations;
    let mut all = [current].into_iter().chain(next);
    all.find_map(|it| it.quorum_addresses.get(&server.id()).cloned())
}

/// Assigns a version to a configuration that comes only from the files, so that all servers agree
/// on the version. Only the first leader does this.
fn first_configuration(server: &Server, epoch: Epoch) -> Option<Configuration> {
    let Configurations { current, next } = &server.configurations;
    let is_first = current.version == Zxid::ZERO
        && next.is_none()
        && server.config.joiners == Joiners::Accepted;
    is_first.then(|| server.config.codec.with_version(current, epoch.start()))
}

fn half_tick_ms(server: &Server) -> u64 {
    (server.config.tick_ms / 2).max(1)
}

#[cfg(test)]
mod tests;
