//! What a shard has no use for any more, and takes long to free.
//!
//! A list or a tree that was kept for a reader has all to itself that was deleted since. To free a
//! million names takes a tenth of a second, so whoever has threads gives that to another one.

use std::fmt;

/// So much is worth waking a thread for: some fifty lists of the shortest that are kept.
const DUE_BYTES: usize = 4 << 20;

/// See the module. All that is to be done with it is to drop it.
#[derive(Default)]
pub struct Litter {
    things: Vec<Box<dyn Send>>,
    /// The most memory that they may keep.
    bytes: usize,
}

impl Litter {
    /// Adds something that keeps so many bytes at most.
    pub(crate) fn add_small(&mut self, thing: Box<dyn Send>, bytes: usize) {
        self.things.push(thing);
        self.bytes += bytes;
    }

    /// Adds something that may keep any amount.
    pub(crate) fn add(&mut self, thing: impl Send + 'static) {
        self.add_small(Box::new(thing), DUE_BYTES);
    }

    /// Makes it due, however little there is.
    pub(crate) fn sweep(&mut self) {
        self.bytes += usize::from(!self.things.is_empty()) * DUE_BYTES;
    }

    /// All of it, when that is due.
    #[inline]
    pub(crate) fn take(&mut self) -> Option<Self> {
        (self.bytes >= DUE_BYTES).then(|| std::mem::take(self))
    }
}

impl fmt::Debug for Litter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Litter").field("bytes", &self.bytes).finish_non_exhaustive()
    }
}
