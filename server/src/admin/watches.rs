//! Lists the data watches of all shards. Like Apache ZooKeeper, it omits child watches.
//!
//! Shards return their watches in pages and keep serving in between. A watch that is set or fires
//! during a listing may therefore be missing or present.

use std::collections::{BTreeSet, HashSet, btree_set};
use std::hash::{BuildHasher as _, RandomState};

use replica::shard::WatchCursor;

use crate::clients::inspector::ShardInspector;

/// The memory for sorting watches by path. More watches need several passes over the shards.
const SORT_BYTES_MAX: usize = 32 * 1024 * 1024;

/// The memory of one watch in a [`Window`], without the text of its path.
const SORTED_WATCH_BYTES: usize = 64;

/// One session's watch on one path. Watches are ordered by path.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Watch {
    pub(crate) path: Box<str>,
    pub(crate) session: i64,
}

/// Returns all watches, with those of one session next to each other.
pub(crate) struct BySession<'a> {
    /// The shards that have further pages. `cursor` belongs to the first.
    shards: &'a [ShardInspector],
    cursor: Option<WatchCursor>,
    page: std::vec::IntoIter<Watch>,
}

impl<'a> BySession<'a> {
    pub(crate) fn new(shards: &'a [ShardInspector]) -> Self {
        Self { shards, cursor: None, page: Vec::new().into_iter() }
    }

    pub(crate) async fn next(&mut self) -> Option<Watch> {
        while self.page.len() == 0 {
            let (shard, rest) = self.shards.split_first()?;
            // The first shard is on this thread, so waiting for it does not poll the sockets.
            tokio::task::yield_now().await;
            let (watches, cursor) = {
                let from = self.cursor.take().unwrap_or_default();
                shard.run(move |shard, _| shard.data_watches(from)).await
            };
            if cursor.is_none() {
                self.shards = rest;
            }
            self.cursor = cursor;
            let watches =
                watches.into_iter().map(|(session, path)| Watch { path, session: session.0 });
            self.page = watches.collect::<Vec<_>>().into_iter();
        }
        self.page.next()
    }
}

/// Returns all watches, ordered by path.
pub(crate) struct ByPath<'a> {
    shards: &'a [ShardInspector],
    sorted: btree_set::IntoIter<Watch>,
    next_window: Option<Window>,
}

impl<'a> ByPath<'a> {
    pub(crate) fn new(shards: &'a [ShardInspector]) -> Self {
        let next_window = Some(Window::new(None, SORT_BYTES_MAX));
        Self { shards, sorted: BTreeSet::new().into_iter(), next_window }
    }

    pub(crate) async fn next(&mut self) -> Option<Watch> {
        while self.sorted.len() == 0 {
            let (mut window, mut all) = (self.next_window.take()?, BySession::new(self.shards));
            while let Some(watch) = all.next().await {
                window.offer(watch);
            }
            (self.sorted, self.next_window) = window.finish();
        }
        self.sorted.next()
    }
}

/// Collects the first watches from `start` on that fit into `bytes_max`.
struct Window {
    start: Option<Watch>,
    /// The first watch that did not fit.
    end: Option<Watch>,
    watches: BTreeSet<Watch>,
    bytes: usize,
    bytes_max: usize,
}

impl Window {
    fn new(start: Option<Watch>, bytes_max: usize) -> Self {
        Self { start, end: None, watches: BTreeSet::new(), bytes: 0, bytes_max }
    }

    fn offer(&mut self, watch: Watch) {
        let is_before = self.start.as_ref().is_some_and(|start| watch < *start);
        if is_before || self.end.as_ref().is_some_and(|end| watch >= *end) {
            return;
        }
        let bytes_of = |watch: &Watch| SORTED_WATCH_BYTES + watch.path.len();
        let bytes = bytes_of(&watch);
        if self.watches.insert(watch) {
            self.bytes += bytes;
        }
        // One watch always stays, so that every pass makes progress.
        while self.bytes > self.bytes_max && self.watches.len() > 1 {
            self.end = self.watches.pop_last();
            self.bytes -= self.end.as_ref().map_or(0, bytes_of);
        }
    }

    /// Returns the collected watches, and the window for those that did not fit.
    fn finish(self) -> (btree_set::IntoIter<Watch>, Option<Self>) {
        (self.watches.into_iter(), self.end.map(|end| Self::new(Some(end), self.bytes_max)))
    }
}

/// The numbers of `wchs`.
pub(crate) struct Summary {
    pub(crate) connections: usize,
    pub(crate) paths: usize,
    pub(crate) watches: usize,
}

/// Counts in one pass. Paths are told apart by a random 64-bit hash, which needs a twentieth of the
/// memory of the watches themselves.
pub(crate) async fn summarize(shards: &[ShardInspector]) -> Summary {
    let (mut all, hasher) = (BySession::new(shards), RandomState::new());
    // A hash table of millions of paths would stall the thread when it grows.
    let (mut sessions, mut paths, mut watches) = (HashSet::new(), BTreeSet::new(), 0);
    while let Some(watch) = all.next().await {
        sessions.insert(watch.session);
        paths.insert(hasher.hash_one(&watch.path));
        watches += 1;
    }
    Summary { connections: sessions.len(), paths: paths.len(), watches }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn windows_return_each_watch_once_in_order_within_their_memory(
            offered in prop::collection::vec(("/[ab]{0,3}x{0,90}", 0..4_i64), 0..40),
            bytes_max in 0..1000_usize,
        ) {
            let watch = |(path, session): (String, i64)| Watch { path: path.into(), session };
            let offered: Vec<Watch> = offered.into_iter().map(watch).collect();
            let (mut next, mut listed) = (Some(Window::new(None, bytes_max)), Vec::new());
            while let Some(mut window) = next {
                for watch in &offered {
                    window.offer(watch.clone());
                    let paths: usize = window.watches.iter().map(|it| it.path.len()).sum();
                    let bytes = paths + window.watches.len() * SORTED_WATCH_BYTES;
                    prop_assert!(bytes <= bytes_max || window.watches.len() == 1);
                }
                let (sorted, following) = window.finish();
                listed.extend(sorted);
                next = following;
            }
            prop_assert_eq!(listed, Vec::from_iter(BTreeSet::from_iter(offered)));
        }
    }
}
