//! A sorted set of full paths, used for the ephemerals of a session and for the containers and TTL
//! znodes.
//!
//! A small set is a sorted vector, and a large set is a persistent B+ tree. A large read holds a
//! clone of the set, and the first change after that must take O(log n) time.

use std::ops::{Bound, RangeBounds};
use std::sync::Arc;

use imbl::OrdSet;

/// The size above which a vector becomes a tree. Up to here, shifting 16-byte entries is cheaper
/// than a tree.
const FEW_MAX: usize = 64;
/// The size below which a tree becomes a vector again. It is well under `FEW_MAX`, so that a set
/// near the limit is not converted on every change.
const MANY_MIN: usize = 24;

/// A sorted set of paths.
#[derive(Clone, Debug)]
pub(crate) enum PathSet {
    Few(Vec<Arc<str>>),
    Many(OrdSet<Arc<str>>),
}

impl Default for PathSet {
    fn default() -> Self {
        Self::new()
    }
}

impl PathSet {
    pub(crate) const fn new() -> Self {
        Self::Few(Vec::new())
    }

    pub(crate) fn len(&self) -> usize {
        match self {
            Self::Few(paths) => paths.len(),
            Self::Many(paths) => paths.len(),
        }
    }

    /// Adds a path. Returns false if it was already present.
    pub(crate) fn insert(&mut self, path: Arc<str>) -> bool {
        match self {
            Self::Few(paths) => match paths.binary_search(&path) {
                Ok(_) => false,
                Err(at) if paths.len() < FEW_MAX => {
                    // Most sessions own few znodes, so grow by half instead of doubling.
                    if paths.len() == paths.capacity() {
                        paths.reserve_exact(paths.len() / 2 + 1);
                    }
                    paths.insert(at, path);
                    true
                }
                Err(_) => {
                    let mut many: OrdSet<_> = std::mem::take(paths).into_iter().collect();
                    many.insert(path);
                    *self = Self::Many(many);
                    true
                }
            },
            Self::Many(paths) => paths.insert(path).is_none(),
        }
    }

    /// Removes a path. Returns false if it was not present.
    pub(crate) fn remove(&mut self, path: &str) -> bool {
        match self {
            Self::Few(paths) => match paths.binary_search_by(|it| (**it).cmp(path)) {
                Ok(at) => {
                    paths.remove(at);
                    true
                }
                Err(_) => false,
            },
            Self::Many(paths) => {
                let removed = paths.remove(path).is_some();
                if paths.len() < MANY_MIN {
                    *self = Self::Few(paths.iter().cloned().collect());
                }
                removed
            }
        }
    }

    /// Returns the first path after `path`, or the first of all for `None`.
    pub(crate) fn next_after(&self, path: Option<&str>) -> Option<&Arc<str>> {
        match (self, path) {
            (Self::Few(paths), None) => paths.first(),
            (Self::Few(paths), Some(path)) => paths.get(paths.partition_point(|it| **it <= *path)),
            (Self::Many(paths), None) => paths.get_min(),
            (Self::Many(paths), Some(path)) => {
                paths.range::<_, str>((Bound::Excluded(path), Bound::Unbounded)).next()
            }
        }
    }

    /// Removes and returns the first path.
    pub(crate) fn pop_first(&mut self) -> Option<Arc<str>> {
        match self {
            Self::Few(paths) => (!paths.is_empty()).then(|| paths.remove(0)),
            Self::Many(paths) => paths.remove_min(),
        }
    }

    /// Iterates over the paths after `path`, or over all paths for `None`.
    pub(crate) fn after(&self, path: Option<&str>) -> impl Iterator<Item = &Arc<str>> {
        self.from(path.map_or(Bound::Unbounded, Bound::Excluded))
    }

    /// Iterates over the paths from `start`.
    pub(crate) fn from(&self, start: Bound<&str>) -> impl Iterator<Item = &Arc<str>> {
        let range = (start, Bound::Unbounded);
        let (few, many) = match self {
            Self::Few(paths) => {
                let is_before = |path: &Arc<str>| !RangeBounds::<str>::contains(&range, &**path);
                let start = paths.partition_point(is_before);
                (Some(&paths[start..]), None)
            }
            Self::Many(paths) => (None, Some(paths.range::<_, str>(range))),
        };
        few.into_iter().flatten().chain(many.into_iter().flatten())
    }

    pub(crate) fn iter(&self) -> Iter<'_> {
        match self {
            Self::Few(paths) => Iter::Few(paths.iter()),
            Self::Many(paths) => Iter::Many(paths.iter()),
        }
    }
}

/// An iterator over a set's paths, in order.
pub(crate) enum Iter<'a> {
    Few(std::slice::Iter<'a, Arc<str>>),
    Many(imbl::ordset::Iter<'a, Arc<str>, imbl::shared_ptr::DefaultSharedPtr>),
}

impl<'a> Iterator for Iter<'a> {
    type Item = &'a Arc<str>;

    fn next(&mut self) -> Option<&'a Arc<str>> {
        match self {
            Self::Few(paths) => paths.next(),
            Self::Many(paths) => paths.next(),
        }
    }

    fn size_hint(&self) -> (usize, Option<usize>) {
        let length = match self {
            Self::Few(paths) => paths.len(),
            Self::Many(paths) => paths.len(),
        };
        (length, Some(length))
    }
}

impl ExactSizeIterator for Iter<'_> {}

#[cfg(test)]
mod tests {
    use super::*;

    fn paths(set: &PathSet) -> Vec<String> {
        set.iter().map(ToString::to_string).collect()
    }

    #[test]
    fn set_stays_sorted_while_it_grows_into_a_tree_and_shrinks_back() {
        let mut set = PathSet::new();
        let mut model = std::collections::BTreeSet::new();
        for step in 0..400_u32 {
            let path = format!("/{:04}", step * 7919 % 400);
            assert!(set.insert(path.as_str().into()));
            assert!(!set.insert(path.as_str().into()));
            model.insert(path);
        }
        assert!(matches!(set, PathSet::Many(_)));
        assert_eq!(paths(&set), model.iter().cloned().collect::<Vec<_>>());
        let copy = set.clone();
        for step in 0..390_u32 {
            let path = format!("/{:04}", step * 7919 % 400);
            assert!(set.remove(&path));
            assert!(!set.remove(&path));
            model.remove(&path);
        }
        assert!(matches!(set, PathSet::Few(_)));
        assert_eq!(paths(&set), model.into_iter().collect::<Vec<_>>());
        assert_eq!(copy.len(), 400);
    }

    #[test]
    fn iteration_resumes_after_any_path() {
        for size in [0, 1, 64, 65, 500] {
            let mut set = PathSet::new();
            for i in 0..size {
                set.insert(format!("/{i:05}").as_str().into());
            }
            let all = paths(&set);
            assert!(set.after(None).map(|path| &**path).eq(all.iter()));
            for (at, path) in all.iter().enumerate() {
                let rest = set.after(Some(path)).map(|path| &**path);
                assert!(rest.eq(all[at + 1..].iter()));
            }
        }
    }

    #[test]
    fn stepping_visits_every_path_once() {
        for size in [0, 1, 64, 65, 500] {
            let mut set = PathSet::new();
            for i in 0..size {
                set.insert(format!("/{i:05}").as_str().into());
            }
            let mut at: Option<Arc<str>> = None;
            let mut seen = Vec::new();
            while let Some(next) = set.next_after(at.as_deref()) {
                seen.push(next.to_string());
                at = Some(next.clone());
            }
            assert_eq!(seen, paths(&set));
        }
    }
}
