//! Derives the [`Replication`] statistics from the inputs and outputs of the core.
//!
//! The meter reads no clock. It uses the time of each batch, and it measures latencies once per
//! batch, when the durable, committed or applied zxid has advanced.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use driver::RoutedOutputs;
use replica::shard::{NamespaceTallies, Tally};
use replica::{Input, LogTask, Now, PeerMessage, PeerTask, Report, ShardOutput};
use zab::{AppendId, LinkId, Message, Phase, RunKind, ServerId, Zxid};

use super::proposals::{Proposals, Times};
use super::round_trips::RoundTrips;
use super::write_sizes;
use crate::monitoring::status::{FailoverCause, FailoverTracker, LinkQueue, Replication, Role};
use crate::runtime::timing::{Summary, Timing};

/// The latency of an ack is measured if its zxid is a multiple of this, as in Apache ZooKeeper.
const ACK_SAMPLE_EVERY: i64 = 1000;

/// How often the sizes of writes are sampled for their quantiles.
const WRITE_SAMPLE_EVERY: Duration = Duration::from_millis(500);

/// How a leader synchronizes a learner.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum SyncKind {
    Diff,
    Snap,
}

/// How far the proposals of the current epoch have come.
#[derive(Clone, Copy, Debug, Default)]
struct Progress {
    durable: Zxid,
    committed: Zxid,
    applied: Zxid,
}

/// Observes the core and keeps its [`Replication`] statistics.
#[derive(Debug)]
pub(super) struct Meter {
    stats: Replication,
    id: ServerId,
    role: Role,
    /// The time of the current batch.
    now: Now,
    instant: Instant,
    /// When the server entered `role`.
    role_since: Instant,
    /// The number of the last election whose duration is recorded.
    election: u64,
    failovers: FailoverTracker,
    /// When this learner began to synchronize, until it has finished.
    syncing_since: Option<Instant>,
    /// Whether this learner has received UPTODATE from its current leader.
    is_up_to_date: bool,
    learners: BTreeMap<LinkId, ServerId>,
    syncing_learners: BTreeMap<LinkId, SyncKind>,
    round_trips: RoundTrips,
    proposals: Proposals,
    measured: Progress,
    /// The newest zxid for which a commit was sent or received.
    committed: Zxid,
    writes: NamespaceTallies,
    writes_sampled: Instant,
}

impl Meter {
    /// Creates the meter of a server that starts as `Role::Looking` or is `Role::Standalone`.
    pub(super) fn new(id: ServerId, role: Role, now: Now, instant: Instant) -> Self {
        Self {
            stats: Replication::default(),
            id,
            role,
            now,
            instant,
            role_since: instant,
            election: 0,
            failovers: FailoverTracker::default(),
            syncing_since: None,
            is_up_to_date: false,
            learners: BTreeMap::new(),
            syncing_learners: BTreeMap::new(),
            round_trips: RoundTrips::default(),
            proposals: Proposals::default(),
            measured: Progress::default(),
            committed: Zxid::ZERO,
            writes: NamespaceTallies::default(),
            writes_sampled: instant,
        }
    }

    /// Returns the statistics, with those of `link_queues` that lead to a learner.
    pub(super) fn stats(&mut self, link_queues: Vec<(LinkId, LinkQueue)>) -> Replication {
        let now = Instant::now();
        self.stats.writes.add(now, std::mem::take(&mut self.writes));
        let of_learner = |(link, queue)| Some((*self.learners.get(&link)?, queue));
        Replication {
            leader_uptime: match self.role {
                Role::Leader => now.duration_since(self.role_since),
                _ => Duration::ZERO,
            },
            last_failover: self.failovers.last(),
            link_queues: link_queues.into_iter().filter_map(of_learner).collect(),
            round_trips: self.round_trips.latest(),
            ..self.stats.clone()
        }
    }

    /// Resets the last, minimum and maximum proposal size.
    pub(super) fn reset_proposal_sizes(&mut self) {
        self.stats.proposal_sizes = Tally::default();
    }

    /// Sets the time for the inputs and outputs that follow.
    pub(super) fn begin_batch(&mut self, now: Now) {
        self.instant += Duration::from_millis(now.monotonic.0 - self.now.monotonic.0);
        self.now = now;
    }

    /// Observes an input before the core handles it.
    #[inline]
    pub(super) fn on_input(&mut self, input: &Input) {
        match input {
            Input::Message { link, message: PeerMessage::Zab(message) } => {
                self.on_message(*link, message);
            }
            Input::Message { message: PeerMessage::Revalidate { .. }, .. } => {
                self.stats.revalidations += 1;
            }
            Input::Durable { append } => self.on_durable(*append),
            Input::LinkDown { link } => {
                if matches!(self.role, Role::Follower | Role::Observer) {
                    self.failovers.on_cause(FailoverCause::LinkClosed, self.instant);
                }
                self.on_link_closed(*link);
            }
            Input::HandOff if self.role == Role::Leader => {
                self.failovers.on_cause(FailoverCause::Shutdown, self.instant);
            }
            _ => {}
        }
    }

