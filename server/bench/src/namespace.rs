//! The znode paths of a run. All paths of one kind have the same length, so that they can be
//! patched into request templates.

use crate::workload::PathShape;

/// The parent of all znodes that the generator creates.
pub const ROOT: &str = "/bench";

/// The parent of the znodes that create operations add.
pub const CREATED: &str = "/bench/created";

/// The number of deep keys that share a parent.
const KEYS_PER_DIRECTORY: u32 = 64;

/// The number of intermediate znodes that share a parent in the deep layout.
const DIRECTORIES_PER_DIRECTORY: u32 = 16;

/// Returns the path of key number `key`.
#[must_use]
pub fn key_path(shape: PathShape, key: u32) -> String {
    match shape {
        PathShape::Short => format!("{ROOT}/k{key:08}"),
        PathShape::Deep => format!("{}/replica-{key:016}", directory(key)),
    }
}

/// Returns the children of the key at `path` that a multi deletes and creates.
#[must_use]
pub fn multi_children(path: &str) -> [String; 4] {
    ["checksums", "columns", "metadata", "version"].map(|name| format!("{path}/{name}"))
}

/// Returns the ancestors of all keys, each before its children. [`ROOT`] and [`CREATED`] come
/// first.
#[must_use]
pub fn directories(shape: PathShape, keys: u32) -> Vec<String> {
    let mut paths = vec![ROOT.to_owned(), CREATED.to_owned()];
    if shape == PathShape::Deep {
        for key in (0..keys).step_by(KEYS_PER_DIRECTORY as usize) {
            let deepest = directory(key);
            let cuts = deepest.match_indices('/').map(|(at, _)| at).skip(2);
            let parents: Vec<_> =
                cuts.chain([deepest.len()]).map(|end| deepest[..end].to_owned()).collect();
            paths.extend(parents);
        }
        let mut seen = std::collections::BTreeSet::new();
        paths.retain(|path| seen.insert(path.clone()));
    }
    paths
}

/// Returns the path of the created znode `number` in the run `run`.
#[must_use]
pub fn created_path(run: u32, number: u32) -> String {
    format!("{CREATED}/{run:08x}-{number:010}")
}

fn directory(key: u32) -> String {
    let third = key / KEYS_PER_DIRECTORY;
    let second = third / DIRECTORIES_PER_DIRECTORY;
    let first = second / DIRECTORIES_PER_DIRECTORY;
    format!("{ROOT}/namespace-{first:017}/databases-{second:017}/tables-{third:020}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn paths_of_one_shape_have_a_fixed_length() {
        for key in [0, 63, 64, 99_999_999] {
            assert_eq!(key_path(PathShape::Short, key).len(), 16);
            let deep = key_path(PathShape::Deep, key);
            assert_eq!(deep.len(), 115);
            assert_eq!(deep.rsplit('/').next().unwrap().len(), 24);
        }
        assert_eq!(created_path(1, 2).len(), created_path(!0, !0).len());
    }

    #[test]
    fn parents_are_listed_before_their_children() {
        for shape in [PathShape::Short, PathShape::Deep] {
            let mut existing = std::collections::BTreeSet::from([String::new()]);
            let keys = (0..3_000).map(|key| key_path(shape, key));
            for path in directories(shape, 3_000).into_iter().chain(keys) {
                let (parent, _) = path.rsplit_once('/').unwrap();
                assert!(existing.contains(parent), "{path} comes before its parent");
                assert!(existing.insert(path.clone()), "{path} is listed twice");
            }
        }
    }
}
