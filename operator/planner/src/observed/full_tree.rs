//! Detects that the leader refuses writes because the tree has reached its memory budget.
//!
//! The size alone does not show that: a large write is refused while small ones still fit.

use std::time::Duration;

use crate::model::quorum::ServerId;
use crate::observed::server_report::{ServerReport, TreeMemory};

/// How long a refused write counts while the tree has room for smaller ones. It spans several
/// reconciles, so that the condition does not flap under a light load.
const REFUSAL_COUNTS_FOR: Duration = Duration::from_mins(5);

/// What the leaders have reported about their trees.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct FullTree {
    /// The latest leader, and its number of refused writes.
    counter: Option<(ServerId, i64)>,
    /// The uptime and the tree at the latest refused write, while that still counts.
    refusal: Option<(Duration, TreeMemory)>,
}

impl FullTree {
    /// Returns the state after a report of the leader.
    pub fn observe(self, leader: &ServerReport, uptime: Duration) -> Self {
        let Some(tree) = leader.tree else { return Self::default() };
        let margin_bytes = tree.budget_bytes / 100;
        let has_no_room = tree.used_bytes + margin_bytes >= tree.budget_bytes;
        let has_risen = |(id, count)| id == leader.id && tree.refused_writes > count;
        let is_refusing =
            (has_no_room && tree.refused_writes > 0) || self.counter.is_some_and(has_risen);
        let earlier = self.refusal.filter(|(at, before)| {
            tree.budget_bytes <= before.budget_bytes
                && tree.used_bytes + margin_bytes >= before.used_bytes
                && (has_no_room || uptime.saturating_sub(*at) < REFUSAL_COUNTS_FOR)
        });
        Self {
            counter: Some((leader.id, tree.refused_writes)),
            refusal: is_refusing.then_some((uptime, tree)).or(earlier),
        }
    }

    /// Returns the tree's budget, if the leader refuses writes because of it.
    pub fn exhausted_budget_bytes(self) -> Option<i64> {
        self.refusal.map(|(_, tree)| tree.budget_bytes)
    }
}
