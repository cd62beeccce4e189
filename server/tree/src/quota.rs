//! Quotas: limits on the number of znodes in a subtree and on the size of their data.
//!
//! A client sets a quota on `/a` by creating two znodes, as `setquota` in zkCli does:
//! - `/zookeeper/quota/a/zookeeper_limits` holds the limits.
//! - `/zookeeper/quota/a/zookeeper_stats` holds the usage, which includes `/a` itself.
//!
//! Each server writes the usage itself, with no transaction, no change of the Stat and no watch
//! event. It counts the subtree when the stats znode is created and when it loads a snapshot. A
//! write then changes only the usage of the nearest quota above it. All of this matches Apache
//! ZooKeeper.

mod quota_text;

use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::Arc;

use self::quota_text::{BYTE_HARD_LIMIT, COUNT_HARD_LIMIT, QuotaText, UNSET};
use crate::path;
use crate::tree::DataTree;

const LIMITS_SUFFIX: &str = "/zookeeper_limits";
const STATS_SUFFIX: &str = "/zookeeper_stats";

/// The limit and the usage of one resource of a quota.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Allowance {
    /// The hard limit if there is one, otherwise the soft limit. It is negative if there is
    /// neither.
    pub limit: i64,
    /// Whether `limit` is a hard limit.
    pub is_hard: bool,
    /// The usage, or `None` if the stats znode is missing.
    pub used: Option<i64>,
}

impl Allowance {
    const fn new(soft: i64, hard: i64, used: Option<i64>) -> Self {
        let is_hard = hard > UNSET;
        Self { limit: if is_hard { hard } else { soft }, is_hard, used }
    }
}

/// The quota on one subtree.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Quota {
    /// The root of the subtree.
    pub path: Arc<str>,
    /// The number of znodes.
    pub count: Allowance,
    /// The size of their data.
    pub bytes: Allowance,
}

/// The sums over all quotas below one top-level znode. As in Apache ZooKeeper's metrics, a missing
/// limit counts as -1.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct QuotaTotals {
    /// The limit on the number of znodes.
    pub count_limit: i64,
    /// The limit on the size of their data.
    pub bytes_limit: i64,
    /// The number of znodes.
    pub count_used: i64,
    /// The size of their data.
    pub bytes_used: i64,
}

impl QuotaTotals {
    /// Adds the sums of `other`.
    pub const fn merge(&mut self, other: &Self) {
        self.count_limit = self.count_limit.saturating_add(other.count_limit);
        self.bytes_limit = self.bytes_limit.saturating_add(other.bytes_limit);
        self.count_used = self.count_used.saturating_add(other.count_used);
        self.bytes_used = self.bytes_used.saturating_add(other.bytes_used);
    }
}

