//! The state with which a learner detects a silent leader. `following::pre_vote` has the rules.

use std::collections::BTreeSet;

use crate::ensemble::ServerId;
use crate::failure_timeout::{FailureTimeout, HeartbeatTimer};
use crate::zxid::Millis;

/// A learner's view of its leader's liveness.
#[derive(Clone, Debug, Hash)]
pub(crate) struct LeaderMonitor {
    pub(crate) timer: HeartbeatTimer,
    /// The number of intervals that have ended since the last contact with the leader.
    pub(crate) silent_intervals: u64,
    /// The number of intervals for which the link is assumed to work only towards this server.
    pub(crate) one_way_intervals: u64,
    /// The number of intervals that have ended while this server was serving.
    pub(crate) served_intervals: u64,
    /// When the last round trip was measured.
    pub(crate) measured_at: Millis,
    /// The voters that have reported losing the leader during the current suspicion.
    pub(crate) agreeing: BTreeSet<ServerId>,
}

impl LeaderMonitor {
    pub(crate) fn new(timeout: &FailureTimeout, now: Millis) -> Self {
        Self {
            timer: HeartbeatTimer::start(timeout, now),
            silent_intervals: 0,
            one_way_intervals: 0,
            served_intervals: 0,
            measured_at: now,
            agreeing: BTreeSet::new(),
        }
    }

    /// Records that data arrived from the leader. A leader that cannot hear its followers cannot
    /// commit, so its packets do not count.
    pub(crate) fn on_data(&mut self) {
        if self.one_way_intervals == 0 {
            self.silent_intervals = 0;
        }
    }
}
