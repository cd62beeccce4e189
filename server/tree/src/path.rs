//! Validates and splits znode paths.
//!
//! Paths are plain `&str` and have no validated type. Most paths are looked up once and never
//! stored, and a lookup of a malformed path must return `NoNode`, as in Apache ZooKeeper. Only
//! writes validate their path, with [`is_valid`].

use jute::ErrorCode;

/// The path of the root znode.
pub const ROOT: &str = "/";
/// The parent of the znodes that the server maintains itself.
pub const ZOOKEEPER: &str = "/zookeeper";
/// The root of the quota znodes.
pub const QUOTA: &str = "/zookeeper/quota";
/// The znode that holds the committed ensemble configuration.
pub const CONFIG: &str = "/zookeeper/config";
/// The parent of the [stored users](crate::users). It exists only if the superuser creates it.
pub const USERS: &str = "/zookeeper/users";

/// Whether `path` is one of the four znodes that always exist and cannot be deleted.
#[must_use]
pub fn is_special(path: &str) -> bool {
    [ROOT, ZOOKEEPER, QUOTA, CONFIG].contains(&path)
}

/// Whether a terminal may act on `character` instead of showing it. A valid path can contain
/// some of these, so they are escaped wherever a path is shown.
#[must_use]
pub fn is_control(character: char) -> bool {
    let is_bidirectional = matches!(
        character,
        '\u{061c}' | '\u{200e}' | '\u{200f}' | '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}'
    );
    let is_separator = matches!(character, '\u{2028}' | '\u{2029}');
    character.is_control() || is_bidirectional || is_separator
}

/// Whether a znode may have this path.
///
/// A valid path starts with `/` and, except for the root, does not end with one. It has no empty,
/// `.` or `..` segment and no control character. It also has none of the characters that Apache
/// ZooKeeper rejects: U+D800 to U+F8FF, U+FFF0 to U+FFFF, and everything outside the Basic
/// Multilingual Plane.
#[must_use]
pub fn is_valid(path: &str) -> bool {
    let Some(names) = path.strip_prefix('/') else {
        return false;
    };
    is_plain(path.as_bytes())
        || names.is_empty()
        || names.split('/').all(|name| !matches!(name, "" | "." | ".."))
            && path.chars().all(is_valid_character)
}

/// Whether `path` is printable ASCII, and no name in it is empty or starts with a dot. Most paths
/// are, and this runs for every write. The loop has no branch, so the compiler vectorizes it.
fn is_plain(path: &[u8]) -> bool {
    let is_plain = |(before, byte): (&u8, &u8)| {
        matches!(byte, b' '..=b'~') & !((*before == b'/') & matches!(byte, b'.' | b'/'))
    };
    let pairs = path.iter().zip(&path[1..]);
    pairs.fold(path.last() != Some(&b'/'), |all, pair| all & is_plain(pair))
}

fn is_valid_character(c: char) -> bool {
    !matches!(c, '\0'..='\u{1f}' | '\u{7f}'..='\u{9f}' | '\u{e000}'..='\u{f8ff}' | '\u{fff0}'..)
}

/// Checks that `path` [is valid](is_valid).
///
/// # Errors
/// `BadArguments`.
pub fn check(path: &str) -> Result<(), ErrorCode> {
    if is_valid(path) { Ok(()) } else { Err(ErrorCode::BadArguments) }
}

/// Returns the parent's path, or `None` for the root and for a path without a slash.
#[must_use]
pub fn parent(path: &str) -> Option<&str> {
    if path == ROOT {
        return None;
    }
    last_slash(path.as_bytes()).map(|slash| if slash == 0 { ROOT } else { &path[..slash] })
}

/// Examines eight bytes at a time. Names are short, so this is faster than `rfind`, which first
/// aligns itself.
#[inline]
fn last_slash(path: &[u8]) -> Option<usize> {
    const LOW_BITS: u64 = u64::from_ne_bytes([0x7f; 8]);
    let (start, words) = path.as_rchunks::<8>();
    for (index, word) in words.iter().enumerate().rev() {
        let others = u64::from_le_bytes(*word) ^ u64::from_ne_bytes([b'/'; 8]);
        // The highest bit of each byte that was a slash.
        let slashes = !(((others & LOW_BITS) + LOW_BITS) | others | LOW_BITS);
        if let Some(bit) = slashes.checked_ilog2() {
            return Some(start.len() + 8 * index + bit as usize / 8);
        }
    }
    start.iter().rposition(|byte| *byte == b'/')
}

/// Returns the root for the empty path, which is an alias for it, and any other path unchanged.
#[inline]
pub(crate) const fn or_root(path: &str) -> &str {
    if path.is_empty() { ROOT } else { path }
}

/// Iterates over the proper ancestors of `path`, from its parent to the root.
pub fn ancestors(path: &str) -> impl Iterator<Item = &str> {
    std::iter::successors(parent(path), |path| parent(path))
}

/// Whether `path` is `top` or lies below it.
#[inline]
pub(crate) fn is_within(path: &str, top: &str) -> bool {
    matches!(path.strip_prefix(top).map(str::as_bytes), Some([] | [b'/', ..])) || top == ROOT
}

/// Returns the first name in `path`, by which metrics are grouped. It is empty for the root.
#[must_use]
pub fn namespace(path: &str) -> &str {
    path.split('/').nth(1).unwrap_or_default()
}

/// Returns the offset at which a child's name starts in its full path, for the children of `path`.
pub(crate) fn name_offset(path: &str) -> usize {
    if path == ROOT { 1 } else { path.len() + 1 }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn last_slash_is_found_at_every_position() {
        for (before, after) in (0..20).flat_map(|before| (0..20).map(move |after| (before, after)))
        {
            let path = format!("{}/{}", "/".repeat(before), ".0¯".repeat(after));
            assert_eq!(last_slash(path.as_bytes()), Some(before));
            assert_eq!(last_slash(&path.as_bytes()[before + 1..]), None);
        }
    }

    #[test]
    fn path_validation_matches_apache_zookeeper() {
        for path in ["/", "/a", "/a/b", "/a/..b", "/a/...", "/a/.b", "/a b", "/ü/é", "/\u{a0}"] {
            assert!(is_valid(path), "{path:?}");
        }
        for path in [
            "",
            "a",
            "a/b",
            "/a/",
            "//",
            "//a",
            "/a//b",
            "/.",
            "/..",
            "/a/.",
            "/a/../b",
            "/a/./b",
            "/a\0",
            "/\u{1}",
            "/\u{1f}",
            "/\u{7f}",
            "/\u{9f}",
            "/\u{e000}",
            "/\u{f8ff}",
            "/\u{fff0}",
            "/\u{ffff}",
            "/\u{1f600}",
        ] {
            assert!(!is_valid(path), "{path:?}");
        }
    }

    #[test]
    fn parents_and_ancestors_end_at_the_root() {
        assert_eq!(parent("/"), None);
        assert_eq!(parent("a"), None);
        assert_eq!(parent("/a"), Some("/"));
        assert_eq!(parent("/a/b"), Some("/a"));
        assert_eq!(ancestors("/a/b/c").collect::<Vec<_>>(), ["/a/b", "/a", "/"]);
    }
}
