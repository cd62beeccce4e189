//! Hashes a path segment by segment, so that one pass yields the hashes of all its ancestors.
//! Otherwise, each event would hash a path with n segments n times.

use std::hash::{BuildHasher, Hasher};

use foldhash::quality::FixedState;

use crate::path;

/// A seeded hash function for paths.
#[derive(Debug, Default)]
pub(super) struct PathHashing {
    state: FixedState,
    /// The number of bytes hashed, for tests.
    #[cfg(test)]
    pub(super) bytes: std::cell::Cell<usize>,
}

impl PathHashing {
    pub(super) fn new(seed: u64) -> Self {
        Self {
            state: FixedState::with_seed(seed),
            #[cfg(test)]
            bytes: 0.into(),
        }
    }

    fn next(&self, above: u64, name: &str) -> u64 {
        #[cfg(test)]
        self.bytes.set(self.bytes.get() + name.len());
        let mut hasher = self.state.build_hasher();
        hasher.write_u64(above);
        hasher.write(name.as_bytes());
        hasher.finish()
    }

    /// Returns the hash of `path`.
    pub(super) fn hash(&self, path: &str) -> u64 {
        self.for_each_ancestor(path, |_, _| ())
    }

    /// Calls `visit` with each ancestor of `path` and its hash, starting at the root. Returns the
    /// hash of `path` itself.
    pub(super) fn for_each_ancestor<'p>(
        &self,
        path: &'p str,
        mut visit: impl FnMut(&'p str, u64),
    ) -> u64 {
        if path == path::ROOT {
            return 0;
        }
        let (mut hash, mut name_at) = (0, usize::from(path.starts_with('/')));
        visit(path::ROOT, hash);
        while let Some(length) = first_slash(&path[name_at..]) {
            hash = self.next(hash, &path[name_at..name_at + length]);
            visit(&path[..name_at + length], hash);
            name_at += length + 1;
        }
        self.next(hash, &path[name_at..])
    }
}

/// Finds the first slash. Scans the first bytes directly, because `str::find` is faster on long
/// segments but has a setup cost that exceeds the scan of a short one.
fn first_slash(text: &str) -> Option<usize> {
    text.bytes().take(16).position(|byte| byte == b'/').or_else(|| text.find('/'))
}
