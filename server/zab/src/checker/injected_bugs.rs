//! Bugs that a test can turn on in the core, to show that the search finds them.

use std::cell::Cell;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Bug {
    /// A learner acknowledges NEWLEADER before the history and the epoch are on its disk.
    AcksNewLeaderEarly,
    /// A learner saves `currentEpoch` before the history of that epoch.
    SavesEpochBeforeHistory,
    /// A leader commits whatever is on its own disk.
    CommitsWithoutQuorum,
    /// A learner's promise counts although it has promised to the same epoch before.
    CountsSecondPromise,
    /// A leader accepts the promise of a learner that has a better history.
    AcceptsLearnerAhead,
    /// A leader counts itself toward the quorum before `currentEpoch` is on its disk.
    CountsOwnEpochEarly,
    /// A leader ignores `currentEpoch` when it compares a learner's history with its own.
    ComparesOnlyZxids,
}

thread_local! {
    /// The bug of the test that runs on this thread.
    pub(super) static INJECTED: Cell<Option<Bug>> = const { Cell::new(None) };
}

impl Bug {
    pub(crate) fn is_injected(self) -> bool {
        INJECTED.get() == Some(self)
    }
}
