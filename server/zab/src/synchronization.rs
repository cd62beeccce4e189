//! Phase 2 on the leader: chooses DIFF, TRUNC or SNAP for a learner.
//!
//! Two logs that both contain a zxid are equal up to it. The choice therefore depends only on the
//! newest zxid that the learner and the leader share. It must be looked up exactly: a zxid can be
//! within the range of the leader's history without being part of it (ZOOKEEPER-1154).

use crate::log_view::LogView;
use crate::zxid::Zxid;

/// How to bring a learner to the committed history. The committed entries after the common zxid
/// follow as pairs of PROPOSAL and COMMIT.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SyncPlan {
    /// The learner's log is a prefix of the leader's. Send the entries after `after`.
    Diff {
        /// The last zxid that the learner has.
        after: Zxid,
    },
    /// The learner has a tail that the leader lacks. Truncate it, and send the entries after `to`.
    Trunc {
        /// The last zxid to keep.
        to: Zxid,
    },
    /// No common zxid is known. Send a snapshot.
    Snap,
}

/// The implementation of a learner.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum LearnerKind {
    /// It removes a tail from all of its files, or asks for a snapshot if it cannot.
    Zab,
    /// TRUNC leaves its snapshots in place, SNAP leaves its log in place, and it always loads the
    /// snapshot with the highest zxid. Only a snapshot above a tail is sure to hide that tail.
    Apache {
        /// The zxid to which the leader may raise that of a snapshot, or zero.
        epoch_start: Zxid,
    },
}

