//! Random paths, data, ACLs and versions. Most are valid, and the rest are wrong in one way.

use testkit::Random;

use super::step::{AclEntry, BASE, Field, OPEN, text};

/// The names of znodes. They are few, so that requests often meet at one znode.
const NAMES: [&str; 8] = ["a", "a", "a", "b", "b", "c", "ab", "ü.x"];

/// The greatest depth of a new path below [`BASE`].
const DEPTH: usize = 4;

/// Endings that make a path invalid, or that only look invalid.
const ODD_ENDINGS: [&str; 14] = [
    "/",
    "//a",
    "/.",
    "/..",
    "/./a",
    "/../a",
    "/...",
    "/a\0",
    "/\u{1}",
    "/\u{7f}",
    "/\u{e000}",
    "/\u{fff0}",
    "/ ",
    "/.a",
];

/// Paths outside [`BASE`] at which no znode can be created or deleted.
const FOREIGN_PATHS: [&str; 7] =
    ["", "/", "t", "t/a", "/missing/a", "/zookeeper", "/zookeeper/quota"];

/// The credentials of the users. The last has a wrong password, which gives another identity.
pub(super) const CREDENTIALS: [&str; 4] =
    ["alice:secret", "alice:secret", "bob:secret", "alice:wrong"];

const VALID_IDS: [(&str, &str); 8] = [
    ("world", "anyone"),
    ("world", "anyone"),
    ("auth", ""),
    ("digest", "alice:aYXlLOpEooaV1cRAvUL1fp9Qt7E="),
    ("digest", "bob:fyVmFCwVbTJYrznoSu1koqYEYF0="),
    ("ip", "127.0.0.1"),
    ("ip", "127.0.0.0/8"),
    ("ip", "192.0.2.0/24"),
];

const INVALID_IDS: [(&str, &str); 7] = [
    ("world", "all"),
    ("digest", "alice"),
    ("digest", "a:b:c"),
    ("ip", "localhost"),
    ("super", ""),
    ("unknown", "x"),
    ("", ""),
];

/// A source of random values.
#[derive(Debug)]
pub(super) struct Values {
    pub(super) random: Random,
    /// The paths that have probably got a znode.
    pub(super) known_paths: Vec<String>,
}

impl Values {
    pub(super) fn index(&mut self, count: usize) -> usize {
        usize::try_from(self.random.below(count as u64)).unwrap()
    }

    /// Returns up to `most` items.
    pub(super) fn several<T>(&mut self, most: usize, item: impl Fn(&mut Self) -> T) -> Vec<T> {
        (0..self.index(most + 1)).map(|_| item(self)).collect()
    }

    /// Returns a path that probably has a znode.
    fn known_path(&mut self) -> String {
        let index = self.index(self.known_paths.len() + 1);
        self.known_paths.get(index).map_or(BASE, String::as_str).to_owned()
    }

    /// Returns a path whose parent probably has a znode.
    pub(super) fn child_path(&mut self) -> String {
        let parent = self.known_path();
        let is_too_deep = parent.matches('/').count() > DEPTH;
        let parent = if is_too_deep || self.random.one_in(6) { BASE } else { &parent };
        format!("{parent}/{}", self.random.pick(&NAMES))
    }

    /// Returns a valid path, with or without a znode.
    pub(super) fn valid_path(&mut self) -> String {
        if self.random.one_in(5) { self.child_path() } else { self.known_path() }
    }

    fn odd_path(&mut self) -> String {
        self.known_path() + self.random.pick(&ODD_ENDINGS)
    }

    /// Returns a path for a read or a watch.
    pub(super) fn path_to_read(&mut self) -> Field {
        Field::Text(match self.random.below(30) {
            0 => self.odd_path(),
            1 | 2 => self.random.pick(&FOREIGN_PATHS).to_owned(),
            _ => self.valid_path(),
        })
    }

    /// Returns a path for `setData` or `setACL`. A change outside [`BASE`] would outlast the
    /// sequence.
    pub(super) fn path_to_change(&mut self) -> Field {
        Field::Text(if self.random.one_in(30) { self.odd_path() } else { self.valid_path() })
    }

    /// Returns a path for `delete`. It is never [`BASE`].
    pub(super) fn path_to_delete(&mut self) -> Field {
        match self.path_to_read() {
            Field::Text(path) if path == BASE => Field::Text(self.child_path()),
            path => path,
        }
    }

    pub(super) fn path_to_create(&mut self, is_sequential: bool) -> Field {
        Field::Text(match self.random.below(30) {
            0 | 1 => self.odd_path(),
            // With a sequence number, some of these paths would be free.
            2 if !is_sequential => self.random.pick(&FOREIGN_PATHS).to_owned(),
            3 => self.child_path() + "/a",
            _ => self.child_path(),
        })
    }

    pub(super) fn data(&mut self) -> Field {
        let byte = self.random.number().to_le_bytes()[0];
        match self.random.below(200) {
            0 => Field::Filled(byte, self.index(70_000)),
            1..25 => Field::Null,
            25..50 => text(""),
            _ => Field::Filled(byte, self.index(24)),
        }
    }

    pub(super) fn version(&mut self) -> Field {
        Field::Int(match self.random.below(20) {
            0 => self.random.pick(&[-2, i32::MIN, i32::MAX]),
            1..7 => self.random.pick(&[0, 0, 0, 1, 1, 2, 3]),
            _ => -1,
        })
    }

    pub(super) fn acl(&mut self) -> Field {
        match self.random.below(60) {
            0 => Field::Null,
            1..14 => Field::Acl(self.several(3, Self::acl_entry)),
            _ => Field::Acl(vec![OPEN]),
        }
    }

    fn acl_entry(&mut self) -> AclEntry {
        let ids = if self.random.one_in(15) { &INVALID_IDS[..] } else { &VALID_IDS[..] };
        let (scheme, id) = self.random.pick(ids);
        let permissions = match self.random.below(10) {
            0 => self.random.pick(&[0, 32, -1]),
            1..5 => 31,
            _ => i32::try_from(self.random.below(32)).unwrap(),
        };
        (permissions, scheme, id)
    }

    /// Returns the data of a `zookeeper_limits` znode, in the forms that `zkCli.sh` writes.
    pub(super) fn quota_limits(&mut self) -> String {
        let (count, bytes) = (self.random.below(8), self.random.below(120));
        match self.random.below(6) {
            0 => format!("count={count},bytes=-1"),
            1 => format!("count=-1,bytes={bytes}"),
            2 => format!("count=-1,bytes=-1=;byteHardLimit=-1;countHardLimit={count}"),
            3 => format!("count=-1,bytes=-1=;byteHardLimit={bytes};countHardLimit=-1"),
            4 => format!("count=1,bytes=1=;byteHardLimit={bytes};countHardLimit={count}"),
            _ => format!("count={count},bytes=-1=;byteHardLimit={bytes};countHardLimit=-1"),
        }
    }
}