impl DataTree {
    /// Iterates over all quotas, ordered by path.
    pub fn quotas(&self) -> impl Iterator<Item = Quota> + '_ {
        self.quota_paths.iter().map(|path| self.read_quota(path))
    }

    /// Returns the sums of the quotas by [namespace](path::namespace). It reads every quota.
    #[must_use]
    pub fn quota_totals(&self) -> BTreeMap<String, QuotaTotals> {
        let mut all = BTreeMap::<String, QuotaTotals>::new();
        for Quota { path, count, bytes } in self.quotas() {
            all.entry(path::namespace(&path).to_owned()).or_default().merge(&QuotaTotals {
                count_limit: count.limit,
                bytes_limit: bytes.limit,
                count_used: count.used.unwrap_or(0),
                bytes_used: bytes.used.unwrap_or(0),
            });
        }
        all
    }

    /// Returns the nearest quota at or above `path`.
    pub(crate) fn quota_of(&self, path: &str) -> Option<Quota> {
        self.nearest_quota_path(path).map(|path| self.read_quota(path))
    }

    fn read_quota(&self, path: &Arc<str>) -> Quota {
        let read = |suffix| Some(QuotaText::parse(self.get(&znode_of(path, suffix))?.data()));
        let limits = read(LIMITS_SUFFIX).expect("a quota exists only while its limits znode does");
        let used = read(STATS_SUFFIX);
        let (count, bytes) = used.map(|used| (used.count, used.bytes)).unzip();
        Quota {
            path: path.clone(),
            count: Allowance::new(limits.count, limits.other(COUNT_HARD_LIMIT), count),
            bytes: Allowance::new(limits.bytes, limits.other(BYTE_HARD_LIMIT), bytes),
        }
    }

    /// Finds the nearest quota without a lookup per ancestor, because a path may have thousands.
    /// The ancestors of a path sort before it. An ancestor with a quota is therefore also a prefix
    /// of the last quota path that sorts before the path.
    fn nearest_quota_path(&self, mut path: &str) -> Option<&Arc<str>> {
        loop {
            let up_to = (Bound::Unbounded, Bound::Included(path));
            let before = self.quota_paths.range::<str, _>(up_to).next_back()?;
            if **before == *path {
                return Some(before);
            }
            let common = before.bytes().zip(path.bytes()).take_while(|(a, b)| a == b).count();
            let slash = path.as_bytes()[..=common].iter().rposition(|byte| *byte == b'/')?;
            path = &path[..slash];
        }
    }

    /// Updates the quotas after a znode with `bytes` of data was created.
    pub(crate) fn count_created(&mut self, path: &str, bytes: i64) {
        self.register_quota(path);
        if let Some(subtree) = subtree_of(path, STATS_SUFFIX) {
            self.recount(subtree);
        }
        self.add_usage(path, 1, bytes);
    }

    /// Updates the quotas after a znode with `bytes` of data was deleted.
    pub(crate) fn count_deleted(&mut self, path: &str, bytes: i64) {
        if let Some(subtree) = subtree_of(path, LIMITS_SUFFIX) {
            self.quota_paths.remove(subtree);
        }
        self.add_usage(path, -1, -bytes);
    }

    /// Starts a quota if `path` is a limits znode.
    pub(crate) fn register_quota(&mut self, path: &str) {
        if let Some(subtree) = subtree_of(path, LIMITS_SUFFIX) {
            self.quota_paths.insert(subtree.into());
        }
    }

    /// Counts the subtrees of all quotas. The usage in a snapshot of Apache ZooKeeper may not match
    /// its znodes, because the tree changes while the snapshot is written.
    pub(crate) fn recount_quotas(&mut self) {
        self.quota_paths.clone().iter().for_each(|subtree| self.recount(subtree));
    }

    fn recount(&mut self, subtree: &str) {
        let (count, bytes) = self.get(subtree).map_or((0, 0), |node| self.subtree_size(node));
        let text = QuotaText::new(count, bytes).to_string();
        self.replace_local_data(&znode_of(subtree, STATS_SUFFIX), text.as_bytes());
    }

    /// Adds a change at `path` to the usage of the nearest quota.
    #[inline]
    pub(crate) fn add_usage(&mut self, path: &str, count: i64, bytes: i64) {
        if self.quota_paths.is_empty() || (count, bytes) == (0, 0) {
            return;
        }
        let Some(subtree) = self.nearest_quota_path(path) else { return };
        let stats_path = znode_of(subtree, STATS_SUFFIX);
        let Some(stats) = self.get(&stats_path) else { return };
        let mut used = QuotaText::parse(stats.data());
        used.count = used.count.wrapping_add(count);
        used.bytes = used.bytes.wrapping_add(bytes);
        let text = used.to_string();
        self.replace_local_data(&stats_path, text.as_bytes());
    }
}

/// Returns the path of the limits znode or the stats znode of the quota on `subtree`.
fn znode_of(subtree: &str, suffix: &str) -> String {
    [path::QUOTA, subtree, suffix].concat()
}

/// The inverse of [`znode_of`]. The root cannot have a quota.
fn subtree_of<'a>(path: &'a str, suffix: &str) -> Option<&'a str> {
    path.strip_prefix(path::QUOTA)?.strip_suffix(suffix).filter(|rest| rest.starts_with('/'))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nearest_quota_is_the_deepest_ancestor_that_has_one() {
        let mut tree = DataTree::new(1);
        let quotas = ["/a", "/a!", "/a/b/c", "/a/b/c!", "/ab/c", "/é", "/é/é"];
        tree.quota_paths = quotas.into_iter().map(Arc::from).collect();
        let names = ["a", "a!", "ab", "b", "c", "c!", "d", "é", "ê"];
        let mut paths = vec![String::new()];
        for _ in 0..4 {
            let below = |path| names.map(|name| format!("{path}/{name}"));
            paths = paths.iter().flat_map(below).collect();
            for path in &paths {
                let mut upwards = std::iter::once(&**path).chain(path::ancestors(path));
                let expected = upwards.find(|path| quotas.contains(path));
                assert_eq!(tree.nearest_quota_path(path).map(|it| &**it), expected, "{path}");
            }
        }
        assert_eq!(tree.nearest_quota_path("/"), None);
    }
}
