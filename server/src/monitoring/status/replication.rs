//! The statistics of elections, synchronization and the broadcast of transactions.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use replica::shard::Tally;
use zab::ServerId;

use super::clients::Namespaces;
use super::failovers::Failover;
use crate::runtime::timing::{Summary, Timing};

/// The statistics of replication since startup.
///
/// The age of a transaction is the time since the leader created it. It compares the wall clocks
/// of two servers, in whole milliseconds.
#[derive(Clone, Debug, Default)]
pub struct Replication {
    /// The durations of elections, up to the choice of a leader.
    pub elections: Timing,
    /// The durations of synchronization as a follower.
    pub follower_syncs: Timing,
    /// The durations of synchronization as an observer.
    pub observer_syncs: Timing,
    /// The periods without a leader.
    pub unavailable: Timing,
    /// The periods without a leader after which this server led.
    pub leader_unavailable: Timing,
    /// The last change of leader that this server has seen.
    pub last_failover: Option<Failover>,
    /// How long this server has been the leader, or zero.
    pub leader_uptime: Duration,
    /// The number of running SNAP synchronizations, whenever one starts or ends.
    pub snaps_in_flight: Summary,
    /// The number of running DIFF and TRUNC synchronizations, whenever one starts or ends.
    pub diffs_in_flight: Summary,
    /// The sizes of proposals since this server became the leader, or since the last reset.
    pub proposal_sizes: Tally,
    /// The number of transactions committed as the leader of an ensemble.
    pub commits: u64,
    /// The number of proposals received after synchronization.
    pub proposals_received: u64,
    /// The number of commits received after synchronization.
    pub commits_received: u64,
    /// The number of sessions that learners asked this leader to revalidate.
    pub revalidations: u64,
    /// The number of transactions passed to the log, except during synchronization.
    pub appends: u64,
    /// The number of transactions per log sync.
    pub batch_sizes: Summary,
    /// The time from passing a transaction to the log until it is durable.
    pub append_to_durable: Timing,
    /// The age of transactions when this follower received them.
    pub age_when_received: Timing,
    /// The age of transactions when they became durable on this voter.
    pub age_when_durable: Timing,
    /// The age of transactions when this leader committed them.
    pub age_when_committed: Timing,
    /// The age of transactions when this learner received their commit.
    pub age_when_commit_received: Timing,
    /// The age of transactions when this server applied them.
    pub age_when_applied: Timing,
    /// The age of sampled transactions when this leader received a voter's ack.
    pub age_when_acked: BTreeMap<ServerId, Timing>,
    /// The send queue of each connected learner.
    pub link_queues: BTreeMap<ServerId, LinkQueue>,
    /// The latest round trip to each connected learner, or to the leader.
    pub round_trips: BTreeMap<ServerId, Duration>,
    /// The members with which this server has no election connection, or `None` while its peer
    /// ports are closed.
    pub unconnected: Option<Vec<ServerId>>,
    /// The sizes of writes.
    pub writes: Namespaces,
}

/// The statistics of the send queue of one quorum link.
#[derive(Clone, Debug, Default)]
pub struct LinkQueue {
    /// The number of packets in the queue.
    pub packets: Summary,
    /// The time that packets waited in the queue.
    pub wait: Timing,
}

impl LinkQueue {
    /// Records that `packets` left the queue, and that the oldest had waited for `wait`.
    pub fn record(&mut self, now: Instant, packets: u64, wait: Duration) {
        self.packets.record(now, packets, 1);
        self.wait.record_at(now, wait, 1);
    }
}
