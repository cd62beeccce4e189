//! The two points at which a shard enforces its shared limits: after each step, and on a timer.
//!
//! Any step can close a connection, which frees resources that other connections are queued for.
//! Code that frees a resource only records that. [`Shard::after_step`] then passes it on.

mod memory;

use tree::DataTree;

use super::Shard;
use super::state::Step;

impl Shard {
    /// Checks the memory if that is due, starts the next large read and grants free permits.
    /// Each part costs one or two comparisons when it has nothing to do.
    #[inline(always)]
    pub(super) fn after_step(&mut self, step: Step<'_>) {
        if let Step::Shard(tree) = step {
            self.check_memory_if_due(tree);
            self.start_queued_read(tree);
        }
        self.grant_permits();
    }

    /// Enforces the limits that change without any step of this shard: the memory that unsent
    /// output retains, and the usage of the other shards.
    ///
    /// Call it [`TIMER_CALLS_PER_TICK`](super::limits::TIMER_CALLS_PER_TICK) times per tick.
    pub fn on_timer(&mut self, tree: &DataTree) {
        self.close_overdue_held();
        self.close_without_lease();
        self.check_memory(tree);
        self.grant_permits();
        self.state.admission.exchange();
        self.state.sampler.on_timer();
        self.report_to_proxies(tree);
        if self.state.id.0 == 0 {
            self.state.proxies.expire_changes(&self.state.limits);
        }
    }
}
