//! Maintains the number of descendants of each znode and the size of their data, so that
//! getAllChildrenNumber and a new quota need no traversal.
//!
//! Every znode with children has a slot that links to its parent's slot. A change to a znode
//! updates the slots of all its ancestors by following those links, without hashing any path.
//! The counts are not part of a frozen tree.

/// The number of the counter and of the directory of a znode that has children.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Slot(u32);

impl Slot {
    /// The encoding of a missing slot.
    const NONE: u32 = u32::MAX;

    pub(crate) const fn number(self) -> u32 {
        self.0
    }

    #[inline]
    pub(crate) fn to_bytes(slot: Option<Self>) -> [u8; 4] {
        slot.map_or(Self::NONE, Self::number).to_le_bytes()
    }

    #[inline]
    pub(crate) fn from_bytes(bytes: [u8; 4]) -> Option<Self> {
        Some(Self(u32::from_le_bytes(bytes))).filter(|slot| slot.0 != Self::NONE)
    }
}

#[derive(Clone, Copy, Debug)]
struct Count {
    /// The [bytes](Slot::to_bytes) of the parent's slot, which take half the size of an option.
    parent: [u8; 4],
    below: u32,
    data_bytes: i64,
}

#[derive(Debug, Default)]
pub(crate) struct Descendants {
    counts: Vec<Count>,
    free: Vec<Slot>,
}

impl Descendants {
    /// Allocates a slot for a znode that gets its first child. `parent` is the slot of the znode's
    /// parent, or `None` for the root.
    pub(crate) fn add(&mut self, parent: Option<Slot>) -> Slot {
        let count = Count { parent: Slot::to_bytes(parent), below: 0, data_bytes: 0 };
        if let Some(slot) = self.free.pop() {
            self.counts[slot.0 as usize] = count;
            return slot;
        }
        let slot =
            Slot(u32::try_from(self.counts.len()).expect("2^32 znodes do not fit in memory"));
        self.counts.push(count);
        slot
    }

    /// Frees the slot of a znode that has lost its last child.
    pub(crate) fn remove(&mut self, slot: Slot) {
        debug_assert_eq!(self.below(slot), 0, "a freed slot has no descendants");
        self.free.push(slot);
    }

    /// Counts a new child, with `data_bytes` of data, of the znode that owns `slot`.
    pub(crate) fn child_added(&mut self, slot: Slot, data_bytes: i64) {
        self.update_ancestors(slot, |count| {
            count.below += 1;
            count.data_bytes += data_bytes;
        });
    }

    /// Counts the removal of a child, with `data_bytes` of data, of the znode that owns `slot`.
    pub(crate) fn child_removed(&mut self, slot: Slot, data_bytes: i64) {
        self.update_ancestors(slot, |count| {
            count.below -= 1;
            count.data_bytes -= data_bytes;
        });
    }

    /// Counts a change in the size of the data of a child of the znode that owns `slot`.
    pub(crate) fn child_resized(&mut self, slot: Slot, added_bytes: i64) {
        self.update_ancestors(slot, |count| count.data_bytes += added_bytes);
    }

    /// Returns the size of the data of all descendants of the znode that owns `slot`.
    pub(crate) fn data_bytes_below(&self, slot: Slot) -> i64 {
        self.counts[slot.0 as usize].data_bytes
    }

    /// Returns the number of descendants of the znode that owns `slot`.
    pub(crate) fn below(&self, slot: Slot) -> usize {
        self.counts[slot.0 as usize].below as usize
    }

    /// Returns the slot of the parent of the znode that owns `slot`.
    pub(crate) fn above(&self, slot: Slot) -> Option<Slot> {
        Slot::from_bytes(self.counts[slot.0 as usize].parent)
    }

    fn update_ancestors(&mut self, slot: Slot, mut change: impl FnMut(&mut Count)) {
        let mut next = Some(slot);
        while let Some(slot) = next {
            let count = &mut self.counts[slot.0 as usize];
            change(count);
            next = Slot::from_bytes(count.parent);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn child_changes_are_counted_in_all_ancestors() {
        let mut descendants = Descendants::default();
        let root = descendants.add(None);
        descendants.child_added(root, 1);
        let child = descendants.add(Some(root));
        descendants.child_added(child, 10);
        descendants.child_added(child, 20);
        descendants.child_resized(child, -5);
        assert_eq!([root, child].map(|slot| descendants.data_bytes_below(slot)), [26, 25]);
        assert_eq!((descendants.below(root), descendants.below(child)), (3, 2));
        descendants.child_removed(child, 10);
        descendants.child_removed(child, 15);
        descendants.remove(child);
        assert_eq!(descendants.below(root), 1);
        assert_eq!(descendants.add(Some(root)), child, "the freed slot is reused");
    }
}
