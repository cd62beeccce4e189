//! Totals of sizes and counts for the metrics. They are cheap enough to update on every request.

use std::collections::BTreeMap;

/// The totals of a series of values.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Tally {
    /// The number of values.
    pub count: u64,
    /// The sum of the values.
    pub sum: u64,
    /// The smallest value, or 0 if there is none.
    pub min: u64,
    /// The largest value, or 0 if there is none.
    pub max: u64,
    /// The newest value, or 0 if there is none.
    pub last: u64,
}

impl Tally {
    /// Adds one value.
    #[inline]
    pub fn add(&mut self, value: u64) {
        self.merge(Self { count: 1, sum: value, min: value, max: value, last: value });
    }

    /// Adds the values of `newer`.
    #[inline]
    pub fn merge(&mut self, newer: Self) {
        if newer.count > 0 {
            self.min = if self.count == 0 { newer.min } else { self.min.min(newer.min) };
            self.max = self.max.max(newer.max);
            self.count += newer.count;
            self.sum += newer.sum;
            self.last = newer.last;
        }
    }
}

/// One [`Tally`] per namespace. The namespace of a path is its first component.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NamespaceTallies {
    /// The namespace of the previous path. Consecutive paths in one namespace need no lookup.
    current: String,
    /// The values of `current` that are not in `others` yet.
    tally: Tally,
    others: BTreeMap<String, Tally>,
}

impl NamespaceTallies {
    /// The number of namespaces that are counted. Clients choose the names, so memory needs a
    /// bound.
    pub const NAMESPACES_MAX: usize = 256;

    /// The length of the longest namespace that is counted, in bytes.
    const NAME_BYTES_MAX: usize = 255;

    /// Adds `value` to the namespace of `path`. The root is in no namespace. The path is bytes, so
    /// that a caller need not validate the UTF-8 of every write.
    #[inline]
    pub fn add(&mut self, path: &[u8], value: u64) {
        let Some(relative) = path.strip_prefix(b"/").filter(|it| !it.is_empty()) else { return };
        let rest = relative.strip_prefix(self.current.as_bytes());
        if matches!(rest, Some([] | [b'/', ..])) || self.switch_to(relative) {
            self.tally.add(value);
        }
    }

    /// Returns the tally of each namespace.
    #[must_use]
    pub fn into_map(mut self) -> BTreeMap<String, Tally> {
        self.store_current();
        self.others
    }

    /// Makes the first component of `relative` the current namespace, unless it is too long.
    fn switch_to(&mut self, relative: &[u8]) -> bool {
        let name = relative.split(|byte| *byte == b'/').next().unwrap_or_default();
        let Ok(name) = str::from_utf8(name) else { return false };
        if name.len() > Self::NAME_BYTES_MAX {
            return false;
        }
        self.store_current();
        name.clone_into(&mut self.current);
        true
    }

    fn store_current(&mut self) {
        let tally = std::mem::take(&mut self.tally);
        if let Some(stored) = self.others.get_mut(&self.current) {
            stored.merge(tally);
        } else if tally.count > 0 && self.others.len() < Self::NAMESPACES_MAX {
            self.others.insert(self.current.clone(), tally);
        }
    }
}

/// What the clients of one shard did since the shard's activity was last taken. The size of a
/// frame excludes its length prefix.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Activity {
    /// The sizes of responses, except those to handshakes and pings.
    pub responses: Tally,
    /// The sizes of ping responses.
    pub pings: Tally,
    /// The sizes of watch events.
    pub events: Tally,
    /// The number of connections that a change notified, for each change that notified any. The
    /// order is NodeCreated, NodeDeleted, NodeDataChanged, NodeChildrenChanged.
    pub notified: [Tally; 4],
    /// The sizes of successful reads: the path, the data or the child names, and 68 bytes of stat.
    pub reads: NamespaceTallies,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn namespace_is_the_first_component_of_a_path() {
        let mut tallies = NamespaceTallies::default();
        for (path, value) in [("/", 1), ("/a", 2), ("/ab/c", 3), ("/a/b", 9), ("/a/c", 4)] {
            tallies.add(path.as_bytes(), value);
        }
        let map = tallies.into_map();
        assert_eq!(map.keys().collect::<Vec<_>>(), ["a", "ab"]);
        assert_eq!(map["a"], Tally { count: 3, sum: 15, min: 2, max: 9, last: 4 });
    }

    #[test]
    fn namespaces_are_bounded_in_number_and_length() {
        let mut tallies = NamespaceTallies::default();
        tallies.add(format!("/{}", "x".repeat(256)).as_bytes(), 1);
        (0..1000).for_each(|name| tallies.add(format!("/{name}").as_bytes(), 1));
        let map = tallies.into_map();
        assert_eq!(map.len(), NamespaceTallies::NAMESPACES_MAX);
        assert!(map.keys().all(|name| name.len() <= 3));
    }
}
