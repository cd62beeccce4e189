//! What a shard knows about the core, which decides whether it may read the tree.

use tree::DataTree;
use zab::Zxid;

use crate::io::ShardOutput;

/// How far a shard is in holding its connections through an election.
#[derive(Debug, Default)]
pub(crate) enum HoldState {
    #[default]
    Off,
    /// The server has no leader.
    Holding {
        /// The core's outputs since then. Their transactions may not be committed yet.
        outputs: Vec<ShardOutput>,
        timer_calls: u64,
    },
    /// The server has a leader again, and the shard is processing the outputs that it kept back.
    Resuming,
}

/// The core's state, as of the last output that the shard has processed.
#[derive(Debug, Default)]
pub(crate) struct CoreView {
    /// The tree generation that may be read, or `None` if the server is not serving.
    generation: Option<u64>,
    is_read_only: bool,
    pub(crate) hold: HoldState,
    last_processed: Zxid,
    /// The value of `last_processed` at the last timer call.
    processed_at_timer: Zxid,
}

impl CoreView {
    pub(crate) fn serve(&mut self, tree: &DataTree, generation: u64, is_read_only: bool) {
        (self.generation, self.is_read_only) = (Some(generation), is_read_only);
        self.last_processed = Zxid(tree.last_zxid());
    }

    pub(crate) fn halt(&mut self) {
        (self.generation, self.hold) = (None, HoldState::Off);
    }

    /// Ends a hold. Unlike [`serve`](Self::serve), it keeps `last_processed`, because the held
    /// connections have watches.
    pub(crate) fn resume(&mut self, generation: u64) {
        (self.generation, self.hold) = (Some(generation), HoldState::Off);
    }

    pub(crate) fn on_processed(&mut self, zxid: Zxid) {
        self.last_processed = self.last_processed.max(zxid);
    }

    pub(crate) fn is_serving(&self) -> bool {
        self.generation.is_some()
    }

    pub(crate) fn is_holding(&self) -> bool {
        matches!(self.hold, HoldState::Holding { .. })
    }

    /// Whether the core still has the role in which this shard serves.
    pub(crate) fn is_current(&self, tree: &DataTree) -> bool {
        self.generation == Some(tree.generation())
    }

    /// Whether the server serves without a leader.
    pub(crate) fn is_read_only(&self) -> bool {
        self.is_read_only
    }

    /// Returns the newest transaction whose watches have all fired.
    pub(crate) fn last_processed(&self) -> Zxid {
        self.last_processed
    }

    /// Returns whether a transaction was processed since the last call.
    pub(crate) fn take_progress(&mut self) -> bool {
        std::mem::replace(&mut self.processed_at_timer, self.last_processed) != self.last_processed
    }

    /// Implements [`Shard::may_read`](crate::shard::Shard::may_read).
    pub(crate) fn may_read(&self, tree: &DataTree, has_watches: bool) -> bool {
        let are_events_delivered = !has_watches || self.last_processed >= Zxid(tree.last_zxid());
        // A shard that is not serving has no established connections, so it reads nothing.
        self.generation.is_none_or(|generation| {
            tree.generation() == generation && tree.is_consistent() && are_events_delivered
        })
    }
}