    /// Observes the outputs of a batch. Calls `status` only around elections.
    pub(super) fn on_outputs(&mut self, outputs: &RoutedOutputs, status: impl Fn() -> zab::Status) {
        if self.role == Role::Looking {
            self.record_election(&status());
        }
        for report in &outputs.reports {
            self.failovers.on_report(self.id, report, self.instant);
            if let Report::StatusChanged(member_status) = report
                && self.role != Role::Standalone
            {
                self.record_election(&status());
                self.on_role(Role::of(*member_status));
            }
        }
        self.on_appends(&outputs.log);
        for task in &outputs.peers {
            self.on_peer_task(task);
        }
        let applied = outputs.shards[0].iter().rev().find_map(|output| match output {
            ShardOutput::Applied { zxid, .. } => Some(*zxid),
            _ => None,
        });
        // The only voter of an ensemble commits without sending a packet.
        self.on_committed(self.committed.max(applied.unwrap_or_default()));
        if let Some(applied) = applied {
            self.on_applied(applied);
        }
    }

    fn on_message(&mut self, link: LinkId, message: &Message) {
        match message {
            Message::Propose { .. } => {
                self.stats.proposals_received += u64::from(self.is_up_to_date)
            }
            Message::Commit { zxid }
            | Message::CommitAndActivate { zxid, .. }
            | Message::Inform { zxid, .. }
            | Message::InformAndActivate { zxid, .. }
                if self.is_up_to_date =>
            {
                self.stats.commits_received += 1;
                self.committed = *zxid;
            }
            Message::Run(run) if run.kind() == RunKind::Commit && self.is_up_to_date => {
                self.stats.commits_received += run.count();
                self.committed = run.last();
            }
            Message::Ack { zxid } => self.on_ack(link, *zxid),
            Message::Run(run) if run.kind() == RunKind::Ack => {
                run.zxids().for_each(|zxid| self.on_ack(link, zxid));
            }
            Message::LearnerInfo { id, .. } => drop(self.learners.insert(link, *id)),
            Message::LeaderInfo { .. } => {
                self.syncing_since = Some(self.instant);
                self.is_up_to_date = false;
            }
            Message::UpToDate => self.is_up_to_date = true,
            Message::Ping { .. } | Message::Heartbeat { .. } => {
                self.round_trips.on_received(link, message);
            }
            _ => {}
        }
    }

    fn on_ack(&mut self, link: LinkId, zxid: Zxid) {
        if zxid.0 % ACK_SAMPLE_EVERY == 0
            && let Some(learner) = self.learners.get(&link)
        {
            self.record_ack(*learner, zxid);
        }
    }

    fn on_peer_task(&mut self, task: &PeerTask) {
        match task {
            PeerTask::Send { link, message: PeerMessage::Zab(message) } => match message {
                Message::Commit { zxid } | Message::CommitAndActivate { zxid, .. } => {
                    self.committed = self.committed.max(*zxid);
                }
                Message::Run(run) if run.kind() == RunKind::Commit => {
                    self.committed = self.committed.max(run.last());
                }
                Message::Diff { .. } | Message::Trunc { .. } => {
                    self.on_sync_started(*link, SyncKind::Diff);
                }
                Message::UpToDate => {
                    self.on_sync_ended(*link);
                    // A learner ignores the pings that it gets during its synchronization.
                    if let Some(learner) = self.learners.get(link) {
                        self.round_trips.add(*link, *learner);
                    }
                }
                Message::Ping { .. } | Message::Heartbeat { .. } => {
                    self.round_trips.on_sent(*link, message);
                }
                _ => {}
            },
            PeerTask::SendSnapshot { link, .. } => self.on_sync_started(*link, SyncKind::Snap),
            PeerTask::Dial { link, leader, .. } => self.round_trips.add(*link, *leader),
            PeerTask::Close { link, .. } => self.on_link_closed(*link),
            _ => {}
        }
    }

    fn on_link_closed(&mut self, link: LinkId) {
        self.learners.remove(&link);
        self.round_trips.remove(link);
        self.on_sync_ended(link);
    }

    fn on_sync_started(&mut self, link: LinkId, kind: SyncKind) {
        self.syncing_learners.insert(link, kind);
        self.record_syncs_in_flight(kind);
    }

    fn on_sync_ended(&mut self, link: LinkId) {
        if let Some(kind) = self.syncing_learners.remove(&link) {
            self.record_syncs_in_flight(kind);
        }
    }

    fn record_syncs_in_flight(&mut self, kind: SyncKind) {
        let count = self.syncing_learners.values().filter(|it| **it == kind).count();
        let summary: &mut Summary = match kind {
            SyncKind::Diff => &mut self.stats.diffs_in_flight,
            SyncKind::Snap => &mut self.stats.snaps_in_flight,
        };
        summary.record(self.instant, count as u64, 1);
    }

    fn record_election(&mut self, status: &zab::Status) {
        if status.phase != Phase::Election && status.elections != self.election {
            self.election = status.elections;
            let took = Duration::from_millis(status.election_ms);
            self.stats.elections.record_at(self.instant, took, 1);
        }
    }

