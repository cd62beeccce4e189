//! The times of recent proposals, for the latency metrics.
//!
//! Consecutive proposals of the same millisecond share one entry, so the work per batch does not
//! grow with the number of transactions.

use std::collections::VecDeque;

use zab::{AppendId, Millis, Zxid};

/// The number of entries that are kept after their transactions were applied, for the acks of slow
/// learners. They span at least four seconds.
const RUNS_KEPT: usize = 4096;

/// The times of a proposal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Times {
    /// The leader's wall clock when it created the transaction.
    pub(super) created_ms: i64,
    /// When this server passed the transaction to its log.
    pub(super) appended: Millis,
}

/// Proposals with consecutive zxids and append ids, and equal times.
#[derive(Debug)]
struct Run {
    first_zxid: u64,
    first_append: u64,
    count: u64,
    times: Times,
}

/// The recent proposals in zxid order.
#[derive(Debug, Default)]
pub(super) struct Proposals(VecDeque<Run>);

impl Proposals {
    /// Adds a proposal that is newer than all others.
    pub(super) fn push(&mut self, zxid: Zxid, append: AppendId, times: Times) {
        match self.0.back_mut() {
            Some(run)
                if run.times == times
                    && run.first_zxid + run.count == zxid.0.cast_unsigned()
                    && run.first_append + run.count == append.0 =>
            {
                run.count += 1;
            }
            _ => {
                self.0.push_back(Run {
                    first_zxid: zxid.0.cast_unsigned(),
                    first_append: append.0,
                    count: 1,
                    times,
                });
            }
        }
    }

    /// Returns the times of the proposals in `after < zxid <= to`, each with the number of
    /// proposals that share them.
    pub(super) fn between(&self, after: Zxid, to: Zxid) -> impl Iterator<Item = (Times, u64)> {
        let (after, to) = (after.0.cast_unsigned(), to.0.cast_unsigned());
        let start = self.0.partition_point(|run| run.first_zxid + run.count - 1 <= after);
        self.0.range(start..).take_while(move |run| run.first_zxid <= to).map(move |run| {
            let last = (run.first_zxid + run.count - 1).min(to);
            (run.times, (last + 1).saturating_sub(run.first_zxid.max(after + 1)))
        })
    }

    /// Returns the zxid of the newest proposal whose append id is at most `append`.
    pub(super) fn zxid_of(&self, append: AppendId) -> Option<Zxid> {
        let end = self.0.partition_point(|run| run.first_append <= append.0);
        let run = self.0.get(end.checked_sub(1)?)?;
        let offset = (append.0 - run.first_append).min(run.count - 1);
        Some(Zxid((run.first_zxid + offset).cast_signed()))
    }

    /// Forgets old proposals, but none after `applied`.
    pub(super) fn trim(&mut self, applied: Zxid) {
        let is_applied = |run: &Run| run.first_zxid + run.count - 1 <= applied.0.cast_unsigned();
        while self.0.len() > RUNS_KEPT && self.0.front().is_some_and(is_applied) {
            self.0.pop_front();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn times(created_ms: i64) -> Times {
        Times { created_ms, appended: Millis(0) }
    }

    #[test]
    fn range_counts_each_proposal_once() {
        let mut proposals = Proposals::default();
        for (zxid, created_ms) in [(11_i64, 1), (12, 1), (13, 1), (14, 2), (15, 2)] {
            proposals.push(Zxid(zxid), AppendId(zxid.cast_unsigned() - 10), times(created_ms));
        }
        let between = |after, to| Vec::from_iter(proposals.between(Zxid(after), Zxid(to)));
        assert_eq!(between(0, 12), [(times(1), 2)]);
        assert_eq!(between(12, 14), [(times(1), 1), (times(2), 1)]);
        assert_eq!(between(14, 99), [(times(2), 1)]);
        assert_eq!(between(15, 99), []);
        assert_eq!(proposals.zxid_of(AppendId(0)), None);
        assert_eq!(proposals.zxid_of(AppendId(2)), Some(Zxid(12)));
    }

    #[test]
    fn trim_keeps_proposals_that_are_not_applied() {
        let mut proposals = Proposals::default();
        (1..=5000_i64)
            .for_each(|it| proposals.push(Zxid(it), AppendId(it.cast_unsigned()), times(it)));
        proposals.trim(Zxid(10));
        assert_eq!(proposals.0.len(), 4990);
        proposals.trim(Zxid(5000));
        assert_eq!(proposals.0.len(), RUNS_KEPT);
    }
}
