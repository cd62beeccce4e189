//! Frees a large tree before its replacement is built, so that the server never holds both.
//!
//! A server without a leader keeps a smaller tree instead. It then needs no reload from disk if a
//! snapshot transfer fails.

use tree::DataTree;
use zab::LinkId;

use super::Replica;
use crate::io::{Now, Output, Rebuild};
use crate::other_servers::tree_summary::TreeSummary;

impl Replica {
    /// Frees a large tree when a snapshot starts to arrive on `link`.
    pub(super) fn make_room_for_snapshot(
        &mut self,
        now: Now,
        link: LinkId,
        outputs: &mut Vec<Output>,
    ) {
        if self.is_tree_large() && self.zab.unload_state_machine(link) {
            self.apply_backlog(now, outputs);
            self.unload_tree(outputs);
        }
    }

    /// Returns whether a truncation after `after` must rebuild the tree. If so, frees a large one.
    pub(super) fn prepare_truncation(
        &mut self,
        after: zab::Zxid,
        outputs: &mut Vec<Output>,
    ) -> Rebuild {
        if self.applied() <= after && !self.is_tree_unloaded {
            return Rebuild::Keep;
        }
        if self.is_tree_large() {
            self.unload_tree(outputs);
        }
        Rebuild::FromDisk
    }

    /// Whether the tree leaves too little memory for a second one, which may have grown.
    fn is_tree_large(&self) -> bool {
        let bytes_max = self.config.features.tree_bytes_max;
        bytes_max.is_some_and(|max| self.tree.read().memory_bytes() > max as u64 / 4)
    }

    /// Whether the next snapshot must be compared with this server's tree.
    pub(super) fn compares_snapshot(&self) -> bool {
        self.source.is_some() || self.zab.awaits_unproven_history()
    }

    /// Returns the summary of this server's newest tree, even while that is not loaded.
    pub(super) fn tree_summary(&self) -> TreeSummary {
        match self.incoming.newest_installing() {
            Some(tree) => TreeSummary::of(tree),
            None if self.is_tree_unloaded => self.unloaded_summary.clone(),
            None => TreeSummary::of(&self.tree.read()),
        }
    }

    fn unload_tree(&mut self, outputs: &mut Vec<Output>) {
        let summary = self.compares_snapshot().then(|| self.tree_summary());
        // Nothing is ever added to this tree, so its hash seed does not matter.
        self.replace_tree(DataTree::new(0), outputs);
        self.is_tree_unloaded = true;
        self.unloaded_summary = summary.unwrap_or_default();
    }
}
