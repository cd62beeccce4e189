//! Decides when a shard checks the memory of its connections against the budget.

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
}

impl MemoryGrowth {
    /// Starts counting for one of `shards` shards that share `budget_bytes`.
    pub(crate) fn new(budget_bytes: usize, shards: usize) -> Self {
        Self { bytes: 0, bytes_max: budget_bytes / UNCHECKED_DIVISOR / shards }
    }

    /// Counts bytes that were allocated.
    #[inline]
    pub(crate) fn add(&mut self, bytes: usize) {
        self.bytes += bytes;
    }

    /// Whether enough was allocated to require a check.
    #[inline]
    pub(crate) fn is_check_due(&self) -> bool {
        self.bytes > self.bytes_max
    }
}
