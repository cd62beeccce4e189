//! Decides when a shard checks the memory of its connections against the budget.

use super::usage::SharedUsage;

/// The memory is checked before all shards together have grown by the budget divided by this.
const UNCHECKED_DIVISOR: usize = 8;

/// The memory that a shard has allocated for output and watches since its last check.
///
/// The check scans all connections, so it is too slow to run for each response. All code that
/// produces output or sets a watch must call [`add`](Self::add).
#[derive(Debug)]
pub(crate) struct MemoryGrowth {
    bytes: usize,
    bytes_max: usize,
    /// The input and output that has left the buffers since the last check.
    freed_bytes: usize,
    freed_bytes_max: usize,
}

impl MemoryGrowth {
    /// Starts counting for a shard whose connections have `buffered_bytes` of input and output.
    pub(crate) fn new(budget_bytes: usize, usage: &SharedUsage, buffered_bytes: usize) -> Self {
        let bytes_max = budget_bytes / UNCHECKED_DIVISOR / usage.shards();
        let step = bytes_max.max(usage.unshared_bytes());
        let affects_others = usage.shards() > 1 && buffered_bytes > step;
        let freed_bytes_max = if affects_others { step } else { usize::MAX };
        Self { bytes: 0, bytes_max, freed_bytes: 0, freed_bytes_max }
    }

    /// Returns the bytes that every shard may allocate without regard to the others.
    pub(crate) fn bytes_max(&self) -> usize {
        self.bytes_max
    }

    /// Counts input that was consumed, or output that was sent.
    #[inline]
    pub(crate) fn free(&mut self, bytes: usize) {
        self.freed_bytes += bytes;
    }

    /// Whether the result of the last check may be far too high by now.
    #[inline]
    pub(crate) fn has_freed_much(&self) -> bool {
        self.freed_bytes > self.freed_bytes_max
    }

    /// Counts bytes that were allocated.
    #[inline]
    pub(crate) fn add(&mut self, bytes: usize) {
        self.bytes += bytes;
    }

    /// Whether enough was allocated or freed to require a check.
    #[inline]
    pub(crate) fn is_check_due(&self) -> bool {
        self.bytes > self.bytes_max || self.has_freed_much()
    }
}
