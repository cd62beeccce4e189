//! Tracks the values and the child lists that approach the 1 MB at which Java clients fail.

use std::collections::BTreeSet;

/// The size from which a value or a list is tracked. The tree's memory bounds their number.
const TRACKED_BYTES_MIN: usize = 512 << 10;

/// A part of a znode that one response must contain.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum ZnodePart {
    /// The data.
    Value,
    /// The names of the children, as `getChildren` encodes them.
    ChildList,
}

#[derive(Debug, Default)]
pub(crate) struct LargeZnodes(BTreeSet<(ZnodePart, Box<str>)>);

impl LargeZnodes {
    /// Records that a part of the znode `path` has changed its size from `old` to `new` bytes.
    #[inline]
    pub(crate) fn resize(&mut self, part: ZnodePart, path: &str, old: usize, new: usize) {
        match (old >= TRACKED_BYTES_MIN, new >= TRACKED_BYTES_MIN) {
            (false, true) => drop(self.0.insert((part, path.into()))),
            (true, false) => drop(self.0.remove(&(part, path.into()))),
            _ => {}
        }
    }

    pub(crate) fn paths(&self, part: ZnodePart) -> impl Iterator<Item = &str> {
        self.0.iter().filter(move |it| it.0 == part).map(|it| &*it.1)
    }
}