    fn on_role(&mut self, role: Role) {
        if role == self.role {
            return;
        }
        let (now, stats) = (self.instant, &mut self.stats);
        if self.role == Role::Looking {
            let unavailable = now.duration_since(self.role_since);
            stats.unavailable.record_at(now, unavailable, 1);
            let sync = self.syncing_since.take().map(|since| now.duration_since(since));
            match (role, sync) {
                (Role::Leader, _) => stats.leader_unavailable.record_at(now, unavailable, 1),
                (Role::Follower, Some(took)) => stats.follower_syncs.record_at(now, took, 1),
                (Role::Observer, Some(took)) => stats.observer_syncs.record_at(now, took, 1),
                _ => {}
            }
        }
        if role == Role::Looking {
            // The next leader may truncate the log, so zxids can go back.
            self.proposals = Proposals::default();
            (self.measured, self.committed) = Default::default();
            self.is_up_to_date = false;
            self.reset_proposal_sizes();
        }
        (self.role, self.role_since) = (role, now);
    }

    fn on_appends(&mut self, tasks: &[LogTask]) {
        let mut appended = None;
        for task in tasks {
            let LogTask::Append { append, zxid, payload } = task else { continue };
            // A malformed transaction is reported when it is applied.
            let Ok(header) = write_sizes::tally(payload, &mut self.writes) else { continue };
            if self.role == Role::Looking {
                continue;
            }
            let times = Times { created_ms: header.time_ms, appended: self.now.monotonic };
            self.proposals.push(*zxid, *append, times);
            self.stats.appends += 1;
            if self.role == Role::Leader {
                self.stats.proposal_sizes.add(payload.len() as u64);
            }
            appended = Some((appended.map_or(*zxid, |(first, _)| first), *zxid));
        }
        let Some((first, last)) = appended else { return };
        if self.role == Role::Follower {
            let proposals = self.proposals.between(Zxid(first.0 - 1), last);
            record_ages(&mut self.stats.age_when_received, self.now, self.instant, proposals);
        }
        if self.instant >= self.writes_sampled + WRITE_SAMPLE_EVERY {
            self.writes_sampled = self.instant;
            self.stats.writes.add(self.instant, std::mem::take(&mut self.writes));
        }
    }

    fn on_durable(&mut self, append: AppendId) {
        let after = self.measured.durable;
        let Some(to) = self.proposals.zxid_of(append).filter(|it| *it > after) else { return };
        self.measured.durable = to;
        let mut batch_size = 0;
        for (times, count) in self.proposals.between(after, to) {
            let took = Duration::from_millis(self.now.monotonic.0 - times.appended.0);
            self.stats.append_to_durable.record_at(self.instant, took, count);
            batch_size += count;
        }
        self.stats.batch_sizes.record(self.instant, batch_size, 1);
        if matches!(self.role, Role::Leader | Role::Follower) {
            let proposals = self.proposals.between(after, to);
            record_ages(&mut self.stats.age_when_durable, self.now, self.instant, proposals);
        }
        if self.role == Role::Leader {
            let before = to.0 - batch_size.cast_signed();
            for sample in before / ACK_SAMPLE_EVERY + 1..=to.0 / ACK_SAMPLE_EVERY {
                self.record_ack(self.id, Zxid(sample * ACK_SAMPLE_EVERY));
            }
        }
    }

    fn record_ack(&mut self, voter: ServerId, zxid: Zxid) {
        if let Some(proposal) = self.proposals.between(Zxid(zxid.0.saturating_sub(1)), zxid).next()
        {
            let timing = self.stats.age_when_acked.entry(voter).or_default();
            record_ages(timing, self.now, self.instant, [proposal]);
        }
    }

    fn on_committed(&mut self, to: Zxid) {
        let after = self.measured.committed;
        if to <= after {
            return;
        }
        let timing = match self.role {
            Role::Leader => &mut self.stats.age_when_committed,
            Role::Follower | Role::Observer => &mut self.stats.age_when_commit_received,
            Role::Looking | Role::Standalone => return,
        };
        self.measured.committed = to;
        let count = record_ages(timing, self.now, self.instant, self.proposals.between(after, to));
        if self.role == Role::Leader {
            self.stats.commits += count;
        }
    }

    fn on_applied(&mut self, to: Zxid) {
        if self.role != Role::Looking {
            let proposals = self.proposals.between(self.measured.applied, to);
            record_ages(&mut self.stats.age_when_applied, self.now, self.instant, proposals);
            self.measured.applied = to;
            self.proposals.trim(to);
        }
    }
}

/// Records the age of each proposal, and returns their number. A negative age comes from clock
/// skew and is skipped, as in Apache ZooKeeper.
fn record_ages(
    timing: &mut Timing,
    now: Now,
    instant: Instant,
    proposals: impl IntoIterator<Item = (Times, u64)>,
) -> u64 {
    let mut total = 0;
    for (times, count) in proposals {
        total += count;
        if let Ok(age_ms) = u64::try_from(now.wall_ms.saturating_sub(times.created_ms)) {
            timing.record_at(instant, Duration::from_millis(age_ms), count);
        }
    }
    total
}