/// Plans how to synchronize a learner whose log ends at `learner_last` with `log`, up to
/// `committed`.
///
/// - DIFF if the leader's history contains `learner_last`.
/// - For zab-server, TRUNC to the leader's newest zxid below `learner_last`, if both are in the
///   same epoch. The learner must have that zxid, because the zxids of an epoch are contiguous.
/// - For Apache ZooKeeper, TRUNC only if `learner_last` is beyond `committed`, as its own leader
///   does. Otherwise a snapshot is safer, because one of the learner's may contain the tail
///   (ZOOKEEPER-1549). Across epochs, TRUNC is only for a tail that no snapshot can be above.
/// - Never TRUNC to `epoch:0`. Apache ZooKeeper would keep the first transaction after it.
/// - DIFF if `learner_last` is `epoch:0` and the window reaches below it. An Apache ZooKeeper
///   server reports that zxid after leading without writes. It stands for the leader's whole
///   history before that epoch, and is never truncated.
/// - SNAP otherwise.
pub(crate) fn plan_sync(
    log: &LogView,
    committed: Zxid,
    learner_last: Zxid,
    kind: LearnerKind,
) -> SyncPlan {
    if learner_last == committed {
        return SyncPlan::Diff { after: learner_last };
    }
    let Some(common) = log.newest_up_to(learner_last.min(committed)) else {
        return SyncPlan::Snap;
    };
    let is_same_epoch = common.epoch() == learner_last.epoch();
    let should_truncate = match kind {
        LearnerKind::Zab => is_same_epoch,
        LearnerKind::Apache { epoch_start } => {
            learner_last > committed && (is_same_epoch || learner_last > epoch_start)
        }
    };
    if common == learner_last || learner_last.counter() == 0 {
        SyncPlan::Diff { after: common }
    } else if should_truncate && common.counter() > 0 {
        SyncPlan::Trunc { to: common }
    } else {
        SyncPlan::Snap
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::LearnerKind::{Apache, Zab};
    use super::*;
    use crate::io::Recovered;
    use crate::zxid::Epoch;

    /// A learner of a leader that has no quorum yet.
    const APACHE: LearnerKind = Apache { epoch_start: Zxid::ZERO };

    fn zxid(epoch: u32, counter: u32) -> Zxid {
        Zxid::new(Epoch(epoch), counter)
    }

    /// Returns a log that starts after `base` and holds `zxids`.
    fn log(base: Zxid, zxids: &[(u32, u32)]) -> LogView {
        let mut log = LogView::new(Recovered { last: base, ..Recovered::default() }, 1000);
        for (epoch, counter) in zxids {
            log.append(zxid(*epoch, *counter), Bytes::new(), &mut Vec::new());
        }
        log
    }

    #[test]
    fn plan_depends_on_the_newest_common_zxid() {
        let leader_log = log(zxid(1, 3), &[(1, 4), (1, 5), (3, 1), (3, 2), (3, 3)]);
        let committed = zxid(3, 2);
        let diff = |epoch, counter| SyncPlan::Diff { after: zxid(epoch, counter) };
        let trunc = |epoch, counter| SyncPlan::Trunc { to: zxid(epoch, counter) };
        let cases = [
            ("an equal log", zxid(3, 2), diff(3, 2)),
            ("a prefix", zxid(1, 5), diff(1, 5)),
            ("a prefix that ends just before the window", zxid(1, 3), diff(1, 3)),
            ("before the window", zxid(1, 2), SyncPlan::Snap),
            ("empty", Zxid::ZERO, SyncPlan::Snap),
            ("without a database", Zxid(-1), SyncPlan::Snap),
            ("a proposal that is not committed", zxid(3, 3), trunc(3, 2)),
            ("a tail of the same epoch", zxid(3, 9), trunc(3, 2)),
            ("an epoch that the leader lacks", zxid(2, 4), SyncPlan::Snap),
            ("the start of an epoch", zxid(3, 0), diff(1, 5)),
            ("the start of an epoch without writes", zxid(4, 0), diff(3, 2)),
            ("the start of an epoch before the window", zxid(1, 0), SyncPlan::Snap),
        ];
        for (case, learner_last, plan) in cases {
            let plans = [Zab, APACHE].map(|it| plan_sync(&leader_log, committed, learner_last, it));
            assert_eq!(plans, [plan; 2], "{case}");
        }
    }

    #[test]
    fn apache_learner_gets_a_snapshot_only_above_its_tail() {
        let leader_log = log(zxid(1, 3), &[(1, 4), (1, 5), (3, 1)]);
        let trunc = SyncPlan::Trunc { to: zxid(1, 5) };
        let snap = SyncPlan::Snap;
        let kinds = [Zab, APACHE, Apache { epoch_start: zxid(3, 0) }];
        for (case, committed, learner_last, plans) in [
            ("a later epoch has a commit", zxid(3, 1), zxid(1, 7), [trunc, snap, snap]),
            ("a later epoch has only a proposal", zxid(1, 5), zxid(1, 7), [trunc, trunc, trunc]),
            ("the tail starts an earlier epoch", zxid(1, 5), zxid(2, 1), [snap, trunc, snap]),
            ("the tail starts the leader's epoch", zxid(1, 5), zxid(3, 1), [snap, trunc, trunc]),
        ] {
            let planned = kinds.map(|it| plan_sync(&leader_log, committed, learner_last, it));
            assert_eq!(planned, plans, "{case}");
        }
    }

    #[test]
    fn start_of_an_epoch_is_no_target_of_a_truncation() {
        for (start, kind) in [(zxid(2, 0), Zab), (zxid(2, 0), APACHE), (Zxid::ZERO, APACHE)] {
            assert_eq!(plan_sync(&log(start, &[]), start, zxid(2, 1), kind), SyncPlan::Snap);
        }
    }

    #[test]
    fn empty_learner_gets_a_diff_only_from_a_log_known_to_be_complete() {
        let whole = log(Zxid::ZERO, &[(1, 1), (1, 2)]);
        let plan = plan_sync(&whole, zxid(1, 2), Zxid::ZERO, Zab);
        assert_eq!(plan, SyncPlan::Diff { after: Zxid::ZERO });
        // After a restart the log starts with 1:1, but any earlier history is unknown
        // (ZOOKEEPER-4352).
        let recovered = Recovered {
            last: zxid(1, 1),
            recent: vec![(zxid(1, 1), Bytes::new())],
            ..Recovered::default()
        };
        let restarted = LogView::new(recovered, 1000);
        assert_eq!(plan_sync(&restarted, zxid(1, 1), Zxid::ZERO, Zab), SyncPlan::Snap);
    }
}
