//! The position of a survey of watches and ephemeral znodes, which runs in pages.

use std::sync::Arc;

use crate::request::ConnectionId;

/// The samples that a survey takes of the server's watches, and of the tree's ephemeral znodes.
const SURVEY_SAMPLES_MAX: usize = 2048;

/// The position of a survey. The default is its start on a server with one shard.
#[derive(Clone, Debug, Default)]
pub struct SurveyCursor {
    pub(crate) connection: ConnectionId,
    /// The connection's first watch that is not counted yet.
    pub(crate) watch_position: u64,
    /// The session's last ephemeral znode that is counted.
    pub(crate) ephemeral: Option<Arc<str>>,
    pub(crate) watches: EveryNth,
    pub(crate) ephemerals: EveryNth,
}

impl SurveyCursor {
    /// Returns the start for one shard of a server with `total` watches, of which the shards before
    /// it have `before`.
    #[must_use]
    pub fn among_watches(before: usize, total: usize) -> Self {
        let watches = EveryNth { interval: total.div_ceil(SURVEY_SAMPLES_MAX), seen: before };
        Self { watches, ..Self::default() }
    }
}

/// Chooses items at a fixed interval.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct EveryNth {
    /// The interval, or 0 before the first item.
    interval: usize,
    seen: usize,
}

impl EveryNth {
    /// Counts one of about `total` items. Returns its weight if it is chosen.
    pub(crate) fn count(&mut self, total: impl FnOnce() -> usize) -> Option<u32> {
        if self.interval == 0 {
            self.interval = total().div_ceil(SURVEY_SAMPLES_MAX).max(1);
        }
        self.seen += 1;
        self.seen.is_multiple_of(self.interval).then_some(self.interval as u32)
    }
}
