//! Values that a shard no longer needs and that are slow to free.
//!
//! A child list or frozen tree that was retained for a reader is the last owner of everything that
//! was deleted since. Freeing a million names takes about 100 ms, so the caller should drop these
//! values on another thread.

use std::fmt;

/// The amount of garbage that justifies waking another thread: about fifty of the smallest child
/// lists that are retained.
const FLUSH_THRESHOLD_BYTES: usize = 4 << 20;

/// A batch of values that are slow to free. The receiver only has to drop it.
#[derive(Default)]
pub struct DeferredDrop {
    values: Vec<Box<dyn Send>>,
    /// An upper bound on the memory that `values` retain.
    bytes: usize,
}

impl DeferredDrop {
    /// Adds a value that retains at most `bytes`.
    pub(crate) fn add_sized(&mut self, value: Box<dyn Send>, bytes: usize) {
        self.values.push(value);
        self.bytes += bytes;
    }

    /// Adds a value of unknown size, which makes the batch due.
    pub(crate) fn add(&mut self, value: impl Send + 'static) {
        self.add_sized(Box::new(value), FLUSH_THRESHOLD_BYTES);
    }

    /// Makes the batch due unless it is empty.
    pub(crate) fn request_flush(&mut self) {
        self.bytes += usize::from(!self.values.is_empty()) * FLUSH_THRESHOLD_BYTES;
    }

    /// Returns the batch if it is due.
    #[inline]
    pub(crate) fn take(&mut self) -> Option<Self> {
        (self.bytes >= FLUSH_THRESHOLD_BYTES).then(|| std::mem::take(self))
    }
}

impl fmt::Debug for DeferredDrop {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("DeferredDrop").field("bytes", &self.bytes).finish_non_exhaustive()
    }
}
